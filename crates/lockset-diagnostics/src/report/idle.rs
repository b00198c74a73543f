//! Keeps the long waits on a `Condvar` that are news.
//!
//! Each caller has one report. If it later waits with another mutex, that wait has a report too,
//! but has to last twice as long for each mutex that was reported before. So workers that have a
//! mutex each do not have a report each.

use core::time::Duration;
use std::collections::{BTreeMap, HashMap, HashSet};

use super::callers::Caller;
use super::wanted::View;
use super::{Finding, Report, doubled};
use crate::{LockId, Waiter};

pub(super) struct Idlers {
    limit: Duration,
    /// The mutexes of each caller's reported waits.
    reported: HashMap<Caller, HashSet<LockId>>,
}

impl Idlers {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, reported: HashMap::new() }
    }

    /// Returns a report for each caller that has news.
    pub(super) fn keep_news(&mut self, view: &View) -> Vec<Report> {
        let mut reports = BTreeMap::new();
        for waiter in view.idle.iter().filter(|waiter| self.is_news(waiter)) {
            let report = Report::new(Finding::Idle, self.limit, view.unrecorded);
            reports.insert(Caller::of(waiter), report);
        }
        for (caller, report) in &mut reports {
            let mutexes = self.reported.entry(*caller).or_default();
            let is_new = |it: &&Waiter| !mutexes.contains(&it.lock) && Caller::of(it) == *caller;
            report.idle = view.idle.iter().filter(is_new).cloned().collect();
            mutexes.extend(report.idle.iter().map(|waiter| waiter.lock));
        }
        reports.into_values().collect()
    }

    fn is_news(&self, waiter: &Waiter) -> bool {
        // A short wait needs no lookup of its stack.
        waiter.waited >= self.limit
            && self.reported.get(&Caller::of(waiter)).is_none_or(|mutexes| {
                !mutexes.contains(&waiter.lock)
                    && waiter.waited >= doubled(self.limit, mutexes.len())
            })
    }
}
