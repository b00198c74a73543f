//! Hands locks to criterion.
//!
//! A benchmark's name is `KIND/LOAD/LOCK`, such as `mutex/8 threads/parking_lot`. The locks of one
//! kind under one load are a group, which criterion draws as one plot. A lock that is made for
//! tasks is measured only through its future.
//!
//! The reported time is that of one section: a lock and an unlock.
//!
//! Each sample is one measurement of this crate, which runs for a given time instead of a given
//! number of sections. With a given number, the threads of an unfair lock would finish one after
//! the other, without contention, and a spin lock with a queue would take minutes.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use std::{fmt, fs, io};

use criterion::measurement::{Measurement, ValueFormatter, WallTime};
use criterion::{
    AxisScale, BenchmarkGroup, Criterion, PlotConfiguration, PlottingBackend, SamplingMode,
};
use tempfile::TempDir;

use super::estimates::target_dir;
use super::load::{Load, THREADS};
use super::report::Report;
use super::summary::Summary;
use super::{exit_code, message};
use crate::entry::{Entry, Origin};
use crate::mutexes::usual_mutexes;
use crate::report::Fault;
use crate::scenario::CROWD;

/// Criterion with the options of the command line, and a folder for lock files and databases.
pub struct Bench {
    criterion: Criterion<Nanoseconds>,
    dir: TempDir,
    report: Report,
    summaries: Vec<Summary>,
    requirement: Option<Requirement>,
    /// The ids of the locks that have to prove that they exclude before their first sample.
    unchecked: Vec<String>,
    errors: Vec<String>,
    /// Whether an error has made further figures impossible.
    is_over: bool,
}

const STOPPED: &str = "the run has stopped there, because the threads of that lock would disturb \
    the remaining benchmarks";

type Requirement = Box<dyn FnOnce() -> crate::Result<()>>;

/// Why a benchmark has no figure. Criterion has no way to abandon a benchmark, so this value
/// unwinds through it.
enum Failure {
    Requirement(String),
    Lock(Fault),
}

impl Bench {
    /// Takes 12 samples of 20 ms for each lock, unless the command line says otherwise.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "it reads the command line")]
    pub fn new() -> Self {
        Self::with_samples(12, Duration::from_millis(20))
    }

    /// Takes `samples` samples of length `span` for each lock, unless the command line says
    /// otherwise.
    ///
    /// # Panics
    ///
    /// If Cargo's target directory cannot be written.
    #[must_use]
    pub fn with_samples(samples: u32, span: Duration) -> Self {
        let target = target_dir();
        let report = Report::new(&target);
        let criterion = Criterion::default()
            .with_measurement(Nanoseconds)
            .output_directory(report.home())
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
        let tmp = target.join("tmp");
        let dir = fs::create_dir_all(&tmp).and_then(|()| tempfile::tempdir_in(&tmp));
        Self {
            criterion,
            dir: dir.unwrap_or_else(|error| panic!("cannot write {}: {error}", tmp.display())),
            report,
            summaries: Vec::new(),
            requirement: None,
            unchecked: Vec::new(),
            errors: Vec::new(),
            is_over: false,
        }
    }

    /// Runs `check` before the first lock on a server that the command line selects. If the check
    /// fails, nothing more is measured.
    pub fn require(&mut self, check: impl FnOnce() -> crate::Result<()> + 'static) {
        self.requirement = Some(Box::new(check));
    }

    /// Measures the locks side by side, in one group for each load. Leaves out the locks that do
    /// not support a load.
    pub fn compare(&mut self, kind: &str, locks: &[Entry], loads: &[Load]) {
        let mut locks: Vec<_> = named(locks).collect();
        let groups: Vec<_> = loads.iter().map(|load| format!("{kind}/{load}")).collect();
        let mut summary = Summary::new(kind);
        for (load, group_name) in loads.iter().zip(&groups) {
            summary.add_column(group_name, &load.to_string());
            let mut group = self.criterion.benchmark_group(group_name);
            group.sampling_mode(SamplingMode::Flat);
            let scenario = load.scenario();
            let mut times = Vec::new();
            locks.retain(|(name, lock)| {
                if self.is_over || !lock.supports(&scenario) || lock.blocks_in(&scenario) {
                    return true;
                }
                let dir = self.dir.path();
                let prepare = || prepare(lock, dir, &mut self.requirement, &mut self.unchecked);
                match measure(&mut group, name, prepare, |span| sample(lock, *load, dir, span)) {
                    Ok(time) => {
                        times.extend(time);
                        return true;
                    }
                    Err(Failure::Requirement(error)) => {
                        self.errors.push(error);
                        self.is_over = true;
                    }
                    Err(Failure::Lock(fault)) => {
                        self.errors.push(message(name, &fault));
                        self.errors.extend(self.report.remove(&groups, name).err().map(unwritable));
                        if matches!(fault, Fault::Stuck(_)) {
                            self.errors.push(STOPPED.to_owned());
                            self.is_over = true;
                        }
                    }
                }
                false
            });
            group.plot_config(PlotConfiguration::default().summary_scale(axis(&times)));
            group.finish();
        }
        locks.iter().for_each(|(name, lock)| summary.add_lock(name, lock));
        self.summaries.push(summary);
    }

    /// Like [`compare`](Self::compare), but gives the stages of a ladder groups of their own. There
    /// they stand beside the locks with the ids `beside`. The slowest stages would leave no room
    /// for the differences between the other locks.
    pub fn compare_with_ladder(&mut self, kind: &str, locks: &[Entry], beside: &[&str]) {
        let (mut stages, others): (Vec<_>, Vec<_>) =
            locks.iter().cloned().partition(|lock| lock.origin() == Origin::Stage);
        self.compare(kind, &others, THREADS);
        stages.extend(others.into_iter().filter(|lock| beside.contains(&lock.id().as_str())));
        self.compare(&format!("{kind}-ladder"), &stages, THREADS);
    }

    /// Measures a user's locks beside the usual mutexes, as the kind `own-lock`.
    pub fn compare_own(&mut self, own: Vec<Entry>) {
        self.unchecked.extend(own.iter().map(Entry::id));
        let locks = [usual_mutexes(), own].concat();
        self.compare("own-lock", &locks, THREADS);
    }

    /// Like [`finish`](Self::finish), for a program that cannot go on.
    #[must_use]
    pub fn fail(mut self, error: &dyn fmt::Display) -> ExitCode {
        self.errors.push(error.to_string());
        self.finish()
    }

    /// Writes the index of the report. Prints the tables, the path of the report, and the errors.
    #[must_use]
    pub fn finish(mut self) -> ExitCode {
        self.criterion.final_summary();
        self.errors.extend(self.report.finish(&self.summaries).err().map(unwritable));
        exit_code(&self.errors)
    }
}

/// Runs a program that uses criterion by itself, and then prints what [`Bench::finish`] prints. The
/// program measures `locks` in the group `group`, without contention. None of them serves in order.
#[must_use]
pub fn with_summary(program: fn(), group: &str, locks: &[&str]) -> ExitCode {
    let report = Report::new(&target_dir());
    program();
    let mut summary = Summary::new(group);
    summary.add_column(group, &Load::Uncontended.to_string());
    locks.iter().for_each(|name| summary.add_unordered(name));
    exit_code(report.finish(&[summary]).err().map(unwritable).as_slice())
}

/// Returns the locks with their names in the report. Criterion sorts a plot by name, so the names
/// keep Lockset's locks together, and the stages of a ladder in their order.
pub(super) fn named(locks: &[Entry]) -> impl Iterator<Item = (String, &Entry)> {
    let mut stage = 0;
    locks.iter().filter_map(move |lock| {
        let name = match lock.origin {
            // A twin shows the noise of a measurement, which criterion estimates by itself.
            Origin::Twin => return None,
            Origin::Ours => format!("Lockset {}", lock.name),
            Origin::Stage => {
                stage += 1;
                format!("Stage {stage:02} {}", lock.name)
            }
            _ => lock.name.clone(),
        };
        Some((name, lock))
    })
}

/// The time for which a lock is measured, for each iteration that criterion asks for.
const ITERATION: Duration = Duration::from_millis(1);
/// In a shorter measurement, some threads would hardly run.
const SHORTEST: Duration = Duration::from_millis(10);

/// Criterion's wall time, with fractions of a nanosecond.
///
/// A sample reports the time of only a dozen sections. As a `Duration`, all samples of a fast lock
/// could be equal, and criterion panics if it compares two such runs.
struct Nanoseconds;

impl Measurement for Nanoseconds {
    type Intermediate = Instant;
    type Value = f64;

    fn start(&self) -> Instant {
        WallTime.start()
    }

    fn end(&self, start: Instant) -> f64 {
        WallTime.to_f64(&WallTime.end(start))
    }

    fn add(&self, first: &f64, second: &f64) -> f64 {
        first + second
    }

    fn zero(&self) -> f64 {
        0.0
    }

    fn to_f64(&self, value: &f64) -> f64 {
        *value
    }

    fn formatter(&self) -> &dyn ValueFormatter {
        WallTime.formatter()
    }
}

/// Adds one benchmark to `group`. If the command line selects it, criterion calls `prepare` and
/// then `sample` many times. `sample` measures for the given time, and returns the seconds of a
/// section.
///
/// Returns the last sample, if criterion has taken any.
fn measure(
    group: &mut BenchmarkGroup<'_, Nanoseconds>,
    name: &str,
    mut prepare: impl FnMut() -> Result<(), Failure>,
    sample: impl Fn(Duration) -> Result<f64, Failure>,
) -> Result<Option<f64>, Failure> {
    fn abandon<T>(failure: Failure) -> T {
        resume_unwind(Box::new(failure))
    }

    let benchmark = || {
        let mut last = None;
        group.bench_function(name, |bencher| {
            prepare().unwrap_or_else(abandon);
            // Criterion divides the result by `iterations`, and so reports one section.
            bencher.iter_custom(|iterations| {
                let span = ITERATION.mul_f64(iterations as f64).max(SHORTEST);
                let seconds = sample(span).unwrap_or_else(abandon);
                last = Some(seconds);
                seconds * 1e9 * iterations as f64
            });
        });
        last
    };
    catch_unwind(AssertUnwindSafe(benchmark)).map_err(|payload| match payload.downcast() {
        Ok(failure) => *failure,
        Err(panic) => resume_unwind(panic),
    })
}

/// Runs the checks that are due before a sample of `lock`. Each runs only once.
fn prepare(
    lock: &Entry,
    dir: &Path,
    requirement: &mut Option<Requirement>,
    unchecked: &mut Vec<String>,
) -> Result<(), Failure> {
    if let Some(check) = requirement.take_if(|_| lock.server.is_some()) {
        check().map_err(|error| Failure::Requirement(error.to_string()))?;
    }
    if let Some(nth) = unchecked.iter().position(|id| *id == lock.id()) {
        unchecked.remove(nth);
        lock.check_exclusion(CROWD.threads, dir, new_name()).map_err(Failure::Lock)?;
    }
    Ok(())
}

/// Measures a lock for `span`, and returns the seconds of one section.
fn sample(lock: &Entry, load: Load, dir: &Path, span: Duration) -> Result<f64, Failure> {
    let outcome = lock.run_for(&load.scenario(), dir, new_name(), span).expect("a supported load");
    Ok(1.0 / outcome.map_err(Failure::Lock)?.rate())
}

/// Returns a logarithmic axis only if the times differ by more than ten times. On such an axis,
/// criterion draws a long tail for a lock whose samples vary.
fn axis(times: &[f64]) -> AxisScale {
    let least = times.iter().copied().fold(f64::MAX, f64::min);
    if times.iter().any(|time| *time > 10.0 * least) {
        AxisScale::Logarithmic
    } else {
        AxisScale::Linear
    }
}

/// Returns a name that no lock of this or another run has.
fn new_name() -> String {
    format!("lockset-bench-{:016x}", fastrand::u64(..))
}

fn unwritable(error: io::Error) -> String {
    format!("cannot finish criterion's report: {error}")
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::{Criterion, Duration, Nanoseconds, SamplingMode, measure};
    use crate::bench::estimates::Estimate;

    #[test]
    fn a_sample_keeps_its_fractions_of_a_nanosecond() {
        let home = tempfile::tempdir().unwrap();
        let mut criterion = Criterion::default()
            .with_measurement(Nanoseconds)
            .output_directory(home.path())
            .without_plots()
            .sample_size(10)
            .nresamples(2_000)
            .warm_up_time(Duration::from_millis(1))
            .measurement_time(Duration::from_millis(100));
        let mut group = criterion.benchmark_group("kind");
        group.sampling_mode(SamplingMode::Flat);
        let sample = |span| {
            // Criterion chooses the number of iterations by the time that a sample takes.
            thread::sleep(span);
            Ok(5.0123e-9)
        };
        assert!(measure(&mut group, "lock", || Ok(()), sample).is_ok());
        group.finish();

        let estimate = Estimate::all(home.path())[0].nanoseconds;
        assert!((estimate - 5.0123).abs() < 1e-6, "{estimate}");
    }
}
