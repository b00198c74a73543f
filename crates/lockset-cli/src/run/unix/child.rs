//! Supervises the command that runs under a lock: forwards signals to it, stops together with it,
//! and decides when its [job](super::job) is over. This process is called the *wrapper*.
//!
//! A job is *cut short* if the wrapper gets TERM, if the lease is lost, or if a signal ends the
//! command. The wrapper then ends all processes of the job, and waits for them. If the command ends
//! by itself, the wrapper waits for the processes that the command has left behind, and only a
//! leader ends them. A lock file needs less care, because those processes have inherited its
//! descriptor, which keeps the file locked. [`Progress`](super::progress::Progress) decides which of
//! these has happened.

use std::os::unix::process::ExitStatusExt;
use std::pin::Pin;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};
use std::{io, thread};

use lockset::{End, Lease, Loss, RemoteLease};
use nix::sys::signal::Signal::{self, *};
use nix::sys::signal::{kill, killpg, raise};
use nix::unistd::{Pid, getpgrp};

use super::guard::Guard;
use super::job::Job;
use super::launch::Launch;
use super::progress::{Arrival, Reach};
use super::signals::{ENDING, Origin, STOPPING, Signals, is_ignored, take_pending};
use super::terminal::{self, Lending, Loan};
use super::tree::Process;
use crate::run::options;
use crate::run::supervise::{Ending, Event};
use crate::run::timing::OnLost;

/// Runs the command's job to its end. Calls `report` with each event meanwhile.
pub(in crate::run) fn run(
    command: Command,
    options: &options::Job,
    lease: Option<&RemoteLease>,
    signals: &Signals,
    report: impl Fn(Event),
) -> io::Result<Ending> {
    let mut child = Child::start(command, options, lease, signals)?;
    report(Event::Started);
    let mut lost = lease.map(Lease::lost);
    let own_status = loop {
        // The check for a lost lease comes first, so that a stopped command does not continue
        // without its lease.
        if let Some(End::Lost(why)) = lost.as_mut().and_then(|lost| signals.poll(Pin::new(lost))) {
            lost = None;
            child.lose(why, &report);
        }
        if child.job.update() {
            child.note_end();
        }
        let pause = match child.job.progress.end() {
            None => {
                child.follow_stop();
                child.hasten()
            }
            Some((status, ended_at)) => match child.wind_up(ended_at, &report) {
                None => break status,
                pause => pause,
            },
        };
        child.name_survivors(&report);
        let next_check = pause.map(|pause| Instant::now() + pause);
        let next_deadline = child.job.guard.as_mut().and_then(Guard::postpone);
        let wake_at = [next_check, next_deadline, child.job.kill_at].into_iter().flatten().min();
        match signals.next(wake_at) {
            (SIGCHLD, _) => {}
            (signal, origin) => child.handle(signal, origin),
        }
    };
    // A signal to all processes of a service may have ended the rest of the job already.
    child.handle_pending();
    let progress = &child.job.progress;
    if progress.misses_ctrl_c && own_status.signal() == Some(SIGINT as i32) {
        // Ctrl-C has reached only the command's group. A script that runs the wrapper has to
        // receive SIGINT too.
        let _ = killpg(getpgrp(), SIGINT);
    }
    let status = progress.final_status().unwrap_or(own_status);
    Ok(Ending { status, loss: progress.loss, was_asked_to_end: progress.was_asked_to_end })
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
/// The default time from TERM to KILL for what a leader's command leaves behind. No service runs
/// meanwhile.
const TAKEOVER: Duration = Duration::from_secs(10);
/// Programs such as sudo(8) handle TTIN and TTOU, and then stop themselves. They get this much time,
/// because an earlier CONT would be lost.
const STOPPING_ITSELF: Duration = Duration::from_millis(20);

struct Child<'a> {
    job: Job<'a>,
    options: &'a options::Job,
    signals: &'a Signals,
    has_lease: bool,
    /// What TSTP does to the command, if TSTP has arrived and the wrapper has yet to stop.
    request_to_stop: Option<Reach>,
    shutdown_began: Option<Instant>,
    has_named_survivors: bool,
    /// The processes that outlive the command, as the wrapper has reported them.
    named: Option<Vec<Process>>,
    /// The terminal, while the command has it.
    loan: Option<Loan>,
    /// Whether another process of the wrapper's group has asked for the terminal.
    shares_terminal: bool,
}

impl<'a> Child<'a> {
    fn start(
        command: Command,
        options: &'a options::Job,
        lease: Option<&'a RemoteLease>,
        signals: &'a Signals,
    ) -> io::Result<Self> {
        let lending = Lending::choose();
        let has_lease = lease.is_some();
        // The command ends even if the wrapper and the guard are killed together.
        let ends_with_parent = has_lease && options.timing.on_lost != OnLost::Ignore;
        let launch =
            Launch { lending, signals: signals.inherited, ends_with_parent, listener: None };
        signals.discard_reloads();
        let job = Job::start(command, launch, lease, options);
        let had_terminal = lending == Lending::AtOnce;
        if had_terminal && job.is_err() {
            terminal::take_back();
        }
        let mut job = job?;
        job.progress.misses_ctrl_c = had_terminal && job.listener_id.is_none();
        Ok(Self {
            loan: had_terminal.then(|| Loan::to(job.command)).flatten(),
            job,
            options,
            signals,
            has_lease,
            request_to_stop: None,
            shutdown_began: None,
            has_named_survivors: false,
            named: None,
            shares_terminal: false,
        })
    }

    /// Handles the loss of the lease. The same round of the loop sends TERM, unless KILL is due.
    fn lose(&mut self, loss: Loss, report: impl Fn(Event)) {
        self.job.progress.loss = Some(loss);
        if !self.job.progress.must_end() {
            return report(Event::LossIgnored(loss));
        }
        let time_left = self.job.guard.as_ref().map_or(Duration::MAX, Guard::time_left);
        let grace = self.options.timing.grace().min(time_left);
        self.job.kill_within(grace);
    }

    /// While a command that has to end still runs, sends TERM to the orphans that its shutdown
    /// leaves. Returns the pause until the next call.
    fn hasten(&mut self) -> Option<Duration> {
        if !self.job.progress.is_cut_short() {
            return self.job.killed_at.map(|_| PAUSES.1);
        }
        Some(pause_after(self.shut_down().elapsed()))
    }

    /// Sends TERM to the parts of the job that have had none. Returns when the shutdown began.
    fn shut_down(&mut self) -> Instant {
        let began = *self.shutdown_began.get_or_insert_with(|| {
            self.job.note_sessions();
            Instant::now()
        });
        if self.job.killed_at.is_none() {
            self.job.terminate();
        }
        began
    }

    /// Reports the processes that KILL does not end. They may belong to another user.
    fn name_survivors(&mut self, report: impl Fn(Event)) {
        let is_overdue = self.job.killed_at.is_some_and(|at| at.elapsed() >= QUIET_AFTER_AN_END);
        if is_overdue && !self.has_named_survivors {
            self.has_named_survivors = true;
            let names = names(&self.job.processes());
            report(Event::Lingering(format!(
                "KILL has not ended {names}; waiting for the job's end"
            )));
        }
    }

    /// Sees to the processes that outlive the command. Returns the pause until the next call, or
    /// `None` if the job is over.
    fn wind_up(&mut self, ended_at: Instant, report: impl Fn(Event)) -> Option<Duration> {
        let now = Instant::now();
        let waited = now - ended_at;
        let is_cut_short = self.job.progress.is_cut_short();
        let is_leader = self.options.is_leader;
        if !is_cut_short && self.options.close {
            return None;
        }
        if !is_cut_short && !is_leader {
            if !self.has_lease {
                return None;
            }
            // A worker may run for days. A look at it is cheaper than a search of all processes.
            if self.named.iter().flatten().any(Process::is_still_in_session) {
                self.job.progress.record_rest(now);
                return Some(PAUSES.1);
            }
        }
        let leftovers = self.job.leftovers()?;
        self.job.progress.record_rest(now);
        if self.job.killed_at.is_some() {
            return Some(pause_after(waited));
        }
        let quiet = if is_cut_short { QUIET_IN_A_SHUTDOWN } else { QUIET_AFTER_AN_END };
        if waited >= quiet && self.named.is_none() {
            let advice = if is_cut_short {
                "--kill-after limits this wait"
            } else if is_leader {
                "ending the rest of the job, so that a standby can take over; keep the service in \
                 the foreground"
            } else {
                "with -o, the lock is released when the command ends"
            };
            let names = names(&leftovers);
            let text = format!("the command has ended, but the lock waits for {names}; {advice}");
            report(if is_cut_short || is_leader {
                Event::Lingering(text)
            } else {
                Event::LeftBehind(text)
            });
            self.named = Some(leftovers);
        }
        // A leader is patient at first, so that a logger can write the command's last lines.
        if is_cut_short || (is_leader && waited >= quiet) {
            self.shut_down();
            self.plan_kill();
            let progress = &self.job.progress;
            if is_leader && !progress.was_asked_to_end && !progress.is_interrupted() {
                self.job.kill_within(self.options.timing.kill_after.unwrap_or(TAKEOVER));
            }
        }
        Some(pause_after(waited))
    }

    /// Takes the steps that are due when the command has just ended.
    fn note_end(&mut self) {
        self.loan = None;
        #[cfg(target_os = "linux")]
        self.job.stop_listening();
        for signal in self.job.progress.take_missed() {
            if self.is_for_the_command_alone(signal) {
                self.job.forward_to_command(signal, Reach::Rest);
            } else {
                self.job.forward_to_other_groups(signal);
            }
        }
        self.job.progress.record_sent(Instant::now());
        // The command may have ended before the listener could report the cause.
        self.handle_pending();
        if self.job.progress.is_cut_short() {
            return;
        }
        self.job.forget_sessions();
        // TSTP has stopped only the rest of the job. A wrapper that went on would wait for ever.
        if self.request_to_stop.take() == Some(Reach::Unhandled) && self.job.leftovers().is_some() {
            self.job.forward_to_other_groups(SIGTSTP);
            self.stop(SIGTSTP, || raise(SIGTSTP));
        }
    }

    /// Handles the signals that have arrived and may end the job.
    fn handle_pending(&mut self) {
        for (signal, origin) in take_pending(ENDING) {
            self.handle(signal, origin);
        }
    }

    fn plan_kill(&mut self) {
        if let Some(time) = self.options.timing.kill_after {
            self.job.kill_within(time);
        }
    }

    /// Handles a signal that the wrapper has received.
    fn handle(&mut self, signal: Signal, origin: Origin) {
        let is_from = |pid: Option<Pid>| pid.map(Origin::Process) == Some(origin);
        let is_from_guard = is_from(self.job.guard.as_ref().map(|guard| guard.pid));
        let is_from_listener = is_from(self.job.listener_id);
        let has_ended = self.job.progress.has_ended();
        let may_end_the_job = ENDING.contains(&signal) && !is_ignored(signal);
        // The search of all processes takes long, so the look at the command comes after it.
        let has_rest = may_end_the_job && self.shutdown_began.is_none() && self.job.note_sessions();
        let reach = if is_from_listener { Reach::FromTerminal } else { self.job.reach(signal) };
        match signal {
            // The sender has signalled both the wrapper and its guard.
            SIGTERM if is_from_guard && self.job.progress.was_asked_to_end => {}
            SIGTTIN | SIGTTOU if is_from_listener => {
                if !has_ended && !self.has_lent_terminal() {
                    self.stopped_by(signal);
                }
            }
            // The job has had this signal from the terminal.
            _ if is_from_listener => {}
            // Another process of the wrapper's group needs the terminal, such as a pager.
            SIGTTIN | SIGTTOU if self.loan.is_some() => {
                self.loan = None;
                self.shares_terminal = true;
                let _ = killpg(getpgrp(), SIGCONT);
            }
            SIGTTIN | SIGTTOU => self.job.send(SIGTSTP),
            SIGTSTP if !is_ignored(signal) => {
                self.job.forward(signal, reach);
                self.request_to_stop = (reach != Reach::Rest).then(|| self.job.confirm(reach));
                if reach == Reach::Rest {
                    self.stop(signal, || raise(signal));
                }
            }
            SIGCONT => {
                self.request_to_stop = None;
                if !has_ended && !self.shares_terminal && Lending::choose() == Lending::AtOnce {
                    self.lend_terminal();
                }
                self.job.send(SIGCONT);
            }
            _ if self.is_for_the_command_alone(signal) => {
                self.job.forward_to_command(signal, reach)
            }
            _ => self.job.forward(signal, reach),
        }
        if may_end_the_job {
            let reach = self.job.confirm(reach);
            let at = Instant::now();
            self.job.progress.record_signal(Arrival { signal, at, reach, has_rest });
        }
        if signal == SIGTERM {
            self.plan_kill();
        }
    }

    /// Returns whether a signal is meant for the command alone, and would kill its children.
    fn is_for_the_command_alone(&self, signal: Signal) -> bool {
        matches!(signal, SIGUSR1 | SIGUSR2 | SIGALRM) || self.signals.is_reload(signal)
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
            None if self.request_to_stop.is_some() || self.has_lent_terminal() => SIGTSTP,
            None => return,
        };
        self.job.stop = None;
        self.request_to_stop = None;
        self.stopped_by(signal);
    }

    /// Lends the terminal to a job that has stopped for lack of it, or else stops the wrapper too.
    fn stopped_by(&mut self, signal: Signal) {
        if signal != SIGTSTP && !self.has_lent_terminal() {
            thread::sleep(STOPPING_ITSELF);
        }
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
        self.job.progress.misses_ctrl_c |= self.loan.is_some() && self.job.listener_id.is_none();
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
