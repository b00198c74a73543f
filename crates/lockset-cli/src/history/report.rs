//! The latest slots of a lock, as `lockset status` shows them.

use std::collections::BTreeSet;
use std::fmt;

use jiff::Timestamp;
use jiff::tz::Offset;
use serde::Serialize;

use super::note::{Run, Stage};
use super::{History, KEPT_SLOTS};
use crate::state::{User, roughly};

/// How many slots the status in words has, besides the latest one of each job.
const SHOWN: usize = 5;

/// A slot, and what is known about its run.
#[derive(Default, Serialize)]
pub(crate) struct Entry {
    /// The local time at which the slot began, or else its number.
    slot: String,
    every: Option<String>,
    job: Option<String>,
    result: Fate,
    code: Option<u32>,
    attempt: Option<u32>,
    pid: Option<u32>,
    command: Option<String>,
    host: Option<String>,
    began: Option<Timestamp>,
    ended: Option<Timestamp>,
    /// When the next slot begins.
    next: Option<Timestamp>,
    #[serde(skip)]
    number: u64,
}

#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "snake_case")]
enum Fate {
    Running,
    Succeeded,
    Failed,
    Lost,
    NotStarted,
    #[default]
    Unknown,
}

/// Returns the latest slots, the newest first. A run without a noted end counts as running only if
/// its wrapper is among the `holders`.
pub(crate) fn entries(history: &History, holders: &[User]) -> Vec<Entry> {
    let noted = history.runs.iter().filter(|run| !history.is_only_a_mark(run));
    let mut entries: Vec<_> = noted.map(|run| Entry::of_run(run, history, holders)).collect();
    let latest = history.recorded.iter().rev().take(KEPT_SLOTS);
    entries
        .extend(latest.filter(|slot| !history.explains(**slot)).map(|slot| Entry::foreign(*slot)));
    entries.sort_by_key(|entry| (entry.number, entry.began, entry.attempt));
    entries.reverse();
    entries
}

/// Returns a line for each of the first few entries, and for the first entry of each job. If a job
/// has not begun the slot after that entry, a line says so.
pub(crate) fn lines(entries: &[Entry]) -> Vec<String> {
    let now = Timestamp::now();
    let mut jobs = BTreeSet::new();
    let mut lines = Vec::new();
    for (place, entry) in entries.iter().enumerate() {
        let is_latest = jobs.insert((&entry.job, &entry.every));
        let has_foreign_successor = entries[..place].iter().any(|later| later.every.is_none());
        if let Some(next) = entry.next.filter(|next| *next < now)
            && is_latest
            && !has_foreign_successor
        {
            let time = roughly(now.duration_since(next).as_secs_f64());
            lines.push(format!(
                "  no run of {} since {next}, when a slot began ({time})",
                entry.job()
            ));
        }
        if is_latest || place < SHOWN {
            lines.push(format!("  {entry}"));
        }
    }
    lines
}

impl Entry {
    fn of_run(run: &Run, history: &History, holders: &[User]) -> Self {
        let is_holding = is_holding(run, history, holders);
        let (result, code) = match run.stage {
            Stage::Claimed | Stage::Started if is_holding => (Fate::Running, None),
            Stage::Claimed | Stage::Started => (Fate::Unknown, None),
            Stage::Unrecorded | Stage::Unstarted => (Fate::NotStarted, None),
            Stage::Exited(0) => (Fate::Succeeded, Some(0)),
            Stage::Exited(code) => (Fate::Failed, Some(code)),
            Stage::Lost => (Fate::Lost, None),
        };
        Self {
            slot: run.start.clone(),
            every: Some(run.job.every.to_string()),
            job: run.job.name.clone(),
            result,
            code,
            attempt: Some(run.attempt),
            pid: Some(run.pid),
            command: Some(run.program.clone()),
            host: Some(run.host.clone()),
            began: Timestamp::from_second(run.began).ok(),
            ended: run.ended.and_then(|ended| Timestamp::from_second(ended).ok()),
            next: Timestamp::from_second(run.next).ok(),
            number: run.slot,
        }
    }

    fn job(&self) -> String {
        let every = self.every.as_deref().unwrap_or_default();
        self.job.clone().unwrap_or_else(|| format!("the job with --every {every}"))
    }

    /// The library's users choose their own numbers, such as 20270328. Only a number that is a time
    /// after 2001 is shown as one.
    fn foreign(number: u64) -> Self {
        let seconds = number.try_into().ok().filter(|seconds| *seconds >= 1_000_000_000);
        let start = seconds.and_then(|seconds| Timestamp::from_second(seconds).ok());
        let slot = start.map_or(number.to_string(), |it| Offset::UTC.to_datetime(it).to_string());
        Self { slot, number, ..Self::default() }
    }
}

/// Returns whether the run's wrapper is among the holders. In containers, many wrappers have the
/// same pid, and a container that is restarted also keeps the name of its host.
fn is_holding(run: &Run, history: &History, holders: &[User]) -> bool {
    let is_wrapper = |holder: &User| {
        holder.pid == Some(run.pid)
            && holder.host.as_deref().is_none_or(|host| run.is_on(host))
            && holder.alive != Some(false)
    };
    let is_successor =
        |other: &Run| other.pid == run.pid && other.host == run.host && other.began > run.began;
    holders.iter().any(is_wrapper) && !history.runs.iter().any(is_successor)
}

impl fmt::Display for Entry {
    /// Writes `slot 2027-01-10T01:30:00 (every 1d): succeeded after 3 min; 4123 (report.sh) on
    /// web-2 began at 2027-01-10T00:30:01Z`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Some(every), Some(pid), Some(command), Some(host)) =
            (&self.every, self.pid, &self.command, &self.host)
        else {
            return write!(f, "slot {}: begun by a program that leaves no details", self.slot);
        };
        write!(f, "slot {} (", self.slot)?;
        self.job.iter().try_for_each(|job| write!(f, "{job}, "))?;
        write!(f, "every {every}): ")?;
        match self.result {
            Fate::Running => f.write_str("running")?,
            Fate::Succeeded => f.write_str("succeeded")?,
            Fate::Failed => write!(f, "failed with exit code {}", self.code.unwrap_or_default())?,
            Fate::Lost => f.write_str("lost its lease")?,
            Fate::NotStarted => f.write_str("could not start")?,
            Fate::Unknown => f.write_str("its end is unknown")?,
        }
        if let (Some(began), Some(ended)) = (self.began, self.ended) {
            let seconds = ended.duration_since(began).as_secs().max(0);
            let time = if seconds < 10 { format!("{seconds} s") } else { roughly(seconds as f64) };
            write!(f, " after {time}")?;
        }
        if let Some(attempt) = self.attempt.filter(|attempt| *attempt > 1) {
            write!(f, ", in attempt {attempt}")?;
        }
        write!(f, "; {pid} ({command}) on {host}")?;
        self.began.iter().try_for_each(|began| write!(f, " began at {began}"))
    }
}
