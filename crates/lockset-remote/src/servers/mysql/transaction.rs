//! Locks in a transaction of MySQL or MariaDB.
//!
//! Only rows can be locked, not names or tables. To lock a name, MySQL has only `GET_LOCK`, which
//! belongs to the session and survives a rollback. To lock a table, MySQL has only `LOCK TABLES`,
//! which commits the transaction. So the methods for names and tables return errors that suggest
//! alternatives. Instead of locking a name, lock a row or use a lease. Instead of locking a table,
//! lock all of its rows.
//!
//! The server locks every row that it reads, not only those that it returns. So select and sort
//! rows by indexed columns. For example, in a job queue without an index, a transaction that claims
//! one job locks the whole queue.
//!
//! `SKIP LOCKED` needs MySQL 8.0.1 or MariaDB 10.6, and `NOWAIT` needs MySQL 8.0.1 or MariaDB 10.3.

use lockset_api::{Name, TryError};
use mysql_async::prelude::Queryable;
use mysql_async::{DriverError, Params, Row, Transaction, Value};

use crate::transaction::mysql::{
    check_version, disconnected, no_names, no_tables, not_locked, refused,
};
use crate::transaction::{Contention, Dialect, Error, Rows, Strength, Table, TransactionLocks};

/// After a deadlock, the server has already rolled back the transaction, and would run further
/// statements outside of it. So call `rollback` at once.
impl TransactionLocks for Transaction<'_> {
    type Row = Row;
    type Value<'v> = Value;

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
    ) -> Result<Vec<Row>, Error> {
        let statement = rows.statement_for(Dialect::MySql, values.len())?;
        if rows.contention() != Contention::Wait {
            check_version(self.server_version())?;
        }
        let values = match values {
            [] => Params::Empty,
            values => Params::Positional(values.to_vec()),
        };
        self.exec(statement, values).await.map_err(failed)
    }

    async fn lock_table(&mut self, _: &Table, _: Strength) -> Result<(), Error> {
        Err(no_tables())
    }

    async fn try_lock_table(&mut self, _: &Table, _: Strength) -> Result<(), TryError<Error>> {
        Err(no_tables().into())
    }
}

fn failed(error: mysql_async::Error) -> Error {
    use mysql_async::Error::{Driver, Io, Server};

    let failure = match &error {
        Server(answer) => refused(answer.code),
        Io(_) | Driver(DriverError::ConnectionClosed) => disconnected(),
        _ => not_locked(),
    };
    failure.with_source(error)
}
