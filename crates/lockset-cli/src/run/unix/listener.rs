//! Reports the signals that the terminal sends to the command's process group, on Linux.
//!
//! Only the members of a group get these signals, so a *listener* joins the command's group. It
//! tells the wrapper when a process of the job needs the terminal. While the job has the terminal,
//! it passes Ctrl-C, Ctrl-\ and a hang-up on to the wrapper's group, where the calling script is.
//! It never passes on what the job sends to its own group.

use std::time::Duration;
use std::{io, thread};

use nix::sys::prctl::set_name;
use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGQUIT, SIGTTIN, SIGTTOU, SIGURG};
use nix::sys::signal::{kill, killpg};
use nix::unistd::{Pid, getpgid, getpgrp, getppid, setpgid, tcsetpgrp};

use super::helper::{ANNOUNCEMENT, DISMISSAL, Helper, close_all};
use super::signals::{Origin, discard, receive};
use super::terminal;

/// Precedes each signal that is passed on, and tells the listener of an enclosing wrapper to pass
/// it on too. Other processes ignore it.
const FROM_TERMINAL: Signal = SIGURG;

/// Starts a listener for a command that has yet to start.
pub(super) fn start() -> io::Result<Helper> {
    let wrapper = Pid::this();
    let callers = getpgrp();
    Helper::start(move || listen(wrapper, callers))
}

/// Makes a listener join the group that this process leads. This only makes system calls.
pub(super) fn invite(listener: Pid) {
    /// The limit is for a listener that has been stopped.
    const TRIES: u32 = 20_000;
    const PAUSE: Duration = Duration::from_micros(100);

    let _ = kill(listener, ANNOUNCEMENT);
    for _ in 0..TRIES {
        if getpgid(Some(listener)) != Ok(listener) {
            return;
        }
        thread::sleep(PAUSE);
    }
}

fn listen(wrapper: Pid, callers: Pid) {
    let _ = set_name(c"lockset-tty");
    let _ = setpgid(Pid::this(), Pid::this());
    close_all();
    let awaited = ANNOUNCEMENT | SIGHUP | SIGINT | SIGQUIT | SIGTTIN | SIGTTOU | DISMISSAL;
    loop {
        let Some((signal, origin)) = receive(&awaited) else { continue };
        match (signal, origin) {
            _ if signal == DISMISSAL || getppid() != wrapper => break,
            (ANNOUNCEMENT, Origin::Process(command)) => _ = setpgid(Pid::this(), command),
            (SIGTTIN | SIGTTOU, _) => _ = kill(wrapper, signal),
            _ if discard(FROM_TERMINAL) || origin == Origin::Terminal => {
                let _ = killpg(callers, FROM_TERMINAL).and_then(|()| killpg(callers, signal));
            }
            _ => {}
        }
    }
    // A wrapper that is killed cannot take the terminal back.
    if let Some(terminal) = terminal::in_foreground() {
        let _ = tcsetpgrp(terminal, callers);
    }
}
