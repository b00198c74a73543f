//! Runs the same tests on `std::sync` and on `std_sync`, and then checks how the two differ.

#![allow(clippy::duplicate_mod, reason = "each file is compiled for both libraries")]

use lockset_mutex::std_sync;

#[path = "std_sync"]
mod with_std {
    use std::sync;

    mod condvar;
    mod locking;
    mod poisoning;
    mod types;
}

#[path = "std_sync"]
mod with_lockset {
    use lockset_mutex::std_sync as sync;

    mod condvar;
    mod locking;
    mod poisoning;
    mod types;
}

/// With the trait in scope, `lock` on an `Arc` still has to reach the lock's own method.
#[test]
fn the_locks_do_not_implement_the_traits() {
    use lockset_api::{Lock, SharedLock};

    require_not!(Lock: std_sync::Mutex<u8>, std_sync::RwLock<u8>);
    require_not!(SharedLock: std_sync::RwLock<u8>);
    let mutex = std_sync::Arc::new(std_sync::Mutex::new(7));
    let result: std::sync::LockResult<_> = mutex.lock();
    assert_eq!(*result.unwrap(), 7);
}

#[test]
fn the_locks_have_the_sizes_that_the_docs_state() {
    assert_eq!(size_of::<std_sync::Mutex<()>>(), 12);
    assert_eq!(size_of::<std_sync::RwLock<()>>(), 28);
    assert_eq!(size_of::<std_sync::Condvar>(), 8);
}
