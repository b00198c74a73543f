//! `cargo xtask COMMAND` runs the checks, tests, proofs and benchmarks, for contributors and for
//! CI. It needs only a Rust toolchain. If other tools are missing, it reports them. Every verb
//! but `test` also installs them.

mod asan;
mod bench;
mod check;
mod copy;
mod coverage;
mod dist;
mod examples;
mod features;
mod inputs;
mod install;
mod lowest;
mod models;
mod mutants;
mod orderings;
mod packaged;
mod packages;
mod platforms;
mod process;
mod programs;
mod promises;
mod prove;
mod released_docs;
mod releases;
mod report;
mod reviews;
mod source;
mod stalls;
mod survivors;
mod test;
mod tidy;
mod tools;
mod tsan;

use std::env;
use std::error::Error;
use std::path::Path;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::report::{Report, Tally};

/// Errors are only shown to people, so any error with a message will do.
type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Checks, tests, proves and measures Lockset.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Checks format, lints, house rules and documentation, and that the proofs compile.
    Check,
    /// Checks only the house rules.
    Tidy,
    /// Tests all four kinds of lock. Needs only Rust and a C compiler, unless `--servers` is given.
    Test(test::Test),
    /// Runs the longer proofs: models, mutants, sanitizers, long-running fault tests.
    Prove(prove::Prove),
    /// Tests the crates for Windows under Wine, and checks their types for other targets. Needs
    /// root.
    Platforms,
    /// Compares every lock with its rivals.
    Bench(bench::Bench),
    /// Packs the command, its manual and its completions into an archive in `target/dist`.
    Dist,
}

fn main() -> ExitCode {
    let Cli { verb } = Cli::parse();
    match env::set_current_dir(root()).map_err(Into::into).and_then(|()| run(&verb)) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("xtask: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The variables that make a model or a simulation try fewer cases.
const NARROWING: &[&str] = &[
    "LOCKSET_SCHEDULE",
    "LOCKSET_SEED",
    "LOCKSET_SEEDS",
    "LOOM_CHECKPOINT_FILE",
    "LOOM_MAX_DURATION",
    "LOOM_MAX_PERMUTATIONS",
    "LOOM_MAX_PREEMPTIONS",
];

fn run(verb: &Verb) -> Result<ExitCode> {
    if matches!(verb, Verb::Test(_) | Verb::Prove(_))
        && let Some(name) = NARROWING.iter().find(|name| env::var_os(name).is_some())
    {
        return Err(format!("{name} is set, so a check could pass on fewer cases; unset it").into());
    }
    match verb {
        Verb::Check => check::run(),
        Verb::Tidy => Ok(alone("house rules", tidy::run)),
        Verb::Test(args) => test::run(args),
        Verb::Prove(args) => prove::run(args),
        Verb::Platforms => Ok(alone("platforms", || platforms::prove(platforms::ALL))),
        Verb::Bench(args) => bench::run(args),
        Verb::Dist => dist::run(),
    }
}

/// Runs a command that has one stage.
fn alone(name: &str, stage: impl FnOnce() -> Result<Tally>) -> ExitCode {
    let report = Report::default();
    report.stage(name, stage);
    report.finish()
}

/// Returns the workspace's root. It becomes the current directory, so all paths are relative to it.
fn root() -> &'static Path {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(3).unwrap_or(here)
}
