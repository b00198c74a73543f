//! The guided tour, which `cargo run` starts at the root of the workspace.
//!
//! This program contains only the tour. The full command `lockset` takes much longer to build,
//! because it also contains the client libraries for all kinds of servers, and the locks from other
//! projects that `lockset compare` measures. If the user asks for another subcommand, or for a tour
//! on a server, this program says so, and starts the full command with `cargo run`. It answers
//! `--help` and wrong arguments by itself.

use std::env;
use std::process::{Command, ExitCode};

use lockset_cli::error::{or_failure, tell};
use lockset_cli::{OTHER_VERBS, tour};

/// The guided tour of Lockset. Without a command, it runs all steps on made-up payments.
#[derive(clap::Parser)]
#[command(name = "lockset", bin_name = "cargo run --release --", version, max_term_width = 100)]
#[command(flatten_help = true, after_help = after_help())]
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

fn main() -> ExitCode {
    let mut words = env::args_os().skip(1).skip_while(|word| word == "help");
    if let Some(verb) = words.next().filter(|word| OTHER_VERBS.iter().any(|verb| word == verb)) {
        return run_the_command(&verb.to_string_lossy());
    }
    match lockset_cli::parse().map(|Cli { verb }| verb) {
        Ok(None) => or_failure(tour::run(&tour::Options::default())).into(),
        Ok(Some(Verb::Tour(options))) if options.needs_a_client() => run_the_command("tour --url"),
        Ok(Some(Verb::Tour(options))) => or_failure(tour::run(&options)).into(),
        Ok(Some(Verb::Worker)) => tour::worker::run(),
        Err(exit) => {
            if exit != ExitCode::SUCCESS {
                tell(
                    "write the arguments as in `cargo run --release -- tour mutex --ledger FILE`; \
                     `--help` lists them",
                );
            }
            exit
        }
    }
}

fn after_help() -> String {
    format!(
        "Example: cargo run --release -- tour --ledger payments.csv\n\n\
         A server other than SQLite and these commands need the full program `lockset`, whose first \
         build takes several minutes: {}",
        OTHER_VERBS.join(", ")
    )
}

/// Replaces this process with `cargo run` of the command `lockset`, which `what` needs. Returns
/// only after an error.
fn run_the_command(what: &str) -> ExitCode {
    tell(&format!(
        "`{what}` needs the full program, with the clients of all servers; its first build takes \
         several minutes"
    ));
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../../lockset-cli/Cargo.toml");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| env!("CARGO").into()));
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
