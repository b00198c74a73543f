//! Build: a bounded buffer. It is the queue of chapter 6, with semaphores and no `Condvar`.
//!
//! `push` waits while the buffer is full, and `pop` while it is empty. Add the semaphores that you
//! need. They have `Semaphore::new(permits)`, `acquire()` and `release()`.
//!
//! The capacity is from 1 to 100,000, and an item may be any number.
//! Threads may share only the types of `learn::sync`, without `unsafe`. The judge runs up to five
//! threads. It sees what your methods return and when, but not the length of your `VecDeque`.

use std::collections::VecDeque;

use learn::sync::{Mutex, Semaphore};

pub struct Buffer {
    items: Mutex<VecDeque<u32>>,
    //<
    /// Has a permit for each place without an item.
    vacant: Semaphore,
    /// Has a permit for each item.
    filled: Semaphore,
    //=
    //>
}

impl Buffer {
    pub fn new(capacity: usize) -> Self {
        Self {
            items: Mutex::new(VecDeque::new()),
            //<
            vacant: Semaphore::new(capacity),
            filled: Semaphore::new(0),
            //=
            //>
        }
    }

    pub fn push(&self, item: u32) {
        //<
        self.vacant.acquire();
        self.items.lock().push_back(item);
        self.filled.release();
        //=
        // self.items.lock().push_back(item);
        //>
    }

    /// Removes the oldest item.
    pub fn pop(&self) -> u32 {
        //<
        self.filled.acquire();
        let item = self.items.lock().pop_front().expect("the buffer has an item");
        self.vacant.release();
        item
        //=
        // self.items.lock().pop_front().expect("the buffer has an item")
        //>
    }
}
