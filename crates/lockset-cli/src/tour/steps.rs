//! The steps of the tour, and the parts of each step. Each submodule is a lesson: it has the text
//! and the code of one or two steps.

mod file;
mod lease;
mod remote;
mod semaphore;
mod threads;

use clap::ValueEnum;
use lockset_trace::History;
use serde::{Deserialize, Serialize};

use super::Tour;
use super::report::Figures;
use super::worker::TourLink;
use crate::error::Result;

/// A step of the tour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Step {
    /// Threads and no lock
    None,
    /// Threads and a mutex
    Mutex,
    /// Threads and a gateway that takes a few calls at once
    Semaphore,
    /// Processes and a file
    File,
    /// Processes and jobs that must each run once
    Remote,
    /// A holder that is paused for longer than its lease
    Lease,
}

impl Step {
    /// Returns the step's name on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Mutex => "mutex",
            Self::Semaphore => "semaphore",
            Self::File => "file",
            Self::Remote => "remote",
            Self::Lease => "lease",
        }
    }

    /// Returns the line above the step's results on stdout: the lock, and the job that needs it.
    pub(crate) fn heading(self) -> &'static str {
        match self {
            Self::None | Self::Mutex => "Mutex: threads book payments on shared accounts",
            Self::Semaphore => "Semaphore: threads call a gateway that takes a few calls at once",
            Self::File => "File lock: processes book payments in one file",
            Self::Remote => "Remote lock: processes claim jobs that must each run once",
            Self::Lease => "Fence check: process A writes after its lease has passed to process B",
        }
    }

    /// Returns the step that runs the same job on the other side, if this step has only one.
    pub(crate) fn other_half(self) -> Option<Self> {
        match self {
            Self::None => Some(Self::Mutex),
            Self::Mutex => Some(Self::None),
            _ => None,
        }
    }

    /// Returns a heading and a short introduction, for a reader who has seen the previous steps.
    pub(crate) fn story(self) -> (&'static str, &'static str) {
        match self {
            Self::None => threads::WITHOUT_LOCK,
            Self::Mutex => threads::WITH_MUTEX,
            Self::Semaphore => semaphore::STORY,
            Self::File => file::STORY,
            Self::Remote => remote::STORY,
            Self::Lease => lease::STORY,
        }
    }

    /// Returns the title of the book's chapter on this step, and its file in `docs/src/course`.
    pub(crate) fn chapter(self) -> (&'static str, &'static str) {
        match self {
            Self::None | Self::Mutex => ("1. A counter that forgets", "01-a-counter-that-forgets"),
            Self::Semaphore => ("11. Using a semaphore", "11-using-a-semaphore"),
            Self::File => ("14. File locks", "14-file-locks"),
            Self::Remote => ("16. Leases", "16-leases"),
            Self::Lease => ("18. Fencing", "18-fencing"),
        }
    }

    /// Whether the step starts worker processes. They get the names of their files as JSON, so the
    /// names must be valid UTF-8.
    pub(crate) fn needs_processes(self) -> bool {
        matches!(self, Self::File | Self::Remote | Self::Lease)
    }

    /// Whether the step uses leases, which are kept by a server or a SQLite database.
    pub(crate) fn needs_server(self) -> bool {
        matches!(self, Self::Remote | Self::Lease)
    }
}

/// Whether a part (one run of a step's job) runs without the step's lock, or with it. In the step
/// `lease`, both parts take the lock, but the part `Without` does not check the lease's fence (the
/// number of its grant).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Side {
    /// Without the lock: something must go wrong.
    Without,
    /// With the lock: nothing may go wrong.
    With,
}

impl Side {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Without => "without",
            Self::With => "with",
        }
    }
}

/// One run of a step's job, without the step's lock or with it.
pub(crate) struct Part {
    pub(crate) step: Step,
    pub(crate) side: Side,
    /// What the part has or lacks, such as `file lock` or `no file lock`.
    pub(crate) title: &'static str,
    /// How many workers may hold the lock at once.
    pub(crate) limit: usize,
    pub(crate) show: fn(&Tour, Side) -> Result<Seen>,
}

impl Part {
    /// Returns the names of the step and the part, such as `file (no file lock)`.
    pub(crate) fn label(&self) -> String {
        match (self.step.name(), self.title) {
            (step, title) if step == title => step.to_owned(),
            (step, title) => format!("{step} ({title})"),
        }
    }
}

/// The results of a part.
pub(crate) struct Seen {
    pub(crate) figures: Figures,
    pub(crate) history: History,
}

/// All parts of the tour, in order.
pub(crate) const PARTS: &[Part] = {
    use Side::{With, Without};
    use Step::{File, Lease, Mutex, None, Remote, Semaphore};
    const fn part(
        step: Step,
        side: Side,
        title: &'static str,
        limit: usize,
        show: fn(&Tour, Side) -> Result<Seen>,
    ) -> Part {
        Part { step, side, title, limit, show }
    }
    &[
        part(None, Without, "no lock", 1, threads::show),
        part(Mutex, With, "mutex", 1, threads::show),
        part(Semaphore, Without, "no semaphore", semaphore::LIMIT, semaphore::show),
        part(Semaphore, With, "semaphore", semaphore::LIMIT, semaphore::show),
        part(File, Without, "no file lock", 1, file::show),
        part(File, With, "file lock", 1, file::show),
        part(Remote, Without, "no remote lock", 1, remote::show),
        part(Remote, With, "remote lock", 1, remote::show),
        part(Lease, Without, "no fence check", 1, lease::show),
        part(Lease, With, "fence check", 1, lease::show),
    ]
};

/// The task of a worker process.
#[derive(Serialize, Deserialize)]
pub(crate) enum Task {
    Book(file::Task),
    Claim(remote::Task),
    Deposit(lease::Task),
}

impl Task {
    /// Runs the task in the worker process, and returns its result for the tour.
    pub(crate) fn work(self, link: &mut TourLink) -> Result<serde_json::Value> {
        Ok(match self {
            Self::Book(task) => serde_json::to_value(task.work(link)?)?,
            Self::Claim(task) => serde_json::to_value(task.work(link)?)?,
            Self::Deposit(task) => serde_json::to_value(task.work(link)?)?,
        })
    }
}
