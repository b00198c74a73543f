//! `cargo xtask test` tests every lock with real files and servers. It takes a few minutes.
//!
//! Most tests spend their time waiting, for a lease to expire or for a killed server to return. So
//! several test programs run on each processor, and the compiler and the models use the processor
//! time that is left. Tests that take more than about ten seconds run in [`prove`](crate::prove).

use std::path::{Path, PathBuf};
use std::process::{self, Command, ExitCode};
use std::time::Duration;
use std::{env, fs, thread};

use crate::packages::{self, ensure};
use crate::process::{cargo, count_tests};
use crate::programs::{self, Program, Report, Selection, Tally, processors, side_by_side};
use crate::{Result, models};

/// How many programs run at once on each processor.
const PROGRAMS: usize = 2;
/// How many tests each program runs at once.
const THREADS: usize = 4;
/// Like `THREADS`, but for tests that use servers. Such tests wait more than others.
const THREADS_OF_SERVERS: usize = 8;

/// The time after which a program counts as hanging.
pub(crate) const LIMIT: Duration = Duration::from_secs(15 * 60);

/// Workspace members that this command does not test: benchmarks, and the members that
/// [`prove`](crate::prove) runs.
const LEFT_OUT: &[&str] = &[
    "learn",
    "lockset-bench",
    "lockset-bench-instructions",
    "lockset-bench-leases",
    "protocols",
    "simulation",
    "tour",
];

pub(crate) fn run() -> Result<ExitCode> {
    ensure(packages::FOR_BUILDS)?;
    let report = Report::default();
    thread::scope(|scope| {
        // The models are built separately. Their build uses the processors that are idle while the
        // tests are being built.
        scope.spawn(|| {
            report.stage("models of two threads", || models::run_all(Selection::Quick, 0));
        });
        let servers = scope.spawn(|| {
            report.stage("servers installed", || ensure_all().map(|()| Tally::default()))
        });
        let mut programs = Vec::new();
        report.stage("build", || {
            programs = build(FEATURES)?;
            Ok(Tally::default())
        });
        if programs.is_empty() || servers.join().is_err() {
            return;
        }
        scope.spawn(|| report.stage("doc tests", || doc_tests(FEATURES)));
        report.stage("tests", || run_programs(&programs, Selection::Quick));
    });
    Ok(report.finish())
}

fn ensure_all() -> Result<()> {
    ensure(packages::SERVERS)?;
    ensure(packages::FOR_TESTS)
}

/// Every feature except those of sqlx, and `zookeeper-tls` with its second cryptography library.
/// These libraries take long to compile, so [`prove`](crate::prove) tests their features.
pub(crate) const FEATURES: &[&str] = &[
    "--features",
    "asymmetric,etcd-tls,metrics,mysql-tls,postgres-tls,redis-connection-manager,redis-tls,redlock,serde,servers,tracing,zookeeper",
];

fn cargo_test(features: &[&str]) -> Command {
    let mut cargo = cargo(&["test", "--workspace"]);
    cargo.args(features).args(LEFT_OUT.iter().flat_map(|package| ["--exclude", package]));
    cargo
}

pub(crate) fn build(features: &[&str]) -> Result<Vec<Program>> {
    programs::build(cargo_test(features).args(["--lib", "--bins", "--tests"]))
}

/// Runs the tests that [`run`] leaves out, because they take long or need more features.
pub(crate) fn run_slow() -> Result<Tally> {
    let programs = build(&["--all-features"])?;
    let remote =
        programs.iter().find(|program| program.package == "lockset-remote" && serves(program));
    let remote = remote.ok_or("lockset-remote has no program `servers`")?;
    let mut tally = remote.run_named("zookeeper::access::tls", LIMIT)?;
    tally += remote.run_named("::sqlx::", LIMIT)?;
    tally += doc_tests(&["--all-features", "sqlx"])?;
    // The slow tests of faults must renew leases in time, and the other slow tests keep all
    // processors busy. So the two kinds do not run at the same time.
    let (faults, others): (Vec<_>, Vec<_>) =
        programs.iter().cloned().partition(|it| it.package == remote.package && serves(it));
    tally += run_programs(&others, Selection::Slow)?;
    tally += run_programs(&faults, Selection::Slow)?;
    Ok(tally)
}

fn serves(program: &Program) -> bool {
    program.target == "servers"
}

/// Runs the selected tests of these programs, and starts the slowest programs first.
pub(crate) fn run_programs(programs: &[Program], selection: Selection) -> Result<Tally> {
    let mut programs = programs.to_vec();
    programs.sort_by_key(|program| (!serves(program), program.package != "lockset-remote"));
    // While the build's output is being written to disk, loading a page of a test's own code can
    // take longer than a lease lasts.
    rustix::fs::sync();
    let scratch = Scratch::new("tests")?;
    let workers = vec![(); PROGRAMS * processors()];
    let tallies = side_by_side(workers, &programs, |(), program| {
        let threads = if serves(program) { THREADS_OF_SERVERS } else { THREADS };
        program.run(selection, threads, &scratch.0, LIMIT).unwrap_or_else(|error| {
            eprintln!("xtask: {} {}: {error}", program.package, program.target);
            Tally::FAILED
        })
    });
    Ok(tallies.into_iter().sum())
}

/// The directory for the tests' temporary files, which is removed at the end. It is in memory if
/// there is room, because a write to disk may take a second while the compiler runs.
struct Scratch(PathBuf);

impl Scratch {
    fn new(name: &str) -> Result<Self> {
        let parent =
            if has_room(Path::new(IN_MEMORY)) { IN_MEMORY.into() } else { env::temp_dir() };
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

const IN_MEMORY: &str = "/dev/shm";

/// Returns whether the directory has 2 GiB of free space, several times what all servers of a run
/// need.
fn has_room(folder: &Path) -> bool {
    const NEEDED: u64 = 2 << 30;
    rustix::fs::statvfs(folder).is_ok_and(|space| space.f_bavail * space.f_frsize >= NEEDED)
}

fn doc_tests(args: &[&str]) -> Result<Tally> {
    let scratch = Scratch::new("docs")?;
    let mut cargo = cargo_test(args);
    count_tests(cargo.args(["--doc", "--no-fail-fast"]).env("TMPDIR", &scratch.0))
}
