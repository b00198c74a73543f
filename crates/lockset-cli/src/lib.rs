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
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;
use clap::error::ErrorKind;
use error::{Result, USAGE, complain};

/// Reads the command line. For `--help`, `--version` or an error, prints the corresponding text and
/// returns the exit code.
pub fn parse<P: Parser>() -> std::result::Result<P, ExitCode> {
    P::try_parse().map_err(|error| print(&error))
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

/// Prints the help or the version. Prints an error as one line, whereas clap would print a
/// paragraph.
fn print(error: &clap::Error) -> ExitCode {
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        return match error.print().and_then(|()| io::stdout().flush()) {
            // It is no error if the reader has closed the pipe.
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                complain(&format!("cannot write to stdout: {error}"));
                ExitCode::FAILURE
            }
            _ => ExitCode::SUCCESS,
        };
    }
    let text = error.to_string();
    let lines = text.lines().map(str::trim);
    let explanation = lines
        .take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"))
        .filter(|line| !line.is_empty() && !line.starts_with("tip:"));
    let line = explanation.collect::<Vec<_>>().join(" ");
    complain(line.trim_start_matches("error: "));
    // The subcommands for scripts report a usage error with the same exit code as flock(1). The
    // usual code, 2, would be ambiguous: these subcommands run other programs, and many programs
    // also exit with 2.
    let is_for_scripts =
        |verb| ["run", "once", "lead", "status", "unlock", "list"].iter().any(|v| verb == *v);
    ExitCode::from(if env::args_os().nth(1).is_some_and(is_for_scripts) { USAGE } else { 2 })
}
