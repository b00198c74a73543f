//! The guard: a second process, which starts a command and kills its job before the lease ends. It
//! backs up the *wrapper*, the `lockset` process that holds the lease.
//!
//! A wrapper that is killed or paused does not renew its lease, but the job would go on. So the
//! wrapper regularly sends the guard a deadline. Each deadline lies shortly before the end of the
//! lease. The guard kills the job when the latest deadline passes, or when the wrapper is gone. As
//! the command's parent, the guard is the root of the job's [tree](super::tree), with or without
//! the wrapper.
//!
//! The two processes exchange lines of JSON through a socket. The wrapper sends a [`Plan`], and
//! then [`Update`]s. The guard sends [`Report`]s, and SIGCHLD after each of them.
//!
//! This file is the wrapper's side, and [`process`] is the guard's.

mod process;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{iter, mem};

use lockset::RemoteLease;
use nix::sys::signal::Signal::SIGCONT;
use nix::sys::signal::{SigSet, kill};
use nix::time::ClockId;
use nix::unistd::Pid;
use rustix::io::{FdFlags, fcntl_setfd};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::launch::Launch;
use super::tree::end_child;
use crate::daemon::Daemons;
use crate::run::timing::{OnLost, Timing};
pub(crate) use process::main;

/// The wrapper's side of a guard. Dropping it ends the guard, and leaves the job alone.
pub(super) struct Guard<'a> {
    pub(super) pid: Pid,
    lease: &'a RemoteLease,
    timing: &'a Timing,
    channel: Channel,
    /// The latest deadline, on the machine's monotonic clock.
    deadline: Duration,
}

/// What the guard tells the wrapper.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    /// The command has started, with this id.
    Started(i32),
    /// The command could not be started, for this number of an error of the system.
    Failed(i32),
    /// The command was not started, because the first deadline had passed.
    TooLate,
    /// The command has ended, stopped or continued. The number is its raw status.
    Changed(i32),
    /// The guard has no child left.
    Childless,
}

impl<'a> Guard<'a> {
    /// Starts the guard, which starts the command. Fails with `TimedOut` if the lease is lost
    /// already.
    pub(super) fn start(
        command: &Command,
        launch: Launch,
        daemons: Daemons,
        lease: &'a RemoteLease,
        timing: &'a Timing,
    ) -> io::Result<(Self, Pid)> {
        let cannot = |error| io::Error::other(format!("cannot start its watchdog: {error}"));
        let (pid, channel) = spawn(command).map_err(cannot)?;
        let mut guard = Self { pid, lease, timing, channel, deadline: Duration::ZERO };
        let deadline = match timing.on_lost {
            OnLost::Ignore => None,
            _ => Some(guard.extend().ok_or(io::ErrorKind::TimedOut)?),
        };
        let words = iter::once(command.get_program()).chain(command.get_args());
        let plan = Plan { words: words.map(OsString::from).collect(), launch, daemons, deadline };
        guard.channel.send(&plan).map_err(cannot)?;
        match guard.channel.receive().map_err(cannot)? {
            Report::Started(command) => {
                // A guard that is paused must not block the wrapper.
                guard.channel.socket().set_nonblocking(true)?;
                Ok((guard, Pid::from_raw(command)))
            }
            Report::Failed(number) => Err(io::Error::from_raw_os_error(number)),
            _ => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    /// Returns the guard's next report, if one has arrived.
    pub(super) fn next_report(&mut self) -> Option<Report> {
        self.channel.receive().ok()
    }

    /// Sends the current deadline, if the job has one. Returns when to call this again.
    pub(super) fn postpone(&mut self) -> Option<Instant> {
        if self.timing.on_lost == OnLost::Ignore {
            return None;
        }
        if let Some(deadline) = self.extend() {
            // If the guard is gone, the wrapper still stops the job in time.
            let _ = self.channel.send(&Update::Deadline(deadline));
        }
        // A renewal may succeed at the last moment. The guard has to learn of the renewal before
        // the old deadline passes. The time between the renewal and that deadline is at least half
        // of the *reserve*. The reserve is the time from when the wrapper sends KILL until the
        // lease ends.
        Some(Instant::now() + self.timing.reserve() / 3)
    }

    /// Sends the job's [sessions](super::tree::Tree::sessions).
    pub(super) fn set_sessions(&self, sessions: &BTreeSet<u32>) {
        let _ = self.channel.send(&Update::Sessions(sessions.clone()));
    }

    /// Returns the time until the guard kills the job.
    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_sub(clock())
    }

    /// Lets a guard go on that has been stopped.
    pub(super) fn resume(&self) {
        let _ = kill(self.pid, SIGCONT);
    }

    /// Moves the deadline to the middle of the lease's reserve, and returns it. Returns `None` if
    /// the lease is lost.
    fn extend(&mut self) -> Option<Duration> {
        // The clock is read first, so that a pause between the two calls makes the deadline
        // earlier, not later.
        let now = clock();
        let remaining = self.lease.remaining();
        if remaining.is_zero() {
            return None;
        }
        self.deadline = now + remaining + self.timing.grace() + self.timing.reserve() / 2;
        Some(self.deadline)
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        // The socket closes only after the guard has been killed, so the guard does not conclude
        // that the wrapper has died.
        end_child(self.pid);
    }
}

/// The variable that tells the guard the descriptor of its socket.
const SOCKET: &str = "LOCKSET_GUARD_SOCKET";

/// What the guard has to run. The command inherits the guard's environment and descriptors.
#[derive(Serialize, Deserialize)]
struct Plan {
    words: Vec<OsString>,
    launch: Launch,
    daemons: Daemons,
    /// The first deadline, on the machine's monotonic clock. Without one, the job is never killed.
    deadline: Option<Duration>,
}

/// What the wrapper tells the guard while the job runs.
#[derive(Serialize, Deserialize)]
enum Update {
    Deadline(Duration),
    Sessions(BTreeSet<u32>),
}

/// One end of the socket between a wrapper and its guard.
struct Channel {
    reader: BufReader<UnixStream>,
    /// The part of a line that has arrived so far.
    line: Vec<u8>,
}

impl Channel {
    fn new(socket: UnixStream) -> Self {
        Self { reader: BufReader::new(socket), line: Vec::new() }
    }

    fn socket(&self) -> &UnixStream {
        self.reader.get_ref()
    }

    fn send(&self, message: &impl Serialize) -> io::Result<()> {
        self.socket().write_all((serde_json::to_string(message)? + "\n").as_bytes())
    }

    fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        if self.reader.read_until(b'\n', &mut self.line)? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it has ended"));
        }
        Ok(serde_json::from_slice(&mem::take(&mut self.line))?)
    }
}

/// Starts a guard with the environment that `command` is to have.
fn spawn(command: &Command) -> io::Result<(Pid, Channel)> {
    let (socket, other_end) = UnixStream::pair()?;
    let mut guard = Command::new(own_program()?);
    guard.arg0("lockset").arg("guard");
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => guard.env(name, value),
            None => guard.env_remove(name),
        };
    }
    guard.env(SOCKET, other_end.as_raw_fd().to_string());
    // The guard has to outlive KILL to the wrapper's group.
    guard.process_group(0);
    let prepare = move || {
        fcntl_setfd(&other_end, FdFlags::empty())?;
        // A service manager may send TERM to all processes of a service. The guard has to end last.
        Ok(SigSet::all().thread_block()?)
    };
    #[allow(unsafe_code, reason = "only the forked child can do this before the guard runs")]
    // SAFETY: `prepare` only makes system calls. It allocates nothing and locks nothing, so it does
    // not need the threads that a forked child lacks.
    let child = unsafe { guard.pre_exec(prepare) }.spawn()?;
    Ok((Pid::from_raw(child.id().cast_signed()), Channel::new(socket)))
}

#[cfg(target_os = "linux")]
fn own_program() -> io::Result<PathBuf> {
    use std::ffi::OsStr;
    use std::fs::File;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::fs::MetadataExt;

    // This path works even if an upgrade has replaced the program.
    let link = PathBuf::from("/proc/self/exe");
    if let Ok(linked) = link.metadata() {
        // Under valgrind, the link leads to valgrind itself, unless it is opened or read.
        let opened = File::open(&link).and_then(|file| file.metadata());
        let is_other = opened.is_ok_and(|opened| opened.ino() != linked.ino());
        return if is_other { link.read_link() } else { Ok(link) };
    }
    // Without `/proc`, the path by which this process was started has to do.
    std::path::absolute(OsStr::from_bytes(rustix::param::linux_execfn().to_bytes()))
}

#[cfg(not(target_os = "linux"))]
fn own_program() -> io::Result<PathBuf> {
    std::env::current_exe()
}

/// Reads the machine's monotonic clock. Unlike an [`Instant`], its value can be sent to another
/// process.
fn clock() -> Duration {
    ClockId::CLOCK_MONOTONIC.now().expect("`Instant` reads this clock too").into()
}
