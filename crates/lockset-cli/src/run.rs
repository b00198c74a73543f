//! `lockset run`, `lockset once` and `lockset lead`: they take a lock, run a command, and release
//! the lock when the command has ended.
//!
//! This process is called the *wrapper*. [`child`] supervises the command. On Unix, `guard` kills
//! the command if the wrapper is dead or paused.

mod acquire;
#[cfg_attr(windows, path = "run/windows/child.rs")]
mod child;
#[cfg(unix)]
pub(crate) mod guard;
mod lead;
mod once;
mod options;
mod program;
#[cfg_attr(windows, path = "run/windows/signals.rs")]
mod signals;
mod supervise;
mod timing;

use std::io;

use lockset::Error;
use lockset_cli::error::{code_of, tell};
use serde_json::{Value, json};

use crate::lock::AnyLock;
pub(crate) use lead::{Lead, lead};
pub(crate) use once::{Once, once};
use options::Job;
pub(crate) use options::{Run, duration};
use signals::Signals;

pub(crate) fn run(options: &Run) -> u32 {
    Wrapper::with(&options.job, |wrapper| match wrapper.acquire(options) {
        Ok(held) => Ok(wrapper.supervise(held, &())?.code()),
        Err(code) => Ok(code.into()),
    })
}

struct Wrapper<'j> {
    job: &'j Job,
    lock: AnyLock,
    signals: Signals,
}

impl<'j> Wrapper<'j> {
    /// Opens the job's lock, and calls `verb`. Reports any error, and returns the exit code.
    fn with(job: &'j Job, verb: impl FnOnce(&Self) -> Result<u32, Error>) -> u32 {
        // Signals are blocked first, because opening a lock may start threads, which must not
        // receive signals.
        let signals = Signals::block();
        let opened = job.check().and_then(|()| AnyLock::open(&job.lock));
        let done = opened.and_then(|lock| verb(&Self { job, lock, signals: signals.clone() }));
        done.unwrap_or_else(|error| fail(job, &signals, &error).into())
    }

    /// Reports an event, but only with `--verbose` or `--json`.
    fn note(&self, event: &str, text: &str, fields: Value) {
        if self.job.is_verbose() {
            self.warn(event, text, fields);
        }
    }

    /// Reports an event. Call this only while no command is running: see [`Signals::unblocked`].
    fn warn(&self, event: &str, text: &str, fields: Value) {
        self.signals.unblocked(|| print(&self.line(event, text, fields), self.job.json));
    }

    fn line(&self, event: &str, text: &str, mut fields: Value) -> String {
        let label = self.lock.label();
        if !self.job.json {
            return format!("{label}: {text}");
        }
        for (key, value) in [("event", event), ("lock", &label), ("message", text)] {
            fields[key] = value.into();
        }
        fields.to_string()
    }
}

/// Reports an error, and returns its exit code.
fn fail(job: &Job, signals: &Signals, error: &Error) -> u8 {
    let text = error.to_string();
    let line =
        if job.json { json!({ "event": "error", "message": text }).to_string() } else { text };
    signals.unblocked(|| print(&line, job.json));
    code_of(error)
}

#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
fn print(line: &str, is_json: bool) {
    use io::Write;
    if is_json { drop(io::stderr().write_all(format!("{line}\n").as_bytes())) } else { tell(line) }
}
