//! `cargo xtask prove` runs the checks that are too slow to run after each change.

mod selection;

use std::process::ExitCode;

use clap::{Args, ValueEnum};

use crate::inputs::Changes;
use crate::models::{self, Code, PACKAGES};
use crate::orderings::Table;
use crate::packages::{self, Requirement, ensure};
use crate::process::{cargo, count_tests};
use crate::programs::Selection;
use crate::releases::PUBLISHED;
use crate::report::{Report, Tally};
use crate::test::servers::Server;
use crate::{
    Result, asan, bench, coverage, features, install, lowest, mutants, orderings, packaged,
    platforms, promises, released_docs, survivors, test, tools, tsan,
};

#[derive(Args)]
pub(crate) struct Prove {
    /// Runs only this part; may be given several times.
    #[arg(long, value_enum, value_name = "PART")]
    only: Vec<Part>,
    /// Runs only the parts whose inputs have changed since this commit, and lists the others.
    #[arg(long, value_name = "REV")]
    since: Option<String>,
    /// Lists the parts that would run, and runs none.
    #[arg(long)]
    list: bool,
    /// Also runs the parts marked (deep), which take hours.
    #[arg(long)]
    deep: bool,
    /// Limits the parts `mutants`, `orderings` and `survivors` to files whose path contains this.
    #[arg(long, value_name = "PART-OF-PATH", default_value = "")]
    file: String,
    /// Limits the part `slow` to the tests of leases and of the command on this server, without TLS.
    #[arg(long, value_enum, value_name = "SERVER", ignore_case = true, default_value = "all")]
    servers: Server,
    /// Updates the table of orderings instead of checking it.
    #[arg(long)]
    write: bool,
}

pub(crate) fn run(args: &Prove) -> Result<ExitCode> {
    let changes = args.since.as_deref().map(Changes::since).transpose()?;
    let mut parts = Vec::new();
    let mut left_out = Vec::new();
    for part in args.asked() {
        if matches!(part, Part::Types | Part::Snippets) && parts.contains(&Part::Platforms) {
            continue;
        }
        let name = part.name();
        match &changes {
            None => println!("{name} ... chosen"),
            Some(changes) => {
                let Some(file) = changes.first_in(&part.inputs()?) else {
                    left_out.push(name);
                    continue;
                };
                println!("{name} ... chosen: {file:?} has changed");
            }
        }
        parts.push(part);
    }
    let left_out = (!left_out.is_empty()).then(|| {
        format!("Left out, because their inputs have not changed: {}", left_out.join(", "))
    });
    if let Some(left_out) = &left_out {
        println!("{left_out}");
    }
    if args.list || parts.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }

    let report = Report::default();
    if args.servers != Server::All {
        report
            .note("With --servers, `slow` leaves out the other servers, TLS and the local locks.");
    }
    for part in parts {
        report.stage(&part.name(), || {
            ensure(&part.requirements().concat())?;
            part.run(args, changes.as_ref())
        });
    }
    if let Some(left_out) = &left_out {
        println!("\n{left_out}");
    }
    Ok(report.finish())
}

impl Prove {
    fn asked(&self) -> impl Iterator<Item = Part> {
        Part::value_variants().iter().copied().filter(|part| {
            if self.only.is_empty() {
                self.deep || !DEEP.contains(part)
            } else {
                self.only.contains(part)
            }
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The tests that `cargo xtask test` never runs, because they take long or need a browser.
    Slow,
    /// The quick tests of leases on the newest Redis, Valkey, PostgreSQL and MySQL that micromamba
    /// can install, and on the newest etcd and ZooKeeper that Debian has.
    Newest,
    /// Mutexes, semaphores and file locks, as built for systems without a futex.
    Portable,
    /// The larger loom models.
    Models,
    /// The lines of the mutex, the reader-writer lock, the condition variable and the semaphore: a
    /// quick loom model must reach each, or a review explain why none does.
    Coverage,
    /// Models of many threads, on random schedules.
    Shuttle,
    /// The locks under ThreadSanitizer: no data race in the shipped code, but one in every test
    /// once the Release orderings are removed.
    Tsan,
    /// The tests of the mutexes and the semaphore under AddressSanitizer, which must also report
    /// planted bugs.
    Asan,
    /// Models of the remote locks' protocols.
    Protocols,
    /// Hundreds of random runs of the remote locks in a simulated network.
    Seeds,
    /// The exercises of the book: each judge's verdict on right and wrong answers. Also the printed
    /// steps that test and measure the reader's mutex in a new crate, and those that run loom on a
    /// user's code.
    Learn,
    /// Known bugs, planted one at a time: a model must refute each.
    Mutants,
    /// The stored data of every release, and the command's flags, exit codes and JSON.
    Promises,
    /// The command of the last release beside today's, on every kind of lock.
    Upgrade,
    /// Ordinary scripts on the command of the last release and on today's: each difference must be
    /// in a list.
    Scripts,
    /// The programs in the user docs of the last release, on today's crates, after the upgrade
    /// steps of the changelog.
    ReleasedDocs,
    /// The packages, and a user's program that depends on them. Also `cargo install` of the command
    /// without `protoc`, and the archive of `cargo xtask dist`; optimized only with `--deep`.
    Packages,
    /// Each feature, and the tests of each server, built alone.
    Features,
    /// The published crates, with the lowest versions of the dependencies that they declare.
    Lowest,
    /// The licences and sources of all dependencies, and banned crates: `deny.toml`.
    Dependencies,
    /// The workflows in `.github/`, checked by actionlint.
    Workflows,
    /// The number of instructions of uncontended locks: the same as in their table, and higher with
    /// planted regressions.
    Instructions,
    /// `cargo bench`, briefly: every benchmark, the plots of the report, and a baseline.
    Benches,
    /// Windows under Wine, and the types for other targets: `cargo xtask platforms`. Only with
    /// `--deep` does it include sqlx and etcd-client, and TLS under Wine.
    Platforms,
    /// Of `platforms`, only the types. That is enough after a change to a tool.
    Types,
    /// Of `platforms`, only the examples of the docs. That is enough after a change to a page.
    Snippets,
    /// The built book: its links, the explorer in a browser, and its transcripts on PostgreSQL.
    Book,
    /// Every memory ordering, weakened: a model must fail, or a review explain why none does.
    /// (deep)
    Orderings,
    /// Changes by cargo-mutants: a test must notice each, or a review explain it. (deep)
    Survivors,
    /// The loom models, all but the largest with one more preemption. (deep)
    DeeperModels,
    /// Larger models of the remote locks' protocols, explored completely. (deep)
    DeeperProtocols,
    /// Thousands of simulated runs. (deep)
    DeeperSeeds,
}

/// The parts marked (deep).
const DEEP: &[Part] = &[
    Part::Orderings,
    Part::Survivors,
    Part::DeeperModels,
    Part::DeeperProtocols,
    Part::DeeperSeeds,
];

impl Part {
    fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().into())
    }

    /// Returns the Debian packages that the part needs.
    fn requirements(self) -> &'static [&'static [Requirement]] {
        use packages::{
            BROWSER, FOR_BUILDS, FOR_INSTALLS, FOR_INSTRUCTIONS, FOR_PROMISES, FOR_TESTS,
            PGBOUNCER, POSTGRES, REDIS, SERVERS,
        };
        match self {
            Self::Slow => &[FOR_BUILDS, SERVERS, FOR_TESTS, BROWSER, FOR_INSTRUCTIONS],
            Self::Newest => &[&[PGBOUNCER]],
            Self::Portable => &[FOR_TESTS],
            Self::Promises | Self::Upgrade => &[FOR_BUILDS, SERVERS, FOR_PROMISES],
            Self::Scripts => &[FOR_BUILDS, &[REDIS], FOR_TESTS],
            Self::ReleasedDocs => &[FOR_BUILDS, &[REDIS, POSTGRES, PGBOUNCER]],
            Self::Features | Self::Lowest => &[FOR_BUILDS],
            Self::Packages => &[FOR_INSTALLS],
            Self::Learn | Self::Benches => &[&[REDIS]],
            Self::Book => &[BROWSER, &[POSTGRES]],
            _ => &[],
        }
    }

    fn run(self, args: &Prove, changes: Option<&Changes>) -> Result<Tally> {
        let features = if args.deep { platforms::ALL } else { platforms::CHEAP };
        match self {
            Self::Slow => test::servers::run_slow(args.servers),
            Self::Newest => test::newest::run(),
            Self::Portable => portable(),
            Self::Models => models::run_all(Selection::Slow, 0),
            Self::Coverage => coverage::run(),
            Self::Shuttle => shuttle(),
            Self::Tsan => tsan::run(),
            Self::Asan => asan::run(),
            Self::Protocols => count(&["--package", "protocols"], &[]),
            Self::Seeds => count(SIMULATION, &[]),
            Self::Learn => count(&["--package", "learn", "--", "--include-ignored"], &[]),
            Self::Mutants => mutants::run(&args.file, changes),
            Self::Promises => promises::run(),
            Self::Upgrade => promises::upgrade(),
            Self::Scripts => promises::scripts(),
            Self::ReleasedDocs => released_docs::run(),
            Self::Packages => {
                let mut tally = packaged::run()?;
                tally += install::prove(if args.deep { "release" } else { "dev" })?;
                Ok(tally)
            }
            Self::Features => {
                let mut tally = features::each_alone(&[PUBLISHED, &[bench::PACKAGE]].concat())?;
                tally += test::servers::check_each_server();
                Ok(tally)
            }
            Self::Lowest => lowest::prove(),
            Self::Dependencies => tools::dependencies(),
            Self::Workflows => tools::workflows(),
            Self::Instructions => bench::prove_instructions(),
            Self::Benches => bench::prove_criterion(),
            Self::Platforms => platforms::prove(features),
            Self::Types => platforms::prove_types(features),
            Self::Snippets => platforms::prove_snippets(features),
            Self::Book => {
                count(&["--package", "book", "--test", "built", "--test", "database"], &[])
            }
            Self::Orderings if args.write => orderings::run(&args.file, Table::Write),
            Self::Orderings => orderings::run(&args.file, Table::Compare),
            Self::Survivors => survivors::run(&args.file),
            Self::DeeperModels => models::run_all(Selection::All, 1),
            Self::DeeperProtocols => count(&["--package", "protocols"], &[("LOCKSET_DEEPER", "1")]),
            Self::DeeperSeeds => count(SIMULATION, &[("LOCKSET_SEEDS", "5000")]),
        }
    }
}

/// Cargo's arguments for the tests in the simulated network. They select the release profile, so
/// that `--only mutants`, which plants known bugs, can reuse the build.
const SIMULATION: &[&str] = &["--release", "--package", "simulation"];

fn count(args: &[&str], settings: &[(&str, &str)]) -> Result<Tally> {
    let mut cargo = cargo(&["test", "--no-fail-fast"]);
    count_tests(cargo.args(args).envs(settings.iter().copied()))
}

fn portable_packages() -> Vec<&'static str> {
    [PACKAGES, &["lockset-sync"]].concat()
}

fn portable() -> Result<Tally> {
    let packages = portable_packages().into_iter();
    let mut args: Vec<_> = packages.flat_map(|package| ["--package", package]).collect();
    args.extend(["--features", "_namespace-tests,_system-tests"]);
    count(&args, &[("RUSTFLAGS", "--cfg lockset_portable")])
}

pub(crate) fn shuttle_packages() -> Vec<&'static str> {
    [PACKAGES, &["explorer"]].concat()
}

/// Runs all models of a crate in one process. Under shuttle, unlike loom, a deadlock is only a
/// panic, which does not end the process.
fn shuttle() -> Result<Tally> {
    let programs = models::build(&shuttle_packages(), "shuttle", Code::Optimized)?;
    test::run_programs(&programs, Selection::All)
}
