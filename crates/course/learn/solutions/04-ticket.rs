//! Build: a spin lock that serves its waiters in the order in which they came.
//!
//! This one lets a thread pass a waiter. Turn it into a ticket lock, with other fields. It has to
//! keep working when its numbers wrap around, which the judge tries for up to 32 bits.
//!
//! No thread may lose the race for its place in line forever. The judge gives up after 200 losses.
//!
//! Threads may share only the atomics of `learn::sync`, without `unsafe`. The judge runs up to five
//! threads. It stops a waiter that reads the same value a million times, or for a second, until the
//! value changes. So a waiter may back off, but must not change shared memory in each round.

//<
use learn::sync::{AtomicU32, Ordering::*, spin_loop};

pub struct Lock {
    next: AtomicU32,
    serving: AtomicU32,
}

impl Lock {
    pub fn new() -> Self {
        Self { next: AtomicU32::new(0), serving: AtomicU32::new(0) }
    }

    pub fn lock(&self) {
        // Relaxed: the number only has to be unique.
        let ticket = self.next.fetch_add(1, Relaxed);
        // Acquire: this load reads what `unlock` wrote.
        while self.serving.load(Acquire) != ticket {
            spin_loop();
        }
    }

    pub fn unlock(&self) {
        // Release: publishes all that this holder wrote.
        self.serving.fetch_add(1, Release);
    }
}
//=
// use learn::sync::{AtomicU32, Ordering::*, spin_loop};
//
// pub struct Lock {
//     locked: AtomicU32,
// }
//
// impl Lock {
//     pub fn new() -> Self {
//         Self { locked: AtomicU32::new(0) }
//     }
//
//     pub fn lock(&self) {
//         while self.locked.swap(1, Acquire) == 1 {
//             spin_loop();
//         }
//     }
//
//     pub fn unlock(&self) {
//         self.locked.store(0, Release);
//     }
// }
//>
