//! Build: a queue of limited size. `push` sleeps while it is full, and `pop` while it is empty.
//!
//! Add the condition variables that you need. They have `Condvar::new()`, `wait(&mut guard)`,
//! `notify_one()` and `notify_all()`.
//!
//! The capacity is from 1 to 100,000, and an item may be any number.
//! Threads may share only the types of `learn::sync`, without `unsafe`. The judge runs up to five
//! threads. A waiter has to sleep, and not look again and again.

use std::collections::VecDeque;

use learn::sync::{Condvar, Mutex};

pub struct Queue {
    capacity: usize,
    items: Mutex<VecDeque<u32>>,
    //<
    not_empty: Condvar,
    not_full: Condvar,
    //=
    //>
}

impl Queue {
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity,
            items: Mutex::new(VecDeque::new()),
            //<
            not_empty: Condvar::new(),
            not_full: Condvar::new(),
            //=
            //>
        }
    }

    pub fn push(&self, item: u32) {
        let mut items = self.items.lock();
        //<
        while items.len() == self.capacity {
            self.not_full.wait(&mut items);
        }
        items.push_back(item);
        self.not_empty.notify_one();
        //=
        // items.push_back(item);
        //>
    }

    /// Removes the oldest item.
    pub fn pop(&self) -> u32 {
        let mut items = self.items.lock();
        //<
        while items.is_empty() {
            self.not_empty.wait(&mut items);
        }
        self.not_full.notify_one();
        //=
        //>
        items.pop_front().expect("the queue has an item")
    }
}
