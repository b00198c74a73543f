//! Checks on each kind of server that a percent-encoded name in a URL is the decoded name.

use std::time::Duration;

use lockset::{Deadline, Error, Optional, open, open_server};

/// Outlasts the stalls of a busy machine.
const TTL: Duration = Duration::from_secs(30);

fn check(server: &str) -> Result<(), Error> {
    let by_url = open(&format!("{server}#order%2317"))?.into_lease_lock()?.with_ttl(TTL)?;
    let lease = by_url.lock_until(Deadline::after(2 * TTL)).optional()?.expect("the lock is free");

    let locks = open_server(server)?;
    assert!(
        locks.mutex("order#17")?.try_lock().optional()?.is_none(),
        "{server}: it is another lock"
    );
    assert!(
        locks.mutex("order%2317")?.try_lock().optional()?.is_some(),
        "{server}: it holds two names"
    );
    lease.release()
}

#[test]
fn in_sqlite() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    check(&format!("sqlite:{}", dir.path().join("locks.db").display()))
}

#[test]
fn in_redis() -> Result<(), Error> {
    let server = testbed::Redis::start().unwrap();
    check(&server.url())?;
    check(&format!("{}?keys=plain", server.url()))
}

#[test]
fn in_a_redis_cluster() -> Result<(), Error> {
    let cluster = testbed::RedisCluster::start().unwrap();
    check(&cluster.urls()[0].replace("redis:", "redis+cluster:"))
}

#[test]
fn in_a_quorum() -> Result<(), Error> {
    let servers = [(); 3].map(|()| testbed::Redis::start().unwrap());
    check(&format!("redlock:{}", servers.each_ref().map(testbed::Redis::url).join(",")))
}

#[test]
fn in_postgres() -> Result<(), Error> {
    let server = testbed::Postgres::start().unwrap();
    check(&server.url())?;
    check(&format!("{}?leases=rows", server.url()))
}

#[test]
fn in_mariadb() -> Result<(), Error> {
    let server = testbed::MariaDb::start().unwrap();
    check(&server.url())
}

#[test]
fn in_etcd() -> Result<(), Error> {
    let server = testbed::Etcd::start().unwrap();
    check(&server.url())
}

#[test]
fn in_zookeeper() -> Result<(), Error> {
    let server = testbed::ZooKeeper::start().unwrap();
    check(&server.url())
}
