//! Tests of `Locks::list` that run with every store.

use std::collections::BTreeSet;

use lockset_api::Deadline;
use lockset_remote::backend::Page;
use lockset_remote::{Listed, Locks, RemoteLease};

use super::HOUR;
use super::queue::{granted, release};

/// Returns the whole listing, by name.
pub(crate) fn listed(locks: &Locks, prefix: &str) -> Vec<Listed> {
    let mut all: Vec<_> = locks.list(prefix).map(Result::unwrap).collect();
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all
}

/// Returns the sorted names of a listing.
pub(crate) fn names(locks: &Locks, prefix: &str) -> Vec<String> {
    listed(locks, prefix).iter().map(|lock| lock.name.to_string()).collect()
}

fn hold(locks: &Locks, name: &str) -> RemoteLease {
    locks.mutex(name).unwrap().with_ttl(HOUR).unwrap().with_note("why").lock().unwrap()
}

/// Checks that `lister` sees the locks that `holder` has, and no others. The names have the signs
/// that mean something in the patterns and paths of the servers. No other client may use names that
/// begin with `listed`.
pub(crate) fn held_locks_are_listed(holder: &Locks, lister: &Locks) {
    let odd = ["%", "*", "/a", "/a/b", "?", "A", "[a]", "\\", "_", "a", "a b", "a'b", "ü", "😀"];
    let odd = odd.map(|end| format!("listed{end}"));
    let held = odd.each_ref().map(|name| hold(holder, name));
    release(hold(holder, "listed, and free again"));
    let outside = hold(holder, "not listed");

    assert_eq!(names(lister, "listed"), odd);
    for prefix in &odd {
        let expected: Vec<_> = odd.iter().filter(|name| name.starts_with(prefix)).collect();
        assert_eq!(Vec::from_iter(&names(lister, prefix)), expected, "{prefix}");
    }
    assert!(names(lister, "").contains(&"not listed".to_owned()));

    let [lock] = &listed(lister, "not listed")[..] else { panic!("not one lock") };
    let inspected = lister.inspect("not listed").unwrap();
    assert_eq!(lock.status.fence, inspected.fence);
    assert_eq!(lock.status.holders.len(), 1);
    assert_eq!(lock.status.holders[0].id, inspected.holders[0].id);
    assert_eq!(lock.status.holders[0].holder, inspected.holders[0].holder);
    assert_eq!(lock.status.holders[0].note.as_deref(), Some("why"));

    held.into_iter().for_each(release);
    release(outside);
    assert_eq!(names(lister, "listed"), [""; 0]);
}

/// Checks that a listing shows a lock's waiter, for a store with queues.
pub(crate) fn waiters_are_listed(holder: &Locks, lister: &Locks) {
    let held = hold(holder, "awaited");
    let waiting = holder.mutex("awaited").unwrap().with_note("next").request(Deadline::NEVER);
    testbed::eventually("the waiter is listed", || {
        let waiters = listed(lister, "awaited").remove(0).status.waiters;
        waiters.iter().map(|waiter| waiter.note.as_deref()).eq([Some("next")])
    });
    release(held);
    release(granted(waiting));
}

/// Checks that a listing of several pages has each lock once, although other locks come and go.
pub(crate) fn pages_have_each_lock_once(holder: &Locks, lister: &Locks) {
    let count = Page::SIZE * 2 + 7;
    let held: Vec<_> = (0..count).map(|n| hold(holder, &format!("paged/{n}"))).collect();
    let mut seen = BTreeSet::new();
    for (n, lock) in lister.list("paged/").enumerate() {
        let name = lock.unwrap().name;
        assert!(seen.insert(name.clone()), "{name} twice");
        if n % 100 == 0 {
            release(hold(holder, &format!("paged/{n} in between")));
        }
    }
    assert_eq!(seen.len(), count);
    held.into_iter().for_each(release);
}
