//! The text of snapshots and reports.

mod report;

use core::fmt::{self, Display, Formatter, Write};
use core::hash::Hash;
use core::mem;
use std::collections::HashMap;
use std::sync::Arc;

use crate::record::Site;
use crate::stacks::Stack;
use crate::{
    Activity, Deadlock, Holder, Kind, LockId, LockState, Mode, Request, Snapshot, Thread, Waiter,
};

/// The words before the place of a thread that waits on a `Condvar`.
const IDLE: &str = "after locking at";
/// Of the waiters or locks with the same lines, only this many are told apart by their stacks. Each
/// stack takes a lookup of its symbols.
const MOST_LOOKUPS: usize = 256;
/// A line shows this many different stacks.
const MOST_STACKS: usize = 8;

impl Display for Snapshot {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for deadlock in &self.deadlocks {
            writeln!(f, "{deadlock}")?;
        }
        let locks = counted(self.locks.len() as u64, "lock");
        let count = self.locks.iter().map(|lock| lock.waiters.len() as u64).sum();
        write!(f, "{locks} in use, with {}{}", counted(count, "waiter"), list(&self.locks))?;
        if !self.idle.is_empty() {
            write!(f, "\n{} on a Condvar", counted(self.idle.len() as u64, "thread"))?;
            waiters(&self.idle, Kind::Mutex, IDLE).fmt(f)?;
        }
        write!(f, "{}{}", unrecorded(self.unrecorded), missing_lines(&self.locks, &self.idle))
    }
}

impl Display for Deadlock {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write_deadlock(f, &self.locks)
    }
}

/// Holders or waiters that differ only in their thread or task share a line of text.
impl Display for LockState {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.id, holders_and_waiters(self))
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

fn holders_and_waiters(lock: &LockState) -> impl Display {
    fmt::from_fn(move |f| {
        let kind = lock.id.kind;
        if lock.holders.is_empty() {
            write!(f, "\n  no holder is on record")?;
            if kind == Kind::Semaphore {
                write!(f, ": its permits were forgotten, or not added yet")?;
            }
        }
        let keyed = lock.holders.iter().map(|holder| {
            let Holder { request, activity, .. } = holder;
            let site = if let Activity::Waits(_, site) = activity { Some(site) } else { None };
            ((request.location, request.mode, mem::discriminant(activity), site), holder)
        });
        for group in group(keyed) {
            let requests: Vec<_> = group.iter().map(|holder| &holder.request).collect();
            write!(f, "\n  taken at {}{}", call(&requests, kind), activity(group[0]))?;
            write_stacks(f, group.iter().map(|holder| &holder.stack))?;
        }
        waiters(&lock.waiters, kind, "wanted at").fmt(f)
    })
}

fn activity(holder: &Holder) -> impl Display {
    fmt::from_fn(move |f| match holder.activity {
        Activity::Unknown => Ok(()),
        Activity::Waits(lock, site) => {
            let doubt = if holder.may_have_moved { ", unless the guard was passed on" } else { "" };
            write!(f, "\n    now waiting at {} for {lock}{doubt}", place(site))
        }
        Activity::Idle => write!(f, "\n    now waiting on a Condvar"),
        Activity::NotResumed if holder.request.task.is_some() => {
            write!(f, "\n    granted, but this future has not been polled since")
        }
        Activity::NotResumed => write!(f, "\n    granted, and about to wake up"),
        Activity::Ended => write!(f, "\n    the thread has ended without unlocking"),
    })
}

/// Shows `words` and a place for each group of waiters.
fn waiters(waiters: &[Waiter], kind: Kind, words: &str) -> impl Display {
    fmt::from_fn(move |f| {
        let keyed = waiters.iter().map(|it| ((it.request.location, it.request.mode), it));
        for group in group(keyed) {
            let requests: Vec<_> = group.iter().map(|waiter| &waiter.request).collect();
            let span = match group[..] {
                [only] if only.has_given_up => "given up after",
                [_] => "for",
                _ => "for up to",
            };
            write!(f, "\n  {words} {}, {span} {:.1?}", call(&requests, kind), group[0].waited)?;
            write_stacks(f, group.iter().map(|waiter| &waiter.stack))?;
        }
        Ok(())
    })
}

/// Shows the different stacks among those of one line.
fn write_stacks<'a>(
    f: &mut Formatter<'_>,
    stacks: impl Iterator<Item = &'a Option<Arc<Stack>>>,
) -> fmt::Result {
    let frames = stacks.flatten().take(MOST_LOOKUPS).map(|stack| (stack.frames(), stack.frames()));
    let groups = group(frames);
    for (index, group) in groups.iter().take(MOST_STACKS).enumerate() {
        write!(f, "{}{}", if index == 0 { "" } else { "\n    or" }, group[0])?;
    }
    if groups.len() > MOST_STACKS {
        write!(f, "\n    or in further stacks")?;
    }
    Ok(())
}

/// Shows a further line if the waiters' stacks have no lines.
fn missing_lines(locks: &[LockState], idle: &[Waiter]) -> impl Display {
    fmt::from_fn(move |f| {
        let waiters = locks.iter().flat_map(|lock| &lock.waiters).chain(idle);
        match waiters.filter_map(|waiter| waiter.stack.as_ref()).next() {
            Some(stack) if !stack.frames().has_lines => f.write_str(
                "\nThe stacks have no lines, because the program has no line tables. \
                In its Cargo profile, set debug = \"line-tables-only\" and strip = false.",
            ),
            _ => Ok(()),
        }
    })
}

/// Shows the first of several requests from one line, and how many others there are.
fn call(requests: &[&Request], kind: Kind) -> impl Display {
    fmt::from_fn(move |f| {
        let request = requests[0];
        write!(f, "{}", place(request.location))?;
        if requests.iter().any(|other| other.permits != request.permits) {
            let permits = requests.iter().filter_map(|it| it.permits).map(|count| count as u128);
            write!(f, " ({} permits in all)", permits.sum::<u128>())?;
        } else if let Some(permits) = request.permits {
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
        if requests.len() > 1 {
            write!(f, " and {} more", requests.len() - 1)?;
        }
        Ok(())
    })
}

/// Collects the items that have the same key, in the order of their first appearance.
fn group<K: Eq + Hash, T>(keyed: impl Iterator<Item = (K, T)>) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut indices = HashMap::new();
    for (key, item) in keyed {
        let index = *indices.entry(key).or_insert(groups.len());
        match groups.get_mut(index) {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}
