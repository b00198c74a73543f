//! The table of scenarios in which locks are measured. All locks use the same table, so a row has
//! the same meaning for a mutex and for a quorum of servers.

pub(crate) mod words;

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What a scenario measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Group {
    /// Only one contender uses the lock.
    Uncontended,
    /// Several contenders lock repeatedly.
    Contended,
    /// The time from a release until the next waiter has the lock.
    Handover,
    /// Waits that end at a deadline.
    Timed,
    /// Async waits that are cancelled: their future is dropped.
    Cancelled,
    /// A realistic job: threads parse payments from text, and book them in a ledger under the lock.
    Real,
    /// The time from a release until a waiter in another process has the lock.
    Processes,
    /// Async tasks that all use the same lock. Each yields once while it holds the lock.
    Tasks,
    /// Async tasks that run on one thread and share one client of the lock server. Each task has
    /// its own lock.
    Many,
    /// Only one contender uses the lock, while some of the lock's servers hang.
    Hung,
    /// Only one contender uses the lock, as a reader.
    Reading,
    /// Several contenders lock repeatedly, now and then as a writer and otherwise as a reader.
    Mixed,
    /// Only one contender uses a semaphore, through its future.
    Awaited,
    /// Several processes lock repeatedly.
    ContendedProcesses,
    /// Like `Contended`, but the lock is hardly ever free. A wait includes the time of its unlock.
    MostlyHeld,
    /// Like `MostlyHeld`, but the holder sleeps, as it does while it waits for a disk or a network.
    HeldOverIo,
    /// Like `Processes`, but the waiter has a deadline.
    TimedProcesses,
}

/// One row of the table. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Scenario {
    /// What is measured.
    pub group: Group,
    /// The number of threads, tasks or processes that lock, not counting the `waiters`.
    pub threads: u32,
    /// How many contenders may hold the lock at a time. Only a semaphore allows more than one
    /// holder.
    pub(crate) permits: u32,
    /// How long each contender works while it holds the lock.
    pub section: u32,
    /// How long each contender works without the lock before it locks again.
    pub(crate) think: u32,
    /// The number of additional contenders that wait while the lock is held.
    pub waiters: u32,
    /// How many of the lock's servers hang.
    pub(crate) hung: u32,
    /// How many of a hundred sections need the lock alone. The other sections only read.
    pub(crate) writers: u32,
    /// The threads of the multi-thread runtime that runs the tasks; 0 for a runtime of one thread.
    pub(crate) workers: u32,
    /// The number of busy neighbours: threads that compute and take no lock.
    pub(crate) busy: u32,
    #[serde(skip)]
    pub(crate) extent: Extent,
}

/// In which runs a scenario is measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Extent {
    /// In all runs.
    #[default]
    Always,
    /// Only in full runs.
    Full,
    /// In all runs, but not for locks on a server. With a server, each measurement takes longer,
    /// and the length of a critical section is negligible compared with a round trip.
    Near,
    /// Only in full runs, and not for locks on a server.
    NearInFull,
    /// Like `NearInFull`, for a row that varies another. `--scenario` selects it only if its words
    /// match nothing but variants, so that a few words do not select minutes of work.
    Variant,
    /// Like `Variant`, but only for mutexes and semaphores, whose maps it fills.
    Map,
}

/// The table of scenarios.
pub const TABLE: &[Scenario] = &[
    ALONE,
    row(Group::Contended, 2, 50, Extent::Near),
    row(Group::Contended, 4, 50, Extent::NearInFull),
    CROWD,
    row(Group::Contended, 32, 50, Extent::NearInFull),
    row(Group::Contended, 8, 1_000, Extent::NearInFull),
    LONG,
    HANDED_OVER,
    Scenario { waiters: 7, ..row(Group::Handover, 1, 0, Extent::NearInFull) },
    Scenario { waiters: 1, ..row(Group::Timed, 1, 0, Extent::Always) },
    Scenario { waiters: 1, ..row(Group::Cancelled, 1, 0, Extent::Always) },
    REAL,
    ELSEWHERE,
    SEVERAL,
    TASKS,
    FIFTY,
    MANY,
    HUNG,
    TWO_TASKS,
    MOST_TASKS,
    READING,
    mixed(2, 0),
    mixed(2, 10),
    mixed(2, 50),
    mixed(8, 0),
    MOSTLY_READ,
    mixed(8, 50),
    mixed(32, 0),
    mixed(32, 10),
    mixed(32, 50),
    AWAITED,
    spawned(100, 1_000, Extent::Always),
    Scenario { permits: 10, ..spawned(100, 1_000, Extent::Full) },
    row(Group::ContendedProcesses, 4, 20_000, Extent::Always),
    row(Group::ContendedProcesses, 2, 1_000, Extent::Full),
    // Light contention, and a machine that has other work.
    Scenario { think: 20_000, ..row(Group::Contended, 4, 1_000, Extent::Variant) },
    Scenario { busy: 2, ..row(Group::Contended, 8, 1_000, Extent::Variant) },
    row(Group::Contended, 2, 1_000, Extent::Map),
    row(Group::Contended, 4, 1_000, Extent::Map),
    MANY_THREADS,
    row(Group::Contended, 2, 20_000, Extent::Near),
    row(Group::Contended, 4, 20_000, Extent::Map),
    row(Group::Contended, 32, 20_000, Extent::Map),
    spawned(4, 50, Extent::Map),
    spawned(4, 1_000, Extent::Map),
    spawned(4, 20_000, Extent::Map),
    spawned(100, 50, Extent::Map),
    spawned(100, 20_000, Extent::Map),
    MOSTLY_HELD,
    HELD_OVER_IO,
    TIMED_ELSEWHERE,
];

/// One thread alone, which shows the cost of the lock itself.
pub const ALONE: Scenario = row(Group::Uncontended, 1, 0, Extent::Always);
/// Eight threads that compete for the lock: the most telling row about contention. On a machine
/// with fewer than eight processors, not all contenders can run at once.
pub const CROWD: Scenario = row(Group::Contended, 8, 50, Extent::Always);
/// A hand-over to a single waiter.
pub(crate) const HANDED_OVER: Scenario =
    Scenario { waiters: 1, ..row(Group::Handover, 1, 0, Extent::Always) };
/// Critical sections so long that waiters should sleep.
const LONG: Scenario = row(Group::Contended, 8, 20_000, Extent::Near);
pub(crate) const REAL: Scenario = row(Group::Real, 8, 0, Extent::Near);
/// A hand-over to a waiter in another process.
pub(crate) const ELSEWHERE: Scenario =
    Scenario { waiters: 1, ..row(Group::Processes, 1, 0, Extent::Always) };
pub(crate) const TIMED_ELSEWHERE: Scenario = Scenario { group: Group::TimedProcesses, ..ELSEWHERE };
pub(crate) const AWAITED: Scenario = row(Group::Awaited, 1, 0, Extent::Always);
pub(crate) const MANY_THREADS: Scenario = row(Group::Contended, 32, 1_000, Extent::Map);
/// The last holder asks again before a sleeping waiter has woken up, so a waiter may starve.
pub(crate) const MOSTLY_HELD: Scenario =
    Scenario { think: 1_000, ..row(Group::MostlyHeld, 8, 20_000, Extent::Near) };
pub(crate) const HELD_OVER_IO: Scenario =
    Scenario { group: Group::HeldOverIo, section: 100_000, ..MOSTLY_HELD };
/// Several permits, and more threads than permits.
const SEVERAL: Scenario = Scenario { permits: 4, ..row(Group::Contended, 8, 50, Extent::Near) };
pub(crate) const TASKS: Scenario = row(Group::Tasks, 100, 0, Extent::Always);
/// Half of the tasks can hold a permit at the same time.
const FIFTY: Scenario = Scenario { permits: 50, ..TASKS };
pub(crate) const MANY: Scenario = row(Group::Many, 64, 0, Extent::Always);
/// Two of five servers hang, which leaves the smallest majority.
pub(crate) const HUNG: Scenario = Scenario { hung: 2, ..row(Group::Hung, 1, 0, Extent::Full) };
const TWO_TASKS: Scenario = row(Group::Tasks, 2, 0, Extent::Full);
const MOST_TASKS: Scenario = row(Group::Tasks, 10_000, 0, Extent::Full);
pub(crate) const READING: Scenario =
    Scenario { writers: 0, ..row(Group::Reading, 1, 0, Extent::Always) };
/// The most telling row about readers and writers.
pub(crate) const MOSTLY_READ: Scenario = mixed(8, 10);

/// Creates a row with tasks on a runtime of four threads.
const fn spawned(tasks: u32, section: u32, extent: Extent) -> Scenario {
    Scenario { workers: 4, ..row(Group::Tasks, tasks, section, extent) }
}

/// Creates a row in which `writers` of a hundred sections write.
const fn mixed(threads: u32, writers: u32) -> Scenario {
    let extent = if threads == 8 && writers == 10 { Extent::Always } else { Extent::Full };
    Scenario { writers, ..row(Group::Mixed, threads, 50, extent) }
}

/// Creates a row with `threads` contenders. Each contender works for `section` nanoseconds while it
/// holds the lock, and then for the same time without the lock.
const fn row(group: Group, threads: u32, section: u32, extent: Extent) -> Scenario {
    let think = section;
    Scenario {
        group,
        threads,
        permits: 1,
        section,
        think,
        waiters: 0,
        hung: 0,
        writers: 100,
        workers: 0,
        busy: 0,
        extent,
    }
}

impl Group {
    /// Returns the group's name as it appears in the results and on the HTML page.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uncontended => "uncontended",
            Self::Contended => "contended",
            Self::Handover => "handover",
            Self::Processes => "handover between processes",
            Self::Timed => "abandon, timed",
            Self::Cancelled => "abandon, cancelled",
            Self::Tasks => "tasks",
            Self::Many => "many locks",
            Self::Hung => "hung servers",
            Self::Real => "real",
            Self::Reading => "uncontended, reading",
            Self::Mixed => "readers and writers",
            Self::Awaited => "uncontended, awaited",
            Self::ContendedProcesses => "contended between processes",
            Self::MostlyHeld => "mostly held",
            Self::HeldOverIo => "held over I/O",
            Self::TimedProcesses => "handover between processes, timed",
        }
    }

    /// Returns whether several contenders lock repeatedly.
    pub(crate) fn is_race(self) -> bool {
        use Group::{Contended, ContendedProcesses, Many, Mixed, Real, Tasks};
        matches!(self, Contended | Mixed | Real | Tasks | Many | ContendedProcesses)
            || self.is_mostly_held()
    }

    /// Returns whether the lock is hardly ever free.
    pub(crate) fn is_mostly_held(self) -> bool {
        matches!(self, Self::MostlyHeld | Self::HeldOverIo)
    }

    /// Returns whether the figure is the number of sections in a second, with or without contention.
    pub(crate) fn is_throughput(self) -> bool {
        self.is_race() || matches!(self, Self::Uncontended | Self::Reading | Self::Awaited)
    }

    /// Returns whether the contenders wait through futures.
    pub(crate) fn is_async(self) -> bool {
        matches!(self, Self::Awaited | Self::Tasks | Self::Many | Self::Cancelled)
    }
}

impl Scenario {
    /// Returns how long one processor needs to give each contender a turn.
    pub(crate) fn cycle(&self) -> Duration {
        Duration::from_nanos(u64::from(self.section) + u64::from(self.think)) * self.threads
    }

    /// Returns the contenders in words, such as `8 threads`.
    pub(crate) fn contenders(&self) -> String {
        match self.group {
            Group::Tasks | Group::Many => counted(self.threads, "task"),
            Group::ContendedProcesses => format!("{} processes", self.threads),
            _ => counted(self.threads, "thread"),
        }
    }
}

/// Stored figures are found by this name, so the name of a scenario never changes.
impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.group.name())?;
        if self.group.is_race() {
            write!(f, ", {}", self.contenders())?;
        }
        if self.workers > 0 {
            write!(f, " on {}", counted(self.workers, "thread"))?;
        }
        match self.group {
            Group::Contended if self.permits > 1 => write!(f, ", {} permits", self.permits)?,
            Group::Handover => write!(f, ", {}", counted(self.waiters, "waiter"))?,
            Group::Tasks => write!(f, ", permits: {}", self.permits)?,
            Group::Hung => write!(f, ", {} of them", self.hung)?,
            Group::Mixed => write!(f, ", {} % writers", self.writers)?,
            _ => {}
        }
        let names_times = match self.group {
            Group::Contended | Group::ContendedProcesses => true,
            Group::Mixed => (self.section, self.think) != (50, 50),
            Group::Tasks => (self.section, self.think) != (0, 0),
            group => group.is_mostly_held(),
        };
        if names_times {
            write!(f, ", section {}, think {}", Short(self.section), Short(self.think))?;
        }
        if self.busy > 0 {
            write!(f, ", {} busy", self.busy)?;
        }
        Ok(())
    }
}

fn counted(count: u32, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Formats nanoseconds exactly, in the greatest unit that fits.
pub(crate) struct Short(pub(crate) u32);

impl fmt::Display for Short {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("0"),
            1..1_000 => write!(f, "{} ns", self.0),
            1_000..1_000_000 => write!(f, "{} us", f64::from(self.0) / 1e3),
            _ => write!(f, "{} ms", f64::from(self.0) / 1e6),
        }
    }
}
