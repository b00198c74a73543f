//! Build: a semaphore that serves its requests in the order in which they came.
//!
//! This one lets small requests pass a large one. Give it a queue. The oldest request has to be
//! granted as soon as it fits, and no other before it.
//!
//! There are up to a million permits. A request wants from 1 to all of them, and any thread may
//! release. A `Mutex` does not serve its waiters in order, so the order begins in your queue. No
//! request may lose the race for its place there forever. The judge gives up after 200 losses.
//!
//! Threads may share only the types of `learn::sync`, without `unsafe`. The judge runs up to five
//! threads. A waiter has to sleep, and not look again and again.

use std::collections::VecDeque;

use learn::sync::{Condvar, Mutex};

pub struct Semaphore {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    free: u32,
    //<
    /// The requests that are not granted yet, oldest first: an id, and a number of permits.
    queue: VecDeque<(u64, u32)>,
    next_id: u64,
    //=
    //>
}

impl Semaphore {
    pub fn new(permits: u32) -> Self {
        let state = State { free: permits, ..State::default() };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    pub fn acquire(&self, count: u32) {
        let mut state = self.state.lock();
        //<
        let id = state.next_id;
        state.next_id += 1;
        state.queue.push_back((id, count));
        self.serve(&mut state);
        while state.queue.contains(&(id, count)) {
            self.changed.wait(&mut state);
        }
        //=
        // while state.free < count {
        //     self.changed.wait(&mut state);
        // }
        // state.free -= count;
        //>
    }

    pub fn release(&self, count: u32) {
        let mut state = self.state.lock();
        state.free += count;
        //<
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
        //=
        // self.changed.notify_all();
        //>
    }
}
