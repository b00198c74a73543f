//! A test suite for locks. It tests the locks of this workspace, and can test yours.
//!
//! A [`Subject`] tells the suite how to open another handle on the lock under test. One line then
//! defines a test for each check:
//!
//! ```
//! use lockset_conformance::ByRef;
//! use std::sync::Arc;
//!
//! #[derive(Default)]
//! struct Parking(Arc<parking_lot::Mutex<()>>);
//!
//! impl lockset_conformance::Subject for Parking {
//!     type Lock = ByRef<Arc<parking_lot::Mutex<()>>>;
//!     fn open(&self) -> Self::Lock {
//!         ByRef::new(Arc::clone(&self.0))
//!     }
//! }
//!
//! lockset_conformance::suite!(parking: Parking::default() => lock);
//! # let failures = lockset_conformance::failures(
//! #     lockset_conformance::lock::checks(),
//! #     Parking::default,
//! #     lockset_conformance::PATIENCE,
//! # );
//! # assert!(failures.is_empty(), "{failures:?}");
//! ```
//!
//! # Which checks to run
//!
//! Each group of checks covers one ability:
//!
//! - [`lock`], for every [`Lock`](lockset_api::Lock): exclusion, try, deadlines, hand-over,
//!   abandoned waiters, release on drop and on panic;
//! - [`shared`], for [`SharedLock`](lockset_api::SharedLock)s: readers share the lock, and a writer
//!   holds it alone;
//! - [`permits`], for [`Permits`](lockset_api::Permits): no more permits are held than exist, a
//!   request gets all of its permits or none, and no permit is lost;
//! - [`process`], for locks between processes: exclusion, and a holder that is killed;
//! - [`process_shared`], for shared locks between processes: readers in several processes, and a
//!   reader that is killed;
//! - [`lease`], for [`LeaseLock`](lockset_api::LeaseLock)s: fences (fencing tokens) rise from
//!   holder to holder, losses are reported in time, and releasing a lost lease fails and does no
//!   harm;
//! - [`shared_lease`] and [`permits_lease`], for shared locks and permits that can be lost: each
//!   lease expires at its own time, and does not end the others;
//! - [`faults`], for leases on servers that the suite can disturb: how leases must behave after a
//!   cut connection, an outage, a pause or a restart;
//! - [`fifo`], for locks with a visible queue: first come, first served;
//! - [`fenced`], for resources that check fences: once a newer holder has read or written, they
//!   refuse the writes of earlier holders.
//!
//! To check an async lock, wrap it in [`Blocking`](lockset_api::Blocking). [`Watched`] runs the
//! same checks with a deadlock detector.
//!
//! # Limits
//!
//! The suite sees only the interleavings that happen in its runs. For the mutexes, semaphores and
//! file locks of this workspace, a model checker also explores interleavings systematically.
//!
//! # How it works
//!
//! A check is a function whose documentation states a promise. If the lock breaks the promise, the
//! function returns an error that describes what happened.
//!
//! Each check runs on a fresh subject, with a time limit. So if the lock hangs, the check fails.
//! [`failures`] runs a group of checks outside a test program.

#![allow(clippy::disallowed_methods, reason = "a lease expires by time")]
#![warn(clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]
#![allow(clippy::missing_errors_doc, reason = "the section above says it for all checks")]

pub mod faults;
pub mod fenced;
pub mod fifo;
pub mod lease;
pub mod lock;
pub mod permits;
pub mod permits_lease;
pub mod process;
pub mod process_shared;
pub mod shared;
pub mod shared_lease;
mod subject;

use core::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{env, thread};

#[doc(no_inline)]
pub use lockset_api::ByRef;
pub use subject::{
    FaultSubject, FencedSubject, LeaseSubject, PermitsLeaseSubject, PermitsSubject, ProcessSubject,
    QueueSubject, Subject, Watched,
};

/// Defines the tests of one lock: `suite!(NAME: SUBJECT => GROUP, …)`.
///
/// This defines a module NAME, with a module for each group and a test for each check. SUBJECT is
/// an expression that is evaluated for each check. The groups are `lock`, `shared`, `permits`,
/// `process`, `process_shared`, `lease`, `shared_lease`, `permits_lease`, `faults`, `fifo` and
/// `fenced`.
///
/// Attributes before NAME apply to each test: `suite!(#[ignore = "slow"] NAME: …)`.
#[macro_export]
macro_rules! suite {
    ($(#[$attribute:meta])* $name:ident: $subject:expr => $($group:ident),+ $(,)?) => {
        $crate::__suite! { [$(#[$attribute])*] $name $subject => $($group)+ }
    };
}

/// How long a check may take before it counts as hung. The limit is generous, so that a check can
/// also pass on a slow machine.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A check of one promise that a lock makes.
#[derive(Clone, Copy)]
pub struct Check<S> {
    name: &'static str,
    body: fn(&S) -> Result<(), String>,
}

impl<S> Check<S> {
    /// Creates a check with this name.
    #[must_use]
    pub const fn new(name: &'static str, body: fn(&S) -> Result<(), String>) -> Self {
        Self { name, body }
    }

    /// Returns the check's name.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }
}

impl<S> fmt::Debug for Check<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Check").field(&self.name).finish()
    }
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The name of the check, which states the promise.
    pub check: &'static str,
    /// What was observed instead.
    pub seen: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.seen)
    }
}

/// Runs one check on a fresh subject.
///
/// # Errors
///
/// The [`Failure`], if the lock broke the promise, panicked, or did not answer within `patience`.
pub fn run<S: Send + Sync + 'static>(
    check: Check<S>,
    subject: S,
    patience: Duration,
) -> Result<(), Failure> {
    let (done, outcome) = mpsc::channel();
    let body = check.body;
    // Not joined, because a thread that hangs in a broken lock cannot be stopped. It ends with the
    // process.
    thread::spawn(move || {
        let caught = panic::catch_unwind(AssertUnwindSafe(|| body(&subject)));
        let seen = caught.unwrap_or_else(|panic| Err(format!("panicked: {}", text(&*panic))));
        drop(done.send(seen));
    });
    let seen = match outcome.recv_timeout(patience) {
        Ok(seen) => seen,
        Err(RecvTimeoutError::Timeout) => Err(format!("hangs: did not end within {patience:?}")),
        Err(RecvTimeoutError::Disconnected) => Err("the check's thread died".into()),
    };
    seen.map_err(|seen| Failure { check: check.name, seen })
}

/// Runs checks one after another, each on a fresh subject, and returns those that failed.
pub fn failures<S: Send + Sync + 'static>(
    checks: impl IntoIterator<Item = Check<S>>,
    subject: impl Fn() -> S,
    patience: Duration,
) -> Vec<Failure> {
    checks.into_iter().filter_map(|check| run(check, subject(), patience).err()).collect()
}

/// Runs `test` in its own process, in which no other test runs.
///
/// Use it for a test that counts the threads of its process, or changes something that all threads
/// share, such as the process's limits. This function starts the test program again, to run only
/// the calling test. `name` must be the name of that test, as `cargo test -- --list` prints it.
///
/// # Panics
///
/// If the test fails, or if no test has that name.
pub fn alone(name: &str, test: impl FnOnce()) {
    if env::var_os(ALONE).is_some_and(|alone| alone == name) {
        return test();
    }
    let mut program = Command::new(env::current_exe().expect("the test has a program"));
    program.args(["--exact", name, "--include-ignored"]).env(ALONE, name);
    let output = program.output().expect("the test's program starts");
    let [said, complained] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    let is_well = output.status.success() && said.contains(" 1 passed");
    assert!(
        is_well,
        "{name}, in its own process, ended with {}:\n{said}{complained}",
        output.status
    );
}

/// The environment variable that names the only test to run in this process.
const ALONE: &str = "LOCKSET_ALONE";

fn text(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("?")
}

// Each group lists its checks only once, in a macro. The macros below turn this list into tests,
// and into an array of `Check` values.

/// Defines the module of one lock. The attributes are passed on as one token tree, since a macro
/// cannot repeat the list of attributes for each item in the list of groups.
#[doc(hidden)]
#[macro_export]
macro_rules! __suite {
    ($attributes:tt $name:ident $subject:expr => $($group:ident)+) => {
        #[cfg(test)]
        mod $name {
            #[allow(unused_imports, reason = "the subject may be named by a full path")]
            use super::*;
            $( $crate::$group! { __tests, $attributes $subject } )+
        }
    };
}

/// Defines a test for each check of a group.
#[doc(hidden)]
#[macro_export]
macro_rules! __tests {
    ($group:ident [$($check:ident)+] $attributes:tt $subject:expr) => {
        mod $group {
            #[allow(unused_imports, reason = "the subject may be named by a full path")]
            use super::*;
            $( $crate::__test! { $attributes $group $check $subject } )+
        }
    };
}

/// Defines one test.
#[doc(hidden)]
#[macro_export]
macro_rules! __test {
    ([$($attribute:tt)*] $group:ident $check:ident $subject:expr) => {
        #[test]
        $($attribute)*
        fn $check() {
            let check = $crate::Check::new(stringify!($check), $crate::$group::$check);
            if let Err(failure) = $crate::run(check, $subject, $crate::PATIENCE) {
                panic!("{failure}");
            }
        }
    };
}

/// Returns the checks of a group as values.
#[doc(hidden)]
#[macro_export]
macro_rules! __values {
    ($group:ident [$($check:ident)+] $subject:ty) => {
        [$( $crate::Check::<$subject>::new(stringify!($check), $crate::$group::$check) ),+]
    };
}

// The examples of the README, as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
