//! Tells a reentrant mutex which thread is running.

use core::cell::Cell;
use core::num::NonZeroUsize;
use core::ptr;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::hash::{DefaultHasher, Hash, Hasher};

use lock_api::GetThreadId;

use super::sync::local;

/// Numbers the threads, for [`ReentrantMutex`](crate::ReentrantMutex).
///
/// No number is used twice. So a new thread does not inherit a lock whose guard an ended thread has
/// leaked.
///
/// A process may contain several copies of this crate, for example in plug-ins. Each copy counts
/// from a start of its own, a hash of its address, so threads exclude each other across copies. A
/// thread has another number in each copy, so it can lock again only through the same copy. A
/// plug-in that is unloaded and loaded again may repeat its numbers, so it must not leak a guard.
///
/// ```
/// use lockset::RawThreadId;
/// use lockset::lock_api::GetThreadId;
///
/// let other = std::thread::spawn(|| RawThreadId.nonzero_thread_id()).join().unwrap();
/// assert_ne!(RawThreadId.nonzero_thread_id(), other);
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::exhaustive_structs, reason = "programs for parking_lot write it as a value")]
pub struct RawThreadId;

// SAFETY: a thread keeps its number, even while its thread-locals are destroyed, because `OWN` has
// no destructor. `next` never returns a number twice.
unsafe impl GetThreadId for RawThreadId {
    const INIT: Self = Self;

    #[inline]
    fn nonzero_thread_id(&self) -> NonZeroUsize {
        local!(static OWN: Cell<Option<NonZeroUsize>> = Cell::new(None));
        OWN.with(|own| {
            own.get().unwrap_or_else(|| {
                let new = next();
                own.set(Some(new));
                new
            })
        })
    }
}

#[cold]
fn next() -> NonZeroUsize {
    static USED: AtomicUsize = AtomicUsize::new(0);
    // Relaxed, both: the number only has to be unique.
    let used = USED.try_update(Relaxed, Relaxed, |used| used.checked_add(1));
    let mut hasher = DefaultHasher::new();
    ptr::from_ref(&USED).hash(&mut hasher);
    // The start is in the lower half, which leaves room for `isize::MAX` threads.
    let start = NonZeroUsize::MIN.saturating_add(hasher.finish() as usize / 2);
    let own = used.ok().and_then(|used| start.checked_add(used));
    own.expect("fewer than `isize::MAX` threads have ever locked")
}
