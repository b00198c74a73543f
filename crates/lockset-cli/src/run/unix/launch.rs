//! Starts a command as the leader of a new process group, with the signal settings of the
//! wrapper's caller.
//!
//! The command's parent calls this: the guard for a lease, and the wrapper for a lock file.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::sys::signal::Signal::{SIGTTIN, SIGTTOU};
use nix::sys::signal::{SigHandler, signal};
use nix::unistd::{Pid, tcsetpgrp};
use serde::{Deserialize, Serialize};

use super::signals::Inherited;
use super::terminal::Lending;

#[derive(Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) lending: Lending,
    pub(super) signals: Inherited,
    /// Whether the kernel kills the command when its parent ends. Only Linux does that.
    pub(super) ends_with_parent: bool,
    /// The id of the listener, which has to join the command's group.
    pub(super) listener: Option<i32>,
}

impl Launch {
    /// Starts the command, and returns its id when it has been executed. That is also the id of its
    /// group. The calling thread must block SIGTTOU.
    pub(super) fn start(&self, mut command: Command) -> io::Result<Pid> {
        let lending = self.lending;
        let terminal = (lending == Lending::AtOnce).then(|| File::open("/dev/tty").ok());
        let signals = self.signals;
        #[cfg(target_os = "linux")]
        let tied_to = self.ends_with_parent.then(Pid::this);
        #[cfg(target_os = "linux")]
        let listener = self.listener.map(Pid::from_raw);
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
            #[cfg(target_os = "linux")]
            listener.into_iter().for_each(super::listener::invite);
            if let Some(Some(terminal)) = &terminal {
                // This fails only after a hang-up, of which the command learns by itself.
                let _ = tcsetpgrp(terminal, Pid::this());
            }
            if lending == Lending::OnDemand {
                // A shell ignores these in `$(...)`. A read would then fail instead of waiting.
                for request in [SIGTTIN, SIGTTOU] {
                    #[allow(unsafe_code, reason = "nix has no safe `signal`")]
                    // SAFETY: the default action runs no handler.
                    unsafe { signal(request, SigHandler::SigDfl) }?;
                }
            }
            signals.restore()
        };
        #[allow(unsafe_code, reason = "only the forked child can do this before the command runs")]
        // SAFETY: `prepare` only makes system calls. It allocates nothing and locks nothing, so it
        // does not need the threads that a forked child lacks.
        let child = unsafe { command.process_group(0).pre_exec(prepare) }.spawn()?;
        Ok(Pid::from_raw(child.id().cast_signed()))
    }
}
