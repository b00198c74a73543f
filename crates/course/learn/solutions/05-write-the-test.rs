//! Write the test: it has to pass for a correct mutex, and fail for each of eight planted bugs.
//!
//! The judge runs `test` with each of the nine locks, in all interleavings. The test fails if it
//! panics, if a thread sleeps forever, or if a thread may see stale data. You have:
//!
//! - `lock.lock()`, `lock.unlock()`, and `lock.try_lock()`, which takes the lock only if it is free
//!   and returns whether it did;
//! - `threads(count, |number| ...)`, which runs threads and waits for them, at most four in all.
//!   Their numbers go from 1 to `count`;
//! - `Data::new(0)`, a plain number with `get()` and `set(value)`.
//!
//! Threads may share nothing else, and `unsafe` is refused. One run may have up to 300 steps, and
//! is preempted at most twice. The correct mutex is not fair, and its sleepers may wake for no
//! reason.

use learn::planted::{Data, Lock, threads};

pub fn test(lock: &Lock) {
    let data = Data::new(0);
    //<
    assert!(lock.try_lock(), "the lock is free");
    assert!(!lock.try_lock(), "the lock is held");
    lock.unlock();
    threads(3, |_| {
        lock.lock();
        data.set(data.get() + 1);
        lock.unlock();
    });
    assert_eq!(data.get(), 3);
    //=
    // threads(1, |_| {
    //     lock.lock();
    //     data.set(data.get() + 1);
    //     lock.unlock();
    // });
    //>
}
