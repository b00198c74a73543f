//! Build: a waiter that gives up at its deadline, and leaves nothing behind.
//!
//! This is the semaphore of chapter 12, with a deadline. Fix what happens after the timeout. A
//! request may give up only after its deadline, and the others keep their order.
//!
//! There are up to a million permits. A request wants from 1 to all of them, and any thread may
//! release. A `Mutex` does not serve its waiters in order, so the order begins in your queue. No
//! request may lose the race for its place there forever. The judge gives up after 200 losses.
//!
//! Threads may share only the types of `learn::sync`, without `unsafe`. The judge runs up to five
//! threads. A waiter has to sleep, and not look again and again.

use std::collections::VecDeque;

use learn::sync::{Condvar, Deadline, Mutex};

pub struct Semaphore {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    free: u32,
    /// The requests that are not granted yet, oldest first: an id, and a number of permits.
    queue: VecDeque<(u64, u32)>,
    next_id: u64,
}

impl Semaphore {
    pub fn new(permits: u32) -> Self {
        let state = State { free: permits, queue: VecDeque::new(), next_id: 0 };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Returns `true` if the caller has the permits, and `false` if it gave up and has none.
    pub fn acquire_until(&self, count: u32, deadline: Deadline) -> bool {
        let mut state = self.state.lock();
        let request = (state.next_id, count);
        state.next_id += 1;
        state.queue.push_back(request);
        self.serve(&mut state);
        while state.queue.contains(&request) {
            if self.changed.wait_until(&mut state, deadline).timed_out() {
                //<
                if !state.queue.contains(&request) {
                    // The grant came after the timeout, before this thread had the mutex again.
                    state.free += count;
                }
                state.queue.retain(|other| *other != request);
                // The requests behind this one may fit.
                self.serve(&mut state);
                //=
                //>
                return false;
            }
        }
        true
    }

    pub fn release(&self, count: u32) {
        let mut state = self.state.lock();
        state.free += count;
        self.serve(&mut state);
    }

    /// Grants the oldest requests, for as long as they fit.
    fn serve(&self, state: &mut State) {
        while let Some(&(_, count)) = state.queue.front()
            && count <= state.free
        {
            state.queue.pop_front();
            state.free -= count;
            self.changed.notify_all();
        }
    }
}
