//! Keeps the long waits on a `Condvar` that are news.
//!
//! A caller's first long wait is news. A later wait of the same caller has to last twice as long for
//! each report so far. So workers that are often idle have few reports, but a wait that never ends
//! always gets one.

use core::time::Duration;
use std::collections::{BTreeMap, HashMap};

use super::callers::Caller;
use super::wanted::View;
use super::{Finding, Report, doubled};
use crate::Waiter;

pub(super) struct Idlers {
    limit: Duration,
    reported: HashMap<Caller, Reported>,
}

/// The reports of one caller.
#[derive(Default)]
struct Reported {
    count: usize,
    /// They have named the waits that began before this time, a value like [`Waiter::since`].
    until: u64,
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
            let reported = self.reported.entry(*caller).or_default();
            // A wait that is still short gets a report of its own if it becomes long.
            let is_new = |it: &&Waiter| {
                it.waited >= self.limit && it.since >= reported.until && Caller::of(it) == *caller
            };
            report.idle = view.idle.iter().filter(is_new).cloned().collect();
            reported.count += 1;
            reported.until =
                report.idle.iter().map(|it| it.since + 1).fold(reported.until, u64::max);
        }
        reports.into_values().collect()
    }

    fn is_news(&self, waiter: &Waiter) -> bool {
        // A short wait needs no lookup of its stack.
        waiter.waited >= self.limit
            && self.reported.get(&Caller::of(waiter)).is_none_or(|reported| {
                waiter.since >= reported.until
                    && waiter.waited >= doubled(self.limit, reported.count)
            })
    }
}

#[cfg(test)]
mod tests {
    use core::panic::Location;

    use super::*;
    use crate::{Mode, Request, Thread};

    /// Returns what a check finds at the second `now`. All waits have the same caller, and have
    /// begun at the seconds `began`.
    fn view(now: u64, began: &[u64]) -> View {
        let location = Location::caller();
        let waiter = |&since: &u64| {
            let thread = Thread { number: since, name: None };
            let request =
                Request { location, thread, task: None, mode: Mode::Exclusive, permits: None };
            let waited = Duration::from_secs(now - since);
            Waiter { request, waited, has_given_up: false, since, stack: None }
        };
        View {
            now: Duration::from_secs(now),
            locks: BTreeMap::new(),
            deadlocks: Vec::new(),
            idle: began.iter().map(waiter).collect(),
            unrecorded: 0,
        }
    }

    #[test]
    fn a_wait_that_begins_just_before_the_report_of_another_gets_its_own() {
        let mut idlers = Idlers::new(Duration::from_secs(10));
        let mut reported = |view: View| -> Vec<u64> {
            let reports = idlers.keep_news(&view);
            reports.iter().flat_map(|report| &report.idle).map(|it| it.since).collect()
        };
        assert_eq!(reported(view(10, &[0, 9])), [0]);
        assert_eq!(reported(view(28, &[9])), []);
        assert_eq!(reported(view(29, &[9])), [9]);
        assert_eq!(reported(view(1000, &[9])), []);
    }
}
