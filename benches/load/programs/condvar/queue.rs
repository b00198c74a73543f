//! A bounded queue between one producer and one consumer, which do no other work.
//!
//! On a busy machine, the two threads often share a processor. The queue is then fast only if each
//! thread handles many items before the other one runs.

use std::collections::VecDeque;

use super::monitor::Monitor;
use crate::programs::locks::Kind;
use crate::programs::race::{Program, Race, Worker, race, wrapping_sum};

pub(crate) fn programs<K: Kind>() -> [(&'static str, Race); 1] {
    [("one producer, one consumer", race::<Queue<K>>)]
}

const PLACES: usize = 16;
const HAS_ROOM: usize = 0;
const HAS_ITEM: usize = 1;

/// The producer notifies under the lock, and the consumer after it.
struct Queue<K: Kind>(Monitor<K, VecDeque<u64>, 2>);

impl<K: Kind> Queue<K> {
    fn push(&self, item: u64) -> Option<u64> {
        let mut queue = self.0.lock_when(HAS_ROOM, |all| all.len() < PLACES)?;
        queue.data.push_back(item);
        self.0.notify_one(HAS_ITEM);
        Some(item)
    }

    fn pop(&self) -> Option<u64> {
        let mut queue = self.0.lock_when(HAS_ITEM, |all| !all.is_empty())?;
        let item = queue.data.pop_front();
        drop(queue);
        self.0.notify_one(HAS_ROOM);
        item
    }
}

impl<K: Kind> Program for Queue<K> {
    fn new(_threads: usize) -> Self {
        Self(Monitor::new(VecDeque::new()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        if worker.nth.is_multiple_of(2) {
            self.push(worker.random()).unwrap_or(0)
        } else {
            self.pop().unwrap_or(0).wrapping_neg()
        }
    }

    fn close(&self) {
        self.0.close();
    }

    fn total(&self) -> u64 {
        wrapping_sum(self.0.lock().data.iter().copied())
    }
}
