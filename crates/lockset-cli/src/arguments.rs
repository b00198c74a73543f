//! Reads the command line, and reports wrong arguments in one line.

mod passwords;

use std::env;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::LazyLock;

use clap::Parser;
use clap::error::{ContextKind, ErrorKind};

use crate::error::{Result, complain};

/// The usual exit code for wrong arguments.
pub(crate) const WRONG: u8 = 2;

/// Returns the arguments with which this process was started. After [`parse`], those of
/// [`env::args_os`] lack their passwords.
pub(crate) fn given() -> &'static [OsString] {
    static GIVEN: LazyLock<Vec<OsString>> = LazyLock::new(|| env::args_os().collect());
    &GIVEN
}

/// Reads the command line, and hides its passwords from other processes. Call this before a thread
/// starts.
///
/// For `--help`, `--version` or an error, prints the corresponding text and
/// returns the exit code. That is `usage_code` for wrong arguments.
pub(crate) fn parse<P: Parser>(usage_code: u8) -> std::result::Result<P, ExitCode> {
    passwords::hide(given());
    P::try_parse_from(given()).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => print_help(&error),
        _ => {
            complain(&explanation(error));
            usage_code.into()
        }
    })
}

/// Returns a URL from the command line, without the whitespace around it. If the argument has only
/// ASCII letters, digits and underscores, it names an environment variable that contains the URL.
pub(crate) fn setting(url: &str) -> Result<String> {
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
