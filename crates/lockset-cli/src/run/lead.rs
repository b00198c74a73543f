//! `lockset lead` keeps a service running on one machine of many.

use std::future::pending;
use std::time::Duration;

use clap::Args;
use lockset::Deadline;
use serde_json::json;

use super::Wrapper;
use super::acquire::{Share, Waited};
use super::options::Job;
use super::server::pause;
use super::supervise::Outcome;

#[derive(Args)]
#[command(override_usage = "lockset lead [OPTIONS] LOCK [--] COMMAND [ARG]...")]
pub(crate) struct Lead {
    #[command(flatten)]
    pub(super) job: Job,
}

pub(crate) fn lead(mut options: Lead) -> u32 {
    options.job.is_leader = true;
    Wrapper::with(&options.job, Duration::MAX, |wrapper| {
        let mut failures = 0;
        loop {
            let waited =
                wrapper.wait_unless(Share::Whole, Deadline::NEVER, wrapper.check_program());
            let interrupted = match waited {
                Ok(Waited::Granted(held)) => {
                    failures = 0;
                    match wrapper.supervise(held, &())? {
                        Outcome::Lost { was_asked_to_end: false } => continue,
                        outcome => return Ok(outcome.code()),
                    }
                }
                Ok(Waited::Busy) => None,
                Ok(Waited::Interrupted(signal)) => Some(signal),
                Err(error) if wrapper.is_outage(&error) => {
                    if failures == 0 {
                        wrapper.warn("retrying", &format!("trying again: {error}"), json!({}));
                    }
                    failures += 1;
                    wrapper.signals.pause(Duration::from_millis(250) * failures.min(8)).err()
                }
                Err(error) => return Err(error),
            };
            if let Some(signal) = interrupted {
                return Ok(wrapper.signals.code_of(signal).into());
            }
        }
    })
}

impl Wrapper<'_> {
    /// Warns if a standby lacks its program, which would otherwise show only at the failover. That is
    /// no error, because the program may be installed or mounted until then. Never returns.
    async fn check_program(&self) {
        /// A wrapper that gets the lock sooner reports the error itself.
        const STANDING_BY: Duration = Duration::from_secs(3);

        pause(STANDING_BY).await;
        if let Err(error) = self.job.find_program() {
            let text = format!("this standby could not run {:?}: {error}", self.job.program());
            self.warn("waiting", &text, json!({}));
        }
        pending().await
    }
}
