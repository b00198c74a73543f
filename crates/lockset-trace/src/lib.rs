//! Records what happens to a lock, checks that the lock kept its promises, and draws the history.
//!
//! In the log below, `worker 1` holds a *lease*, a lock that expires unless its holder renews it.
//! The lease expires while the worker is paused, and `worker 2` gets the lock. When `worker 1` runs
//! again and writes, the protected resource refuses the stale write. The resource recognizes stale
//! writes by their *fence*, a number that rises with each grant:
//!
//! ```
//! use lockset_trace::{History, SvgOptions};
//!
//! let log = r#"
//! {"at":1000000,"actor":"worker 1","lock":"ledger","what":"got","fence":1}
//! {"at":2000000,"actor":"worker 1","lock":"ledger","what":"paused"}
//! {"at":5000000,"actor":"worker 1","lock":"ledger","what":"expired"}
//! {"at":6000000,"actor":"worker 2","lock":"ledger","what":"got","fence":2}
//! {"at":7000000,"actor":"worker 2","lock":"ledger","what":"wrote","since":6500000,"fence":2}
//! {"at":8000000,"actor":"worker 1","lock":"ledger","what":"resumed"}
//! {"at":9000000,"actor":"worker 1","lock":"ledger","what":"refused","fence":1}
//! {"at":9500000,"actor":"worker 2","lock":"ledger","what":"released"}
//! "#;
//! let history = History::from_jsonl(log)?;
//! let verdict = history.check(1);
//! assert!(verdict.is_ok(), "{verdict}");
//! assert_eq!(verdict.headline(), "held: 2 grants, at most 1 at a time, 1 write refused");
//! assert!(history.to_svg(&SvgOptions::new(1)).contains(&verdict.headline()));
//! # Ok::<(), lockset_trace::ParseError>(())
//! ```
//!
//! # The three steps
//!
//! - A [`Recorder`] notes what each *actor*, a thread or a process, requests, gets, releases and
//!   loses.
//! - [`History::check`] says whether the lock kept its promises, such as at most one holder at a
//!   time. If a promise was broken, the check names the actors involved.
//! - [`History::to_svg`] draws the history as a swim-lane diagram, whose title is the result of
//!   that check.
//!
//! # Limits
//!
//! - The crate is for tests, pictures and post-mortems. Do not record inside a benchmark: recording
//!   an event costs more than locking an uncontended mutex.
//! - A clean verdict is evidence, not proof: a short overlap can fall between two records.
//! - Logs can be merged only if they come from the same machine, since their times must come from
//!   the same clock: see [`Stamp`].
//!
//! # How it works
//!
//! The crate observes locks from outside, so the same check works for a mutex, a semaphore, a file
//! lock, a lease, and a lock of your own. A hold is recorded as beginning after it really began,
//! and as ending before it really ended. So if two recorded holds overlap, the real holds
//! overlapped too, and there are no false alarms. This depends on recording the events in the right
//! order, which [`Recorder`] explains.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod check;
mod history;
mod recorder;
mod svg;
mod text;
mod timeline;

pub use check::{Fault, Verdict, Violation, Waits};
pub use history::{Event, History, ParseError, Stamp, What};
pub use recorder::{Actor, Recorder};
pub use svg::SvgOptions;
pub use timeline::Hold;

/// The parts that Lockset's other pictures and pages use. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::text::{BOLD, escaped, lines, text_width};
}

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
