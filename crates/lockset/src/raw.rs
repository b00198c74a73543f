//! The raw locks under parking_lot's names, which take no policy.
//!
//! The types of `lockset-mutex` have a default policy, but it does not apply in `RawMutex::INIT`.

use lockset_mutex::Bounded;

/// The state behind [`Mutex`](crate::Mutex), for the types of [`lock_api`](crate::lock_api).
///
/// ```
/// use lockset::{ArcMutexGuard, Mutex, RawMutex};
/// use std::sync::Arc;
///
/// let visits = Arc::new(Mutex::new(0));
/// let mut guard: ArcMutexGuard<RawMutex, u32> = visits.lock_arc();
/// drop(visits);
/// *guard += 1;
/// ```
pub type RawMutex = lockset_mutex::RawMutex<Bounded>;

/// The state behind [`Condvar`](crate::Condvar).
///
/// ```
/// use lockset::{Condvar, RawCondvar, lock_api};
///
/// let changed: Condvar = lock_api::Condvar::<RawCondvar>::new();
/// changed.notify_all();
/// ```
pub type RawCondvar = lockset_mutex::RawCondvar<Bounded>;
