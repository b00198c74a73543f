//! The history of a simulated run, which lists its events in order, and the rules that every
//! history must satisfy.
//!
//! The rules:
//!
//! 1. *Fences rise.* A fence is the number that a lock gives to each grant. No two grants of a lock
//!    have the same fence. If a process received one grant before another grant was requested, the
//!    earlier grant has the lower fence. This holds under all faults.
//! 2. *No stale write succeeds.* The storage refuses a write if it has already accepted a write
//!    with a greater fence.
//! 3. *There is one holder.* No two leases of a lock are valid at one instant, according to their
//!    holders. This holds under all faults except one: the clock of a master (a server that keeps
//!    locks) is set forward, so that the master ends its leases too early. The exception applies
//!    only if the jump happens after the first of the two leases was requested, and before both
//!    have been granted.
//! 4. *No call hangs.* A method with a time limit returns within that limit. Time during which the
//!    caller's process was stopped does not count.
//! 5. *After the faults end*, every process gets the lock within a time limit and releases the lock
//!    before the lease expires. Afterwards, no master has any of these last requests as a holder or
//!    a waiter.
//! 6. *No lease arrives almost expired*, and the release of a lost lease reports the loss.
//!
//! With a single master, a history must also satisfy these rules:
//!
//! 7. *The master backs each lease.* While a holder considers its lease valid, the master has the
//!    grant that the lease's fence comes from, for at least as long.
//! 8. *Fences rise in the order of the sections*, also among requests that have waited side by side.
//! 9. *No waiter is overtaken.* A request is not served while the master's queue has a waiter that
//!    was there before the request was made.
//! 10. *Without a fault, no lease is lost* while it is being renewed, and the lock that the
//!     tasks contend for does not stay held without a holder.
//! 11. *Only a fresh lease is passed on.*
//!
//! Rules 7 and 8 do not apply to a request that was made before the master's clock was set forward.
//! Rule 7 does not apply either to a request that was made before the master loaded a snapshot.
//!
//! While a majority of a quorum is healthy, a history must also satisfy these rules:
//!
//! 12. *A free lock is granted* to one of several simultaneous tries, unless one of them is told
//!     that the votes stay split.
//! 13. *A held lock is kept*, and its release is in time. All other requests are told that it is
//!     taken.

use core::fmt;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::process::Valid;
use crate::servers::Table;
use crate::world::{Steps, duration};

/// One event.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// The step in which it happened. A step is a millisecond of simulated time.
    pub(crate) step: u64,
    pub(crate) who: String,
    pub(crate) what: What,
}

#[derive(Clone, Debug)]
pub(crate) enum What {
    /// A process received a lease that it had requested in the step `began`. `left` is the time
    /// that remained until the end of the lease.
    Granted { lock: String, fence: u64, began: u64, left: Duration },
    /// The storage was asked to accept a write.
    Write { lock: String, fence: u64, accepted: bool },
    /// A task that was ready for its lease received one that was not fresh.
    Stale { lock: String, fence: u64 },
    /// A lease was lost.
    Lost,
    /// An attempt or a wait ended without a lease, and without an error.
    GaveUp,
    /// A master answered a client's request, or noticed that the client had gone.
    Answered { question: String, answer: String },
    /// A fault or a repair.
    Fault(String),
    /// A remark for people who read the history.
    Note(String),
    /// A violation of a rule.
    Violation(String),
}

/// All events of a run.
#[derive(Clone, Debug)]
pub(crate) struct History {
    pub(crate) steps: Steps,
    entries: Arc<Mutex<Vec<Entry>>>,
    ids: Arc<Mutex<BTreeMap<String, usize>>>,
}

impl History {
    pub(crate) fn new(steps: Steps) -> Self {
        Self { steps, entries: Arc::default(), ids: Arc::default() }
    }

    pub(crate) fn add(&self, who: impl fmt::Display, what: What) {
        let entry = Entry { step: self.steps.count(), who: who.to_string(), what };
        self.entries().push(entry);
    }

    /// Returns a short name for a request's id. The history must not contain the ids themselves,
    /// because some ids come from the system's random numbers, not from the seed. Two runs with the
    /// same seed would then have different histories.
    pub(crate) fn name_of(&self, id: &str) -> String {
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        let next = ids.len() + 1;
        format!("#{}", ids.entry(id.into()).or_insert(next))
    }

    pub(crate) fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Entry { step, who, what } in &*self.entries() {
            writeln!(f, "{:8.3} {who:10} {what}", duration(*step).as_secs_f64())?;
        }
        Ok(())
    }
}

impl fmt::Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Granted { lock, fence, began, left } => {
                let began = duration(*began).as_secs_f64();
                write!(f, "has {lock}, fence {fence}, for {left:?}; asked at {began:.3}")
            }
            Self::Write { lock, fence, accepted: true } => write!(f, "{lock} written by {fence}"),
            Self::Write { lock, fence, accepted: false } => write!(f, "{lock} refused to {fence}"),
            Self::Stale { lock, fence } => write!(f, "gets {lock} with {fence} late"),
            Self::Lost => f.write_str("lost it"),
            Self::GaveUp => f.write_str("gave up"),
            Self::Answered { question, answer } => write!(f, "  {question} -> {answer}"),
            Self::Fault(what) => write!(f, "*** {what}"),
            Self::Note(what) => f.write_str(what),
            Self::Violation(what) => write!(f, "!!! {what}"),
        }
    }
}

/// Returns the first violation, if there is one. Violations that were recorded during the run come
/// before those that only this function finds.
pub(crate) fn first_violation(entries: &[Entry]) -> Option<String> {
    let reported = entries.iter().find_map(|Entry { who, what, .. }| match what {
        What::Violation(what) => Some(format!("{who}: {what}")),
        _ => None,
    });
    reported.or_else(|| fences(entries)).or_else(|| writes(entries))
}

/// Checks the first rule. Events within one step may have happened in any order, so a grant counts
/// as earlier than a request only if its step was earlier.
fn fences(entries: &[Entry]) -> Option<String> {
    let mut grants: BTreeMap<&str, Vec<(u64, u64, u64)>> = BTreeMap::new();
    for Entry { step, what, .. } in entries {
        if let What::Granted { lock, fence, began, .. } = what {
            grants.entry(lock).or_default().push((*fence, *began, *step));
        }
    }
    for (lock, mut grants) in grants {
        grants.sort_unstable();
        for pair in grants.windows(2) {
            if pair[0].0 == pair[1].0 {
                return Some(format!("two grants of {lock} have the fence {}", pair[0].0));
            }
        }
        // The loop begins with the greatest fence. So `earliest` is the step of the earliest grant
        // whose fence is greater than the current fence.
        let mut earliest = u64::MAX;
        for (fence, began, granted) in grants.into_iter().rev() {
            if earliest < began {
                return Some(format!("{lock} was granted with {fence} after a greater fence"));
            }
            earliest = earliest.min(granted);
        }
    }
    None
}

/// Checks the eighth rule. `jumps` are the steps in which the master's clock was set forward.
pub(crate) fn sections(entries: &[Entry], jumps: &[u64]) -> Option<String> {
    let mut greatest: BTreeMap<&str, u64> = BTreeMap::new();
    for Entry { step, what, .. } in entries {
        if let What::Granted { lock, fence, began, .. } = what {
            let greatest = greatest.entry(lock).or_default();
            let is_excused = jumps.iter().any(|jump| (began..=step).contains(&jump));
            if fence < greatest && !is_excused {
                return Some(format!(
                    "a section of {lock} has the fence {fence}, after {greatest}"
                ));
            }
            *greatest = *fence.max(greatest);
        }
    }
    None
}

/// Checks the eleventh rule.
pub(crate) fn successors(entries: &[Entry], table: &Table) -> Option<String> {
    entries.iter().find_map(|entry| match &entry.what {
        What::Stale { lock, fence } if table.has_reserved(lock, *fence) => {
            Some(format!("a stale lease of {lock} was passed on, with the fence {fence}"))
        }
        _ => None,
    })
}

/// Checks the second rule.
fn writes(entries: &[Entry]) -> Option<String> {
    let mut greatest: BTreeMap<&str, u64> = BTreeMap::new();
    for Entry { what, .. } in entries {
        if let What::Write { lock, fence, accepted: true } = what {
            let greatest = greatest.entry(lock).or_default();
            if fence < greatest {
                return Some(format!("{lock} was written by {fence} after {greatest}"));
            }
            *greatest = *fence;
        }
    }
    None
}

/// The result for the third rule, at one instant.
pub(crate) enum Holders {
    /// No lock has two holders.
    One,
    /// A lock has two holders, but the rule allows that, because a clock was set forward.
    Excused,
    Two(String),
}

/// Checks the third rule, for the leases that are valid at one instant. `jumps` are the steps in
/// which a clock was set forward.
pub(crate) fn check_holders(valid: &[Valid], jumps: &[u64]) -> Holders {
    let mut verdict = Holders::One;
    for (at, one) in valid.iter().enumerate() {
        for other in &valid[..at] {
            if one.lock != other.lock {
                continue;
            }
            let began = one.began.min(other.began);
            let granted = one.granted.max(other.granted);
            if jumps.iter().any(|jump| (began..=granted).contains(jump)) {
                verdict = Holders::Excused;
                continue;
            }
            let (fences, lock) = ((one.fence, other.fence), &one.lock);
            return Holders::Two(format!("{lock} has two holders, with the fences {fences:?}"));
        }
    }
    verdict
}
