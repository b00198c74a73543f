//! `lockset status` shows who holds a lock, and `lockset unlock` frees it by hand.

use std::ffi::{OsStr, OsString};
use std::fmt::Write as _;
use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use lockset::{Error, ErrorKind};
use lockset_cli::error::{BUSY, printable, tell};
#[cfg(windows)]
use lockset_cli::windows::has_ended;
use serde_json::json;

use crate::lock::{self, AnyLock};
use crate::state::{State, User, roughly};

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

#[derive(clap::Args)]
pub(crate) struct Unlock {
    #[arg(value_name = "LOCK", help = lock::HELP)]
    lock: OsString,
    /// Free the lock even if its holder may be alive. A lease then has two holders until the old
    /// one notices. For a lock file, this ENDS THE PROCESSES that hold it
    #[arg(short, long)]
    force: bool,
}

/// The pause between two polls of a lock.
const PAUSE: Duration = Duration::from_millis(250);

pub(crate) fn status(options: &Status) -> Result<u8, Error> {
    let (mut lock, mut shown) = (None, None);
    loop {
        // A lock file is opened for each poll, because it may be created or replaced at any time.
        if !matches!(lock, Some(AnyLock::Lease(_))) {
            lock = AnyLock::open_existing(&options.lock)?;
        }
        let state = lock.as_ref().map_or_else(|| Ok(State::default()), AnyLock::state);
        // The summary leaves out the times, because they change at each poll.
        let summary = state.as_ref().ok().map(|State { holders, waiters, fence }| {
            let users = holders.iter().chain(waiters).map(|user| (user.pid, user.request));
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
                let label = label(lock.as_ref(), &options.lock);
                let text =
                    if options.json { as_json(&label, &state) } else { in_words(&label, &state) };
                if say(&text)?.is_none() {
                    return Ok(0);
                }
            }
        }
        if !options.watch {
            return Ok(0);
        }
        shown = Some(summary);
        thread::sleep(PAUSE);
    }
}

pub(crate) fn unlock(options: &Unlock) -> Result<u8, Error> {
    let lock = AnyLock::open_existing(&options.lock)?;
    let state = lock.as_ref().map_or_else(|| Ok(State::default()), AnyLock::state)?;
    say(&in_words(&label(lock.as_ref(), &options.lock), &state))?;
    let Some(lock) = lock else { return Ok(0) };
    let mut code = 0;
    for holder in &state.holders {
        if let Some(why) = objection(&lock, holder).filter(|_| !options.force) {
            tell(&format!("not freed: {holder} {why}"));
            code = BUSY;
        } else {
            take_from(&lock, holder)?;
            say(&format!("freed from {}\n", printable(&holder.to_string())))?;
        }
    }
    if matches!(lock, AnyLock::File(_)) && options.force {
        let after = lock.state()?;
        let has_waited = |user: &User| state.waiters.iter().any(|waiter| waiter.pid == user.pid);
        if !after.holders.iter().all(has_waited) {
            tell(&format!("the file is still {after}, which may have inherited the lock"));
            code = BUSY;
        }
    }
    Ok(code)
}

/// Returns why this holder should keep the lock, or `None` if the holder is certainly dead.
fn objection(lock: &AnyLock, holder: &User) -> Option<&'static str> {
    match (lock, process(holder)) {
        // The kernel frees a lock file when its holder dies.
        (AnyLock::File(_), _) if cfg!(target_os = "linux") => {
            Some("is alive; --force ends that process")
        }
        (AnyLock::File(_), _) => Some("is alive; end that process"),
        (_, Some(pid)) if has_ended(pid) => None,
        (_, Some(_)) => Some("is alive; stop it, or use --force"),
        (_, None) => Some("may be alive; if not, its lease expires soon; or use --force"),
    }
}

fn take_from(lock: &AnyLock, holder: &User) -> Result<(), Error> {
    if let (AnyLock::Lease(lock), Some(request)) = (lock, holder.request) {
        let revoke = |name: &lockset::Name| lock.locks().revoke(name.as_str(), request).map(drop);
        return lock.names().iter().try_for_each(revoke);
    }
    end(lock, holder)
}

/// Refuses to end the holder of a lock file. Only Linux says reliably which process that is.
/// Elsewhere, the holder's id comes from the file, where another user may have written any id.
#[cfg(not(target_os = "linux"))]
fn end(_: &AnyLock, holder: &User) -> Result<(), Error> {
    let why = format!("only on Linux can --force end the holder of a file; end {holder} yourself");
    Err(Error::new(ErrorKind::Unsupported, why))
}

/// Ends the holder of a lock file.
#[cfg(target_os = "linux")]
fn end(lock: &AnyLock, holder: &User) -> Result<(), Error> {
    use std::time::Instant;

    use nix::errno::Errno;
    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;

    /// How long the holder of a lock file is given to exit after each signal.
    const GRACE: Duration = Duration::from_secs(3);

    let cannot = || Error::new(ErrorKind::Denied, format!("cannot end {holder}"));
    let pid = Pid::from_raw(process(holder).ok_or_else(cannot)?.cast_signed());
    for signal in [Signal::SIGTERM, Signal::SIGKILL] {
        match kill(pid, signal) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(error) => return Err(cannot().with_source(error)),
        }
        let end = Instant::now() + GRACE;
        while Instant::now() < end {
            if lock.state()?.holders.iter().all(|other| other.pid != holder.pid) {
                return Ok(());
            }
            thread::sleep(PAUSE / 5);
        }
    }
    Err(cannot())
}

/// Returns the holder's process, if this process can see it.
fn process(holder: &User) -> Option<u32> {
    // For `kill`, zero and negative numbers mean groups of processes.
    holder.pid.filter(|pid| pid.cast_signed() > 0 && holder.is_here)
}

#[cfg(unix)]
fn has_ended(pid: u32) -> bool {
    let pid = nix::unistd::Pid::from_raw(pid.cast_signed());
    nix::sys::signal::kill(pid, None) == Err(nix::errno::Errno::ESRCH)
}

fn label(lock: Option<&AnyLock>, argument: &OsStr) -> String {
    lock.map_or_else(|| argument.to_string_lossy().into_owned(), AnyLock::label)
}

fn as_json(label: &str, state: &State) -> String {
    let State { holders, waiters, fence } = state;
    let held = !holders.is_empty();
    format!(
        "{}\n",
        json!({ "lock": label, "held": held, "holders": holders, "waiters": waiters, "fence": fence })
    )
}

fn in_words(label: &str, state: &State) -> String {
    let mut lines = vec![format!("{label}: {state}")];
    for (role, users) in [("holder", &state.holders), ("waiter", &state.waiters)] {
        for user in users {
            let mut line = format!("  {role} {user}");
            // Writing to a string cannot fail.
            if let (Some(since), Some(seconds)) = (user.since, user.seconds) {
                let _ = write!(line, ", since {since} ({})", roughly(seconds));
            }
            if let Some(until) = user.until {
                let _ = write!(line, ", until {until} unless renewed");
            }
            if let Some(note) = &user.note {
                let _ = write!(line, ", note {note:?}");
            }
            lines.push(line);
        }
    }
    lines.extend(state.fence.map(|fence| format!("  latest fence {fence}")));
    lines.iter().map(|line| printable(line) + "\n").collect()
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
