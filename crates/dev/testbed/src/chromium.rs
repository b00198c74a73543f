//! Starts Chromium without a window, for the tests of pages.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::Error;

/// The name of the program, and of its Debian package.
const PROGRAM: &str = "chromium-headless-shell";

/// These flags turn off what the tests do not need, above all the browser's own use of the network.
const FLAGS: &[&str] = &[
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-smooth-scrolling",
];

/// An installed Chromium with an empty profile, which is removed when this value is dropped.
#[derive(Debug)]
pub struct Chromium {
    program: PathBuf,
    profile: TempDir,
}

impl Chromium {
    /// Finds the browser, and creates its profile.
    ///
    /// # Errors
    ///
    /// If the browser is not in `PATH`, or the profile cannot be created.
    pub fn new() -> Result<Self, Error> {
        let path = env::var_os("PATH").unwrap_or_default();
        let mut candidates = env::split_paths(&path).map(|folder| folder.join(PROGRAM));
        let program = candidates.find(|program| program.is_file());
        let program = program.ok_or(Error::Missing { program: PROGRAM, package: PROGRAM })?;
        Ok(Self { program, profile: tempfile::tempdir()? })
    }

    /// Returns the command that starts the browser.
    #[must_use]
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(FLAGS).arg(format!("--user-data-dir={}", self.profile.path().display()));
        // Chromium does not start as root with its sandbox.
        #[cfg(unix)]
        if rustix::process::geteuid().is_root() {
            command.arg("--no-sandbox");
        }
        command
    }

    /// Returns the elements of a page as HTML, after the browser has loaded the page with these
    /// additional flags.
    ///
    /// # Errors
    ///
    /// If the browser fails.
    pub fn dom_of(&self, page: &Path, flags: &[&str]) -> Result<String, Error> {
        let mut command = self.command();
        command.args(flags).arg("--dump-dom").arg(format!("file://{}", page.display()));
        let output = command.output()?;
        if !output.status.success() {
            let log = String::from_utf8_lossy(&output.stderr).into_owned();
            return Err(Error::NotReady { program: PROGRAM, log });
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
