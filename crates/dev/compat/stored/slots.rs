//! The slots in which a job has begun, as every kind of store keeps them.

use std::path::Path;
use std::time::SystemTime;

use lockset::recipes::{OncePerSlot, Slot, Turn};
use lockset::remote::{SlotNotes, SlotState};
use lockset::{Deadline, Locks};

use crate::locks::DAY;
use crate::{Result, is_before_third_release, is_first_release};

/// The slash shows how a store encodes names.
const JOB: &str = "backup/nightly";
/// A slot that a program has numbered, one that `lockset once` has numbered by its start in seconds
/// since 1970, and a number that a floating-point value cannot hold.
const BEGUN: [u64; 3] = [7, 1_798_243_200, (1 << 62) + 1];
const NOTE: &str = r#"{"slot":7,"said":"done"}"#;

/// Begins the job in each of the slots, and leaves a note on them.
pub(crate) fn make(locks: &Locks) -> Result {
    let job = OncePerSlot::in_store(locks.mutex(JOB)?);
    for slot in BEGUN {
        let turn = job.begin(Slot::new(slot), Deadline::NEVER)?;
        let Turn::Ours(lease) = turn else { panic!("{turn:?}") };
        lease.release()?;
    }
    Ok(locks.note_slots(JOB, &SlotNotes::new(NOTE, &[])?)?)
}

/// Checks that the stored slots are taken, and that the slots after them are free.
pub(crate) fn check(dir: &Path, locks: &Locks) -> Result {
    if !is_before_third_release(dir) {
        let stored = locks.slots(JOB)?;
        assert_eq!(stored.recorded, BEGUN.into());
        assert_eq!(stored.notes, [NOTE.to_owned()].into());
    }
    // 0.1.0 kept slots only in a file.
    if !is_first_release(dir) {
        for slot in BEGUN {
            assert_eq!(locks.record_slot(JOB, slot)?, SlotState::Old, "slot {slot} runs again");
        }
    }
    // A Redis that has loaded a snapshot refuses a slot that may have begun before that.
    let start = Some(SystemTime::now() + DAY);
    for slot in BEGUN.map(|slot| slot + 1) {
        let state = locks.record_slot_since(JOB, slot, start)?;
        assert_eq!(state, SlotState::New, "slot {slot} is left out");
        assert_eq!(locks.record_slot(JOB, slot)?, SlotState::Old, "slot {slot} runs twice");
    }
    Ok(())
}
