//! Supervises the command that runs under a lock: forwards signals to it, shares the terminal with
//! it, and stops it when the lease is lost.
//!
//! The command leads a process group of its own. So the *wrapper*, which is this process, can stop
//! the command together with the command's children. Also, a signal to the wrapper's whole group
//! reaches the command only once, through the wrapper.
//!
//! Only one process group at a time may use a terminal. If no other process of the shell's job can
//! use the terminal, the wrapper lends the terminal to the command at the start. Otherwise the
//! wrapper waits until the command tries to use the terminal, and lends it then. When Ctrl-Z stops
//! the command, the wrapper stops too, so that the shell sees a stopped job.

use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::pin::Pin;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};
use std::{env, iter};

use lockset::{End, Lease, Loss, RemoteLease};
use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, PosixSpawnFlags, posix_spawnp};
use nix::sys::signal::Signal::{self, *};
use nix::sys::signal::{kill, killpg, raise};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use rustix::process::{WaitOptions, waitpid};

use super::guard::{Guard, Mark};
use super::signals::{STOPPING, Signals, is_ignored, terminal_in_foreground};
use super::supervise::Ending;
use super::timing::{OnLost, Timing};

/// Runs the command to its end. If the job ignores the loss of its lease, calls `on_ignored_loss`
/// instead of stopping the command.
pub(super) fn run(
    command: Command,
    timing: &Timing,
    lease: Option<&RemoteLease>,
    signals: &Signals,
    on_start: impl FnOnce(),
    on_ignored_loss: impl Fn(Loss),
) -> io::Result<Ending> {
    let guarded = lease.filter(|_| timing.on_lost != OnLost::Ignore);
    let mut guard = guarded.map(|lease| Guard::start(lease, timing)).transpose()?;
    let mut child = Child::start(command, guard.as_ref(), signals)?;
    on_start();
    let (mut lost, mut loss) = (lease.map(Lease::lost), None);
    let status = loop {
        // The check for a lost lease comes first, so that a stopped command does not continue
        // without its lease.
        if let Some(End::Lost(why)) = lost.as_mut().and_then(|lost| signals.poll(Pin::new(lost))) {
            (lost, loss) = (None, Some(why));
            match &guard {
                Some(guard) => child.terminate(timing.grace().min(guard.time_left())),
                None => on_ignored_loss(why),
            }
        }
        if let Some(status) = child.check()? {
            break status;
        }
        let report = guard.as_mut().map(Guard::report);
        child.handle(signals.next(child.kill_at.into_iter().chain(report).min()), timing);
    };
    // If the command was cut short, its children may still be at work. They have to end before the
    // lease expires. A lock file needs no such care, because the children have inherited the file's
    // descriptor, which keeps the file locked.
    if let Some(guard) = guard.as_mut().filter(|_| loss.is_some() || status.signal().is_some()) {
        child.end_group(guard, timing);
    }
    child.take_terminal();
    if child.had_terminal && status.signal() == Some(SIGINT as i32) {
        // Ctrl-C has reached only the command's group. A script that runs the wrapper has to
        // receive SIGINT too.
        let _ = killpg(getpgrp(), SIGINT);
    }
    Ok(Ending { status, loss, was_asked_to_end: child.was_asked_to_end })
}

/// Returns the wrapper's exit code for a command that has ended, and the signal that has ended it.
pub(super) fn code_and_signal(status: ExitStatus, signals: &Signals) -> (u32, Option<i32>) {
    let signal = status.signal();
    if signal == Some(SIGINT as i32) {
        signals.code_of(SIGINT);
    }
    let code = signal.map_or(status.code().unwrap_or(1), |signal| 128 + signal) as u8;
    (code.into(), signal)
}

/// The pause between two checks whether a process group is empty. The wrapper has to poll, because
/// no signal reports that a group has become empty.
const PAUSE: Duration = Duration::from_millis(10);

struct Child<'s> {
    /// The id of the command, and of its process group.
    pid: Pid,
    signals: &'s Signals,
    /// An environment variable that identifies the command's children, even if they have left the
    /// group. Only a command with a guard has a mark. The guard is a process that kills the command
    /// if the wrapper fails.
    mark: Option<Mark>,
    /// When the group gets KILL.
    kill_at: Option<Instant>,
    /// Whether the group has been sent a signal that asks it to end.
    is_ending: bool,
    was_asked_to_end: bool,
    /// The terminal, while the command has it.
    terminal: Option<File>,
    had_terminal: bool,
}

impl<'s> Child<'s> {
    fn start(
        mut command: Command,
        guard: Option<&Guard>,
        signals: &'s Signals,
    ) -> io::Result<Self> {
        let mark = guard.map(Guard::mark);
        command.envs(mark.iter().map(|Mark(name, value)| (name, value)));
        // If the wrapper is the only process of a shell's job, no other process needs the terminal.
        let is_alone = getpgrp() == Pid::this() && io::stdout().is_terminal();
        let terminal = if is_alone { terminal_in_foreground() } else { None };
        let is_plain = guard.is_none() && terminal.is_none();
        let started = match is_plain.then(|| spawn(&command, signals)) {
            Some(Ok(pid)) => Ok(pid),
            // `fork_and_run` can also run a script without `#!`, and reports any other error.
            _ => fork_and_run(command, guard, terminal.as_ref(), signals),
        };
        if let (Err(_), Some(terminal)) = (&started, &terminal) {
            let _ = tcsetpgrp(terminal, getpgrp());
        }
        let (pid, had_terminal) = (started?, terminal.is_some());
        let (kill_at, is_ending, was_asked_to_end) = Default::default();
        Ok(Self {
            pid,
            signals,
            mark,
            kill_at,
            is_ending,
            was_asked_to_end,
            terminal,
            had_terminal,
        })
    }

    /// Sends KILL if that is due, and handles a stop of the command. Returns the command's status if
    /// it has ended.
    fn check(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.kill_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.kill_all();
        }
        let pid = rustix::process::Pid::from_raw(self.pid.as_raw());
        let Some((_, status)) = waitpid(pid, WaitOptions::NOHANG | WaitOptions::UNTRACED)? else {
            return Ok(None);
        };
        let Some(stop) = status.stopping_signal() else {
            return Ok(Some(ExitStatus::from_raw(status.as_raw())));
        };
        // After a plain SIGSTOP, as from a debugger, the wrapper goes on and keeps the lock.
        if let Some(signal) = STOPPING.into_iter().find(|signal| *signal as i32 == stop) {
            self.stopped_by(signal);
        }
        Ok(None)
    }

    fn stopped_by(&mut self, signal: Signal) {
        if signal != SIGTSTP && self.lend_terminal() {
            return self.send(SIGCONT);
        }
        // A signal from the terminal would have stopped the wrapper's whole group, too.
        let is_from_terminal = signal != SIGTSTP || self.terminal.is_some();
        self.take_terminal();
        let send = || if is_from_terminal { killpg(getpgrp(), signal) } else { raise(signal) };
        self.signals.obey(signal, send);
        if signal == SIGTSTP {
            // The kernel does not stop a process that no shell could continue. So the wrapper may
            // never have stopped, and then it has received no SIGCONT to forward to the command. If
            // SIGCONT is already pending, the kernel merges it with the SIGCONT sent here.
            let _ = kill(Pid::this(), SIGCONT);
        }
    }

    /// Handles a signal that the wrapper has received.
    fn handle(&mut self, signal: Signal, timing: &Timing) {
        match signal {
            SIGCHLD => {}
            // Another process of the wrapper's group needs the terminal, such as a pager.
            SIGTTIN | SIGTTOU if self.terminal.is_some() => {
                self.take_terminal();
                let _ = killpg(getpgrp(), SIGCONT);
            }
            SIGTTIN | SIGTTOU => self.send(SIGTSTP),
            SIGCONT => {
                if self.had_terminal && getpgrp() == Pid::this() && io::stdout().is_terminal() {
                    self.lend_terminal();
                }
                self.send(SIGCONT);
            }
            // These signals are meant for the command alone, and would kill its children.
            SIGUSR1 | SIGUSR2 | SIGALRM => _ = kill(self.pid, signal),
            _ => {
                self.send(signal);
                // Many services take HUP as a request to read their settings again.
                if [SIGINT, SIGQUIT, SIGTERM].contains(&signal) && !is_ignored(signal) {
                    (self.is_ending, self.was_asked_to_end) = (true, true);
                }
                if let (SIGTERM, Some(time)) = (signal, timing.kill_after) {
                    self.kill_within(time);
                }
            }
        }
    }

    /// Sends TERM to the group, unless the group has already been asked to end. KILL follows after
    /// `grace`.
    fn terminate(&mut self, grace: Duration) {
        if !self.is_ending && !grace.is_zero() {
            self.send(SIGTERM);
            // A stopped process has to continue before it can handle TERM.
            self.send(SIGCONT);
        }
        self.is_ending = true;
        self.kill_within(grace);
    }

    fn kill_within(&mut self, time: Duration) {
        let at = Instant::now() + time;
        self.kill_at = Some(self.kill_at.map_or(at, |planned| planned.min(at)));
    }

    /// Ends the processes that the command has left behind.
    fn end_group(&mut self, guard: &mut Guard, timing: &Timing) {
        self.terminate(timing.grace().min(guard.time_left()));
        self.strays().into_iter().for_each(|pid| _ = kill(pid, SIGTERM));
        while (killpg(self.pid, None).is_ok() || !self.strays().is_empty())
            && self.kill_at > Some(Instant::now())
        {
            guard.report();
            self.handle(self.signals.next(Some(Instant::now() + PAUSE)), timing);
        }
        self.kill_all();
    }

    fn strays(&self) -> Vec<Pid> {
        self.mark.as_ref().map_or_else(Vec::new, |mark| mark.strays(self.pid))
    }

    fn kill_all(&self) {
        match &self.mark {
            Some(mark) => mark.kill_all(self.pid),
            None => self.send(SIGKILL),
        }
    }

    /// Sends a signal to the command's group, which may be empty.
    fn send(&self, signal: Signal) {
        let _ = killpg(self.pid, signal);
    }

    /// If the wrapper has the terminal, lends it to the command. Returns whether the command has
    /// the terminal afterwards.
    fn lend_terminal(&mut self) -> bool {
        if let Some(terminal) = terminal_in_foreground()
            && tcsetpgrp(&terminal, self.pid).is_ok()
        {
            (self.terminal, self.had_terminal) = (Some(terminal), true);
        }
        self.terminal.as_ref().is_some_and(|terminal| tcgetpgrp(terminal) == Ok(self.pid))
    }

    fn take_terminal(&mut self) {
        if let Some(terminal) = self.terminal.take()
            && tcgetpgrp(&terminal) == Ok(self.pid)
        {
            let _ = tcsetpgrp(&terminal, getpgrp());
        }
    }
}

/// Starts a command that needs neither a guard nor the terminal. This is quicker than
/// [`fork_and_run`], because the kernel need not copy the wrapper's memory.
fn spawn(command: &Command, signals: &Signals) -> io::Result<Pid> {
    let text = |text: &OsStr| CString::new(text.as_bytes());
    let words = iter::once(command.get_program()).chain(command.get_args());
    let words = words.map(text).collect::<Result<Vec<_>, _>>()?;
    let kept = env::vars_os().filter(|(name, _)| command.get_envs().all(|(set, _)| set != name));
    let set = command.get_envs().filter_map(|(name, value)| Some((name.into(), value?.into())));
    let variable = |(name, value): (OsString, OsString)| text(&[name, value].join(OsStr::new("=")));
    let variables = kept.chain(set).map(variable).collect::<Result<Vec<_>, _>>()?;
    let mut settings = PosixSpawnAttr::init()?;
    settings.set_sigmask(&signals.inherited)?;
    // Rust programs ignore SIGPIPE, and the command must not inherit that setting.
    settings.set_sigdefault(&SIGPIPE.into())?;
    settings.set_flags(
        PosixSpawnFlags::POSIX_SPAWN_SETPGROUP
            | PosixSpawnFlags::POSIX_SPAWN_SETSIGMASK
            | PosixSpawnFlags::POSIX_SPAWN_SETSIGDEF,
    )?;
    Ok(posix_spawnp(&words[0], &PosixSpawnFileActions::init()?, &settings, &words, &variables)?)
}

/// Starts a command. Before the command runs, the forked process sends its id to the guard, and
/// takes the terminal.
fn fork_and_run(
    mut command: Command,
    guard: Option<&Guard>,
    terminal: Option<&File>,
    signals: &Signals,
) -> io::Result<Pid> {
    let announce = guard.map(Guard::announcement).transpose()?;
    let (terminal, inherited) = (terminal.map(File::try_clone).transpose()?, signals.inherited);
    let prepare = move || {
        if let Some(announce) = &announce {
            // Asks the kernel to kill the command when the wrapper dies, even if the guard is
            // killed too.
            #[cfg(target_os = "linux")]
            nix::sys::prctl::set_pdeathsig(SIGKILL)?;
            announce()?;
        }
        if let Some(terminal) = &terminal {
            tcsetpgrp(terminal, Pid::this())?;
        }
        Ok(inherited.thread_set_mask()?)
    };
    #[allow(unsafe_code, reason = "only the forked child can do this before the command runs")]
    // SAFETY: `prepare` only makes system calls. It allocates nothing and locks nothing, so it does
    // not need the threads that a forked child lacks.
    let child = unsafe { command.process_group(0).pre_exec(prepare) }.spawn()?;
    Ok(Pid::from_raw(child.id().cast_signed()))
}
