//! Supervises the command that runs under a lock: forwards signals to it, stops together with it,
//! and decides when its [job](super::job) is over. This process is called the *wrapper*.
//!
//! A job is *cut short* if the wrapper gets TERM, if the lease is lost, or if a signal ends the
//! command. The wrapper then ends all processes of the job, and waits for them. If the command ends
//! by itself, the wrapper ends nothing. It waits for the processes that the command has left
//! behind, except for daemons. A lock file needs less care, because those processes have inherited
//! its descriptor, which keeps the file locked.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::pin::Pin;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use lockset::{End, Lease, Loss, RemoteLease};
use nix::sys::signal::Signal::{self, *};
use nix::sys::signal::{SigSet, kill, killpg, raise};
use nix::unistd::{Pid, getpgrp};

use super::guard::Guard;
use super::job::{Job, Reached, Scope};
use super::launch::{Group, Launch};
use super::signals::{ENDING, Origin, STOPPING, Signals, is_ignored, pending};
use super::terminal::{self, Loan};
use super::tree::Process;
use crate::run::options;
use crate::run::supervise::Ending;
use crate::run::timing::OnLost;

/// Runs the command's job to its end. Calls `warn` with the name and the text of each event that
/// the user has to know of meanwhile.
pub(in crate::run) fn run(
    command: Command,
    options: &options::Job,
    lease: Option<&RemoteLease>,
    signals: &Signals,
    on_start: impl FnOnce(),
    warn: impl Fn(&str, &str),
) -> io::Result<Ending> {
    let mut child = Child::start(command, options, lease, signals)?;
    on_start();
    let mut lost = lease.map(Lease::lost);
    let status = loop {
        // The check for a lost lease comes first, so that a stopped command does not continue
        // without its lease.
        if let Some(End::Lost(why)) = lost.as_mut().and_then(|lost| signals.poll(Pin::new(lost))) {
            lost = None;
            child.lose(why, &warn);
        }
        child.job.update();
        let pause = match child.job.status {
            None => {
                child.follow_stop();
                [child.hasten(), child.follow_foreground()].into_iter().flatten().min()
            }
            Some(status) => match child.wind_up(status, &warn) {
                None => break status,
                pause => pause,
            },
        };
        child.name_survivors(&warn);
        let next_check = pause.map(|pause| Instant::now() + pause);
        let next_deadline = child.job.guard.as_mut().and_then(Guard::postpone);
        let wake_at = [next_check, next_deadline, child.job.kill_at].into_iter().flatten().min();
        let (signal, origin) = if child.is_in_own_group {
            signals.next(wake_at)
        } else {
            // The kernel stops the wrapper together with a command that lacks the terminal.
            signals.next_except(SIGTTIN | SIGTTOU, wake_at)
        };
        child.handle(signal, origin);
    };
    if child.had_terminal && status.signal() == Some(SIGINT as i32) {
        // Ctrl-C has reached only the command's group. A script that runs the wrapper has to
        // receive SIGINT too.
        let _ = killpg(getpgrp(), SIGINT);
    }
    // A command's success does not count if a signal has ended the rest of its job.
    let late_signal = child.fatal_late_signal().filter(|_| status.success());
    let status = late_signal.map_or(status, |signal| ExitStatus::from_raw(signal as i32));
    Ok(Ending { status, loss: child.loss, was_asked_to_end: child.was_asked_to_end })
}

/// Returns the wrapper's exit code for a command that has ended, and the signal that has ended it.
pub(in crate::run) fn code_and_signal(status: ExitStatus, signals: &Signals) -> (u32, Option<i32>) {
    let signal = status.signal();
    if signal == Some(SIGINT as i32) {
        signals.code_of(SIGINT);
    }
    let code = signal.map_or(status.code().unwrap_or(1), |signal| 128 + signal) as u8;
    (code.into(), signal)
}

/// The shortest and the longest pause between two searches for the rest of a job. The wrapper has
/// to poll, because no signal reports that a process has become an orphan or a daemon.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));
/// How long processes may outlive KILL, or a command that has ended by itself, before the wrapper
/// says so.
const QUIET_AFTER_AN_END: Duration = Duration::from_secs(1);
/// The same for a job that is cut short. Most shutdowns are quicker, and need no comment.
const QUIET_IN_A_SHUTDOWN: Duration = Duration::from_secs(10);
/// If a command fails within this time after HUP, INT or QUIT, that signal counts as the cause.
/// So does any signal that the rest of a job outlives by less than this time.
const REACTION: Duration = Duration::from_secs(1);

struct Child<'a> {
    job: Job<'a>,
    options: &'a options::Job,
    signals: &'a Signals,
    has_lease: bool,
    is_in_own_group: bool,
    /// Signals that may have arrived before the command existed.
    early: SigSet,
    loss: Option<Loss>,
    was_asked_to_end: bool,
    /// The latest HUP, INT or QUIT. Some commands end at these signals, and others go on.
    interruption: Option<(Signal, Instant)>,
    /// The latest signal that may end processes, and has arrived after the command's end.
    late_signal: Option<(Signal, Instant)>,
    /// Whether TSTP has arrived, and the wrapper has yet to stop.
    is_asked_to_stop: bool,
    shutdown_began: Option<Instant>,
    ended_at: Option<Instant>,
    has_named_survivors: bool,
    /// The processes that outlive the command, as the wrapper has reported them.
    named: Option<Vec<Process>>,
    /// The terminal, while the command has it.
    loan: Option<Loan>,
    had_terminal: bool,
}

impl<'a> Child<'a> {
    fn start(
        command: Command,
        options: &'a options::Job,
        lease: Option<&'a RemoteLease>,
        signals: &'a Signals,
    ) -> io::Result<Self> {
        let group = terminal::choose_group();
        let has_lease = lease.is_some();
        // The command ends even if the wrapper and the guard are killed together.
        let ends_with_parent = has_lease && options.timing.on_lost != OnLost::Ignore;
        let launch = Launch { group, signals: signals.inherited, ends_with_parent };
        signals.discard_reloads();
        let job = Job::start(command, launch, lease, &options.timing);
        let had_terminal = group == Group::Foreground;
        if had_terminal && job.is_err() {
            terminal::take_back();
        }
        let job = job?;
        Ok(Self {
            loan: had_terminal.then(|| Loan::to(job.command)).flatten(),
            job,
            options,
            signals,
            has_lease,
            is_in_own_group: group != Group::Shared,
            early: pending(),
            loss: None,
            was_asked_to_end: false,
            interruption: None,
            late_signal: None,
            is_asked_to_stop: false,
            shutdown_began: None,
            ended_at: None,
            has_named_survivors: false,
            named: None,
            had_terminal,
        })
    }

    /// Handles the loss of the lease. The same round of the loop sends TERM, unless KILL is due.
    fn lose(&mut self, loss: Loss, warn: impl Fn(&str, &str)) {
        self.loss = Some(loss);
        if !self.must_end() {
            return warn("lost", &format!("the lease is lost, but the command goes on: {loss}"));
        }
        let time_left = self.job.guard.as_ref().map_or(Duration::MAX, Guard::time_left);
        let grace = self.options.timing.grace().min(time_left);
        self.job.kill_within(grace);
    }

    /// Returns whether the job has to end because its lease is lost.
    fn must_end(&self) -> bool {
        self.loss.is_some() && self.options.timing.on_lost != OnLost::Ignore
    }

    /// While a command that has to end still runs, sends TERM to the orphans that its shutdown
    /// leaves. Returns the pause until the next call.
    fn hasten(&mut self) -> Option<Duration> {
        if !self.was_asked_to_end && !self.must_end() {
            return self.job.killed_at.map(|_| PAUSES.1);
        }
        let began = *self.shutdown_began.get_or_insert_with(Instant::now);
        if self.job.killed_at.is_none() {
            // Given the time, a script may stop its daemons in its own way.
            self.job.terminate(if self.must_end() { Scope::All } else { Scope::WithoutDaemons });
        }
        Some(pause_after(began.elapsed()))
    }

    /// Reports the processes that KILL does not end. They may belong to another user.
    fn name_survivors(&mut self, warn: impl Fn(&str, &str)) {
        let is_overdue = self.job.killed_at.is_some_and(|at| at.elapsed() >= QUIET_AFTER_AN_END);
        if is_overdue && !self.has_named_survivors {
            self.has_named_survivors = true;
            let names = names(&self.job.processes());
            warn("lingering", &format!("KILL has not ended {names}; waiting for the job's end"));
        }
    }

    /// Sees to the processes that outlive the command. Returns the pause until the next call, or
    /// `None` if the job is over.
    fn wind_up(&mut self, status: ExitStatus, warn: impl Fn(&str, &str)) -> Option<Duration> {
        self.loan = None;
        let ended_at = *self.ended_at.get_or_insert_with(Instant::now);
        let is_cut_short = self.was_asked_to_end
            || self.must_end()
            || (self.has_lease && self.is_due_to_a_signal(status, ended_at));
        if !is_cut_short && (self.options.close || !self.has_lease) {
            return None;
        }
        // A worker may run for days. A look at it is cheaper than a search of all processes.
        if !is_cut_short
            && self
                .named
                .as_ref()
                .is_some_and(|named| named.iter().any(Process::is_still_in_session))
        {
            return Some(PAUSES.1);
        }
        let spares_daemons = !is_cut_short || (self.options.close && !self.must_end());
        let scope = if spares_daemons { Scope::WithoutDaemons } else { Scope::All };
        let leftovers = self.job.leftovers(scope)?;
        if self.job.killed_at.is_some() {
            return Some(pause_after(ended_at.elapsed()));
        }
        if is_cut_short {
            self.job.terminate(scope);
            self.plan_kill();
        }
        let waited = ended_at.elapsed();
        let quiet = if is_cut_short { QUIET_IN_A_SHUTDOWN } else { QUIET_AFTER_AN_END };
        if waited >= quiet && self.named.is_none() {
            let advice = if is_cut_short {
                "--kill-after limits this wait"
            } else {
                "with -o, the lock is released when the command ends"
            };
            let names = names(&leftovers);
            warn(
                "lingering",
                &format!("the command has ended, but the lock waits for {names}; {advice}"),
            );
            self.named = Some(leftovers);
        }
        Some(pause_after(waited))
    }

    /// Returns whether a signal has ended the command, directly or through a handler.
    fn is_due_to_a_signal(&self, status: ExitStatus, ended_at: Instant) -> bool {
        let Some(code) = status.code() else { return true };
        match self.interruption {
            // The wrapper does not see the Ctrl-C of a terminal that it has lent.
            _ if self.had_terminal && code == 128 + SIGINT as i32 => true,
            Some((signal, at)) if at <= ended_at => {
                code == 128 + signal as i32 || (code != 0 && ended_at - at < REACTION)
            }
            _ => false,
        }
    }

    /// Returns the signal that has ended the processes which outlived the command. Call this when
    /// the job is over.
    fn fatal_late_signal(&self) -> Option<Signal> {
        let (signal, at) = self.late_signal?;
        (self.was_asked_to_end || at.elapsed() < REACTION).then_some(signal)
    }

    fn plan_kill(&mut self) {
        if let Some(time) = self.options.timing.kill_after {
            self.job.kill_within(time);
        }
    }

    /// Handles a signal that the wrapper has received.
    fn handle(&mut self, signal: Signal, origin: Origin) {
        let may_end_the_job = ENDING.contains(&signal) && !is_ignored(signal);
        if may_end_the_job && !self.was_asked_to_end && self.job.outlives_command() {
            self.late_signal = Some((signal, Instant::now()));
        }
        match signal {
            SIGCHLD => return,
            // Another process of the wrapper's group needs the terminal, such as a pager.
            SIGTTIN | SIGTTOU if self.loan.is_some() => {
                self.loan = None;
                let _ = killpg(getpgrp(), SIGCONT);
            }
            SIGTTIN | SIGTTOU => self.job.send(SIGTSTP),
            SIGCONT => {
                self.is_asked_to_stop = false;
                if self.had_terminal && self.job.status.is_none() && terminal::is_alone() {
                    self.lend_terminal();
                }
                self.job.send(SIGCONT);
            }
            // These signals are meant for the command alone, and would kill its children.
            SIGUSR1 | SIGUSR2 | SIGALRM => {
                let reached = self.reached_by(signal, origin);
                self.job.forward_to_command(signal, reached);
            }
            _ => {
                let reached = self.reached_by(signal, origin);
                self.job.forward(signal, reached);
            }
        }
        if signal == SIGTERM {
            self.plan_kill();
        }
        if !is_ignored(signal) {
            self.interpret(signal);
        }
    }

    fn reached_by(&mut self, signal: Signal, origin: Origin) -> Reached {
        let is_from_terminal = origin == Origin::Terminal;
        // WINCH comes in bursts, and does no harm twice.
        let is_witnessed = signal != SIGWINCH && self.job.has_reached_group(signal);
        let is_early = self.early.contains(signal);
        self.early.remove(signal);
        if (is_from_terminal || is_witnessed) && !is_early {
            Reached::WrappersGroup
        } else {
            Reached::Wrapper
        }
    }

    /// Notes what a signal that has been forwarded means for the wrapper itself.
    fn interpret(&mut self, signal: Signal) {
        let has_ended = self.job.status.is_some() || self.late_signal.is_some();
        match signal {
            SIGTERM => self.was_asked_to_end = true,
            // A shell's background jobs ignore INT, so they need TERM. After a loss, the command
            // ends anyway, and so cannot show what INT means to it.
            SIGINT if has_ended || self.must_end() => self.was_asked_to_end = true,
            SIGHUP | SIGINT | SIGQUIT if !has_ended => {
                self.interruption = Some((signal, Instant::now()));
            }
            SIGTSTP if has_ended => self.stop(signal, || raise(signal)),
            SIGTSTP => self.is_asked_to_stop = true,
            _ => {}
        }
    }

    /// Stops the wrapper if the terminal has stopped the command, so that the shell sees a stopped
    /// job. After a plain SIGSTOP, as from a debugger, the wrapper goes on and keeps the lock,
    /// unless that would leave the terminal to a stopped command.
    fn follow_stop(&mut self) {
        let Some(number) = self.job.stop else { return };
        let signal = match STOPPING.into_iter().find(|signal| *signal as i32 == number) {
            Some(signal) => signal,
            // Some programs handle TSTP, and then stop themselves with STOP. The wrapper does not
            // see the Ctrl-Z of a terminal that it has lent.
            None if self.is_asked_to_stop || self.has_lent_terminal() => SIGTSTP,
            None => return,
        };
        self.job.stop = None;
        self.is_asked_to_stop = false;
        if self.is_in_own_group {
            self.stopped_in_own_group(signal);
        } else if signal == SIGTSTP {
            let command = self.job.command;
            self.stop(signal, || {
                raise(signal)?;
                // The shell may have continued the group already. CONT cancels the pending stop.
                let is_stopped =
                    Process::read(command).is_none_or(|command| command.stat.is_stopped);
                if is_stopped { Ok(()) } else { kill(Pid::this(), SIGCONT) }
            });
        }
    }

    /// Lends the terminal again after `bg` and `fg`. A shell sends no signal to a running job that
    /// it brings to the foreground. Returns the pause until the next call.
    fn follow_foreground(&mut self) -> Option<Duration> {
        if !self.had_terminal || self.loan.is_some() || !terminal::is_alone() {
            return None;
        }
        if self.lend_terminal() {
            // A child of the command may have been stopped when it tried to read.
            self.job.send(SIGCONT);
        }
        Some(PAUSES.1)
    }

    fn stopped_in_own_group(&mut self, signal: Signal) {
        if signal != SIGTSTP && self.lend_terminal() {
            return self.job.send(SIGCONT);
        }
        // A signal from the terminal would have stopped the wrapper's whole group, too.
        let is_from_terminal = signal != SIGTSTP || self.loan.is_some();
        self.loan = None;
        self.stop(
            signal,
            || if is_from_terminal { killpg(getpgrp(), signal) } else { raise(signal) },
        );
    }

    /// Stops the wrapper by a signal that `send` sends. Returns when the wrapper continues.
    fn stop(&self, signal: Signal, send: impl FnOnce() -> nix::Result<()>) {
        self.signals.obey(signal, send);
        if signal == SIGTSTP {
            // The kernel does not stop a process that no shell could continue. So the wrapper may
            // never have stopped, and then it has received no SIGCONT to forward to the command. If
            // SIGCONT is already pending, the kernel merges it with the SIGCONT sent here.
            let _ = kill(Pid::this(), SIGCONT);
        }
    }

    fn has_lent_terminal(&self) -> bool {
        self.loan.as_ref().is_some_and(Loan::is_current)
    }

    /// If the wrapper has the terminal, lends it to the command. Returns whether the command has
    /// the terminal afterwards.
    fn lend_terminal(&mut self) -> bool {
        if !self.has_lent_terminal() {
            self.loan = None;
            self.loan = Loan::to(self.job.command);
        }
        self.had_terminal |= self.loan.is_some();
        self.loan.is_some()
    }
}

/// Returns the pause between two searches, when the wrapper has been searching for `time`.
fn pause_after(time: Duration) -> Duration {
    (time / 8).clamp(PAUSES.0, PAUSES.1)
}

/// Names the first few of some processes.
fn names(processes: &[Process]) -> String {
    const MOST: usize = 3;
    if processes.is_empty() {
        return "some processes".into();
    }
    let name = |process: &Process| {
        format!("{} ({})", process.pid, process.stat.name().unwrap_or_default())
    };
    let mut text = processes.iter().take(MOST).map(name).collect::<Vec<_>>().join(", ");
    if processes.len() > MOST {
        text += &format!(" and {} more", processes.len() - MOST);
    }
    text
}
