//! The processes of this machine, as Linux shows them in `/proc`. Other systems show none.
//!
//! A pid does not name a process, because it is used again. A pid and a start time do.

use std::iter::successors;
use std::sync::LazyLock;
use std::time::Duration;
use std::{fs, io};

/// A process at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Process {
    pub(crate) pid: u32,
    /// In clock ticks since the machine's start.
    pub(crate) start: u64,
    pub(crate) parent: u32,
    pub(crate) group: u32,
    pub(crate) session: u32,
    /// Whether it has ended, and only waits for its parent to notice.
    pub(crate) is_zombie: bool,
    /// Bit N - 1 is set if the process ignores signal N.
    ignored: u64,
    /// The same for the signals that it ignores, blocks or catches. A process whose last thread
    /// exits has none.
    handled: u64,
    /// Whether its first thread has begun to exit.
    #[cfg_attr(not(unix), expect(dead_code, reason = "only Unix forwards signals"))]
    pub(crate) is_ending: bool,
}

/// Whether a process runs.
pub(crate) enum Life {
    Alive(Process),
    Dead,
    Unknown,
}

#[derive(Clone, Copy)]
pub(crate) enum Signal {
    Term,
    Continue,
    Kill,
}

impl Life {
    /// Looks for a process of this pid namespace.
    pub(crate) fn of(pid: u32, start: u64) -> Self {
        match Process::of(pid).filter(|_| has_own_pids()) {
            Some(process) if process.start == start && !process.is_zombie => Self::Alive(process),
            Some(_) => Self::Dead,
            // `/proc` may hide the processes of other users, but `kill` does not.
            None if system::is_unused(pid) => Self::Dead,
            None => Self::Unknown,
        }
    }
}

impl Process {
    pub(crate) fn of(pid: u32) -> Option<Self> {
        Self::parse(pid, &read(pid, "stat")?)
    }

    pub(crate) fn own() -> Option<Self> {
        Self::parse(std::process::id(), &read("self", "stat")?)
    }

    /// Returns the running processes that are visible, except this one.
    pub(crate) fn others() -> Vec<Self> {
        if !has_own_pids() {
            return Vec::new();
        }
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let all = entries.filter_map(|entry| Self::of(entry.file_name().to_str()?.parse().ok()?));
        all.filter(|process| !process.is_zombie && process.pid != std::process::id()).collect()
    }

    pub(crate) fn is(&self, other: &Self) -> bool {
        (self.pid, self.start) == (other.pid, other.start)
    }

    /// Returns the parent, the parent's parent, and so on.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = Self> + use<> {
        successors(Some(*self), |child| Self::of(child.parent)).skip(1)
    }

    /// Returns whether a script has started the process, or one of its ancestors, with `&`. A shell
    /// makes such a command ignore INT and QUIT.
    pub(crate) const fn is_in_background(&self) -> bool {
        self.ignores(2) && self.ignores(3)
    }

    /// Returns whether the process ignores the signal with this number, which is 1 to 31.
    const fn ignores(&self, signal: u32) -> bool {
        self.ignored & (1 << (signal - 1)) != 0
    }

    /// Returns whether the process may do something else than the default for the signal with this
    /// number, which is 1 to 31.
    #[cfg_attr(not(unix), expect(dead_code, reason = "only Unix forwards signals"))]
    pub(crate) fn may_handle(&self, signal: u32) -> bool {
        // While a thread is in sigwait(3), the signals that it awaits do not show as blocked.
        self.handled & (1 << (signal - 1)) != 0
            || read(self.pid, "wchan").is_some_and(|place| place.contains("sigtimedwait"))
    }

    pub(crate) fn name(&self) -> Option<String> {
        read(self.pid, "comm").map(|name| name.trim_end().to_owned())
    }

    pub(crate) fn age(&self) -> Option<Duration> {
        let uptime = fs::read_to_string("/proc/uptime").ok()?;
        let uptime: f64 = uptime.split(' ').next()?.parse().ok()?;
        let start = self.start as f64 / system::ticks_per_second()? as f64;
        Duration::try_from_secs_f64((uptime - start).max(0.0)).ok()
    }

    pub(crate) fn first_child(&self) -> Option<Self> {
        let children = read(self.pid, &format!("task/{}/children", self.pid))?;
        Self::of(children.split(' ').next()?.parse().ok()?)
    }

    /// Returns whether this user may see the descriptors and the environment of the process.
    pub(crate) fn can_be_inspected(&self) -> bool {
        fs::read_link(format!("/proc/{}/exe", self.pid)).is_ok()
    }

    /// Returns whether the process was started with this `NAME=VALUE` in its environment.
    pub(crate) fn has_variable(&self, variable: &str) -> bool {
        read(self.pid, "environ").is_some_and(|all| all.split('\0').any(|one| one == variable))
    }

    /// Returns whether the process is `lockset` or flock(1), whose children are a job under a lock.
    pub(crate) fn is_wrapper(&self) -> bool {
        self.is_lockset() || self.name().as_deref() == Some("flock")
    }

    pub(crate) fn is_lockset(&self) -> bool {
        let program = |of: &str| fs::read_link(format!("/proc/{of}/exe")).ok();
        self.name().as_deref() == Some("lockset")
            || program(&self.pid.to_string()).is_some_and(|its| Some(its) == program("self"))
    }

    pub(crate) fn is_guard(&self) -> bool {
        read(self.pid, "cmdline").is_some_and(|words| words.starts_with("lockset\0guard\0"))
    }

    /// Returns whether the process has begun to exit since it was read.
    pub(crate) fn is_exiting(&self) -> bool {
        read(self.pid, "cmdline").is_none_or(|words| words.is_empty())
    }

    /// Sends a signal to this very process, and never to a later one with its pid. It is no error
    /// if the process has ended.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        system::send(self, signal)
    }

    fn parse(pid: u32, stat: &str) -> Option<Self> {
        // Field 2 is the name, in parentheses, and may contain anything.
        let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3).copied();
        let id = |number| field(number)?.parse().ok();
        // The first thread of a running process may be a zombie, too. Field 20 counts the threads.
        let is_zombie = matches!(field(3)?, "Z" | "X") && id(20)? <= 1;
        let start = field(22)?.parse().ok()?;
        // The ids are -1 while a process is being removed.
        let [parent, group, session] = [4, 5, 6].map(|number| id(number).unwrap_or(0));
        let bits = |number| field(number)?.parse::<u64>().ok();
        let ignored = bits(33)?;
        // Field 9 has the flag `PF_EXITING`.
        let is_ending = bits(9)? & 4 != 0;
        let handled = if is_ending && id(20)? <= 1 { 0 } else { bits(32)? | ignored | bits(34)? };
        Some(Self { pid, start, parent, group, session, is_zombie, ignored, handled, is_ending })
    }
}

/// Returns whether the pids in `/proc` are those of this process's namespace. A container may have
/// the `/proc` of its host.
pub(crate) fn has_own_pids() -> bool {
    static HAS: LazyLock<bool> = LazyLock::new(|| {
        // This line has a pid for each namespace, from that of `/proc` down to the process's own.
        let status = read("self", "status").unwrap_or_default();
        let pids = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
        pids.is_some_and(|pids| pids.split_whitespace().count() == 1)
    });
    *HAS
}

/// Returns whether no running process has this pid.
#[cfg(target_os = "linux")]
pub(crate) fn has_ended(pid: u32) -> bool {
    // `/proc` comes first, because the parent may reap the process between the two checks.
    Process::of(pid).map_or_else(|| system::is_unused(pid), |process| process.is_zombie)
}

fn read(pid: impl std::fmt::Display, file: &str) -> Option<String> {
    let bytes = cfg!(target_os = "linux").then(|| fs::read(format!("/proc/{pid}/{file}")))?.ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(target_os = "linux")]
mod system {
    use std::io;

    use rustix::io::Errno;
    use rustix::process::{self, Pid, PidfdFlags};

    use super::{Life, Process, Signal};

    pub(super) fn is_unused(pid: u32) -> bool {
        valid(pid).is_some_and(|pid| process::test_kill_process(pid) == Err(Errno::SRCH))
    }

    pub(super) fn ticks_per_second() -> Option<u64> {
        nix::unistd::sysconf(nix::unistd::SysconfVar::CLK_TCK).ok()??.try_into().ok()
    }

    pub(super) fn send(to: &Process, signal: Signal) -> io::Result<()> {
        let signal = match signal {
            Signal::Term => process::Signal::TERM,
            Signal::Continue => process::Signal::CONT,
            Signal::Kill => process::Signal::KILL,
        };
        let Some(pid) = valid(to.pid) else { return Ok(()) };
        // The descriptor is opened before the check, so it refers to the process that was checked.
        let descriptor = process::pidfd_open(pid, PidfdFlags::empty());
        if !matches!(Life::of(to.pid, to.start), Life::Alive(_)) {
            return Ok(());
        }
        let sent = match descriptor {
            Ok(descriptor) => process::pidfd_send_signal(descriptor, signal),
            // Linux before 5.3, and some sandboxes, have no such descriptors.
            Err(_) => process::kill_process(pid, signal),
        };
        if sent == Err(Errno::SRCH) { Ok(()) } else { Ok(sent?) }
    }

    /// For `kill`, zero and negative numbers mean groups of processes.
    fn valid(pid: u32) -> Option<Pid> {
        Pid::from_raw(pid.try_into().ok()?)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::io;

    use super::{Process, Signal};

    pub(super) const fn is_unused(_: u32) -> bool {
        false
    }

    pub(super) const fn ticks_per_second() -> Option<u64> {
        None
    }

    pub(super) fn send(_: &Process, _: Signal) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_forge_fields() {
        let stat =
            "7 (a) Z 1 (b) S 5 6 4 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 99 0 0 0 0 0 0 0 0 0 0 6 0";
        let process = Process::parse(7, stat).unwrap();
        assert_eq!(process.parent, 5);
        assert_eq!(process.start, 99);
        assert!(!process.is_zombie);
        assert_eq!([1, 2, 3].map(|signal| process.ignores(signal)), [false, true, true]);
    }
}
