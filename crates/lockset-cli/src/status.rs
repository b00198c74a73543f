//! `lockset status` shows who holds a lock, and who waits for it.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use lockset::{Error, ErrorKind, RemoteLock, block_on};
use serde_json::{Value, json};

use crate::error::{printable, tell};
use crate::history::report::{self, Entry};
use crate::history::store::Store;
use crate::lock::{self, AnyLock};
use crate::state::{State, User, roughly};
use crate::target::{Access, Target};

#[derive(clap::Args)]
pub(crate) struct Status {
    #[arg(value_name = "LOCK", help = lock::HELP)]
    lock: OsString,
    /// Print one JSON object in one line
    #[arg(long)]
    json: bool,
    /// Keep running, and print the status again whenever the holders or the waiters change
    #[arg(long)]
    watch: bool,
}

/// The pause between two polls of a lock.
const PAUSE: Duration = Duration::from_millis(250);

pub(crate) fn status(options: &Status) -> Result<u8, Error> {
    let mut target = Target::open(&options.lock, Access::Read)?;
    if !options.json {
        target.mention_absence();
    }
    let mut shown = None;
    loop {
        let state = target.state();
        // The summary leaves out the times, because they change at each poll.
        let summary = state.as_ref().ok().map(|State { holders, waiters, fence, .. }| {
            let users = holders.iter().chain(waiters);
            let users = users.map(|user| (user.pid, user.request, user.alive));
            (users.collect::<Vec<_>>(), holders.len(), *fence)
        });
        let has_changed = shown.as_ref() != Some(&summary);
        match state {
            // An error at the first poll may mean a wrong address, so it ends `--watch`. A later
            // error, such as an outage of the server, is only reported.
            Err(error) if shown.is_none() => return Err(error),
            _ if !has_changed => {}
            Err(error) => tell(&error.to_string()),
            Ok(state) => {
                let slots = slots(&target, &state);
                let text = if options.json {
                    let mut object = as_json(&target.label, &state);
                    object["slots"] = json!(slots);
                    format!("{object}\n")
                } else {
                    let lines = report::lines(slots.as_deref().unwrap_or_default());
                    lines.iter().fold(in_words(&target.label, &state), |text, line| {
                        text + &printable(line) + "\n"
                    })
                };
                if say(&text)?.is_none() {
                    return Ok(0);
                }
            }
        }
        if let (None, Some(AnyLock::Lease(lock))) = (&shown, &target.lock)
            && target.label.starts_with("redlock:")
        {
            if options.watch {
                watch_servers(lock.clone())?;
            } else {
                report_servers(lock, &mut Vec::new());
            }
        }
        if !options.watch {
            return Ok(0);
        }
        shown = Some(summary);
        thread::sleep(PAUSE);
        // A file is opened for each poll, because it may be created or replaced at any time.
        if target.is_local() {
            drop(target);
            target = Target::open(&options.lock, Access::Read)?;
        }
    }
}

/// Names the servers of a quorum that do not vote. `told` has what was said about each server since
/// it last worked.
fn report_servers(lock: &RemoteLock, told: &mut Vec<HashSet<String>>) {
    let Ok(servers) = lock.locks().check_servers(lock.name()) else { return };
    let all = servers.len();
    told.resize(all, HashSet::new());
    for (number, (server, told)) in (1..).zip(servers.into_iter().zip(told)) {
        match server {
            Err(error) if told.insert(error.to_string()) => {
                tell(&format!("server {number} of {all}: {error}"));
            }
            Ok(()) if !told.is_empty() => {
                told.clear();
                tell(&format!("server {number} of {all} works again"));
            }
            _ => {}
        }
    }
}

/// Reports each change of the servers from another thread, so that one that hangs delays no poll.
fn watch_servers(lock: RemoteLock) -> Result<(), Error> {
    let watch = move || {
        let mut told = Vec::new();
        loop {
            report_servers(&lock, &mut told);
            thread::sleep(PAUSE * 4);
        }
    };
    let failed = |error| Error::new(ErrorKind::Other, "cannot start a thread").with_source(error);
    thread::Builder::new().spawn(watch).map(drop).map_err(failed)
}

/// Returns the latest slots of `lockset once`, or `None` if they cannot be read.
fn slots(target: &Target, state: &State) -> Option<Vec<Entry>> {
    let Some(lock) = &target.lock else { return Some(Vec::new()) };
    match block_on(Store::of(lock).read()) {
        Ok(history) => Some(report::entries(&history, &state.holders)),
        // A user who runs no scheduled jobs needs no permission for their slots.
        Err(error) if error.kind() == ErrorKind::Denied => None,
        Err(error) => {
            tell(&error.to_string());
            None
        }
    }
}

pub(crate) fn as_json(label: &str, state: &State) -> Value {
    let mut object = json!(state);
    object["lock"] = label.into();
    object["held"] = (!state.holders.is_empty()).into();
    object
}

pub(crate) fn in_words(label: &str, state: &State) -> String {
    let mut lines = vec![format!("{label}: {state}")];
    for holder in &state.holders {
        let id = holder.id.as_ref().filter(|_| state.holders.len() > 1);
        let id = id.map(|id| format!(", id {id}")).unwrap_or_default();
        lines.push(format!("  holder {holder}{id}{}", particulars(holder)));
    }
    lines.extend(state.waiters.iter().map(|one| format!("  waiter {one}{}", particulars(one))));
    lines.extend(permits(state).map(|permits| format!("  {permits}")));
    lines.extend(state.fence.map(|fence| format!("  latest fence {fence}")));
    lines.iter().map(|line| printable(line) + "\n").collect()
}

/// Returns `2 of 3 permits taken`, if the lock is a semaphore.
fn permits(state: &State) -> Option<String> {
    let most = state.permits?;
    let taken: u64 = state.holders.iter().map(|holder| u64::from(holder.weight).min(most)).sum();
    let text = format!("{taken} of {most} permits taken");
    let least = state.holders.iter().chain(&state.waiters).filter_map(|user| user.permits).min()?;
    Some(if least == most { text } else { format!("{text}, but some callers allow only {least}") })
}

/// Returns the end of a holder's or a waiter's line.
fn particulars(user: &User) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    if let (Some(since), Some(seconds)) = (user.since, user.seconds) {
        let _ = write!(text, ", since {since} ({})", roughly(seconds));
    }
    if let Some(until) = user.until {
        let _ = write!(text, ", until {until} unless renewed");
    }
    if let Some(note) = &user.note {
        let _ = write!(text, ", note {note:?}");
    }
    if user.alive == Some(false) {
        text += "; this process is dead";
    }
    text
}

/// Prints to stdout. Returns `None` if the reader has closed the pipe, as `head` does.
pub(crate) fn say(text: &str) -> Result<Option<()>, Error> {
    let mut stdout = io::stdout();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(Some(())),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(None),
        Err(error) => {
            Err(Error::new(ErrorKind::Other, "cannot write to stdout").with_source(error))
        }
    }
}
