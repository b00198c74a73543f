//! Locks in a transaction of sqlx 0.9, for PostgreSQL (feature `sqlx-postgres`) and for MySQL or
//! MariaDB (feature `sqlx-mysql`).
//!
//! [`sqlx::Transaction`] implements [`TransactionLocks`](crate::transaction::TransactionLocks). It
//! takes the same locks as a transaction of `tokio-postgres` or `mysql_async`, and reports the same
//! kinds of errors. So programs that use different clients exclude each other. In PostgreSQL, the
//! lock of a name also excludes the leases of that name, except with `leases=rows`. MySQL can lock
//! only rows in a transaction.
//!
//! ```
//! # #[cfg(feature = "sqlx-postgres")]
//! # mod example {
//! use lockset::remote::transaction::{Rows, Table, TransactionLocks};
//! use sqlx::{PgPool, Row};
//!
//! async fn do_one_job(pool: &PgPool) -> Result<(), Box<dyn std::error::Error>> {
//!     let jobs = Rows::of(Table::new("jobs")).matching(["state"]).ordered_by(["id"]);
//!     let mut transaction = pool.begin().await?;
//!     if let Some(job) = transaction.claim(&jobs, &[&"ready"]).await? {
//!         let id: i64 = job.try_get("id")?;
//!         let done = sqlx::query("UPDATE jobs SET state = 'done' WHERE id = $1").bind(id);
//!         done.execute(&mut *transaction).await?;
//!     }
//!     Ok(transaction.commit().await?)
//! }
//! # }
//! ```
//!
//! End the transaction with `commit` or `rollback`. If it is dropped instead, sqlx only queues the
//! rollback, and the locks stay taken until the connection is used again, returned to its pool, or
//! closed.
//!
//! The features enable sqlx's driver and its support for tokio. Enable TLS, macros and further
//! types in your own dependency on sqlx.

#[cfg(feature = "sqlx-mysql")]
mod mysql;
#[cfg(feature = "sqlx-postgres")]
mod postgres;

use sqlx::error::BoxDynError;
use sqlx::{Arguments, Database, Encode, Type};

#[cfg(feature = "sqlx-postgres")]
pub use postgres::limit_waits;

/// A value that a column is compared with: anything that sqlx can bind to a query.
///
/// With this trait, values of different types fit into one slice, such as `&[&"ready", &7_i64]`.
pub trait Value<DB: Database>: Sync {
    /// Appends the value to the arguments of a statement.
    ///
    /// # Errors
    ///
    /// If sqlx cannot encode the value.
    fn add_to(&self, arguments: &mut DB::Arguments) -> Result<(), BoxDynError>;
}

impl<DB: Database, T: for<'q> Encode<'q, DB> + Type<DB> + Sync> Value<DB> for T {
    fn add_to(&self, arguments: &mut DB::Arguments) -> Result<(), BoxDynError> {
        arguments.add(self)
    }
}

fn arguments<DB: Database>(values: &[&dyn Value<DB>]) -> sqlx::Result<DB::Arguments> {
    let mut arguments = DB::Arguments::default();
    for value in values {
        value.add_to(&mut arguments).map_err(sqlx::Error::Encode)?;
    }
    Ok(arguments)
}
