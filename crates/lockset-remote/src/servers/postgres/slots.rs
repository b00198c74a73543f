//! Records the slots in which jobs have run.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::Name;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error};

use super::Postgres;
use super::connection::Session;
use super::error::{described, failed};
use super::setup::ONE_AT_A_TIME;
use super::transport::send;
use crate::mutex::Mutex;
use crate::servers::pool::Need;
use crate::store::{SlotState, StoreError};

const SLOTS: &str =
    "CREATE TABLE IF NOT EXISTS lockset.slots (name text, slot bigint, PRIMARY KEY (name, slot))";

/// How often a call is made if its outcome stays unknown.
const TRIES: u32 = 3;

/// Records that the job `name` has run in the time slot `slot`. If the job then has too many
/// recorded slots, removes those with the lowest numbers.
pub(super) async fn record_slot(
    store: &Postgres,
    name: &Name,
    slot: u64,
) -> Result<SlotState, StoreError> {
    let call = &Call { name: name.as_str(), slot: slot.cast_signed(), ours: Mutex::default() };
    let exchange = |session: Arc<Session>| async move {
        let state = call.record_or_create(&session.client).await.map_err(explain)?;
        store.server.keep(session);
        Ok(state)
    };
    let mut tries = 1;
    loop {
        match store.in_session(Need::Ordinary, Duration::MAX, exchange).await {
            Err(_) if call.is_in_doubt() && tries < TRIES => tries += 1,
            Err(error) if call.is_in_doubt() => return Err(StoreError::interrupted(error)),
            done => return done,
        }
    }
}

/// One call of `record_slot`, which may take several transactions.
struct Call<'a> {
    name: &'a str,
    slot: i64,
    /// The ids of the transactions that have added the slot, and may have been committed.
    ///
    /// Each row has the id of the transaction that has added it, `xmin`. The client learns that id
    /// before it commits. So a repetition recognises its own row without a column for that.
    ours: Mutex<Vec<String>>,
}

impl Call<'_> {
    fn is_in_doubt(&self) -> bool {
        !self.ours.lock().is_empty()
    }

    async fn record_or_create(&self, client: &Client) -> Result<SlotState, Error> {
        match self.record(client).await {
            Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => {
                client.batch_execute("ROLLBACK").await?;
                client.batch_execute(&format!("{ONE_AT_A_TIME}; {SLOTS}")).await?;
                self.record(client).await
            }
            done => done,
        }
    }

    /// Takes two round trips. After an error, the transaction is still open.
    async fn record(&self, client: &Client) -> Result<SlotState, Error> {
        // If the commit is lost, a repetition has to wait for the end of this transaction.
        const BEGIN: &str = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '3s'";
        const ADD: &str =
            "INSERT INTO lockset.slots VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING xmin::text";
        // Returns the transaction that has added the slot, unless the slot is too old to be kept.
        const TRIM: &str = "WITH kept AS (
                SELECT slot FROM lockset.slots WHERE name = $1 ORDER BY slot DESC OFFSET $3 LIMIT 1
            ), removed AS (
                DELETE FROM lockset.slots WHERE name = $1 AND slot < (SELECT slot FROM kept)
            )
            SELECT xmin::text FROM lockset.slots
            WHERE name = $1 AND slot = $2 AND slot >= ALL (SELECT slot FROM kept)";
        let others = SlotState::KEPT as i64 - 1;
        let parameters = [
            (&self.name as _, Type::TEXT),
            (&self.slot as _, Type::INT8),
            (&others as _, Type::INT8),
        ];
        let begun = send(client.batch_execute(BEGIN));
        let added = send(client.query_typed(ADD, &parameters[..2]));
        let kept = send(client.query_typed(TRIM, &parameters));
        begun.await?;
        let added = added.await?.first().map(|row| row.try_get::<_, String>(0)).transpose()?;
        let kept = kept.await?.first().map(|row| row.try_get::<_, String>(0)).transpose()?;
        self.ours.lock().extend(added);
        client.batch_execute("COMMIT").await?;
        Ok(SlotState::new_if(kept.is_some_and(|id| self.ours.lock().contains(&id))))
    }
}

fn explain(error: Error) -> StoreError {
    match error.code() {
        Some(&SqlState::INSUFFICIENT_PRIVILEGE) => StoreError::refused(format!(
            "{}; the database's owner has to run: {SLOTS}; GRANT SELECT, INSERT, DELETE ON \
             lockset.slots TO the user",
            described(&error)
        )),
        _ => failed(error),
    }
}
