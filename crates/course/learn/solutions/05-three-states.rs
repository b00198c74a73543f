//! Build: a mutex whose waiters sleep, and that calls the kernel only if a thread may be asleep.
//!
//! This one has two states, so every `unlock` calls the kernel. Give it the third state.
//! `state.wait(value)` sleeps if the state has that value, and `state.wake_one()` wakes a sleeper.
//!
//! When all waiters are gone, one more unlock may call the kernel in vain. A waiter may look up to
//! 20,000 times before it sleeps. Threads may share only the types of `learn::sync`, without
//! `unsafe`. The judge runs up to five threads, and checks the orderings.

use learn::sync::{AtomicU32, Ordering::*};

const UNLOCKED: u32 = 0;
const LOCKED: u32 = 1;
/// Locked, and a thread may be asleep.
const CONTENDED: u32 = 2;

pub struct Lock {
    state: AtomicU32,
}

impl Lock {
    pub fn new() -> Self {
        Self { state: AtomicU32::new(UNLOCKED) }
    }

    pub fn lock(&self) {
        //<
        // Acquire, here and below: either operation may take the lock.
        if self.state.compare_exchange(UNLOCKED, LOCKED, Acquire, Relaxed).is_ok() {
            return;
        }
        // A woken thread cannot know whether others still sleep, so it too writes CONTENDED.
        while self.state.swap(CONTENDED, Acquire) != UNLOCKED {
            self.state.wait(CONTENDED);
        }
        //=
        // while self.state.swap(LOCKED, Acquire) != UNLOCKED {
        //     self.state.wait(LOCKED);
        // }
        //>
    }

    pub fn unlock(&self) {
        //<
        // The lock is free before a sleeper is woken.
        if self.state.swap(UNLOCKED, Release) == CONTENDED {
            self.state.wake_one();
        }
        //=
        // self.state.store(UNLOCKED, Release);
        // self.state.wake_one();
        //>
    }
}
