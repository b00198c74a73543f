//! Stands in for the module `sync` of `lockset-mutex`, and logs each operation in the step in which
//! it happens. Shuttle treats all orderings alike, so they are ignored.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Instant;

pub(crate) use lockset_sync::{Waited, spin_hint};
use shuttle::thread::{self, Thread};

use crate::log;

/// Two turns are enough for a turn that follows another.
pub(crate) const SPINS: Range<u32> = 0..2;

/// Lets shuttle choose the thread that runs next.
pub(crate) fn preempt() {
    thread::yield_now();
}

/// An atomic word, and the threads that sleep on it.
#[derive(Debug)]
pub(crate) struct Word {
    value: Mutex<u32>,
    sleepers: Mutex<VecDeque<Thread>>,
}

impl Word {
    pub(crate) const fn new(value: u32) -> Self {
        Self { value: Mutex::new(value), sleepers: Mutex::new(VecDeque::new()) }
    }

    pub(crate) fn load(&self, _: Ordering) -> u32 {
        self.change("load", |old| old)
    }

    pub(crate) fn store(&self, new: u32, _: Ordering) {
        self.change("store", |_| new);
    }

    pub(crate) fn swap(&self, new: u32, _: Ordering) -> u32 {
        self.change("swap", |_| new)
    }

    pub(crate) fn compare_exchange(
        &self,
        current: u32,
        new: u32,
        _: Ordering,
        _: Ordering,
    ) -> Result<u32, u32> {
        let old = self.change("compare_exchange", |old| if old == current { new } else { old });
        if old == current { Ok(old) } else { Err(old) }
    }

    pub(crate) fn pause(&self, _seen: u32, _turns: u32) {}

    pub(crate) fn wait(&self, expected: u32, _deadline: Option<Instant>) -> Waited {
        if self.change("wait", |old| old) == expected {
            let me = thread::current();
            self.sleepers.lock().unwrap().push_back(me.clone());
            while self.sleepers.lock().unwrap().iter().any(|sleeper| sleeper.id() == me.id()) {
                thread::park();
            }
        }
        Waited::Woken
    }

    pub(crate) fn wake(&self, count: u32) {
        self.change(if count == 1 { "wake_one" } else { "wake_many" }, |old| old);
        let sleeper = self.sleepers.lock().unwrap().pop_front();
        if let Some(sleeper) = sleeper {
            sleeper.unpark();
        }
    }

    /// Takes one step, and returns the old value.
    fn change(&self, operation: &'static str, new: impl FnOnce(u32) -> u32) -> u32 {
        preempt();
        let mut value = self.value.lock().unwrap();
        let old = *value;
        *value = new(old);
        log(operation, Some(*value));
        old
    }
}
