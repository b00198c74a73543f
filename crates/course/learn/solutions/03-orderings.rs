//! Build: a lock whose next holder sees all that the last holder wrote.
//!
//! This one never has two threads inside, and is still wrong. Change its orderings. `SeqCst`
//! everywhere would pass, but find the weakest orderings that do.
//!
//! Threads may share only the types of `learn::sync`, without `unsafe`. The judge runs up to five
//! threads. It stops a waiter that reads the same value a million times, or for a second, until the
//! value changes. So a waiter may back off, but must not change shared memory in each round.

use learn::sync::{AtomicBool, Ordering::*, spin_loop};

pub struct Lock {
    locked: AtomicBool,
}

impl Lock {
    pub fn new() -> Self {
        Self { locked: AtomicBool::new(false) }
    }

    pub fn lock(&self) {
        //<
        // Acquire: the swap that finds `false` has read the store in `unlock`.
        while self.locked.swap(true, Acquire) {
            // Relaxed: this load decides nothing. The swap does.
            while self.locked.load(Relaxed) {
                spin_loop();
            }
        }
        //=
        // while self.locked.swap(true, Relaxed) {
        //     // Wait by only reading, which does not disturb the holder.
        //     while self.locked.load(Relaxed) {
        //         spin_loop();
        //     }
        // }
        //>
    }

    pub fn unlock(&self) {
        //<
        // Release: publishes all that this holder wrote.
        self.locked.store(false, Release);
        //=
        // self.locked.store(false, Relaxed);
        //>
    }
}
