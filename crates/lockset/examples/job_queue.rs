//! Several processes share a queue of jobs in a database table. One of the processes is killed.
//!
//! Each process claims a job with SQL's `SKIP LOCKED`, which skips rows that other transactions
//! have locked. The process then does the job in the same transaction. So each job is done once,
//! even if a process dies, and no process waits for a job that another process has claimed.

#![allow(clippy::disallowed_methods, reason = "an idle worker polls, and a sleep stands for work")]
#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "the example needs Linux"))]

mod workers;

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use lockset::remote::transaction::{Rows, Table, TransactionLocks};
use tokio::runtime::Builder;
use tokio_postgres::{Client, NoTls};
use workers::Worker;

const JOBS: i64 = 60;
const WORKERS: u32 = 4;
/// How long to wait before querying the database again.
const PAUSE: Duration = Duration::from_millis(10);

#[cfg(target_os = "linux")]
pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    if let Some((url, number)) = workers::this() {
        return runtime.block_on(work(&url.to_string_lossy(), number));
    }
    let server = testbed::Postgres::start()?;
    runtime.block_on(async {
        let client = connect(&server.url()).await?;
        client
            .batch_execute(&format!(
                "CREATE TABLE jobs AS SELECT id FROM generate_series(1::bigint, {JOBS}) AS id;
                 CREATE TABLE done (job bigint, worker text)"
            ))
            .await?;
        let url = server.url();
        let start = |number| Worker::start("job_queue", Path::new(&url), number);
        let mut workers = (0..WORKERS).map(start).collect::<Result<Vec<_>, _>>()?;
        // One worker is killed, perhaps in the middle of a job. The others can then claim that job.
        while count(&client, "done").await? == 0 {
            workers.iter_mut().try_for_each(Worker::is_well)?;
            tokio::time::sleep(PAUSE).await;
        }
        workers.remove(0).kill()?;
        workers.into_iter().try_for_each(Worker::join)?;
        assert_eq!(count(&client, "jobs").await?, 0, "a job was left");
        assert_eq!(count(&client, "done").await?, JOBS, "a job was done twice, or never");
        println!(
            "{JOBS} jobs were done once each, by {WORKERS} processes, of which one was killed"
        );
        Ok(())
    })
}

/// Works until there are no jobs left.
async fn work(url: &str, number: u32) -> Result<(), Box<dyn Error>> {
    let worker = number.to_string();
    let mut client = connect(url).await?;
    let jobs = Rows::of(Table::new("jobs")).columns(["id"]).ordered_by(["id"]);
    while count(&client, "jobs").await? > 0 {
        let mut transaction = client.transaction().await?;
        let Some(job) = transaction.claim(&jobs, &[]).await? else {
            // Other workers have claimed all remaining jobs, or have just finished them. If a
            // worker dies, its job is free again.
            drop(transaction);
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let id: i64 = job.try_get("id")?;
        // A real worker would do the job here, and would use this transaction to change the
        // database.
        transaction.execute("INSERT INTO done VALUES ($1, $2)", &[&id, &worker]).await?;
        transaction.execute("DELETE FROM jobs WHERE id = $1", &[&id]).await?;
        transaction.commit().await?;
    }
    Ok(())
}

async fn connect(url: &str) -> Result<Client, Box<dyn Error>> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn count(client: &Client, table: &str) -> Result<i64, Box<dyn Error>> {
    let row = client.query_one(&format!("SELECT count(*) FROM {table}"), &[]).await?;
    Ok(row.try_get(0)?)
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this example starts a real server, which needs Linux")
}
