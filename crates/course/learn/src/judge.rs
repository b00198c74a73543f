//! The judges: what each answer has to do.
//!
//! A judge of code gets the reader's functions. It returns its praise, or ends the run with the
//! story of a failure. It tries the smallest tests first, because they give the shortest stories.

mod account;
mod arrival;
mod barrier;
mod files;
mod history;
mod leases;
pub(crate) mod locks;
mod mutex;
mod queue;
mod quorum;
#[cfg(all(unix, feature = "redis"))]
pub mod redis;
pub(crate) mod redis_program;
mod rwlock;
mod semaphore;
mod store;
mod test;
pub(crate) mod texts;
mod transfer;

use std::process::ExitCode;

pub use account::account;
pub use barrier::{barrier, rendezvous};
pub use files::file_lock;
#[cfg(target_os = "linux")]
pub use files::flock;
pub use leases::{Leases, leases};
pub use locks::{RawLock, orderings, sleeping, swap, ticket};
pub use mutex::{Content, Impl, StaysHere, mutex};
pub use queue::{buffer, queue};
pub use quorum::quorum;
pub use rwlock::{Mode, rwlock};
pub use semaphore::{semaphore, timeout};
pub use store::store;
pub use test::test;
pub use transfer::transfer;

use crate::model::{MOST_RUNS, Rules, Scope, Wakes, explore, waits_for_permit};
use crate::story::{self, Story, fail};

/// How often a test of one thread uses what it tests: more often than 16 bits can count.
const MANY_TURNS: u32 = 66_000;

/// In how many interleavings a long test runs, for each kind of wake-up.
const SAMPLES: usize = 150;

const ALL_WAKES: [Wakes; 3] = [Wakes::Oldest, Wakes::Newest, Wakes::Spuriously];

/// Runs a judge on the reader's file, which has this name and text, and prints the verdict.
pub fn run(file: &'static str, source: &'static str, judge: fn() -> String) -> ExitCode {
    _ = story::SOURCE.set((file, source));
    let (text, is_right) = show(&story::tell(judge));
    print!("{text}");
    if is_right { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the text of a verdict, and whether the answer is right.
pub(crate) fn show(verdict: &Result<String, Story>) -> (String, bool) {
    match verdict {
        Ok(praise) => (format!("Right.\n\n{}\n", story::wrap(praise)), true),
        Err(story) => (format!("Not yet.\n\n{story}"), false),
    }
}

/// Runs a test whose failure does not end the judge.
pub(crate) fn nested(test: impl FnOnce() -> usize + Send + 'static) -> Result<usize, Story> {
    story::tell(move || test().to_string()).map(|runs| runs.parse().unwrap_or_default())
}

/// Like [`explore`], but adds `advice` to a failure whose sentence contains `symptom`.
fn explore_or_advise(
    what: &str,
    rules: Rules,
    (symptom, advice): (&str, &str),
    test: impl Fn() + Send + Sync + 'static,
) -> usize {
    let what = what.to_owned();
    nested(move || explore(&what, rules, test)).unwrap_or_else(|failure| {
        let remark = if failure.sentence.contains(symptom) { advice } else { "" };
        retell(failure, remark)
    })
}

/// Ends the judge with the failure of a nested test, and one more sentence.
fn retell(failure: Story, remark: &str) -> ! {
    // The message of a panic need not end in a period.
    let sentence = format!("{}. {remark}", failure.sentence.trim_end().trim_end_matches('.'));
    story::with(|story| *story = failure);
    fail(sentence.trim_end())
}

/// Lets Thread 1 run until it has to wait, and fails unless it waits for a semaphore.
fn expect_wait_for_permit(scope: &Scope) {
    scope.settle();
    if !waits_for_permit(1) {
        fail("In this exercise, Thread 1 has to wait in the `acquire` of a `Semaphore`.");
    }
}

/// Returns all lists of this length whose items are from `choices`.
fn lists<T: Copy>(choices: &[T], length: usize) -> Vec<Vec<T>> {
    (0..length).fold(vec![Vec::new()], |lists, _| {
        let longer = |list: &Vec<T>| -> Vec<_> {
            choices.iter().map(|choice| [&list[..], &[*choice]].concat()).collect()
        };
        lists.iter().flat_map(longer).collect()
    })
}

/// Counts the interleavings of a judge's tests.
#[derive(Default)]
struct Runs {
    all: usize,
    is_cut_short: bool,
}

impl Runs {
    fn add(&mut self, runs: usize) {
        self.all += runs;
        self.is_cut_short |= runs >= MOST_RUNS;
    }

    fn praise(&self, what_holds: &str) -> String {
        let limit = match self.is_cut_short {
            true => " Your code takes so many steps that some tests were cut short.",
            false => "",
        };
        format!("In each of {} interleavings, {what_holds}{limit}", self.all)
    }
}
