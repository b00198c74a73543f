//! Learns which locks the global allocator takes.
//!
//! Capturing a stack allocates. So a thread must not capture one inside the allocator, or while it
//! holds one of the allocator's locks. Any lock that is used inside [`record::allocating`] is such
//! a lock. Its line counts as well as its address, because an allocator may have many shards.
//!
//! # Notes about memory ordering
//!
//! A site is stored with Release and loaded with Acquire. The addresses are only compared, so they
//! are Relaxed.

use core::panic::Location;
use core::ptr;
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use core::sync::atomic::{AtomicPtr, AtomicUsize};

use crate::record::{self, Call, Site};

/// Further locks and lines are not learned.
const MOST: usize = 64;

// Both arrays fill up from the start.
static LOCKS: [AtomicUsize; MOST] = [const { AtomicUsize::new(0) }; MOST];
static SITES: [AtomicPtr<Location<'static>>; MOST] =
    [const { AtomicPtr::new(ptr::null_mut()) }; MOST];

/// Calls each method of the allocator, with small and large blocks.
#[cfg(any(unix, windows))]
pub(super) fn probe() {
    use core::hint::black_box;
    for bytes in (3..=20).map(|bits| 1 << bits) {
        let mut block = black_box(vec![0_u8; bytes]);
        block.push(0);
        black_box((block.clone(), block));
    }
}

/// Learns `call` if it comes from the allocator, and returns whether it does.
pub(crate) fn notice(call: Call) -> bool {
    if !record::is_allocating() {
        return false;
    }
    if !is_known_lock(call.lock) {
        LOCKS.iter().any(|lock| lock.compare_exchange(0, call.lock, Relaxed, Relaxed).is_ok());
    }
    if !is_known_site(call.site) {
        let new = ptr::from_ref(call.site).cast_mut();
        SITES.iter().any(|it| it.compare_exchange(ptr::null_mut(), new, AcqRel, Acquire).is_ok());
    }
    true
}

/// Returns whether this thread wants a lock of the allocator by `call`, or holds one.
pub(super) fn is_in_the_way(call: Call) -> bool {
    let is_known = |call: Call| is_known_lock(call.lock) || is_known_site(call.site);
    is_known(call) || record::own_holds().any(is_known)
}

fn is_known_lock(address: usize) -> bool {
    let locks = LOCKS.iter().map(|lock| lock.load(Relaxed));
    locks.take_while(|lock| *lock != 0).any(|lock| lock == address)
}

fn is_known_site(site: Site) -> bool {
    // SAFETY: each pointer is null, or comes from a static reference.
    SITES.iter().map_while(|known| unsafe { known.load(Acquire).as_ref() }).any(|it| it == site)
}
