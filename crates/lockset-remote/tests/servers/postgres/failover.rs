//! A standby takes over. It has the primary's tables, but not its advisory locks.

use std::mem;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, ErrorKind, Optional};
use lockset_remote::RemoteLease;
use testbed::eventually;

use super::{Server, granted_and_awaited, server};
use crate::failovers::survives;
use crate::server::{BRIEF, HOUR, LONG, granted, job, locks, named, refused, release, soon};

/// The holder hears nothing from its server, and goes on until its lease expires.
#[test]
fn promoted_standby_waits_for_holder_on_hung_primary() {
    let (old, new, url) = pair();
    let lease = job(&url, Duration::from_secs(3)).lock().unwrap();
    new.catch_up(&old).unwrap();
    old.pause().unwrap();
    new.promote().unwrap();
    let waiting = job(&new.url(), BRIEF).request(soon());
    succeeds(&lease, granted(waiting));
    // The host that hangs is the first in the URL.
    release(named(&url, "other", BRIEF).lock().unwrap());
}

#[test]
fn read_only_server_neither_grants_nor_renews() {
    let server = server();
    let locks = locks(&server.url());
    let lease = locks.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let other = locks.mutex("other").unwrap();
    release(other.lock().unwrap());
    server.make_read_only().unwrap();
    refused(other.try_lock().optional(), ErrorKind::Unavailable, "read-only");
    refused(
        named(&server.url(), "other", LONG).try_lock().optional(),
        ErrorKind::Unavailable,
        "read-only",
    );
    refused(lease.renew(), ErrorKind::Lost, "");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn holder_on_writable_old_primary_is_told() {
    let (old, new, url) = pair();
    let locks = locks(&url);
    let lease = locks.mutex("job").unwrap().with_ttl(BRIEF).unwrap().lock().unwrap();
    // This leaves an idle session on the old primary.
    let other = locks.mutex("other").unwrap().with_ttl(BRIEF).unwrap();
    release(other.lock().unwrap());
    new.catch_up(&old).unwrap();
    new.promote().unwrap();
    succeeds(&lease, job(&new.url(), LONG).lock().unwrap());
    // Both an old and a new client pass over the first host.
    let leases = [other.lock().unwrap(), named(&url, "third", LONG).lock().unwrap()];
    assert_eq!(granted_and_awaited(&old), (0, 0));
    leases.into_iter().for_each(release);
}

/// The users have only the rights that version 0.1.1 asked for.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn long_lease_delays_only_its_own_lock() {
    let (old, new, _) = pair();
    release(named(&old.url(), "released", HOUR).lock().unwrap());
    let grants = "CREATE ROLE worker LOGIN; GRANT USAGE ON SCHEMA lockset TO worker;
        GRANT SELECT, INSERT, UPDATE ON lockset.granted, lockset.reserved TO worker";
    old.query(grants).unwrap();
    let url = |server: &Server| server.url().replace("postgres@", "worker@");
    let book = |ttl| locks(&url(&old)).rw_lock("job").unwrap().with_ttl(ttl).unwrap();
    let _long = book(HOUR).read().unwrap();
    // A later reader with a shorter TTL must not replace the record of the longer one.
    let first = book(BRIEF).read().unwrap().fence().value() / 1_000_000;
    let brief = book(BRIEF);
    eventually("a reader comes in a later second", || {
        brief.read().unwrap().fence().value() / 1_000_000 > first
    });
    new.catch_up(&old).unwrap();
    old.pause().unwrap();
    new.promote().unwrap();
    refused(
        named(&url(&new), "unknown", LONG).try_lock().optional(),
        ErrorKind::Unavailable,
        "promoted",
    );
    release(granted(named(&url(&new), "released", BRIEF).request(soon())));
    refused(job(&url(&new), BRIEF).try_lock().optional(), ErrorKind::Unavailable, "promoted");
}

/// Bug to avoid: the wait would begin with the first request, and a nightly job that only tries its
/// lock would fail in the night after each failover.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn wait_counts_from_promotion_and_happens_once() {
    let (mut old, mut new, url) = pair();
    let ttl = Duration::from_secs(3);
    release(job(&url, ttl).lock().unwrap());
    new.catch_up(&old).unwrap();
    old.shut_down().unwrap();
    new.promote().unwrap();
    new.query("SELECT pg_sleep(3.5)").unwrap();
    release(job(&url, ttl).try_lock().unwrap());
    new.shut_down().unwrap();
    new.restart().unwrap();
    release(job(&url, ttl).try_lock().unwrap());
}

/// The old primary is made read-only, is shut down, hangs or is killed, in turn. Each of these
/// happens both under a long lease and under short ones.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn ten_failovers_make_no_second_holder() {
    let (mut primary, mut standby, url) = pair();
    let seen = survives(&url, Duration::from_secs(2), 10, |number| {
        standby.catch_up(&primary).unwrap();
        match number / 2 % 4 {
            0 => primary.make_read_only(),
            1 => primary.shut_down(),
            2 => primary.pause(),
            _ => primary.kill(),
        }
        .unwrap();
        standby.promote().unwrap();
        // The old primary stays as it is until the new one has granted the lock.
        let grants = "SELECT count(*) FROM lockset.granted";
        eventually("the new primary grants", || standby.query(grants).unwrap() != [["0"]]);
        mem::swap(&mut primary, &mut standby);
        standby.follow(&primary).unwrap();
    });
    println!("{seen:?}");
}

/// Checks that `old` was reported lost before `new` was granted.
#[track_caller]
fn succeeds(old: &RemoteLease, new: RemoteLease) {
    assert!(old.lost().wait(Deadline::at(Instant::now())).is_some(), "two holders");
    assert!(new.fence() > old.fence());
    release(new);
}

/// Returns a primary, its standby, and a URL that lists both.
pub(super) fn pair() -> (Server, Server, String) {
    let primary = server();
    let standby = primary.standby().unwrap_or_else(|error| panic!("{error}"));
    let url = format!("postgres://postgres@{},{}/postgres", primary.addr(), standby.addr());
    (primary, standby, url)
}
