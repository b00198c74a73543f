//! The CLI `lockset` runs a command under a lock, shows who holds a lock, gives a guided
//! tour of locks, and compares Lockset's locks with their rivals.
//!
//! ```sh
//! lockset run -n /run/lock/backup.lock -- backup.sh   # unless it runs already
//! lockset run redis://locks#deploy -- ./deploy        # one machine at a time
//! lockset status redis://locks#deploy                 # who holds it, who waits
//! ```
//!
//! # Which verb
//!
//! | to | use |
//! |---|---|
//! | run a command under a lock | `run` |
//! | run a scheduled job on one machine of many | `once` |
//! | keep a service running on one machine of many | `lead` |
//! | see who holds a lock, or free it by hand | `status`, `list`, `unlock` |
//! | see what goes wrong without a lock | `tour` |
//! | measure locks | `compare` |
//!
//! `lockset help VERB` lists the options of a verb.
//!
//! # Limits
//!
//! - Only on Linux does `status` list all holders and waiters of a lock file, and only there can
//!   `unlock --force` end them. The book's page `platforms.md` lists what else differs on Windows
//!   and macOS.
//!
//! # How it works
//!
//! The program starts copies of itself as helper processes. A *watchdog* kills a command before
//! its lease ends, a *worker* runs jobs for the tour, and a third kind of helper runs one
//! round of the comparison. The last two read their instructions from stdin.
//!
//! This library has only the entry points of two programs: `lockset`, and the tour that `cargo run`
//! starts. The tour builds without the feature `command`.

#![allow(clippy::disallowed_methods, reason = "the tour sleeps, and a holder's end is polled")]
#![deny(unsafe_code)]

mod arguments;
mod error;
mod tour;
#[cfg(windows)]
#[allow(unsafe_code, reason = "std has no job objects, and cannot pause a process")]
#[cfg_attr(not(feature = "command"), allow(dead_code, reason = "the tour needs only a part"))]
mod windows;

#[cfg(feature = "command")]
mod compare;
#[cfg(feature = "command")]
mod daemon;
#[cfg(feature = "command")]
mod exit;
#[cfg(feature = "command")]
mod history;
#[cfg(feature = "command")]
mod holder;
#[cfg(feature = "command")]
mod label;
#[cfg(feature = "command")]
mod list;
#[cfg(feature = "command")]
mod lock;
#[cfg(feature = "command")]
mod process;
#[cfg(feature = "command")]
mod run;
#[cfg(feature = "command")]
mod state;
#[cfg(feature = "command")]
mod status;
#[cfg(feature = "command")]
mod target;
#[cfg(feature = "command")]
mod unlock;
#[cfg(feature = "command")]
mod verbs;

#[doc(hidden)]
pub use tour::standalone::main as tour_main;
#[cfg(feature = "command")]
#[doc(hidden)]
pub use verbs::main;
