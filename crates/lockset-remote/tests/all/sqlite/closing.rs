//! When a store closes its database, and what a fork does to stores that are open or closing.

use std::time::Duration;

use lockset_api::{Deadline, Optional, block_on};
use lockset_remote::Locks;

use super::{File, admin};
use crate::common::LONG;
use crate::common::queue::release;

/// Ways to use a store. Each drops the store last.
const USES: [fn(Locks); 5] = [
    drop,
    |locks| release(locks.mutex("job").unwrap().lock().unwrap()),
    |locks| drop(locks.mutex("job").unwrap().lock().unwrap()),
    |locks| drop(locks.mutex("job").unwrap().request(Deadline::NEVER)),
    |locks| {
        let lease = block_on(locks.mutex("job").unwrap().lock_async()).unwrap();
        drop(block_on(lease.release_async()));
    },
];

#[test]
fn dropped_store_is_closed() {
    for (number, using) in USES.iter().enumerate() {
        let file = File::new();
        using(file.locks());
        // The last connection to close removes the log.
        assert!(!file.path().with_extension("db-wal").exists(), "use {number}");
    }
}

#[test]
fn store_is_closed_by_the_release_of_its_last_lease() {
    let file = File::new();
    let lease = super::job(&file).lock().unwrap();
    release(lease);
    assert!(!file.path().with_extension("db-wal").exists());
}

/// The driver releases a dropped lease, and also the last lease if that one follows at once.
#[test]
fn last_release_closes_the_store_after_a_dropped_lease() {
    for _ in 0..5 {
        let file = File::new();
        let locks = file.locks();
        let dropped = locks.mutex("dropped").unwrap().lock().unwrap();
        let last = locks.mutex("last").unwrap().lock().unwrap();
        drop(locks);
        drop(dropped);
        release(last);
        assert!(!file.path().with_extension("db-wal").exists());
    }
}

/// The release can only succeed after both drops have returned.
#[test]
fn drop_does_not_wait_for_a_foreign_transaction() {
    let file = File::new();
    let locks = file.locks();
    let lease = locks.mutex("job").unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let other = admin(&file);
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    drop(lease);
    drop(locks);
    other.execute_batch("ROLLBACK").unwrap();
    let next = super::job(&file).lock_until(Deadline::after(Duration::from_secs(30))).optional();
    release(next.unwrap().expect("the dropped lease was not released"));
}

// Not on Windows: it forks.
#[cfg(unix)]
mod forks {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use super::*;
    use crate::common::Store;
    use crate::common::process::{in_a_child, program, run};

    const STARTED: &str = "sqlite::closing::forks::entry_point";

    #[test]
    fn child_opens_a_database_that_was_dropped() {
        run(STARTED, "dropped", &File::new().path().display().to_string(), "job");
    }

    #[test]
    fn child_opens_another_database_while_stores_are_busy() {
        run(STARTED, "busy", &File::new().path().display().to_string(), "job");
    }

    /// This is not a real test, but the program that the other tests start.
    #[test]
    #[ignore = "the entry point of a child process"]
    fn entry_point() {
        program(open, |order, path, _| match order {
            "dropped" => dropped(path),
            "busy" => busy(path),
            _ => panic!("unknown order {order:?}"),
        });
    }

    fn dropped(path: &str) {
        let lease_last: fn(Locks) = |locks| {
            let lease = locks.mutex("job").unwrap().lock().unwrap();
            drop(locks);
            drop(lease);
        };
        for (number, using) in USES.iter().chain([&lease_last]).enumerate() {
            using(open(path));
            assert!(in_a_child(|| is_free(path)), "use {number}");
        }
    }

    fn busy(path: &str) {
        let is_done = AtomicBool::new(false);
        let locks = open(path);
        let is_answered = thread::scope(|scope| {
            scope.spawn(|| {
                // Relaxed: the flag guards no data.
                while !is_done.load(Ordering::Relaxed) {
                    drop(locks.inspect("job"));
                    // Opening spends much of its time under SQLite's global mutexes.
                    drop(open(path));
                }
            });
            let other = format!("{path}.child");
            let is_answered = (0..40).all(|_| in_a_child(|| is_free(&other)));
            // Relaxed: as above.
            is_done.store(true, Ordering::Relaxed);
            is_answered
        });
        assert!(is_answered);
    }

    fn open(path: &str) -> Locks {
        <File as Store>::locks(path)
    }

    fn is_free(path: &str) -> bool {
        open(path).mutex("job").unwrap().try_lock().optional().unwrap().map(release).is_some()
    }
}
