//! Resources that refuse a stale fence.
//!
//! A fence (fencing token) is a number that rises with each grant of a lock. The holder sends it
//! along with every read and write. A holder that has lost its lock without noticing may still
//! write, but its fence is lower than that of the next holder. So a lock that can be lost is safe
//! only with a resource that refuses such writes.
//!
//! A [`FencedTable`] makes the SQL statements that read and write a row; you send them with any
//! client. A `FencedHash` keeps a value in Redis. For a file there is `FencedFile` in the crate
//! `lockset-file`, and for a value in memory there is [`lockset_api::Fenced`].
//!
//! All four types follow the same rule: *keep the highest fence beside the data. In one atomic
//! step, check the fence of a read or a write, and store that fence with the data.* The holder of
//! the newest fence may write as often as it likes. A refusal is an [`Error`] of the kind
//! [`Lost`](lockset_api::ErrorKind::Lost), whose source is the [`StaleFence`]. Only
//! `lockset_api::Fenced` returns the `StaleFence` itself.
//!
//! # What a fence cannot do
//!
//! - It does not undo writes. An earlier holder's late write is accepted if no later holder has
//!   read or written yet. A fence puts writes in order, but does not make them a transaction.
//! - It works only if *every* write carries a fence. And it protects only the resource that stores
//!   the fence. A write to two resources is checked twice, and may be accepted by only one of them.
//! - It does not order two messages of the same holder, because both have the same fence.
//! - If a row, key or file is deleted, its fence is lost. After that, the resource accepts any
//!   fence.

#[cfg(feature = "redis")]
mod hash;

use lockset_api::{Error, ErrorKind, Fence, StaleFence};

#[cfg(feature = "redis")]
pub use hash::FencedHash;

/// A table whose rows each keep the highest fence that they have seen, and refuse a lower one.
///
/// This type builds the text of the SQL statements; you send them with your own client. The check
/// is part of the statement that writes, so no other write can come in between.
///
/// ```
/// use lockset::remote::fenced::{Dialect, FencedTable};
/// use lockset::Fence;
///
/// # let db = rusqlite::Connection::open_in_memory()?;
/// # db.execute_batch("CREATE TABLE account (id INTEGER PRIMARY KEY, cents INTEGER);
/// #     INSERT INTO account VALUES (7, 100)")?;
/// let account = FencedTable::new(Dialect::Sqlite, "account", &["id"])?;
/// db.execute_batch(&account.add_column())?;
///
/// let write = account.update(&["cents"])?;
/// assert!(write.starts_with(r#"UPDATE "account" SET "cents" = ?, "fence" = ? WHERE"#));
/// assert!(write.ends_with(r#""account"."id" = ? AND "account"."fence" <= ?"#));
///
/// let newer = FencedTable::number(Fence::new(34))?;
/// let read = account.read(&["cents"])?;
/// let cents: i64 = db.query_one(&read, (newer, 7, newer), |row| row.get(0))?;
/// // The previous holder was paused, and writes too late.
/// let older = FencedTable::number(Fence::new(33))?;
/// assert_eq!(db.execute(&write, (0, older, 7, older))?, 0);
///
/// let newest = db.query_row(&account.newest(), [7], |row| row.get(0))?;
/// let refused = account.refusal(Fence::new(33), Some(newest));
/// assert_eq!(refused.kind(), lockset::ErrorKind::Lost);
///
/// assert_eq!(db.execute(&write, (cents + 5, newer, 7, newer))?, 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # What it relies on
///
/// - **The column** holds 64-bit integers and never NULL, because a comparison with NULL is never
///   true. [`add_column`](Self::add_column) creates such a column.
/// - **The row stays.** A deleted row has lost its fence, and a late [`upsert`](Self::upsert) would
///   create it again. Mark the row as deleted instead.
/// - **Several rows** that belong together can share the fence of one of them. In one transaction,
///   update that row first, and roll back if no row was changed. The row stays locked until the
///   commit, so no newer holder can write in between.
/// - **The client counts the rows that matched.** By default, MySQL counts only those whose values
///   changed, so it returns 0 if the same values are written again. To prevent that, the client has
///   to set `CLIENT_FOUND_ROWS`.
///
/// The tests run all statements on SQLite and PostgreSQL, and all statements except
/// [`read`](Self::read) and [`upsert`](Self::upsert) on MariaDB.
///
/// The isolation level does not matter. SQLite has one writer at a time. PostgreSQL and MySQL wait
/// for another writer's commit, and then read the row again or abort.
#[derive(Clone, Debug)]
pub struct FencedTable {
    dialect: Dialect,
    /// The schema's name. All names in this struct are stored with their quotes.
    schema: Option<String>,
    table: String,
    keys: Vec<String>,
    fence: String,
}

impl FencedTable {
    /// Creates statements for the table of this name, whose rows are identified by the columns
    /// `key`. The column for the fence is called `fence`.
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) if `key` is empty, or if a name is empty or contains a control
    /// character. Any other name is quoted.
    pub fn new(dialect: Dialect, table: &str, key: &[&str]) -> Result<Self, Error> {
        if key.is_empty() {
            return Err(config("a fenced table needs at least one key column"));
        }
        let table = dialect.quoted(table)?;
        let keys = key.iter().map(|column| dialect.quoted(column)).collect::<Result<_, _>>()?;
        Ok(Self { dialect, schema: None, table, keys, fence: dialect.quoted("fence")? })
    }

    /// Sets the table's schema, or its database in MySQL.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new), for the name.
    pub fn in_schema(mut self, schema: &str) -> Result<Self, Error> {
        self.schema = Some(self.dialect.quoted(schema)?);
        Ok(self)
    }

    /// Sets the name of the column for the fence.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new), for the name.
    pub fn with_fence_column(mut self, column: &str) -> Result<Self, Error> {
        self.fence = self.dialect.quoted(column)?;
        Ok(self)
    }

    /// Returns the statement that adds the column for the fence. Run that statement once.
    #[must_use]
    pub fn add_column(&self) -> String {
        format!("ALTER TABLE {} ADD COLUMN {} BIGINT NOT NULL DEFAULT 0", self.path(), self.fence)
    }

    /// Returns the statement that stores the fence and returns these columns, unless the row has a
    /// newer fence. Once that is committed, no earlier holder can change the row.
    ///
    /// Parameters: the fence, the key, and the fence again. If the statement returns no row,
    /// [`refusal`](Self::refusal) gives the reason. In SQLite, fetch all rows, as rusqlite's
    /// `query_one` does: its `query_row` stops at the first row, and misses a failed commit.
    ///
    /// **A missing row stores no fence**, so an earlier holder could still insert it. If the row
    /// may be missing, first create it with an [`upsert`](Self::upsert) of no columns.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new), for the columns' names; also if there are none.
    /// [`Unsupported`](ErrorKind::Unsupported) in MySQL, whose `UPDATE` returns no rows: use
    /// [`read_after_update`](Self::read_after_update).
    pub fn read(&self, columns: &[&str]) -> Result<String, Error> {
        if self.dialect == Dialect::MySql {
            let why =
                "MySQL has no UPDATE … RETURNING: run `update(&[])`, then `read_after_update`";
            return Err(Error::new(ErrorKind::Unsupported, why));
        }
        Ok(format!("{} RETURNING {}", self.update(&[])?, self.selected(columns)?))
    }

    /// Returns the query for these columns, which finds the row only if it has exactly the holder's
    /// fence. This is the second half of a holder's read in MySQL. The first half is an
    /// [`update`](Self::update) of no columns, which stores the fence.
    ///
    /// Parameters: the key, and the fence. If the query returns no row, [`refusal`](Self::refusal)
    /// gives the reason. The two statements need no transaction, and the count of updated rows does
    /// not matter. As with [`read`](Self::read), a missing row stores no fence.
    ///
    /// ```
    /// use lockset::remote::fenced::{Dialect, FencedTable};
    ///
    /// let account = FencedTable::new(Dialect::MySql, "account", &["id"])?;
    /// let store = account.update(&[])?; // Send it with (fence, id, fence).
    /// let read = account.read_after_update(&["cents"])?; // Then send this with (id, fence).
    /// assert!(read.contains("`account`.`id` = ? AND `account`.`fence` = ?"));
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new), for the columns' names; also if there are none.
    pub fn read_after_update(&self, columns: &[&str]) -> Result<String, Error> {
        let mut next = 0;
        let columns = self.selected(columns)?;
        let path = self.path();
        let key = self.key_is(&mut next);
        let fence = self.of_row(&self.fence);
        let own = self.dialect.parameter(&mut next);
        // In a transaction of MySQL, a plain query may see an older snapshot than the update did.
        let latest = if self.dialect == Dialect::MySql { " FOR UPDATE" } else { "" };
        Ok(format!("SELECT {columns} FROM {path} WHERE {key} AND {fence} = {own}{latest}"))
    }

    /// Returns the statement that writes these columns, unless the row has a newer fence.
    ///
    /// Parameters: the values of `columns` in their order, the fence, the key, and the fence again.
    /// If the statement changes no row, [`refusal`](Self::refusal) gives the reason. If `columns`
    /// is empty, the statement only raises the row's fence. If a transaction writes with several
    /// statements, begin the transaction with a statement that only raises the fence.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new), for the columns' names; also if they include the key or the fence.
    pub fn update(&self, columns: &[&str]) -> Result<String, Error> {
        let mut next = 0;
        let mut columns = self.columns(columns)?;
        columns.push(self.fence.clone());
        let mut set = |column: &String| format!("{column} = {}", self.dialect.parameter(&mut next));
        let sets: Vec<_> = columns.iter().map(&mut set).collect();
        let key = self.key_is(&mut next);
        let path = self.path();
        let sets = sets.join(", ");
        let fence = self.of_row(&self.fence);
        let newest = self.dialect.parameter(&mut next);
        Ok(format!("UPDATE {path} SET {sets} WHERE {key} AND {fence} <= {newest}"))
    }

    /// Returns the statement that writes these columns, or inserts the row if there is none. If the
    /// row has a newer fence, the statement changes nothing. A constraint or an index has to ensure
    /// that the key is unique.
    ///
    /// Parameters: the values of `columns` in their order, the fence, and the key.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update); [`Unsupported`](ErrorKind::Unsupported) in MySQL, which has no
    /// conditional upsert. In MySQL, first use `INSERT IGNORE` to create the row with fence 0, and
    /// then update the row.
    pub fn upsert(&self, columns: &[&str]) -> Result<String, Error> {
        if self.dialect == Dialect::MySql {
            let why = "MySQL has no conditional upsert: INSERT IGNORE with fence 0, then update";
            return Err(Error::new(ErrorKind::Unsupported, why));
        }
        let mut written = self.columns(columns)?;
        written.push(self.fence.clone());
        let set = |column: &String| format!("{column} = excluded.{column}");
        let sets = written.iter().map(set).collect::<Vec<_>>().join(", ");
        let key = self.keys.join(", ");
        written.extend(self.keys.iter().cloned());
        let mut next = 0;
        let values = written.iter().map(|_| self.dialect.parameter(&mut next));
        let values = values.collect::<Vec<_>>().join(", ");
        let path = self.path();
        let all = written.join(", ");
        let kept = self.of_row(&self.fence);
        let fence = &self.fence;
        Ok(format!(
            "INSERT INTO {path} ({all}) VALUES ({values}) ON CONFLICT ({key}) \
             DO UPDATE SET {sets} WHERE {kept} <= excluded.{fence}"
        ))
    }

    /// Returns the query for a row's fence; its parameters are the key. Use the result only for
    /// messages: the fence may change before your next write.
    #[must_use]
    pub fn newest(&self) -> String {
        let fence = self.of_row(&self.fence);
        let path = self.path();
        let key = self.key_is(&mut 0);
        format!("SELECT {fence} FROM {path} WHERE {key}")
    }

    /// Returns the error for a read or a write that found no row. `newest` is the row's fence,
    /// which the query [`newest`](Self::newest) reads afterwards, or `None` if there is no row.
    ///
    /// If the row has a newer fence, the error is of kind [`Lost`](ErrorKind::Lost), with the
    /// [`StaleFence`] as its source. Otherwise it is of kind [`Other`](ErrorKind::Other), and
    /// explains why no row was found: for example, there is no such row.
    #[must_use]
    pub fn refusal(&self, fence: Fence, newest: Option<i64>) -> Error {
        let why = match newest.map(|newest| u64::try_from(newest).unwrap_or(0)) {
            Some(newest) if newest > fence.value() => {
                return StaleFence::new(fence, Fence::new(newest)).into();
            }
            None => "there is no such row",
            Some(_) => {
                "the row does not have a newer fence, so it was inserted after the statement, or \
                 the client counts only rows whose values changed, or no update came before \
                 `read_after_update`"
            }
        };
        Error::new(ErrorKind::Other, format!("nothing was written to {}: {why}", self.path()))
    }

    /// Converts a fence to a signed 64-bit integer, as databases store it.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) if the fence is greater than `i64::MAX`. No server
    /// that this crate supports grants such fences.
    pub fn number(fence: Fence) -> Result<i64, Error> {
        i64::try_from(fence.value()).map_err(|error| {
            let why = format!("a database cannot keep the fence {fence}");
            Error::new(ErrorKind::Unsupported, why).with_source(error)
        })
    }

    fn columns(&self, columns: &[&str]) -> Result<Vec<String>, Error> {
        let taken = |quoted: &String| {
            let mut taken = self.keys.iter().chain([&self.fence]);
            taken.any(|column| column.eq_ignore_ascii_case(quoted))
        };
        let quoted = columns.iter().map(|column| {
            let quoted = self.dialect.quoted(column)?;
            if taken(&quoted) {
                return Err(config("the columns to write include the key or the fence"));
            }
            Ok(quoted)
        });
        quoted.collect()
    }

    /// Returns the list of columns that a read returns.
    fn selected(&self, columns: &[&str]) -> Result<String, Error> {
        if columns.is_empty() {
            return Err(config("a read needs at least one column"));
        }
        let qualified = columns.iter().map(|column| Ok(self.of_row(&self.dialect.quoted(column)?)));
        Ok(qualified.collect::<Result<Vec<_>, Error>>()?.join(", "))
    }

    fn path(&self) -> String {
        let Self { schema, table, .. } = self;
        schema.as_ref().map_or_else(|| table.clone(), |schema| format!("{schema}.{table}"))
    }

    /// Qualifies a column's name with the table's name. Otherwise, SQLite would read an unknown
    /// quoted name as a string.
    fn of_row(&self, column: &str) -> String {
        format!("{}.{column}", self.table)
    }

    fn key_is(&self, next: &mut usize) -> String {
        let is =
            |column: &String| format!("{} = {}", self.of_row(column), self.dialect.parameter(next));
        self.keys.iter().map(is).collect::<Vec<_>>().join(" AND ")
    }
}

/// An SQL dialect: how names are quoted, and how parameters are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// `"name"` and `?`.
    Sqlite,
    /// `"name"` and `$1`, `$2`, …
    Postgres,
    /// `` `name` `` and `?`.
    MySql,
}

impl Dialect {
    /// Quotes a name, so that it is always read as a name.
    fn quoted(self, name: &str) -> Result<String, Error> {
        if name.is_empty() || name.contains(char::is_control) {
            return Err(config(&format!("{name:?} cannot be the name of a table or a column")));
        }
        let quote = match self {
            Self::Sqlite | Self::Postgres => '"',
            Self::MySql => '`',
        };
        let doubled = name.replace(quote, &format!("{quote}{quote}"));
        Ok(format!("{quote}{doubled}{quote}"))
    }

    /// Returns the placeholder for the next parameter. `next` counts the parameters.
    fn parameter(self, next: &mut usize) -> String {
        *next += 1;
        match self {
            Self::Sqlite | Self::MySql => "?".into(),
            Self::Postgres => format!("${next}"),
        }
    }
}

fn config(why: &str) -> Error {
    Error::new(ErrorKind::Config, why)
}
