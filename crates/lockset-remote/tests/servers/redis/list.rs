//! Listings of the held locks, on one server and in a cluster.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{ErrorKind, Name};
use lockset_remote::backend::{Page, Request};
use lockset_remote::{LeaseStore as _, Locks, redis::Redis};
use testbed::RedisCluster;
use tokio::task::JoinSet;

use super::{figure, server};
use crate::common::list::{
    held_locks_are_listed, names, pages_have_each_lock_once, waiters_are_listed,
};
use crate::common::many_names;
use crate::common::store::granted;
use crate::server::{HOUR, Server as _, locks, refused, runtime};

#[test]
fn server_lists_its_locks() {
    let server = server();
    lists_its_locks(&server.url());
}

#[test]
fn cluster_lists_the_locks_of_all_masters() {
    let cluster = RedisCluster::own();
    lists_its_locks(&RedisCluster::url_at(&cluster.addrs()[..1]));
    // One node has only a part of the locks.
    let node = locks(&cluster.node(0).url());
    refused(node.list("").next().unwrap(), ErrorKind::Denied, "redis+cluster://");
}

fn lists_its_locks(url: &str) {
    waiters_are_listed(&locks(url), &locks(url));
    for url in [url, &format!("{url}?keys=plain")] {
        held_locks_are_listed(&locks(url), &locks(url));
    }
}

#[test]
fn pages_of_a_server_have_each_lock_once() {
    let server = server();
    pages_have_each_lock_once(&locks(&server.url()), &locks(&server.url()));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn pages_of_a_cluster_have_each_lock_once() {
    let cluster = RedisCluster::own();
    let url = RedisCluster::url_at(&cluster.addrs());
    for url in [format!("{url}?keys=plain"), url] {
        pages_have_each_lock_once(&locks(&url), &locks(&url));
    }
}

#[test]
fn foreign_keys_are_not_listed() {
    let server = server();
    let locks = locks(&format!("{}?keys=plain", server.url()));
    let _held = ["ours", "taken over"].map(|name| locks.mutex(name).unwrap().lock().unwrap());
    for name in ["theirs", "taken over"] {
        server.command(&["SET", name, "data", "EX", "600"]).unwrap();
    }
    assert_eq!(names(&locks, ""), ["ours"]);
}

/// A cursor of `SCAN` means nothing to another server process.
#[test]
fn listing_fails_if_the_server_is_replaced() {
    let mut server = server();
    fill(&server.url(), 0..1500);
    let mut listing = locks(&server.url()).list("");
    listing.next().unwrap().unwrap();
    server.restart().unwrap();
    refused(listing.collect::<Result<Vec<_>, _>>(), ErrorKind::Unavailable, "list them again");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn listing_fails_if_slots_move() {
    let cluster = RedisCluster::own();
    let store = Redis::new(&RedisCluster::url_at(&cluster.addrs())).unwrap();
    let runtime = runtime();
    // Each master has one page.
    let first = runtime.block_on(store.list("", None)).unwrap();
    let second = runtime.block_on(store.list("", first.next.as_ref())).unwrap();
    let word = |node: usize, words: &[&str]| {
        let answer = cluster.node(node).command(words).unwrap();
        answer.lines().last().unwrap().trim_start_matches(':').to_owned()
    };
    let slot = word(0, &["CLUSTER", "KEYSLOT", "job"]);
    let to = (cluster.node_of("job").unwrap() + 1) % 3;
    let id = word(to, &["CLUSTER", "MYID"]);
    for node in [to, 0, 1, 2] {
        word(node, &["CLUSTER", "SETSLOT", &slot, "NODE", &id]);
    }
    let error = runtime.block_on(store.list("", second.next.as_ref())).unwrap_err();
    assert!(error.to_string().contains("list them again"), "{error}");
}

/// A lock that cannot be read must not pass for a free one.
#[test]
fn listing_fails_if_a_lock_cannot_be_read() {
    let server = server();
    fill(&server.url(), 0..1);
    server.add_user("me", "secret", &["~*", "&*", "+@all", "-hgetall"]).unwrap();
    let locks = locks(&format!("redis://me:secret@{}", server.addr()));
    refused(locks.list("").next().unwrap(), ErrorKind::Denied, "+hgetall");
}

#[test]
fn cost_of_a_listing_is_linear() {
    let server = server();
    let locks = locks(&server.url());
    let most = many_names(100_000);
    let mut held = 0;
    for count in [most / 10, most] {
        fill(&server.url(), held..count);
        held = count;
        server.command(&["CONFIG", "RESETSTAT"]).unwrap();
        measure(&locks, count);
        let calls = server.command(&["INFO", "commandstats"]).unwrap();
        assert!(!calls.contains("cmdstat_keys"), "{calls}");
        let pages = calls.split_once("cmdstat_scan:calls=").unwrap().1.split(',').next().unwrap();
        let pages: usize = pages.parse().unwrap();
        let least = count as usize / Page::SIZE;
        assert!((least * 9 / 10..=least + 2).contains(&pages), "{pages} pages for {count} locks");
        let commands = figure(&server, "stats", "total_commands_processed");
        assert!(commands < u64::from(count) * 3, "{commands} commands for {count} locks");
    }
}

/// Makes the locks with these numbers held, without a lease in this process.
pub(crate) fn fill(url: &str, numbers: std::ops::Range<u32>) {
    fill_as(url, numbers, |_, _| ());
}

/// Like [`fill`]. `change` gets each number, and may change its request.
pub(crate) fn fill_as(url: &str, numbers: std::ops::Range<u32>, change: fn(u32, &mut Request)) {
    let store = Arc::new(Redis::new(url).unwrap());
    runtime().block_on(async {
        let mut attempts = JoinSet::new();
        for n in numbers {
            let mut request = Request::new(Name::new(format!("job/{n}")).unwrap(), HOUR).unwrap();
            change(n, &mut request);
            let store = Arc::clone(&store);
            attempts.spawn(async move { store.attempt(&request, Duration::ZERO).await });
            if attempts.len() == 50 {
                granted(attempts.join_next().await.unwrap().unwrap().unwrap());
            }
        }
        attempts.join_all().await.into_iter().for_each(|attempt| _ = granted(attempt.unwrap()));
    });
}

/// Checks that `count` locks are listed. Prints the time, and how much the process grows meanwhile.
pub(crate) fn measure(locks: &Locks, count: u32) {
    let resident = || {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap()
    };
    let before = resident();
    let began = Instant::now();
    let mut greatest = before;
    let mut listed = 0;
    for lock in locks.list("job/") {
        lock.unwrap();
        listed += 1;
        if listed % 250 == 0 {
            greatest = greatest.max(resident());
        }
    }
    assert_eq!(listed, count);
    println!("{count} locks are listed in {:?}, with {} kB", began.elapsed(), greatest - before);
}
