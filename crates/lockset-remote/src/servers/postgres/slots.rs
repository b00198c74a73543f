//! Records the slots in which jobs have run, and the notes on them.
//!
//! A note is a row of the table of slots, so a user who may record slots may also write notes. The
//! row's name is the byte 2, a hash of the job's name, `b0` and the note. In every collation, these
//! names sort between the same beginning with `b` and with `c`, so the primary key finds them.
//!
//! The call that adds a slot also adds a *receipt*, a row whose name has `d0` and a random id of
//! the call in place of `b0` and a note. If the call is repeated, it finds that receipt. The id of
//! the transaction would not do, because the server may use it again after a crash.

use std::sync::atomic::{AtomicBool, Ordering};

use lockset_api::Name;
use sha2::{Digest, Sha256};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error, SimpleQueryMessage};

use super::error::{Forbidden, described, failed};
use super::tables::{Tables, literal};
use super::transport::send;
use crate::store::{SlotState, StoreError};
use crate::{RequestId, SlotNotes, Slots};

const SLOTS: &str =
    "CREATE TABLE IF NOT EXISTS lockset.slots (name text, slot bigint, PRIMARY KEY (name, slot))";

const DURABLY: &str = "SELECT set_config('synchronous_commit', 'on', true) \
    WHERE current_setting('synchronous_commit') IN ('off', 'local')";

/// How often a call is made if its outcome stays unknown.
const TRIES: u32 = 3;

/// Without this lock, two clients that create a table at once would conflict.
pub(super) const ONE_AT_A_TIME: &str = "SELECT pg_advisory_xact_lock(hashtext('lockset'))";

/// One call of `record_slot`, which may take several transactions. It records that a job has run in
/// a time slot. If the job then has too many recorded slots, it removes those with the lowest numbers.
pub(super) struct Call<'a> {
    tables: &'a Tables,
    name: &'a str,
    slot: i64,
    /// The result of [`hash_of`].
    hash: String,
    /// The name of this call's receipt.
    receipt: String,
    /// Whether a transaction has added the slot, and may have been committed.
    is_in_doubt: AtomicBool,
}

impl<'a> Call<'a> {
    pub(super) fn new(tables: &'a Tables, name: &'a Name, slot: u64) -> Result<Self, StoreError> {
        let hash = hash_of(name);
        let id = RequestId::random().map_err(StoreError::refused)?;
        Ok(Self {
            tables,
            name: name.as_str(),
            slot: slot.cast_signed(),
            receipt: format!("{hash}d0{id}"),
            hash,
            is_in_doubt: AtomicBool::new(false),
        })
    }

    /// Repeats `exchange`, which calls [`run`](Self::run), while its outcome is unknown.
    pub(super) async fn until_known<F>(
        &self,
        exchange: impl Fn() -> F,
    ) -> Result<SlotState, StoreError>
    where
        F: Future<Output = Result<SlotState, StoreError>>,
    {
        let mut tries = 1;
        loop {
            match exchange().await {
                Err(_) if self.is_in_doubt() && tries < TRIES => tries += 1,
                Err(error) if self.is_in_doubt() => return Err(StoreError::interrupted(error)),
                done => return done,
            }
        }
    }

    /// `access` is a statement that each transaction begins with, or is empty. After an error, the
    /// connection must not be used again.
    pub(super) async fn run(&self, client: &Client, access: &str) -> Result<SlotState, StoreError> {
        self.record_or_create(client, access).await.map_err(|error| explain(self.tables, error))
    }

    fn is_in_doubt(&self) -> bool {
        // Relaxed: one task makes the whole call.
        self.is_in_doubt.load(Ordering::Relaxed)
    }

    async fn record_or_create(&self, client: &Client, access: &str) -> Result<SlotState, Error> {
        if is_missing(self.tables, client).await? {
            create(self.tables, client, access).await?;
        }
        match self.record(client, access).await {
            // The table has been dropped since.
            Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => {
                client.batch_execute("ROLLBACK").await?;
                create(self.tables, client, access).await?;
                self.record(client, access).await
            }
            done => done,
        }
    }

    /// Takes two round trips. After an error, the transaction is still open.
    async fn record(&self, client: &Client, access: &str) -> Result<SlotState, Error> {
        // If the commit is lost, a repetition has to wait for the end of this transaction.
        let begin = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; {access}
            SET LOCAL idle_in_transaction_session_timeout = '3s';
            {DURABLY}"
        );
        const ADD: &str = "WITH added AS (
                INSERT INTO lockset.slots VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING slot
            )
            INSERT INTO lockset.slots SELECT $3, slot FROM added RETURNING slot";
        // Returns the receipt, unless its slot is too old to be kept.
        const TRIM: &str = "WITH kept AS (
                SELECT slot FROM lockset.slots WHERE name = $1 ORDER BY slot DESC OFFSET $4 LIMIT 1
            ), removed AS (
                DELETE FROM lockset.slots WHERE slot < (SELECT slot FROM kept) AND (name = $1
                    OR name > $5 || 'd' AND name < $5 || 'e' AND starts_with(name, $5 || 'd0'))
            )
            SELECT slot FROM lockset.slots
            WHERE name = $3 AND slot = $2 AND slot >= ALL (SELECT slot FROM kept)";
        let others = SlotState::KEPT as i64 - 1;
        let parameters = [
            (&self.name as _, Type::TEXT),
            (&self.slot as _, Type::INT8),
            (&self.receipt as _, Type::TEXT),
            (&others as _, Type::INT8),
            (&self.hash as _, Type::TEXT),
        ];
        let [add, trim] = [ADD, TRIM].map(|sql| self.tables.qualify(sql));
        let begun = send(client.batch_execute(&begin));
        let added = send(client.query_typed(&add, &parameters[..3]));
        let receipt = send(client.query_typed(&trim, &parameters));
        begun.await?;
        let is_added = !added.await?.is_empty();
        let is_ours = !receipt.await?.is_empty();
        // Relaxed: see `is_in_doubt`.
        self.is_in_doubt.fetch_or(is_added, Ordering::Relaxed);
        let rewrite = if is_ours && !is_added { self.rewrite_receipt() } else { String::new() };
        client.batch_execute(&format!("{rewrite}COMMIT")).await?;
        Ok(SlotState::new_if(is_ours))
    }

    /// Returns statements that write the receipt again. An earlier transaction of this call may
    /// have ended before the standby had it, and only a commit that writes waits for the standby.
    fn rewrite_receipt(&self) -> String {
        let table = self.tables.qualify("lockset.slots");
        let receipt = literal(&self.receipt);
        let slot = self.slot;
        format!(
            "DELETE FROM {table} WHERE name = {receipt} AND slot = {slot}; \
             INSERT INTO {table} VALUES ({receipt}, {slot}); "
        )
    }
}

/// Reads the slots of a job, or changes the notes on them. It is safe to run twice.
pub(super) struct Statement<'a> {
    tables: &'a Tables,
    sql: String,
    writes: bool,
}

impl<'a> Statement<'a> {
    pub(super) fn read(tables: &'a Tables, name: &Name) -> Self {
        let table = tables.qualify("lockset.slots");
        let hash = hash_of(name);
        let name = literal(name.as_str());
        let skipped = hash.len() + "b0".len();
        let sql = format!(
            "SELECT slot, NULL AS note FROM {table} WHERE name = {name} UNION ALL \
             SELECT NULL, substr(name, {skipped} + 1) FROM {table} \
             WHERE name > '{hash}b' AND name < '{hash}c' AND starts_with(name, '{hash}b0')"
        );
        Self { tables, sql, writes: false }
    }

    pub(super) fn note(tables: &'a Tables, name: &Name, notes: &SlotNotes) -> Self {
        let table = tables.qualify("lockset.slots");
        let hash = hash_of(name);
        let row = |note| literal(&format!("{hash}b0{note}"));
        let added = row(notes.added());
        // A note that exists is written again, so that the commit waits for the standby. The first
        // insertion waits for an earlier try that is still at work, so that the deletion sees it.
        let insert = format!("INSERT INTO {table} VALUES ({added}, 0) ON CONFLICT DO NOTHING");
        let removed: Vec<_> = notes.removed().chain([notes.added()]).map(row).collect();
        let removed = removed.join(", ");
        let sql = format!(
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; {DURABLY}; {insert}; \
             DELETE FROM {table} WHERE name = ANY (ARRAY[{removed}]::text[]); {insert}"
        );
        Self { tables, sql, writes: true }
    }

    /// `access` is as for [`Call::run`]. Only a statement that reads returns any slots.
    pub(super) async fn run(&self, client: &Client, access: &str) -> Result<Slots, StoreError> {
        self.run_or_create(client, access).await.map_err(|error| explain(self.tables, error))
    }

    async fn run_or_create(&self, client: &Client, access: &str) -> Result<Slots, Error> {
        if is_missing(self.tables, client).await? {
            if !self.writes {
                return Ok(Slots::default());
            }
            create(self.tables, client, access).await?;
        }
        let sql = format!("{access}{}", self.sql);
        let answer = match client.simple_query(&sql).await {
            Err(error) if error.code() != Some(&SqlState::UNDEFINED_TABLE) => return Err(error),
            Err(_) if self.writes => {
                create(self.tables, client, access).await?;
                client.simple_query(&sql).await?
            }
            answer => answer.unwrap_or_default(),
        };
        let column = |name: &'static str| {
            answer.iter().filter_map(move |message| match message {
                SimpleQueryMessage::Row(row) => row.try_get(name).ok()?,
                _ => None,
            })
        };
        let recorded = column("slot").filter_map(|slot| slot.parse().ok());
        Ok(Slots::new(recorded, column("note").map(String::from)))
    }
}

/// Returns what the rows of a job's notes and receipts begin with.
fn hash_of(name: &Name) -> String {
    let digest: [u8; 32] = Sha256::digest(name.as_str()).into();
    let half = digest.first_chunk().copied().unwrap_or_default();
    format!("\x02{:032x}", u128::from_be_bytes(half))
}

/// Returns whether the table has not been created yet. A statement that uses the table would also
/// show that, but the server would log its error.
async fn is_missing(tables: &Tables, client: &Client) -> Result<bool, Error> {
    if tables.has_slots() {
        return Ok(false);
    }
    let ask = format!("SELECT 1 WHERE to_regclass('{tables}slots') IS NULL");
    let is_missing = !client.query_typed(&ask, &[]).await?.is_empty();
    if !is_missing {
        tables.note_slots();
    }
    Ok(is_missing)
}

async fn create(tables: &Tables, client: &Client, access: &str) -> Result<(), Error> {
    let create = tables.qualify(SLOTS);
    client.batch_execute(&format!("{access}{ONE_AT_A_TIME}; {create}")).await
}

fn explain(tables: &Tables, error: Error) -> StoreError {
    if described(&error).contains("transaction blocks not allowed") {
        return StoreError::refused(
            "a pool in statement mode cannot record slots; use a pool in transaction mode",
        );
    }
    if error.code() != Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
        return failed(error);
    }
    let said = described(&error);
    let create = tables.qualify(SLOTS);
    let why = format!("{said}; the database's owner has to run: {create};");
    StoreError::refused(Forbidden::Slots(why))
}
