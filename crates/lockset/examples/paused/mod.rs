//! Runs the process of Ada, the lock holder in the examples about fences (fencing tokens). The
//! operating system really stops this process, with `SIGSTOP`.

use std::env;
use std::error::Error;
use std::io::{BufRead, BufReader, Write, stdin};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, waitpid};

/// The environment variable with the address of the data: a directory or a URL. It is set only in
/// Ada's process.
const ADDRESS: &str = "LOCKSET_EXAMPLE_ADA";

/// The prefix that distinguishes Ada's output from the test runner's output.
const SAYS: &str = "Ada: ";

/// The parent's handle on Ada's process. Dropping it kills the process, even a stopped one.
pub(crate) struct Ada(Child);

impl Ada {
    /// Starts the running program again as Ada's process. `example` is the example's name.
    pub(crate) fn start(example: &str, address: &str) -> Result<Self, Box<dyn Error>> {
        let mut command = Command::new(env::current_exe()?);
        // If the running program is the one that tests all examples, these arguments select the
        // example.
        command.args(["--exact", example, "--include-ignored", "--nocapture", "--test-threads=1"]);
        command.env(ADDRESS, address).stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(Self(command.spawn()?))
    }

    /// Waits until the system reports that Ada's process is stopped. Then sends the line for which
    /// [`stop_here`] waits. Ada's process reads that line after [`resume`](Self::resume).
    pub(crate) fn until_stopped(&mut self) -> Result<(), Box<dyn Error>> {
        match waitpid(Some(Pid::from_child(&self.0)), WaitOptions::UNTRACED)? {
            Some((_, status)) if status.stopped() => {}
            _ => return Err("Ada's process has ended instead of stopping".into()),
        }
        Ok(writeln!(self.0.stdin.as_ref().ok_or("a pipe is missing")?, "go on")?)
    }

    /// Continues Ada's process, waits for its end, and returns the messages that it printed.
    pub(crate) fn resume(mut self) -> Result<Vec<String>, Box<dyn Error>> {
        kill_process(Pid::from_child(&self.0), Signal::CONT)?;
        let lines = BufReader::new(self.0.stdout.take().ok_or("a pipe is missing")?).lines();
        let said = |line: String| Some(line.strip_prefix(SAYS)?.to_owned());
        let said = lines.map_while(Result::ok).filter_map(said).collect();
        match self.0.wait()? {
            status if status.success() => Ok(said),
            status => Err(format!("Ada's process ended with {status}, after {said:?}").into()),
        }
    }
}

impl Drop for Ada {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// In Ada's process: returns the address of the data. In any other process: returns `None`.
pub(crate) fn address() -> Option<String> {
    let address = env::var(ADDRESS).ok()?;
    // Asks the kernel to kill this process if the parent dies. Otherwise this process could stay
    // stopped for ever.
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL)).ok()?;
    Some(address)
}

/// In Ada's process: stops the whole process here until the parent continues it.
pub(crate) fn stop_here() -> Result<(), Box<dyn Error>> {
    kill_process(getpid(), Signal::STOP)?;
    // The signal may stop this thread a little later than the process's other threads. So this
    // thread waits for a line that the parent sends when the whole process is stopped.
    match stdin().read_line(&mut String::new())? {
        0 => Err("the parent process has ended".into()),
        _ => Ok(()),
    }
}

/// In Ada's process: reports why Ada's write to the data was refused.
pub(crate) fn say(refused: &dyn Error) {
    println!("\n{SAYS}{refused}");
}
