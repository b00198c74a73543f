//! The loads under which criterion measures a lock.

use std::fmt;

use crate::scenario::{ALONE, CROWD, Group, Scenario};

/// The loads under which every kind of lock for threads is measured.
pub const THREADS: &[Load] = &[Load::Uncontended, Load::Threads(2), Load::Threads(8)];

/// How a lock is used. Under contention, each section takes 50 ns, and so does the work between two
/// sections. The measured time is then that of the whole run, divided by the sections of all
/// contenders.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Load {
    /// One thread locks and unlocks.
    Uncontended,
    /// One thread locks and unlocks as a reader.
    Reading,
    /// One task acquires and releases a permit.
    Awaited,
    /// This many threads compete.
    Threads(u32),
    /// This many threads read, and none writes.
    Readers(u32),
    /// This many threads compete, and one section in ten writes.
    MostlyRead(u32),
    /// Eight threads compete for this many permits.
    Permits(u32),
    /// This many tasks of one thread compete. Each task yields once while it holds the lock.
    Tasks(u32),
    /// The same on a runtime with four threads.
    Spawned(u32),
}

impl Load {
    pub(super) fn scenario(self) -> Scenario {
        let (mut scenario, group) = match self {
            Self::Uncontended => (ALONE, Group::Uncontended),
            Self::Reading => (ALONE, Group::Reading),
            Self::Threads(_) | Self::Permits(_) => (CROWD, Group::Contended),
            Self::Readers(_) | Self::MostlyRead(_) => (CROWD, Group::Mixed),
            Self::Awaited => (ALONE, Group::Awaited),
            Self::Tasks(_) | Self::Spawned(_) => (ALONE, Group::Tasks),
        };
        scenario.group = group;
        match self {
            Self::Uncontended | Self::Reading | Self::Awaited => {}
            Self::Spawned(count) => {
                scenario.threads = count;
                scenario.workers = 4;
            }
            Self::Threads(count) | Self::Tasks(count) => scenario.threads = count,
            Self::Permits(count) => scenario.permits = count,
            Self::Readers(count) => {
                scenario.threads = count;
                scenario.writers = 0;
            }
            Self::MostlyRead(count) => {
                scenario.threads = count;
                scenario.writers = 10;
            }
        }
        scenario
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uncontended => f.write_str("uncontended"),
            Self::Reading => f.write_str("uncontended reader"),
            Self::Threads(count) => write!(f, "{count} threads"),
            Self::Readers(count) => write!(f, "{count} threads, only readers"),
            Self::MostlyRead(count) => write!(f, "{count} threads, 1 write in 10"),
            Self::Permits(count) => write!(f, "8 threads, {count} permits"),
            Self::Tasks(count) => write!(f, "{count} tasks"),
            Self::Spawned(count) => write!(f, "{count} tasks on 4 threads"),
            Self::Awaited => f.write_str("uncontended, awaited"),
        }
    }
}
