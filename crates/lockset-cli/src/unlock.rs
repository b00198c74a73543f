//! `lockset unlock` frees a lock by hand.

#[cfg(target_os = "linux")]
mod file;
pub(crate) mod job;
mod lease;

use std::ffi::OsString;
use std::time::Duration;

use lockset::{Error, ErrorKind, FileLock, Optional};
use serde::Serialize;
use serde_json::json;

use crate::error::{printable, tell};
use crate::exit::{BUSY, code_of};
use crate::lock::{self, AnyLock, refuse};
use crate::run::duration;
use crate::state::{State, User};
use crate::status::{in_words, say};
use crate::target::{Access, Target};

#[derive(clap::Args)]
pub(crate) struct Unlock {
    #[arg(value_name = "LOCK", help = lock::SUMMARY, long_help = lock::HELP)]
    lock: OsString,
    /// Free the lock even if its holder may be alive. On the holder's machine, this ENDS ITS JOB
    /// first. Elsewhere, the lock has two holders until the old one notices
    #[arg(short, long)]
    force: bool,
    /// Free only this holder: its PID, PID@HOST, or the id that `lockset status` shows
    #[arg(long, value_name = "HOLDER")]
    holder: Option<String>,
    /// Give a job at most this long to end, and exit with 75 unless it has certainly ended
    /// [default: 3 for a lock file, 15 for a distributed lock]
    #[arg(short, long, value_name = "SECONDS", value_parser = duration)]
    wait: Option<Duration>,
    /// Print the result as one JSON object in one line
    #[arg(long)]
    json: bool,
}

/// The text at the end of `lockset unlock --help`.
pub(crate) const EXIT_CODES: &str = "The exit code is 75 if a holder keeps the lock, or if a job \
    could not be ended. A job may also be out of sight, or ignore the loss of its lease. `lockset \
    unlock` then says so, and exits with 0, or with 75 if --wait is given. The codes 64, 69 and \
    77 are as for `lockset run`.";

/// What has become of one holder.
#[derive(Serialize)]
struct Outcome {
    /// Whether the holder has lost the lock.
    freed: bool,
    job: Fate,
    message: String,
    #[serde(skip)]
    code: u8,
}

/// What is known of a holder's job when `unlock` ends.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Fate {
    Ended,
    Running,
    Unknown,
}

impl Outcome {
    fn kept(holder: &User, job: Fate, why: &str) -> Self {
        Self { freed: false, job, message: format!("not freed: {holder} {why}"), code: BUSY }
    }

    fn failed(holder: &User, job: Fate, error: &Error) -> Self {
        let message = format!("not freed from {holder}: {error}");
        Self { freed: false, job, message, code: code_of(error) }
    }

    fn freed(holder: &User, job: Fate, more: &str) -> Self {
        Self { freed: true, job, message: format!("freed from {holder}; {more}"), code: 0 }
    }
}

pub(crate) fn unlock(options: &Unlock) -> Result<u8, Error> {
    let target = Target::open(&options.lock, Access::Change)?;
    // A holder may end right after the state has named it, and leave its lock to an heir.
    #[cfg(target_os = "linux")]
    let earlier = match &target.lock {
        Some(AnyLock::File(lock)) if options.force => Some(lockset::file::Descriptors::of(lock)?),
        _ => None,
    };
    let state = match &target.lock {
        Some(AnyLock::File(lock)) => settled(lock, target.state()?)?,
        _ => target.state()?,
    };
    if !options.json {
        target.mention_absence();
        say(&in_words(&target.label, &state))?;
    }
    let chosen = options.choose(&state.holders)?;
    let outcomes = match &target.lock {
        Some(AnyLock::Lease(lock)) => lease::free(lock, &chosen, options),
        #[cfg(target_os = "linux")]
        Some(AnyLock::File(lock)) if options.force => match &earlier {
            Some(earlier) if !chosen.is_empty() => {
                file::free(lock, &chosen, &state, earlier, options)?
            }
            _ => Vec::new(),
        },
        Some(AnyLock::File(_)) => keep_file(&chosen, options),
        None => Vec::new(),
    };
    let is_in_doubt = |outcome: &Outcome| options.wait.is_some() && outcome.job != Fate::Ended;
    let mut code = outcomes.iter().map(|outcome| outcome.code).find(|code| *code != 0);
    code = code.or_else(|| outcomes.iter().any(is_in_doubt).then_some(BUSY));
    let has_missed = chosen.is_empty() && !state.holders.is_empty();
    if has_missed {
        tell("not freed: --holder names none of the holders, which `lockset status` shows");
        code = Some(BUSY);
    }
    if options.json {
        let holders: Vec<_> =
            chosen.iter().zip(&outcomes).map(|(holder, outcome)| Row { holder, outcome }).collect();
        let freed = !has_missed && outcomes.iter().all(|outcome| outcome.freed);
        say(&format!("{}\n", json!({ "lock": target.label, "freed": freed, "holders": holders })))?;
    } else {
        for outcome in &outcomes {
            match outcome.code {
                0 => drop(say(&(printable(&outcome.message) + "\n"))?),
                _ => tell(&outcome.message),
            }
        }
        if !options.force && outcomes.iter().filter(|outcome| !outcome.freed).count() > 1 {
            tell("--force frees all these holders; to free one, add --holder PID");
        }
    }
    Ok(code.unwrap_or(0))
}

impl Unlock {
    /// Returns all holders, or the one that `--holder` names.
    fn choose<'s>(&self, holders: &'s [User]) -> Result<Vec<&'s User>, Error> {
        let Some(wanted) = &self.holder else { return Ok(holders.iter().collect()) };
        let is_named = |holder: &&User| {
            let pid = holder.pid.map(|pid| pid.to_string());
            let place = pid.as_ref().zip(holder.host.as_ref());
            let place = place.map(|(pid, host)| format!("{pid}@{host}"));
            [&pid, &place, &holder.id].into_iter().flatten().any(|name| name == wanted)
        };
        let chosen: Vec<_> = holders.iter().filter(is_named).collect();
        if chosen.len() > 1 {
            let ids: Vec<_> = chosen.iter().filter_map(|holder| holder.id.as_deref()).collect();
            let ids = ids.join(", ");
            return Err(refuse(format!("--holder {wanted} names several; give one id of {ids}")));
        }
        Ok(chosen)
    }
}

#[derive(Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    holder: &'a User,
    #[serde(flatten)]
    outcome: &'a Outcome,
}

/// Finds out whether a file is held, if the system hides that. The only way is to lock the file for
/// a moment.
fn settled(lock: &FileLock, state: State) -> Result<State, Error> {
    if state.unknown && lock.try_lock().optional()?.is_none() {
        // The holder may be new, and visible.
        return Ok(State::of_file(&lock.status()?).of_busy_lock().unwrap_or_default());
    }
    Ok(State { unknown: false, ..state })
}

/// Explains why a lock file stays locked. The kernel frees it when its holders have ended, so only
/// `--force` can do anything.
fn keep_file(chosen: &[&User], options: &Unlock) -> Vec<Outcome> {
    // Only Linux says reliably which process holds a file. Elsewhere, the holder's id comes from
    // the file, where another user may have written any id.
    let outcome = |holder: &&User| {
        if options.force {
            let why = "only on Linux can --force end the holder of a file; end it yourself";
            Outcome::failed(holder, Fate::Running, &Error::new(ErrorKind::Unsupported, why))
        } else if cfg!(target_os = "linux") && holder.alive.is_some() {
            Outcome::kept(holder, Fate::Running, "is alive; --force ends that process")
        } else {
            Outcome::kept(holder, Fate::Running, "has the file locked; end that process")
        }
    };
    chosen.iter().map(outcome).collect()
}
