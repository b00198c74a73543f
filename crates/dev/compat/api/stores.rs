//! Every kind of server: its own features, used together with its usual client.

use std::time::Duration;

use lockset::remote::etcd::{Etcd, etcd_client, while_held};
use lockset::remote::fenced::{Dialect as FencedDialect, FencedHash, FencedTable};
use lockset::remote::mysql::Mysql;
use lockset::remote::postgres::{self, Postgres, limit_waits};
use lockset::remote::redis::Redis;
use lockset::remote::transaction::{
    Contention, Dialect, Error, ErrorKind, Rows, Strength, Table, TransactionLocks,
};
use lockset::remote::zookeeper::ZooKeeper;
use lockset::{AsyncLock, Fence, Lease, Locks, Name, Released};
use mysql_async::prelude::Queryable;

use crate::Result;
use crate::api::{exclusive, leases, shared};
use crate::remote::all_verbs;

pub fn run() -> Result {
    certificates()?;
    in_redis()?;
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(in_postgres())?;
    runtime.block_on(in_mariadb())?;
    runtime.block_on(in_etcd())?;
    let server = servers::zookeeper()?;
    let store = ZooKeeper::new(&server.url)?;
    // This compiles only if the store is `UnwindSafe`.
    all_verbs(&std::panic::catch_unwind(|| Locks::new(store)).expect("nothing panics"))
}

/// Certificates are refused where the URL does not ask for TLS.
fn certificates() -> Result {
    let config = Some(lockset::ErrorKind::Config);
    let kind = |error: Option<lockset::Error>| error.map(|error| error.kind());
    let redis = || Redis::new("redis://127.0.0.1:1");
    assert_eq!(kind(redis()?.with_root_certificates(b"").err()), config);
    let mysql = Mysql::new("mysql://127.0.0.1:1/db")?;
    assert_eq!(kind(mysql.with_root_certificates(b"").err()), config);
    let postgres = Postgres::new("postgres://127.0.0.1:1/db")?;
    assert_eq!(kind(postgres.with_root_certificates(b"").err()), config);
    let etcd = || Etcd::new("etcd://127.0.0.1:1");
    assert_eq!(kind(etcd()?.with_root_certificates(b"").err()), config);
    assert_eq!(kind(etcd()?.with_client_certificate(b"", b"").err()), config);
    #[cfg(feature = "zookeeper-tls")]
    let zookeeper = ZooKeeper::new("zk://127.0.0.1:1")?;
    #[cfg(feature = "zookeeper-tls")]
    assert_eq!(kind(zookeeper.with_root_certificates(b"").err()), config);
    Redis::cluster(&["redis://127.0.0.1:1", "redis://127.0.0.1:2"])?;
    Redis::sentinel(&["redis://127.0.0.1:1"], "redis://user:word@primary/2")?;
    Ok(())
}

/// A user's table that checks fences, written by the user's own client.
async fn fenced(client: &tokio_postgres::Client) -> Result {
    client
        .batch_execute(
            "CREATE SCHEMA bank; CREATE TABLE bank.account (id BIGINT PRIMARY KEY, cents BIGINT)",
        )
        .await?;
    let account = FencedTable::new(FencedDialect::Postgres, "account", &["id"])?;
    let account = account.in_schema("bank")?.with_fence_column("written_by")?;
    client.execute(&account.add_column(), &[]).await?;
    let (upsert, update) = (account.upsert(&["cents"])?, account.update(&["cents"])?);
    let [older, newer] = [33, 34].map(Fence::new).map(FencedTable::number);
    let (older, newer, id, cents) = (older?, newer?, 7_i64, 105_i64);
    assert_eq!(client.execute(&upsert, &[&cents, &newer, &id]).await?, 1);
    assert_eq!(client.execute(&upsert, &[&0_i64, &older, &id]).await?, 0, "it is stale");
    assert_eq!(client.execute(&update, &[&0_i64, &older, &id, &older]).await?, 0, "it is stale");
    let newest: i64 = client.query_one(&account.newest(), &[&id]).await?.get(0);
    let refused = account.refusal(Fence::new(33), Some(newest));
    assert_eq!(refused.kind(), lockset::ErrorKind::Lost);
    for dialect in [FencedDialect::Sqlite, FencedDialect::MySql] {
        FencedTable::new(dialect, "account", &["id"])?.update(&["cents"])?;
    }
    Ok(())
}

fn in_redis() -> Result {
    let server = servers::redis()?;
    all_verbs(&Locks::new(Redis::new(&server.url)?))?;
    let client = redis::Client::open(&*server.url)?;
    let report = FencedHash::new("report").kept_for(Duration::from_secs(60 * 60));
    assert_eq!(report.key(), "report");
    let mut connection = client.get_connection()?;
    report.set(&mut connection, Fence::new(34), "by the newer holder")?;
    assert!(report.clear(&mut connection, Fence::new(33)).is_err());
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut connection = client.get_multiplexed_async_connection().await?;
        report.set_async(&mut connection, Fence::new(35), "by the next").await?;
        report.clear_async(&mut connection, Fence::new(35)).await?;
        Ok(())
    })
}

/// Takes locks in a user's transaction, with any client. `none` is an empty list of values.
async fn transaction<T: TransactionLocks>(
    transaction: &mut T,
    jobs: &Rows,
    none: &[T::Value<'_>],
) -> std::result::Result<(), Error> {
    assert_eq!(transaction.lock_rows(jobs, none).await?.len(), 2);
    assert!(transaction.claim(jobs, none).await?.is_some());
    Ok(())
}

fn jobs() -> Rows {
    let jobs = Rows::of(Table::new("jobs")).columns(["id"]).ordered_by(["id"]).limit(9);
    assert_eq!((jobs.contention(), jobs.values()), (Contention::Wait, 0));
    jobs
}

async fn in_postgres() -> Result {
    let server = servers::postgres()?;
    tokio::task::block_in_place(|| {
        let locks = Locks::new(Postgres::new(&server.url)?);
        leases(&locks.lock("nightly")?)?;
        leases(&Locks::new(Postgres::new(&server.url)?.with_connection_limit(8)).lock("nightly")?)?;
        shared(&locks.rw_lock("catalogue")?)
    })?;
    // Other programs may take the same advisory lock by this number.
    assert_eq!(postgres::key(&Name::new("billing/nightly")?), 3_769_427_055_700_847_408);

    let (mut client, connection) =
        tokio_postgres::connect(&server.url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    client.batch_execute("CREATE TABLE jobs AS SELECT generate_series(1::bigint, 2) AS id").await?;
    let mut begun = client.transaction().await?;
    limit_waits(&mut begun, Duration::from_secs(9)).await?;
    transaction(&mut begun, &jobs(), &[]).await?;
    let (name, table) = (Name::new("nightly")?, Table::in_schema("public", "jobs"));
    begun.lock_name(&name, Strength::Exclusive).await?;
    assert!(begun.try_lock_name(&name, Strength::Shared).await?.is_some());
    begun.lock_table(&table, Strength::Shared).await?;
    assert!(begun.try_lock_table(&table, Strength::Exclusive).await?.is_some());
    let one = jobs().matching(["id"]).shared().when_locked(Contention::Refuse);
    assert_eq!(begun.lock_rows(&one, &[&1_i64]).await?.len(), 1);
    let wrong: Error = begun.lock_rows(&one, &[]).await.expect_err("it wants a value");
    assert!(wrong.kind() == ErrorKind::Config && !wrong.is_transient());
    let statement = one.when_locked(Contention::Skip).statement(Dialect::Postgres)?;
    assert_eq!(begun.query(&statement, &[&1_i64]).await?.len(), 1);
    assert_eq!(table.quoted(Dialect::MySql)?, "`public`.`jobs`");
    begun.commit().await?;
    fenced(&client).await?;

    let transient = Error::new(ErrorKind::Deadlock, "two waited").with_source("the server");
    assert!(transient.is_transient());
    let _ = [
        ErrorKind::NotAvailable,
        ErrorKind::Serialization,
        ErrorKind::Disconnected,
        ErrorKind::Unsupported,
        ErrorKind::Other,
    ];
    Ok(())
}

async fn in_mariadb() -> Result {
    let server = servers::mariadb()?;
    tokio::task::block_in_place(|| {
        exclusive(&Locks::new(Mysql::new(&server.url)?.with_connection_limit(8)).lock("nightly")?)?;
        exclusive(&Locks::new(Mysql::new(&server.url)?).lock("nightly")?)
    })?;
    let mut conn = mysql_async::Conn::new(mysql_async::Opts::from_url(&server.url)?).await?;
    conn.query_drop("CREATE TABLE jobs (id BIGINT PRIMARY KEY)").await?;
    conn.query_drop("INSERT INTO jobs VALUES (1), (2)").await?;
    let mut begun = conn.start_transaction(mysql_async::TxOpts::default()).await?;
    transaction(&mut begun, &jobs(), &[]).await?;
    begun.commit().await?;
    Ok(())
}

async fn in_etcd() -> Result {
    let server = servers::etcd()?;
    let locks = Locks::new(Etcd::new(&server.url)?);
    tokio::task::block_in_place(|| all_verbs(&locks))?;
    let lease = locks.lock("billing")?.lock_async().await?;
    let mut data = etcd_client::Client::connect([&server.address], None).await?;
    let put = etcd_client::TxnOp::put("total", "7", None);
    let write = etcd_client::Txn::new().when([while_held(&lease)]).and_then([put]);
    assert!(data.txn(write.clone()).await?.succeeded());
    assert!(lease.fence() > Fence::new(0));
    assert_eq!(lease.release_async().await?, Released::InTime);
    assert!(!data.txn(write).await?.succeeded());
    Ok(())
}
