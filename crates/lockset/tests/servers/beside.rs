//! The examples of the book's page "Beside other programs", which quotes most. Each test plays the
//! other program, and checks what the page says.

use lockset::remote::postgres::key;
use lockset::{Error, Locks, Name, Optional, RemoteLease, TryError};
use redis::Commands;
use tokio::runtime::Builder;

fn report(address: &str) -> Result<RemoteLease, TryError> {
    let locks = lockset::open_server(&format!("redis://{address}?keys=plain"))?;
    locks.mutex("lock:report")?.try_lock()
}

#[test]
fn plain_key_excludes_both_ways() -> Result<(), Error> {
    let server = testbed::Redis::start().unwrap();
    let address = server.addr().to_string();
    let mut old = redis::Client::open(server.url()).unwrap().get_connection().unwrap();
    let set = "lock:report some-id NX EX 30".split(' ').collect::<Vec<_>>();
    let old_gets_it =
        |old: &mut redis::Connection| redis::cmd("SET").arg(&set).query::<bool>(old).unwrap();
    assert!(old_gets_it(&mut old));
    assert!(report(&address).optional()?.is_none());
    old.del::<_, ()>("lock:report").unwrap();
    let lease = report(&address)?;
    assert!(!old_gets_it(&mut old));
    lease.release()?;
    assert!(old_gets_it(&mut old));
    Ok(())
}

fn migration(database: &str) -> Result<RemoteLease, TryError> {
    let locks = lockset::open_server(&format!("{database}?keys=number"))?;
    locks.mutex("12345")?.try_lock()
}

#[test]
fn number_excludes_both_ways() -> Result<(), Error> {
    let server = testbed::Postgres::start().unwrap();
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let connected = runtime.block_on(tokio_postgres::connect(&server.url(), tokio_postgres::NoTls));
    let (old, connection) = connected.unwrap();
    runtime.spawn(connection);
    let ask = |sql: &str| runtime.block_on(old.query_one(sql, &[])).unwrap().get::<_, bool>(0);
    assert!(ask("SELECT pg_try_advisory_lock(12345)"));
    assert!(migration(&server.url()).optional()?.is_none());
    assert!(ask("SELECT pg_advisory_unlock(12345)"));
    let lease = migration(&server.url())?;
    assert!(!ask("SELECT pg_try_advisory_lock(12345)"));
    lease.release()?;

    // The other way round: another program takes the key of a name.
    assert!(ask(&format!("SELECT pg_try_advisory_lock({})", key(&Name::new("report")?))));
    assert!(lockset::open_server(&server.url())?.mutex("report")?.try_lock().optional()?.is_none());
    Ok(())
}

/// Takes the lock in both places, always in this order.
fn lock_both(old: &Locks, new: &Locks, name: &str) -> Result<[RemoteLease; 2], Error> {
    Ok([old.mutex(name)?.lock()?, new.mutex(name)?.lock()?])
}

#[test]
fn service_in_between_excludes_those_before_and_after() -> Result<(), Error> {
    let redis = testbed::Redis::start().unwrap();
    let postgres = testbed::Postgres::start().unwrap();
    let pooler = testbed::PgBouncer::start(&postgres, "transaction").unwrap();
    for [before, after] in [
        [format!("{}?keys=plain", redis.url()), redis.url()],
        [redis.url(), format!("{}?prefix=shop:", redis.url())],
        [postgres.url(), format!("{}?leases=rows", pooler.url())],
    ] {
        let open = lockset::open_server;
        let is_free =
            |url| Ok::<_, Error>(open(url)?.mutex("report")?.try_lock().optional()?.is_some());
        let alone = open(&before)?.mutex("report")?.lock()?;
        assert!(is_free(&after)?, "the two would not need the step in between");
        alone.release()?;

        let both = lock_both(&open(&before)?, &open(&after)?, "report")?;
        assert!(!is_free(&before)?, "{before}");
        assert!(!is_free(&after)?, "{after}");
        for lease in both {
            lease.release()?;
        }
    }
    Ok(())
}

fn exports_of_shop(address: &str, secret: &str) -> Result<Vec<String>, Error> {
    let url = format!("redis://shop@{address}?prefix=shop:&password_file={secret}");
    let listing = lockset::open_server(&url)?.list("export/");
    listing.map(|lock| Ok(lock?.name.to_string())).collect()
}

#[test]
fn service_stays_under_its_prefix() -> Result<(), Error> {
    let server = testbed::Redis::start().unwrap();
    let mut admin = redis::Client::open(server.url()).unwrap().get_connection().unwrap();
    let user = "SETUSER shop on >word ~shop:* &shop:* +@all".split(' ').collect::<Vec<_>>();
    redis::cmd("ACL").arg(user).exec(&mut admin).unwrap();
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "word\n").unwrap();
    let address = server.addr().to_string();
    let _own = lockset::open_server(&format!("redis://shop:word@{address}?prefix=shop:"))?
        .mutex("export/7")?
        .lock()?;
    let _other = lockset::open_server(&server.url())?.mutex("export/8")?.lock()?;
    assert_eq!(exports_of_shop(&address, &secret.path().to_string_lossy())?, ["export/7"]);
    Ok(())
}
