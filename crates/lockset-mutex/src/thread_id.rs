//! Tells a reentrant mutex which thread is running.

use core::cell::Cell;
use core::num::NonZeroUsize;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use lock_api::GetThreadId;

/// Numbers the threads, for [`ReentrantMutex`](crate::ReentrantMutex).
///
/// No number is used twice. So a new thread does not inherit a lock whose guard an ended thread has
/// leaked.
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
        thread_local! {
            static OWN: Cell<Option<NonZeroUsize>> = const { Cell::new(None) };
        }
        OWN.get().unwrap_or_else(|| {
            let own = next();
            OWN.set(Some(own));
            own
        })
    }
}

#[cold]
fn next() -> NonZeroUsize {
    static USED: AtomicUsize = AtomicUsize::new(0);
    // Relaxed, both: the number only has to be unique.
    let used = USED.try_update(Relaxed, Relaxed, |used| used.checked_add(1));
    NonZeroUsize::MIN
        .saturating_add(used.expect("fewer than `usize::MAX` threads have ever locked"))
}
