//! Decides which differences are more than noise. It compares the locks of one run with each other,
//! and it compares one run with another run.
//!
//! Two locks of one run were measured in the same rounds, so each round gives a ratio of their
//! figures (measured values). A rank test is applied to these ratios. It is not enough that one
//! lock is ahead in most rounds: its lead must also exceed the usual difference between two
//! measurements of the same lock.
//!
//! Two runs may differ in the machine or its load. Such a difference affects rival locks as much as
//! Lockset's locks. To cancel it out, each of Lockset's figures is divided by the median of the
//! rivals' figures in the same round.

use std::fmt::Write;

use crate::entry::{Origin, Primitive, is_called};
use crate::report::{LockReport, Report, Row};
use crate::scenario::{ALONE, Scenario, TABLE};
use crate::stats::{median, rank_sum, signed_rank};

/// What has changed between two runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Changes {
    /// How each figure of Lockset's locks has changed. Only figures that both runs contain are
    /// included.
    pub all: Vec<Change>,
    /// Whether both runs agree which of our locks are faster than their rivals.
    pub agreement: Agreement,
}

impl Changes {
    /// Compares an earlier run with a later one.
    #[must_use]
    pub fn between(earlier: &Report, later: &Report) -> Self {
        let mut all = Vec::new();
        let is_ours =
            |lock: &&LockReport| [Origin::Ours, Origin::Twin, Origin::Stage].contains(&lock.origin);
        for lock in later.locks.iter().filter(is_ours) {
            let Some(before) = earlier.lock(lock.primitive, &lock.name) else { continue };
            for (scenario, metric) in
                TABLE.iter().flat_map(|row| Metric::ALL.map(|metric| (row, metric)))
            {
                all.extend(change((earlier, before), (later, lock), scenario, metric));
            }
        }
        Self { all, agreement: Agreement::between(earlier, later) }
    }

    /// Returns the changes that are more than noise.
    pub fn significant(&self) -> impl Iterator<Item = &Change> {
        self.all.iter().filter(|change| change.is_significant)
    }

    /// Returns the changes as text for a terminal.
    #[must_use]
    pub fn in_words(&self) -> String {
        let mut text = String::from("\nAgainst the baseline\n");
        for change in self.significant() {
            let word = if change.ratio < 1.0 { "WORSE " } else { "better" };
            let Change { lock, scenario, metric, ratio, threshold, .. } = change;
            let _ = writeln!(
                text,
                "  {word} {ratio:>5.2}  {lock}, {scenario}: {metric}  (noise up to {threshold:.2})"
            );
        }
        let (all, changed) = (self.all.len(), self.significant().count());
        let _ = writeln!(text, "  {changed} of {all} figures changed by more than noise.");
        let _ = writeln!(text, "  {}", self.agreement.summary());
        text
    }
}

/// How one figure of one lock has changed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The lock, as `kind/name`.
    pub lock: String,
    /// The scenario, in words.
    pub scenario: String,
    /// Which figure: `rate` or `cpu`.
    pub metric: &'static str,
    /// The new figure as a multiple of the old one, where more is better.
    pub ratio: f64,
    /// The noise as a ratio. A change counts only if `ratio` is above `threshold` or below
    /// `1 / threshold`.
    pub threshold: f64,
    /// Whether the change is more than noise.
    pub is_significant: bool,
}

/// Compares one figure of one lock; returns `None` if either run lacks that figure.
fn change(
    (earlier, before): (&Report, &LockReport),
    (later, after): (&Report, &LockReport),
    scenario: &Scenario,
    metric: Metric,
) -> Option<Change> {
    let (old, new) = (before.row(scenario)?, after.row(scenario)?);
    let old = relative(earlier, before, old, scenario, metric);
    let new = relative(later, after, new, scenario, metric);
    let difference = median(new.iter().copied()) - median(old.iter().copied());
    let noise_of = |report| noise(report, after.primitive, scenario, metric);
    let threshold = noise_of(earlier).max(noise_of(later));
    Some(Change {
        lock: after.id(),
        scenario: scenario.to_string(),
        metric: metric.name(),
        ratio: difference.exp(),
        threshold: threshold.exp(),
        is_significant: rank_sum(&old, &new) < LEVEL && difference.abs() > threshold,
    })
}

/// Returns each round's figure divided by the median of the rivals in that round, as a logarithm.
fn relative(
    report: &Report,
    lock: &LockReport,
    row: &Row,
    scenario: &Scenario,
    metric: Metric,
) -> Vec<f64> {
    let rivals = report.of(lock.primitive).filter(|other| is_rival(other, lock));
    let rivals: Vec<Vec<f64>> =
        rivals.filter_map(|rival| Some(metric.logs(rival.row(scenario)?))).collect();
    let own = metric.logs(row);
    let in_round = |nth: usize| median(rivals.iter().filter_map(|logs| logs.get(nth).copied()));
    own.iter().enumerate().map(|(nth, own)| own - in_round(nth)).collect()
}

/// The significance level for each figure: the greatest accepted probability of reporting a change
/// where there is none.
const LEVEL: f64 = 0.01;

/// Whether two runs agree about our locks and their rivals.
///
/// If a lock is significantly ahead in one run, it must not be behind in the other run, not even
/// slightly.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Agreement {
    /// The comparisons that both runs contain, and that at least one run calls significant.
    pub called: Vec<Called>,
    /// The number of comparisons that both runs contain, significant or not.
    pub compared: usize,
}

impl Agreement {
    /// Compares two runs, in either order.
    #[must_use]
    pub fn between(one: &Report, other: &Report) -> Self {
        let others = comparisons(other);
        let is_same = |a: &Comparison, b: &Comparison| {
            (&a.ours, &a.rival, &a.scenario) == (&b.ours, &b.rival, &b.scenario)
        };
        let in_both = comparisons(one).into_iter().filter_map(|a| {
            let b = others.iter().find(|b| is_same(&a, b))?;
            Some(Called {
                what: format!("{} beside {}, {}", a.ours, a.rival, a.scenario),
                ratios: [a.log_ratio.exp(), b.log_ratio.exp()],
                by: [a.is_significant, b.is_significant],
            })
        });
        let all: Vec<Called> = in_both.collect();
        let compared = all.len();
        let called = all.into_iter().filter(|called| called.by != [false, false]).collect();
        Self { called, compared }
    }

    /// Returns whether, in every significant comparison, the same lock is ahead in both runs.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.reversed().next().is_none()
    }

    /// Returns the comparisons about which the runs disagree.
    pub fn reversed(&self) -> impl Iterator<Item = &Called> {
        self.called.iter().filter(|called| called.is_reversed())
    }

    /// Returns a sentence that says how many comparisons are significant, and in how many of them
    /// the runs disagree.
    #[must_use]
    pub fn summary(&self) -> String {
        let (all, compared) = (self.called.len(), self.compared);
        let both = self.called.iter().filter(|called| called.is_by_both()).count();
        let (one, reversed) = (all - both, self.reversed().count());
        format!(
            "Of {compared} comparisons with rivals, {both} are significant in both runs and {one} \
             in one only; in {reversed} of these, the runs disagree about which lock is faster."
        )
    }

    /// Returns a list of all significant comparisons, as text for a terminal.
    #[must_use]
    pub fn in_words(&self) -> String {
        let by_both = |called: &&Called| called.is_by_both() && !called.is_reversed();
        let by_one = |called: &&Called| !called.is_by_both() && !called.is_reversed();
        let mut text = String::new();
        list(&mut text, "Significant in both", self.called.iter().filter(by_both));
        list(&mut text, "Significant in one only", self.called.iter().filter(by_one));
        list(&mut text, "THE OTHER WAY ROUND", self.reversed());
        text + &self.summary() + "\n"
    }
}

/// One of our locks compared with one rival in one scenario, in two runs. At least one run calls
/// the difference significant.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Called {
    /// The two locks and the scenario.
    pub what: String,
    /// Our rate as a multiple of the rival's, in each run.
    pub ratios: [f64; 2],
    /// Which of the runs call the difference significant.
    pub by: [bool; 2],
}

impl Called {
    /// Returns whether our lock is ahead in one run and behind in the other.
    #[must_use]
    pub fn is_reversed(&self) -> bool {
        self.ratios[0].ln() * self.ratios[1].ln() < 0.0
    }

    /// Returns whether both runs call the difference significant.
    #[must_use]
    pub fn is_by_both(&self) -> bool {
        self.by == [true, true]
    }
}

/// Writes the comparisons with a title, or nothing if there are none.
fn list<'c>(text: &mut String, title: &str, called: impl Iterator<Item = &'c Called>) {
    let mark = |is_significant| if is_significant { '*' } else { ' ' };
    let mut called = called.peekable();
    if called.peek().is_none() {
        return;
    }
    let _ = writeln!(text, "{title} (ours as a multiple of the rival's; *: significant)");
    for Called { what, ratios: [one, other], by: [in_one, in_other] } in called {
        let (in_one, in_other) = (mark(*in_one), mark(*in_other));
        let _ = writeln!(text, "  {one:>8.2}{in_one} {other:>8.2}{in_other}  {what}");
    }
    text.push('\n');
}

/// The lock `ours` compared with the lock `rival`, in one scenario. In a table, `ours` may be any
/// lock, and `rival` is the lock by whose rate the rate of `ours` is divided.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    pub(crate) ours: String,
    pub(crate) rival: String,
    pub(crate) scenario: Scenario,
    /// The median over the rounds of `ln(rate of ours / rate of rival)`.
    pub(crate) log_ratio: f64,
    pub(crate) is_significant: bool,
}

/// Compares the rates of two locks; returns `None` if one of them lacks the scenario.
pub(crate) fn compare(
    report: &Report,
    ours: &LockReport,
    rival: &LockReport,
    scenario: &Scenario,
) -> Option<Comparison> {
    let metric = Metric::Rate;
    let differences = differences(metric, ours.row(scenario)?, rival.row(scenario)?);
    let log_ratio = median(differences.iter().copied());
    let noise = noise(report, ours.primitive, scenario, metric);
    let is_significant = signed_rank(&differences) < level(report) && log_ratio.abs() > noise;
    let (ours, rival) = (ours.id(), rival.id());
    Some(Comparison { ours, rival, scenario: *scenario, log_ratio, is_significant })
}

/// Compares each of our locks with every rival that has the same kind and the same server.
pub(crate) fn comparisons(report: &Report) -> Vec<Comparison> {
    let mut all = Vec::new();
    let of_ours = |lock: &&LockReport| lock.origin == Origin::Ours;
    for ours in report.locks.iter().filter(of_ours) {
        let rivals: Vec<_> =
            report.of(ours.primitive).filter(|lock| is_rival(lock, ours)).collect();
        for scenario in TABLE {
            all.extend(rivals.iter().filter_map(|rival| compare(report, ours, rival, scenario)));
        }
    }
    all
}

/// Compares the locks that Lockset recommends with their rivals. Bare calls are left out.
pub(crate) fn standings(report: &Report) -> Vec<Comparison> {
    let find = |id: &str| report.locks.iter().find(|lock| lock.id() == id);
    let mut all = comparisons(report);
    all.retain(|compared| {
        find(&compared.ours).is_some_and(LockReport::is_recommended)
            && find(&compared.rival).is_some_and(|rival| rival.origin == Origin::Rival)
    });
    all
}

/// Returns whether `lock` is an alternative to `ours`. An alternative uses the same server, and is
/// either a rival lock or a bare operation such as a round trip.
fn is_rival(lock: &LockReport, ours: &LockReport) -> bool {
    [Origin::Rival, Origin::Bare].contains(&lock.origin) && lock.server == ours.server
}

/// The figure that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Metric {
    Rate,
    Cpu,
}

impl Metric {
    const ALL: [Self; 2] = [Self::Rate, Self::Cpu];

    /// Returns the logarithm of each round's figure. The logarithm of the processor time is
    /// negated, so that more is always better.
    fn logs(self, row: &Row) -> Vec<f64> {
        match self {
            Self::Rate => row.rate.iter().map(|rate| rate.max(1e-9).ln()).collect(),
            Self::Cpu => row.cpu_ns.iter().map(|cpu| -cpu.max(1e-3).ln()).collect(),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Rate => "rate",
            Self::Cpu => "cpu",
        }
    }
}

/// Returns the significance level for each comparison: the greatest accepted probability of
/// reporting a difference where there is none. In a quick run, seven rounds that all agree are
/// enough: by chance, that happens in less than 2 % of comparisons. A full run has more rounds, so
/// its level can be lower.
fn level(report: &Report) -> f64 {
    if report.quick { 0.02 } else { 0.005 }
}

/// Differences below 3 percent are ignored. Users would not notice them, and a different code
/// layout in memory is enough to cause them.
const LEAST: f64 = 0.03;

/// Returns the noise as the logarithm of a ratio. The result is at least [`LEAST`]. In at least
/// three of four rounds, two measurements of the same lock differ by no more than the noise.
fn noise(report: &Report, primitive: Primitive, scenario: &Scenario, metric: Metric) -> f64 {
    let twins = report.of(primitive).filter(|lock| lock.origin == Origin::Twin);
    let distances = twins.filter_map(|twin| {
        let lock = report.lock(primitive, twin.name.strip_suffix(" (again)")?)?;
        let mut between = differences(metric, lock.row(scenario)?, twin.row(scenario)?);
        between.iter_mut().for_each(|difference| *difference = difference.abs());
        between.sort_by(f64::total_cmp);
        between.get((between.len() * 3 / 4).min(between.len().saturating_sub(1))).copied()
    });
    distances.fold(LEAST, f64::max)
}

/// Returns, for each round, the difference between the logarithms of the two locks' figures.
/// Whatever slows the machine during a round slows both locks, and hardly changes the difference.
fn differences(metric: Metric, ours: &Row, theirs: &Row) -> Vec<f64> {
    let (ours, theirs) = (metric.logs(ours), metric.logs(theirs));
    ours.iter().zip(&theirs).map(|(ours, theirs)| ours - theirs).collect()
}

/// Returns the base: the lock with which `lock` is compared in the tables. The base has the same
/// kind and the same server. It is the lock that `against` names, or the most common rival if
/// `against` is `None`. If there is no such lock, the base is the first of our locks.
pub(crate) fn base_of<'r>(
    report: &'r Report,
    lock: &LockReport,
    against: Option<&str>,
) -> Option<&'r LockReport> {
    let is_sound = |lock: &&LockReport| lock.fault.is_none();
    let candidates =
        || report.of(lock.primitive).filter(|other| other.server == lock.server).filter(is_sound);
    let named = |name: &str| candidates().find(|other| is_called(&other.name, name));
    let first = |origin| candidates().find(|other| other.origin == origin);
    let base = match against.or(usual(lock.primitive)) {
        Some(name) => named(name),
        None => first(Origin::Rival),
    };
    base.or_else(|| first(Origin::Ours))
}

/// Returns the name of the most common rival for this kind of lock; `None` for leases, which are
/// compared with the first rival on their server.
fn usual(primitive: Primitive) -> Option<&'static str> {
    match primitive {
        Primitive::Mutex | Primitive::RwLock => Some("parking_lot"),
        Primitive::Semaphore | Primitive::AsyncMutex => Some("tokio"),
        Primitive::File => Some("bare flock"),
        Primitive::Lease => None,
    }
}

/// Two units in which the time of an uncontended lock can be expressed: the time to lock and unlock
/// an uncontended mutex, and the time of a bare round trip to the lock's server.
pub(crate) struct Yardsticks {
    mutex_ns: Option<f64>,
    round_trips: Vec<(String, f64)>,
}

impl Yardsticks {
    pub(crate) fn of(report: &Report) -> Self {
        let pair = |lock: &LockReport| lock.row(&ALONE).map(|row| row.time_ns());
        let is_bare = |lock: &&LockReport| lock.origin == Origin::Bare;
        let round_trips = report.of(Primitive::Lease).filter(is_bare);
        let round_trips = round_trips.filter_map(|ping| Some((ping.server.clone()?, pair(ping)?)));
        Self {
            mutex_ns: report.lock(Primitive::Mutex, "Mutex").and_then(pair),
            round_trips: round_trips.collect(),
        }
    }

    /// Returns how many times an uncontended mutex can be locked and unlocked in this time.
    pub(crate) fn mutexes(&self, ns: f64) -> Option<f64> {
        self.mutex_ns.map(|mutex| ns / mutex)
    }

    /// Returns how many round trips to the lock's server fit into this time. If no round trip to
    /// that server was measured, as for a quorum, this method uses another server at the same
    /// distance.
    pub(crate) fn round_trips(&self, lock: &LockReport, ns: f64) -> Option<f64> {
        let server = lock.server.as_deref()?;
        let is_there = |(name, _): &&(String, f64)| distance_of(name) == distance_of(server);
        let exact = self.round_trips.iter().find(|(name, _)| name == server);
        exact.or_else(|| self.round_trips.iter().find(is_there)).map(|(_, trip)| ns / trip)
    }
}

/// Returns the distance that a server's name contains: `1 ms away` for `redis, 1 ms away`.
fn distance_of(name: &str) -> &str {
    name.split_once(", ").map_or("", |(_, way)| way)
}
