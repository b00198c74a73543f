//! Says at which source lines a program waits for locks, and which lines hold them.
//!
//! With the feature `diagnostics`, the mutexes, `RwLock`, `ReadMostlyLock`, the semaphores, `Keyed`
//! and the locks of tasks record their holders and waiters. `docs/src/diagnostics.md` in the sources
//! is the guide.
//!
//! | to | set | or call |
//! |---|---|---|
//! | hear of deadlocks, stuck locks and long waits | `LOCKSET_STALL=5s` | [`report_stalls`], [`on_report`] |
//! | add the waiters' stacks to reports and snapshots | `LOCKSET_STACKS=1` | |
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
//! set-group-ID program ignores them. `%p` in `PATH` is the process id. Reports and each profile
//! have a thread of their own, which receives no signals. Without them, no thread starts.
//!
//! # Limits
//!
//! - A pool may hide who keeps its connections. r2d2's callers wait on a `Condvar`, so they are
//!   `idle`. deadpool forgets its permits, so its callers wait for "no holder".
//! - Spend a permit with `permit.forget()`. `mem::forget` keeps its record, so it seems to be held.
//!   After about 130,000 records, a line that keeps leaking is only counted.
//! - `lock_api` does not pass on the caller's line in `ReentrantMutex`, `unlocked`, `bump` and
//!   `with_upgraded`. Reports name the thread and the lock there, at "an unknown line".
//!   Likewise, `OnThread` locks on a thread and at a line of its own.
//! - A guard keeps the line that first took it, through upgrades, downgrades and waits on a
//!   `Condvar`. If a thread has several read guards of one `RwLock`, their lines may be mixed up.
//! - A thread records 64 guards of mutexes and `RwLock`s at a time, and the process a few thousand
//!   with the policy `Sendable`. Once other guards, or leaked ones, fill 12 MB of records, a line
//!   that has more than 200 kB of them records no further holds. Reports count what is missing. The
//!   ladders record nothing.
//! - If a holder sleeps between its attempts at a stuck lock, its own lock has a report too.
//! - A semaphore is stuck only if it grants no permit. So a request for many permits that keeps
//!   timing out is not reported while smaller ones succeed.
//! - A lock is known by its address. So if a lock with a leaked guard is moved or dropped, the guard
//!   seems to hold the next lock at that address, and may even seem to be part of a deadlock.
//!   Semaphores that have had waiters, and are then moved to one address in turn, count as one.
//! - A lock whose holder has no record is never stuck. Its long waits count as those of a busy
//!   lock, so an earlier report of that kind can delay theirs until it repeats.
//! - A forked child keeps recording, but has to start its own reports, and has no stacks. A program
//!   that the process starts inherits the variables. Without `%p`, it writes to the same profile.
//! - Two copies of this crate in a process, as in two plug-ins, overwrite each other's profile.
//! - A plug-in is not unloaded while a thread that has locked in it lives, and never once it has
//!   started reports or a profile. Otherwise each reload uses up a key for thread-locals, so with
//!   glibc, the host aborts after about 1,000 reloads. Turn the feature off for hot reloads.
//! - `process::exit` loses the last second of a guard's profile. On Windows it does so for any
//!   profile, as does each exit if this crate is in a DLL.
//! - Recording uses the system's allocator, so a global allocator can use a lock, but a replacement
//!   for `malloc` cannot. Reports use the global allocator, so none comes if its lock is stuck.
//! - Capturing a stack allocates. So the program has to be able to allocate wherever it waits for a
//!   lock, except for the allocator's own locks, which the captures notice and leave without
//!   stacks.
//! - A capture blocks while any thread looks up the symbols of a stack, as a report does. The first
//!   lookup can take a second, and a wait with a timeout is then late.
//! - A task gets no stack while 8,192 are stored.
//! - A thread's first lock asks std for the thread's name. If that is in a destructor of C code,
//!   after all of Rust's, std panics. The panic is caught, unless panics abort.
//! - The locks keep their sizes. A permit or a guard of tasks grows by one word, and their futures
//!   by a few words.
//!
//! # How it works
//!
//! Each thread writes its holds and waits into pages of its own, with plain stores. A snapshot
//! copies all pages, and stops no thread. A deadlock is a cycle in a snapshot, and a profile is the
//! sum of many. A snapshot also marks each hold, and the next acquisition overwrites the mark. So a
//! wanted lock whose holder stays marked is stuck.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod blame;
mod deadlock;
mod profiler;
#[doc(hidden)]
pub mod record;
mod report;
mod snapshot;
mod stacks;
#[cfg(any(unix, windows))]
mod startup;
mod system;
mod text;

pub use profiler::{Profiler, profile};
pub use report::{Finding, Report, on_report, report_stalls};
pub use snapshot::{
    Activity, Deadlock, Holder, Kind, LockId, LockState, Mode, Request, Snapshot, Thread, Waiter,
    snapshot,
};
