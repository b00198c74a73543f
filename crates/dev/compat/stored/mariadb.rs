//! Leases in a table of MariaDB or MySQL, and a user's own table that checks fences.

use std::fs;
use std::path::Path;
use std::process::Command;

use lockset::open_server;
use lockset::remote::fenced::Dialect;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts, Params};
use servers::Server;
use tokio::runtime::Runtime;

use crate::Result;
use crate::locks::{self, Can};
use crate::slots;
use crate::table::{self, Sql};

const DUMP: &str = "mariadb.sql";
const TICKET: &str = "mariadb.ticket";

pub(crate) fn make(dir: &Path) -> Result {
    let server = servers::mariadb()?;
    let locks = open_server(&server.url)?;
    slots::make(&locks)?;
    let (_, ticket) = locks::fill(&locks, Can::Exclude, locks::DAY)?;
    fs::write(dir.join(TICKET), ticket)?;
    let mut db = Client::connect(&server)?;
    // The lease must still be held when a later version reads it.
    db.write("UPDATE lockset_lease SET expires = '2096-10-02' WHERE request IS NOT NULL", &[])?;
    let fence = locks::AHEAD.cast_signed();
    db.write("UPDATE lockset_lease SET fence = ? WHERE request IS NULL", &[fence])?;
    table::make(Dialect::MySql, &mut db)?;

    let (host, port) = server.address.split_once(':').expect("HOST:PORT");
    let dump = Command::new("mariadb-dump")
        .args(["--no-defaults", "--compact", "--hex-blob", "--user=lockset", "--password=secret"])
        .args(["--host", host, "--port", port, "lockset"])
        .output()?;
    assert!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    fs::write(dir.join(DUMP), dump.stdout)?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let server = servers::mariadb()?;
    let mut db = Client::connect(&server)?;
    db.runtime.block_on(db.conn.query_drop(fs::read_to_string(dir.join(DUMP))?))?;
    // With the record of another server, this one would hold back each lock for its TTL, a day.
    db.write("UPDATE lockset_lease SET holder = NULL WHERE name = ''", &[])?;
    let locks = open_server(&server.url)?;
    locks::goes_on_from(&locks, locks::FREE, locks::AHEAD)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::Exclude)?;
    locks::is_told(&locks, 0)?;
    locks::is_resumed(&locks, &fs::read_to_string(dir.join(TICKET))?)?;
    table::check(Dialect::MySql, &mut db)
}

struct Client {
    runtime: Runtime,
    conn: Conn,
}

impl Client {
    fn connect(server: &Server) -> Result<Self> {
        let runtime = Runtime::new()?;
        let conn = runtime.block_on(Conn::new(Opts::from_url(&server.url)?))?;
        Ok(Self { runtime, conn })
    }
}

fn parameters(values: &[i64]) -> Params {
    if values.is_empty() { Params::Empty } else { values.to_vec().into() }
}

impl Sql for Client {
    fn write(&mut self, sql: &str, values: &[i64]) -> Result<u64> {
        self.runtime.block_on(self.conn.exec_drop(sql, parameters(values)))?;
        Ok(self.conn.affected_rows())
    }

    fn read(&mut self, sql: &str, values: &[i64]) -> Result<i64> {
        let found = self.runtime.block_on(self.conn.exec_first(sql, parameters(values)))?;
        Ok(found.ok_or("no such row")?)
    }
}
