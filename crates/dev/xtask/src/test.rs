//! `cargo xtask test` tests all four kinds of lock, and needs only Rust and a C compiler. With
//! `--servers`, it runs the other quick tests: see [`servers`].
//!
//! Tests that take more than about ten seconds run in [`prove`](crate::prove).

pub(crate) mod newest;
mod schedule;
mod scratch;
pub(crate) mod servers;
mod sid;

use std::process::{Command, ExitCode};
use std::{env, thread};

use clap::Args;

pub(crate) use self::schedule::run_programs;
use self::scratch::Scratch;
use self::servers::Server;
use crate::process::{cargo, count_tests, without_settings_of_clients};
use crate::programs::{self, Program, Selection};
use crate::report::{Report, Tally};
use crate::{Result, models};

#[derive(Args)]
pub(crate) struct Test {
    /// Runs the other tests: on real servers, of the command and of the tools. With a SERVER, runs
    /// only the tests on that server, and needs no other server; `mysql` runs on MariaDB. Needs
    /// Linux.
    #[arg(long, value_enum, value_name = "SERVER", ignore_case = true)]
    #[arg(num_args = 0..=1, default_missing_value = "all")]
    servers: Option<Server>,
    /// Installs the Debian packages that `--servers` lacks, with sudo if needed. Starts and enables
    /// no service.
    #[arg(long, requires = "servers")]
    install: bool,
    /// Runs only the loom models, including the larger ones of `prove`.
    #[arg(long, conflicts_with = "servers")]
    loom: bool,
}

pub(crate) fn run(args: &Test) -> Result<ExitCode> {
    let report = Report::by_kind();
    match args.servers {
        Some(server) => {
            if args.install {
                server.install_packages()?;
            }
            server.check_packages()?;
            server.test(&report);
        }
        None if args.loom => report.stage("loom models", || models::run_all(Selection::All, 0)),
        None => without_servers(&report),
    }
    Ok(report.finish())
}

/// The libraries whose tests all run without `--servers`.
const LOCAL: &[&str] = &[
    "lockset-api",
    "lockset-checked",
    "lockset-mutex",
    "lockset-semaphore",
    "lockset-sync",
    "lockset-trace",
];

/// The libraries that have more tests with `--servers`.
const PARTLY_LOCAL: &[&str] = &["lockset", "lockset-file", "lockset-remote"];

/// None of these features needs the client of a server, which would take minutes to build.
const FEATURES: &str = "asymmetric,redlock,serde,sqlite";

const LEFT_OUT: &str = "\
Left out, and the command that runs it:
  cargo xtask test --servers redis   Redis and Redlock; or postgres, mysql, etcd, zookeeper
  cargo xtask test --servers         all servers, the CLI `lockset`, the tools, and the tests
                                     that need Python, flock(1), namespaces or timely renewals
  cargo xtask prove                  slow tests, larger models, sanitizers";

/// No test here depends on a timely renewal, so all stages share the processors.
fn without_servers(report: &Report) {
    let libraries = || {
        let mut cargo = cargo_test(&["--features", FEATURES]);
        cargo.args(LOCAL.iter().chain(PARTLY_LOCAL).flat_map(|package| ["--package", package]));
        cargo
    };
    println!("Testing the mutexes, the semaphores, the file lock, and leases without a server.");
    println!("The first run builds them, and takes about five minutes on two processors.");
    thread::scope(|scope| {
        // The models are built separately. Their build uses the processors that are idle while the
        // tests are being built.
        scope.spawn(|| report.stage("loom models", || models::run_all(Selection::Quick, 0)));
        let programs = report.prepare("build", || programs::build(libraries().arg("--tests")));
        // The tests of leases mostly wait, so the next build runs beside them.
        let with_diagnostics = thread::scope(|scope| {
            if let Some(programs) = &programs {
                scope.spawn(|| report.stage("doc tests", || doc_tests(libraries().arg("--doc"))));
                scope.spawn(|| report.stage("tests", || run_programs(programs, Selection::Quick)));
            }
            report.prepare("build with diagnostics", build_with_diagnostics)
        });
        let Some(programs) = with_diagnostics else { return };
        report.stage("tests with diagnostics", || {
            let mut tally = run_programs(&programs, Selection::Quick)?;
            tally += doc_tests(&mut cargo_test(&["--package", "lockset-diagnostics", "--doc"]))?;
            Ok(tally)
        });
    });
    report.note(LEFT_OUT);
}

/// The tests of the feature `diagnostics`, and those of the locks that it changes.
pub(crate) const WITH_DIAGNOSTICS: &[&str] = &[
    "--features=diagnostics",
    "--package=lockset-diagnostics",
    "--package=lockset-mutex",
    "--package=lockset-semaphore",
];

fn build_with_diagnostics() -> Result<Vec<Program>> {
    programs::build(cargo_test(WITH_DIAGNOSTICS).arg("--tests"))
}

fn cargo_test(args: &[&str]) -> Command {
    let mut cargo = cargo(&["test"]);
    cargo.args(args);
    // Incremental compilation makes a first build of the workspace's crates much slower.
    if env::var_os("CARGO_INCREMENTAL").is_none() {
        cargo.env("CARGO_INCREMENTAL", "0");
    }
    cargo
}

fn doc_tests(cargo_test: &mut Command) -> Result<Tally> {
    let scratch = Scratch::new("docs")?;
    without_settings_of_clients(cargo_test);
    count_tests(cargo_test.arg("--no-fail-fast").env("TMPDIR", scratch.path()))?.unless_empty()
}
