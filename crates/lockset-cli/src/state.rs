//! Reports the holders and waiters of a lock.

use std::fmt;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use lockset::Error;
use lockset::file::{Contender, Scope};
use lockset::remote::backend::Mode;
use lockset::remote::holder::{PERMITS, detail, hash, host};
use lockset::remote::{Party, RequestId, Status};
use serde::Serialize;

use crate::holder::Details;
use crate::lock::AnyLock;
use crate::process::{Life, Process};

impl AnyLock {
    /// Returns the holders and waiters. Never takes the lock, because a job that finds it busy may
    /// be skipped.
    pub(crate) fn state(&self) -> Result<State, Error> {
        match self {
            Self::File(lock) => Ok(State::of_file(&lock.status()?)),
            Self::Lease(lock) => Ok(State::of_lease(&lock.locks().inspect(lock.name().as_str())?)),
        }
    }
}

/// The holders and waiters of a lock at one moment.
#[derive(Default, Serialize)]
pub(crate) struct State {
    pub(crate) holders: Vec<User>,
    pub(crate) waiters: Vec<User>,
    /// The fence of the latest grant, if the server remembers it.
    pub(crate) fence: Option<u64>,
    /// The number of permits of a semaphore. If its users disagree, the greatest number.
    pub(crate) permits: Option<u64>,
    /// Whether no holder is in sight, but the system may hide one.
    pub(crate) unknown: bool,
}

impl State {
    pub(crate) fn of_lease(status: &Status) -> Self {
        let waiter = |party| User { until: None, ..User::of_lease(party) };
        let holders: Vec<_> = status.holders.iter().map(User::of_lease).collect();
        let waiters: Vec<_> = status.waiters.iter().map(waiter).collect();
        let permits = holders.iter().chain(&waiters).filter_map(|user| user.permits).max();
        let fence = status.fence.map(|fence| fence.value());
        Self { holders, waiters, fence, permits, unknown: false }
    }

    /// Completes the state of a lock that has just been found busy. Returns `None` if its holder
    /// has left since.
    pub(crate) fn of_busy_lock(mut self) -> Option<Self> {
        if self.unknown {
            self.unknown = false;
            self.holders.push(User::hidden());
        }
        (!self.holders.is_empty()).then_some(self)
    }

    pub(crate) fn of_file(status: &lockset::file::Status) -> Self {
        let mut holders: Vec<_> = status.holders.iter().map(User::of_file_holder).collect();
        // This process has inherited the lock if a holder has started it.
        if holders.len() > 1 {
            holders.retain(|holder| holder.pid != Some(std::process::id()));
        }
        let waiters: Vec<_> = status.waiting.iter().map(User::of_file).collect();
        // In a container, the kernel does not list the holders in other containers. Systems other
        // than Linux list none.
        if status.scope != Scope::Machine && holders.is_empty() && !waiters.is_empty() {
            holders.push(User::hidden());
        }
        let unknown = status.scope != Scope::Machine && holders.is_empty();
        Self { holders, waiters, unknown, ..Self::default() }
    }
}

impl fmt::Display for State {
    /// Writes `held by 4123 (backup.sh) on web-2 for 3 min, 2 waiting`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.holders[..] {
            [] if self.unknown && cfg!(target_os = "linux") => {
                f.write_str(
                    "unknown: no holder here, but another container or machine may hold it",
                )?;
            }
            [] if self.unknown => {
                f.write_str("unknown: this system shows only a holder that has left a note")?;
            }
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
    pub(crate) host: Option<String>,
    exclusive: bool,
    pub(crate) since: Option<Timestamp>,
    /// How long the holder has held the lock, or how long the waiter has waited.
    pub(crate) seconds: Option<f64>,
    /// When the holder's lease ends, unless the lease is renewed.
    pub(crate) until: Option<Timestamp>,
    pub(crate) note: Option<String>,
    /// Names the request for `unlock --holder`. It is a short hash, which does not reveal `request`.
    pub(crate) id: Option<String>,
    /// Whether the process runs, if that can be proved.
    pub(crate) alive: Option<bool>,
    /// How many permits the request says that its semaphore has.
    pub(crate) permits: Option<u64>,
    /// How much of a lease's capacity the request takes.
    #[serde(skip)]
    pub(crate) weight: u32,
    #[serde(skip)]
    pub(crate) details: Details,
    /// The id of the request. It is never printed, because any client that knows the id can release
    /// the lock.
    #[serde(skip)]
    pub(crate) request: Option<RequestId>,
}

impl User {
    fn hidden() -> Self {
        Self { command: HIDDEN.into(), ..Self::default() }
    }

    /// The kernel keeps the pid that took a lock, even after another process has got that pid. So a
    /// process whose descriptors are hidden is named only if something else shows that it holds locks.
    fn of_file_holder(holder: &Contender) -> Self {
        let is_doubtful = |process: Process| {
            !process.can_be_inspected() && !process.is_wrapper() && holder.since.is_none()
        };
        let user = Self::of_file(holder);
        if Process::of(holder.pid).is_some_and(is_doubtful) {
            return Self { command: HIDDEN.into(), alive: None, ..user };
        }
        user
    }

    fn of_file(contender: &Contender) -> Self {
        let pid = (contender.pid != 0).then_some(contender.pid);
        let process = pid.and_then(Process::of);
        // A wrapper starts its command as soon as it has the lock.
        let child = process.filter(Process::is_wrapper).and_then(|wrapper| wrapper.first_child());
        // The whole command line is not shown, because it may contain a password. Systems other
        // than Linux report only the name.
        let name = |process: Process| process.name();
        let plain =
            || pid.filter(|_| !cfg!(target_os = "linux")).map(|_| contender.command.clone());
        let command = child.and_then(name).or_else(|| process.and_then(name)).or_else(plain);
        let age = contender.since.and_then(|since| since.elapsed().ok());
        let age = age.or_else(|| child?.age());
        Self {
            pid,
            alive: command.is_some().then_some(true),
            command: command.unwrap_or_else(|| HIDDEN.into()),
            host: Some(host()),
            exclusive: contender.mode == lockset::file::Mode::Exclusive,
            since: age.and_then(|age| timestamp(SystemTime::now().checked_sub(age))),
            seconds: age.map(seconds),
            note: contender.note.clone().filter(|note| !note.is_empty()),
            ..Self::default()
        }
    }

    fn of_lease(party: &Party) -> Self {
        let parts = || {
            let (command, rest) = party.holder.rsplit_once(" (pid ")?;
            let (pid, host) = rest.split_once(") on ")?;
            Some((command, pid.parse().ok()?, host))
        };
        let parts = parts();
        let now = SystemTime::now();
        let pid = parts.map(|(_, pid, _)| pid);
        let details = Details::read(pid, &party.details);
        Self {
            pid,
            command: parts.map_or(&*party.holder, |(command, ..)| command).to_owned(),
            host: parts.map(|(.., host)| host.to_owned()),
            exclusive: party.weight == Mode::Exclusive.weight(),
            since: timestamp(now.checked_sub(party.since)),
            seconds: Some(seconds(party.since)),
            until: timestamp(now.checked_add(party.remaining)),
            note: party.note.clone(),
            // The letter keeps an id from looking like a pid.
            id: Some(format!("h{:08x}", hash(&party.id.to_string()) as u32)),
            alive: match details.life() {
                Life::Alive(_) => Some(true),
                Life::Dead => Some(false),
                Life::Unknown => None,
            },
            permits: detail(&party.details, PERMITS),
            weight: party.weight,
            details,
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
