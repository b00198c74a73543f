//! A store has a bounded number of connections, whatever the number of its requests.

use std::time::Duration;

use lockset_api::{Deadline, ErrorKind, Optional};
use testbed::eventually;

use super::queue::said;
use super::{granted_and_awaited, server, sessions};
use crate::common::queue::in_line;
use crate::server::{LONG, drain, granted, job, locks, refused, release, soon};

#[test]
fn requests_wait_at_limit_and_others_go_on() {
    let server = server();
    let foreign = job(&server.url(), LONG).lock().unwrap();
    let locks = locks(&format!("{}?connection_limit=3", server.url()));
    let lock = |name: &str| locks.mutex(name).unwrap().with_ttl(LONG).unwrap();
    let held = lock("held").lock().unwrap();
    let waiting = lock("job").request(Deadline::NEVER);
    eventually("the waiter is queued", || granted_and_awaited(&server) == (2, 1));
    refused(lock("free").try_lock().optional(), ErrorKind::Unavailable, "connection_limit");
    let brief = Deadline::after(Duration::from_millis(50));
    refused(lock("free").lock_until(brief).optional(), ErrorKind::Unavailable, "leases=rows");
    let burst: Vec<_> = (0..20).map(|n| lock(&format!("order/{n}")).request(soon())).collect();
    held.renew().unwrap();
    assert_eq!(locks.inspect("held").unwrap().holders.len(), 1);
    assert!(sessions(&server) <= 1 + 3, "{}", sessions(&server));
    // The cancellation needs a connection, and frees one. With that, all requests have their turn,
    // in order.
    drop(waiting);
    burst.into_iter().map(granted).for_each(release);
    release(held);
    release(foreign);
}

#[test]
fn default_limit_leaves_connections_of_role() {
    let server = server();
    let role = "CREATE ROLE worker LOGIN CONNECTION LIMIT 8;
        GRANT CREATE ON DATABASE postgres TO worker";
    server.query(role).unwrap();
    let locks = locks(&server.url().replace("postgres@", "worker@"));
    let lock = |n| locks.mutex(&format!("order/{n}")).unwrap().with_ttl(LONG).unwrap();
    let held = [0, 1, 2].map(|n| lock(n).lock().unwrap());
    refused(lock(3).try_lock().optional(), ErrorKind::Unavailable, "4 connections");
    let burst: Vec<_> = (3..20).map(|n| lock(n).request(soon())).collect();
    held.into_iter().for_each(release);
    burst.into_iter().map(granted).for_each(release);
    assert_eq!(said(&server, "too many connections"), 0);
}

/// The server sees only the first waiter, so a turn costs it the same with any number in line.
#[test]
fn ttls_and_notes_cost_no_sessions() {
    let server = server();
    let locks = locks(&server.url());
    let lock = locks.mutex("job").unwrap();
    let held = lock.clone().with_ttl(LONG).unwrap().lock().unwrap();
    let waiter = |place: usize| {
        let ttl = LONG + Duration::from_secs(place as u64);
        let lock = lock.clone().with_ttl(ttl).unwrap().with_note(&place.to_string());
        in_line(&locks, "job", place, || lock.request(soon()))
    };
    let waiting: Vec<_> = (0..20).map(waiter).collect();
    assert_eq!(granted_and_awaited(&server), (1, 1));
    drain(held, waiting);
    assert!(sessions(&server) <= 4, "{}", sessions(&server));
}
