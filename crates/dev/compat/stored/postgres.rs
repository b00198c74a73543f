//! The fences and records of leases in PostgreSQL, and a user's own table that checks fences. The
//! locks themselves belong to sessions and are not stored.

use std::fs;
use std::path::Path;
use std::process::Command;

use lockset::remote::fenced::Dialect;
use lockset::{ErrorKind, Optional, open_server};
use servers::Server;
use tokio::runtime::Runtime;
use tokio_postgres::NoTls;
use tokio_postgres::types::ToSql;

use crate::locks::{self, Can};
use crate::table::{self, Sql};
use crate::{Result, lacks_records, slots};

const DUMP: &str = "postgres.sql";
/// A lock whose latest fence was lost in a crash of the server. Only an upper bound of its fences
/// is left.
const CRASHED: &str = "crashed";

pub(crate) fn make(dir: &Path) -> Result {
    let server = servers::postgres()?;
    let locks = open_server(&server.url)?;
    slots::make(&locks)?;
    locks::fill(&locks, Can::AndShare, locks::DAY)?;
    locks::goes_on_from(&locks, CRASHED, 0)?;
    let mut db = Client::connect(&server)?;
    let fence = locks::AHEAD;
    // The records of the held leases last until 2096, so a later version still finds them.
    let ahead = format!(
        "UPDATE lockset.granted SET fence = {fence} WHERE name = '{}';
         UPDATE lockset.granted SET fence = {fence} WHERE name = '' AND fence > 0;
         UPDATE lockset.reserved SET below = {fence} WHERE key =
             (SELECT key FROM lockset.granted WHERE name = '{CRASHED}');
         DELETE FROM lockset.granted WHERE name = '{CRASHED}'",
        locks::FREE
    );
    db.runtime.block_on(db.client.batch_execute(&ahead))?;
    table::make(Dialect::Postgres, &mut db)?;
    save(&server, &dir.join(DUMP))
}

/// Saves a server's data as SQL.
pub(crate) fn save(server: &Server, to: &Path) -> Result {
    let (host, port) = server.address.split_once(':').expect("HOST:PORT");
    let dump = Command::new("pg_dump")
        .args(["--inserts", "--no-owner", "--no-comments", "--username=postgres"])
        .args(["--host", host, "--port", port, "postgres"])
        .output()?;
    assert!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    // Removes comments. Also removes the commands of the shell psql, because `check` loads the dump
    // without psql.
    let is_sql =
        |line: &&str| !(line.is_empty() || line.starts_with('\\') || line.starts_with("--"));
    let dump = String::from_utf8(dump.stdout)?;
    fs::write(to, dump.lines().filter(is_sql).map(|l| format!("{l}\n")).collect::<String>())?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let server = servers::postgres()?;
    // The dump changes the settings of its session, so it gets a session of its own.
    execute(&server, &fs::read_to_string(dir.join(DUMP))?)?;
    // This session holds the same advisory locks as a process of the earlier version.
    let holder = Client::connect(&server)?;
    let hold = format!(
        "SELECT pg_advisory_lock(key) FROM lockset.granted WHERE name = '{}';
         SELECT pg_advisory_lock_shared(key) FROM lockset.granted WHERE name = '{}'",
        locks::HELD,
        locks::READ
    );
    holder.runtime.block_on(holder.client.batch_execute(&hold))?;

    let locks = open_server(&server.url)?;
    locks::goes_on_from(&locks, locks::FREE, locks::AHEAD)?;
    // The upper bound is `AHEAD`, which itself was never granted, so it may be the next fence.
    locks::goes_on_from(&locks, CRASHED, locks::AHEAD - 1)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::AndShare)?;
    holder.runtime.block_on(holder.client.batch_execute("SELECT pg_advisory_unlock_all()"))?;
    if !lacks_records(dir) {
        let tried = locks.mutex(locks::HELD)?.try_lock().optional();
        assert_eq!(tried.expect_err("the record holds it back").kind(), ErrorKind::Unavailable);
        locks.revoke(locks::HELD, locks.inspect(locks::HELD)?.holders[0].id)?;
    }
    locks::goes_on_from(&locks, locks::HELD, 0)?;
    table::check(Dialect::Postgres, &mut Client::connect(&server)?)
}

/// Runs statements in a new session.
pub(crate) fn execute(server: &Server, sql: &str) -> Result {
    let db = Client::connect(server)?;
    Ok(db.runtime.block_on(db.client.batch_execute(sql))?)
}

struct Client {
    runtime: Runtime,
    client: tokio_postgres::Client,
}

impl Client {
    fn connect(server: &Server) -> Result<Self> {
        let runtime = Runtime::new()?;
        let (client, connection) = runtime.block_on(tokio_postgres::connect(&server.url, NoTls))?;
        runtime.spawn(connection);
        Ok(Self { runtime, client })
    }
}

fn parameters(values: &[i64]) -> Vec<&(dyn ToSql + Sync)> {
    values.iter().map(|value| value as _).collect()
}

impl Sql for Client {
    fn write(&mut self, sql: &str, values: &[i64]) -> Result<u64> {
        Ok(self.runtime.block_on(self.client.execute(sql, &parameters(values)))?)
    }

    fn read(&mut self, sql: &str, values: &[i64]) -> Result<i64> {
        Ok(self.runtime.block_on(self.client.query_one(sql, &parameters(values)))?.get(0))
    }
}
