//! The levels of the book's explorer: small programs, and the graphs of all their states.
//!
//! A [`Level`] has a program with a bug, and some repairs, of which not all work. A *schedule* says
//! which thread takes each step: `"121"` is thread 1, then thread 2, then thread 1.
//!
//! ```
//! use explorer::Verdict;
//!
//! let level = explorer::level("counter")?;
//! let run = level.broken.graph.replay("1212")?;
//! assert_eq!(run.steps[1].actor, "Thread 2");
//! assert!(matches!(run.verdict, Verdict::Bad(_)));
//! assert_eq!(level.broken.graph.replay("1122")?.verdict, Verdict::Finished);
//! assert_eq!(level.repair("mutex")?.graph.bad_states(), 0);
//! # Ok::<(), explorer::Error>(())
//! ```
//!
//! Only the level `store-buffer` models memory orderings. In the others, all threads see each step
//! at once.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod graph;
mod levels;
pub mod picture;
mod program;

use std::fmt;

pub use graph::{Actor, Graph, Move, Place, Run, State, Step, Verdict};

/// Returns all levels, in the order of the book's chapters.
#[must_use]
pub fn levels() -> Vec<Level> {
    levels::ALL.iter().map(|level| level()).collect()
}

/// Returns the level of this name.
///
/// # Errors
///
/// Fails if no level has this name.
pub fn level(name: &str) -> Result<Level, Error> {
    levels::ALL.iter().map(|level| level()).find(|level| level.name == name).ok_or_else(|| {
        let names: Vec<_> = levels().iter().map(|level| level.name).collect();
        Error(format!("there is no level {name:?}: choose one of {}", names.join(", ")))
    })
}

/// A program with a bug, and the repairs that a reader may try.
#[derive(Debug)]
#[non_exhaustive]
pub struct Level {
    /// The level's name in a link: `explorer.html#counter`.
    pub name: &'static str,
    /// The level's name for readers.
    pub title: &'static str,
    /// The level's chapter: the name of its file in `docs/src/course`, without `.md`.
    pub chapter: &'static str,
    /// What the program is meant to do.
    pub story: &'static str,
    /// The bad state that the reader has to reach.
    pub goal: &'static str,
    /// The program with the bug.
    pub broken: Version,
    /// The changed programs. Some still have bad states.
    pub repairs: Vec<Version>,
}

impl Level {
    /// Returns the repair of this name.
    ///
    /// # Errors
    ///
    /// Fails if the level has no repair of this name.
    pub fn repair(&self, name: &str) -> Result<&Version, Error> {
        self.repairs.iter().find(|repair| repair.name == name).ok_or_else(|| {
            let names: Vec<_> = self.repairs.iter().map(|repair| repair.name).collect();
            let names = names.join(", ");
            Error(format!("level {} has no repair {name:?}: choose one of {names}", self.name))
        })
    }

    /// Returns the program with the bug, followed by the repairs.
    pub fn versions(&self) -> impl Iterator<Item = &Version> {
        std::iter::once(&self.broken).chain(&self.repairs)
    }
}

/// One program of a level.
#[derive(Debug)]
#[non_exhaustive]
pub struct Version {
    /// A repair's name in a link: `explorer.html#counter:mutex`. Empty for the program with the
    /// bug.
    pub name: &'static str,
    /// What the repair changes.
    pub title: &'static str,
    /// Why the program fails, or why it cannot fail.
    pub lesson: &'static str,
    /// All states of the program.
    pub graph: Graph,
}

/// A name or a schedule that does not fit. Its text is one line for the reader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(String);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}
