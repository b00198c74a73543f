//! `cargo xtask prove` runs the checks that are too slow to run after each change. CI runs all of
//! these checks, except those that need `--deep`.

use std::process::ExitCode;

use clap::{Args, ValueEnum};

use crate::models::{self, Code, PACKAGES};
use crate::packages::{self, ensure};
use crate::process::{cargo, count_tests};
use crate::programs::{Report, Selection, Tally};
use crate::{Result, bench, mutants, orderings, platforms, promises, survivors, test, tsan};

#[derive(Args)]
pub(crate) struct Prove {
    /// Runs only this part; may be given several times.
    #[arg(long, value_enum, value_name = "PART")]
    only: Vec<Part>,
    /// Also runs the parts marked (deep), which take hours.
    #[arg(long)]
    deep: bool,
    /// Limits the parts `mutants`, `orderings` and `survivors` to files whose path contains this.
    #[arg(long, value_name = "PART-OF-PATH", default_value = "")]
    file: String,
    /// Updates the book's table of orderings instead of checking it.
    #[arg(long)]
    write: bool,
}

pub(crate) fn run(args: &Prove) -> Result<ExitCode> {
    ensure(packages::FOR_BUILDS)?;
    ensure(packages::SERVERS)?;
    ensure(packages::FOR_TESTS)?;
    let is_asked = |part: &Part| {
        if args.only.is_empty() {
            args.deep || !DEEP.contains(part)
        } else {
            args.only.contains(part)
        }
    };
    let report = Report::default();
    for part in Part::value_variants().iter().filter(|part| is_asked(part)) {
        let name =
            part.to_possible_value().map_or_else(String::new, |value| value.get_name().into());
        match part {
            Part::Platforms if args.deep => platforms::prove(&report, platforms::ALL),
            Part::Platforms => platforms::prove(&report, platforms::CHEAP),
            _ => _ = report.stage(&name, || part.run(args)),
        }
    }
    Ok(report.finish())
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The tests that `cargo xtask test` leaves out, mostly because they take long.
    Slow,
    /// Mutexes, semaphores and file locks, as built for systems without a futex.
    Portable,
    /// The larger loom models.
    Models,
    /// Models of many threads, on random schedules.
    Shuttle,
    /// The locks under ThreadSanitizer: no data race in the shipped code, but one in every test
    /// once the Release orderings are removed.
    Tsan,
    /// Models of the remote locks' protocols.
    Protocols,
    /// Hundreds of random runs of the remote locks in a simulated network.
    Seeds,
    /// The exercises of the book: each judge's verdict on right and wrong answers.
    Learn,
    /// Known bugs, planted one at a time: a model must refute each.
    Mutants,
    /// Compatibility with earlier releases: programs, the command line, stored data.
    Promises,
    /// Every public item, compared with the oldest supported release.
    Semver,
    /// The packages, and a user's program that depends on them.
    Packages,
    /// The number of instructions of uncontended locks: the same as in the book, and higher with
    /// planted regressions.
    Instructions,
    /// Windows under Wine, and the types for macOS: `cargo xtask platforms`. Only with `--deep`
    /// does it include TLS and the clients of etcd, ZooKeeper and sqlx.
    Platforms,
    /// The built book: its links, and the explorer in a browser.
    Book,
    /// Every memory ordering, weakened: a model must fail, or a review explain why none does.
    /// (deep)
    Orderings,
    /// Changes by cargo-mutants: a test must notice each, or a review explain it. (deep)
    Survivors,
    /// The loom models with two more preemptions. (deep)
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
    fn run(self, args: &Prove) -> Result<Tally> {
        match self {
            Self::Slow => test::run_slow(),
            Self::Portable => portable(),
            Self::Models => models::run_all(Selection::Slow, 0),
            Self::Shuttle => shuttle(),
            Self::Tsan => tsan::run(),
            Self::Protocols => count(&["--package", "protocols"], &[]),
            Self::Seeds => count(SIMULATION, &[]),
            Self::Learn => count(&["--package", "learn", "--", "--include-ignored"], &[]),
            Self::Mutants => mutants::run(&args.file),
            Self::Promises => promises::run(),
            Self::Semver => promises::semver(),
            Self::Packages => promises::packages(),
            Self::Instructions => bench::prove_instructions(),
            Self::Platforms => unreachable!("it has stages of its own"),
            Self::Book => count(&["--package", "book", "--test", "built"], &[]),
            Self::Orderings => orderings::run(&args.file, args.write),
            Self::Survivors => survivors::run(&args.file),
            Self::DeeperModels => models::run_all(Selection::All, 2),
            Self::DeeperProtocols => {
                count(&["--package", "protocols"], &[("LOCKSET_DEEPER", "1")])
            }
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

fn packages_of_models() -> Vec<&'static str> {
    PACKAGES.iter().flat_map(|package| ["--package", package]).collect()
}

fn portable() -> Result<Tally> {
    let args = [&["--package", "lockset-sync"], packages_of_models().as_slice()].concat();
    count(&args, &[("RUSTFLAGS", "--cfg lockset_portable")])
}

/// Runs all models of a crate in one process. Under shuttle, unlike loom, a deadlock is only a
/// panic, which does not end the process.
fn shuttle() -> Result<Tally> {
    let programs = models::build(&[PACKAGES, &["explorer"]].concat(), "shuttle", Code::Optimized)?;
    test::run_programs(&programs, Selection::All)
}
