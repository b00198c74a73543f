//! `cargo xtask test --servers` runs the quick tests that need more than Rust and a C compiler, or
//! that take long to build: those on real servers, of the command, and of the tools.
//!
//! A lease expires if its holder gets no processor in time. So a run has two phases. The first has
//! all that computes: the build, the doc tests and the tests of the tools. The second has the tests
//! that hold leases in real time.

use std::process::Command;
use std::thread;

use clap::ValueEnum;

use super::schedule::{LIMIT, is_longest, run_in_real_time, run_programs, split};
use super::{LOCAL, build_with_diagnostics, cargo_test, doc_tests};
use crate::Result;
use crate::packages::{self, Requirement};
use crate::process::cargo;
use crate::programs::{self, Program, Selection};
use crate::report::{Report, Tally};

/// The servers on which to test.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Server {
    All,
    #[value(alias = "redlock")]
    Redis,
    #[value(alias = "postgresql")]
    Postgres,
    #[value(alias = "mariadb")]
    Mysql,
    Etcd,
    Zookeeper,
}

impl Server {
    pub(super) fn install_packages(self) -> Result<()> {
        packages::ensure(&self.requirements().concat())
    }

    /// Fails if a package is missing.
    pub(super) fn check_packages(self) -> Result<()> {
        let missing = packages::missing(&self.requirements().concat())?;
        if missing.is_empty() {
            return Ok(());
        }
        let other_way = match self {
            Self::All => ", or choose one server, as in `--servers redis`",
            _ => "",
        };
        let complaint =
            packages::complaint(&missing, "add --install, which leaves their services off");
        Err((complaint + other_way).into())
    }

    pub(super) fn test(self, report: &Report) {
        match self.features() {
            None => test_all(report),
            Some(features) => test_one(features, report),
        }
    }

    fn requirements(self) -> &'static [&'static [Requirement]] {
        use packages::{
            ETCD, FOR_BUILDS, FOR_TESTS, MARIADB, PGBOUNCER, POSTGRES, REDIS, SERVERS, ZOOKEEPER,
        };
        match self {
            Self::All => &[FOR_BUILDS, SERVERS, FOR_TESTS],
            Self::Redis => &[&[REDIS]],
            Self::Postgres => &[&[POSTGRES, PGBOUNCER]],
            Self::Mysql => &[&[MARIADB]],
            Self::Etcd => &[FOR_BUILDS, &[ETCD]],
            Self::Zookeeper => &[&[ZOOKEEPER]],
        }
    }

    /// Returns the features of `lockset-remote` that select the tests of a single server.
    pub(super) fn features(self) -> Option<&'static str> {
        match self {
            Self::All => None,
            Self::Redis => Some("_server-tests,redis-connection-manager"),
            Self::Postgres => Some("_server-tests,postgres"),
            Self::Mysql => Some("_server-tests,mysql"),
            Self::Etcd => Some("_server-tests,etcd-client"),
            Self::Zookeeper => Some("_server-tests,zookeeper"),
        }
    }

    /// Returns the parts of names that select the command's slow tests on this server.
    fn tests_of_the_command(self) -> &'static [&'static str] {
        match self {
            Self::All => &[""],
            Self::Redis => &["redis::", "redlock::", "a_thousand_nights", "under_valgrind"],
            Self::Postgres => &["postgres::"],
            Self::Mysql => &["mariadb::"],
            Self::Etcd => &["etcd::"],
            Self::Zookeeper => &["zookeeper::"],
        }
    }
}

/// Builds the test programs that these options of Cargo select, as `--servers` builds them.
pub(crate) fn build(targets: &[&str]) -> Result<Vec<Program>> {
    programs::build(workspace(LOCAL).args(targets))
}

/// Runs the tests that `cargo xtask test` leaves out, because they take long or need more features.
pub(crate) fn run_slow(server: Server) -> Result<Tally> {
    match server.features() {
        None => run_all_slow(),
        Some(features) => run_slow_of_one(features, server.tests_of_the_command()),
    }
}

fn run_slow_of_one(features: &str, of_the_command: &[&str]) -> Result<Tally> {
    let mut tally = run_in_real_time(&build_one(features)?, Selection::Slow)?.unless_empty()?;
    let programs = programs::build(workspace(&[]).args(["--test", "servers"]))?;
    let command = programs.iter().find(|program| program.package == "lockset-cli");
    let command = command.ok_or("cargo built no tests of the command")?;
    for name in of_the_command {
        tally += command.run_named(name, LIMIT)?;
    }
    Ok(tally)
}

fn run_all_slow() -> Result<Tally> {
    let (real_time, computing) = split(programs::build(workspace(&[]).arg("--tests"))?);
    let mut tally = run_programs(&computing, Selection::Slow)?;
    // Only the tests of faults wait most of the time. The other slow tests keep all processors
    // busy, for example with a browser or with a hundred processes.
    let (faults, others): (Vec<_>, Vec<_>) = real_time.into_iter().partition(is_longest);
    tally += run_in_real_time(&others, Selection::Slow)?;
    tally += run_in_real_time(&faults, Selection::Slow)?;
    tally += with_all_features()?;
    tally += run_programs(&build_with_diagnostics()?, Selection::Slow)?;
    Ok(tally)
}

/// Checks that the tests of each single server compile.
pub(crate) fn check_each_server() -> Tally {
    let check = |features| {
        let mut clippy = cargo(&["clippy", "--quiet", "--features", features]);
        clippy.args(ONE_SERVER).args(["--", "-D", "warnings"]);
        Tally::of_command(&mut clippy).unwrap_or(Tally::FAILED)
    };
    Server::value_variants().iter().filter_map(|server| server.features()).map(check).sum()
}

/// Workspace members that this command does not test: benchmarks, and the members that
/// [`prove`](crate::prove) runs. The tests of `lockset-diagnostics` would turn its feature on for all.
const LEFT_OUT: &[&str] = &[
    "four-locks",
    "learn",
    "lockset-bench",
    "lockset-bench-instructions",
    "lockset-bench-leases",
    "lockset-bench-load",
    "lockset-diagnostics",
    "protocols",
    "simulation",
];

/// Every feature except those of sqlx, and `zookeeper-tls` with its second cryptography library.
/// These libraries take long to compile, so [`prove`](crate::prove) tests their features.
const FEATURES: &str = "_server-tests,_system-tests,etcd-client-tls,lockset/metrics,mysql-tls,\
    postgres-tls,redis-connection-manager,redis-tls,redlock,serde,servers,lockset/tracing,zookeeper";

/// Selects the tests of a single server.
const ONE_SERVER: &[&str] = &["--package", "lockset-remote", "--test", "servers"];

fn test_all(report: &Report) {
    println!("The first run builds all clients, and takes about 15 minutes on two processors.");
    let Some(programs) = report.prepare("build", || build(&["--tests"])) else { return };
    let (real_time, computing) = split(programs);
    thread::scope(|scope| {
        scope.spawn(|| report.stage("doc tests", || doc_tests(workspace(LOCAL).arg("--doc"))));
        report.stage("tests that compute", || run_programs(&computing, Selection::System));
    });
    report.stage("tests in real time", || run_in_real_time(&real_time, Selection::System));
    report.note(
        "Left out, and the command that runs it:
  cargo xtask test    the mutexes, the semaphores and the loom models
  cargo xtask prove   slow tests, larger models, sanitizers",
    );
}

fn test_one(features: &str, report: &Report) {
    println!("The first run builds the client, and takes about four minutes on two processors.");
    let Some(programs) = report.prepare("build", || build_one(features)) else { return };
    report.stage("tests in real time", || run_in_real_time(&programs, Selection::Quick));
    report.note(
        "Left out, and the command that runs it:
  cargo xtask test             the mutexes, the semaphores, the file lock and the loom models
  cargo xtask test --servers   the other servers, TLS, other clients, and the CLI `lockset`
  cargo xtask prove            slow tests, larger models, sanitizers",
    );
}

pub(super) fn build_one(features: &str) -> Result<Vec<Program>> {
    programs::build(cargo_test(ONE_SERVER).args(["--features", features]))
}

/// Selects the workspace without [`LEFT_OUT`] and `without`. The features are always the same, so
/// that nothing is built twice.
fn workspace(without: &[&str]) -> Command {
    let mut cargo = cargo_test(&["--workspace", "--features", FEATURES]);
    if has_namespaces() {
        cargo.args(["--features", "_namespace-tests"]);
    }
    cargo.args(LEFT_OUT.iter().chain(without).flat_map(|package| ["--exclude", package]));
    cargo
}

/// Returns whether this user may create namespaces. Ubuntu and most containers refuse that.
fn has_namespaces() -> bool {
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-root-user", "--net", "--time", "--pid", "--fork", "--mount-proc", "true"]);
    unshare.output().is_ok_and(|done| done.status.success())
}

/// Runs the tests of the features that [`FEATURES`] lacks.
fn with_all_features() -> Result<Tally> {
    let cargo_test = || cargo(&["test", "--all-features", "--package", "lockset-remote"]);
    let programs = programs::build(cargo_test().args(["--test", "servers"]))?;
    let remote = Program::named(&programs, "servers")?;
    let mut tally = remote.run_named("zookeeper::access::tls", LIMIT)?;
    for part in ["::of_zookeeper", "rotation::zookeeper::certificates", "::sqlx::"] {
        tally += remote.run_named(part, LIMIT)?;
    }
    tally += doc_tests(cargo_test().args(["--doc", "sqlx"]))?;
    Ok(tally)
}
