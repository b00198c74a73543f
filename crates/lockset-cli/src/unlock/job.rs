//! How `unlock` finds and ends the job of a wrapper on this machine, and the wrapper's part in that.
//!
//! `unlock --force` ends a job before it revokes the lease, so that the next job cannot overlap. The
//! wrapper must not take that for the command's own end. So `unlock` first makes a [`Claim`], and
//! the wrapper waits for the claim's end before it releases. It then finds its lease lost.

use std::fs::{File, TryLockError};
use std::thread;
use std::time::{Duration, Instant};

use crate::daemon::Daemons;
use crate::process::{Process, Signal};

/// Returns the variable by which the job of this wrapper is found after the wrapper's death.
pub(crate) fn mark() -> Option<(String, String)> {
    Process::own().map(|own| mark_of(own.pid, own.start))
}

/// Blocks while `unlock` has a [`Claim`] on this wrapper.
pub(crate) fn wait_for_unlock() {
    /// The limit is for an `unlock` that has been stopped.
    const LONGEST: Duration = Duration::from_secs(60);

    let file = cfg!(target_os = "linux").then(|| File::open("/proc/self/environ"));
    let Some(Ok(file)) = file else { return };
    within(LONGEST, || !matches!(file.try_lock(), Err(TryLockError::WouldBlock)));
}

/// A shared lock on a wrapper's `/proc/PID/environ`. Only users who may inspect the wrapper can open
/// that file, and the lock ends with `unlock` at the latest.
pub(crate) struct Claim {
    _file: File,
}

impl Claim {
    /// Returns `None` if the process is not a wrapper that this user controls.
    pub(crate) fn on(wrapper: &Process) -> Option<Self> {
        // The wrapper may have another mount of `/proc`, whose files have other locks.
        let file = File::open(format!("/proc/{0}/root/proc/{0}/environ", wrapper.pid)).ok()?;
        // Any client of the server can write any pid into a lease.
        (wrapper.is_lockset() && file.try_lock_shared().is_ok()).then_some(Self { _file: file })
    }
}

/// The processes that run under some wrappers. A process stays a member when its parent ends.
#[derive(Default)]
pub(crate) struct Job {
    wrappers: Vec<Process>,
    members: Vec<Process>,
    /// The process groups that members lead or have led, as long as they are not empty.
    groups: Vec<u32>,
    daemons: Daemons,
}

impl Job {
    pub(crate) fn without(daemons: Daemons) -> Self {
        Self { daemons, ..Self::default() }
    }

    /// Adds the descendants of this wrapper.
    pub(crate) fn add_wrapper(&mut self, wrapper: Process) {
        if !self.wrappers.iter().any(|known| known.is(&wrapper)) {
            self.wrappers.push(wrapper);
        }
    }

    /// Returns the members among `all` running processes, including those that have started since
    /// the latest call. `belongs` names further members.
    pub(crate) fn members(
        &mut self,
        all: &[Process],
        belongs: impl Fn(&Process) -> bool,
    ) -> Vec<Process> {
        self.wrappers.retain(|wrapper| all.iter().any(|process| process.is(wrapper)));
        self.groups.retain(|group| all.iter().any(|process| process.group == *group));
        // A wrapper may have adopted a daemon, which has a session of its own.
        // A guard may have one, too.
        let is_command = |process: &Process| {
            let parent = self.wrappers.iter().find(|wrapper| wrapper.pid == process.parent);
            parent.is_some_and(|wrapper| wrapper.session == process.session || process.is_guard())
        };
        let (mut found, mut rest): (Vec<Process>, Vec<_>) = all.iter().partition(|process| {
            self.members.iter().any(|member| member.is(process))
                || self.groups.contains(&process.group)
                || is_command(process)
                || belongs(process)
        });
        let mut visited = 0;
        while let Some(&parent @ Process { pid, group, .. }) = found.get(visited) {
            visited += 1;
            if pid == group && !self.groups.contains(&group) {
                self.groups.push(group);
            }
            let is_child =
                |other: &Process| other.parent == pid && !self.daemons.include(other, &parent, all);
            found.extend(rest.extract_if(.., |other| is_child(other) || other.group == pid));
        }
        // A guard ends by itself, and has to outlive its job.
        found.retain(|process| !process.is_guard());
        self.members.clone_from(&found);
        found
    }
}

/// Returns a test for the processes that have inherited the [`mark`] of this wrapper.
pub(crate) fn is_marked_by(pid: u32, start: u64) -> impl Fn(&Process) -> bool {
    let (name, value) = mark_of(pid, start);
    let variable = format!("{name}={value}");
    move |process| process.start >= start && process.has_variable(&variable)
}

/// Sends TERM to the processes that `look` returns, and KILL after `grace`. Returns the processes
/// that still run in the end.
pub(crate) fn end(grace: Duration, mut look: impl FnMut() -> Vec<Process>) -> Vec<Process> {
    let mut left = look();
    let asked = left.iter().filter(|process| !gets_term_otherwise(process, &left));
    if !grace.is_zero() && asked.filter(|process| ask_to_end(process)).count() > 0 {
        within(grace, || have_ended(&mut look, &mut left));
    }
    let began = Instant::now();
    within(AFTER_KILL, || {
        if have_ended(&mut look, &mut left) {
            return true;
        }
        // A wrapper may be all that holds the lock, so it ends after its job.
        let has_job = left.iter().any(|process| !process.is_wrapper());
        let spares_wrappers = has_job && began.elapsed() < AFTER_KILL / 2;
        let victims = left.iter().filter(|process| !(spares_wrappers && process.is_wrapper()));
        let killed = victims.filter(|process| process.signal(Signal::Kill).is_ok()).count();
        killed == 0 && !spares_wrappers
    });
    left
}

/// Polls until `condition` holds. Returns `false` if `time` has passed first.
pub(crate) fn within(time: Duration, mut condition: impl FnMut() -> bool) -> bool {
    const PAUSE: Duration = Duration::from_millis(25);

    let began = Instant::now();
    while !condition() {
        if began.elapsed() >= time {
            return false;
        }
        thread::sleep(PAUSE);
    }
    true
}

/// Names processes for a message: `4124 (sleep) and 2 more`.
pub(crate) fn named(processes: &[Process]) -> String {
    let Some((first, others)) = processes.split_first() else { return String::new() };
    let first = format!("{} ({})", first.pid, first.name().unwrap_or_default());
    if others.is_empty() { first } else { format!("{first} and {} more", others.len()) }
}

/// How long killed processes get to end. A process that waits for a disk may take longer.
const AFTER_KILL: Duration = Duration::from_secs(10);

/// The pid is in the name, so that a job under several leases has a mark for each.
fn mark_of(pid: u32, start: u64) -> (String, String) {
    (format!("LOCKSET_WRAPPER_{pid}"), start.to_string())
}

/// Returns whether the process should get no TERM from `unlock`. `lockset` passes TERM on to its
/// whole job, and a second TERM may cut a shutdown short. flock(1) would end before its command.
fn gets_term_otherwise(process: &Process, all: &[Process]) -> bool {
    let is_asked = |ancestor: &Process| all.iter().any(|other| other.is(ancestor));
    let has_child = || all.iter().any(|other| other.parent == process.pid);
    process.ancestors().any(|ancestor| is_asked(&ancestor) && ancestor.is_lockset())
        || (process.name().as_deref() == Some("flock") && has_child())
}

/// Returns whether this user may send signals to the process.
fn ask_to_end(process: &Process) -> bool {
    // A stopped process has to continue to handle TERM.
    process.signal(Signal::Term).and_then(|()| process.signal(Signal::Continue)).is_ok()
}

/// Looks twice, because one look misses a child whose parent starts it and ends meanwhile.
fn have_ended(look: &mut impl FnMut() -> Vec<Process>, left: &mut Vec<Process>) -> bool {
    (0..2).all(|_| {
        *left = look();
        left.is_empty()
    })
}
