//! The guided tour, which `cargo run` starts at the root of the workspace.
//!
//! This program contains only the tour. The full command `lockset` takes much longer to build,
//! because it also contains the client libraries for all kinds of servers, and the locks from other
//! projects that `lockset compare` measures. If the user asks for another subcommand, or for a tour
//! on a server, this program starts the full command with `cargo run`.

use std::env;
use std::process::{Command, ExitCode};

use lockset_cli::error::{or_failure, tell};
use lockset_cli::tour;

#[derive(clap::Parser)]
#[command(bin_name = "lockset")]
enum Verb {
    /// Run jobs without and with each kind of lock, and see what is lost
    Tour(tour::Options),
    Worker,
}

fn main() -> ExitCode {
    let words: Vec<_> = env::args_os().skip(1).collect();
    let has_url = words.iter().any(|word| word.to_string_lossy().starts_with("--url"));
    let verb = match words.first() {
        None => Ok(Verb::Tour(tour::Options::default())),
        Some(verb) if (verb == "tour" || verb == "worker") && !has_url => lockset_cli::parse(),
        Some(_) => return run_the_command(),
    };
    match verb {
        Ok(Verb::Tour(options)) => or_failure(tour::run(&options)).into(),
        Ok(Verb::Worker) => tour::worker::run(),
        Err(exit) => exit,
    }
}

/// Replaces this process with `cargo run` of the command `lockset`. Returns only after an error.
fn run_the_command() -> ExitCode {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../../lockset-cli/Cargo.toml");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["run", "--manifest-path", manifest]);
    if !cfg!(debug_assertions) {
        cargo.arg("--release");
    }
    cargo.arg("--").args(env::args_os().skip(1));
    #[cfg(unix)]
    let error = std::os::unix::process::CommandExt::exec(&mut cargo);
    // Windows cannot replace a process.
    #[cfg(windows)]
    let error = match cargo.status() {
        Ok(status) => std::process::exit(status.code().unwrap_or(1)),
        Err(error) => error,
    };
    tell(&format!("cannot start cargo: {error}"));
    ExitCode::FAILURE
}
