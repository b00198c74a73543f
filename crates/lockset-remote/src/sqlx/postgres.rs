//! Locks in a PostgreSQL transaction of sqlx.
//!
//! `AssertSqlSafe` is right for every statement here: identifiers are quoted, values are bound, and
//! a lock's name appears only as its key, which is a number.

use std::time::Duration;

use lockset_api::{Name, TryError};
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Postgres, Row as _, Transaction};

use super::{Value, arguments};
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
pub async fn limit_waits(
    transaction: &mut Transaction<'_, Postgres>,
    limit: Duration,
) -> Result<(), Error> {
    let set = transaction.execute(AssertSqlSafe(sql::limit_waits(limit))).await;
    set.map(drop).map_err(|error| explain(error, "limit its waits"))
}

/// A name is locked by `pg_advisory_xact_lock`, rows by `SELECT … FOR UPDATE` or `FOR SHARE`, and a
/// table by `LOCK TABLE`. No prepared statement stays on the connection.
impl TransactionLocks for Transaction<'_, Postgres> {
    type Row = PgRow;
    type Value<'v> = &'v dyn Value<Postgres>;

    async fn lock_name(&mut self, name: &Name, strength: Strength) -> Result<(), Error> {
        // The key is part of the text, because sqlx needs a second round trip to bind a value.
        let locked = self.execute(AssertSqlSafe(sql::lock_name(sql::key(name), strength))).await;
        locked.map(drop).map_err(|error| explain(error, &format!("lock {:?}", name.as_str())))
    }

    async fn try_lock_name(
        &mut self,
        name: &Name,
        strength: Strength,
    ) -> Result<(), TryError<Error>> {
        let explain = |error| explain(error, &format!("lock {:?}", name.as_str()));
        let row = self.fetch_one(AssertSqlSafe(sql::try_lock_name(sql::key(name), strength))).await;
        let got: bool = row.and_then(|row| row.try_get(0)).map_err(explain)?;
        if got { Ok(()) } else { Err(TryError::busy().with_lock(name)) }
    }

    async fn lock_rows(
        &mut self,
        rows: &Rows,
        values: &[Self::Value<'_>],
    ) -> Result<Vec<PgRow>, Error> {
        let select = AssertSqlSafe(rows.statement_for(Dialect::Postgres, values.len())?);
        let explain = |error| explain(error, "lock rows");
        // sqlx caches a statement by its text alone. The server would read the values of a later
        // call as if they had the types of the first call.
        let select =
            sqlx::query_with(select, arguments(values).map_err(explain)?).persistent(false);
        if rows.contention() != Contention::Refuse {
            return self.fetch_all(select).await.map_err(explain);
        }
        // Without a savepoint, the error for a row that is already locked would abort the
        // transaction.
        let mut savepoint = self.begin().await.map_err(explain)?;
        let locked = savepoint.fetch_all(select).await;
        end(savepoint, locked).await.map_err(explain)
    }

    async fn lock_table(&mut self, table: &Table, strength: Strength) -> Result<(), Error> {
        let locked = self.execute(AssertSqlSafe(sql::lock_table(table, strength)?)).await;
        locked.map(drop).map_err(|error| explain(error, "lock a table"))
    }

    async fn try_lock_table(
        &mut self,
        table: &Table,
        strength: Strength,
    ) -> Result<(), TryError<Error>> {
        let lock = AssertSqlSafe(sql::try_lock_table(table, strength)?);
        let explain = |error| explain(error, "lock a table");
        let mut savepoint = self.begin().await.map_err(explain)?;
        let locked = savepoint.execute(lock).await.map(drop);
        end(savepoint, locked).await.map_err(|error| sql::busy_or_failed(explain(error), table))
    }
}

/// Commits the savepoint, or rolls back to it after an error.
async fn end<T>(savepoint: Transaction<'_, Postgres>, done: sqlx::Result<T>) -> sqlx::Result<T> {
    match done {
        Ok(done) => savepoint.commit().await.map(|()| done),
        Err(error) => savepoint.rollback().await.and(Err(error)),
    }
}

fn explain(error: sqlx::Error, doing: &str) -> Error {
    let kind = match &error {
        sqlx::Error::Database(answer) => sql::kind(&answer.code().unwrap_or_default()),
        sqlx::Error::Io(_) => ErrorKind::Disconnected,
        _ => ErrorKind::Other,
    };
    Error::new(kind, format!("cannot {doing}")).with_source(error)
}
