//! Adds up snapshots: which lines cause how much waiting, at which other lines.

use core::cmp::Reverse;
use core::fmt::{self, Display, Formatter};
use core::time::Duration;
use std::collections::{BTreeMap, HashMap};

use crate::record::Site;
use crate::text::{self, counted, place};
use crate::{Activity, Holder, Kind, LockId, LockState, Mode, Snapshot};

/// The sum of many snapshots. Its `Display` is the table.
#[derive(Default)]
pub(crate) struct Blame {
    /// `None` stands for locks that had no holder.
    causes: BTreeMap<Option<Hold>, Cause>,
    samples: u64,
    elapsed: Duration,
    unrecorded: u64,
}

impl Blame {
    /// Adds a snapshot that stands for the time `span`.
    pub(crate) fn add(&mut self, snapshot: &Snapshot, span: Duration) {
        self.samples += 1;
        self.elapsed += span;
        self.unrecorded = snapshot.unrecorded;
        let contended = || snapshot.locks.iter().filter(|lock| !lock.waiters.is_empty());
        let locks = contended().map(|lock| (lock.id, lock)).collect();
        for lock in contended() {
            let mut waiters = HashMap::<_, u32>::new();
            for waiter in &lock.waiters {
                *waiters.entry((waiter.request.location, waiter.request.mode)).or_default() += 1;
            }
            for ((site, mode), count) in waiters {
                let (shares, behind) = trace(lock, mode, &locks);
                let total: f64 = shares.values().sum();
                for (hold, share) in shares {
                    let time = span.mul_f64(f64::from(count) * share / total);
                    let cause = self.causes.entry(hold).or_default();
                    cause.total.add(time, self.samples);
                    let wait = Wait { site, behind: behind.clone() };
                    cause.waits.entry(wait).or_default().add(time, self.samples);
                }
            }
        }
    }

    /// Shows a line for each stack, from the cause to the waiter, with its microseconds.
    pub(crate) fn folded(&self) -> impl Display {
        fmt::from_fn(|f| {
            for (hold, cause) in &self.causes {
                for (wait, figure) in &cause.waits {
                    write!(f, "{}", name(*hold))?;
                    wait.behind.iter().rev().try_for_each(|hold| write!(f, ";{hold}"))?;
                    writeln!(f, ";wanted at {} {}", place(wait.site), figure.time.as_micros())?;
                }
            }
            Ok(())
        })
    }
}

impl Display for Blame {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.samples == 0 {
            return writeln!(f, "No sample has been saved yet.");
        }
        let total: Duration = self.causes.values().map(|cause| cause.total.time).sum();
        write!(f, "{} in {:.1?}. ", counted(self.samples, "sample"), self.elapsed)?;
        if total.is_zero() {
            write!(f, "None found a waiter. Waits on a Condvar are not counted.")?;
            return writeln!(f, "{}", text::unrecorded(self.unrecorded));
        }
        write!(f, "Threads and tasks waited for about {total:.1?} in all.")?;
        writeln!(f, "{}\n\nshare   waiting  samples", text::unrecorded(self.unrecorded))?;
        let columns = |figure: &Figure| {
            let share = 100.0 * figure.time.div_duration_f64(total);
            format!("{share:4.0}% {:8.3}s {:8}", figure.time.as_secs_f64(), figure.samples)
        };
        let mut causes: Vec<_> = self.causes.iter().collect();
        causes.sort_by_key(|(hold, cause)| (hold.is_none(), Reverse(cause.total.time)));
        for (hold, cause) in causes {
            writeln!(f, "{}  {}", columns(&cause.total), name(*hold))?;
            let mut waits: Vec<_> = cause.waits.iter().collect();
            waits.sort_by_key(|(_, figure)| Reverse(figure.time));
            for (wait, figure) in waits {
                write!(f, "{}    wanted at {}", columns(figure), place(wait.site))?;
                wait.behind.iter().try_for_each(|hold| write!(f, ", behind {hold}"))?;
                writeln!(f)?;
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Hold(Kind, Site);

impl Display for Hold {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} taken at {}", self.0, place(self.1))
    }
}

#[derive(Default)]
struct Cause {
    total: Figure,
    waits: BTreeMap<Wait, Figure>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Wait {
    site: Site,
    /// The holders between the waiter and the cause, each of which waits for the next.
    behind: Vec<Hold>,
}

#[derive(Default)]
struct Figure {
    time: Duration,
    /// How many samples have added to `time`, and the number of the latest.
    samples: u64,
    latest: u64,
}

impl Figure {
    fn add(&mut self, time: Duration, sample: u64) {
        self.time += time;
        self.samples += u64::from(sample != self.latest);
        self.latest = sample;
    }
}

/// A longer chain of waiting holders is cut, so that the number of stacks stays small.
const LONGEST_CHAIN: usize = 4;

/// Returns the lines that keep a waiter from `lock`, each with its share, and the holders in between.
fn trace<'a>(
    mut lock: &'a LockState,
    mut mode: Mode,
    locks: &HashMap<LockId, &'a LockState>,
) -> (BTreeMap<Option<Hold>, f64>, Vec<Hold>) {
    let mut behind = Vec::new();
    let mut visited = vec![lock.id];
    while let [holder] = in_the_way(lock, mode)[..]
        && behind.len() < LONGEST_CHAIN
        && let Some((next, wanted)) = wait_of(holder, locks)
        && !visited.contains(&next.id)
    {
        behind.push(Hold(lock.id.kind, holder.request.location));
        visited.push(next.id);
        lock = next;
        mode = wanted;
    }
    let mut shares = BTreeMap::new();
    for Holder { request, .. } in in_the_way(lock, mode) {
        let hold = Hold(lock.id.kind, request.location);
        *shares.entry(Some(hold)).or_default() += request.permits.unwrap_or(1) as f64;
    }
    if shares.is_empty() {
        shares.insert(None, 1.0);
    }
    (shares, behind)
}

/// Returns the holders that exclude a waiter. If none does by itself, all do together: they have the
/// permits, or delay a writer that is ahead of the waiter.
fn in_the_way(lock: &LockState, mode: Mode) -> Vec<&Holder> {
    let (excluding, others): (Vec<_>, _) =
        lock.holders.iter().partition(|holder| mode.waits_for(holder.request.mode));
    if excluding.is_empty() { others } else { excluding }
}

/// Returns the held lock that a guard's thread waits for, if that thread surely still has the guard.
fn wait_of<'a>(
    holder: &Holder,
    locks: &HashMap<LockId, &'a LockState>,
) -> Option<(&'a LockState, Mode)> {
    let Activity::Waits(id, _) = holder.activity else { return None };
    let lock = locks.get(&id).filter(|lock| !holder.may_have_moved && !lock.holders.is_empty())?;
    let mut requests = lock.waiters.iter().map(|waiter| &waiter.request);
    let request = requests.find(|it| it.task.is_none() && it.thread == holder.request.thread)?;
    Some((lock, request.mode))
}

fn name(cause: Option<Hold>) -> impl Display {
    fmt::from_fn(move |f| match cause {
        Some(hold) => hold.fmt(f),
        None => f.write_str("no holder (between two holders, or permits were forgotten)"),
    })
}
