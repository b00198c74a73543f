//! Checks what chapters 2 and 3 say about the orderings of Peterson's lock.
//!
//! # Notes about memory ordering
//!
//! The orderings are what is tested. Loom treats a `SeqCst` load or store like `Acquire` or
//! `Release`, so only the variant with fences can be checked. A store is done by a swap, as in the
//! judges' model.

use std::sync::atomic::Ordering::{Acquire, Release, SeqCst};
use std::sync::{Arc, Mutex};

use loom::sync::atomic::{AtomicBool, AtomicUsize, fence};

#[derive(Default)]
struct Peterson {
    wants: [AtomicBool; 2],
    who_waits: AtomicUsize,
}

impl Peterson {
    /// Asks for the lock, and returns whether the first look lets the thread in.
    fn enters(&self, me: usize, after_store: fn()) -> bool {
        self.wants[me].store(true, Release);
        after_store();
        self.who_waits.swap(me, Release);
        after_store();
        !(self.wants[1 - me].load(Acquire) && self.who_waits.load(Acquire) == me)
    }
}

/// Returns the most threads that get in, in any interleaving. Neither thread unlocks.
fn most_inside(after_store: fn()) -> usize {
    let most = Arc::new(Mutex::new(0));
    let shared = Arc::clone(&most);
    loom::model(move || {
        let lock = Arc::new(Peterson::default());
        let theirs = Arc::clone(&lock);
        let other = loom::thread::spawn(move || theirs.enters(1, after_store));
        let inside = usize::from(lock.enters(0, after_store)) + usize::from(other.join().unwrap());
        let mut most = shared.lock().unwrap();
        *most = inside.max(*most);
    });
    *most.lock().unwrap()
}

#[test]
fn release_and_acquire_let_both_threads_in() {
    assert_eq!(most_inside(|| ()), 2);
}

#[test]
fn a_fence_after_each_store_keeps_one_thread_out() {
    assert_eq!(most_inside(|| fence(SeqCst)), 1);
}
