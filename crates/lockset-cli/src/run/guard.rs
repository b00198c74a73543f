//! The guard: a second process, which kills a command before the command's lease ends. It backs up
//! the *wrapper*, the `lockset` process that holds the lease and runs the command.
//!
//! A wrapper that is killed or paused does not renew its lease, but its command would go on. So the
//! wrapper regularly sends the guard a deadline. Each deadline lies shortly before the end of the
//! lease. The guard kills the command's process group when the latest deadline passes, or when the
//! wrapper is gone.
//!
//! Some programs, such as timeout(1) and `lockset run` itself, move their children into another
//! process group. To find these *strays*, the command gets a unique environment variable, its
//! [`Mark`], which all its children inherit.
//!
//! The guard's stdin is a pipe that carries 8-byte numbers. The first number is the id of the
//! process group. All others are deadlines, in nanoseconds of the machine's monotonic clock.

use std::io::{self, PipeWriter, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{self, Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{env, fs, iter, thread};

use lockset::RemoteLease;
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::unistd::{Pid, getpgid, getsid};
use rustix::time::{ClockId, clock_gettime};

use super::timing::Timing;

/// The main function of the guard process.
pub(crate) fn main() -> u8 {
    // A service manager may send TERM to all processes of a service. The guard has to end last.
    let _ = SigSet::all().thread_block();
    let mut numbers = iter::from_fn(|| {
        let mut bytes = [0; 8];
        io::stdin().read_exact(&mut bytes).ok().map(|()| u64::from_ne_bytes(bytes))
    });
    // For `killpg`, 0 and 1 do not mean one particular group.
    let group = numbers.next().and_then(|id| i32::try_from(id).ok()).filter(|id| *id > 1);
    let Some(group) = group else { return 0 };
    let (sender, deadlines) = mpsc::channel();
    let mut deadline = numbers.next();
    let mark = Mark::new(process::id(), deadline.unwrap_or_default());
    thread::spawn(move || numbers.try_for_each(|deadline| sender.send(deadline)));
    while let Some(at) = deadline {
        deadline = deadlines.recv_timeout(Duration::from_nanos(at).saturating_sub(clock())).ok();
    }
    mark.kill_all(Pid::from_raw(group));
    0
}

/// The name and the value of an environment variable that only one command and its children have.
pub(super) struct Mark(pub(super) String, pub(super) String);

impl Mark {
    /// The guard's id is in the name, so that a command that runs under several leases has a
    /// separate mark for each lease.
    fn new(guard: u32, first_deadline: u64) -> Self {
        Self(format!("LOCKSET_GUARD_{guard}"), first_deadline.to_string())
    }

    /// Returns the processes with this mark that have left `group`. Daemons are not included: they
    /// have also left the session. On systems other than Linux, the result is empty.
    pub(super) fn strays(&self, group: Pid) -> Vec<Pid> {
        let (session, variable) = (getsid(None), format!("{}={}", self.0, self.1));
        let is_marked = |pid: &Pid| {
            let all = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            all.split(|byte| *byte == 0).any(|one| one == variable.as_bytes())
        };
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let has_left =
            |pid: &Pid| getsid(Some(*pid)) == session && getpgid(Some(*pid)) != Ok(group);
        pids.map(Pid::from_raw).filter(has_left).filter(is_marked).collect()
    }

    /// Kills the command's process group, and its strays.
    pub(super) fn kill_all(&self, group: Pid) {
        let _ = killpg(group, Signal::SIGKILL);
        // A stray may start another process before it is killed. The number of rounds is limited,
        // because a process that waits for a disk may not end at once.
        for _ in 0..10 {
            let strays = self.strays(group);
            strays.iter().for_each(|pid| _ = kill(*pid, Signal::SIGKILL));
            if strays.is_empty() {
                break;
            }
        }
    }
}

/// The wrapper's side of a guard. Dropping it ends the guard, and leaves the command alone.
pub(super) struct Guard<'a> {
    lease: &'a RemoteLease,
    timing: &'a Timing,
    process: Child,
    pipe: PipeWriter,
    /// The latest deadline, on the machine's monotonic clock.
    deadline: Duration,
}

impl<'a> Guard<'a> {
    /// Starts the guard. Fails with `TimedOut` if the lease is lost already.
    pub(super) fn start(lease: &'a RemoteLease, timing: &'a Timing) -> io::Result<Self> {
        // On Linux, this path works even if an upgrade has replaced the program.
        let own =
            if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { env::current_exe()? };
        let (stdin, pipe) = io::pipe()?;
        // A guard that is paused must not block the wrapper.
        rustix::io::ioctl_fionbio(&pipe, true)?;
        let mut command = Command::new(own);
        command.arg0("lockset").arg("guard").process_group(0);
        command.stdin(stdin).stdout(Stdio::null()).stderr(Stdio::null());
        let cannot = |error| io::Error::other(format!("cannot start its guard: {error}"));
        let process = command.spawn().map_err(cannot)?;
        let mut guard = Self { lease, timing, process, pipe, deadline: Duration::ZERO };
        if guard.extend().is_none() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(guard)
    }

    /// Returns a function that tells the guard the id of the calling process, and the first
    /// deadline. The forked child, which becomes the command, calls that function. So the guard
    /// knows the command from the start, no matter when the wrapper is killed.
    pub(super) fn announcement(&self) -> io::Result<impl Fn() -> io::Result<()> + use<>> {
        let (pipe, deadline) = (self.pipe.try_clone()?, self.deadline_as_bytes());
        Ok(move || {
            (&pipe).write_all([u64::from(process::id()).to_ne_bytes(), deadline].as_flattened())
        })
    }

    /// Returns the command's mark. Call this before the first [`report`](Self::report).
    pub(super) fn mark(&self) -> Mark {
        Mark::new(self.process.id(), u64::from_ne_bytes(self.deadline_as_bytes()))
    }

    /// Sends the current deadline. Returns when to call this again.
    pub(super) fn report(&mut self) -> Instant {
        if self.extend().is_some() {
            // If the guard is gone, the wrapper still stops the command in time.
            let _ = (&self.pipe).write(&self.deadline_as_bytes());
        }
        // A renewal may succeed at the last moment. The guard has to learn of the renewal before
        // the old deadline passes. The time between the renewal and that deadline is at least half
        // of the *reserve*. The reserve is the time from when the wrapper sends KILL until the
        // lease ends.
        Instant::now() + self.timing.reserve() / 3
    }

    /// Returns the time until the guard kills the command.
    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_sub(clock())
    }

    /// Moves the deadline to the middle of the lease's reserve. Returns `None` if the lease is lost.
    fn extend(&mut self) -> Option<()> {
        // The clock is read first, so that a pause between the two calls makes the deadline
        // earlier, not later.
        let (now, remaining) = (clock(), self.lease.remaining());
        let after_loss = self.timing.grace() + self.timing.reserve() / 2;
        (!remaining.is_zero()).then(|| self.deadline = now + remaining + after_loss)
    }

    fn deadline_as_bytes(&self) -> [u8; 8] {
        (self.deadline.as_nanos() as u64).to_ne_bytes()
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        // The pipe closes only after the guard has been killed, so the guard does not conclude that
        // the wrapper has died.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Reads the machine's monotonic clock. Unlike an [`Instant`], its value can be sent to another
/// process.
fn clock() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}
