//! Joins the causes that have the same lines, and keeps those that are news.
//!
//! The lines of a cause are those of its holders. A cause is news if one of its lines is due, or if
//! it has a wait that has lasted, and that no report has named during the same hang. `lines.rs` has
//! the times for both.

use core::mem::{self, Discriminant};
use core::time::Duration;
use std::collections::{BTreeSet, HashMap};

use super::callers::{Caller, Lookups};
use super::causes::Cause;
use super::lines::{Line, Role, Wait};
use super::wanted::{History, obstacles};
use super::{Finding, Report};
use crate::LockId;
use crate::record::Site;

pub(super) struct Repeats {
    limit: Duration,
    lines: HashMap<(Sort, Site), Line>,
    /// The callers that have waited during each present hang.
    hangs: HashMap<Hang, HashMap<Caller, Waiting>>,
}

type Sort = Discriminant<Finding>;

/// The time during which the same holders keep the waiters of a lock out.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Hang {
    sort: Sort,
    role: Role,
    lock: LockId,
    since: Duration,
}

/// The waits of one caller during a hang. They count as one wait, even if each gives up early.
#[derive(Clone, Copy)]
enum Waiting {
    Since(Duration),
    Reported,
}

/// A wait that no report has named yet.
struct Unreported {
    hang: Hang,
    caller: Caller,
    lasted: Duration,
}

/// A line that no check has found for this long is news again.
const MEMORY: Duration = Duration::from_secs(600);

impl Repeats {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, lines: HashMap::new(), hangs: HashMap::new() }
    }

    pub(super) fn keep_news(
        &mut self,
        causes: Vec<Cause>,
        history: &History,
        now: Duration,
    ) -> Vec<Report> {
        self.lines.retain(|_, line| now - line.seen < MEMORY);
        self.hangs.retain(|hang, _| history.is_unchanged(hang.lock, hang.since));
        let mut groups: Vec<(BTreeSet<Site>, Vec<Cause>)> = Vec::new();
        for cause in causes {
            let lines = lines_of(&cause.report);
            let is_alike =
                |group: &&mut (_, Vec<_>)| group.0 == lines && sort(&group.1[0]) == sort(&cause);
            match groups.iter_mut().find(is_alike) {
                Some((_, group)) => group.push(cause),
                None => groups.push((lines, vec![cause])),
            }
        }
        let mut lookups = Lookups::new();
        groups
            .into_iter()
            .filter_map(|(lines, group)| self.keep_if_news(&lines, group, &mut lookups, now))
            .collect()
    }

    fn keep_if_news(
        &mut self,
        lines: &BTreeSet<Site>,
        group: Vec<Cause>,
        lookups: &mut Lookups,
        now: Duration,
    ) -> Option<Report> {
        let sort = sort(&group[0]);
        let mut is_due = false;
        for site in lines {
            let line = self.lines.entry((sort, *site)).or_insert_with(|| Line::new(now));
            line.seen = now;
            is_due |= line.is_due(now);
        }
        let mut unreported = Vec::new();
        let mut news = Vec::new();
        let mut others = Vec::new();
        for cause in group {
            let waits = self.unreported_waits(&cause, lookups);
            if waits.iter().any(|wait| self.has_lasted(wait, lines)) {
                news.push(cause.report);
            } else {
                others.push(cause.report);
            }
            unreported.extend(waits);
        }
        if news.is_empty() && !is_due {
            return None;
        }
        self.count_report(sort, lines, &unreported, now);
        news.into_iter().chain(others).reduce(|mut first, other| {
            first.alike.extend(other.cause);
            first.behind.extend(other.behind);
            first
        })
    }

    /// Remembers the waits of `cause`, and returns those that no report has named.
    fn unreported_waits(&mut self, cause: &Cause, lookups: &mut Lookups) -> Vec<Unreported> {
        let causes = cause.report.cause.iter().map(|lock| (Role::Cause, lock));
        let behind = cause.report.behind.iter().map(|lock| (Role::Behind, lock));
        let mut unreported = Vec::new();
        for (role, lock) in causes.chain(behind) {
            let Some(&since) = cause.members.get(&lock.id) else { continue };
            let hang = Hang { sort: sort(cause), role, lock: lock.id, since };
            let callers = self.hangs.entry(hang).or_default();
            // The first waiters stand for those that have given up since the hang began.
            let is_new_hang = callers.is_empty();
            for waiter in &lock.waiters {
                let Some(caller) = lookups.caller_of(waiter) else { continue };
                let began =
                    if is_new_hang { since } else { since.max(Duration::from_nanos(waiter.since)) };
                if let Waiting::Since(began) =
                    *callers.entry(caller).or_insert(Waiting::Since(began))
                {
                    let lasted = cause.found.saturating_sub(began);
                    unreported.push(Unreported { hang, caller, lasted });
                }
            }
        }
        unreported
    }

    /// Returns whether `wait` has lasted for the delay of each of `lines`.
    fn has_lasted(&self, wait: &Unreported, lines: &BTreeSet<Site>) -> bool {
        let mut lines = lines.iter().map(|site| &self.lines[&(wait.hang.sort, *site)]);
        lines.all(|line| wait.lasted >= line.delay(wait.to_wait(), self.limit))
    }

    fn count_report(
        &mut self,
        sort: Sort,
        lines: &BTreeSet<Site>,
        named: &[Unreported],
        now: Duration,
    ) {
        for wait in named {
            self.hangs.entry(wait.hang).or_default().insert(wait.caller, Waiting::Reported);
        }
        let waits: Vec<_> = named.iter().map(Unreported::to_wait).collect();
        for site in lines {
            self.lines.entry((sort, *site)).and_modify(|line| line.count_report(&waits, now));
        }
    }
}

impl Unreported {
    fn to_wait(&self) -> Wait {
        Wait { role: self.hang.role, caller: self.caller, lock: self.hang.lock }
    }
}

fn sort(cause: &Cause) -> Sort {
    mem::discriminant(&cause.report.finding)
}

/// Returns the lines of the holders, or those of the waiters if no holder is on record.
fn lines_of(report: &Report) -> BTreeSet<Site> {
    let holders = report.cause.iter().flat_map(obstacles);
    let lines: BTreeSet<_> = holders.map(|holder| holder.request.location).collect();
    if !lines.is_empty() {
        return lines;
    }
    report.cause.iter().flat_map(|lock| &lock.waiters).map(|it| it.request.location).collect()
}
