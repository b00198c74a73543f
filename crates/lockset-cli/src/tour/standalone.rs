//! The tour as a program of its own, which `cargo run` starts at the root of the workspace.
//!
//! The full command `lockset` takes much longer to build, because it contains the clients of all
//! servers, and the locks of other projects that `lockset compare` measures.

use std::process::ExitCode;

use crate::arguments::{self, WRONG};
use crate::error::{or_failure, tell};
use crate::tour;

/// Runs the tour with the arguments of this process.
pub fn main() -> ExitCode {
    match arguments::parse(WRONG).map(|Cli { verb }| verb) {
        Ok(None) => or_failure(tour::run(&tour::Options::default())).into(),
        Ok(Some(Verb::Tour(options))) if options.needs_a_client() => {
            tell(FULL_PROGRAM);
            WRONG.into()
        }
        Ok(Some(Verb::Tour(options))) => or_failure(tour::run(&options)).into(),
        Ok(Some(Verb::Worker)) => tour::worker::run(),
        Err(exit) => {
            if exit != ExitCode::SUCCESS {
                tell(
                    "write the arguments as in `cargo run --release -- tour mutex --ledger FILE`; \
                     `--help` lists them",
                );
                tell(FULL_PROGRAM);
            }
            exit
        }
    }
}

const EXAMPLE: &str = "Example: cargo run --release -- tour --ledger payments.csv";
const FULL_PROGRAM: &str = "`cargo run` has only the tour, with SQLite; for other servers and \
    commands, install `lockset`: cargo install --locked --path crates/lockset-cli";

/// The guided tour of Lockset. Without a command, it runs all steps on made-up payments.
#[derive(clap::Parser)]
#[command(name = "lockset", bin_name = "cargo run --release --", version, max_term_width = 100)]
#[command(flatten_help = true, after_help = format!("{EXAMPLE}\n\n{FULL_PROGRAM}"))]
struct Cli {
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Run jobs without and with each kind of lock, and see what is lost
    Tour(tour::Options),
    #[command(hide = true)]
    Worker,
}
