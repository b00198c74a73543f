//! Passes KILL and STOP from the wrapper's process group on to the command's group, on Linux.
//!
//! Under flock(1), these signals reach the command, which is in the same group. `timeout -s KILL`
//! and a shell's `kill -9 %1` rely on that. A process cannot forward them, but its parent can
//! observe them. So a *decoy* does nothing in the wrapper's group, and its parent, the *relay*,
//! watches it from another session.
//!
//! Only a lock file needs this. Under a lease, the guard kills the job of a wrapper that is killed
//! or stopped.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::sys::prctl::set_name;
use nix::sys::signal::Signal::{SIGCHLD, SIGCONT, SIGKILL, SIGSTOP};
use nix::sys::signal::{SigSet, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::setsid;

use super::helper::{ANNOUNCEMENT, DISMISSAL, Helper, close_all, fork_tied};
use super::signals::{Origin, receive};

/// Starts a relay for a command that has yet to start, and returns when the relay is at work.
pub(super) fn start(command: &mut Command) -> io::Result<Helper> {
    let relay = Helper::start(relay)?;
    let pid = relay.pid;
    #[allow(unsafe_code, reason = "only the forked child can do this before the command runs")]
    // SAFETY: the closure only makes a system call.
    unsafe {
        command.pre_exec(move || Ok(kill(pid, ANNOUNCEMENT)?));
    }
    Ok(relay)
}

/// The main function of the relay.
fn relay() {
    let _ = set_name(c"lockset-relay");
    let decoy = fork_tied(SIGKILL, || {
        close_all();
        let _ = SigSet::from(DISMISSAL).wait();
    });
    let Ok(decoy) = decoy else { return };
    let _ = setsid();
    close_all();
    let mut changes = Some(WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED | WaitPidFlag::WCONTINUED);
    let mut group = None;
    loop {
        match receive(&(ANNOUNCEMENT | SIGCHLD | DISMISSAL)) {
            Some((ANNOUNCEMENT, Origin::Process(command))) => group = group.or(Some(command)),
            Some((DISMISSAL, _)) => {
                // The wrapper may have died together with the decoy. The decoy's status tells.
                let _ = kill(decoy, DISMISSAL).and_then(|()| kill(decoy, SIGCONT));
                changes = None;
            }
            _ => {}
        }
        let pass_on = |signal| _ = group.map(|group| killpg(group, signal));
        match waitpid(decoy, changes) {
            Ok(WaitStatus::StillAlive) => {}
            Ok(WaitStatus::Stopped(..)) => pass_on(SIGSTOP),
            Ok(WaitStatus::Continued(_)) => pass_on(SIGCONT),
            Ok(WaitStatus::Signaled(_, SIGKILL, _)) => return pass_on(SIGKILL),
            _ => return,
        }
    }
}
