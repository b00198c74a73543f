//! The programs on which the condition variable is tuned.

use std::collections::VecDeque;
use std::hint::black_box;

use super::monitor::Monitor;
use crate::programs::locks::Kind;
use crate::programs::race::{Program, Race, Worker, digest, race, wrapping_sum};

pub(crate) fn programs<K: Kind>() -> [(&'static str, Race); 4] {
    [
        ("phases", race::<Phases<K>>),
        ("bounded queue", race::<BoundedQueue<K>>),
        ("connections", race::<Connections<K>>),
        ("ordered output", race::<OrderedOutput<K>>),
    ]
}

/// The condition variable of a program that has only one.
const CHANGED: usize = 0;

/// All threads meet after each phase. The last one notifies all, with the mutex locked.
struct Phases<K: Kind> {
    threads: u64,
    arrivals: Monitor<K, u64, 1>,
}

impl<K: Kind> Program for Phases<K> {
    fn new(threads: usize) -> Self {
        Self { threads: threads as u64, arrivals: Monitor::new(0) }
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        black_box(digest(worker.random(), 1_000));
        let mut arrivals = self.arrivals.lock();
        arrivals.data += 1;
        let all = arrivals.data.next_multiple_of(self.threads);
        if arrivals.data == all {
            self.arrivals.notify_all(CHANGED);
        }
        self.arrivals.wait(CHANGED, arrivals, |arrivals| *arrivals >= all);
        1
    }

    fn close(&self) {
        self.arrivals.close();
    }

    fn total(&self) -> u64 {
        self.arrivals.lock().data
    }
}

/// Half of the threads fill a queue of 16 items, and the others empty it.
struct BoundedQueue<K: Kind>(Monitor<K, VecDeque<u64>, 2>);

impl<K: Kind> Program for BoundedQueue<K> {
    fn new(_threads: usize) -> Self {
        Self(Monitor::new(VecDeque::new()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        const HAS_ROOM: usize = 0;
        const HAS_ITEM: usize = 1;
        let item = black_box(digest(worker.random(), 200));
        if worker.nth.is_multiple_of(2) {
            let Some(mut queue) = self.0.lock_when(HAS_ROOM, |all| all.len() < 16) else {
                return 0;
            };
            queue.data.push_back(item);
            drop(queue);
            self.0.notify_one(HAS_ITEM);
            return item;
        }
        let queue = self.0.lock_when(HAS_ITEM, |all| !all.is_empty());
        let taken = queue.and_then(|mut queue| queue.data.pop_front());
        self.0.notify_one(HAS_ROOM);
        taken.unwrap_or(0).wrapping_neg()
    }

    fn close(&self) {
        self.0.close();
    }

    fn total(&self) -> u64 {
        wrapping_sum(self.0.lock().data.iter().copied())
    }
}

/// Borrows a connection for a request. There is one for every two threads, and it counts its uses.
struct Connections<K: Kind>(Monitor<K, Vec<u64>, 1>);

impl<K: Kind> Program for Connections<K> {
    fn new(threads: usize) -> Self {
        Self(Monitor::new(vec![0; threads / 2]))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let request = black_box(digest(worker.random(), 300));
        let idle = self.0.lock_when(CHANGED, |idle| !idle.is_empty());
        let Some(uses) = idle.and_then(|mut idle| idle.data.pop()) else { return 0 };
        black_box(digest(request, 1_000));
        let mut idle = self.0.lock();
        idle.data.push(uses + 1);
        self.0.notify_one(CHANGED);
        1
    }

    fn close(&self) {
        self.0.close();
    }

    fn total(&self) -> u64 {
        self.0.lock().data.iter().sum()
    }
}

/// Each thread computes a block, and the threads write their blocks in turn.
struct OrderedOutput<K: Kind> {
    threads: usize,
    written: Monitor<K, usize, 1>,
}

impl<K: Kind> Program for OrderedOutput<K> {
    fn new(threads: usize) -> Self {
        Self { threads, written: Monitor::new(0) }
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        black_box(digest(worker.random(), 4_000));
        let is_next = |written: &usize| written % self.threads == worker.nth;
        let Some(mut written) = self.written.lock_when(CHANGED, is_next) else { return 0 };
        written.data += 1;
        drop(written);
        self.written.notify_all(CHANGED);
        1
    }

    fn close(&self) {
        self.written.close();
    }

    fn total(&self) -> u64 {
        self.written.lock().data as u64
    }
}
