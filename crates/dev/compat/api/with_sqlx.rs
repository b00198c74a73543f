//! Locks in a transaction of sqlx, since 0.1.1.

use std::time::Duration;

use lockset::Name;
use lockset::remote::sqlx::{Value, limit_waits};
use lockset::remote::transaction::{Rows, Strength, Table, TransactionLocks};
use sqlx::postgres::PgArguments;
use sqlx::{Arguments, Connection, MySqlConnection, PgConnection, Postgres, Row};

use crate::Result;

const CREATE: &str = "CREATE TABLE jobs (id BIGINT PRIMARY KEY)";
const FILL: &str = "INSERT INTO jobs VALUES (1), (2)";

pub fn run() -> Result {
    let mut arguments = PgArguments::default();
    Value::<Postgres>::add_to(&7_i64, &mut arguments)?;
    assert_eq!(arguments.len(), 1);

    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(in_postgres())?;
    runtime.block_on(in_mariadb())
}

fn jobs() -> Rows {
    Rows::of(Table::new("jobs")).columns(["id"]).ordered_by(["id"])
}

async fn in_postgres() -> Result {
    let server = servers::postgres()?;
    let mut connection = PgConnection::connect(&server.url).await?;
    sqlx::query(CREATE).execute(&mut connection).await?;
    sqlx::query(FILL).execute(&mut connection).await?;
    let mut begun = connection.begin().await?;
    limit_waits(&mut begun, Duration::from_secs(9)).await?;
    assert_eq!(begun.lock_rows(&jobs(), &[]).await?.len(), 2);
    let job = begun.claim(&jobs().matching(["id"]), &[&2_i64]).await?.ok_or("a job is open")?;
    assert_eq!(job.try_get::<i64, _>("id")?, 2);
    assert!(begun.try_lock_name(&Name::new("nightly")?, Strength::Exclusive).await?.is_some());
    Ok(begun.commit().await?)
}

async fn in_mariadb() -> Result {
    let server = servers::mariadb()?;
    let mut connection = MySqlConnection::connect(&server.url).await?;
    sqlx::query(CREATE).execute(&mut connection).await?;
    sqlx::query(FILL).execute(&mut connection).await?;
    let mut begun = connection.begin().await?;
    assert_eq!(begun.lock_rows(&jobs(), &[]).await?.len(), 2);
    let job = begun.claim(&jobs().matching(["id"]), &[&2_i64]).await?.ok_or("a job is open")?;
    assert_eq!(job.try_get::<i64, _>("id")?, 2);
    Ok(begun.commit().await?)
}
