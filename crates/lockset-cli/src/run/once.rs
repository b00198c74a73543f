//! `lockset once` runs a scheduled job once in each time slot, however many machines start it.

mod schedule;

use clap::Args;
use jiff::Timestamp;
use lockset::recipes::{Recorded, Slot, SlotFile, SlotRecord, SlotStore};
use lockset::{Error, Fence};
use serde_json::json;

use super::supervise::Observer;
use super::{Run, Wrapper};
use crate::lock::AnyLock;
use schedule::Schedule;

#[derive(Args)]
#[command(override_usage = "lockset once --every TIME [OPTIONS] LOCK [--] COMMAND [ARG]...")]
// Runs of a job exclude each other, and only one of them at a time may record a slot.
#[command(mut_arg("shared", refused), mut_arg("permits", refused), mut_arg("exclusive", |x| x.hide(true)))]
pub(crate) struct Once {
    #[command(flatten)]
    schedule: Schedule,
    #[command(flatten)]
    pub(super) run: Run,
}

fn refused(option: clap::Arg) -> clap::Arg {
    option.hide(true).conflicts_with("every")
}

pub(crate) fn once(options: &Once) -> u32 {
    Wrapper::with(&options.run.job, |wrapper| {
        // A slot is a period in which the job runs only once. If the job's program is not installed
        // on this machine, the wrapper must leave the slot to other machines.
        if let Err(error) = wrapper.job.find_program() {
            return Ok(wrapper.cannot_run(&error));
        }
        // The time at which `lockset once` was called determines the slot, however long the wait
        // for the lock takes.
        let (number, start) = options.schedule.slot_at(Timestamp::now())?;
        let held = match wrapper.acquire(&options.run) {
            Ok(held) => held,
            Err(code) => return Ok(code.into()),
        };
        if wrapper.record(number)? == Recorded::Now {
            return Ok(wrapper.supervise(held, &Start(&start))?.code());
        }
        wrapper.release(held);
        let text = format!("skipped, because the job has already run in the slot of {start}");
        wrapper.note("skipped", &text, json!({ "slot": start }));
        Ok(0)
    })
}

struct Start<'s>(&'s str);

impl Observer for Start<'_> {
    fn variable(&self) -> Option<(&str, &str)> {
        Some(("LOCKSET_SLOT", self.0))
    }
}

impl Wrapper<'_> {
    /// Records that the job runs in `slot`. The record is kept on the lock's server, or in a file
    /// beside the lock file.
    fn record(&self, slot: u64) -> Result<Recorded, Error> {
        // Neither record needs a fence (fencing token). A file lock cannot be lost, and a server
        // does not check the fence.
        let (slot, fence) = (Slot::new(slot), Fence::new(0));
        match &self.lock {
            AnyLock::Lease(lock) => SlotStore::of(lock).record(slot, fence),
            AnyLock::File(lock) => {
                SlotFile::open(lock.path().with_added_extension("slots"))?.record(slot, fence)
            }
        }
    }
}
