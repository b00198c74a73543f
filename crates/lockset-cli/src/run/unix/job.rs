//! A running *job*, which is a command and all that it has started, except for daemons. The wrapper
//! learns here how the job fares, sends it signals, and ends it.
//!
//! TERM goes to each process group of the job once. The command's group comes first. A group whose
//! parent still runs is left to that parent, which may forward TERM as su(1) and timeout(1) do, or
//! may stop its children in an order of its own. The group gets TERM when it has become an orphan.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use lockset::RemoteLease;
use nix::errno::Errno;
use nix::sys::signal::Signal::{self, SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGTERM};
use nix::sys::signal::{kill, killpg};
use nix::unistd::{Pid, getpgid, getpgrp};

use super::guard::{Guard, Report};
use super::launch::Launch;
use super::progress::{Progress, Reach, Rules};
use super::signals::is_ignored;
use super::tree::{self, Process, Tree};
#[cfg(target_os = "linux")]
use super::{helper::Helper, listener, relay, terminal};
use crate::run::options;
use crate::run::timing::OnLost;

pub(super) struct Job<'a> {
    pub(super) command: Pid,
    /// The only record of whether the command has ended.
    pub(super) progress: Progress,
    /// The number of the signal that has stopped the command, while it is stopped.
    pub(super) stop: Option<i32>,
    /// The command's parent under a lease. Without a guard, the wrapper is the parent.
    pub(super) guard: Option<Guard<'a>>,
    /// When the whole job gets KILL.
    pub(super) kill_at: Option<Instant>,
    /// When it first got KILL.
    pub(super) killed_at: Option<Instant>,
    tree: Tree,
    /// The groups that have been sent TERM.
    terminated: Vec<Pid>,
    /// Whether the guard has reported that it has no child left.
    is_childless: bool,
    /// The id of the listener, if the job has or has had one.
    pub(super) listener_id: Option<Pid>,
    #[cfg(target_os = "linux")]
    listener: Option<Helper>,
    #[cfg(target_os = "linux")]
    _relay: Option<Helper>,
}

impl<'a> Job<'a> {
    #[allow(unused_mut, reason = "only Linux has helpers")]
    pub(super) fn start(
        mut command: Command,
        mut launch: Launch,
        lease: Option<&'a RemoteLease>,
        options: &'a options::Job,
    ) -> io::Result<Self> {
        // With a guard, this process adopts the job only if the guard is killed.
        let mut tree = Tree::new(options.daemons());
        // The lock does not depend on a helper, so the command runs without one, too.
        #[cfg(target_os = "linux")]
        let relay = lease.is_none().then(|| relay::start(&mut command).ok()).flatten();
        #[cfg(target_os = "linux")]
        let listener = terminal::exists().then(|| listener::start().ok()).flatten();
        #[cfg(target_os = "linux")]
        {
            relay.iter().chain(&listener).for_each(|helper| tree.exclude(helper.pid));
            launch.listener = listener.as_ref().map(|listener| listener.pid.as_raw());
        }
        let listener_id = launch.listener.map(Pid::from_raw);
        let (guard, command) = if let Some(lease) = lease {
            let (guard, command) =
                Guard::start(&command, launch, options.daemons(), lease, &options.timing)?;
            tree.root = guard.pid;
            (Some(guard), command)
        } else {
            (None, launch.start(command)?)
        };
        tree.group = Some(command);
        let rules = Rules {
            awaits_the_rest: lease.is_some() || options.is_leader,
            ignores_loss: options.timing.on_lost == OnLost::Ignore,
        };
        Ok(Self {
            command,
            progress: Progress::new(rules),
            stop: None,
            guard,
            kill_at: None,
            killed_at: None,
            tree,
            terminated: Vec::new(),
            is_childless: false,
            listener_id,
            #[cfg(target_os = "linux")]
            listener,
            #[cfg(target_os = "linux")]
            _relay: relay,
        })
    }

    /// Ends the listener. It first reports the signals that it has received.
    #[cfg(target_os = "linux")]
    pub(super) fn stop_listening(&mut self) {
        self.listener = None;
    }

    /// Sends KILL if that is due, reaps children, and updates the command's status. Returns whether
    /// the command has just ended.
    pub(super) fn update(&mut self) -> bool {
        let was_running = !self.progress.has_ended();
        let due = self.kill_at.take_if(|at| *at <= Instant::now());
        self.killed_at = self.killed_at.or(due.map(|_| Instant::now()));
        if self.killed_at.is_some() {
            self.tree.kill();
        }
        let mut changes = Vec::new();
        tree::reap(|pid, status| changes.push((pid, ExitStatus::from_raw(status))));
        // The reports are read after the reaping, so that a guard that has ended has none left.
        while let Some(report) = self.guard.as_mut().and_then(Guard::next_report) {
            match report {
                Report::Changed(status) => self.note(ExitStatus::from_raw(status)),
                Report::Childless => self.is_childless = true,
                _ => {}
            }
        }
        for (pid, status) in changes {
            match &self.guard {
                Some(guard) if guard.pid == pid && !is_end(status) => guard.resume(),
                Some(guard) if guard.pid == pid => self.go_on_without_guard(),
                _ if pid == self.command => self.note(status),
                _ => {}
            }
        }
        self.tree.has_group();
        was_running && self.progress.has_ended()
    }

    /// Keeps the present processes in the job, even if their parents end. Call this before any
    /// signal that may begin a shutdown. Returns whether the job has other processes than the command.
    pub(super) fn note_sessions(&mut self) -> bool {
        let found = self.tree.note_sessions();
        self.guard.iter().for_each(|guard| guard.set_sessions(&self.tree.sessions));
        found.iter().any(|process| process.pid != self.command)
    }

    /// Undoes [`note_sessions`](Self::note_sessions), because no shutdown has followed.
    pub(super) fn forget_sessions(&mut self) {
        self.tree.sessions.clear();
        self.guard.iter().for_each(|guard| guard.set_sessions(&self.tree.sessions));
    }

    /// Returns the processes that outlive the command, or `None` if there are none. The list lacks
    /// the processes that the wrapper cannot see, and so may be empty.
    pub(super) fn leftovers(&mut self) -> Option<Vec<Process>> {
        if !tree::is_visible() {
            return self.tree.has_group().then(Vec::new);
        }
        if self.is_childless {
            return None;
        }
        // One search may miss a process that loses its parent at that moment.
        for _ in 0..2 {
            let left = self.tree.processes();
            if !left.is_empty() {
                return Some(left);
            }
        }
        // `/proc` may hide the processes of other users, but the guard knows that it has children.
        (self.guard.is_some() && self.tree.descendants().is_empty()).then(Vec::new)
    }

    /// Returns what a signal would do to the command at this moment.
    pub(super) fn reach(&self, signal: Signal) -> Reach {
        match kill(self.command, None) {
            _ if self.progress.has_ended() => Reach::Rest,
            // The report of the command's end is still on its way.
            Err(Errno::ESRCH) => Reach::Rest,
            Ok(()) if tree::is_visible() => {
                match Process::read(self.command).filter(|command| !command.stat.is_zombie) {
                    None => Reach::Rest,
                    Some(command) if command.stat.may_handle(signal as u32) => Reach::MayBeHandled,
                    Some(_) => Reach::Unhandled,
                }
            }
            _ => Reach::MayBeHandled,
        }
    }

    /// Corrects the [reach](Self::reach) of a signal that has just been sent. If the command has not
    /// begun to exit even now, it has got the signal.
    pub(super) fn confirm(&self, reach: Reach) -> Reach {
        let runs = || Process::read(self.command).is_some_and(|command| !command.stat.is_ending);
        if reach == Reach::Unhandled && runs() { Reach::MayBeHandled } else { reach }
    }

    /// Returns the processes of the job that the wrapper can see.
    pub(super) fn processes(&self) -> Vec<Process> {
        self.tree.processes()
    }

    /// Sends a signal to the command's process group. When the command has ended, sends it to the
    /// groups of the orphans too.
    pub(super) fn send(&self, signal: Signal) {
        send_to(&self.groups(self.reach(signal)), signal);
    }

    /// Like [`send`](Self::send), for a signal that the wrapper has received.
    pub(super) fn forward(&mut self, signal: Signal, reach: Reach) {
        self.forward_to(&self.groups(reach), signal);
    }

    /// Completes [`forward`](Self::forward) for a signal that has missed the command. Its group has
    /// had the signal, but the groups of the orphans have not.
    pub(super) fn forward_to_other_groups(&mut self, signal: Signal) {
        let mut groups = self.groups(Reach::Rest);
        groups.retain(|group| *group != self.command);
        self.forward_to(&groups, signal);
    }

    /// Forwards a signal to the command alone. When it has ended, the orphans take its place.
    pub(super) fn forward_to_command(&self, signal: Signal, reach: Reach) {
        let pids = if reach == Reach::Rest {
            self.orphans().iter().map(|one| one.pid).collect()
        } else {
            vec![self.command]
        };
        for pid in pids {
            let _ = kill(pid, signal);
        }
    }

    /// Sends TERM to the command's group and to the groups of the orphans, unless they have
    /// had one.
    pub(super) fn terminate(&mut self) {
        let mut groups = self.groups_of(&self.orphans());
        groups.retain(|group| !self.terminated.contains(group));
        send_to(&groups, SIGTERM);
        // A stopped process has to continue before it can handle TERM.
        send_to(&groups, SIGCONT);
        self.terminated.extend(groups);
    }

    pub(super) fn kill_within(&mut self, time: Duration) {
        let at = Instant::now() + time;
        self.kill_at = Some(self.kill_at.map_or(at, |planned| planned.min(at)));
    }

    fn forward_to(&mut self, groups: &[Pid], signal: Signal) {
        if signal == SIGTERM {
            self.terminated.extend(groups);
        }
        send_to(groups, signal);
        // A stopped process has to continue before a signal can end it.
        if matches!(signal, SIGHUP | SIGINT | SIGQUIT | SIGTERM) && !is_ignored(signal) {
            send_to(groups, SIGCONT);
        }
    }

    fn note(&mut self, status: ExitStatus) {
        // After the command's end, an orphan may have the same id.
        if !self.progress.has_ended() {
            self.stop = status.stopped_signal();
        }
        if is_end(status) {
            self.progress.record_end(status, Instant::now());
        }
    }

    /// Takes the place of a guard that has been killed. The command ends together with its guard,
    /// because the wrapper may not learn its status.
    fn go_on_without_guard(&mut self) {
        self.guard = None;
        self.tree.root = Pid::this();
        if !self.progress.has_ended() {
            let _ = kill(self.command, SIGKILL);
            self.note(ExitStatus::from_raw(SIGKILL as i32));
        }
    }

    /// Returns the children of the command's parent, which include the command.
    fn orphans(&self) -> Vec<Process> {
        let mut orphans = self.tree.processes();
        orphans.retain(|process| process.parent == self.tree.root);
        orphans
    }

    /// Returns the groups that get the signals which the wrapper forwards.
    fn groups(&self, reach: Reach) -> Vec<Pid> {
        let orphans = if reach == Reach::Rest { self.orphans() } else { Vec::new() };
        self.groups_of(&orphans)
    }

    /// Returns the group in which the command has started, the group to which it has moved, and the
    /// groups of `others`.
    fn groups_of(&self, others: &[Process]) -> Vec<Pid> {
        let is_running = !self.progress.has_ended();
        let current = is_running.then(|| getpgid(Some(self.command)).ok()).flatten();
        let others = others.iter().map(|process| process.group);
        let mut groups: Vec<_> = self.tree.group.into_iter().chain(current).chain(others).collect();
        groups.sort();
        groups.dedup();
        groups
    }
}

fn send_to(groups: &[Pid], signal: Signal) {
    // A process of the job may have joined the group of the wrapper's caller.
    for group in groups.iter().filter(|group| **group != getpgrp()) {
        let _ = killpg(*group, signal);
    }
}

/// Returns whether a status reports the end of a process, rather than a stop or a continuation.
fn is_end(status: ExitStatus) -> bool {
    status.code().is_some() || status.signal().is_some()
}
