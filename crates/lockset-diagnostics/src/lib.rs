//! Says at which source lines a program waits for locks, and which lines hold them.
//!
//! With the feature `diagnostics`, the mutexes, `RwLock`, the semaphores, `Keyed` and the locks of
//! tasks record their holders and waiters. `docs/src/diagnostics.md` in the sources is the guide.
//!
//! | to | set | or call |
//! |---|---|---|
//! | hear of long waits and deadlocks | `LOCKSET_STALL=5s` | [`report_stalls`], [`on_stall`] |
//! | find the lines that cause the most waiting | `LOCKSET_PROFILE=PATH` | [`profile`] |
//! | see who holds and who waits now | | [`snapshot`] |
//!
//! ```
//! let visits = lockset::Mutex::new(0);
//! let _guard = visits.lock();
//! println!("{}", lockset::diagnostics::snapshot());
//! ```
//!
//! The variables are read once, before `main`. An empty value means off, and a set-user-ID or
//! set-group-ID program ignores them. Stall reports and each profile have a thread of their own,
//! which receives no signals. Without them, no thread starts.
//!
//! # Limits
//!
//! - `lock_api` does not pass on the caller's line in `ReentrantMutex`, `unlocked`, `bump` and
//!   `with_upgraded`. Reports name the thread and the lock there, at "an unknown line".
//!   Likewise, `OnThread` locks on a thread and at a line of its own.
//! - A guard keeps the line that first took it, through upgrades, downgrades and waits on a
//!   `Condvar`. If a thread has several read guards of one `RwLock`, their lines may be mixed up.
//! - A thread records 64 guards of mutexes and `RwLock`s at a time, and the process a few thousand
//!   with the policy `Sendable`. Reports count the others. The ladders record nothing.
//! - A lock is known by its address. So if a lock with a leaked guard is moved or dropped, the guard
//!   seems to hold the next lock at that address, and may even seem to be part of a deadlock.
//! - A forked child keeps recording, but has to start its own reports. A program that the process
//!   starts inherits the variables, and writes to the same profile if it has the feature.
//! - Recording uses the system's allocator, so a global allocator can use a lock, but a replacement
//!   for `malloc` cannot. Reports use the global allocator, so none comes if its lock is stuck.
//! - A thread's first lock asks std for the thread's name. If that is in a destructor of C code,
//!   after all of Rust's, std panics. The panic is caught, unless panics abort.
//! - The locks keep their sizes. A permit or a guard of tasks grows by one word, and their futures
//!   by a few words.
//!
//! # How it works
//!
//! Each thread writes its holds and waits into pages of its own, with plain stores. A snapshot
//! copies all pages, and stops no thread. A stall is an old wait in a snapshot, a deadlock is a
//! cycle in one, and a profile is the sum of many snapshots.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod blame;
mod deadlock;
mod profiler;
#[doc(hidden)]
pub mod record;
mod snapshot;
mod stall;
#[cfg(any(unix, windows))]
mod startup;
mod system;
mod text;

pub use profiler::{Profiler, profile};
pub use snapshot::{
    Activity, Deadlock, Holder, Kind, LockId, LockState, Mode, Request, Snapshot, Thread, Waiter,
    snapshot,
};
pub use stall::{Stall, on_stall, report_stalls};
