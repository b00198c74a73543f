//! `lockset`: what it re-exports, and every form of URL.

use lockset::{
    AcquireError, Checked, DynLock, ErrorKind, FileGuard, FileLock, Lock, Locks, Mutex, MutexGuard,
    Opened, Permit, RemoteLease, RemoteLock, RemoteRwLock, RemoteSemaphore, Renewal, Semaphore,
    checked, file, mutex, open, open_server, remote, semaphore,
};

use crate::Result;
use crate::api::{exclusive, leases};

/// URLs of servers. The servers need not run, because opening a URL does not contact them.
const SERVERS: [&str; 24] = [
    "redis://127.0.0.1",
    "redis://127.0.0.1:1/2",
    "redis://user:word@127.0.0.1:1",
    "rediss://127.0.0.1:1",
    "redis+cluster://127.0.0.1:1,127.0.0.1:2",
    "rediss+cluster://user:word@127.0.0.1:1,127.0.0.1:2",
    "redis+sentinel://127.0.0.1:1,127.0.0.1:2/primary",
    "rediss+sentinel://user:word@127.0.0.1:1/primary/2",
    "postgres://user:word@127.0.0.1:1/database",
    "postgresql://127.0.0.1:1/database?sslmode=disable",
    "postgres://127.0.0.1:1/database?sslmode=prefer",
    "postgres://127.0.0.1:1/database?sslmode=require&channel_binding=require",
    "postgres://127.0.0.1:1/database?sslmode=verify-full",
    "mysql://user:word@127.0.0.1:1/database",
    "mariadb://127.0.0.1:1/database",
    "mysql://127.0.0.1:1/database?require_ssl=true",
    "etcd://127.0.0.1:1,127.0.0.1:2",
    "etcd://user:w%40rd@127.0.0.1:1",
    "etcds://127.0.0.1:1",
    "zk://127.0.0.1:1,127.0.0.1:2/chroot",
    "zk://user:word@127.0.0.1:1",
    "zks://127.0.0.1:1",
    "redlock:redis://127.0.0.1:1,redis://127.0.0.1:2,redis://127.0.0.1:3",
    "redlock:etcd://127.0.0.1:1,etcd://127.0.0.1:2,etcd://127.0.0.1:3",
];

pub fn run() -> Result {
    for server in SERVERS {
        if server.starts_with("zks:") && !cfg!(feature = "zookeeper-tls") {
            continue;
        }
        let told = |error: lockset::Error| format!("{server}: {error}");
        let lock = open_server(server).and_then(|locks| locks.lock("nightly")).map_err(told)?;
        assert_eq!(lock.name().as_str(), "nightly");
        let opened = open(&format!("{server}#billing/nightly")).map_err(told)?;
        let lock: RemoteLock = opened.into_lease_lock()?;
        assert_eq!(lock.name().as_str(), "billing/nightly");
    }
    let dir = tempfile::tempdir()?;
    let path = dir.path().display();
    let lock: Box<dyn DynLock> = open(&format!("file:{path}/ledger.lock"))?.into_lock();
    exclusive(&lock)?;
    exclusive(&open(&format!("sqlite:{path}/locks.db#nightly"))?.into_lock())?;
    leases(&open(&format!("sqlite:{path}/locks.db#nightly"))?.into_lease_lock()?)?;
    let disks = ["a", "b", "c"].map(|disk| format!("sqlite:{path}/{disk}")).join(",");
    leases(&open(&format!("redlock:{disks}#nightly"))?.into_lease_lock()?)?;

    let Opened::File(file) = open(&format!("file:{path}/ledger.lock"))? else {
        panic!("a file lock was not opened as one")
    };
    assert!(matches!(open(&format!("sqlite:{path}/locks.db#x"))?, Opened::Lease(_)));
    let no_lease = Opened::File(file).into_lease_lock().expect_err("it has no fence");
    assert_eq!(no_lease.kind(), ErrorKind::Unsupported);
    for (url, kind) in [
        ("ftp://127.0.0.1/lock", ErrorKind::Config),
        ("redis://127.0.0.1:1", ErrorKind::Config),
        ("redis://127.0.0.1:1#}x", ErrorKind::InvalidName),
        ("redlock:redis://127.0.0.1:1,redis://127.0.0.1:2#x", ErrorKind::Config),
    ] {
        assert_eq!(open(url).expect_err(url).kind(), kind, "{url}");
    }
    same();
    Ok(())
}

/// The short names are the same types as the long ones.
fn same() {
    let _: fn(file::FileLock) -> FileLock = |same| same;
    let _: fn(file::FileGuard) -> FileGuard = |same| same;
    let _: fn(mutex::Mutex<u8>) -> Mutex<u8> = |same| same;
    let _: for<'a> fn(mutex::MutexGuard<'a, u8>) -> MutexGuard<'a, u8> = |same| same;
    let _: fn(semaphore::Semaphore) -> Semaphore = |same| same;
    let _: for<'a> fn(semaphore::Permit<&'a Semaphore>) -> Permit<&'a Semaphore> = |same| same;
    let _: fn(semaphore::AcquireError) -> AcquireError = |same| same;
    let _: fn(remote::Locks) -> Locks = |same| same;
    let _: fn(remote::RemoteLease) -> RemoteLease = |same| same;
    let _: fn(remote::RemoteRwLock) -> RemoteRwLock = |same| same;
    let _: fn(remote::RemoteSemaphore) -> RemoteSemaphore = |same| same;
    let _: fn(remote::Renewal) -> Renewal = |same| same;
    let _: fn(checked::Checked<Mutex<u8>>) -> Checked<Mutex<u8>> = |same| same;
    // The traits are re-exported, too.
    assert!(Lock::try_lock(&Mutex::new(())).is_ok());
}
