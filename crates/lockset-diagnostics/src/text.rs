//! The text of snapshots and stalls.

use core::fmt::{self, Display, Formatter, Write};
use core::hash::Hash;
use std::collections::HashMap;

use crate::record::Site;
use crate::{Activity, Deadlock, Kind, LockId, LockState, Mode, Request, Snapshot, Stall, Thread};

impl Display for Snapshot {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for deadlock in &self.deadlocks {
            writeln!(f, "{deadlock}")?;
        }
        let locks = counted(self.locks.len() as u64, "lock");
        let waiters = self.locks.iter().map(|lock| lock.waiters.len() as u64).sum();
        write!(f, "{locks} in use, with {}", counted(waiters, "waiter"))?;
        write!(f, "{}{}", list(&self.locks), unrecorded(self.unrecorded))
    }
}

impl Display for Deadlock {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write_deadlock(f, &self.locks)
    }
}

impl Display for Stall {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.is_deadlock {
            write_deadlock(f, &self.locks)?;
        } else {
            write!(f, "stall: a wait has lasted for {:?}{}", self.limit, list(&self.locks))?;
        }
        unrecorded(self.unrecorded).fmt(f)
    }
}

/// Holders or waiters that differ only in their thread or task share a line of text.
impl Display for LockState {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = self.id.kind;
        let what = |request: &Request| (request.location, request.mode, request.permits);
        write!(f, "{}", self.id)?;
        if self.holders.is_empty() {
            write!(f, "\n  no holder is on record")?;
            if kind == Kind::Semaphore {
                write!(f, ": its permits were forgotten, or not added yet")?;
            }
        }
        for (holder, others) in group(&self.holders, |it| (what(&it.request), it.activity)) {
            write!(f, "\n  taken at {}", call(&holder.request, kind, others))?;
            match holder.activity {
                Activity::Unknown => {}
                Activity::Waits(lock, site) => {
                    write!(f, "\n    now waiting at {} for {lock}", place(site))?;
                }
                Activity::Idle => write!(f, "\n    now waiting on a Condvar")?,
                Activity::NotResumed if holder.request.task.is_some() => {
                    write!(f, "\n    granted, but this future has not been polled since")?;
                }
                Activity::NotResumed => write!(f, "\n    granted, and about to wake up")?,
                Activity::Ended => write!(f, "\n    the thread has ended without unlocking")?,
            }
        }
        for (waiter, others) in group(&self.waiters, |it| what(&it.request)) {
            let call = call(&waiter.request, kind, others);
            let up_to = if others > 0 { "up to " } else { "" };
            write!(f, "\n  wanted at {call}, for {up_to}{:.1?}", waiter.waited)?;
        }
        Ok(())
    }
}

impl Display for LockId {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:#x}", self.kind, self.address)
    }
}

/// The name is quoted, and its control characters are escaped.
impl Display for Thread {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "thread {}", self.number)?;
        self.name.iter().try_for_each(|name| write!(f, " {name:?}"))
    }
}

/// Shows a place in the source, without the characters that end a line or a frame of a stack.
pub(crate) fn place(site: Site) -> impl Display {
    fmt::from_fn(move |f| {
        if site.file().split(['/', '\\']).any(|folder| folder.starts_with("lock_api-")) {
            let is_reentrant = site.file().ends_with("remutex.rs");
            let cause =
                if is_reentrant { "ReentrantMutex" } else { "unlocked, bump or with_upgraded" };
            return write!(f, "an unknown line ({cause})");
        }
        for c in site.file().chars() {
            f.write_char(if c == ';' || c.is_control() { '?' } else { c })?;
        }
        write!(f, ":{}:{}", site.line(), site.column())
    })
}

/// Shows a further line if `count` records are missing.
pub(crate) fn unrecorded(count: u64) -> impl Display {
    fmt::from_fn(move |f| match count {
        0 => Ok(()),
        _ => write!(f, "\nHolds and waits that found no room, and may be missing here: {count}"),
    })
}

pub(crate) fn counted(count: u64, noun: &str) -> impl Display {
    fmt::from_fn(move |f| write!(f, "{count} {noun}{}", if count == 1 { "" } else { "s" }))
}

fn write_deadlock(f: &mut Formatter<'_>, locks: &[LockState]) -> fmt::Result {
    match locks.iter().map(|lock| lock.waiters.len()).sum::<usize>() {
        1 => write!(f, "deadlock: a thread waits for a lock that it holds{}", list(locks)),
        threads => write!(f, "deadlock: {threads} threads wait for each other{}", list(locks)),
    }
}

fn list(locks: &[LockState]) -> impl Display {
    fmt::from_fn(move |f| locks.iter().try_for_each(|lock| write!(f, "\n{lock}")))
}

fn call(request: &Request, kind: Kind, others: usize) -> impl Display {
    fmt::from_fn(move |f| {
        write!(f, "{}", place(request.location))?;
        if let Some(permits) = request.permits {
            write!(f, " ({})", counted(permits as u64, "permit"))?;
        } else if matches!(kind, Kind::RwLock | Kind::AsyncRwLock) {
            f.write_str(match request.mode {
                Mode::Exclusive => " (write)",
                Mode::Shared => " (read)",
                Mode::Upgradable => " (upgradable read)",
                Mode::Upgrade => " (upgrade)",
            })?;
        }
        match request.task {
            Some(task) => write!(f, " by task {task:#x} on {}", request.thread)?,
            None => write!(f, " by {}", request.thread)?,
        }
        if others > 0 {
            write!(f, " and {others} more")?;
        }
        Ok(())
    })
}

/// Returns the first item with each key, and how many others have that key.
fn group<T, K: Eq + Hash>(items: &[T], key: impl Fn(&T) -> K) -> Vec<(&T, usize)> {
    let mut groups: Vec<(&T, usize)> = Vec::new();
    let mut indices = HashMap::new();
    for item in items {
        let index = *indices.entry(key(item)).or_insert(groups.len());
        match groups.get_mut(index) {
            Some((_, others)) => *others += 1,
            None => groups.push((item, 0)),
        }
    }
    groups
}
