//! Leases in memory, and what every store can do since 0.1.1: revoke a lease, and record slots.

use std::collections::BTreeSet;
use std::time::Duration;

use lockset::recipes::{AsyncSlotRecord, OncePerSlot, Recorded, Slot, SlotRecord, SlotStore, Turn};
use lockset::remote::in_memory::InMemory;
use lockset::remote::{SlotState, Withdrawn};
use lockset::{AsyncMutex, Deadline, End, Error, Fence, Locks, Loss, Released, block_on};

use crate::Result;
use crate::remote::all_verbs;

const HOUR: Duration = Duration::from_secs(60 * 60);

pub fn run() -> Result {
    let locks = Locks::in_memory();
    all_verbs(&locks)?;
    revoked(&locks)?;
    slots(&locks)?;
    one_store()?;
    let mut paused = tokio::runtime::Builder::new_current_thread();
    paused.enable_time().start_paused(true).build()?.block_on(simulated_time())
}

fn one_store() -> Result {
    let store = InMemory::new();
    let one = Locks::new(store.clone()).with_holder("worker 1");
    let other = Locks::new(store);
    let lock = one.lock("report")?;
    let _lease = lock.lock()?;
    assert!(other.lock("report")?.try_lock()?.is_none());
    assert_eq!(other.inspect("report")?.holders[0].holder, "worker 1");
    assert_eq!(lock.locks().label(), one.label());
    assert!(Locks::new(InMemory::default()).lock("report")?.try_lock()?.is_some());
    Ok(())
}

async fn simulated_time() -> Result {
    let lock = Locks::in_memory().lock("report")?;
    let lease = lock.lock_async().await?;
    lease.run(tokio::time::sleep(HOUR)).await?;
    assert!(lock.lock_until_async(HOUR.into()).await?.is_none());
    assert_eq!(lease.release_async().await?, Released::InTime);
    Ok(())
}

fn revoked(locks: &Locks) -> Result {
    let stuck = locks.lock("stuck")?.lock()?;
    let holder = locks.inspect("stuck")?.holders[0].id;
    assert_eq!(locks.revoke("stuck", holder)?, Withdrawn::Freed);
    assert_eq!(block_on(stuck.lost()), End::Lost(Loss::Revoked));
    assert_eq!(block_on(locks.revoke_async("stuck", holder))?, Withdrawn::NotHeld);
    Ok(())
}

fn slots(locks: &Locks) -> Result {
    assert_eq!(locks.record_slot("hourly", 7)?, SlotState::New);
    assert_eq!(block_on(locks.record_slot_async("hourly", 7))?, SlotState::Old);

    let lock = locks.lock("nightly")?;
    let job: OncePerSlot<SlotStore> = OncePerSlot::in_store(lock.clone());
    assert!(matches!(job.begin(Slot::new(1), Deadline::NEVER)?, Turn::Ours(_)));
    once(&job)?;
    once(&OncePerSlot::new(lock.clone(), Own::default()))?;

    let record = SlotStore::of(&lock);
    let fence = Fence::new(1);
    assert_eq!(record.record(Slot::new(1), fence)?, Recorded::Before);
    assert_eq!(block_on(record.record_async(Slot::new(3), fence))?, Recorded::Now);
    Ok(())
}

fn once<R: AsyncSlotRecord>(job: &OncePerSlot<R>) -> Result {
    let begin = || block_on(job.begin_async(Slot::new(2), Deadline::NEVER));
    assert!(matches!(begin()?, Turn::Ours(_)));
    assert!(matches!(begin()?, Turn::Taken));
    Ok(())
}

/// A user's own record of slots, for async code.
#[derive(Default)]
struct Own(AsyncMutex<BTreeSet<Slot>>);

impl AsyncSlotRecord for Own {
    async fn record_async(&self, slot: Slot, _: Fence) -> std::result::Result<Recorded, Error> {
        let is_new = self.0.lock().await.insert(slot);
        Ok(if is_new { Recorded::Now } else { Recorded::Before })
    }
}
