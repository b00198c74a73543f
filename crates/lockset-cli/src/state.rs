//! Reports the holders and waiters of a lock.

use std::ffi::OsStr;
use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fmt, fs};

use jiff::Timestamp;
use lockset::Error;
use lockset::file::{Contender, Scope};
use lockset::remote::{Mode, Party, RequestId};
use serde::Serialize;

use crate::lock::AnyLock;

impl AnyLock {
    pub(crate) fn state(&self) -> Result<State, Error> {
        Ok(match self {
            Self::File(lock) => {
                let status = lock.status()?;
                // In a container, the kernel does not list the holders in other containers. Systems
                // other than Linux list none.
                let may_miss = status.scope != Scope::Machine && status.holders.is_empty();
                if may_miss && lock.try_lock()?.is_none() {
                    return Ok(State { holders: vec![User::hidden()], ..State::default() });
                }
                let users = |all: &[Contender]| all.iter().map(User::of_file).collect();
                State {
                    holders: users(&status.holders),
                    waiters: users(&status.waiting),
                    fence: None,
                }
            }
            Self::Lease(lock) => {
                let status = lock.locks().inspect(lock.name().as_str())?;
                let waiter = |party| User { until: None, ..User::of_lease(party) };
                State {
                    holders: status.holders.iter().map(User::of_lease).collect(),
                    waiters: status.waiters.iter().map(waiter).collect(),
                    fence: status.fence.map(|fence| fence.value()),
                }
            }
        })
    }
}

/// The holders and waiters of a lock at one moment.
#[derive(Default, Serialize)]
pub(crate) struct State {
    pub(crate) holders: Vec<User>,
    pub(crate) waiters: Vec<User>,
    /// The fence of the latest grant, if the server remembers it.
    pub(crate) fence: Option<u64>,
}

impl fmt::Display for State {
    /// Writes `held by 4123 (backup.sh) on web-2 for 3 min, 2 waiting`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.holders[..] {
            [] => f.write_str("free")?,
            [first, others @ ..] => {
                write!(f, "held by {first}")?;
                if let Some(seconds) = first.seconds {
                    write!(f, " for {}", roughly(seconds))?;
                }
                if let Some(note) = &first.note {
                    write!(f, " ({note:?})")?;
                }
                if !others.is_empty() {
                    write!(f, " and by {} more", others.len())?;
                }
            }
        }
        match self.waiters.len() {
            0 => Ok(()),
            waiting => write!(f, ", {waiting} waiting"),
        }
    }
}

/// The name shown for a process that this process cannot see, because it belongs to another user or
/// container.
const HIDDEN: &str = "a hidden process";

/// A holder or a waiter.
#[derive(Default, Serialize)]
pub(crate) struct User {
    pub(crate) pid: Option<u32>,
    command: String,
    host: Option<String>,
    exclusive: bool,
    pub(crate) since: Option<Timestamp>,
    /// How long the holder has held the lock, or how long the waiter has waited.
    pub(crate) seconds: Option<f64>,
    /// When the holder's lease ends, unless the lease is renewed.
    pub(crate) until: Option<Timestamp>,
    pub(crate) note: Option<String>,
    /// Whether `pid` refers to a process on this machine and in this process's PID namespace.
    #[serde(skip)]
    pub(crate) is_here: bool,
    /// The id of the request. It is never printed, because any client that knows the id can release
    /// the lock.
    #[serde(skip)]
    pub(crate) request: Option<RequestId>,
}

impl User {
    fn hidden() -> Self {
        Self { command: HIDDEN.into(), ..Self::default() }
    }

    fn of_file(contender: &Contender) -> Self {
        let pid = (contender.pid != 0).then_some(contender.pid);
        // The whole command line is not shown, because it may contain a password.
        let name = |pid| process_file(pid, "comm").map(|name| name.trim_end().to_owned());
        // Systems other than Linux report only the name.
        let plain =
            || pid.filter(|_| !cfg!(target_os = "linux")).map(|_| contender.command.clone());
        let command = pid.and_then(name).or_else(plain).unwrap_or_else(|| HIDDEN.into());
        // The two programs below start a command as soon as they have the lock.
        let is_wrapper = ["lockset", "flock"].contains(&&*command);
        let child = pid.filter(|_| is_wrapper).and_then(first_child);
        let age = contender.since.and_then(|since| since.elapsed().ok());
        let age = age.or_else(|| child.and_then(age_of));
        Self {
            pid,
            command: child.and_then(name).unwrap_or(command),
            host: Some(host()),
            exclusive: contender.mode == lockset::file::Mode::Exclusive,
            since: age.and_then(|age| timestamp(SystemTime::now().checked_sub(age))),
            seconds: age.map(seconds),
            until: None,
            note: contender.note.clone().filter(|note| !note.is_empty()),
            is_here: true,
            request: None,
        }
    }

    fn of_lease(party: &Party) -> Self {
        let parts = || {
            let (command, rest) = party.holder.rsplit_once(" (pid ")?;
            let (pid, machine) = rest.split_once(") on ")?;
            Some((command, pid.parse().ok()?, machine))
        };
        let (parts, now) = (parts(), SystemTime::now());
        let host = |machine: &str| machine.split(" in ").next().map(str::to_owned);
        Self {
            pid: parts.map(|(_, pid, _)| pid),
            command: parts.map_or(&*party.holder, |(command, ..)| command).to_owned(),
            host: parts.and_then(|(.., machine)| host(machine)),
            exclusive: party.weight == Mode::Exclusive.weight(),
            since: timestamp(now.checked_sub(party.since)),
            seconds: Some(seconds(party.since)),
            until: timestamp(now.checked_add(party.remaining)),
            note: party.note.clone(),
            is_here: parts.is_some_and(|(.., its_machine)| its_machine == machine()),
            request: Some(party.id),
        }
    }
}

impl fmt::Display for User {
    /// Writes `4123 (backup.sh) on web-2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pid {
            Some(pid) => write!(f, "{pid} ({})", self.command)?,
            None => f.write_str(&self.command)?,
        }
        self.host.iter().try_for_each(|host| write!(f, " on {host}"))
    }
}

/// Describes this process as a holder that runs `program`. [`User::of_lease`] reads this text.
pub(crate) fn holder(program: &OsStr) -> String {
    let name = Path::new(program).file_name().unwrap_or(program).to_string_lossy();
    format!("{name} (pid {}) on {}", std::process::id(), machine())
}

/// Names the set of processes that this process can see. A container may have the same name as its
/// host, but it has its own process ids. So in a container, the result also names the PID
/// namespace.
fn machine() -> String {
    /// The namespace of all processes outside of containers. Linux always gives it this number.
    const FIRST: &str = "pid:[4026531836]";
    match fs::read_link("/proc/self/ns/pid") {
        Ok(namespace) if namespace != Path::new(FIRST) => {
            format!("{} in {}", host(), namespace.display())
        }
        _ => host(),
    }
}

#[cfg(windows)]
pub(crate) fn host() -> String {
    use winapi_util::sysinfo::{ComputerNameKind, get_computer_name};
    let name = get_computer_name(ComputerNameKind::PhysicalDnsHostname);
    name.map_or_else(|_| "?".into(), |name| name.to_string_lossy().into_owned())
}

#[cfg(unix)]
pub(crate) fn host() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn process_file(pid: u32, name: &str) -> Option<String> {
    cfg!(unix).then(|| fs::read_to_string(format!("/proc/{pid}/{name}")).ok())?
}

fn first_child(pid: u32) -> Option<u32> {
    process_file(pid, &format!("task/{pid}/children"))?.split(' ').next()?.parse().ok()
}

#[cfg(windows)]
fn age_of(_pid: u32) -> Option<Duration> {
    None
}

#[cfg(unix)]
fn age_of(pid: u32) -> Option<Duration> {
    // The 20th field after the program's name is the start time of the process, in clock ticks
    // since boot.
    let stat = process_file(pid, "stat")?;
    let ticks: f64 = stat.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
    let uptime: f64 = fs::read_to_string("/proc/uptime").ok()?.split(' ').next()?.parse().ok()?;
    let start = ticks / rustix::param::clock_ticks_per_second() as f64;
    Some(Duration::from_secs_f64((uptime - start).max(0.0)))
}

/// Converts a time to a timestamp in whole seconds.
fn timestamp(time: Option<SystemTime>) -> Option<Timestamp> {
    Timestamp::from_second(Timestamp::try_from(time?).ok()?.as_second()).ok()
}

/// Converts a duration to seconds, with three decimals.
pub(crate) fn seconds(duration: Duration) -> f64 {
    duration.as_millis() as f64 / 1000.0
}

/// Formats a duration for people: `2.5 s`, `3 min`, `5 h`.
pub(crate) fn roughly(seconds: f64) -> String {
    match seconds {
        ..10.0 => format!("{seconds:.1} s"),
        ..120.0 => format!("{} s", seconds as u64),
        ..7200.0 => format!("{} min", seconds as u64 / 60),
        ..172_800.0 => format!("{} h", seconds as u64 / 3600),
        _ => format!("{} days", seconds as u64 / 86_400),
    }
}
