//! The results of a benchmark run: its figures, the samples behind them, and a description of the
//! machine.

use std::path::Path;
use std::time::Duration;
use std::{fmt, fs, thread};

use serde::{Deserialize, Serialize};

use crate::Result;
use crate::entry::{Entry, Origin, Primitive};
use crate::scenario::{Scenario, TABLE};
use crate::stats::{Histogram, median};
use crate::text::time;

/// All measurements of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    format: u32,
    /// Whether it was a quick run, which has fewer rounds and scenarios than a full one.
    pub(crate) quick: bool,
    /// The seed of everything random, such as the order of the measurements.
    pub(crate) seed: u64,
    /// How often each lock was measured in each scenario. In the built-in scenarios, a lease on a
    /// server takes part only in every second round.
    pub rounds: u32,
    /// How long the run took.
    pub seconds: f64,
    /// The machine, and what the program was built with.
    pub machine: Machine,
    /// The locks.
    pub locks: Vec<LockReport>,
    /// The user's workloads. Empty if the run measured the table of scenarios.
    #[serde(default)]
    pub(crate) workloads: Vec<Scenario>,
    /// The figures of a fixed lock, which show how fast the machine was. Files of versions before
    /// 0.1.3 have none.
    #[serde(default)]
    pub(crate) control: Option<LockReport>,
    /// The median number of other threads that ran between two rounds, or 0 if that is unknown.
    /// Files of versions before 0.1.4 have none.
    #[serde(default)]
    pub(crate) other_load: Option<f64>,
}

/// The version of the file format. Other versions are rejected.
const FORMAT: u32 = 1;

impl Report {
    /// Returns a report without rounds.
    pub(crate) fn new(entries: &[Entry], workloads: Vec<Scenario>) -> Self {
        Self {
            format: FORMAT,
            quick: true,
            seed: 0,
            rounds: 0,
            seconds: 0.0,
            machine: Machine::this(),
            locks: entries.iter().map(LockReport::new).collect(),
            workloads,
            control: Some(LockReport::new(&crate::mutexes::control())),
            other_load: None,
        }
    }

    /// Loads the figures of an earlier run.
    ///
    /// # Errors
    ///
    /// If the file cannot be read, or does not contain figures in the format of this version.
    pub fn load(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path)
            .map_err(|error| format!("cannot read the figures {}: {error}", path.display()))?;
        let mut report: Self = serde_json::from_str(&text).map_err(|error| {
            format!(
                "{} has no figures of a run: {error}; expected the JSON of `lockset compare`, \
                 without a byte order mark",
                path.display()
            )
        })?;
        if report.format != FORMAT {
            let (path, is) = (path.display(), report.format);
            return Err(format!("{path} has format {is}, and this program reads {FORMAT}").into());
        }
        report.locks.iter_mut().for_each(LockReport::update_names);
        Ok(report)
    }

    /// Returns the locks of one kind.
    pub fn of(&self, primitive: Primitive) -> impl Iterator<Item = &LockReport> {
        self.locks.iter().filter(move |lock| lock.primitive == primitive)
    }

    /// Returns the scenarios that have figures. Similar scenarios follow each other.
    #[must_use]
    pub fn scenarios(&self) -> Vec<Scenario> {
        let mut all = if self.workloads.is_empty() { TABLE } else { &self.workloads }.to_vec();
        all.retain(|scenario| self.locks.iter().any(|lock| lock.row(scenario).is_some()));
        all.sort_by_key(|it| {
            let group = (!it.group.is_throughput(), it.group.is_race(), it.group as u8);
            (group, it.busy, it.workers, it.permits, it.writers, it.section, it.think, it.threads)
        });
        all
    }

    pub(crate) fn lock(&self, primitive: Primitive, name: &str) -> Option<&LockReport> {
        self.of(primitive).find(|lock| lock.name == name)
    }

    /// Returns the kinds that were compared.
    pub(crate) fn primitives(&self) -> impl Iterator<Item = Primitive> {
        Primitive::SHOWN.into_iter().filter(|primitive| self.of(*primitive).next().is_some())
    }
}

/// What was measured about one lock.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LockReport {
    /// The lock's kind.
    pub primitive: Primitive,
    /// Its name, which is unique among the locks of its kind.
    pub name: String,
    /// Where the lock comes from.
    pub origin: Origin,
    /// The name of the server that keeps the lock, such as `redis, 2 ms round trip`.
    pub server: Option<String>,
    /// The lock's fault, if it has one. A lock with a fault has no rows, since its speed is
    /// irrelevant.
    pub fault: Option<Fault>,
    /// The figures, with one row for each scenario in which the lock was measured.
    pub rows: Vec<Row>,
    /// Whether the lock was declared to serve its waiters in order.
    #[serde(default)]
    pub(crate) is_ordered: bool,
    /// Whether the lock is made for tasks, although threads can block on it.
    #[serde(default)]
    pub(crate) is_for_tasks: bool,
}

impl LockReport {
    fn new(entry: &Entry) -> Self {
        Self {
            primitive: entry.primitive,
            name: entry.name.clone(),
            origin: entry.origin,
            server: entry.server.as_ref().map(|server| server.name.clone()),
            fault: None,
            rows: Vec::new(),
            is_ordered: entry.is_ordered,
            is_for_tasks: entry.is_for_tasks,
        }
    }

    pub(crate) fn id(&self) -> String {
        format!("{}/{}", self.primitive, self.name)
    }

    /// Replaces the names under which releases before 0.2.0 store some of Lockset's locks, and the
    /// distant servers of its benchmark.
    fn update_names(&mut self) {
        let rename_server = |name: &str| name.replace(", 1 ms away", ", 2 ms round trip");
        self.server = self.server.as_deref().map(rename_server);
        self.name = match (self.origin, self.primitive, self.name.as_str()) {
            (Origin::Ours, Primitive::Mutex, "Fifo") => "FairMutex".into(),
            (Origin::Ours, Primitive::Mutex, "Barging") => "MutexWith<Barging>".into(),
            (Origin::Ours, Primitive::Mutex, "Asymmetric") => "MutexWith<Asymmetric>".into(),
            (Origin::Ours, Primitive::Semaphore, "Barging") => "UnfairSemaphore".into(),
            (_, _, name) if self.server.is_some() => rename_server(name),
            _ => return,
        };
    }

    /// Returns whether the lock is made for tasks, and this scenario blocks threads on it.
    pub(crate) fn blocks_in(&self, scenario: &Scenario) -> bool {
        self.is_for_tasks && !scenario.group.is_async()
    }

    /// Returns the lock's name without that of its server, and says if threads block on it.
    pub(crate) fn label(&self, scenario: &Scenario) -> String {
        let server = format!(", {}", self.server.as_deref().unwrap_or("sqlite"));
        let name = self.name.strip_suffix(&server).unwrap_or(&self.name);
        format!("{name}{}", if self.blocks_in(scenario) { " (blocking)" } else { "" })
    }

    /// Like [`label`](Self::label), for a place where brackets mean an interval.
    pub(crate) fn plain_label(&self, scenario: &Scenario) -> String {
        let label = self.label(scenario);
        let label = label.replace(" (python)", " for Python").replace(" (node)", " for Node.js");
        label.replace(" (blocking)", ", blocking")
    }

    /// Returns the lock's name for a list that has all kinds of lock.
    pub(crate) fn title(&self) -> String {
        match (self.origin, self.primitive) {
            (Origin::Ours, Primitive::Lease) => format!("lease: {}", self.name),
            _ => self.name.clone(),
        }
    }

    /// Adds an outcome, unless the lock has a fault.
    pub(crate) fn add(&mut self, scenario: &str, outcome: Outcome) {
        if self.fault.is_some() {
            return;
        }
        match outcome {
            Ok(sample) => self.row_mut(scenario).add(&sample),
            Err(fault) => {
                self.rows.clear();
                self.fault = Some(fault);
            }
        }
    }

    /// Returns the lock's figures in a scenario; `None` if it was not measured there.
    #[must_use]
    pub fn row(&self, scenario: &Scenario) -> Option<&Row> {
        let name = scenario.to_string();
        self.rows.iter().find(|row| row.scenario == name)
    }

    fn row_mut(&mut self, scenario: &str) -> &mut Row {
        let found = self.rows.iter().position(|row| row.scenario == scenario);
        let at = found.unwrap_or_else(|| {
            self.rows.push(Row::new(scenario));
            self.rows.len() - 1
        });
        &mut self.rows[at]
    }
}

/// The figures of a lock in one scenario. Each list has one figure per round.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Row {
    /// The scenario's name.
    pub scenario: String,
    /// Operations per second.
    pub rate: Vec<f64>,
    /// The processor time for an operation, in nanoseconds.
    pub cpu_ns: Vec<f64>,
    /// Jain's fairness index: 1 if all contenders locked equally often.
    pub jain: Vec<f64>,
    /// The 99th percentile of the waits, in nanoseconds.
    pub(crate) p99_ns: Vec<u64>,
    /// The longest wait, in nanoseconds.
    pub longest_ns: Vec<u64>,
    /// The waits of all rounds, in nanoseconds.
    pub waits: Histogram,
    /// In how many rounds the end of the race cut the longest wait short.
    #[serde(default)]
    cut_waits: usize,
}

impl Row {
    fn new(scenario: &str) -> Self {
        let (rate, cpu_ns, jain) = (Vec::new(), Vec::new(), Vec::new());
        let (p99_ns, longest_ns, waits) = (Vec::new(), Vec::new(), Histogram::new());
        Self {
            scenario: scenario.to_owned(),
            rate,
            cpu_ns,
            jain,
            p99_ns,
            longest_ns,
            waits,
            cut_waits: 0,
        }
    }

    fn add(&mut self, sample: &Sample) {
        self.rate.push(rounded(sample.rate()));
        self.cpu_ns.push(rounded(sample.cpu_ns()));
        self.jain.push(rounded(sample.jain));
        self.p99_ns.push(sample.waits.quantile(0.99));
        self.longest_ns.push(sample.waits.longest());
        self.waits.merge(&sample.waits);
        self.cut_waits += usize::from(sample.is_wait_cut);
    }

    /// Returns the time per operation in the median round, in nanoseconds.
    #[must_use]
    pub fn time_ns(&self) -> f64 {
        1e9 / self.median_rate()
    }

    pub(crate) fn median_rate(&self) -> f64 {
        median(self.rate.iter().copied())
    }

    pub(crate) fn cpu(&self) -> f64 {
        median(self.cpu_ns.iter().copied())
    }

    pub(crate) fn fairness(&self) -> f64 {
        median(self.jain.iter().copied())
    }

    /// Returns the median of the rounds' longest waits. Their maximum would show only one unlucky
    /// moment.
    pub(crate) fn median_longest_ns(&self) -> f64 {
        median(self.longest_ns.iter().map(|ns| *ns as f64))
    }

    /// Returns whether a thread waited until the end in at least half of the rounds. The longest
    /// wait is then only a lower bound.
    pub(crate) fn is_longest_cut(&self) -> bool {
        2 * self.cut_waits >= self.longest_ns.len()
    }

    /// Formats the median of the rounds' longest waits. The text is empty if no wait was timed.
    pub(crate) fn longest(&self) -> String {
        match self.median_longest_ns() {
            0.0 => String::new(),
            ns if self.is_longest_cut() => format!("≥ {}", time(ns)),
            ns => time(ns),
        }
    }
}

/// Rounds to five significant digits. More digits would be noise, and would enlarge the file.
fn rounded(figure: f64) -> f64 {
    format!("{figure:.4e}").parse().unwrap_or(figure)
}

/// One measurement.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Sample {
    /// The number of operations. Depending on the scenario, an operation is a critical section, a
    /// hand-over of the lock, or a wait that times out.
    pub operations: u64,
    /// How long all operations took together. For hand-overs, this leaves out the time for which
    /// the holder keeps the lock. For waits with a deadline, it is only the time after the
    /// deadline.
    ///
    /// For hand-overs and for measurements without contention, the value is computed: it is the
    /// median time of an operation multiplied by the number of operations. The median keeps
    /// interruptions by other programs out of the result.
    pub seconds: f64,
    /// The processor time that this process used meanwhile, on all processors.
    pub(crate) cpu_seconds: f64,
    /// Jain's index of the contenders' shares: 1 if all are equal. It is also 1 in scenarios that
    /// do not count the operations of each contender.
    pub jain: f64,
    /// How long operations had to wait, in nanoseconds: for the lock, for the hand-over, or beyond
    /// their deadline. Empty if waits are not timed.
    pub waits: Histogram,
    /// Whether the longest wait outlasted the count, so that the end of the race may have ended it.
    #[serde(default)]
    pub(crate) is_wait_cut: bool,
}

impl Sample {
    /// Creates a sample without waits.
    pub(crate) fn plain(operations: u64, elapsed: Duration, cpu: Duration) -> Self {
        Self {
            operations,
            seconds: elapsed.as_secs_f64(),
            cpu_seconds: cpu.as_secs_f64(),
            jain: 1.0,
            waits: Histogram::new(),
            is_wait_cut: false,
        }
    }

    /// Takes the waits from a race that has timed them.
    pub(crate) fn with_waits_of(self, timed: Self) -> Self {
        let is_wait_cut = timed.waits.longest() as f64 / 1e9 > timed.seconds;
        Self { waits: timed.waits, is_wait_cut, ..self }
    }

    /// Returns the operations per second.
    #[must_use]
    pub fn rate(&self) -> f64 {
        self.operations as f64 / self.seconds.max(1e-12)
    }

    /// Returns the processor time for an operation, in nanoseconds.
    #[must_use]
    pub fn cpu_ns(&self) -> f64 {
        self.cpu_seconds * 1e9 / self.operations.max(1) as f64
    }
}

/// The result of a measurement.
pub type Outcome = std::result::Result<Sample, Fault>;

/// Why there is no usable figure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Fault {
    /// The lock breaks a promise of its kind, such as mutual exclusion.
    Broken(String),
    /// The measurement did not end in time.
    Stuck(String),
    /// The lock could not be used: for example, a server is unreachable, or a file cannot be
    /// opened.
    Failed(String),
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken(why) => write!(f, "broken: {why}"),
            Self::Stuck(why) => write!(f, "stuck: {why}"),
            Self::Failed(why) => write!(f, "failed: {why}"),
        }
    }
}

impl std::error::Error for Fault {}

/// The machine, and what the program was built with.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Machine {
    /// The processor's model, or its architecture if the model is unknown.
    pub(crate) processor: String,
    /// How many threads can run at once.
    pub processors: usize,
    /// The operating system, and on Linux the version of the kernel.
    pub(crate) kernel: String,
    /// The load before the run: the number of threads that ran, were ready to run or waited for a
    /// disk, averaged over a minute. The value is 0 if the load is unknown.
    pub load: f64,
    /// The compiler and its version.
    pub rustc: String,
    /// Whether the program was built without debug assertions, as optimised builds are by default.
    /// The figures of other builds are meaningless.
    pub(crate) is_optimised: bool,
    /// The libraries that the program uses, with their versions. Most of the libraries provide
    /// locks that are compared with Lockset's locks.
    pub(crate) versions: Vec<String>,
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} processors ({}, {})", self.processors, self.processor, self.kernel)
    }
}

impl Machine {
    /// Describes the machine that runs this program.
    #[must_use]
    pub fn this() -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let cpu = read("/proc/cpuinfo");
        let model = cpu.lines().find_map(|line| line.strip_prefix("model name"));
        let version = read("/proc/sys/kernel/osrelease");
        let versions = env!("LOCKSET_COMPARE_VERSIONS");
        Self {
            processor: model
                .map_or(std::env::consts::ARCH, |line| line.trim_matches([' ', '\t', ':']))
                .to_owned(),
            processors: thread::available_parallelism().map_or(1, usize::from),
            kernel: format!("{} {}", std::env::consts::OS, version.trim()),
            load: read("/proc/loadavg")
                .split(' ')
                .next()
                .and_then(|n| n.parse().ok())
                .unwrap_or(0.0),
            rustc: env!("LOCKSET_COMPARE_RUSTC").to_owned(),
            is_optimised: !cfg!(debug_assertions),
            versions: versions.split(',').filter(|v| !v.is_empty()).map(Into::into).collect(),
        }
    }
}
