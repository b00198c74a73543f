//! Parks and unparks threads, without `std::thread::park`.
//!
//! The token of std's `park` belongs to the program. A lock that parked there could consume an
//! `unpark` that was meant for its caller, who would then sleep forever.

use core::cell::Cell;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use crate::Bell;

/// The bells of all threads. They are static, so that parking allocates nothing, and a thread may
/// end while another thread unparks it. Threads get the bells in turn. Two threads that share a
/// bell only wake each other in vain.
static BELLS: [Bell; 1 << 14] = [const { Bell::new() }; 1 << 14];

/// The distance between the bells of two consecutive threads. It is more than a cache line, and it
/// is odd, so that every bell has its turn.
const STRIDE: usize = 33;

thread_local! {
    /// This thread's bell, and the rings that the thread has heard. The value has no destructor, so
    /// a thread that is ending can still use it.
    static OWN: Cell<Option<(&'static Bell, u32)>> = const { Cell::new(None) };
}

/// A thread that can be unparked.
#[derive(Clone, Debug)]
pub struct Thread(&'static Bell);

impl Thread {
    /// Ends the thread's [`park`]. If the thread is not parked, its next `park` returns at once.
    pub fn unpark(&self) {
        self.0.ring();
    }
}

/// Returns the calling thread.
#[must_use]
pub fn current() -> Thread {
    Thread(own().0)
}

/// Sleeps until this thread is unparked or the deadline has passed; may also return spuriously. If
/// the thread was unparked before the call, returns at once.
pub fn park(deadline: Option<Instant>) {
    let (bell, heard) = own();
    OWN.set(Some((bell, bell.wait(heard, deadline))));
}

fn own() -> (&'static Bell, u32) {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    OWN.get().unwrap_or_else(|| {
        // Relaxed: the number only selects a bell.
        let bell = &BELLS[NEXT.fetch_add(STRIDE, Relaxed) % BELLS.len()];
        let own = (bell, bell.rings());
        OWN.set(Some(own));
        own
    })
}
