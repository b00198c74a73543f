//! Tests what this crate adds to the crates that it re-exports: opening a lock by its URL, and the
//! recipes. Also runs the examples that need no server, and checks the text of one error of each
//! kind.

#![allow(clippy::duplicate_mod, reason = "examples that share a module each include it")]

mod auto_traits;
mod busy;
mod drop_in;
mod everyday;
mod long_queues;
mod losses;
mod park_token;
#[cfg(feature = "sqlite")]
mod recipes;
mod signatures;
#[cfg(all(
    feature = "etcd",
    feature = "mysql",
    feature = "postgres",
    feature = "redis",
    feature = "redlock",
    feature = "sqlite",
    feature = "zookeeper"
))]
mod urls;

use std::time::Duration;

use lockset::file::{FencedFile, Options};
use lockset::remote::backend::{Attempt, LeaseStore, Op, Renewed, Request, StoreError, Withdrawn};
use lockset::{DynLock, Error, ErrorKind, Fence, FileLock, Lock, Locks, Opened, Semaphore, open};

/// Defines one test for each example. The test must have the example's name: some examples start
/// this test program a second time, and select their own test by that name. After `=>` stands
/// what an example needs that not every machine has.
macro_rules! examples {
    ($($(#[$only:meta])* $name:ident: $path:literal $(=> $need:literal)?,)+) => {
        $(
            $(#[$only])*
            #[path = $path]
            mod $name;

            $(#[$only])*
            #[test]
            $(#[cfg_attr(not(feature = "_system-tests"), ignore = $need)])?
            fn $name() {
                $name::main().unwrap();
            }
        )+
    };
}

examples! {
    #[cfg(feature = "sqlite")]
    any_lock: "../../examples/any_lock.rs",
    #[cfg(feature = "sqlite")]
    from_url: "../../examples/from_url.rs",
    own_lock: "../../examples/own_lock.rs",
    new_backend: "../../examples/new_backend.rs",
    lock_order: "../../examples/lock_order.rs",
    #[cfg(feature = "sqlite")]
    leader: "../../examples/leader.rs" => "needs timely renewals",
    #[cfg(feature = "sqlite")]
    nightly: "../../examples/nightly.rs",
    #[cfg(feature = "sqlite")]
    jobs: "../../examples/jobs.rs" => "needs timely renewals",
    #[cfg(all(unix, feature = "sqlite"))]
    fenced_table: "../../examples/fenced_table.rs" => "needs timely renewals",
    #[cfg(all(unix, feature = "sqlite"))]
    fenced_file: "../../examples/fenced_file.rs" => "needs timely renewals",
}

#[cfg(feature = "sqlite")]
#[test]
fn any_lock_fails_if_the_lock_admits_all_threads() {
    let error = any_lock::job("no lock", &Semaphore::new(100)).unwrap_err();
    assert_eq!(error.to_string(), "no lock: deposits were lost");
}

#[test]
fn a_url_opens_the_lock_that_it_names() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x").display().to_string();
    assert!(matches!(open(&format!("file:{path}")).unwrap(), Opened::File(_)));
    #[cfg(feature = "sqlite")]
    assert!(matches!(open(&format!("sqlite:{path}.db#job")).unwrap(), Opened::Lease(_)));
    let leases: &[&[&str]] = &[
        #[cfg(feature = "redis")]
        &[
            "redis://127.0.0.1:1/0#job",
            "redis+cluster://127.0.0.1:1,[::1]:2#{orders}/1",
            "redis+sentinel://127.0.0.1,[::1]:2/mymaster#job",
            "redis+sentinel://me:hunter2@127.0.0.1/my_master/3#job",
        ],
        #[cfg(feature = "redis-tls")]
        &["rediss://h#job", "rediss+cluster://h1,h2#job", "rediss+sentinel://h/m#job"],
        #[cfg(feature = "postgres")]
        &[
            "postgres://127.0.0.1#job",
            "postgresql://me:hunter2@127.0.0.1:1,[::1]:2/mine?keepalives=0#a/b c",
            "postgres://me:hunter2@h/mine?sslmode=prefer&keepalives=0#job",
        ],
        #[cfg(feature = "postgres-tls")]
        &["postgres://me:hunter2@h/mine?keepalives=0&sslmode=require#job"],
        #[cfg(feature = "mysql")]
        &["mysql://me:hunter2@127.0.0.1:1/app#job", "mariadb://me:hunter2@[::1]/app#Job/Ä"],
        #[cfg(feature = "etcd")]
        &[
            "etcd://127.0.0.1#job",
            "etcd://127.0.0.1:1,[::1]:2,h3#{orders}/1",
            "etcd://me:hunter2@127.0.0.1/#job",
            "etcd://me:%40hunter2@h1,h2#job",
        ],
        #[cfg(feature = "etcd-tls")]
        &["etcds://h1,h2#job"],
        #[cfg(feature = "zookeeper")]
        &[
            "zk://127.0.0.1#job",
            "zk://127.0.0.1:1,[::1]:2#orders/1",
            "zk://h1,h2/apps/billing#job",
            "zk://me:hunter2@h1:1,h2:2/apps#job",
            "zk://me:hunter2%40home@h1#job",
        ],
        #[cfg(feature = "zookeeper-tls")]
        &["zks://me:hunter2@h1:1,[::1]:2/apps#job"],
    ];
    for url in leases.concat() {
        let lock = open(url).unwrap_or_else(|error| panic!("{url}: {error}"));
        assert!(matches!(lock, Opened::Lease(_)), "{url}");
        assert!(!format!("{lock:?}").contains("hunter2"), "{url}");
    }
}

/// Checks that this URL is refused with an error of this kind. The error's text must contain
/// `part`, and must not contain the password.
#[track_caller]
fn refused(url: &str, kind: ErrorKind, part: &str) {
    let error = open(url).unwrap_err();
    assert_eq!(error.kind(), kind, "{url:?}: {error}");
    assert!(error.to_string().contains(part), "{url:?}: {error}");
    assert!(!error.to_string().contains("hunter2"), "{error}");
}

#[test]
fn a_refused_url_gets_a_reason_without_its_password() {
    refused("", ErrorKind::Config, "sqlite:PATH#NAME");
    refused("/a/path", ErrorKind::Config, "file:PATH");
    refused("ldap://me:hunter2@host#job", ErrorKind::Config, "not the URL of a lock");
    refused("sqlite:locks.db", ErrorKind::Config, "add #NAME");
    refused("redi:me:hunter2@host#job", ErrorKind::Config, "not the URL of a lock");
    #[cfg(feature = "sqlite")]
    {
        refused("sqlite:#job", ErrorKind::Config, "is not a file");
        refused("sqlite::memory:#job", ErrorKind::Config, "is not a file");
        refused("sqlite:/no/such/dir/locks.db#job", ErrorKind::Unavailable, "cannot open");
    }
    #[cfg(not(feature = "sqlite"))]
    refused("sqlite:locks.db#job", ErrorKind::Unsupported, "`sqlite`");
    #[cfg(feature = "redis")]
    {
        refused("redis://me:hunter2@host", ErrorKind::Config, "add #NAME");
        refused("redis://host#}job", ErrorKind::InvalidName, "'}'");
        refused("redis://host#", ErrorKind::InvalidName, "empty");
        refused("redis+cluster://me:hunter2@h1,h2/3#job", ErrorKind::Config, "database 0");
        refused("redis+cluster://me:hunter2@#job", ErrorKind::Config, "not the URL");
        refused("redis+sentinel://me:hunter2@h1,h2#job", ErrorKind::Config, "name the master");
        refused("redis+sentinel://me:hunter2@h1,h2/m/x#job", ErrorKind::Config, "not the URL");
        refused("redis+quorum://me:hunter2@h1,h2#job", ErrorKind::Config, "not the URL of a lock");
    }
    #[cfg(not(feature = "redis"))]
    refused("redis://127.0.0.1#job", ErrorKind::Unsupported, "`redis`");
    #[cfg(feature = "postgres")]
    {
        refused("postgres://me:hunter2@host", ErrorKind::Config, "add #NAME");
        refused("postgres://me:hunter2@#job", ErrorKind::Config, "PostgreSQL");
        refused("postgres:me:hunter2@host#job", ErrorKind::Config, "PostgreSQL");
        refused("postgres://me:hunter2@host/x?none=1#job", ErrorKind::Config, "PostgreSQL");
    }
    #[cfg(not(feature = "postgres"))]
    refused("postgres://me:hunter2@host#job", ErrorKind::Unsupported, "`postgres`");
    #[cfg(feature = "mysql")]
    {
        refused("mysql://me:hunter2@host", ErrorKind::Config, "add #NAME");
        refused("mysql://me:hunter2@host#job", ErrorKind::Config, "names no database");
        refused("mysql://me:hunter2@host:port/app#job", ErrorKind::Config, "not the URL");
        refused("mysql:me:hunter2@host/app#job", ErrorKind::Config, "not the URL");
        refused("mysql://me:hunter2@host/app?sorcery=1#job", ErrorKind::Config, "not the URL");
    }
    #[cfg(not(feature = "mysql"))]
    refused("mariadb://me:hunter2@host/app#job", ErrorKind::Unsupported, "`mysql`");
    #[cfg(all(feature = "mysql", not(feature = "mysql-tls")))]
    refused("mysql://me:hunter2@h/app?require_ssl=true#job", ErrorKind::Unsupported, "`mysql-tls`");
    #[cfg(feature = "etcd")]
    {
        refused("etcd://me:hunter2@host", ErrorKind::Config, "add #NAME");
        refused("etcd://host#", ErrorKind::InvalidName, "empty");
        refused("etcd:me:hunter2@host#job", ErrorKind::Config, "begin with etcd://");
        refused("etcd://me:hunter2@#job", ErrorKind::Config, "a host is missing");
        refused("etcd://me:hunter2@h1,:2#job", ErrorKind::Config, "a host is missing");
        refused("etcd://me:hunter2@h1:port#job", ErrorKind::Config, "a port is a number");
        refused("etcd://me:hunter2@h 1#job", ErrorKind::Config, "no spaces");
        refused("etcd://me:hunter2%4@h1#job", ErrorKind::Config, "hexadecimal digits");
        refused("etcd://hunter2@h1#job", ErrorKind::Config, "needs a password");
        refused("etcd://me:hunter2@h1/db#job", ErrorKind::Config, "no databases");
    }
    #[cfg(feature = "zookeeper")]
    {
        refused("zk://me:hunter2@h1", ErrorKind::Config, "add #NAME");
        refused("zk:h1#job", ErrorKind::Config, "zk://");
        refused("zk://#job", ErrorKind::Config, "a host is missing");
        refused("zk://h1,,h2#job", ErrorKind::Config, "a host is missing");
        refused("zk://h1:0#job", ErrorKind::Config, "a port is a number");
        refused("zk://h1:hunter2#job", ErrorKind::Config, "a port is a number");
        refused("zk://h1/a//b#job", ErrorKind::Config, "an empty part");
        refused("zk://h1/a/../b#job", ErrorKind::Config, "an empty part");
        refused("zk://hunter2@h1#job", ErrorKind::Config, "needs a password");
        refused("zk://me:hunter2%@h1#job", ErrorKind::Config, "hexadecimal digits");
        refused("zk://:hunter2@h1#job", ErrorKind::Config, "has no name");
    }
    #[cfg(all(feature = "zookeeper", not(feature = "zookeeper-tls")))]
    refused("zks://h1#job", ErrorKind::Unsupported, "`zookeeper-tls`");
    #[cfg(all(feature = "etcd", not(feature = "etcd-tls")))]
    refused("etcds://me:hunter2@h1#job", ErrorKind::Unsupported, "`etcd-tls`");
    #[cfg(all(feature = "redis", not(feature = "redis-tls")))]
    refused("rediss+cluster://me:hunter2@h1,h2#job", ErrorKind::Unsupported, "`redis-tls`");
}

#[cfg(feature = "postgres")]
#[test]
fn a_url_that_asks_for_tls_is_never_opened_without_it() {
    let refused = |mode: &str, kind: ErrorKind, part: &str| {
        refused(&format!("postgres://me:hunter2@h/x?sslmode={mode}#job"), kind, part);
    };
    refused("sometimes", ErrorKind::Config, "verify-full");
    #[cfg(feature = "postgres-tls")]
    refused("verify-ca", ErrorKind::Config, "sslrootcert");
    #[cfg(not(feature = "postgres-tls"))]
    refused("require", ErrorKind::Unsupported, "`postgres-tls`");
}

#[cfg(all(feature = "redlock", feature = "sqlite"))]
#[test]
fn a_quorum_is_opened_by_the_urls_of_its_servers() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    let url = format!("redlock:sqlite:{path}/1,sqlite:{path}/2,sqlite:{path}/3#job");
    let lock = open(&url).unwrap().into_lease_lock().unwrap();
    let other = open(&url).unwrap().into_lease_lock().unwrap();
    let lease = lock.lock().unwrap();
    assert!(matches!(other.try_lock(), Err(lockset::TryError::Busy(_))));
    drop(lease);
    let file = format!("sqlite:{path}/1");
    refused(&format!("redlock:{file}#job"), ErrorKind::Config, "use at least three");
    refused(&format!("redlock:{file},{file},{file}#job"), ErrorKind::Config, "twice");
    refused("redlock:file:a,file:b,file:c#job", ErrorKind::Unsupported, "no fence");
    refused("redlock:ldap://me:hunter2@a,b,c#job", ErrorKind::Config, "not the URL of a lock");
    refused("redlock:redlock:a,redlock:b,redlock:c#job", ErrorKind::Config, "part of another");
    #[cfg(feature = "redis")]
    {
        let mixed = format!("redlock:{file},redis://me:hunter2@b,redis://c#job");
        refused(&mixed, ErrorKind::Config, "of one kind");
        let urls = "redlock:redis://a:1,redis://b:2,redis://c:3#job";
        assert!(matches!(open(urls).unwrap(), Opened::Lease(_)));
    }
}

#[test]
fn each_kind_of_error_explains_itself_in_one_line() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let says = |error: Error, kind: ErrorKind, part: &str| {
        let text = error.to_string();
        assert_eq!(error.kind(), kind, "{text}");
        assert!(text.contains(&format!("{kind}: ")) && text.contains(part), "{text}");
        assert!(!text.contains('\n'), "{text}");
    };

    let error = FileLock::open(path("none/lock")).unwrap_err();
    says(error, ErrorKind::Unavailable, "create its directory first");

    let error = Locks::new(Silent).mutex("job").unwrap().lock().unwrap_err();
    says(error, ErrorKind::Unknown, "the test's server did not answer when asked to take the lock");

    let report = FencedFile::open(path("report")).unwrap();
    report.write(Fence::new(34), "by the newer holder").unwrap();
    let error = report.write(Fence::new(33), "too late").unwrap_err();
    says(error, ErrorKind::Lost, "a holder with fence 34 has read or written since");

    // No user, not even root, may write to a program's file while the program runs.
    #[cfg(target_os = "linux")]
    {
        let program = lockset::file::RangeLock::open(std::env::current_exe().unwrap()).unwrap();
        let error = program.range(..).unwrap().lock().unwrap_err();
        says(error, ErrorKind::Denied, "permission to write");
    }

    let error = FileLock::open(dir.path()).unwrap_err();
    says(error, ErrorKind::InvalidName, "a directory, not a file");

    let file = open(&format!("file:{}", path("lock").display())).unwrap();
    let error = file.into_lease_lock().unwrap_err();
    says(error, ErrorKind::Unsupported, "use a lease instead");

    let semaphore = Semaphore::new(1);
    semaphore.close();
    let error = semaphore.acquire(1).unwrap_err().into();
    says(error, ErrorKind::Closed, "the semaphore is closed");

    let error = Options::new().mode(666).open(path("lock")).unwrap_err();
    says(error, ErrorKind::Config, "write it as an octal number, such as `0o666`");

    // A boxed lock does not know the semaphore's error type, so the error's kind is `Other`.
    let boxed: Box<dyn DynLock> = Box::new(semaphore);
    says(boxed.lock().unwrap_err(), ErrorKind::Other, "the semaphore is closed");
}

/// A server that receives requests, but does not answer them.
struct Silent;

impl LeaseStore for Silent {
    fn label(&self) -> &str {
        "the test's server"
    }

    fn attempt<'a>(&'a self, _: &'a Request, _: Duration) -> Op<'a, Attempt> {
        Box::pin(async { Err(StoreError::interrupted("the connection was closed")) })
    }

    fn renew<'a>(&'a self, _: &'a Request) -> Op<'a, Renewed> {
        Box::pin(async { Ok(Renewed::Gone) })
    }

    /// Unlike other requests, a release is answered. Otherwise the lock would keep repeating the
    /// release after the test has ended.
    fn release<'a>(&'a self, _: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(async { Ok(Withdrawn::NotHeld) })
    }
}
