//! Tests of a store, the code that talks to one kind of server. The engine (the code that all kinds
//! of server share) relies on what these tests check. Above all, a request must own what it was
//! granted and nothing else, however late its messages arrive.

use std::time::Duration;

use lockset_api::{Fence, Name};
use lockset_remote::backend::{Attempt, Mode, Op, Passed, Raised, Renewed, Request};
use lockset_remote::{LeaseStore, Locks, SlotNotes, SlotState, Slots, Withdrawn};
use tokio::runtime::{Builder, Runtime};

use super::LONG;

/// Defines a test for each function that is named here. `$open` returns a store, together with the
/// server or file that the store needs.
macro_rules! tests {
    ($open:expr) => {
        $crate::common::store::tests! { $open;
            request_owns_only_its_grant expired_lease_is_not_renewed silent_waiter_loses_place
            several_names_wait_behind_earlier_requests
        }
    };
    ($open:expr; $($promise:ident)+) => { $(
        #[test]
        fn $promise() {
            let (store, _kept) = $open;
            $crate::common::store::$promise(&store);
        }
    )+ };
}
pub(crate) use tests;

pub(crate) fn request_owns_only_its_grant(store: &dyn LeaseStore) {
    let runtime = runtime();
    fn ask<T>(runtime: &Runtime, op: Op<'_, T>) -> T {
        runtime.block_on(op).unwrap()
    }
    let (owner, stranger) = (request(LONG), request(LONG));
    let first = granted(ask(&runtime, store.attempt(&owner, Duration::ZERO)));

    let refused = ask(&runtime, store.attempt(&stranger, Duration::ZERO));
    assert!(matches!(refused, Attempt::Busy { .. }), "{refused:?}");
    assert_eq!(ask(&runtime, store.renew(&stranger)), Renewed::Gone);
    assert_eq!(ask(&runtime, store.release(&stranger)), Withdrawn::NotHeld);
    assert_eq!(ask(&runtime, store.renew(&owner)), Renewed::Yes);
    assert_eq!(ask(&runtime, store.release(&owner)), Withdrawn::Freed);
    assert_eq!(ask(&runtime, store.release(&owner)), Withdrawn::NotHeld);
    assert_eq!(ask(&runtime, store.renew(&owner)), Renewed::Gone);

    let brief = request(SHORT);
    let second = granted(ask(&runtime, store.attempt(&brief, Duration::ZERO)));
    assert!(second > first);
    // If the lock is taken, the store reports how long the lock can stay taken. After that time,
    // `stranger` gets the lock, and `brief` has nothing left to renew or to release.
    loop {
        match ask(&runtime, store.attempt(&stranger, Duration::ZERO)) {
            Attempt::Granted(fence) => break assert!(fence.value() > second),
            Attempt::Busy { held } => {
                assert!(held <= SHORT + Duration::from_millis(1), "{held:?}");
                ask(&runtime, store.wait(&stranger, 1, held));
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(ask(&runtime, store.renew(&brief)), Renewed::Gone);
    assert_eq!(ask(&runtime, store.release(&brief)), Withdrawn::NotHeld);
    assert_eq!(ask(&runtime, store.renew(&stranger)), Renewed::Yes);
    assert_eq!(ask(&runtime, store.release(&stranger)), Withdrawn::Freed);
}

/// A request for several names has its turn when it is first in the queue of each name, unless an
/// earlier request lets it pass.
pub(crate) fn several_names_wait_behind_earlier_requests(store: &dyn LeaseStore) {
    runtime().block_on(async {
        let [a, c, bc, ab] = [&["a"][..], &["c"], &["b", "c"], &["a", "b"]].map(|names| {
            let names = names.iter().map(|name| Name::new(*name).unwrap()).collect();
            Request::of(names, Mode::Exclusive, LONG).unwrap()
        });
        let holds = async |request| {
            matches!(store.attempt(request, LONG).await.unwrap(), Attempt::Granted(_))
        };
        assert!(holds(&a).await);
        assert!(holds(&c).await);
        assert!(!holds(&bc).await);
        assert!(!holds(&ab).await);
        assert_eq!(store.let_pass(&bc).await.unwrap(), Passed::None);
        store.release(&a).await.unwrap();
        // Both `a` and `b` are free, but the request for `b` and `c` is first in the queue of `b`.
        assert!(!holds(&ab).await);
        assert_eq!(store.let_pass(&bc).await.unwrap(), Passed::Some);
        assert!(holds(&ab).await);
        store.release(&c).await.unwrap();
        assert!(!holds(&bc).await);
        store.release(&ab).await.unwrap();
        assert!(holds(&bc).await);
    });
}

/// An expired lease cannot be renewed, even if no other request has taken the lock since.
pub(crate) fn expired_lease_is_not_renewed(store: &dyn LeaseStore) {
    let runtime = runtime();
    let brief = request(SHORT);
    granted(runtime.block_on(store.attempt(&brief, Duration::ZERO)).unwrap());
    until_expired(&runtime, store, &brief);
    assert_eq!(runtime.block_on(store.renew(&brief)).unwrap(), Renewed::Gone);
}

/// A waiter that does not repeat its attempt within its `time_left` loses its place, even if its
/// process lives.
pub(crate) fn silent_waiter_loses_place(store: &dyn LeaseStore) {
    let runtime = runtime();
    let (holder, late, next) = (request(LONG), request(LONG), request(LONG));
    granted(runtime.block_on(store.attempt(&holder, Duration::ZERO)).unwrap());
    for (waiter, time_left) in [(&late, BRIEF), (&next, LONG)] {
        let answer = runtime.block_on(store.attempt(waiter, time_left)).unwrap();
        assert!(matches!(answer, Attempt::Queued { .. }), "{answer:?}");
    }
    testbed::eventually("the first waiter is forgotten", || {
        let status = runtime.block_on(store.inspect(&late.names[0])).unwrap();
        status.waiters.len() == 1
    });
    assert_eq!(runtime.block_on(store.release(&holder)).unwrap(), Withdrawn::Freed);
    assert_eq!(runtime.block_on(store.renew(&late)).unwrap(), Renewed::Gone);
    assert_eq!(runtime.block_on(store.renew(&next)).unwrap(), Renewed::Yes);
}

/// Checks the additional rules for a store that belongs to a quorum. A quorum is a group of stores,
/// and a majority of these stores must grant each lock. A vote is a lease that one of these stores
/// grants. A request's floor is the lowest fence (number of a grant) that the request may get.
pub(crate) fn votes(runtime: &Runtime, store: &dyn LeaseStore) {
    let ask = |request: &Request| runtime.block_on(store.attempt(request, Duration::ZERO)).unwrap();
    let raise = |request, to| runtime.block_on(store.raise(request, Fence::new(to))).unwrap();
    let free = |request| runtime.block_on(store.release(request)).unwrap();
    let floor = |floor| {
        let mut request = request(LONG);
        request.floor = Some(Fence::new(floor));
        request
    };
    // A server may take a fence from its clock, in microseconds. `start` is greater than any
    // clock's time, so clocks cannot affect the fences.
    let start = 3_000_000_000_000_000;
    let first = floor(start);
    assert_eq!(granted(ask(&first)), start);
    free(&first);
    let second = floor(start - 7);
    assert_eq!(granted(ask(&second)), start + 1, "the fence fell, or follows a clock");

    assert_eq!(raise(&first, start + 50), Raised::No, "raising must need a vote");
    assert_eq!(raise(&second, start), Raised::No, "the fence fell");
    assert_eq!(raise(&second, start + 1), Raised::Yes, "the fence's own value was refused");
    assert_eq!(raise(&second, start + 10), Raised::Yes);
    assert_eq!(raise(&second, start + 9), Raised::No, "the fence fell");
    free(&second);
    assert_eq!(raise(&second, start + 50), Raised::No, "raising must fail after the release");
    let third = floor(start);
    assert_eq!(granted(ask(&third)), start + 11);
    free(&third);

    // An expired vote does not count, even if no other request has come since.
    let mut brief = request(BRIEF);
    brief.floor = Some(Fence::new(start));
    assert_eq!(granted(ask(&brief)), start + 12);
    until_expired(runtime, store, &brief);
    assert_eq!(raise(&brief, start + 50), Raised::No, "raising must fail after the expiry");
    assert_eq!(granted(ask(&third)), start + 13);
}

pub(crate) fn until_expired(runtime: &Runtime, store: &dyn LeaseStore, request: &Request) {
    testbed::eventually("the lease has expired", || {
        runtime.block_on(store.inspect(&request.names[0])).unwrap().holders.is_empty()
    });
}

/// A TTL so short that a test can wait for the lease to expire.
pub(crate) const BRIEF: Duration = Duration::from_millis(30);

/// Like [`BRIEF`], for stores that repeat an exchange if its answer takes half the TTL.
const SHORT: Duration = Duration::from_millis(600);

/// Notes stay text, belong to one name, and are no slots.
pub(crate) fn notes_on_slots_are_a_set(locks: &Locks, name: &str) {
    let note = |added: &str, removed: &[&str]| {
        locks.note_slots(name, &SlotNotes::new(added, removed).unwrap()).unwrap();
    };
    assert_eq!(locks.slots(name).unwrap(), Slots::default());
    let printable: String = (' '..='~').collect();
    let longest = "~".repeat(400);
    let notes =
        [&printable, &longest, ".", "..", "a", "A", "a ", "%61", "'; --\\", "lockset.slots", "7"];
    for text in notes {
        note(text, &[]);
        note(text, &["missing", "missing", text]);
    }
    assert_eq!(locks.slots(name).unwrap(), Slots::new([], notes.map(String::from)));
    for other in [format!("{name}/notes"), format!("{name}%notes"), format!("{name}:slots")] {
        assert_eq!(locks.slots(&other).unwrap(), Slots::default(), "{other}");
    }
    for slot in [0, 7] {
        assert_eq!(locks.record_slot(name, slot).unwrap(), SlotState::New);
    }
    note("last", &notes);
    assert_eq!(locks.slots(name).unwrap(), Slots::new([0, 7], ["last".into()]));

    for text in ["", "\n", "\u{e4}", &"a".repeat(401)] {
        assert!(SlotNotes::new(text, &[]).is_err(), "{text:?}");
        assert!(SlotNotes::new("a", &[text]).is_err(), "{text:?}");
    }
    assert!(SlotNotes::new("a", &["b"; SlotNotes::MOST_REMOVED + 1]).is_err());
    let many: Vec<_> = (0..SlotNotes::MOST_REMOVED).map(|number| number.to_string()).collect();
    note("last", &many.iter().map(String::as_str).collect::<Vec<_>>());
}

/// A slot is a numbered period in which a job may run once. There are two bugs to avoid. With the
/// first bug, a machine whose clock is far ahead would block all later slots. With the second bug,
/// a job would run again in a slot that the server has forgotten.
pub(crate) fn slots_are_recorded_once(locks: &Locks, name: &str) {
    let is_new = |slot| locks.record_slot(name, slot).unwrap() == SlotState::New;
    assert!(is_new(i64::MAX.cast_unsigned()) && is_new(5) && !is_new(5) && is_new(4));
    assert_eq!(locks.record_slot(&format!("{name}/other"), 5).unwrap(), SlotState::New);
    assert!((10..1007).all(is_new), "the store must keep a thousand slots");
    assert!(!is_new(3), "a slot older than all kept slots must not count as new");
    assert!(is_new(6) && !is_new(4), "slot 6 must be new, but not the forgotten slot 4");
    assert!(locks.record_slot(name, u64::MAX).is_err());
}

pub(crate) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

pub(crate) fn request(ttl: Duration) -> Request {
    Request::new(Name::new("job").unwrap(), ttl).unwrap()
}

pub(crate) fn granted(attempt: Attempt) -> u64 {
    match attempt {
        Attempt::Granted(fence) => fence.value(),
        other => panic!("not granted: {other:?}"),
    }
}
