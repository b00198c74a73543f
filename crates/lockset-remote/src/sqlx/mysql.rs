//! Locks in a MySQL or MariaDB transaction of sqlx.

use lockset_api::{Name, TryError};
use sqlx::mysql::{MySqlDatabaseError, MySqlRow};
use sqlx::{AssertSqlSafe, Executor as _, MySql, MySqlConnection, Row as _, Transaction};

use super::{Value, arguments};
use crate::transaction::mysql::{
    check_version, disconnected, no_names, no_tables, not_locked, refused,
};
use crate::transaction::{Contention, Dialect, Error, Rows, Strength, Table, TransactionLocks};

/// The code of a syntax error.
const SYNTAX: u16 = 1064;

/// Only rows can be locked, not names or tables. The server locks every row that it reads, so
/// select and sort rows by indexed columns. A shared lock that does not wait takes one more round
/// trip, which checks the server's version.
///
/// After a deadlock, the server has already rolled back the transaction, and would run further
/// statements outside of it. So call `rollback` at once.
impl TransactionLocks for Transaction<'_, MySql> {
    type Row = MySqlRow;
    type Value<'v> = &'v dyn Value<MySql>;

    async fn lock_name(&mut self, _: &Name, _: Strength) -> Result<(), Error> {
        Err(no_names())
    }

    async fn try_lock_name(&mut self, _: &Name, _: Strength) -> Result<(), TryError<Error>> {
        Err(no_names().into())
    }

    async fn lock_rows(
        &mut self,
        rows: &Rows,
        values: &[Self::Value<'_>],
    ) -> Result<Vec<MySqlRow>, Error> {
        // The text is safe: its identifiers are quoted, and its values are bound.
        let select = AssertSqlSafe(rows.statement_for(Dialect::MySql, values.len())?);
        let select = sqlx::query_with(select, arguments(values).map_err(failed)?);
        // sqlx does not tell the server's version, and asking takes a round trip. An old server
        // rejects the statement of an exclusive lock, so only a shared lock has to ask first.
        let needs_version = rows.contention() != Contention::Wait;
        if needs_version && rows.is_shared() {
            check_server(self).await?;
        }
        let locked = self.fetch_all(select).await;
        if needs_version && locked.as_ref().is_err_and(|error| code(error) == Some(SYNTAX)) {
            check_server(self).await?;
        }
        locked.map_err(failed)
    }

    async fn lock_table(&mut self, _: &Table, _: Strength) -> Result<(), Error> {
        Err(no_tables())
    }

    async fn try_lock_table(&mut self, _: &Table, _: Strength) -> Result<(), TryError<Error>> {
        Err(no_tables().into())
    }
}

async fn check_server(connection: &mut MySqlConnection) -> Result<(), Error> {
    let row = connection.fetch_one("SELECT VERSION()").await.map_err(failed)?;
    // Unchecked, because sqlx regards a text with a binary collation as bytes.
    check_version(version(row.try_get_unchecked(0).map_err(failed)?))
}

/// Reads a version such as `8.0.36-log`. A missing number counts as 0.
fn version(text: &str) -> (u16, u16, u16) {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    let mut next = || numbers.next().and_then(|number| number.parse().ok()).unwrap_or(0);
    (next(), next(), next())
}

fn code(error: &sqlx::Error) -> Option<u16> {
    Some(error.as_database_error()?.try_downcast_ref::<MySqlDatabaseError>()?.number())
}

fn failed(error: sqlx::Error) -> Error {
    let failure = match code(&error) {
        Some(code) => refused(code),
        None if matches!(error, sqlx::Error::Io(_)) => disconnected(),
        None => not_locked(),
    };
    failure.with_source(error)
}

#[cfg(test)]
mod tests {
    use super::{check_version, version};

    /// Marked as slow, because only the slow tests are built with sqlx.
    #[test]
    #[ignore = "slow: cargo xtask prove"]
    fn old_and_unknown_servers_are_refused() {
        for text in ["8.0.1", "8.0.36-log", "9.7.0", "11.8.3-MariaDB-0+deb13u1"] {
            assert!(check_version(version(text)).is_ok(), "{text}");
        }
        for text in ["5.7.44-log", "8.0.0-dmr", "", "unknown"] {
            assert!(check_version(version(text)).is_err(), "{text}");
        }
    }
}
