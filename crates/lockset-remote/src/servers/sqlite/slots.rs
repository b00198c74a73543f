//! Records the slots of jobs.

use std::time::Instant;

use rusqlite::params;
use rusqlite::types::FromSql;

use super::acquire::Ledger;
use super::reserve::Outlives;
use super::worker::{Reply, Shared};
use super::{LONGEST, unless_given_up};
use crate::store::SlotState;
use crate::{SlotNotes, Slots};

/// Records a slot. If the caller has given up, it does not run the job, so the slot stays free.
pub(super) fn record(
    shared: &Shared,
    until: Instant,
    name: &str,
    slot: i64,
    reply: Reply<SlotState>,
) {
    let state = shared.write(until, |it| unless_given_up(&reply, it.record_slot(name, slot)?));
    // The caller may also give up while the commit waits for the disk.
    if let Err(Ok(SlotState::New)) = reply.send(state) {
        drop(shared.write(Instant::now() + LONGEST, |ledger| ledger.take_back_slot(name, slot)));
    }
}

const ADD: &str = "INSERT OR IGNORE INTO lockset_slot VALUES (?1, ?2)";

impl Ledger<'_> {
    /// Adds a slot, and removes the name's lowest slots if the name has too many.
    pub(super) fn record_slot(&mut self, name: &str, slot: i64) -> rusqlite::Result<SlotState> {
        self.must_outlive = Outlives::PowerCut;
        self.execute(
            "CREATE TABLE IF NOT EXISTS lockset_slot (
                 name TEXT NOT NULL, slot INTEGER NOT NULL, PRIMARY KEY (name, slot)
             ) WITHOUT ROWID",
            [],
        )?;
        let is_added = self.execute(ADD, params![name, slot])? == 1;
        let least = self.least_kept_slot(name)?.unwrap_or(0);
        self.execute(
            "DELETE FROM lockset_slot WHERE name = ?1 AND slot < ?2",
            params![name, least],
        )?;
        Ok(SlotState::new_if(is_added && slot >= least))
    }

    /// Removes a slot that no caller has learned of.
    pub(super) fn take_back_slot(&self, name: &str, slot: i64) -> rusqlite::Result<()> {
        let least = self.least_kept_slot(name)?;
        let remove = "DELETE FROM lockset_slot WHERE name = ?1 AND slot = ?2";
        // Slots that were trimmed count as recorded only while the name has all its rows. So the
        // greatest of those slots takes the free row.
        if self.execute(remove, params![name, slot])? == 1
            && let Some(least) = least
        {
            self.execute(ADD, params![name, least - 1])?;
        }
        Ok(())
    }

    pub(super) fn slots(&self, name: &str) -> rusqlite::Result<Slots> {
        let recorded = self.column("lockset_slot", "slot", name)?;
        let notes = self.column("lockset_slot_note", "note", name)?;
        Ok(Slots::new(recorded.into_iter().map(i64::cast_unsigned), notes))
    }

    pub(super) fn note_slots(&mut self, name: &str, notes: &SlotNotes) -> rusqlite::Result<()> {
        self.must_outlive = Outlives::PowerCut;
        self.execute(
            "CREATE TABLE IF NOT EXISTS lockset_slot_note (
                 name TEXT NOT NULL, note TEXT NOT NULL, PRIMARY KEY (name, note)
             ) WITHOUT ROWID",
            [],
        )?;
        self.execute(
            "INSERT OR IGNORE INTO lockset_slot_note VALUES (?1, ?2)",
            [name, notes.added()],
        )?;
        for note in notes.removed() {
            self.execute(
                "DELETE FROM lockset_slot_note WHERE name = ?1 AND note = ?2",
                [name, note],
            )?;
        }
        Ok(())
    }

    /// Returns a column of the name's rows in a table that may not exist yet.
    fn column<T: FromSql>(
        &self,
        table: &str,
        column: &str,
        name: &str,
    ) -> rusqlite::Result<Vec<T>> {
        if self.value::<i64>("SELECT 1 FROM sqlite_master WHERE name = ?1", [table])?.is_none() {
            return Ok(Vec::new());
        }
        self.values(&format!("SELECT {column} FROM {table} WHERE name = ?1"), [name])
    }

    /// Returns the least slot, if the name has as many slots as are kept.
    fn least_kept_slot(&self, name: &str) -> rusqlite::Result<Option<i64>> {
        let least = "SELECT slot FROM lockset_slot WHERE name = ?1 ORDER BY slot DESC LIMIT ?2, 1";
        self.value(least, params![name, SlotState::KEPT as i64 - 1])
    }
}
