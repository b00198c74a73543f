//! Models of the bell, on which the semaphore's threads sleep on a real machine. The other models
//! use the checker's own `park`, which has fewer steps.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use lockset_sync::{Bell, explore as model};
use loom::sync::atomic::AtomicBool;

use crate::spawn;

/// A bell, and what each of two threads waits for.
struct Shared {
    bell: Bell,
    is_served: [AtomicBool; 2],
}

impl Shared {
    fn new() -> Arc<Self> {
        let shared = Self { bell: Bell::new(), is_served: [false; 2].map(AtomicBool::new) };
        // This uses the bell's atomic before it is shared, as the model checker requires.
        assert_eq!(shared.bell.rings(), 0);
        Arc::new(shared)
    }

    fn wait(&self, thread: usize) {
        let mut heard = self.bell.rings();
        // Relaxed: the bell has to order this.
        while !self.is_served[thread].load(Relaxed) {
            heard = self.bell.wait(heard, None);
        }
    }

    fn serve(&self, thread: usize) {
        // Relaxed: as above.
        self.is_served[thread].store(true, Relaxed);
        self.bell.ring();
    }
}

#[test]
fn no_ring_is_lost() {
    model(None, || {
        let shared = Shared::new();
        let waiter = spawn(&shared, |shared| shared.wait(0));
        shared.serve(0);
        waiter.join().unwrap();
    });
}

#[test]
fn two_threads_can_share_a_bell() {
    model(Some(3), || {
        let shared = Shared::new();
        let waiters = [0, 1].map(|thread| spawn(&shared, move |shared| shared.wait(thread)));
        for (thread, waiter) in waiters.into_iter().enumerate() {
            shared.serve(thread);
            waiter.join().unwrap();
        }
    });
}
