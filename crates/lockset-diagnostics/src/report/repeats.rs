//! Joins the causes that have the same lines, and keeps those that are news.
//!
//! The lines of a cause are those of its holders. An earlier report delays another hang at its
//! lines, but never hides one that lasts. The delay doubles with each report, so a line that often
//! holds its lock a little too long has few reports.

use core::mem::{self, Discriminant};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::causes::Cause;
use super::wanted::{History, View, obstacles};
use super::{Finding, Report};
use crate::LockId;
use crate::record::Site;

pub(super) struct Repeats {
    limit: Duration,
    lines: HashMap<(Sort, Site), Said>,
    /// The locks of the reported causes and those behind them, each with the start of its trouble.
    hangs: HashSet<(Sort, LockId, Duration)>,
    idle_lines: BTreeSet<Site>,
}

type Sort = Discriminant<Finding>;

/// The reports so far that name a line.
#[derive(Clone, Copy)]
struct Said {
    count: u32,
    latest: Duration,
    /// When a check last found a cause with this line.
    seen: Duration,
}

/// The pause before the first repetition, and the longest delay of another hang.
const PAUSE: Duration = Duration::from_secs(60);
/// The pause doubles this often, to 64 minutes.
const DOUBLINGS: u32 = 6;
/// A line that no check has found for this long is news again.
const MEMORY: Duration = Duration::from_secs(600);

impl Repeats {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, lines: HashMap::new(), hangs: HashSet::new(), idle_lines: BTreeSet::new() }
    }

    pub(super) fn keep_news(
        &mut self,
        causes: Vec<Cause>,
        history: &History,
        now: Duration,
    ) -> Vec<Report> {
        self.lines.retain(|_, said| now - said.seen < MEMORY);
        self.hangs.retain(|(_, lock, since)| history.is_unchanged(*lock, *since));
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
        groups
            .into_iter()
            .filter_map(|(lines, group)| self.keep_if_news(&lines, group, now))
            .collect()
    }

    /// Returns a report for each line that has its first long wait on a `Condvar`.
    pub(super) fn keep_new_idlers(&mut self, view: &View) -> Vec<Report> {
        let mut reports = BTreeMap::new();
        for waiter in &view.idle {
            let line = waiter.request.location;
            if waiter.waited >= self.limit && self.idle_lines.insert(line) {
                reports.insert(line, Report::new(Finding::Idle, self.limit, view.unrecorded));
            }
            reports.entry(line).and_modify(|report| report.idle.push(waiter.clone()));
        }
        reports.into_values().collect()
    }

    fn keep_if_news(
        &mut self,
        lines: &BTreeSet<Site>,
        mut group: Vec<Cause>,
        now: Duration,
    ) -> Option<Report> {
        let sort = sort(&group[0]);
        let hang = |cause: &Cause| (sort, cause.lock, cause.since);
        // The causes that are not reported yet come first.
        group.sort_by_key(|cause| self.hangs.contains(&hang(cause)));
        let is_busy = group[0].report.finding == Finding::Busy;
        let is_new_hang = !is_busy && !self.hangs.contains(&hang(&group[0]));
        let lasted = is_new_hang.then(|| now.saturating_sub(group[0].since));
        let is_news = lines.iter().any(|line| {
            self.lines.get(&(sort, line)).is_none_or(|said| said.is_due(self.limit, lasted, now))
        });
        for line in lines {
            let said =
                self.lines.entry((sort, line)).or_insert(Said { count: 0, latest: now, seen: now });
            said.seen = now;
            if is_news {
                said.count += 1;
                said.latest = now;
            }
        }
        for cause in &group {
            if is_news || self.hangs.contains(&hang(cause)) {
                self.hangs.extend(cause.members.iter().map(|(lock, since)| (sort, *lock, *since)));
            }
        }
        let mut reports = group.into_iter().map(|cause| cause.report);
        let mut first = reports.next().filter(|_| is_news)?;
        for other in reports {
            first.alike.extend(other.cause);
            first.behind.extend(other.behind);
        }
        Some(first)
    }
}

impl Said {
    /// Returns whether the line needs a further report. `lasted` is the age of a new hang there.
    fn is_due(self, limit: Duration, lasted: Option<Duration>, now: Duration) -> bool {
        let pause = PAUSE * (1 << (self.count - 1).min(DOUBLINGS));
        let delay = limit.saturating_mul(2_u32.saturating_pow(self.count)).min(PAUSE);
        now - self.latest >= pause || lasted.is_some_and(|lasted| lasted >= delay)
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

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    /// Returns the seconds at which a line is reported again, if each check finds `lasted`.
    fn reported(seconds: u64, lasted: Option<Duration>) -> Vec<u64> {
        let mut said = Said { count: 1, latest: Duration::ZERO, seen: Duration::ZERO };
        let is_reported = |second: &u64| {
            let now = Duration::from_secs(*second);
            let is_due = said.is_due(LIMIT, lasted, now);
            if is_due {
                said = Said { count: said.count + 1, latest: now, seen: now };
            }
            is_due
        };
        (1..=seconds).filter(is_reported).collect()
    }

    #[test]
    fn a_report_repeats_ever_more_rarely() {
        let minutes = [1, 3, 7, 15, 31, 63, 127, 191];
        assert_eq!(reported(12_000, None), minutes.map(|minute| minute * 60));
    }

    #[test]
    fn a_further_hang_has_to_last_ever_longer_but_at_most_a_minute() {
        assert_eq!(reported(50, Some(LIMIT * 5)), [1, 2]);
        assert_eq!(reported(50, Some(PAUSE)).len(), 50);
    }
}
