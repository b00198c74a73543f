//! Supervises the command that runs under a lock on Windows, and kills it when the lease is lost.
//!
//! The command and its children form a [`Group`], which Windows kills if the *wrapper*, this
//! process, dies. That matters for lock files too, because a child cannot inherit their lock.
//! Windows has no signal that asks only the command to end, so a lost lease kills it at once.

use std::pin::Pin;
use std::process::{Command, ExitStatus};
use std::sync::mpsc;
use std::time::Duration;
use std::{io, thread};

use lockset::{End, Lease, RemoteLease};
use windows_sys::Win32::Foundation::STATUS_CONTROL_C_EXIT;

use super::signals::Signals;
use crate::run::options::Job;
use crate::run::supervise::{Ending, Event};
use crate::run::timing::OnLost;
use crate::windows::Group;

/// How often the wrapper checks its lease. Timers stand still while the machine sleeps, but the lease
/// runs out. So after a sleep, no timer reports the loss in time.
const CHECK: Duration = Duration::from_millis(100);

/// Runs the command to its end. Calls `report` with each event meanwhile.
pub(in crate::run) fn run(
    mut command: Command,
    options: &Job,
    lease: Option<&RemoteLease>,
    signals: &Signals,
    report: impl Fn(Event),
) -> io::Result<Ending> {
    let is_guarded = options.timing.on_lost != OnLost::Ignore;
    if is_guarded && lease.is_some_and(|lease| lease.remaining().is_zero()) {
        return Err(io::ErrorKind::TimedOut.into());
    }
    let (group, mut child) = Group::start(&mut command)?;
    report(Event::Started);
    let (sender, ended) = mpsc::channel();
    let waker = signals.waker.clone();
    thread::Builder::new().spawn(move || {
        drop(sender.send(child.wait()));
        waker.wake();
    })?;
    let mut lost = lease.map(Lease::lost);
    let mut loss = None;
    let status = loop {
        if let Some(End::Lost(why)) = lost.as_mut().and_then(|lost| signals.poll(Pin::new(lost))) {
            lost = None;
            loss = Some(why);
            if is_guarded {
                // The command has survived any earlier event, as a JVM survives Ctrl-Break.
                signals.take();
                group.kill();
            } else {
                report(Event::LossIgnored(why));
            }
        }
        match ended.try_recv() {
            Ok(status) => break status?,
            Err(_) if lost.is_some() => thread::park_timeout(CHECK),
            Err(_) => thread::park(),
        }
    };
    // Ctrl-C may end the command before the wrapper's own handler has run.
    let was_asked_to_end = signals.take().is_some() || status.code() == Some(STATUS_CONTROL_C_EXIT);
    // If the command was cut short, its children may still be at work. A leader's would run beside
    // the next leader.
    let ends_with_command = options.is_leader && !options.close;
    if was_asked_to_end || ends_with_command || (is_guarded && loss.is_some()) {
        group.kill();
        group.wait_until_empty();
    } else {
        group.dismiss();
    }
    Ok(Ending { status, loss, was_asked_to_end })
}

/// Returns the wrapper's exit code for a command that has ended, which has 32 bits. No signal ends
/// a process on Windows.
pub(in crate::run) fn code_and_signal(status: ExitStatus, _: &Signals) -> (u32, Option<i32>) {
    (status.code().unwrap_or(1).cast_unsigned(), None)
}
