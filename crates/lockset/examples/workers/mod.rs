//! Starts copies of the running program as workers, for the examples with several processes.

use std::env;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

#[cfg(target_os = "linux")]
use rustix::process::{Signal, set_parent_process_death_signal};

/// The environment variables that tell a worker where its data is, and which number it has.
const PLACE: &str = "LOCKSET_EXAMPLE_WORKS_IN";
const NUMBER: &str = "LOCKSET_EXAMPLE_WORKER";

/// A worker's process, as its parent sees it; killed when dropped.
pub(crate) struct Worker(Child);

impl Worker {
    /// Starts the running program again as worker `number`. `example` is the example's name.
    pub(crate) fn start(example: &str, dir: &Path, number: u32) -> Result<Self, Box<dyn Error>> {
        let mut command = Command::new(env::current_exe()?);
        // The running program may be the test binary that contains all examples. In that case,
        // these arguments select the example.
        command.args(["--exact", example, "--include-ignored", "--nocapture", "--test-threads=1"]);
        command.env(PLACE, dir).env(NUMBER, number.to_string());
        Ok(Self(command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?))
    }

    /// Returns an error if the worker has failed.
    #[allow(dead_code, reason = "not every example checks its workers while they run")]
    pub(crate) fn is_well(&mut self) -> Result<(), Box<dyn Error>> {
        match self.0.try_wait()? {
            None => Ok(()),
            Some(status) if status.success() => Ok(()),
            Some(status) => Err(format!("a worker ended with {status}").into()),
        }
    }

    /// Kills the worker, as a crash would.
    #[allow(dead_code, reason = "not every example is about crashes")]
    pub(crate) fn kill(mut self) -> Result<(), Box<dyn Error>> {
        self.0.kill()?;
        self.0.wait()?;
        Ok(())
    }

    /// Closes the worker's standard input, which tells the workers of some examples to stop. Then
    /// waits for the worker's end.
    pub(crate) fn join(mut self) -> Result<(), Box<dyn Error>> {
        drop(self.0.stdin.take());
        match self.0.wait()? {
            status if status.success() => Ok(()),
            status => Err(format!("a worker ended with {status}").into()),
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// If this process is a worker, returns the worker's data directory and its number. Otherwise
/// returns `None`.
pub(crate) fn this() -> Option<(PathBuf, u32)> {
    let place = (PathBuf::from(env::var_os(PLACE)?), env::var(NUMBER).ok()?.parse().ok()?);
    // Asks the kernel to kill this process if the parent dies. Otherwise this process could run for
    // ever.
    #[cfg(target_os = "linux")]
    set_parent_process_death_signal(Some(Signal::KILL)).ok()?;
    Some(place)
}
