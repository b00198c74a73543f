//! `lockset run`, `lockset once` and `lockset lead`: they take a lock, run a command, and release
//! the lock when the command has ended.
//!
//! This process is called the *wrapper*. The modules `unix` and `windows` supervise the command.

mod acquire;
mod lead;
pub(crate) mod leftovers;
mod nesting;
mod once;
mod options;
mod program;
mod server;
mod supervise;
mod timing;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use lockset::{Error, ErrorReason};
use serde_json::{Value, json};

use crate::error::tell;
use crate::exit::code_of;
use crate::lock::{AnyLock, refuse};
pub(crate) use lead::{Lead, lead};
pub(crate) use once::{HELP as ONCE_HELP, Once, once};
pub(crate) use options::{Call, duration};
use options::{Job, Run};
use signals::{Signal, Signals};
#[cfg(unix)]
pub(crate) use unix::guard;
#[cfg(unix)]
use unix::{child, flock, signals};
#[cfg(windows)]
use windows::{child, signals};

pub(crate) fn run(call: &Call) -> u32 {
    let options = &call.run;
    let job = &options.job;
    if !job.has_command() {
        #[cfg(unix)]
        if let Some(number) = job.lock.to_str().and_then(|text| text.parse().ok()) {
            return flock::descriptor(call, number).into();
        }
        let why = match (call.unlock, cfg!(unix)) {
            (true, true) => "-u takes the number of a descriptor; for a lock, use `lockset unlock`",
            (true, false) => "-u needs a descriptor of Unix; use `lockset unlock`",
            (false, _) => "COMMAND is missing: it comes after LOCK",
        };
        return fail(job, &Signals::block(), &refuse(why)).into();
    }
    Wrapper::with(job, options.wait_for_opening(), |wrapper| {
        if call.no_fork && !(cfg!(unix) && matches!(wrapper.lock, AnyLock::File(_))) {
            return Err(refuse("-F needs a lock file on Unix: other locks end with the wrapper"));
        }
        match wrapper.acquire(options) {
            #[cfg(unix)]
            Ok(acquire::Held::File(guard)) if call.no_fork => wrapper.become_command(&guard),
            Ok(held) => Ok(wrapper.supervise(held, &())?.code()),
            Err(code) => Ok(code.into()),
        }
    })
}

struct Wrapper<'j> {
    job: &'j Job,
    lock: AnyLock,
    /// How long it took to open the lock. That time counts as part of the wait.
    opening: Duration,
    signals: Signals,
}

impl<'j> Wrapper<'j> {
    /// Opens the job's lock, and calls `verb`. Reports any error, and returns the exit code. If the
    /// lock's database refuses for now, tries again for the time `wait`.
    fn with(job: &'j Job, wait: Duration, verb: impl FnOnce(&Self) -> Result<u32, Error>) -> u32 {
        // Signals are blocked first, because opening a lock may start threads, which must not
        // receive signals.
        let signals = Signals::block();
        if job.is_leader {
            signals.stand_by();
        }
        let began = Instant::now();
        let is_temporary = |error: &Error| error.reason() == Some(ErrorReason::Temporary);
        let mut opened = job.check().and_then(|()| AnyLock::open(&job.lock, job.file_options()));
        if let Err(error) = &opened
            && is_temporary(error)
            && wait == Duration::MAX
        {
            report(job, &signals, "retrying", &format!("trying again: {error}"));
        }
        while opened.as_ref().is_err_and(is_temporary) && began.elapsed() < wait {
            if let Err(signal) = signals.pause(server::PAUSE) {
                return signals.code_of(signal).into();
            }
            opened = AnyLock::open(&job.lock, job.file_options());
        }
        let opening = began.elapsed();
        let done =
            opened.and_then(|lock| verb(&Self { job, lock, opening, signals: signals.clone() }));
        done.unwrap_or_else(|error| fail(job, &signals, &error).into())
    }

    /// Reports an event, but only with `--verbose` or `--json`.
    fn note(&self, event: &str, text: &str, fields: Value) {
        if self.job.is_verbose() {
            self.warn(event, text, fields);
        }
    }

    /// Like [`note`](Self::note), but also reports the event to a person at a terminal.
    fn inform(&self, event: &str, text: &str, fields: Value) {
        if self.job.is_verbose() || io::stderr().is_terminal() {
            self.warn(event, text, fields);
        }
    }

    /// Reports an event. Call this only while no command is running: see [`Signals::unblocked`].
    fn warn(&self, event: &str, text: &str, fields: Value) {
        self.signals.unblocked(|| print(&self.line(event, text, fields), self.job.json));
    }

    fn line(&self, event: &str, text: &str, fields: Value) -> String {
        line(self.job, &self.lock.label(), event, text, fields)
    }
}

/// Why a call ends early.
enum Stop {
    Error(Error),
    Signal(Signal),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl From<Signal> for Stop {
    fn from(signal: Signal) -> Self {
        Self::Signal(signal)
    }
}

/// Formats an event of the lock with this label.
fn line(job: &Job, label: &str, event: &str, text: &str, mut fields: Value) -> String {
    if !job.json {
        return format!("{label}: {text}");
    }
    for (key, value) in [("event", event), ("lock", label), ("message", text)] {
        fields[key] = value.into();
    }
    fields.to_string()
}

/// Reports an error, and returns its exit code.
fn fail(job: &Job, signals: &Signals, error: &Error) -> u8 {
    fail_with_advice(job, signals, error, "")
}

/// Like [`fail`], and appends `advice` to the error's text.
fn fail_with_advice(job: &Job, signals: &Signals, error: &Error, advice: &str) -> u8 {
    report(job, signals, "error", &format!("{error}{advice}"));
    code_of(error)
}

/// Reports an event whose text names the lock, if that is known.
fn report(job: &Job, signals: &Signals, event: &str, text: &str) {
    let line =
        if job.json { json!({ "event": event, "message": text }).to_string() } else { text.into() };
    signals.unblocked(|| print(&line, job.json));
}

#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
fn print(line: &str, is_json: bool) {
    use io::Write;
    if is_json { drop(io::stderr().write_all(format!("{line}\n").as_bytes())) } else { tell(line) }
}
