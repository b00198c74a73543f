//! The columns `process` and `ttl` of a lease in SQLite, which tell whether its holder may live.

use std::fs;
use std::path::Path;

use lockset::remote::sqlite::Sqlite;
use lockset::{Locks, Optional};
use rusqlite::Connection;

use crate::Result;
use crate::locks::{self, DAY};

const DATABASE: &str = "sqlite-holders.db";
/// A lock whose lease ends with its process.
const ATTACHED: &str = "attached";
/// A lock whose lease is in a ticket, and outlasts its process.
const DETACHED: &str = "detached";
/// A network namespace that does not exist. A process in another namespace may always be alive.
const ELSEWHERE: &str = "net:[0]";

pub(crate) fn make(dir: &Path) -> Result {
    let temp = tempfile::tempdir()?;
    let database = temp.path().join(DATABASE);
    let locks = Locks::new(Sqlite::open(&database)?);
    let attached = locks.mutex(ATTACHED)?.with_ttl(DAY)?.lock()?;
    drop(locks.mutex(DETACHED)?.with_ttl(DAY)?.lock()?.into_ticket());
    // The store works in order, so it has detached the lease before it answers.
    locks.inspect(DETACHED)?;
    let saved = dir.join(DATABASE);
    Connection::open(&database)?.execute("VACUUM INTO ?1", [saved.to_string_lossy()])?;
    drop(attached);

    let db = Connection::open(saved)?;
    move_holders(&db, &namespace()?, ELSEWHERE)?;
    db.execute_batch("UPDATE lockset_schema SET boot = 'the start of another machine'; VACUUM")?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let temp = tempfile::tempdir()?;

    // The boot id differs, as in another container. Only the TTL shows that the latest renewal was
    // not before a restart, so that the holders may be alive.
    let locks = open(dir, &temp.path().join("elsewhere.db"), ELSEWHERE)?;
    for name in [ATTACHED, DETACHED] {
        assert!(locks.mutex(name)?.try_lock().optional()?.is_none(), "{name} is held twice");
    }

    // In this namespace, the store can see that the holder's process has ended.
    let locks = open(dir, &temp.path().join("here.db"), &namespace()?)?;
    locks::goes_on_from(&locks, ATTACHED, 1)?;
    assert!(
        locks.mutex(DETACHED)?.try_lock().optional()?.is_none(),
        "a ticket ended with its process"
    );
    Ok(())
}

/// Opens a copy of the database, whose holders are in `namespace` and have half of their TTL left.
fn open(dir: &Path, copy: &Path, namespace: &str) -> Result<Locks> {
    fs::copy(dir.join(DATABASE), copy)?;
    let db = Connection::open(copy)?;
    move_holders(&db, ELSEWHERE, namespace)?;
    let uptime = fs::read_to_string("/proc/uptime")?;
    let seconds: i64 = uptime.split('.').next().unwrap_or_default().parse()?;
    db.execute("UPDATE lockset_lease SET ends = ?1 * 1000000000 + ttl / 2", [seconds])?;
    drop(db);
    Ok(Locks::new(Sqlite::open(copy)?))
}

fn move_holders(db: &Connection, from: &str, to: &str) -> Result {
    db.execute("UPDATE lockset_lease SET process = replace(process, ?1, ?2)", [from, to])?;
    Ok(())
}

/// Returns the network namespace of this process.
fn namespace() -> Result<String> {
    Ok(fs::read_link("/proc/self/ns/net")?.to_string_lossy().into_owned())
}
