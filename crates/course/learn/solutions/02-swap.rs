//! Build: a lock that never has two threads inside.
//!
//! This one checks the flag and sets it in two steps. Fix `lock`. Pass `SeqCst` to each atomic
//! operation; the next chapter says what that means.
//!
//! Threads may share only the types of `learn::sync`, without `unsafe`. The judge runs up to five
//! threads. It stops a waiter that reads the same value a million times, or for a second, until the
//! value changes. So a waiter may back off, but must not change shared memory in each round.

use learn::sync::{AtomicBool, Ordering::*};

pub struct Lock {
    locked: AtomicBool,
}

impl Lock {
    pub fn new() -> Self {
        Self { locked: AtomicBool::new(false) }
    }

    pub fn lock(&self) {
        //<
        // Only the thread whose swap finds `false` has changed the flag.
        while self.locked.swap(true, SeqCst) {}
        //=
        // while self.locked.load(SeqCst) {}
        // self.locked.store(true, SeqCst);
        //>
    }

    pub fn unlock(&self) {
        // Only the holder writes `false`, so a plain store is enough.
        self.locked.store(false, SeqCst);
    }
}
