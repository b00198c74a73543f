//! A file lock that excludes both threads and processes. It supports deadlines and async tasks.
//!
//! ```no_run
//! use lockset_file::FileLock;
//!
//! fn main() -> std::io::Result<()> {
//!     let lock = FileLock::open("ledger.lock")?;
//!     let _guard = lock.lock()?; // or `lock_until(deadline)`, or `lock_async().await`
//!     println!("other processes and threads wait until the guard is dropped");
//!     Ok(())
//! }
//! ```
//!
//! The crate `lockset` has this one as `lockset::file`, and the examples on the other pages
//! import from `lockset`. With this crate alone, import from `lockset_file`. The traits and
//! `block_on` are in its re-export of [`lockset_api`].
//!
//! # Which type to use
//!
//! - [`FileLock`] locks a whole file. It also excludes every other program that locks the file by
//!   `flock`, such as std's `File::lock`, flock(1), cargo and Python's filelock. With [`Options`],
//!   a `FileLock` can remove the file after use, or record in the file who holds the lock.
//! - [`RangeLock`] locks ranges of a file's bytes, on Linux. It also excludes programs that use
//!   POSIX record locks (`fcntl`), but does not exclude a `FileLock`.
//! - [`FencedFile`] is a file that the holders of a remote lock write to. A holder can lose such a
//!   lock without noticing. So once a newer holder has read or written, the file rejects the late
//!   writes of earlier holders.
//!
//! # Limits
//!
//! - Between threads of one process, use a mutex: without contention, a mutex is hundreds of times
//!   as fast as a file lock.
//! - Between machines, use a remote lock. On a network file system, `flock` may be emulated, be
//!   ignored, or hang, depending on the server and the mount. On Linux, `FileLock` refuses such
//!   files unless [`Options::network`] allows them.
//! - The crate is tested on Linux, and for Windows under Wine. For macOS, it is only type-checked.
//!   Only Linux has [`RangeLock`], and only Linux lists all holders and waiters in a [`Status`].
//! - On Windows, a lock is a `LockFileEx` lock on a byte beyond the end of the file, so other
//!   programs can read and write the locked file, as on Unix. The file cannot be removed or renamed
//!   while a `FileLock` has it open.
//! - Systems other than Unix and Windows use std's `File::lock`. That code has not been run on
//!   them.
//!
//! [`FileLock`] documents what else can fail.
//!
//! # How it works
//!
//! The kernel keeps the lock and frees it when its holder dies. This crate adds what the kernel
//! lacks: deadlines, async waits, cancellation, a queue for the threads of a process, and the name
//! of the holder. None of these features needs polling. A wait in the kernel cannot be interrupted,
//! so a helper thread waits there on behalf of tasks and of threads with a deadline.
//!
//! Two model checkers run this crate's own queue, waiters and helper thread. Loom explores the
//! interleavings of two or three threads and another process. Shuttle runs more threads, but only
//! some of their schedules, chosen at random. In these tests, a table in memory stands for the
//! kernel's lock, and a thread stands for another process. Tests with real processes check the
//! kernel's side.
//!
//! For each rule that the lock relies on, a patch in `mutants/` breaks the rule, and a test must
//! fail.

#![warn(clippy::print_stdout, clippy::print_stderr)]
// Windows and macOS have calls without a safe form: `sys/windows.rs` and `proc/`.
#![cfg_attr(not(any(windows, target_os = "macos")), forbid(unsafe_code))]
#![cfg_attr(any(windows, target_os = "macos"), deny(unsafe_code))]

mod fenced;
mod guard;
mod handle;
mod inode;
mod lock;
mod network;
mod options;
mod proc;
mod range;
mod request;
mod state;
mod status;
#[doc(hidden)]
pub mod sync;
mod sys;
mod waiter;

pub use fenced::{Content, FencedFile};
pub use guard::{FileGuard, UpgradeError};
pub use lock::{FileLock, TimedOut, WaitError};
#[doc(no_inline)]
pub use lockset_api::{
    self, Busy, Deadline, Error, ErrorKind, Fence, Optional, StaleFence, TryError,
};
pub use network::NetworkFs;
pub use options::Options;
pub use range::{RangeGuard, RangeLock, Region};
#[doc(hidden)]
pub use status::has_other_data;
pub use status::{Contender, Scope, Status};
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub use status::{Descriptor, Descriptors};
pub use sys::Mode;

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
