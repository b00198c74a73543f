//! Build: a reader-writer lock, which admits many readers or one writer.
//!
//! This one treats each reader as a writer. Let readers share it: while no writer holds the lock or
//! waits for it, every reader has to get in. If both kinds wait, you choose which goes first.
//!
//! A waiter has to sleep, and may look up to 20,000 times before that. Threads may share only the
//! types of `learn::sync`, without `unsafe`. The judge runs up to five threads, none of which locks
//! what it holds, and checks the orderings. It allows starvation, and needless system calls.

use learn::sync::{AtomicU32, Ordering::*};

const UNLOCKED: u32 = 0;
/// A verdict's table shows this as 4294967295.
const WRITER: u32 = u32::MAX;

pub struct RwLock {
    /// `WRITER`, or the number of readers.
    state: AtomicU32,
}

impl RwLock {
    pub fn new() -> Self {
        Self { state: AtomicU32::new(UNLOCKED) }
    }

    pub fn read(&self) {
        //<
        loop {
            // Relaxed: the compare-and-swap checks this value.
            let seen = self.state.load(Relaxed);
            // Acquire: this reader has to see what the last writer wrote.
            if seen == WRITER {
                self.state.wait(WRITER);
            } else if self.state.compare_exchange_weak(seen, seen + 1, Acquire, Relaxed).is_ok() {
                return;
            }
        }
        //=
        // self.write();
        //>
    }

    pub fn unlock_read(&self) {
        //<
        // Release: otherwise this reader could see what the next writer writes.
        if self.state.fetch_sub(1, Release) == 1 {
            // Only a writer can be waiting for the last reader.
            self.state.wake_one();
        }
        //=
        // self.unlock_write();
        //>
    }

    pub fn write(&self) {
        // Acquire: the earlier holders have to be done. Relaxed: a failure takes nothing.
        while let Err(seen) = self.state.compare_exchange(UNLOCKED, WRITER, Acquire, Relaxed) {
            self.state.wait(seen);
        }
    }

    pub fn unlock_write(&self) {
        // Release: the next holders have to see what this writer wrote.
        self.state.store(UNLOCKED, Release);
        //<
        // All sleeping readers may enter now.
        self.state.wake_all();
        //=
        // self.state.wake_one();
        //>
    }
}
