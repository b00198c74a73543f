//! The part of the command `lockset` that builds quickly: the subcommand `tour`, and the code that
//! reports errors.
//!
//! This library is public only for that command and for the package `tour`. It may change in any
//! release.

#![allow(clippy::disallowed_methods, reason = "the tour simulates work by sleeping")]
#![cfg_attr(not(windows), forbid(unsafe_code))]
#![cfg_attr(windows, deny(unsafe_code))]
#![allow(clippy::missing_errors_doc, reason = "the errors are only printed")]

pub mod error;
pub mod tour;
#[cfg(windows)]
#[allow(unsafe_code, reason = "std has no job objects, and cannot pause a process")]
pub mod windows;

use std::env;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;
use clap::error::{ContextKind, ErrorKind};
use error::{Result, USAGE, complain};

/// The subcommands that only the full command has.
pub const OTHER_VERBS: &[&str] =
    &["run", "once", "lead", "status", "unlock", "list", "compare", "completions", "man"];

/// Reads the command line. For `--help`, `--version` or an error, prints the corresponding text and
/// returns the exit code.
pub fn parse<P: Parser>() -> std::result::Result<P, ExitCode> {
    let words: Vec<_> = env::args_os().collect();
    P::try_parse_from(&words).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => print_help(&error),
        _ => {
            complain(&explanation(error));
            usage_code(words.get(1)).into()
        }
    })
}

/// Returns a URL from the command line, without the whitespace around it. If the argument has only
/// ASCII letters, digits and underscores, it names an environment variable that contains the URL.
pub fn setting(url: &str) -> Result<String> {
    let is_variable = !url.is_empty() && url.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !is_variable {
        return Ok(url.trim().to_owned());
    }
    match env::var(url) {
        Ok(url) if !url.trim().is_empty() => Ok(url.trim().to_owned()),
        _ => {
            Err(format!("{url} is no URL, and no environment variable of that name is set").into())
        }
    }
}

/// Prints the help or the version, which clap returns as an error.
fn print_help(help: &clap::Error) -> ExitCode {
    match help.print().and_then(|()| io::stdout().flush()) {
        // It is no error if the reader has closed the pipe.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            complain(&format!("cannot write to stdout: {error}"));
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

/// Returns what is wrong with the command line, in one line and without clap's advice.
fn explanation(mut error: clap::Error) -> String {
    const ADVICE: [ContextKind; 5] = [
        ContextKind::Suggested,
        ContextKind::SuggestedArg,
        ContextKind::SuggestedSubcommand,
        ContextKind::SuggestedValue,
        ContextKind::Usage,
    ];

    for advice in ADVICE {
        error.remove(advice);
    }
    // clap refers to `--help` only if the error's command has that option.
    let without_help = clap::Command::new("lockset").disable_help_flag(true);
    let text = error.with_cmd(&without_help).to_string();
    // clap puts each item of a list on a line of its own.
    let lines: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    lines.join(" ").trim_start_matches("error: ").to_owned()
}

/// Returns the exit code for wrong arguments of a subcommand.
///
/// The subcommands for scripts use the same code as flock(1). The usual code, 2, would be
/// ambiguous: these subcommands run other programs, and many programs also exit with 2.
fn usage_code(subcommand: Option<&OsString>) -> u8 {
    match subcommand.and_then(|name| name.to_str()) {
        Some("run" | "once" | "lead" | "status" | "unlock" | "list") => USAGE,
        _ => 2,
    }
}
