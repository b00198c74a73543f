//! Starts a command in its process group, with the signal settings of the wrapper's caller.
//!
//! The command's parent calls this: the guard for a lease, and the wrapper for a lock file.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::libc;
use nix::unistd::{ForkResult, Pid, fork, setpgid, tcsetpgrp};
use rustix::process::{WaitOptions, waitpid};
use serde::{Deserialize, Serialize};

use super::signals::Inherited;

/// The process group in which a command starts.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Group {
    /// The wrapper's group, so that the command can use the terminal whenever the wrapper can.
    Shared,
    /// A new group that the command does not lead, so that the command may call setsid(2).
    Joined,
    /// A new group that the command leads.
    Led,
    /// Like `Led`, and the group gets the terminal.
    Foreground,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) group: Group,
    pub(super) signals: Inherited,
    /// Whether the kernel kills the command when its parent ends. Only Linux does that.
    pub(super) ends_with_parent: bool,
}

/// A command that has started.
#[derive(Clone, Copy)]
pub(super) struct Started {
    pub(super) command: Pid,
    /// The command's process group, unless that is the wrapper's.
    pub(super) group: Option<Pid>,
}

impl Launch {
    /// Starts the command, and returns when it has been executed. If there is a new group, calls
    /// `on_group` as soon as its id is known. The calling thread must block SIGTTOU.
    pub(super) fn start(
        &self,
        mut command: Command,
        on_group: impl FnOnce(Pid),
    ) -> io::Result<Started> {
        match self.group {
            Group::Shared => Ok(Started { command: self.spawn(command)?, group: None }),
            Group::Joined => {
                let founder = Founder::start()?;
                on_group(founder.0);
                command.process_group(founder.0.as_raw());
                Ok(Started { command: self.spawn(command)?, group: Some(founder.0) })
            }
            Group::Led | Group::Foreground => {
                command.process_group(0);
                let command = self.spawn(command)?;
                on_group(command);
                Ok(Started { command, group: Some(command) })
            }
        }
    }

    fn spawn(&self, mut command: Command) -> io::Result<Pid> {
        let terminal = (self.group == Group::Foreground).then(|| File::open("/dev/tty").ok());
        let signals = self.signals;
        #[cfg(target_os = "linux")]
        let tied_to = self.ends_with_parent.then(Pid::this);
        let prepare = move || {
            #[cfg(target_os = "linux")]
            if let Some(parent) = tied_to {
                use nix::sys::signal::{Signal::SIGKILL, raise};

                nix::sys::prctl::set_pdeathsig(SIGKILL)?;
                // The kernel sends nothing if the parent has ended since the fork.
                if nix::unistd::getppid() != parent {
                    raise(SIGKILL)?;
                }
            }
            if let Some(Some(terminal)) = &terminal {
                // This fails only after a hang-up, of which the command learns by itself.
                let _ = tcsetpgrp(terminal, Pid::this());
            }
            signals.restore()
        };
        #[allow(unsafe_code, reason = "only the forked child can do this before the command runs")]
        // SAFETY: `prepare` only makes system calls. It allocates nothing and locks nothing, so it
        // does not need the threads that a forked child lacks.
        let child = unsafe { command.pre_exec(prepare) }.spawn()?;
        Ok(Pid::from_raw(child.id().cast_signed()))
    }
}

/// A process that creates a group and ends. The group exists until this value is dropped, and then
/// for as long as it has other members.
struct Founder(Pid);

impl Founder {
    #[allow(unsafe_code, reason = "only a new process can create a process group")]
    fn start() -> io::Result<Self> {
        // SAFETY: the child only makes system calls.
        match unsafe { fork() }? {
            ForkResult::Child => {
                let _ = setpgid(Pid::this(), Pid::this());
                // SAFETY: the call runs no code of this program.
                unsafe { libc::_exit(0) }
            }
            ForkResult::Parent { child } => {
                // Both processes make this call, because either may run first.
                let _ = setpgid(child, child);
                Ok(Self(child))
            }
        }
    }
}

impl Drop for Founder {
    fn drop(&mut self) {
        let _ = waitpid(rustix::process::Pid::from_raw(self.0.as_raw()), WaitOptions::empty());
    }
}
