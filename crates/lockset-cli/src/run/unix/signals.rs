//! Signal handling of the *wrapper*, the process that holds a lock and runs a command under it.
//!
//! All threads block the signals that the wrapper handles, and the main thread receives them one at
//! a time. So no code runs in a signal handler. Other events, such as a grant or a deadline, send
//! `SIGCHLD` to the process. The main thread then has only one thing to wait for.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};
use std::{io, mem, ptr};

use lockset::remote::backend::Term;
use nix::libc;
pub(in crate::run) use nix::sys::signal::Signal;
use nix::sys::signal::Signal::*;
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, kill, raise, signal};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use super::{terminal, tree};

/// Signals that end a process unless it handles them.
pub(super) const ENDING: [Signal; 7] =
    [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM];
/// Signals that ask a service to read its settings again, or to reopen its logs.
const RELOADING: [Signal; 3] = [SIGHUP, SIGUSR1, SIGUSR2];
/// Signals that stop a process on behalf of its terminal.
pub(super) const STOPPING: [Signal; 3] = [SIGTSTP, SIGTTIN, SIGTTOU];

#[derive(Clone)]
pub(in crate::run) struct Signals {
    blocked: SigSet,
    pub(super) inherited: Inherited,
    /// Whether this process had a terminal when it started.
    had_terminal: bool,
    waker: Waker,
}

/// Who has sent a signal. Only Linux tells.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "the origin is always unknown"))]
pub(super) enum Origin {
    /// The terminal has sent the signal to the whole process group.
    Terminal,
    Process(Pid),
    Unknown,
}

impl Signals {
    /// Blocks the signals in this thread, and in all threads that it starts later.
    pub(in crate::run) fn block() -> Self {
        extern "C" fn nothing(_: libc::c_int) {}
        let blocked: SigSet =
            ENDING.into_iter().chain(STOPPING).chain([SIGCHLD, SIGCONT, SIGWINCH]).collect();
        let mask = blocked.thread_swap_mask(SigmaskHow::SIG_BLOCK).unwrap_or(SigSet::empty());
        // SAFETY: the handlers do nothing, or end the process by a call that is allowed at any
        // time. `interrupt_at_exit` only reads a flag and makes system calls, so it may run while
        // the process ends.
        #[allow(unsafe_code, reason = "these calls have no safe form")]
        unsafe {
            // macOS discards a signal that has no effect by default, even if it is blocked.
            if !is_ignored(SIGWINCH) {
                let _ = signal(SIGWINCH, SigHandler::Handler(nothing));
            }
            // The kernel applies no default action to the first process of a container.
            if Pid::this().as_raw() == 1 {
                for ending in ENDING.into_iter().filter(|ending| !is_ignored(*ending)) {
                    let _ = signal(ending, SigHandler::Handler(exit_by));
                }
            }
            // The parent may have set `SIGCHLD` to be ignored. Without a handler, the kernel would
            // then discard the exit code of the command. As under flock(1), the command starts with
            // the default action.
            let _ = signal(SIGCHLD, SigHandler::Handler(nothing));
            // Exit handlers run in reverse order of registration. A lease registers its handler
            // later, to withdraw its requests from the server. So that handler runs before
            // `interrupt_at_exit`.
            libc::atexit(interrupt_at_exit);
        }
        let inherited = Inherited::new(&mask);
        Self {
            blocked,
            inherited,
            had_terminal: terminal::exists(),
            waker: Arc::new(BySignal).into(),
        }
    }

    /// Makes this process a standby. While it runs no command, it then ignores the signals that
    /// ask a service to reload. A hang-up of its terminal still ends it.
    pub(in crate::run) fn stand_by(&self) {
        // Relaxed: the same thread reads the flag.
        IS_STANDBY.store(true, Ordering::Relaxed);
    }

    /// Discards the requests to reload that a standby has not handled yet. They would kill a
    /// command that has just started, and that reads the latest settings anyway.
    pub(super) fn discard_reloads(&self) {
        for signal in RELOADING.into_iter().filter(|signal| self.is_reload(*signal)) {
            discard(signal);
        }
    }

    /// Polls a future. When the future is woken, [`next`](Self::next) returns.
    pub(in crate::run) fn poll<T>(&self, future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(&self.waker)) {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    /// Waits for a signal. Returns `SIGCHLD` at `deadline`, or if a polled future is woken.
    pub(super) fn next(&self, deadline: Option<Instant>) -> (Signal, Origin) {
        let mut timer = deadline.map(|deadline| Term::until(deadline).lost());
        if timer.as_mut().is_some_and(|timer| self.poll(Pin::new(timer)).is_some()) {
            return (SIGCHLD, Origin::Unknown);
        }
        receive(&self.blocked).unwrap_or((SIGCHLD, Origin::Unknown))
    }

    /// Runs a future while no command is running. If a signal asks this process to end, drops the
    /// future and returns that signal.
    pub(in crate::run) fn run<T>(&self, future: impl Future<Output = T>) -> Result<T, Signal> {
        let mut future = pin!(future);
        loop {
            if let Some(value) = self.poll(future.as_mut()) {
                return Ok(value);
            }
            // The first process of a container adopts orphans, and so does a wrapper that has run a
            // command before.
            tree::reap(|_, _| {});
            let (signal, origin) = self.next(None);
            match signal {
                signal if self.is_reload(signal) && origin != Origin::Terminal => {}
                signal if ENDING.contains(&signal) && !is_ignored(signal) => return Err(signal),
                signal if STOPPING.contains(&signal) => self.obey(signal, || raise(signal)),
                _ => {}
            }
        }
    }

    /// Waits for `time`, as [`run`](Self::run) does.
    pub(in crate::run) fn pause(&self, time: Duration) -> Result<(), Signal> {
        self.run(Term::until(Instant::now() + time).lost()).map(drop)
    }

    /// Calls `send`, which sends `signal` to this process, and lets the signal have its usual
    /// effect.
    pub(super) fn obey(&self, signal: Signal, send: impl FnOnce() -> nix::Result<()>) {
        let signal = SigSet::from(signal);
        let _ = send().and_then(|()| signal.thread_unblock()).and_then(|()| signal.thread_block());
    }

    /// Runs `work`, which may block for ever, such as a write to a full pipe. Meanwhile, a signal
    /// ends this process at once. So call this only while no command is running.
    pub(in crate::run) fn unblocked(&self, work: impl FnOnce()) {
        let ending: SigSet = ENDING.into_iter().filter(|one| !self.is_reload(*one)).collect();
        let _ = ending.thread_unblock();
        work();
        let _ = ending.thread_block();
    }

    /// Returns the exit code for a signal that has ended the command or the wait for the lock.
    ///
    /// After Ctrl-C, a shell leaves its loop or its script only if its command was ended by
    /// `SIGINT`. So if this process is in the foreground of a terminal, it raises `SIGINT` when it
    /// exits.
    pub(in crate::run) fn code_of(&self, signal: Signal) -> u8 {
        if signal == SIGINT && terminal::in_foreground().is_some() {
            // Relaxed: the same thread reads the flag.
            IS_INTERRUPTED.store(true, Ordering::Relaxed);
        }
        128 + signal as u8
    }

    /// Returns whether this process is a standby or a leader, and takes the signal as a request to
    /// reload.
    pub(super) fn is_reload(&self, signal: Signal) -> bool {
        let is_hang_up = || signal == SIGHUP && self.had_terminal && !terminal::exists();
        // Relaxed: the same thread has written the flag.
        IS_STANDBY.load(Ordering::Relaxed) && RELOADING.contains(&signal) && !is_hang_up()
    }
}

/// The signal settings with which this process was started, as far as it has changed them. The
/// command starts with the same settings.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Inherited {
    /// Bit N is set if signal N was blocked.
    blocked: u128,
    ignores_pipe: bool,
}

#[allow(unsafe_code, reason = "nix knows no real-time signals, and has no safe `signal`")]
impl Inherited {
    /// The numbers that a signal may have.
    const NUMBERS: std::ops::RangeInclusive<i32> =
        1..=if cfg!(target_os = "linux") { 64 } else { 31 };

    fn new(mask: &SigSet) -> Self {
        // SAFETY: the set is initialized, and the call checks the number.
        let is_blocked = |number: &i32| unsafe { libc::sigismember(mask.as_ref(), *number) } == 1;
        let blocked = Self::NUMBERS.filter(is_blocked).map(|number| 1 << number).sum();
        // Relaxed: the flag was written before `main`.
        Self { blocked, ignores_pipe: WAS_PIPE_IGNORED.load(Ordering::Relaxed) }
    }

    /// Applies the settings to a forked child. This allocates nothing and locks nothing.
    pub(super) fn restore(&self) -> io::Result<()> {
        let mut mask = *SigSet::empty().as_ref();
        let action = if self.ignores_pipe { SigHandler::SigIgn } else { SigHandler::SigDfl };
        // SAFETY: neither action runs a handler. The set is initialized, and stays so.
        let mask = unsafe {
            signal(SIGPIPE, action)?;
            for number in Self::NUMBERS.filter(|number| self.blocked & (1 << number) != 0) {
                libc::sigaddset(&raw mut mask, number);
            }
            SigSet::from_sigset_t_unchecked(mask)
        };
        Ok(mask.thread_set_mask()?)
    }
}

static IS_STANDBY: AtomicBool = AtomicBool::new(false);
static WAS_PIPE_IGNORED: AtomicBool = AtomicBool::new(false);

/// Rust's runtime ignores SIGPIPE before it calls `main`. The loader calls this function earlier.
// SAFETY: the section holds pointers to functions of this type. The function only makes a system
// call and writes an atomic, so it does not need the runtime.
#[allow(unsafe_code, reason = "no stable call tells how SIGPIPE was handled at the start")]
#[cfg_attr(target_vendor = "apple", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_vendor = "apple"), unsafe(link_section = ".init_array"))]
#[used]
static BEFORE_MAIN: extern "C" fn() = {
    extern "C" fn note_pipe() {
        // Relaxed: no other thread exists yet.
        WAS_PIPE_IGNORED.store(is_ignored(SIGPIPE), Ordering::Relaxed);
    }
    note_pipe
};

/// Whether the process has to end by `SIGINT`.
static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

extern "C" fn interrupt_at_exit() {
    // Relaxed: the same thread has written the flag.
    if IS_INTERRUPTED.load(Ordering::Relaxed) {
        let _ = raise(SIGINT).and_then(|()| SigSet::from(SIGINT).thread_unblock());
    }
}

/// Ends the process with the exit code that a shell reports for a signal.
#[allow(unsafe_code, reason = "`process::exit` is not allowed in a signal handler")]
extern "C" fn exit_by(signal: libc::c_int) {
    // SAFETY: the call runs no code of this program.
    unsafe { libc::_exit(128 + signal) }
}

/// Waits for one of some blocked signals. Returns `None` if the wait is interrupted.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "nix has no `sigwaitinfo`")]
pub(super) fn receive(awaited: &SigSet) -> Option<(Signal, Origin)> {
    // SAFETY: all zeros are a valid `siginfo_t`, and the call only writes into it. The id is a
    // plain number, whichever variant of the union the kernel has written.
    let (number, code, sender) = unsafe {
        let mut info: libc::siginfo_t = mem::zeroed();
        let number = libc::sigwaitinfo(awaited.as_ref(), &raw mut info);
        (number, info.si_code, info.si_pid())
    };
    let signal = Signal::try_from(number).ok()?;
    let origin = match code {
        // A hang-up reaches only the leader of the session.
        libc::SI_KERNEL if signal == SIGHUP && nix::unistd::getsid(None) == Ok(Pid::this()) => {
            Origin::Unknown
        }
        libc::SI_KERNEL if signal != SIGALRM => Origin::Terminal,
        libc::SI_USER => Origin::Process(Pid::from_raw(sender)),
        _ => Origin::Unknown,
    };
    Some((signal, origin))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn receive(awaited: &SigSet) -> Option<(Signal, Origin)> {
    awaited.wait().ok().map(|signal| (signal, Origin::Unknown))
}

/// Discards a blocked signal. Returns whether it was pending.
pub(super) fn discard(signal: Signal) -> bool {
    take_pending([signal]).next().is_some()
}

/// Receives those of some blocked signals that are pending.
pub(super) fn take_pending(
    signals: impl IntoIterator<Item = Signal>,
) -> impl Iterator<Item = (Signal, Origin)> {
    let pending = pending();
    // This does not block, because only this thread receives signals.
    signals
        .into_iter()
        .filter(move |one| pending.contains(*one))
        .filter_map(|one| receive(&one.into()))
}

/// Returns the blocked signals that have arrived, and have not been received yet.
#[allow(unsafe_code, reason = "nix has no `sigpending`")]
fn pending() -> SigSet {
    let mut set = *SigSet::empty().as_ref();
    // SAFETY: the set is initialized, and the call only writes into it.
    unsafe {
        libc::sigpending(&raw mut set);
        SigSet::from_sigset_t_unchecked(set)
    }
}

/// Returns whether the parent has told this process to ignore the signal, as `nohup` does.
#[allow(unsafe_code, reason = "no safe call tells how a signal is handled")]
pub(super) fn is_ignored(signal: Signal) -> bool {
    // SAFETY: all zeros are a valid `sigaction`. Without a new action, the call only writes the
    // current action into `action`.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(signal as i32, ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

struct BySignal;

impl Wake for BySignal {
    fn wake(self: Arc<Self>) {
        let _ = kill(Pid::this(), SIGCHLD);
    }
}
