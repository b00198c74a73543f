//! `cargo xtask test` tests every lock with real files and servers. It takes a few minutes.
//!
//! A lease expires if its holder gets no processor in time. So a run has two phases. The first has
//! all that computes: the builds, the models, the doc tests and the tests of the local locks. The
//! second has the tests that hold leases in real time. Tests that take more than about ten seconds
//! run in [`prove`](crate::prove).

use std::path::PathBuf;
use std::process::{self, Command, ExitCode};
use std::time::Duration;
use std::{env, fs, thread};

use crate::packages::{self, FOR_TESTS, SERVERS, ensure};
use crate::process::{cargo, count_tests};
use crate::programs::{self, Program, Selection, processors, side_by_side};
use crate::report::{Report, Tally};
use crate::{Result, models};

/// How many tests each program runs at once.
const THREADS: usize = 4;
/// Like `THREADS`, for the programs whose tests mostly wait for leases to expire. With more, the
/// servers that start for some tests would keep the servers of other tests from answering in time.
const THREADS_THAT_WAIT: usize = 8;

/// The time after which a program counts as hanging: twice what the slow tests of all servers need
/// on two slow processors.
pub(crate) const LIMIT: Duration = Duration::from_secs(30 * 60);

/// Workspace members that this command does not test: benchmarks, and the members that
/// [`prove`](crate::prove) runs.
const LEFT_OUT: &[&str] = &[
    "learn",
    "lockset-bench",
    "lockset-bench-instructions",
    "lockset-bench-leases",
    "lockset-bench-load",
    "protocols",
    "simulation",
    "tour",
];

/// The packages whose tests hold leases in real time.
const REAL_TIME: &[&str] = &["lockset", "lockset-cli", "lockset-conformance", "lockset-remote"];

pub(crate) fn run() -> Result<ExitCode> {
    ensure(packages::FOR_BUILDS)?;
    let report = Report::default();
    let programs = thread::scope(|scope| {
        // The models are built separately. Their build uses the processors that are idle while the
        // tests are being built.
        scope.spawn(|| {
            report.stage("models of two threads", || models::run_all(Selection::Quick, 0));
        });
        let servers = scope.spawn(|| {
            report.prepare("servers installed", || ensure(&[SERVERS, FOR_TESTS].concat()))
        });
        let programs = report.prepare("build", || build(QUICK))?;
        servers.join().ok()??;
        scope.spawn(|| report.stage("doc tests", || doc_tests(cargo_test().arg("--doc"))));
        let (real_time, computing) = split(programs);
        report.stage("tests that compute", || run_programs(&computing, Selection::Quick));
        Some(real_time)
    });
    if let Some(programs) = programs {
        report.stage("tests in real time", || run_in_real_time(&programs, Selection::Quick));
    }
    Ok(report.finish())
}

/// Every feature except those of sqlx, and `zookeeper-tls` with its second cryptography library.
/// These libraries take long to compile, so [`prove`](crate::prove) tests their features.
const FEATURES: &str = "_system-tests,asymmetric,etcd-tls,lockset/metrics,mysql-tls,postgres-tls,\
    redis-connection-manager,redis-tls,redlock,serde,servers,lockset/tracing,zookeeper";

/// Selects the test programs that Cargo builds without being asked.
const QUICK: &[&str] = &["--tests"];

/// Always selects the same packages and features, so that nothing is built twice.
fn cargo_test() -> Command {
    let mut cargo = cargo(&["test", "--workspace", "--features", FEATURES]);
    cargo.args(LEFT_OUT.iter().flat_map(|package| ["--exclude", package]));
    // Incremental compilation makes a first build of the workspace's crates much slower.
    if env::var_os("CARGO_INCREMENTAL").is_none() {
        cargo.env("CARGO_INCREMENTAL", "0");
    }
    cargo
}

/// Builds the test programs that these options of Cargo select.
pub(crate) fn build(targets: &[&str]) -> Result<Vec<Program>> {
    programs::build(cargo_test().args(targets))
}

/// Runs the tests that [`run`] leaves out, because they take long or need more features.
pub(crate) fn run_slow() -> Result<Tally> {
    let (real_time, computing) = split(build(QUICK)?);
    let mut tally = run_programs(&computing, Selection::Slow)?;
    // Only the tests of faults wait most of the time. The other slow tests keep all processors
    // busy, for example with a browser or with a hundred processes.
    let (faults, others): (Vec<_>, Vec<_>) = real_time.into_iter().partition(is_longest);
    tally += run_in_real_time(&others, Selection::Slow)?;
    tally += run_in_real_time(&faults, Selection::Slow)?;
    tally += with_all_features()?;
    Ok(tally)
}

/// Runs the tests of the features that [`FEATURES`] lacks.
fn with_all_features() -> Result<Tally> {
    let cargo_test = || {
        let mut cargo = cargo(&["test", "--all-features", "--package", "lockset-remote"]);
        cargo.args(["--package", "compat"]);
        cargo
    };
    let programs = programs::build(cargo_test().args(["--test", "servers", "--test", "api"]))?;
    let remote = Program::named(&programs, "servers")?;
    let mut tally = remote.run_named("zookeeper::access::tls", LIMIT)?;
    tally += remote.run_named("::sqlx::", LIMIT)?;
    tally += Tally::of_command(&mut Program::named(&programs, "api")?.command())?;
    tally += doc_tests(cargo_test().args(["--doc", "sqlx"]))?;
    Ok(tally)
}

/// Returns whether this program has the tests of all servers and of their faults.
fn is_longest(program: &Program) -> bool {
    program.package == "lockset-remote" && program.target == "servers"
}

/// Returns the programs that hold leases in real time, and all others.
fn split(programs: Vec<Program>) -> (Vec<Program>, Vec<Program>) {
    programs.into_iter().partition(|program| REAL_TIME.contains(&program.package.as_str()))
}

/// Runs the selected tests of programs that mostly wait. Nothing else may run meanwhile.
fn run_in_real_time(programs: &[Program], selection: Selection) -> Result<Tally> {
    // The command's scripts start many processes in sessions of their own. Linux may share the
    // processors by session, which starves the servers of other programs. So the scripts run alone.
    let has_scripts = |it: &Program| it.package == "lockset-cli" && it.target == "servers";
    let (scripts, mut programs): (Vec<_>, Vec<_>) = programs.iter().cloned().partition(has_scripts);
    // The longest program starts first. It takes about as long as all others together.
    programs.sort_by_key(|program| !is_longest(program));
    // While the build's output is being written to disk, loading a page of a test's own code can
    // take longer than a lease lasts.
    #[cfg(target_os = "linux")]
    rustix::fs::sync();
    let mut tally = run_programs(&programs, selection)?;
    if !scripts.is_empty() {
        tally += run_programs(&scripts, selection)?;
    }
    Ok(tally)
}

/// Runs the selected tests of these programs, one program on each processor.
pub(crate) fn run_programs(programs: &[Program], selection: Selection) -> Result<Tally> {
    let scratch = Scratch::new("tests")?;
    let tallies = side_by_side(vec![(); processors()], programs, |(), program| {
        let waits = is_longest(program) || program.package == "lockset-conformance";
        let threads = if waits { THREADS_THAT_WAIT } else { THREADS };
        program.run(selection, threads, &scratch.0, LIMIT).unwrap_or_else(|error| {
            eprintln!("xtask: {} {}: {error}", program.package, program.target);
            Tally::FAILED
        })
    });
    Ok(tallies.into_iter().sum())
}

/// The directory for the tests' temporary files, which is removed at the end. It is in memory if
/// possible, because a write to disk may take a second while the compiler runs.
struct Scratch(PathBuf);

impl Scratch {
    fn new(name: &str) -> Result<Self> {
        let parent = in_memory().unwrap_or_else(env::temp_dir);
        let folder = parent.join(format!("lockset-{name}-{}", process::id()));
        fs::create_dir_all(&folder)?;
        Ok(Self(folder))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("xtask: cannot remove {}: {error}", self.0.display());
        }
    }
}

/// Returns the directory in memory, if it has room and if programs can run in it. Docker mounts it
/// with `noexec`.
#[cfg(target_os = "linux")]
fn in_memory() -> Option<PathBuf> {
    use rustix::fs::{StatVfsMountFlags, statvfs};

    const FOLDER: &str = "/dev/shm";
    /// Several times what all servers of a run need.
    const NEEDED: u64 = 2 << 30;
    let mount = statvfs(FOLDER).ok()?;
    let has_room = mount.f_bavail * mount.f_frsize >= NEEDED;
    (has_room && !mount.f_flag.contains(StatVfsMountFlags::NOEXEC)).then(|| FOLDER.into())
}

#[cfg(not(target_os = "linux"))]
fn in_memory() -> Option<PathBuf> {
    None
}

fn doc_tests(cargo_test: &mut Command) -> Result<Tally> {
    let scratch = Scratch::new("docs")?;
    count_tests(cargo_test.arg("--no-fail-fast").env("TMPDIR", &scratch.0))?.unless_empty()
}
