//! Runs the command while the wrapper holds the lock, and then releases the lock.

use std::cell::Cell;
use std::error::Error as _;
use std::pin::pin;
use std::process::{Command, ExitStatus};
use std::time::Instant;
use std::{io, thread};

#[cfg(unix)]
use lockset::FileGuard;
use lockset::{End, Error, ErrorKind, Loss, RemoteLease};
use serde_json::json;

use super::acquire::Held;
use super::timing::OnLost;
use super::{Wrapper, child, leftovers, print};
use crate::exit::{CANNOT_RUN, LOST, NOT_FOUND};
use crate::lock::AnyLock;
use crate::state::{roughly, seconds};
use crate::unlock::job;

/// Learns how a command under a lock fares.
pub(super) trait Observer {
    /// Returns a further variable for the command's environment.
    fn variable(&self) -> Option<(&str, &str)> {
        None
    }

    /// Is called as soon as the command has started. It must not block.
    fn started(&self) {}

    /// Is called when the whole job has ended, before the lock is released. There is no outcome if
    /// the wrapper could not start the command, or could not wait for it. Is called again if only
    /// the release shows that the lease may have been lost while the job ran.
    fn ended(&self, _outcome: Option<Outcome>) {}
}

impl Observer for () {}

/// What happens while a job runs.
#[cfg_attr(windows, expect(dead_code, reason = "only Unix waits for the rest of a job"))]
pub(super) enum Event {
    Started,
    /// The lease is lost, and the job goes on.
    LossIgnored(Loss),
    /// The wrapper waits for processes that it ends. The text names them.
    Lingering(String),
    /// The wrapper keeps the lease for [`leftovers`]. The text names them.
    LeftBehind(String),
}

/// How a command has ended.
pub(super) struct Ending {
    pub(super) status: ExitStatus,
    /// Why the lease was lost, if that happened before the job ended.
    pub(super) loss: Option<Loss>,
    /// Whether the wrapper has received a signal that asks it to end.
    pub(super) was_asked_to_end: bool,
}

/// What the end of a command means for the wrapper.
pub(super) enum Outcome {
    Code(u32),
    /// The lease was lost. The wrapper may also have received a signal that asks it to end.
    Lost {
        was_asked_to_end: bool,
    },
}

impl Outcome {
    pub(super) const fn code(&self) -> u32 {
        match self {
            Self::Code(code) => *code,
            Self::Lost { .. } => LOST as u32,
        }
    }
}

impl Wrapper<'_> {
    /// Runs the command to its end, and then releases the lock.
    pub(super) fn supervise(&self, held: Held, observer: &dyn Observer) -> Result<Outcome, Error> {
        let mut command = self.job.command();
        command.env("LOCKSET_LOCK", self.lock.label()).envs(observer.variable());
        command.envs(matches!(held, Held::Lease(_)).then(job::mark).flatten());
        let lease = if let Held::Lease(lease) = &held { Some(lease) } else { None };
        #[cfg(unix)]
        let inherited = match &held {
            Held::File(guard) if !self.job.close => Some(inheritable(guard)?),
            _ => None,
        };
        let fence = lease.map(|lease| lease.fence().value());
        pass_fence(&mut command, fence);
        let text = fence.map_or("acquired".into(), |fence| format!("acquired, with fence {fence}"));
        self.note("acquired", &text, json!({ "fence": fence }));

        let began = Instant::now();
        let warn = |event: &str, text: &str| {
            let line = self.line(event, text, json!({}));
            let is_json = self.job.json;
            // The line is printed on another thread. A full pipe would block this thread, which has
            // to forward signals to the command.
            drop(thread::Builder::new().spawn(move || print(&line, is_json)));
        };
        let marking = Cell::new(None);
        let report = |event| match event {
            Event::Started => observer.started(),
            Event::LossIgnored(loss) => {
                let text = format!("the lease is lost, but the command goes on: {loss}");
                warn("lost", &(text + &cause_of_loss(lease)));
            }
            Event::Lingering(text) => warn("lingering", &text),
            Event::LeftBehind(text) => {
                warn("lingering", &text);
                if let AnyLock::Lease(lock) = self.lock.clone() {
                    marking.set(Some(leftovers::mark_lease(lock, self.job.timing.ttl())));
                }
            }
        };
        let ending = child::run(command, self.job, lease, &self.signals, report);
        drop(marking);
        #[cfg(unix)]
        inherited.into_iter().for_each(leftovers::mark_file);
        // Whether the server has confirmed that the lease has outlasted the job.
        let mut is_confirmed = false;
        let ending = ending.map(|mut ending| {
            if let Some(lease) = lease.filter(|_| ending.loss.is_none()) {
                (ending.loss, is_confirmed) = self.check_lease(lease);
            }
            ending
        });
        observer.ended(ending.as_ref().ok().map(|ending| match ending.loss {
            Some(_) if self.job.timing.on_lost != OnLost::Ignore => {
                Outcome::Lost { was_asked_to_end: ending.was_asked_to_end }
            }
            _ => Outcome::Code(child::code_and_signal(ending.status, &self.signals).0),
        }));
        let Ending { status, loss, was_asked_to_end } = match ending {
            Ok(ending) => ending,
            Err(error) if error.kind() == io::ErrorKind::TimedOut && lease.is_some() => {
                self.warn("lost", "the lease was lost before the command began", json!({}));
                return Ok(Outcome::Lost { was_asked_to_end: false });
            }
            Err(error) => {
                self.release(held);
                return Ok(Outcome::Code(self.cannot_run(&error)));
            }
        };
        let cause = cause_of_loss(lease);
        // A lost lease is dropped without waiting for its release, because its server may not
        // answer. The daemons of a failed or stopped leader must not keep a standby out.
        let steps_down = self.job.is_leader && (was_asked_to_end || !status.success());
        let late_loss = if loss.is_some() || (steps_down && lease.is_none()) {
            drop(held);
            None
        } else {
            self.release(held)
        };
        // A lease that has ended only after the job has protected all of it.
        let late_loss = late_loss.filter(|loss| *loss != Loss::Expired && !is_confirmed);
        if let Some(loss) = loss.or(late_loss).filter(|_| self.job.timing.on_lost != OnLost::Ignore)
        {
            if late_loss.is_some() {
                observer.ended(Some(Outcome::Lost { was_asked_to_end }));
            }
            let why = match loss {
                Loss::Expired => "it could not be renewed in time".into(),
                loss => loss.to_string(),
            };
            let text = format!("the lease was lost, so the command may not have finished: {why}");
            self.warn("lost", &(text + &cause), json!({}));
            return Ok(Outcome::Lost { was_asked_to_end });
        }
        let (code, signal) = child::code_and_signal(status, &self.signals);
        let ran = seconds(began.elapsed());
        let text = format!("released after {}; the exit code is {code}", roughly(ran));
        self.note("ended", &text, json!({ "code": code, "signal": signal, "seconds": ran }));
        Ok(Outcome::Code(code))
    }

    /// Checks a lease whose job has just ended. Returns why it is lost, and whether the server has
    /// confirmed that it is not. `lockset unlock` may have ended that job, and revokes the lease
    /// only afterwards.
    fn check_lease(&self, lease: &RemoteLease) -> (Option<Loss>, bool) {
        job::wait_for_unlock();
        let loss = || match self.signals.poll(pin!(lease.lost()))? {
            End::Lost(loss) => Some(loss),
            _ => None,
        };
        if let Some(loss) = loss() {
            return (Some(loss), false);
        }
        // A release alone cannot always tell whether the lease has been revoked. If the lease
        // expires during this renewal, the job has still ended in time.
        if lease.renew().is_ok() {
            return (None, true);
        }
        (loss().filter(|loss| *loss != Loss::Expired), false)
    }

    /// Reports that the command cannot be started, and returns the exit code.
    pub(super) fn cannot_run(&self, error: &io::Error) -> u32 {
        self.warn("error", &format!("cannot run {:?}: {error}", self.job.program()), json!({}));
        if error.kind() == io::ErrorKind::NotFound { NOT_FOUND.into() } else { CANNOT_RUN.into() }
    }

    /// Releases the lock. If the lease had been lost, returns the reason.
    pub(super) fn release(&self, held: Held) -> Option<Loss> {
        match held {
            // If a child of the command outlives the command, the child keeps the lock, as with
            // flock(1). Dropping the guard would unlock the file for that child, too. So the
            // wrapper leaks the guard, and the kernel closes the wrapper's descriptor when the
            // wrapper ends. On Windows, no child has the lock.
            Held::File(guard) if cfg!(unix) => std::mem::forget(guard),
            Held::File(guard) => drop(guard),
            Held::Lease(lease) => match lease.release() {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::Lost => {
                    return error.source().and_then(|loss| loss.downcast_ref().copied());
                }
                Err(error) => {
                    self.warn(
                        "error",
                        &format!("taken until the lease expires: {error}"),
                        json!({}),
                    );
                }
            },
        }
        None
    }
}

/// Returns the end of a message about a lost lease: why its renewals have failed, if they have.
fn cause_of_loss(lease: Option<&RemoteLease>) -> String {
    let error = lease.and_then(RemoteLease::renewal_error);
    error.map(|error| format!(": {error}")).unwrap_or_default()
}

/// Sets the fence in the command's environment. If there is no fence, removes the variable: an
/// outer wrapper may have set it to the fence of another lock.
fn pass_fence(command: &mut Command, fence: Option<u64>) {
    match fence {
        Some(fence) => command.env("LOCKSET_FENCE", fence.to_string()),
        None => command.env_remove("LOCKSET_FENCE"),
    };
}

/// Returns an inheritable descriptor of the locked file. Through this descriptor, the command keeps
/// the lock if the wrapper is killed.
#[cfg(unix)]
fn inheritable(guard: &FileGuard) -> Result<std::os::fd::OwnedFd, Error> {
    use rustix::io::{FdFlags, fcntl_setfd};

    let descriptor = guard.descriptor()?;
    fcntl_setfd(&descriptor, FdFlags::empty()).map_err(|error| {
        Error::new(ErrorKind::Other, "cannot pass the lock to the command").with_source(error)
    })?;
    Ok(descriptor)
}
