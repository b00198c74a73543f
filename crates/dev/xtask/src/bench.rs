//! `cargo xtask bench` measures the figures of the book. This file reads the options, and chooses
//! the parts to run. Each part has a module, and [`pages`] writes their figures for `--write`.

mod build_cost;
mod criterion;
mod instructions;
mod load;
mod locks;
mod pages;
mod planted;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, ValueEnum};
pub(crate) use criterion::prove as prove_criterion;
pub(crate) use instructions::{inputs as inputs_of_instructions, prove as prove_instructions};
pub(crate) use locks::PACKAGE;

use crate::Result;
use crate::process::{cargo, run as run_command, target_dir};
use crate::report::Tally;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// All kinds of lock.
    Locks,
    Mutex,
    Rwlock,
    Condvar,
    AsyncMutex,
    Semaphore,
    File,
    Lease,
    /// Many leases, many tasks, hot locks, and small threaded programs.
    Load,
    /// What the feature `diagnostics` costs.
    Diagnostics,
    /// The instructions of uncontended locks, counted by callgrind and compared with
    /// `benches/instructions/README.md`.
    Instructions,
    /// What each feature adds to a build.
    BuildCost,
}

const KINDS: [Part; 7] = [
    Part::Mutex,
    Part::Rwlock,
    Part::Condvar,
    Part::AsyncMutex,
    Part::Semaphore,
    Part::File,
    Part::Lease,
];

/// Compares every lock with its rivals.
#[derive(Args)]
pub(crate) struct Bench {
    /// Compares the locks in about five minutes: in fewer rounds and scenarios, with Redis as the
    /// only server.
    #[arg(long)]
    quick: bool,
    /// Measures only this part; may be given several times.
    #[arg(long, value_enum, value_name = "PART")]
    only: Vec<Part>,
    /// Measures only scenarios with these words in their names, such as "uncontended".
    #[arg(long, value_name = "WORDS")]
    scenario: Option<String>,
    /// Leaves out all rivals but this one, and uses it as the base of every ratio.
    #[arg(long, value_name = "RIVAL")]
    against: Option<String>,
    /// Compares the figures with those of an earlier run, and reports the changes.
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Measures nothing, but checks that two earlier runs agree: no lock that is significantly
    /// ahead in one run may be behind in the other.
    #[arg(long, num_args = 2, value_name = "FILE")]
    agree: Vec<PathBuf>,
    /// Checks that `--baseline` detects a regression, which is planted in a copy of the tree, and
    /// that a run tells a slower lock from a twin. With `--only instructions`, checks that the counts
    /// of instructions show regressions.
    #[arg(long)]
    planted: bool,
    /// Determines all random choices, such as the order of the measurements.
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
    /// The directory for the Markdown page and the raw figures [default: target/lockset-compare]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Writes the figures into the pages that show them: the book's results, README, and the table
    /// of instructions. The locks can only be written all together.
    #[arg(long, conflicts_with_all = ["quick", "scenario", "against", "agree", "planted"])]
    write: bool,
}

pub(crate) fn run(args: &Bench) -> Result<ExitCode> {
    let is_asked = |part: &Part| args.only.contains(part);
    let mut tally = Tally::default();
    if args.planted {
        tally = match args.only[..] {
            [Part::Instructions] => instructions::planted()?,
            _ => planted::run()?,
        };
        println!("\n{tally}");
        return Ok(if tally.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    // `--quick`, `--scenario`, `--against` and `--agree` are meant for the comparison of the locks.
    // If one of these options is given, the other parts run only if `--only` names those parts.
    let is_whole = args.only.is_empty()
        && !args.quick
        && args.scenario.is_none()
        && args.against.is_none()
        && args.agree.is_empty();
    let kinds: Vec<Part> = KINDS.into_iter().filter(is_asked).collect();
    let is_all = args.only.is_empty() || is_asked(&Part::Locks) || kinds == KINDS;
    if is_all {
        locks::compare(args, &[])?;
    } else if !kinds.is_empty() {
        if args.write {
            let why =
                "the page shows one run of all locks: use `--only locks`, or leave out `--write`";
            return Err(why.into());
        }
        locks::compare(args, &kinds)?;
    }
    if is_whole || is_asked(&Part::Load) {
        load::run(args)?;
    }
    if is_whole || is_asked(&Part::Diagnostics) {
        load::diagnostics(args)?;
    }
    if is_whole || is_asked(&Part::Instructions) {
        let counted = instructions::count_all()?;
        if args.write {
            pages::write(&counted)?;
        } else {
            tally += instructions::compare(&fs::read_to_string(instructions::PAGE)?, &counted);
        }
    }
    if is_whole || is_asked(&Part::BuildCost) {
        let costs = build_cost::measure()?;
        if args.write {
            pages::write(&costs)?;
        }
    }
    Ok(if tally.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn out_dir(args: &Bench) -> Result<PathBuf> {
    args.out.clone().map_or_else(|| target_dir().map(|dir| dir.join("lockset-compare")), Ok)
}

/// Compiles a program in `tree` as a user would, and returns the executable's path.
fn build(tree: &Path, target_dir: &Path, package: &str, program: &str) -> Result<PathBuf> {
    let mut build = cargo(&["build", "--release", "--quiet", "--package", package]);
    build.current_dir(tree).env("CARGO_TARGET_DIR", target_dir).env_remove("RUSTFLAGS");
    run_command(&mut build)?;
    Ok(target_dir.join("release").join(program))
}
