//! All of `std::sync`, with Lockset's [`Mutex`], [`RwLock`] and [`Condvar`] in place of std's.
//!
//! Replace `std::sync` in the imports, and mind [the differences](#differences-from-std). A bare
//! `use std::sync;` becomes `use lockset::std_sync as sync;`. The locks have the stable signatures
//! of std's. They are poisoned in the same cases, and return std's errors.
//!
//! ```
//! use lockset::std_sync::{Arc, Mutex}; // in place of `std::sync`
//!
//! let visits = Arc::new(Mutex::new(0));
//! let shared = Arc::clone(&visits);
//! std::thread::spawn(move || *shared.lock().unwrap() += 1).join().unwrap();
//! assert_eq!(*visits.lock().unwrap(), 1);
//! ```
//!
//! On Linux, no thread starves at these locks. The feature `diagnostics` names the lines that hold
//! them and wait for them. With the feature `serde`, they are serialized as std's are.
//!
//! Use this module in a program that is written for std, and [`Poison`](crate::Poison) to add
//! poisoning to any other lock.
//!
//! # Differences from std
//!
//! - **The types are not std's.** A function of another crate that takes std's `Mutex`, guard or
//!   `WaitTimeoutResult` does not take these, and that crate's traits are not implemented for them.
//! - **The lints for std's guards do not know these.** The compiler accepts `let _ = mutex.lock()`,
//!   which unlocks at once. For Clippy to report a guard that is held across an `.await`, list it
//!   in `await-holding-invalid-types`.
//! - **The locks are larger.** Without data, a `Mutex` takes 12 bytes, an `RwLock` 24 and a
//!   `Condvar` 8. On Linux, std's take 8, 12 and 4. A guard that can write takes three words, not
//!   two.
//! - **A lock may be reserved for a waiter.** A try then fails although the lock is free, and a
//!   waiter of low priority delays the other threads. `lock`, `read` and `write` may yield the
//!   processor.
//! - **A seccomp filter has to allow more.** On Linux, a contended lock calls `getpid`,
//!   `sched_getaffinity` and `sched_yield`. It reads the clock even without a timeout, which is the
//!   system call `clock_gettime` where the vDSO cannot serve it. Its operations of `futex` are
//!   `FUTEX_WAIT_BITSET` and `FUTEX_WAKE_BITSET`, and a `Condvar` adds `FUTEX_REQUEUE`, all with
//!   `FUTEX_PRIVATE_FLAG`. A test without contention makes none of these calls.
//! - **Readers and writers are served in order**, also after a downgrade. std promises no order,
//!   and prefers writers on Linux. So a reader that reads again, or that waits for another reader,
//!   may deadlock in schedules in which it did not with std.
//! - **An `RwLock` has at most 2²⁴ readers**; std's has about 2³⁰ on Linux. A forked child cannot
//!   use an `RwLock` for which another thread was waiting.
//! - **The other items are std's own**, such as `Barrier`, `OnceLock` and `mpsc`. So `diagnostics`
//!   and loom do not see their waits. The unstable methods of std's locks are missing.
//!
//! Like std's locks, these do not implement [`Lock`](lockset_api::Lock).

mod condvar;
mod flag;
mod mutex;
mod rwlock;
#[cfg(feature = "serde")]
mod serde;

// The names below take precedence over those of this glob.
#[doc(no_inline)]
pub use std::sync::*;

pub use condvar::{Condvar, WaitTimeoutResult};
pub use mutex::{Mutex, MutexGuard};
pub use rwlock::{RwLock, RwLockReadGuard, RwLockWriteGuard};
