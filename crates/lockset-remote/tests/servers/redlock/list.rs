//! Listings of the held locks of a quorum.

use lockset_api::ErrorKind;
use lockset_remote::backend::Request;
use testbed::Redis as Server;

use crate::common::list::{
    held_locks_are_listed, names, pages_have_each_lock_once, waiters_are_listed,
};
use crate::common::many_names;
use crate::redis::list::{fill_as, measure};
use crate::server::{Server as _, locks, refused};

#[test]
fn quorum_lists_its_locks() {
    let servers = servers();
    let own = url(&servers, "");
    waiters_are_listed(&locks(&own), &locks(&own));
    for url in [own, url(&servers, "?keys=plain")] {
        held_locks_are_listed(&locks(&url), &locks(&url));
    }
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn pages_of_a_quorum_have_each_lock_once() {
    let servers = servers();
    let url = url(&servers, "");
    pages_have_each_lock_once(&locks(&url), &locks(&url));
}

#[test]
fn listing_needs_only_a_majority() {
    let mut servers = servers();
    // The lock 0 has a single vote. Each of the others lacks the vote of another server.
    for (server, votes) in servers.iter().zip([&[0, 1, 2][..], &[1, 3], &[2, 3]]) {
        votes.iter().for_each(|&n| fill_as(&server.url(), n..n + 1, same_id));
    }
    let locks = locks(&url(&servers, ""));
    let held = ["job/1", "job/2", "job/3"];
    assert_eq!(names(&locks, ""), held);
    servers[0].kill().unwrap();
    assert_eq!(names(&locks, ""), held);
    servers[2].kill().unwrap();
    let listing = locks.list("").collect::<Result<Vec<_>, _>>();
    refused(listing, ErrorKind::Unavailable, "2 of 3 servers failed");
}

/// The server that hangs costs one time limit, not one for each page.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn many_locks_are_listed_while_a_server_hangs() {
    let _turn = crate::server::full_load();
    let servers = servers();
    let count = many_names(100_000);
    servers.iter().for_each(|server| fill_as(&server.url(), 0..count, same_id));
    let locks = locks(&url(&servers, ""));
    measure(&locks, count);
    servers[2].pause().unwrap();
    measure(&locks, count);
}

/// Gives the request for a lock the same id on all servers.
fn same_id(n: u32, request: &mut Request) {
    request.id = format!("{:032x}", n + 1).parse().unwrap();
}

fn servers() -> [Server; 3] {
    [(); 3].map(|()| Server::own())
}

fn url(servers: &[Server; 3], query: &str) -> String {
    servers.each_ref().map(|server| server.url() + query).join(",")
}
