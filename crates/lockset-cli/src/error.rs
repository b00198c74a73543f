//! The command's errors. Each error is printed as one line.

use std::error::Error;
use std::fmt;
use std::io::{self, Write};
use std::iter::successors;

use crate::arguments;

/// Returns the exit code 0 on success. On an error, prints the error and returns 1.
pub(crate) fn or_failure(done: Result<()>) -> u8 {
    done.inspect_err(|error| complain(&in_one_line(&**error))).is_err().into()
}

/// The result of an operation.
///
/// Nearly all errors are only printed, so they are boxed instead of listed in an enum.
pub(crate) type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Debug)]
struct InContext {
    what: String,
    source: Box<dyn Error + Send + Sync>,
}

impl fmt::Display for InContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl Error for InContext {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&*self.source)
    }
}

/// Adds context to an error: what the program was doing.
pub(crate) trait Context<T> {
    /// Puts `what`, such as `cannot write the page`, before the text of the error.
    fn context(self, what: impl fmt::Display) -> Result<T>;
}

impl<T, E: Into<Box<dyn Error + Send + Sync>>> Context<T> for std::result::Result<T, E> {
    fn context(self, what: impl fmt::Display) -> Result<T> {
        self.map_err(|error| InContext { what: what.to_string(), source: error.into() }.into())
    }
}

/// Returns the error and its causes, joined by colons.
pub(crate) fn in_one_line(error: &(dyn Error + 'static)) -> String {
    let mut line = String::new();
    for cause in successors(Some(error), |&cause| cause.source()) {
        let text = cause.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
        // Some libraries repeat the cause in their own message.
        if !line.contains(&text) {
            line += if line.is_empty() { "" } else { ": " };
            line += &text;
        }
    }
    line
}

/// Prints an error to stderr. Does nothing if stderr is closed.
///
/// The error may quote a command-line argument. If that argument is a URL that may contain a
/// password, the URL is left out.
pub(crate) fn complain(line: &str) {
    let mut line = line.to_owned();
    for argument in arguments::given() {
        let argument = argument.to_string_lossy();
        let value = argument.split_once('=').map_or(&*argument, |(_, value)| value);
        let may_have_password =
            |url: &&str| url.contains("://") && (url.contains('@') || url.contains("pass"));
        for url in [&*argument, value].into_iter().filter(may_have_password) {
            line = line
                .replace(url, "URL (which belongs after --url or --server, or in place of LOCK)");
        }
    }
    tell(&line);
}

/// Prints a line to stderr in one write, so that it does not mix with the lines of other processes.
/// Does nothing if stderr is closed.
pub(crate) fn tell(line: &str) {
    let _ = io::stderr().write_all(format!("lockset: {}\n", printable(line)).as_bytes());
}

/// Replaces control characters, which a terminal could interpret as commands.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, "\u{FFFD}")
}
