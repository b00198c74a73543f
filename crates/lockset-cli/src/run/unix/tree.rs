//! Finds the processes of a *job*: a command, and all that the command has started, except for
//! [daemons](crate::daemon).
//!
//! On Linux, the command's parent adopts each process of the job whose own parent ends. So the job
//! is in the tree below the command's parent, whatever groups, sessions and users its processes
//! have. `/proc` shows that tree. Without `/proc`, only the command's process group can be found.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::Path;

use nix::errno::Errno;
use nix::sys::signal::Signal::SIGKILL;
use nix::sys::signal::{kill, killpg};
use nix::unistd::{Pid, getsid};
use rustix::process::{WaitOptions, wait, waitpid};

use crate::daemon::Daemons;

/// The processes of one job.
pub(super) struct Tree {
    /// The command's parent, which is not part of the job.
    pub(super) root: Pid,
    /// The process group that was created for the command, for as long as that group exists.
    pub(super) group: Option<Pid>,
    /// The sessions that the job had when its shutdown began. A shutdown turns processes into
    /// orphans, as under su(1), and those must not pass for daemons.
    pub(super) sessions: BTreeSet<u32>,
    daemons: Daemons,
    /// Processes below the root that are not part of the job. Nor are their descendants.
    strangers: Vec<Process>,
}

impl Tree {
    /// Makes this process the root of a job that has yet to start.
    pub(super) fn new(daemons: Daemons) -> Self {
        #[allow(unused_mut, reason = "only Linux has more to do")]
        let mut tree = Self {
            root: Pid::this(),
            group: None,
            sessions: BTreeSet::new(),
            daemons,
            strangers: Vec::new(),
        };
        #[cfg(target_os = "linux")]
        {
            use rustix::process::{WaitId, WaitIdOptions, waitid};

            // If this fails, orphans go to init, and only the command's group finds them.
            let _ = nix::sys::prctl::set_child_subreaper(true);
            // A shell leaves its children to the program that it replaces itself with, as in
            // `exec lockset run ... > >(tee log)`.
            let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            if waitid(WaitId::All, peek).is_ok() {
                tree.strangers = tree.descendants();
            }
        }
        tree
    }

    /// Declares that a child of the root is not part of the job.
    #[cfg(target_os = "linux")]
    pub(super) fn exclude(&mut self, pid: Pid) {
        self.strangers.extend(Process::read(pid));
    }

    /// Returns the processes of the job that have not ended, each one before its children. A
    /// process that loses its parent during the call may be missing.
    pub(super) fn processes(&self) -> Vec<Process> {
        self.without_daemons(self.descendants())
    }

    /// Adds the job's present sessions to [`sessions`](Self::sessions), and returns its processes.
    pub(super) fn note_sessions(&mut self) -> Vec<Process> {
        let found = self.processes();
        self.sessions.extend(found.iter().map(|process| process.stat.session));
        found
    }

    /// Like [`processes`](Self::processes), but with daemons.
    pub(super) fn descendants(&self) -> Vec<Process> {
        if !is_visible() {
            return Vec::new();
        }
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let mut children: HashMap<Pid, Vec<Process>> = HashMap::new();
        for process in pids.map(Pid::from_raw).filter_map(Process::read) {
            if !self.strangers.iter().any(|stranger| stranger.is(&process)) {
                children.entry(process.parent).or_default().push(process);
            }
        }
        let mut found = children.remove(&self.root).unwrap_or_default();
        let mut next = 0;
        while let Some(pid) = found.get(next).map(|process| process.pid) {
            found.extend(children.remove(&pid).into_iter().flatten());
            next += 1;
        }
        found.retain(|process| !process.stat.is_zombie);
        found
    }

    /// Returns whether the command's group has a process. Forgets an empty group, because the
    /// kernel may give its id to a stranger.
    pub(super) fn has_group(&mut self) -> bool {
        self.group.take_if(|group| killpg(*group, None) == Err(Errno::ESRCH));
        self.group.is_some()
    }

    /// Sends KILL to the whole job, as far as this process has the permission.
    pub(super) fn kill(&mut self) {
        self.note_sessions();
        if let Some(group) = self.group {
            let _ = killpg(group, SIGKILL);
        }
        // A process may start another one before it is killed. So the search is repeated until it
        // has found nothing new twice in a row.
        let mut killed: Vec<Process> = Vec::new();
        let mut quiet_rounds = 0;
        while quiet_rounds < 2 {
            quiet_rounds += 1;
            for process in self.processes() {
                if !killed.iter().any(|old| old.is(&process)) && kill(process.pid, SIGKILL).is_ok()
                {
                    killed.push(process);
                    quiet_rounds = 0;
                }
            }
        }
        self.has_group();
    }

    fn without_daemons(&self, mut descendants: Vec<Process>) -> Vec<Process> {
        let all: Vec<_> = descendants.iter().map(|process| process.stat).collect();
        let root = Process::read(self.root).map(|root| (root.pid, root.stat));
        let mut parents: HashMap<_, _> = root.into_iter().collect();
        descendants.retain(|process| {
            let belongs = parents.get(&process.parent).is_some_and(|parent| {
                self.sessions.contains(&process.stat.session)
                    || !self.daemons.include(&process.stat, parent, &all)
            });
            parents.extend(belongs.then_some((process.pid, process.stat)));
            belongs
        });
        descendants
    }
}

/// A process of a job, with the ids that the system calls take.
pub(super) struct Process {
    pub(super) pid: Pid,
    pub(super) parent: Pid,
    pub(super) group: Pid,
    session: Pid,
    pub(super) stat: crate::process::Process,
}

impl Process {
    pub(super) fn read(pid: Pid) -> Option<Self> {
        let id = |id: u32| Pid::from_raw(id.cast_signed());
        let stat = crate::process::Process::of(pid.as_raw().try_into().ok()?)?;
        Some(Self {
            pid,
            parent: id(stat.parent),
            group: id(stat.group),
            session: id(stat.session),
            stat,
        })
    }

    /// Returns whether this process still runs, and is in the session of the caller.
    pub(super) fn is_still_in_session(&self) -> bool {
        let now = Self::read(self.pid).filter(|now| now.is(self) && !now.stat.is_zombie);
        now.is_some_and(|now| getsid(None) == Ok(now.session))
    }

    fn is(&self, other: &Self) -> bool {
        self.stat.is(&other.stat)
    }
}

/// Returns whether `/proc` shows the processes of this process's pid namespace.
pub(super) fn is_visible() -> bool {
    let is_own = |link: &Path| link == Path::new(&Pid::this().to_string());
    cfg!(target_os = "linux") && fs::read_link("/proc/self").is_ok_and(|link| is_own(&link))
}

/// Reaps the children of this process that have ended. Passes the id and the raw status of each
/// child that has ended, stopped or continued to `changed`. Returns whether a child is left.
pub(super) fn reap(mut changed: impl FnMut(Pid, i32)) -> bool {
    loop {
        match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED) {
            Ok(Some((pid, status))) => {
                changed(Pid::from_raw(pid.as_raw_nonzero().get()), status.as_raw());
            }
            Ok(None) => return true,
            // A call that does not block fails only if there is no child.
            Err(_) => return false,
        }
    }
}

/// Kills a child of this process, and reaps it.
pub(super) fn end_child(pid: Pid) {
    let child = rustix::process::Pid::from_raw(pid.as_raw());
    // If the child has been reaped, its id may be that of a stranger.
    if matches!(waitpid(child, WaitOptions::NOHANG), Ok(None)) {
        let _ = kill(pid, SIGKILL);
        let _ = waitpid(child, WaitOptions::empty());
    }
}
