//! A running *job*, which is a command and all that it has started. The wrapper learns here how
//! the job fares, sends it signals, and ends it.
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
use super::launch::{Group, Launch, Started};
#[cfg(target_os = "linux")]
use super::relay::Relay;
use super::signals::is_ignored;
use super::tree::{self, Process, Tree};
use super::witness::Witness;
use crate::run::timing::Timing;

pub(super) struct Job<'a> {
    pub(super) command: Pid,
    /// How the command has ended. Other processes of the job may still run.
    pub(super) status: Option<ExitStatus>,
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
    witness: Option<Witness>,
    #[cfg(target_os = "linux")]
    _relay: Option<Relay>,
}

/// Which of the processes that outlive a command the wrapper cares about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    WithoutDaemons,
}

/// Which processes a signal has reached before the wrapper forwards it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reached {
    Wrapper,
    WrappersGroup,
}

impl Reached {
    fn includes(self, group: Pid) -> bool {
        self == Self::WrappersGroup && group == getpgrp()
    }
}

impl<'a> Job<'a> {
    pub(super) fn start(
        command: Command,
        launch: Launch,
        lease: Option<&'a RemoteLease>,
        timing: &'a Timing,
    ) -> io::Result<Self> {
        // With a guard, this process adopts the job only if the guard is killed.
        let mut tree = Tree::new();
        let is_shared = launch.group == Group::Shared;
        #[cfg(target_os = "linux")]
        let mut relay = None;
        let (guard, Started { command, group }) = if let Some(lease) = lease {
            let (guard, started) = Guard::start(&command, launch, lease, timing)?;
            tree.root = guard.pid;
            (Some(guard), started)
        } else {
            let started = launch.start(command, |_group| {
                // The lock does not depend on the relay, so the command runs without one, too.
                #[cfg(target_os = "linux")]
                if let Ok(started) = Relay::start(_group) {
                    tree.exclude(started.pid);
                    relay = Some(started);
                }
            })?;
            (None, started)
        };
        tree.group = group;
        // `lockset status` takes the wrapper's first child for the command, so this comes later.
        let witness = is_shared.then(|| Witness::start(&mut tree).ok()).flatten();
        Ok(Self {
            command,
            status: None,
            stop: None,
            guard,
            kill_at: None,
            killed_at: None,
            tree,
            terminated: Vec::new(),
            is_childless: false,
            witness,
            #[cfg(target_os = "linux")]
            _relay: relay,
        })
    }

    /// Sends KILL if that is due, reaps children, and updates the command's status.
    pub(super) fn update(&mut self) {
        let due = self.kill_at.take_if(|at| *at <= Instant::now());
        self.killed_at = self.killed_at.or(due.map(|_| Instant::now()));
        if self.killed_at.is_some() {
            self.send(SIGKILL);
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
    }

    /// Returns the processes in `scope` that outlive the command, or `None` if there are none. The
    /// list lacks the processes that the wrapper cannot see, and so may be empty.
    pub(super) fn leftovers(&mut self, scope: Scope) -> Option<Vec<Process>> {
        if !tree::is_visible() {
            return self.tree.has_group().then(Vec::new);
        }
        if self.is_childless {
            return None;
        }
        let mut has_daemons = false;
        // One search may miss a process that loses its parent at that moment.
        for _ in 0..2 {
            let all = self.tree.processes();
            let counts = |process: &&Process| scope == Scope::All || !process.is_daemon(&all);
            let left: Vec<_> = all.iter().filter(counts).cloned().collect();
            if !left.is_empty() {
                return Some(left);
            }
            has_daemons = !all.is_empty();
        }
        // `/proc` may hide the processes of other users, but the guard knows that it has children.
        (self.guard.is_some() && !has_daemons).then(Vec::new)
    }

    /// Returns whether the command has ended, and other processes keep the job going.
    pub(super) fn outlives_command(&mut self) -> bool {
        if self.status.is_some() {
            return self.leftovers(Scope::WithoutDaemons).is_some();
        }
        // The report of the command's end may still be on its way.
        let has_ended = kill(self.command, None) == Err(Errno::ESRCH)
            || Process::read(self.command).is_some_and(|command| command.stat.is_zombie);
        has_ended && self.leftovers(Scope::WithoutDaemons).is_some_and(|left| !left.is_empty())
    }

    /// Returns the processes of the job that the wrapper can see.
    pub(super) fn processes(&self) -> Vec<Process> {
        self.tree.processes()
    }

    /// Returns whether a witness has seen that a signal was sent to the wrapper's whole group.
    pub(super) fn has_reached_group(&mut self, signal: Signal) -> bool {
        self.witness.as_mut().is_some_and(|witness| witness.has_seen(signal, &mut self.tree))
    }

    /// Sends a signal to the command's process group. When the command has ended, sends it to the
    /// groups of the orphans too.
    pub(super) fn send(&self, signal: Signal) {
        self.send_to(&self.groups(), signal);
    }

    /// Like [`send`](Self::send), for a signal that the wrapper has received.
    pub(super) fn forward(&mut self, signal: Signal, reached: Reached) {
        let groups = self.groups();
        if signal == SIGTERM {
            self.terminated.extend(&groups);
        }
        let others: Vec<_> = groups.iter().copied().filter(|one| !reached.includes(*one)).collect();
        self.send_to(&others, signal);
        // A stopped process has to continue before a signal can end it.
        if matches!(signal, SIGHUP | SIGINT | SIGQUIT | SIGTERM) && !is_ignored(signal) {
            self.send_to(&groups, SIGCONT);
        }
    }

    /// Forwards a signal to the command alone. When it has ended, the orphans take its place.
    pub(super) fn forward_to_command(&self, signal: Signal, reached: Reached) {
        let pids = match self.status {
            None => vec![self.command],
            Some(_) => self.orphans(Scope::WithoutDaemons).iter().map(|one| one.pid).collect(),
        };
        for pid in pids {
            if !getpgid(Some(pid)).is_ok_and(|group| reached.includes(group)) {
                let _ = kill(pid, signal);
            }
        }
    }

    /// Sends TERM to the command's group and to the groups of the orphans in `scope`, unless they
    /// have had one.
    pub(super) fn terminate(&mut self, scope: Scope) {
        let mut groups = self.groups_of(&self.orphans(scope));
        groups.retain(|group| !self.terminated.contains(group));
        self.send_to(&groups, SIGTERM);
        // A stopped process has to continue before it can handle TERM.
        self.send_to(&groups, SIGCONT);
        self.terminated.extend(groups);
    }

    pub(super) fn kill_within(&mut self, time: Duration) {
        let at = Instant::now() + time;
        self.kill_at = Some(self.kill_at.map_or(at, |planned| planned.min(at)));
    }

    fn note(&mut self, status: ExitStatus) {
        // After the command's end, an orphan may have the same id.
        if self.status.is_none() {
            self.stop = status.stopped_signal();
            self.status = is_end(status).then_some(status);
        }
    }

    /// Takes the place of a guard that has been killed. The command ends together with its guard,
    /// because the wrapper may not learn its status.
    fn go_on_without_guard(&mut self) {
        self.guard = None;
        self.tree.root = Pid::this();
        if self.status.is_none() {
            let _ = kill(self.command, SIGKILL);
            self.note(ExitStatus::from_raw(SIGKILL as i32));
        }
    }

    /// Returns the children of the command's parent, which include the command.
    fn orphans(&self, scope: Scope) -> Vec<Process> {
        let all = self.tree.processes();
        let orphans = all.iter().filter(|process| process.parent == self.tree.root);
        orphans.filter(|orphan| scope == Scope::All || !orphan.is_daemon(&all)).cloned().collect()
    }

    /// Returns the groups that get the signals which the wrapper forwards.
    fn groups(&self) -> Vec<Pid> {
        match self.status {
            None => self.groups_of(&[]),
            Some(_) => self.groups_of(&self.orphans(Scope::WithoutDaemons)),
        }
    }

    /// Returns the group in which the command has started, the group to which it has moved, and the
    /// groups of `others`.
    fn groups_of(&self, others: &[Process]) -> Vec<Pid> {
        let current = self.status.is_none().then(|| getpgid(Some(self.command)).ok()).flatten();
        let others = others.iter().map(|process| process.group);
        let mut groups: Vec<_> = self.tree.group.into_iter().chain(current).chain(others).collect();
        groups.sort();
        groups.dedup();
        groups
    }

    fn send_to(&self, groups: &[Pid], signal: Signal) {
        for group in groups {
            if *group != getpgrp() {
                let _ = killpg(*group, signal);
                continue;
            }
            // The wrapper's own group also has processes that are not part of the job.
            let members = self.tree.processes().into_iter().filter(|one| one.group == *group);
            let mut pids: Vec<_> = members.map(|member| member.pid).collect();
            // `/proc` may hide a command that runs with the rights of another user.
            if pids.is_empty() && self.status.is_none() {
                pids.push(self.command);
            }
            pids.into_iter().for_each(|pid| _ = kill(pid, signal));
        }
    }
}

/// Returns whether a status reports the end of a process, rather than a stop or a continuation.
fn is_end(status: ExitStatus) -> bool {
    status.code().is_some() || status.signal().is_some()
}
