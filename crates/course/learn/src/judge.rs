//! The judges: what each answer has to do.
//!
//! A judge of code gets the reader's functions. It returns its praise, or ends the run with the
//! story of a failure. It tries the smallest tests first, because they give the shortest stories.

pub(crate) mod locks;
mod machines;
pub(crate) mod texts;
mod waiting;

use std::process::ExitCode;

pub use locks::{RawLock, account, orderings, sleeping, swap, test, ticket, transfer};
pub use machines::{Leases, file_lock, leases, quorum, store};
pub use waiting::{queue, semaphore, timeout};

use crate::model::MOST_RUNS;
use crate::story::{self, Story};

/// Runs a judge on the reader's file, which has this name and text, and prints the verdict.
pub fn run(file: &'static str, source: &'static str, judge: fn() -> String) -> ExitCode {
    _ = story::SOURCE.set((file, source));
    let verdict = match unchecked(source) {
        Some(name) => Err(Story::of(format!(
            "Your file uses std's `{name}`, whose steps the judge can neither see nor control. Use \
             only the types of `learn::sync` to share, wait and wake."
        ))),
        None => story::tell(judge),
    };
    let (text, is_right) = show(&verdict);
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

/// Returns an item of std that `source` uses in place of one that the judge controls.
fn unchecked(source: &str) -> Option<String> {
    let code: Vec<_> = source.lines().map(|line| line.split("//").next().unwrap_or(line)).collect();
    let code = code.join(" ");
    let starts = code.match_indices("std::").chain(code.match_indices("core::"));
    let paths = starts.map(|(start, _)| {
        let is_import = code[..start].trim_end().ends_with("use");
        let ends = |c: char| if is_import { c == ';' } else { " ,;<>(){}".contains(c) };
        code[start..].split(ends).next().unwrap_or_default()
    });
    let mut words = paths.flat_map(|path| path.split(|c: char| !c.is_alphanumeric()));
    let others = ["Mutex", "RwLock", "Condvar", "mpsc", "fence", "park", "sleep", "spawn"];
    words.find(|word| word.starts_with("Atomic") || others.contains(word)).map(str::to_owned)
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
