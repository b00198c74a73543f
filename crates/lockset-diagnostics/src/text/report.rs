//! The text of a report: its cause first, then the waits behind it, and then advice.

use core::fmt::{self, Display, Formatter};
use std::collections::BTreeSet;

use super::{
    IDLE, MOST_LOOKUPS, counted, group, holders_and_waiters, list, missing_lines, unrecorded,
    waiters, write_deadlock,
};
use crate::report::obstacles;
use crate::{Finding, Kind, LockState, Report, Request, stacks};

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let limit = self.limit;
        let cause = list(&self.cause);
        match self.finding {
            Finding::Deadlock => write_deadlock(f, &self.cause)?,
            Finding::Stuck { unchanged } => {
                write!(f, "stall: stuck: no holder has changed for {unchanged:.1?}{cause}")?;
            }
            Finding::Busy if self.cause.iter().all(has_unknown_holders) => {
                write!(f, "stall: a wait has lasted for {limit:?}{cause}")?;
            }
            Finding::Busy => {
                write!(
                    f,
                    "stall: busy: a wait has lasted for {limit:?}, but the lock changes hands"
                )?;
                cause.fmt(f)?;
            }
            Finding::Idle => {
                write!(
                    f,
                    "idle: a wait on a Condvar has lasted for {limit:?}, which may be normal"
                )?;
                waiters(&self.idle, Kind::Mutex, IDLE).fmt(f)?;
            }
        }
        write_section(f, "With the same lines:", &self.alike)?;
        write_section(f, "Behind it:", &self.behind)?;
        unrecorded(self.unrecorded).fmt(f)?;
        if self.has_one_line() && !stacks::is_on() {
            f.write_str("\nAll these lines are the same. LOCKSET_STACKS=1 shows their callers.")?;
        }
        missing_lines(&self.cause, &self.idle).fmt(f)
    }
}

impl Report {
    fn has_one_line(&self) -> bool {
        let mut lines = self.cause.iter().flat_map(requests).map(|it| it.location);
        let Some(first) = lines.next() else { return false };
        lines.all(|it| it.file() == first.file() && it.line() == first.line())
    }
}

/// Shows one lock for all that have the same lines.
fn write_section(f: &mut Formatter<'_>, heading: &str, locks: &[LockState]) -> fmt::Result {
    if !locks.is_empty() {
        write!(f, "\n{heading}")?;
    }
    let keyed = locks.iter().enumerate().map(|(index, lock)| {
        let held: BTreeSet<_> = lock.holders.iter().map(|it| it.request.location).collect();
        let wanted: BTreeSet<_> = lock.waiters.iter().map(|it| it.request.location).collect();
        let stack = lock.waiters.first().and_then(|waiter| waiter.stack.as_ref());
        let frames = stack.filter(|_| index < MOST_LOOKUPS).map(|stack| stack.frames());
        ((lock.id.kind, held, wanted, frames), lock)
    });
    for group in group(keyed) {
        write!(f, "\n{}", group[0].id)?;
        if group.len() > 1 {
            write!(f, ", and {} like it", counted(group.len() as u64 - 1, "more lock"))?;
        }
        holders_and_waiters(group[0]).fmt(f)?;
    }
    Ok(())
}

fn has_unknown_holders(lock: &LockState) -> bool {
    lock.id.kind != Kind::Semaphore && obstacles(lock).is_empty()
}

fn requests(lock: &LockState) -> impl Iterator<Item = &Request> {
    lock.holders.iter().map(|it| &it.request).chain(lock.waiters.iter().map(|it| &it.request))
}
