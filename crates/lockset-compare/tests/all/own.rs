//! Tests the entries that one line makes of a user's lock.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use lockset::mutex::ladder::ThreeState;
use lockset::{FileLock, Locks, Semaphore};
use lockset_compare::internal::{ALONE, CROWD, Fault, Outcome};
use lockset_compare::{Entry, Origin};

/// Measures a lock with eight threads. The effort lets a flaw show on a busy machine, too.
fn crowded(entry: &Entry) -> Outcome {
    entry.run(&CROWD, Path::new(""), String::new(), 10, 1).expect("threads can wait for it")
}

#[test]
fn each_kind_of_sound_lock_gets_figures() {
    let dir = tempfile::tempdir().unwrap();
    let lease = Locks::in_memory().mutex("a").unwrap();
    let lease = lease.with_ttl(std::time::Duration::from_secs(600)).unwrap();
    for entry in [
        Entry::of_lock("semaphore", Semaphore::new(1)),
        Entry::of_lock("file", FileLock::open(dir.path().join("a.lock")).unwrap()),
        Entry::of_lock("lease", lease),
        Entry::of_raw_mutex::<ThreeState>("lock_api 0.5"),
        Entry::of_raw_mutex_0_4::<usync::RawMutex>("lock_api 0.4"),
        Entry::of_closure("std", Mutex::new(()), |it, section| section.holding(it.lock())),
    ] {
        assert_eq!(entry.origin(), Origin::Yours);
        let sample = crowded(&entry).unwrap_or_else(|fault| panic!("{}: {fault}", entry.id()));
        assert!(sample.operations > 0, "{}", entry.id());
    }
}

#[test]
fn a_lock_that_does_not_exclude_is_broken() {
    for entry in [
        Entry::of_lock("two permits", Semaphore::new(2)),
        Entry::of_closure("only tries", Mutex::new(()), |it, section| {
            section.holding(it.try_lock())
        }),
        Entry::of_closure("unlocks at once", Mutex::new(()), |it, section| {
            drop(it.lock());
            section.run();
        }),
    ] {
        let fault = crowded(&entry).map(drop).expect_err(&entry.id());
        assert!(matches!(fault, Fault::Broken(_)), "{}: {fault}", entry.id());
        assert!(fault.to_string().contains("it does not exclude"), "{fault}");
    }
}

#[test]
fn a_closure_that_skips_its_section_is_told_what_to_call() {
    let entry = Entry::of_closure("lazy", Mutex::new(()), |it, _| drop(it.lock()));
    let fault = crowded(&entry).map(drop).unwrap_err();
    assert!(fault.to_string().contains("section.holding(guard)"), "{fault}");
}

#[test]
fn two_entries_of_one_type_each_use_their_own_lock() {
    let counters: [Arc<AtomicU64>; 2] = Default::default();
    let entries = counters.clone().map(|counter| {
        Entry::of_closure("counter", counter, |counter, section| {
            // Relaxed: the measurement joins its thread before the test reads the count.
            counter.fetch_add(1, Relaxed);
            section.run();
        })
    });
    entries[1].run(&ALONE, Path::new(""), String::new(), 1, 1).unwrap().unwrap();
    // Relaxed: as above.
    assert_eq!(counters.map(|counter| counter.load(Relaxed) > 0), [false, true]);
}
