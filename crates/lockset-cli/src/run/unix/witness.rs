//! Tells whether a signal was sent to the wrapper alone, or to its whole process group.
//!
//! A command that shares the wrapper's group must not get a signal twice, because a second TERM or
//! INT interrupts many a clean-up. The kernel does not say where a signal was aimed. So a *witness*
//! sits in the group and blocks all signals, and `/proc` shows which of them it has been sent.
//!
//! The witness is cat(1), which ends when the wrapper's pipe closes. A copy of this program would
//! not do: `pkill lockset` would reach it, and so look like a signal to the group.

use std::io::{self, PipeWriter};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::{SigSet, Signal};
use nix::unistd::Pid;

use super::signals::{discard, pending};
use super::tree::{Tree, end_child};

/// How long a signal may take to reach the group after it has reached the wrapper. timeout(1)
/// signals its child first, and then its group.
const DELAY: Duration = Duration::from_millis(20);

pub(super) struct Witness {
    pid: Pid,
    _stdin: PipeWriter,
    /// What earlier witnesses have seen, and the wrapper has yet to handle.
    seen: SigSet,
}

impl Witness {
    /// Starts a witness, and excludes it from `tree`.
    pub(super) fn start(tree: &mut Tree) -> io::Result<Self> {
        let (reader, stdin) = io::pipe()?;
        let mut command = Command::new("/bin/cat");
        command.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        #[allow(unsafe_code, reason = "only the forked child can do this before cat runs")]
        // SAFETY: the closure only makes a system call.
        let child = unsafe { command.pre_exec(|| Ok(SigSet::all().thread_block()?)) }.spawn()?;
        let pid = Pid::from_raw(child.id().cast_signed());
        tree.exclude(pid);
        Ok(Self { pid, _stdin: stdin, seen: SigSet::empty() })
    }

    /// Returns whether a signal that the wrapper has just received was sent to its whole group.
    pub(super) fn has_seen(&mut self, signal: Signal, tree: &mut Tree) -> bool {
        if !self.signals().contains(signal) {
            thread::sleep(DELAY);
        }
        let seen = self.signals();
        if !seen.contains(signal) {
            return false;
        }
        // A copy that was sent to the wrapper alone belongs to the same request. A pending TSTP is
        // left alone, because CONT may cancel it at any moment.
        if signal != Signal::SIGTSTP {
            discard(signal);
        }
        // A signal stays pending in the witness, so only a new witness can see it again.
        if let Ok(next) = Self::start(tree) {
            *self = next;
        } else {
            end_child(self.pid);
        }
        let unhandled = pending();
        self.seen = seen.iter().filter(|one| *one != signal && unhandled.contains(*one)).collect();
        true
    }

    fn signals(&self) -> SigSet {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap_or_default();
        let hex = status.lines().find_map(|line| line.strip_prefix("ShdPnd:"));
        let bits = hex.and_then(|hex| u128::from_str_radix(hex.trim(), 16).ok()).unwrap_or(0);
        let is_set = |signal: &Signal| bits & (1 << (*signal as u32 - 1)) != 0;
        Signal::iterator().filter(is_set).chain(&self.seen).collect()
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        end_child(self.pid);
    }
}
