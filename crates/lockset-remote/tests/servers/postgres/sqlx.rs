//! Runs the tests of transactions with sqlx, and tests sqlx together with tokio-postgres.

#[allow(clippy::duplicate_mod, reason = "the same tests run with another client library")]
#[path = "transactions.rs"]
mod transactions;

use std::error::Error;

use lockset_api::{Name, Optional};
use lockset_remote::transaction::{Rows, Strength, Table, TransactionLocks};
use sqlx::{PgPool, Row as _};

use super::{library as other_library, server};
use library::{READY, begin, execute, id};
use transactions::{jobs, run};

#[test]
fn clients_exclude_each_other() {
    run(async |server, one, _| {
        let mut other = other_library::connect(&server.url()).await;
        let (mut ours, mut theirs) = (begin(one).await, other_library::begin(&mut other).await);
        excludes(&mut ours, &mut theirs, "ours").await;
        excludes(&mut theirs, &mut ours, "theirs").await;
        assert_eq!(id(ours.claim(&jobs(), READY).await.unwrap()), Some(1));
        let claimed = theirs.claim(&jobs(), other_library::READY).await.unwrap();
        assert_eq!(other_library::id(claimed), Some(2));
        // Each transaction's row lock keeps the other from locking the table.
        let table = Table::new("Jobs");
        assert_eq!(
            ours.try_lock_table(&table, Strength::Exclusive).await.optional().unwrap(),
            None
        );
        assert_eq!(
            theirs.try_lock_table(&table, Strength::Exclusive).await.optional().unwrap(),
            None
        );
    });
}

async fn excludes(
    holder: &mut impl TransactionLocks,
    rival: &mut impl TransactionLocks,
    name: &str,
) {
    let name = Name::new(name).unwrap();
    holder.lock_name(&name, Strength::Shared).await.unwrap();
    assert_eq!(rival.try_lock_name(&name, Strength::Exclusive).await.optional().unwrap(), None);
    assert_eq!(rival.try_lock_name(&name, Strength::Shared).await.optional().unwrap(), Some(()));
}

#[test]
fn values_may_change_their_type_between_calls() {
    run(async |_, one, _| {
        let (mut transaction, row) =
            (begin(one).await, Rows::of(Table::new("Jobs")).matching(["id"]));
        assert_eq!(id(transaction.claim(&row, &[&1_i32]).await.unwrap()), Some(1));
        assert_eq!(id(transaction.claim(&row, &[&2_i64]).await.unwrap()), Some(2));
    });
}

#[test]
fn example_of_the_book_works_in_a_task() {
    run(async |server, one, _| {
        let mut setup = begin(one).await;
        execute(&mut setup, "CREATE TABLE jobs AS SELECT * FROM \"Jobs\"").await;
        setup.commit().await.unwrap();
        let pool = PgPool::connect(&server.url()).await.unwrap();
        tokio::spawn(async move { do_one_job(&pool).await.unwrap() }).await.unwrap();
        let ready = server.query("SELECT id FROM jobs WHERE state = 'ready'").unwrap();
        assert_eq!(ready, [["2"]]);
    });
}

async fn do_one_job(pool: &PgPool) -> Result<(), Box<dyn Error>> {
    let mut transaction = pool.begin().await?;
    // Workers share this name. A migration locks it exclusively, and so waits for them.
    transaction.lock_name(&Name::new("schema")?, Strength::Shared).await?;

    let jobs = Rows::of(Table::new("jobs")).matching(["state"]).ordered_by(["id"]);
    if let Some(job) = transaction.claim(&jobs, &[&"ready"]).await? {
        let id: i32 = job.try_get("id")?;
        let done = sqlx::query("UPDATE jobs SET state = 'done' WHERE id = $1").bind(id);
        done.execute(&mut *transaction).await?;
    }
    Ok(transaction.commit().await?)
}

/// What the tests of transactions need from sqlx.
mod library {
    use lockset_remote::sqlx::Value;
    pub(super) use lockset_remote::sqlx::limit_waits;
    pub(super) use sqlx::PgConnection as Client;
    use sqlx::postgres::PgRow;
    use sqlx::{Connection as _, Executor as _, PgTransaction, Postgres, Row as _};

    pub(super) const READY: &[&dyn Value<Postgres>] = &[&"ready"];

    pub(super) async fn connect(url: &str) -> Client {
        Client::connect(url).await.unwrap()
    }

    pub(super) async fn begin(client: &mut Client) -> PgTransaction<'_> {
        client.begin().await.unwrap()
    }

    pub(super) async fn execute(transaction: &mut PgTransaction<'_>, sql: &'static str) {
        transaction.execute(sql).await.unwrap();
    }

    pub(super) fn id(row: Option<PgRow>) -> Option<i32> {
        row.map(|row| row.get(0))
    }
}
