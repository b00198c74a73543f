//! Shares the wrapper's terminal with its command.
//!
//! Only one process group at a time may use a terminal. If the wrapper is a shell's whole job, it
//! lends the terminal to the command's group at the start. Otherwise other processes of the
//! wrapper's group may need the terminal too, such as a script or a pager. The command then stays
//! in that group, as it does under flock(1).
//!
//! That is possible only where the wrapper finds the command's children without a group. Elsewhere,
//! the wrapper lends the terminal when the command tries to use it.

use std::fs::File;
use std::io::{self, IsTerminal};

use nix::sys::signal::Signal::SIGTTIN;
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};

use super::launch::Group;
use super::signals::is_ignored;
use super::tree;

/// Chooses the process group of a command that is about to start.
pub(super) fn choose_group() -> Group {
    let is_in_foreground = in_foreground().is_some();
    if is_in_foreground && is_alone() {
        return Group::Foreground;
    }
    if tree::is_visible() {
        return if exists() { Group::Shared } else { Group::Joined };
    }
    // The wrapper learns that the command needs the terminal only if TTIN stops the command itself.
    // So it lends the terminal early if TTIN is ignored, or if it is not part of a pipeline.
    let is_outside_a_pipeline = io::stdin().is_terminal() && io::stdout().is_terminal();
    if is_in_foreground && (is_ignored(SIGTTIN) || is_outside_a_pipeline) {
        return Group::Foreground;
    }
    Group::Led
}

/// Returns whether this process has a terminal. After a hang-up, it has none.
pub(super) fn exists() -> bool {
    File::open("/dev/tty").is_ok()
}

/// Returns the terminal of this process, if its process group is in the foreground there.
pub(super) fn in_foreground() -> Option<File> {
    File::open("/dev/tty").ok().filter(|terminal| tcgetpgrp(terminal) == Ok(getpgrp()))
}

/// Returns whether this process is the only one of a shell's job.
pub(super) fn is_alone() -> bool {
    getpgrp() == Pid::this() && io::stdout().is_terminal()
}

/// The terminal, while another process group has it. Dropping the loan takes the terminal back.
pub(super) struct Loan {
    terminal: File,
    group: Pid,
}

impl Loan {
    /// Lends the terminal to a group, if this process's group has it. Also returns a loan if the
    /// group has the terminal already.
    pub(super) fn to(group: Pid) -> Option<Self> {
        let terminal = File::open("/dev/tty").ok()?;
        if tcgetpgrp(&terminal) == Ok(getpgrp()) {
            tcsetpgrp(&terminal, group).ok()?;
        }
        (tcgetpgrp(&terminal) == Ok(group)).then(|| Self { terminal, group })
    }

    /// Returns whether the group still has the terminal. A shell may have taken it.
    pub(super) fn is_current(&self) -> bool {
        tcgetpgrp(&self.terminal) == Ok(self.group)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if self.is_current() {
            let _ = tcsetpgrp(&self.terminal, getpgrp());
        }
    }
}

/// Takes the terminal back from a command that has failed to start.
pub(super) fn take_back() {
    if let Ok(terminal) = File::open("/dev/tty") {
        let _ = tcsetpgrp(terminal, getpgrp());
    }
}
