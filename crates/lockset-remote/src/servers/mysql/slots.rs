//! Records the slots of jobs.
//!
//! A slot is a row of the job's name and the slot's number. The call that adds the row also adds a
//! *receipt*, a second row whose name contains a random id of the call. If the statements are
//! repeated, they find that receipt. Lockset 0.1.6 writes and reads the same rows. A column for
//! the id would need the right to alter the table.
//!
//! A note is a row of the same table, so a user who may record slots may also write notes. The row's
//! name is the byte 2, a hash of the job's name, and the note.

use std::time::Duration;

use lockset_api::Name;

use super::Mysql;
use super::session::{Text, first_number, number, text};
use super::sql::hex;
use super::tables::Tables;
use crate::servers::pool::Need;
use crate::store::{SlotState, StoreError};
use crate::{RequestId, SlotNotes, Slots};

/// Returns the statement that creates the table of slots.
pub(super) fn create(Tables { slots, .. }: &Tables) -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {slots} (\
         name VARBINARY(512), slot BIGINT UNSIGNED, PRIMARY KEY (name, slot)) ENGINE=InnoDB"
    )
}

pub(super) async fn record(store: &Mysql, name: &Name, slot: u64) -> Result<SlotState, StoreError> {
    let call = RequestId::random().map_err(StoreError::refused)?;
    let text = Text::write(record_sql(&store.server.tables().slots, name, slot, call));
    let rows = store.server.ask(Need::Ordinary, &text, Duration::MAX).await?;
    Ok(SlotState::new_if(first_number(&rows, 0) == Some(1)))
}

pub(super) async fn read(store: &Mysql, name: &Name) -> Result<Slots, StoreError> {
    let table = &store.server.tables().slots;
    let start = note_row(name, "");
    let end = note_row(name, "\x7F");
    let name = hex(name.as_str().as_bytes());
    let both = format!(
        "SELECT slot, NULL FROM {table} WHERE name = {name} UNION ALL \
         SELECT NULL, SUBSTRING(name, LENGTH({start}) + 1) FROM {table} \
         WHERE name > {start} AND name < {end}"
    );
    let rows = store.server.ask(Need::Ordinary, &Text::look(both), Duration::MAX).await?;
    let recorded = rows.iter().filter_map(|row| number(row, 0));
    Ok(Slots::new(recorded, rows.iter().filter_map(|row| text(row, 1))))
}

pub(super) async fn note(store: &Mysql, name: &Name, notes: &SlotNotes) -> Result<(), StoreError> {
    let table = &store.server.tables().slots;
    let added = note_row(name, notes.added());
    let mut statements =
        vec![format!("INSERT IGNORE INTO {table} (name, slot) VALUES ({added}, 0)")];
    let removed: Vec<_> = notes.removed().map(|note| note_row(name, note)).collect();
    if !removed.is_empty() {
        statements.push(format!("DELETE FROM {table} WHERE name IN ({})", removed.join(", ")));
    }
    let text = Text::write(statements.join("; "));
    store.server.ask(Need::Ordinary, &text, Duration::MAX).await.map(drop)
}

/// Returns the name of a note's row, as SQL.
fn note_row(name: &Name, note: &str) -> String {
    let name = hex(name.as_str().as_bytes());
    format!("CAST(CONCAT(X'02', SHA2({name}, 256), {}) AS BINARY)", hex(note.as_bytes()))
}

/// Returns SQL that removes the slots below the kept ones, and then adds `slot`. In that order, a
/// failed removal leaves the slot unrecorded. No statement after the insertion uses a table, so the
/// server cannot refuse a call that has recorded its slot.
fn record_sql(slots: &str, name: &Name, slot: u64, call: RequestId) -> String {
    let name = hex(name.as_str().as_bytes());
    // No name begins with a control character.
    let named = |end: &str| format!("CONCAT(X'01', SHA2({name}, 256), '{end}')");
    let [first, receipt, last] = ["", &call.to_string(), "~"].map(named);
    let least = format!(
        "COALESCE((SELECT slot FROM {slots} WHERE name = {name} \
         ORDER BY slot DESC LIMIT {}, 1), 0)",
        SlotState::KEPT - 1
    );
    format!(
        "SELECT {least} INTO @lockset_least; \
         DELETE FROM {slots} WHERE name = {name} AND slot < @lockset_least; \
         DELETE FROM {slots} WHERE name > {first} AND name < {last} \
         AND slot < @lockset_least; \
         SELECT COUNT(*) = 0 AND {slot} >= @lockset_least, \
         COALESCE(MAX(name = {receipt}), 0) AND {slot} >= @lockset_least \
         INTO @lockset_is_new, @lockset_is_own \
         FROM {slots} WHERE name IN ({name}, {receipt}) AND slot = {slot}; \
         INSERT INTO {slots} (name, slot) SELECT name, {slot} \
         FROM (SELECT {name} AS name UNION ALL SELECT {receipt}) AS pair WHERE @lockset_is_new; \
         SELECT @lockset_is_new OR @lockset_is_own"
    )
}
