//! Tests of the exchange with which a lease passes to the next waiter of its process.

use std::time::Duration;

use lockset_api::{Fence, Name};
use lockset_remote::backend::{Attempt, Mode, Relayed, Request, Wake};
use lockset_remote::sqlite::Sqlite;
use lockset_remote::{LeaseStore as _, Status, Withdrawn};

use super::{File, admin, answer, open};
use crate::common::store::{granted, request};
use crate::common::{HOUR, LONG};

#[test]
fn kept_lease_is_renewed_and_has_a_fence_for_each_successor() {
    let held = Held::new();
    held.change("UPDATE lockset_lease SET ends = ends - ttl / 2");
    assert_eq!(held.pass_on(held.fence, 7), kept(held.fence + 7));
    let status = held.status();
    assert_eq!(status.fence, Some(Fence::new(held.fence + 7)));
    assert_eq!(status.holders[0].id, held.request.id);
    assert!(status.holders[0].remaining > HOUR * 3 / 4, "{status:?}");

    assert_eq!(held.pass_on(held.fence + 7, 1), kept(held.fence + 8));
    assert_eq!(answer(held.store.release(&held.request)), Withdrawn::Freed);
    assert_eq!(granted(answer(held.store.attempt(&request(HOUR), HOUR))), held.fence + 9);
}

#[test]
fn successors_get_fences_above_that_of_the_lock() {
    let held = Held::new();
    held.change("UPDATE lockset_lock SET fence = 5000");
    assert_eq!(held.pass_on(held.fence, 2), kept(5002));
}

#[test]
fn repeated_call_changes_nothing() {
    let held = Held::new();
    assert_eq!(held.pass_on(held.fence, 3), kept(held.fence + 3));
    held.change("UPDATE lockset_lease SET ends = ends - ttl / 2");
    assert_eq!(held.pass_on(held.fence, 3), Relayed::Outdated);
    assert_eq!(held.pass_on(held.fence, 0), Relayed::Outdated);
    held.queue(request(HOUR));
    assert_eq!(held.pass_on(held.fence, 3), Relayed::Outdated);
    let status = held.status();
    assert_eq!(status.fence, Some(Fence::new(held.fence + 3)));
    assert_eq!(status.holders[0].id, held.request.id);
    assert!(status.holders[0].remaining <= HOUR / 2, "{status:?}");
    assert_eq!(status.waiters.len(), 1);
}

#[test]
fn lease_without_successors_is_released() {
    let held = Held::new();
    assert_eq!(held.pass_on(held.fence, 0), released(Withdrawn::Freed, 0));
    assert_eq!(held.status().holders, []);
    assert_eq!(held.pass_on(held.fence, 0), released(Withdrawn::NotHeld, 0));
}

#[test]
fn first_waiter_gets_the_lock_before_the_successors() {
    let held = Held::new();
    let first = held.queue(request(HOUR));
    held.queue(request(HOUR));
    assert_eq!(held.pass_on(held.fence, 3), released(Withdrawn::Freed, 2));
    let wake = answer(held.store.wait(&first, 1, LONG));
    let Wake::Granted(grant) = wake else { panic!("{wake:?}") };
    assert_eq!(grant.fence.value(), held.fence + 1);

    // A late copy leaves the new holder alone, even with that holder's fence.
    assert_eq!(held.pass_on(held.fence + 1, 3), released(Withdrawn::NotHeld, 1));
    assert_eq!(held.status().holders[0].id, first.id);
}

#[test]
fn expired_lease_is_not_kept() {
    let held = Held::new();
    // Times count from the machine's start.
    held.change("UPDATE lockset_lease SET ends = 1");
    assert_eq!(held.pass_on(held.fence, 3), released(Withdrawn::NotHeld, 0));
    assert_eq!(held.status().holders, []);
}

#[test]
fn expired_lease_goes_to_the_first_waiter_whatever_its_fence() {
    let held = Held::new();
    let waiter = held.queue(request(HOUR));
    held.change("UPDATE lockset_lease SET ends = 1");
    assert_eq!(held.pass_on(held.fence + 5, 3), released(Withdrawn::NotHeld, 1));
    assert_eq!(held.status().holders[0].id, waiter.id);
}

#[test]
fn waiter_that_calls_leaves_the_queue() {
    let held = Held::new();
    let waiter = held.queue(request(HOUR));
    let relay = held.store.relay().unwrap();
    let relayed = answer(relay.pass_on(&waiter, Fence::new(held.fence), 3));
    assert_eq!(relayed, released(Withdrawn::NotHeld, 1));
    assert_eq!(held.status().waiters, []);
}

#[test]
fn expired_waiter_is_no_queue_and_holds_up_no_other_lock() {
    let held = Held::new();
    let other = Name::new("other").unwrap();
    let names = [held.request.names[0].clone(), other.clone()];
    let both = held.queue(Request::of(names.into(), Mode::Exclusive, HOUR).unwrap());
    let behind = held.queue(Request::new(other.clone(), HOUR).unwrap());
    held.change(&format!("UPDATE lockset_waiter SET ends = 1 WHERE request = '{}'", both.id));
    assert_eq!(held.pass_on(held.fence, 3), kept(held.fence + 3));
    assert_eq!(answer(held.store.inspect(&other)).holders[0].id, behind.id);
}

#[test]
#[cfg_attr(target_vendor = "apple", ignore = "macOS does not show that a process has ended")]
fn killed_waiter_is_no_queue() {
    let held = Held::new();
    let mut child = super::Child::start(&held.file.path());
    child.tell("lock job 60000");
    testbed::eventually("the child is queued", || held.status().waiters.len() == 1);
    child.kill();
    assert_eq!(held.pass_on(held.fence, 3), kept(held.fence + 3));
}

/// A store with a lease on the lock `job`.
struct Held {
    store: Sqlite,
    file: File,
    request: Request,
    fence: u64,
}

impl Held {
    fn new() -> Self {
        let (store, file) = open();
        let request = request(HOUR);
        let fence = granted(answer(store.attempt(&request, Duration::ZERO)));
        Self { store, file, request, fence }
    }

    fn pass_on(&self, latest: u64, successors: u32) -> Relayed {
        answer(self.store.relay().unwrap().pass_on(&self.request, Fence::new(latest), successors))
    }

    fn queue(&self, waiter: Request) -> Request {
        let attempt = answer(self.store.attempt(&waiter, HOUR));
        assert!(matches!(attempt, Attempt::Queued { .. }), "{attempt:?}");
        waiter
    }

    fn status(&self) -> Status {
        answer(self.store.inspect(&self.request.names[0]))
    }

    fn change(&self, statement: &str) {
        assert_ne!(admin(&self.file).execute(statement, []).unwrap(), 0);
    }
}

fn kept(fence: u64) -> Relayed {
    Relayed::Kept(Fence::new(fence))
}

fn released(withdrawn: Withdrawn, waiters: usize) -> Relayed {
    Relayed::Released { withdrawn, waiters }
}
