//! Locks that are taken inside your own database transaction and end with that transaction.
//!
//! If the work itself is a transaction, lock inside it rather than with a lease. Such a lock cannot
//! be lost while the work continues, because whatever ends the lock early also undoes the work. So
//! the lock needs no TTL, no fence (fencing token) and no call to release it: both commit and
//! rollback end every lock.
//!
//! | what is locked | taken with | use it for |
//! |---|---|---|
//! | a [name](TransactionLocks::lock_name) | the database's named locks | things that have no row yet |
//! | [rows](TransactionLocks::lock_rows) | `SELECT … FOR UPDATE`, `FOR SHARE` | rows that you change |
//! | a [table](TransactionLocks::lock_table) | `LOCK TABLE` | changes to many of its rows |
//! | [one unlocked row](TransactionLocks::claim) | `SKIP LOCKED` | job queues |
//!
//! The trait [`TransactionLocks`] is implemented for the transactions of the database client
//! libraries. You can still use those transactions as usual. If a database lacks one of these
//! locks, the method returns [`Unsupported`](ErrorKind::Unsupported).
//!
//! | database | client | feature | locks |
//! |---|---|---|---|
//! | PostgreSQL | `tokio-postgres` | `postgres` | all |
//! | PostgreSQL | `sqlx` | `sqlx-postgres` | all |
//! | MySQL, MariaDB | `mysql_async` | `mysql` | rows and jobs |
//! | MySQL, MariaDB | `sqlx` | `sqlx-mysql` | rows and jobs |
//!
//! All clients of a database take the same locks, so their transactions exclude each other.
//!
//! # What can go wrong
//!
//! - **Deadlock**: two transactions wait for each other. The database ends one of them with
//!   [`ErrorKind::Deadlock`]. Roll that transaction back and start again from the beginning;
//!   retrying only the statement does not help. To prevent deadlocks, take locks in the same order
//!   everywhere.
//! - **Timeout**: a wait exceeded a limit that is set in the database. The error is
//!   [`ErrorKind::NotAvailable`]. With [`Contention::Refuse`], a locked row causes an error of the
//!   same kind.
//! - **Serialization failure**: at the stricter isolation levels, the database ends a transaction
//!   whose reads are outdated. The error is [`ErrorKind::Serialization`]. Start again, as for a
//!   deadlock.
//!
//! A lock protects only what you read after taking it. So under `READ COMMITTED`, read the data
//! *after* locking, or with the statement that locks the rows. At the stricter isolation levels,
//! only the locking statement is sure to read the latest data: other reads may show an earlier
//! state.

#[cfg(any(feature = "mysql", feature = "sqlx-mysql"))]
pub(crate) mod mysql;
#[cfg(any(feature = "postgres", feature = "sqlx-postgres"))]
pub(crate) mod postgres;

use core::fmt;
use std::error::Error as StdError;

use lockset_api::{Name, TryError};

use crate::store::with_causes;

/// Whether a lock is exclusive or shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Strength {
    /// One holder alone: `FOR UPDATE`.
    Exclusive,
    /// Together with other shared holders: `FOR SHARE`.
    Shared,
}

/// A transaction in which locks can be taken. The locks last until the transaction ends. In
/// PostgreSQL, a rollback to a savepoint also ends the locks that were taken after the savepoint.
///
/// If a non-waiting call finds that the lock is taken, the transaction can continue. After an error
/// with any other cause, roll the transaction back.
///
/// Not cancel-safe: if a future is dropped, the lock may stay taken until the transaction ends.
pub trait TransactionLocks: Send {
    /// A row, as this client returns it.
    type Row: Send;
    /// A column's value, as this client accepts it.
    type Value<'v>: Send + Sync;

    /// Waits for the lock of a name. Lockset's leases in the same database use the same lock, so
    /// this method also waits for a lease of that name, except with `leases=rows`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Unsupported`] if the database cannot lock names for a transaction, and the
    /// errors [that all locks share](self).
    fn lock_name(
        &mut self,
        name: &Name,
        strength: Strength,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Takes the lock of a name if it is free.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`lock_name`](Self::lock_name).
    fn try_lock_name(
        &mut self,
        name: &Name,
        strength: Strength,
    ) -> impl Future<Output = Result<(), TryError<Error>>> + Send;

    /// Locks some rows, and returns the values that they have at the time of locking. `values` has
    /// one value for each column of [`Rows::matching`], in the same order.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::NotAvailable`] if a row is locked and `rows` says [`Contention::Refuse`], and
    /// the errors [that all locks share](self).
    fn lock_rows(
        &mut self,
        rows: &Rows,
        values: &[Self::Value<'_>],
    ) -> impl Future<Output = Result<Vec<Self::Row>, Error>> + Send;

    /// Locks and reads the first row that no other transaction has locked. The row is a job, which
    /// belongs to this transaction until the transaction ends. If the transaction deletes or
    /// changes the row and commits, the job is done. If the worker dies, the database rolls the
    /// transaction back, and the next worker can take the job.
    ///
    /// Returns `None` if there is no such row. Does not wait.
    ///
    /// # Errors
    ///
    /// As [`lock_rows`](Self::lock_rows).
    fn claim(
        &mut self,
        jobs: &Rows,
        values: &[Self::Value<'_>],
    ) -> impl Future<Output = Result<Option<Self::Row>, Error>> + Send {
        let one = jobs.clone().limit(1).when_locked(Contention::Skip);
        async move { Ok(self.lock_rows(&one, values).await?.pop()) }
    }

    /// Waits for the lock of a whole table. While a shared lock is held, other transactions can
    /// read the table, but not write to it. While an exclusive lock is held, they can do neither.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Unsupported`] if the database cannot lock tables in a transaction, and the
    /// errors [that all locks share](self).
    fn lock_table(
        &mut self,
        table: &Table,
        strength: Strength,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Takes the lock of a table if it is free.
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the caller would have to wait. Otherwise as
    /// [`lock_table`](Self::lock_table).
    fn try_lock_table(
        &mut self,
        table: &Table,
        strength: Strength,
    ) -> impl Future<Output = Result<(), TryError<Error>>> + Send;
}

/// What to do about a row that another transaction has locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Contention {
    /// Wait, as long as the database allows.
    Wait,
    /// Give up at once: `NOWAIT`.
    Refuse,
    /// Leave the row out: `SKIP LOCKED`.
    Skip,
}

/// A table, by its exact name in the database, including upper and lower case.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Table {
    schema: Option<String>,
    name: String,
}

impl Table {
    /// Creates a reference to the table of this name, in the connection's default schema.
    pub fn new(name: impl Into<String>) -> Self {
        Self { schema: None, name: name.into() }
    }

    /// Creates a reference to a table in this schema. For MySQL, `schema` is the name of a
    /// database.
    pub fn in_schema(schema: impl Into<String>, name: impl Into<String>) -> Self {
        Self { schema: Some(schema.into()), name: name.into() }
    }

    /// Returns the table's quoted name, for use in a statement.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] for a name that no table can have.
    pub fn quoted(&self, dialect: Dialect) -> Result<String, Error> {
        let parts = self.schema.iter().chain([&self.name]);
        let parts = parts.map(|part| dialect.quote(part)).collect::<Result<Vec<_>, _>>()?;
        Ok(parts.join("."))
    }
}

/// The rows of a table to lock and read.
///
/// ```
/// use lockset::remote::transaction::{Contention, Dialect, Rows, Table};
///
/// let jobs = Rows::of(Table::new("jobs"))
///     .columns(["id", "payload"])
///     .matching(["state"])
///     .ordered_by(["id"])
///     .limit(10)
///     .when_locked(Contention::Skip);
/// assert_eq!(
///     jobs.statement(Dialect::Postgres)?,
///     "SELECT \"id\", \"payload\" FROM \"jobs\" WHERE \"state\" = $1 ORDER BY \"id\" LIMIT 10 \
///      FOR UPDATE SKIP LOCKED",
/// );
/// # Ok::<(), lockset::remote::transaction::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rows {
    table: Table,
    columns: Vec<String>,
    conditions: Vec<String>,
    order: Vec<String>,
    limit: Option<u64>,
    strength: Strength,
    contention: Contention,
}

impl Rows {
    /// Selects all rows of a table with all their columns, to be locked exclusively.
    #[must_use]
    pub fn of(table: Table) -> Self {
        let columns = Vec::new();
        let conditions = Vec::new();
        let order = Vec::new();
        let strength = Strength::Exclusive;
        let contention = Contention::Wait;
        Self { table, columns, conditions, order, limit: None, strength, contention }
    }

    /// Reads only these columns.
    #[must_use]
    pub fn columns<C: Into<String>>(self, columns: impl IntoIterator<Item = C>) -> Self {
        Self { columns: strings(columns), ..self }
    }

    /// Selects only the rows in which each of these columns is equal to the corresponding value
    /// that is passed to [`lock_rows`](TransactionLocks::lock_rows).
    #[must_use]
    pub fn matching<C: Into<String>>(self, columns: impl IntoIterator<Item = C>) -> Self {
        Self { conditions: strings(columns), ..self }
    }

    /// Sorts by these columns. To avoid deadlocks, lock several rows in the same order everywhere.
    #[must_use]
    pub fn ordered_by<C: Into<String>>(self, columns: impl IntoIterator<Item = C>) -> Self {
        Self { order: strings(columns), ..self }
    }

    /// Selects only the first rows, at most `rows` of them.
    #[must_use]
    pub fn limit(self, rows: u64) -> Self {
        Self { limit: Some(rows), ..self }
    }

    /// Locks the rows as shared: other transactions can read them and lock them as shared, but
    /// cannot change them.
    #[must_use]
    pub fn shared(self) -> Self {
        Self { strength: Strength::Shared, ..self }
    }

    /// Sets what to do about rows that another transaction has locked.
    #[must_use]
    pub fn when_locked(self, contention: Contention) -> Self {
        Self { contention, ..self }
    }

    /// Returns what to do about rows that another transaction has locked.
    #[must_use]
    pub fn contention(&self) -> Contention {
        self.contention
    }

    /// Returns how many values the statement needs.
    #[must_use]
    pub fn values(&self) -> usize {
        self.conditions.len()
    }

    /// Returns the statement that locks and reads the rows.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] for an invalid name of a table or column.
    pub fn statement(&self, dialect: Dialect) -> Result<String, Error> {
        let quoted = |names: &[String]| {
            let names = names.iter().map(|name| dialect.quote(name));
            names.collect::<Result<Vec<_>, _>>()
        };
        let columns = match &self.columns[..] {
            [] => "*".to_owned(),
            columns => quoted(columns)?.join(", "),
        };
        let mut sql = format!("SELECT {columns} FROM {}", self.table.quoted(dialect)?);
        for (i, column) in quoted(&self.conditions)?.iter().enumerate() {
            let and = if i == 0 { "WHERE" } else { "AND" };
            sql += &format!(" {and} {column} = {}", dialect.placeholder(i + 1));
        }
        if !self.order.is_empty() {
            sql += &format!(" ORDER BY {}", quoted(&self.order)?.join(", "));
        }
        if let Some(limit) = self.limit {
            sql += &format!(" LIMIT {limit}");
        }
        sql += dialect.locking(self.strength, self.contention);
        Ok(sql)
    }

    #[cfg(feature = "sqlx-mysql")]
    pub(crate) fn is_shared(&self) -> bool {
        self.strength == Strength::Shared
    }

    /// Like [`statement`](Self::statement), and checks that `given` is the right number of values.
    #[cfg(any(
        feature = "mysql",
        feature = "postgres",
        feature = "sqlx-mysql",
        feature = "sqlx-postgres"
    ))]
    pub(crate) fn statement_for(&self, dialect: Dialect, given: usize) -> Result<String, Error> {
        let needed = self.values();
        if given != needed {
            let why = format!("expected {needed} values, one for each column, got {given}");
            return Err(Error::new(ErrorKind::Config, why));
        }
        self.statement(dialect)
    }
}

/// An SQL dialect: how names are quoted, parameters are written and rows are locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Dialect {
    /// `"name"` and `$1`.
    Postgres,
    /// `` `name` `` and `?`.
    MySql,
}

impl Dialect {
    /// Quotes a name, so that the database always parses it as an identifier.
    fn quote(self, name: &str) -> Result<String, Error> {
        if name.is_empty() || name.contains('\0') {
            let why = format!("{name:?} cannot be the name of a table or a column");
            return Err(Error::new(ErrorKind::Config, why));
        }
        let quote = match self {
            Self::Postgres => "\"",
            Self::MySql => "`",
        };
        Ok([quote, &name.replace(quote, &quote.repeat(2)), quote].concat())
    }

    /// Returns the locking clause of a `SELECT`.
    ///
    /// MariaDB has `LOCK IN SHARE MODE` instead of `FOR SHARE`. MySQL has both, but allows `NOWAIT`
    /// and `SKIP LOCKED` only after `FOR SHARE`. So a shared lock with one of these options needs
    /// both clauses in its statement. Each clause is in a special SQL comment, which only one of
    /// the two servers executes.
    fn locking(self, strength: Strength, contention: Contention) -> &'static str {
        use Contention::{Refuse, Skip, Wait};
        use Strength::{Exclusive, Shared};
        match (self, strength, contention) {
            (_, Exclusive, Wait) => " FOR UPDATE",
            (_, Exclusive, Refuse) => " FOR UPDATE NOWAIT",
            (_, Exclusive, Skip) => " FOR UPDATE SKIP LOCKED",
            (Self::Postgres, Shared, Wait) => " FOR SHARE",
            (Self::Postgres, Shared, Refuse) => " FOR SHARE NOWAIT",
            (Self::Postgres, Shared, Skip) => " FOR SHARE SKIP LOCKED",
            (Self::MySql, Shared, Wait) => " LOCK IN SHARE MODE",
            (Self::MySql, Shared, Refuse) => {
                " /*!80001 FOR SHARE */ /*M! LOCK IN SHARE MODE */ NOWAIT"
            }
            (Self::MySql, Shared, Skip) => {
                " /*!80001 FOR SHARE */ /*M! LOCK IN SHARE MODE */ SKIP LOCKED"
            }
        }
    }

    fn placeholder(self, number: usize) -> String {
        match self {
            Self::Postgres => format!("${number}"),
            Self::MySql => "?".to_owned(),
        }
    }
}

fn strings<C: Into<String>>(columns: impl IntoIterator<Item = C>) -> Vec<String> {
    columns.into_iter().map(Into::into).collect()
}

/// Why a lock could not be taken in a transaction. If the database returned an error, the message
/// ends with that error, which is also the [`source`](StdError::source).
#[derive(Debug)]
pub struct Error {
    kind: ErrorKind,
    detail: String,
    source: Option<Box<dyn StdError + Send + Sync>>,
}

impl Error {
    /// Creates an error of this kind; `detail` says what was attempted.
    pub fn new(kind: ErrorKind, detail: impl Into<String>) -> Self {
        Self { kind, detail: detail.into(), source: None }
    }

    /// Adds the database's error.
    #[must_use]
    pub fn with_source(self, source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self { source: Some(source.into()), ..self }
    }

    /// Returns the kind of error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Whether the database ended the transaction because of a conflict with another transaction.
    /// If so, the transaction may succeed when it is run again from its beginning.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self.kind, ErrorKind::Deadlock | ErrorKind::Serialization)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&with_causes(format!("{}: {}", self.kind, self.detail), self.source()))
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.source.as_ref().map(|source| &**source as _)
    }
}

/// A busy lock gives the kind [`NotAvailable`](ErrorKind::NotAvailable).
impl From<TryError<Self>> for Error {
    fn from(error: TryError<Self>) -> Self {
        match error {
            TryError::Busy(busy) => Self::new(ErrorKind::NotAvailable, busy.to_string()),
            TryError::Failed(error) => error,
        }
    }
}

/// The kinds of [`Error`] that a caller can handle differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Two transactions waited for each other, and the database ended this one: roll back and start
    /// again.
    Deadlock,
    /// The lock is taken, and the call did not wait or timed out.
    NotAvailable,
    /// Another transaction has changed the same data first, and the isolation level does not allow
    /// this one to continue: roll back and start again.
    Serialization,
    /// The connection broke: the transaction and its locks have ended. If a commit was in progress,
    /// its outcome is unknown.
    Disconnected,
    /// This database cannot take such a lock in a transaction.
    Unsupported,
    /// An argument is invalid: an identifier, or the number of values.
    Config,
    /// Any other error, such as a missing table or permission.
    Other,
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Deadlock => "deadlock",
            Self::NotAvailable => "locked by another transaction",
            Self::Serialization => "overtaken by another transaction",
            Self::Disconnected => "disconnected",
            Self::Unsupported => "unsupported",
            Self::Config => "bad configuration",
            Self::Other => "failed",
        })
    }
}
