//! The rival locks that a quick run leaves out, because their clients take long to compile.
//!
//! Each lock on a server other than Redis is built into the server or into its client library. This
//! module uses the same client libraries as Lockset. It does not use fencing tokens, even if a lock
//! provides them. The crate `redlock` needs an old version of the Redis client.

use std::hash::{DefaultHasher, Hash, Hasher};

use etcd_client::LockOptions;
use lockset_compare::{Place, Rival};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts, OptsBuilder};
use tokio::runtime::Runtime;
use tokio_postgres::NoTls;
use zookeeper_client::{Acls, CreateMode, LockPrefix};

use crate::redis_rs::{THERE, TTL, masters, runtime};

/// etcd's `Lock` and `Unlock` calls. Each contender has one etcd lease, to which its locks belong.
/// The lease is never renewed, so it is granted for 600 s, which is longer than any measurement.
pub(crate) struct LockRpc {
    runtime: Runtime,
    client: etcd_client::Client,
    lease: i64,
    place: Place,
}

impl Rival for LockRpc {
    fn open(place: &Place) -> Self {
        let (runtime, address) = (runtime(), place.url.trim_start_matches("etcd://"));
        let client = runtime.block_on(etcd_client::Client::connect([address], None)).expect(THERE);
        let lease = runtime.block_on(client.lease_client().grant(600, None)).expect(THERE).id();
        Self { runtime, client, lease, place: place.clone() }
    }
    fn another(&self) -> Self {
        Self::open(&self.place)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let options = LockOptions::new().with_lease(self.lease);
        let mut client = self.client.lock_client();
        let lock = client.lock(self.place.name.as_str(), Some(options));
        let held = self.runtime.block_on(lock).expect(THERE);
        let done = inside();
        self.runtime.block_on(client.unlock(held.key())).expect(THERE);
        done
    }
}

/// The lock of the ZooKeeper client library. A waiter lists the queue again when the node before
/// its own is deleted.
pub(crate) struct ZooKeeperClient {
    runtime: Runtime,
    client: zookeeper_client::Client,
    place: Place,
}

impl Rival for ZooKeeperClient {
    fn open(place: &Place) -> Self {
        let (runtime, hosts) = (runtime(), place.url.trim_start_matches("zk://"));
        let client = runtime.block_on(zookeeper_client::Client::connect(hosts)).expect(THERE);
        Self { runtime, client, place: place.clone() }
    }
    fn another(&self) -> Self {
        Self::open(&self.place)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let path = format!("/rivals/{}", self.place.name);
        let prefix = LockPrefix::new_curator(&path, "lock-").expect("a path");
        let parents = CreateMode::Container.with_acls(Acls::anyone_all());
        let options = zookeeper_client::LockOptions::new(Acls::anyone_all())
            .with_ancestor_options(parents)
            .expect("the parents are not sequential nodes");
        let held = self.runtime.block_on(self.client.lock(prefix, b"", options)).expect(THERE);
        let done = inside();
        self.runtime.block_on(self.client.delete(held.lock_path(), None)).expect("it is held");
        // Dropping `held` would delete the node a second time, in the background.
        std::mem::forget(held);
        done
    }
}

/// `pg_advisory_lock`.
pub(crate) struct AdvisoryLock {
    runtime: Runtime,
    client: tokio_postgres::Client,
    place: Place,
}

impl AdvisoryLock {
    fn say(&self, function: &str) {
        let mut number = DefaultHasher::new();
        self.place.name.hash(&mut number);
        let text = format!("SELECT {function}({})", number.finish().cast_signed());
        self.runtime.block_on(self.client.simple_query(&text)).expect(THERE);
    }
}

impl Rival for AdvisoryLock {
    fn open(place: &Place) -> Self {
        let runtime = runtime();
        let connected = runtime.block_on(tokio_postgres::connect(&place.url, NoTls));
        let (client, connection) = connected.expect(THERE);
        runtime.spawn(connection);
        Self { runtime, client, place: place.clone() }
    }
    fn another(&self) -> Self {
        Self::open(&self.place)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.say("pg_advisory_lock");
        let done = inside();
        self.say("pg_advisory_unlock");
        done
    }
}

/// `GET_LOCK` of MySQL and MariaDB.
pub(crate) struct GetLock {
    runtime: Runtime,
    connection: Conn,
    place: Place,
}

impl GetLock {
    fn say(&mut self, text: &str) {
        let said = self.runtime.block_on(self.connection.query_first::<u8, _>(text));
        assert_eq!(said.expect(THERE), Some(1), "the server did not grant or release the lock");
    }
}

impl Rival for GetLock {
    fn open(place: &Place) -> Self {
        let opts = Opts::from_url(&place.url).expect("a URL");
        let opts = OptsBuilder::from_opts(opts).prefer_socket(Some(false));
        let runtime = runtime();
        let connection = runtime.block_on(Conn::new(opts)).expect(THERE);
        Self { runtime, connection, place: place.clone() }
    }
    fn another(&self) -> Self {
        Self::open(&self.place)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let name = format!("bare/{}", self.place.name);
        self.say(&format!("SELECT GET_LOCK('{name}', 600)"));
        let done = inside();
        self.say(&format!("SELECT RELEASE_LOCK('{name}')"));
        done
    }
}

/// The lock of the crate `redlock`. It opens a connection for each command, and polls like
/// `rslock`.
pub(crate) struct Redlock(redlock::RedLock, Place);

impl Rival for Redlock {
    fn open(place: &Place) -> Self {
        Self(redlock::RedLock::new(masters(place)), place.clone())
    }
    fn another(&self) -> Self {
        Self::open(&self.1)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let (name, ttl) = (self.1.name.as_bytes(), TTL.as_millis() as usize);
        // `lock` gives up after some attempts, so the loop calls it until the lock is acquired.
        let lock = loop {
            if let Some(lock) = self.0.lock(name, ttl).expect(THERE) {
                break lock;
            }
        };
        let done = inside();
        self.0.unlock(&lock);
        done
    }
}
