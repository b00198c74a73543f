//! Build: a barrier that its threads can use round after round.
//!
//! Each thread calls `wait` once in each round. No call may return before all threads have arrived
//! in that round. This barrier works for the first round only.
//!
//! There are from 1 to 4 threads. A semaphore does not serve its waiters in order. Wait for the
//! others only in `acquire`, and share only the types of `learn::sync`, without `unsafe`. The judge
//! lets several threads meet for up to ten rounds.

use learn::sync::{Mutex, Semaphore};

pub struct Barrier {
    threads: usize,
    count: Mutex<usize>,
    //<
    entry: Semaphore,
    exit: Semaphore,
    //=
    // gate: Semaphore,
    //>
}

impl Barrier {
    pub fn new(threads: usize) -> Self {
        //<
        Self { threads, count: Mutex::new(0), entry: Semaphore::new(0), exit: Semaphore::new(0) }
        //=
        // Self { threads, count: Mutex::new(0), gate: Semaphore::new(0) }
        //>
    }

    pub fn wait(&self) {
        //<
        self.pass(&self.entry);
        // The exit opens only after each thread has taken its permit of the entry.
        self.pass(&self.exit);
    }

    /// Waits at a gate, which the last thread to reach it opens for all.
    fn pass(&self, gate: &Semaphore) {
        //=
        // let gate = &self.gate;
        //>
        let mut count = self.count.lock();
        *count += 1;
        if *count == self.threads {
            *count = 0;
            for _ in 0..self.threads {
                gate.release();
            }
        }
        drop(count);
        gate.acquire();
    }
}
