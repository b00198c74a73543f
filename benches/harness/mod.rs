//! Hands the locks of `lockset-compare` to criterion. All bench targets share this module.
//!
//! A benchmark's name is `KIND/LOAD/LOCK`, such as `mutex/8 threads/parking_lot`. The locks of one
//! kind under one load are a group, which criterion draws as one plot. A lock that is made for tasks
//! is measured only through its future.
//!
//! The reported time is that of one section: a lock and an unlock.
//!
//! Each sample is one measurement of `lockset-compare`, which runs for a given time instead of a
//! given number of sections. With a given number, the threads of an unfair lock would finish one
//! after the other, without contention, and a spin lock with a queue would take minutes.

#![allow(dead_code, reason = "each bench target uses a part of this module")]

mod report;

use std::fmt;
use std::path::Path;
use std::time::Duration;

use criterion::{AxisScale, Criterion, PlotConfiguration, PlottingBackend, SamplingMode};
use lockset_compare::{ALONE, CROWD, Entry, Group, Origin, Result, Scenario};
use report::Report;
use tempfile::TempDir;

/// The loads under which every kind of lock for threads is measured.
pub(crate) const THREADS: &[Load] = &[Load::Uncontended, Load::Threads(2), Load::Threads(8)];

/// Criterion with the options of the command line, and a folder for lock files and databases.
pub(crate) struct Bench {
    criterion: Criterion,
    dir: TempDir,
    report: Report,
    requirement: Option<Box<dyn FnOnce() -> Result<()>>>,
}

impl Bench {
    /// Takes 12 samples of 20 ms for each lock, unless the command line says otherwise.
    pub(crate) fn new() -> Self {
        Self::with_samples(12, Duration::from_millis(20))
    }

    /// Takes `samples` samples of length `span` for each lock, unless the command line says
    /// otherwise. Call this before the program starts a thread.
    pub(crate) fn with_samples(samples: u32, span: Duration) -> Self {
        let report = Report::new();
        let criterion = Criterion::default()
            .sample_size(samples as usize)
            // Each sample warms its own lock up.
            .warm_up_time(span * 4)
            .measurement_time(span * samples)
            // With the default of 100,000, the statistics take longer than the measurements.
            .nresamples(2_000)
            // Two runs of the same lock differ by several percent.
            .noise_threshold(0.1)
            // `Report` mends the plots of this backend, which every machine has.
            .plotting_backend(PlottingBackend::Plotters)
            .configure_from_args();
        // The system's temporary folder may be in memory, where lock files and databases would be
        // unrealistically fast.
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder in `target`");
        Self { criterion, dir, report, requirement: None }
    }

    /// Runs `check` before the next benchmark that the command line selects, and ends the program
    /// with its error.
    pub(crate) fn require(&mut self, check: impl FnOnce() -> Result<()> + 'static) {
        self.requirement = Some(Box::new(check));
    }

    /// Measures the locks side by side, in one group for each load. Leaves out the locks that do
    /// not support a load. A logarithmic `axis` suits locks that differ by more than ten times.
    pub(crate) fn compare(&mut self, kind: &str, locks: &[Entry], loads: &[Load], axis: AxisScale) {
        for load in loads {
            let mut group = self.criterion.benchmark_group(format!("{kind}/{load}"));
            group.plot_config(PlotConfiguration::default().summary_scale(axis));
            group.sampling_mode(SamplingMode::Flat);
            for (name, lock) in named(locks, &load.scenario()) {
                group.bench_function(name, |bencher| {
                    if let Some(check) = self.requirement.take() {
                        check().unwrap_or_else(|error| fail(&error));
                    }
                    // Criterion divides the result by `iterations`, and so reports one section.
                    bencher.iter_custom(|iterations| {
                        let span = ITERATION.mul_f64(iterations as f64).max(SHORTEST);
                        let seconds = seconds_per_section(lock, *load, self.dir.path(), span);
                        Duration::from_secs_f64(seconds * iterations as f64)
                    });
                });
            }
            group.finish();
        }
    }

    /// Like [`compare`](Self::compare), but gives the stages of a ladder groups of their own. There
    /// they stand beside the locks with the ids `beside`. The slowest stages would leave no room
    /// for the differences between the other locks.
    pub(crate) fn compare_with_ladder(&mut self, kind: &str, locks: &[Entry], beside: &[&str]) {
        let (mut stages, others): (Vec<_>, Vec<_>) =
            locks.iter().cloned().partition(|lock| lock.origin() == Origin::Stage);
        self.compare(kind, &others, THREADS, AxisScale::Logarithmic);
        stages.extend(others.into_iter().filter(|lock| beside.contains(&lock.id().as_str())));
        self.compare(&format!("{kind}-ladder"), &stages, THREADS, AxisScale::Logarithmic);
    }

    /// Writes the index of the report, and prints where it is.
    pub(crate) fn finish(self) {
        self.criterion.final_summary();
        self.report.finish();
    }
}

/// How a lock is used. Under contention, each section takes 50 ns, and so does the work between two
/// sections. The measured time is then that of the whole run, divided by the sections of all
/// contenders.
#[derive(Clone, Copy)]
pub(crate) enum Load {
    /// One thread locks and unlocks.
    Uncontended,
    /// One thread locks and unlocks as a reader.
    Reading,
    /// One task acquires and releases a permit.
    Awaited,
    /// This many threads compete.
    Threads(u32),
    /// This many threads read, and none writes.
    Readers(u32),
    /// This many threads compete, and one section in ten writes.
    MostlyRead(u32),
    /// Eight threads compete for this many permits.
    Permits(u32),
    /// This many tasks of one thread compete. Each task yields once while it holds the lock.
    Tasks(u32),
    /// The same on a runtime with four threads.
    Spawned(u32),
}

impl Load {
    fn scenario(self) -> Scenario {
        let (mut scenario, group) = match self {
            Self::Uncontended => (ALONE, Group::Uncontended),
            Self::Reading => (ALONE, Group::Reading),
            Self::Threads(_) | Self::Permits(_) => (CROWD, Group::Contended),
            Self::Readers(_) | Self::MostlyRead(_) => (CROWD, Group::Mixed),
            Self::Awaited => (ALONE, Group::Awaited),
            Self::Tasks(_) | Self::Spawned(_) => (ALONE, Group::Tasks),
        };
        scenario.group = group;
        match self {
            Self::Uncontended | Self::Reading | Self::Awaited => {}
            Self::Spawned(count) => {
                scenario.threads = count;
                scenario.workers = 4;
            }
            Self::Threads(count) | Self::Tasks(count) => scenario.threads = count,
            Self::Permits(count) => scenario.permits = count,
            Self::Readers(count) => {
                scenario.threads = count;
                scenario.writers = 0;
            }
            Self::MostlyRead(count) => {
                scenario.threads = count;
                scenario.writers = 10;
            }
        }
        scenario
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uncontended => f.write_str("uncontended"),
            Self::Reading => f.write_str("uncontended reader"),
            Self::Threads(count) => write!(f, "{count} threads"),
            Self::Readers(count) => write!(f, "{count} threads, only readers"),
            Self::MostlyRead(count) => write!(f, "{count} threads, 1 write in 10"),
            Self::Permits(count) => write!(f, "8 threads, {count} permits"),
            Self::Tasks(count) => write!(f, "{count} tasks"),
            Self::Spawned(count) => write!(f, "{count} tasks on 4 threads"),
            Self::Awaited => f.write_str("uncontended, awaited"),
        }
    }
}

/// Returns the locks that are made for a scenario, with their names in the report. Criterion sorts a
/// plot by name, so the names keep Lockset's locks together, and the stages of a ladder in their
/// order.
fn named<'e>(locks: &'e [Entry], scenario: &Scenario) -> impl Iterator<Item = (String, &'e Entry)> {
    let mut stage = 0;
    locks.iter().filter_map(move |lock| {
        let id = lock.id();
        let (_, name) = id.split_once('/').expect("an id has a kind and a name");
        let name = match lock.origin() {
            // A twin shows the noise of a measurement, which criterion estimates by itself.
            Origin::Twin => return None,
            Origin::Ours => format!("Lockset {name}"),
            Origin::Stage => {
                stage += 1;
                format!("Stage {stage:02} {name}")
            }
            _ => name.to_owned(),
        };
        (lock.supports(scenario) && !lock.blocks_in(scenario)).then_some((name, lock))
    })
}

/// The time for which a lock is measured, for each iteration that criterion asks for.
const ITERATION: Duration = Duration::from_millis(1);
/// In a shorter measurement, some threads would hardly run.
const SHORTEST: Duration = Duration::from_millis(10);

/// Measures a new lock for `span`, and returns the time for one section.
fn seconds_per_section(lock: &Entry, load: Load, dir: &Path, span: Duration) -> f64 {
    let name = format!("lockset-bench-{:016x}", fastrand::u64(..));
    let outcome = lock.run_for(&load.scenario(), dir, name, span).expect("a supported load");
    let sample = outcome.unwrap_or_else(|fault| fail(&format!("{}, {load}: {fault}", lock.id())));
    1.0 / sample.rate()
}

/// Ends the program with one line. It unwinds, so that the temporary folder is removed.
pub(crate) fn fail(error: &dyn fmt::Display) -> ! {
    eprintln!("\nerror: {error}");
    std::panic::resume_unwind(Box::new(()))
}
