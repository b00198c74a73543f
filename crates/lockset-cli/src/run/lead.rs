//! `lockset lead` keeps a service running on one machine of many.

use std::time::Duration;

use clap::Args;
use lockset::Deadline;
use serde_json::json;

use super::Wrapper;
use super::acquire::{Share, Waited};
use super::options::Job;
use super::supervise::Outcome;
use super::timing::OnLost;
use crate::lock::refuse;

#[derive(Args)]
#[command(override_usage = "lockset lead [OPTIONS] LOCK [--] COMMAND [ARG]...")]
pub(crate) struct Lead {
    #[command(flatten)]
    pub(super) job: Job,
}

pub(crate) fn lead(options: &Lead) -> u32 {
    Wrapper::with(&options.job, |wrapper| {
        if wrapper.job.timing.on_lost == OnLost::Ignore {
            return Err(refuse(
                "a leader has to stop when it loses the lock: leave out --on-lost ignore",
            ));
        }
        wrapper.signals.stand_by();
        let mut failures = 0;
        loop {
            let interrupted = match wrapper.wait(Share::Whole, Deadline::NEVER) {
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
