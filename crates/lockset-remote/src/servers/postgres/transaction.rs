//! Locks that are held by a PostgreSQL transaction of the caller.
//!
//! | what is locked | statement | when the lock is released |
//! |---|---|---|
//! | a name | `pg_advisory_xact_lock`, with the name's [`key`] | when the transaction ends, or is rolled back to an earlier savepoint |
//! | rows | `SELECT … FOR UPDATE` or `FOR SHARE` | as for a name |
//! | a table | `LOCK TABLE … IN SHARE MODE` or `IN ACCESS EXCLUSIVE MODE` | as for a name |
//!
//! Leases use the same advisory locks. So a transaction's lock on a name conflicts with the leases
//! on that name. `SET LOCAL lock_timeout` limits each wait; [`limit_waits`] sets that timeout for
//! you. While a statement waits for one of these locks, `CREATE INDEX CONCURRENTLY` does not
//! finish.

use std::time::Duration;

use lockset_api::{Name, TryError};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Row, Transaction};

use super::error::is_connection_error;
use super::key;
use crate::transaction::postgres as sql;
use crate::transaction::{
    Contention, Dialect, Error, ErrorKind, Rows, Strength, Table, TransactionLocks,
};

/// Sets a time limit for each later wait for a lock in this transaction; [`Duration::MAX`] removes
/// the limit. Longer waits end with [`ErrorKind::NotAvailable`].
///
/// # Errors
///
/// Any error that the database can return for a statement.
pub async fn limit_waits(transaction: &mut Transaction<'_>, limit: Duration) -> Result<(), Error> {
    let set = transaction.batch_execute(&sql::limit_waits(limit)).await;
    set.map_err(|error| explain(error, "limit its waits"))
}

impl TransactionLocks for Transaction<'_> {
    type Row = Row;
    type Value<'v> = &'v (dyn ToSql + Sync);

    async fn lock_name(&mut self, name: &Name, strength: Strength) -> Result<(), Error> {
        let lock = sql::lock_name("$1", strength);
        let locked = self.query_typed(&lock, &[(&key(name), Type::INT8)]).await;
        locked.map(drop).map_err(|error| explain(error, &format!("lock {:?}", name.as_str())))
    }

    async fn try_lock_name(
        &mut self,
        name: &Name,
        strength: Strength,
    ) -> Result<(), TryError<Error>> {
        let explain = |error| explain(error, &format!("lock {:?}", name.as_str()));
        let lock = sql::try_lock_name("$1", strength);
        let row = self.query_typed_one(&lock, &[(&key(name), Type::INT8)]).await;
        let got: bool = row.and_then(|row| row.try_get(0)).map_err(explain)?;
        if got { Ok(()) } else { Err(TryError::busy().with_lock(name)) }
    }

    async fn lock_rows(
        &mut self,
        rows: &Rows,
        values: &[Self::Value<'_>],
    ) -> Result<Vec<Row>, Error> {
        let select = rows.statement_for(Dialect::Postgres, values.len())?;
        let explain = |error| explain(error, "lock rows");
        if rows.contention() != Contention::Refuse {
            return self.query(&select, values).await.map_err(explain);
        }
        // Without a savepoint, the error for a row that is already locked would abort the
        // transaction.
        let savepoint = self.savepoint("lockset").await.map_err(explain)?;
        let locked = savepoint.query(&select, values).await;
        end(savepoint, locked).await.map_err(explain)
    }

    async fn lock_table(&mut self, table: &Table, strength: Strength) -> Result<(), Error> {
        let lock = sql::lock_table(table, strength)?;
        self.batch_execute(&lock).await.map_err(|error| explain(error, "lock a table"))
    }

    async fn try_lock_table(
        &mut self,
        table: &Table,
        strength: Strength,
    ) -> Result<(), TryError<Error>> {
        let lock = sql::try_lock_table(table, strength)?;
        let explain = |error| explain(error, "lock a table");
        let savepoint = self.savepoint("lockset").await.map_err(explain)?;
        let locked = savepoint.batch_execute(&lock).await;
        end(savepoint, locked).await.map_err(|error| sql::busy_or_failed(explain(error), table))
    }
}

/// Commits the savepoint, or rolls back to it after an error.
async fn end<T>(
    savepoint: Transaction<'_>,
    done: Result<T, tokio_postgres::Error>,
) -> Result<T, tokio_postgres::Error> {
    match done {
        Ok(done) => savepoint.commit().await.map(|()| done),
        Err(error) => savepoint.rollback().await.and(Err(error)),
    }
}

fn explain(error: tokio_postgres::Error, doing: &str) -> Error {
    let kind = match error.code() {
        Some(state) => sql::kind(state.code()),
        None if error.is_closed() || is_connection_error(&error) => ErrorKind::Disconnected,
        None => ErrorKind::Other,
    };
    Error::new(kind, format!("cannot {doing}")).with_source(error)
}
