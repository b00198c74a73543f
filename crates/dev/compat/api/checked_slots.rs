//! Slots that are too old for their record, since 0.1.6.

use lockset::recipes::{AsyncSlotRecord, OncePerSlot, Recorded, Slot, SlotFile, SlotRecord, Turn};
use lockset::{Deadline, Error, ErrorKind, Fence, Locks, block_on};

use crate::Result;

pub fn run() -> Result {
    let locks = Locks::in_memory();
    let job = OncePerSlot::in_store(locks.mutex("report")?);
    for hour in 500_000..501_000 {
        assert!(matches!(job.begin_checked(Slot::new(hour), Deadline::NEVER)?, Turn::Ours(_)));
    }
    let hour = Slot::new(500_000);
    assert!(matches!(job.begin_checked(hour, Deadline::NEVER)?, Turn::Taken));
    assert!(matches!(block_on(job.begin_checked_async(hour, Deadline::NEVER))?, Turn::Taken));

    let day = Slot::new(500_000 / 24);
    assert!(locks.slots("report")?.is_too_old(day.number()));
    assert!(matches!(job.begin(day, Deadline::NEVER)?, Turn::Taken));
    refuses(&job, day);
    refuses(&OncePerSlot::new(locks.mutex("own")?, Forgetful), day);

    let dir = tempfile::tempdir()?;
    assert!(!SlotFile::open(dir.path().join("report.slots"))?.is_too_old(day)?);
    Ok(())
}

fn refuses<R: SlotRecord + AsyncSlotRecord>(job: &OncePerSlot<R>, slot: Slot) {
    let blocking = job.begin_checked(slot, Deadline::NEVER);
    let awaited = block_on(job.begin_checked_async(slot, Deadline::NEVER));
    for turn in [blocking, awaited] {
        assert_eq!(turn.expect_err("the slot is too old").kind(), ErrorKind::Config);
    }
}

/// A user's record for which each slot is too old.
struct Forgetful;

impl SlotRecord for Forgetful {
    fn record(&self, _: Slot, _: Fence) -> std::result::Result<Recorded, Error> {
        Ok(Recorded::Before)
    }

    fn is_too_old(&self, _: Slot) -> std::result::Result<bool, Error> {
        Ok(true)
    }
}

impl AsyncSlotRecord for Forgetful {
    async fn record_async(&self, _: Slot, _: Fence) -> std::result::Result<Recorded, Error> {
        Ok(Recorded::Before)
    }

    async fn is_too_old_async(&self, _: Slot) -> std::result::Result<bool, Error> {
        Ok(true)
    }
}
