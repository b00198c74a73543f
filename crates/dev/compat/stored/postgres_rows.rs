//! Leases in rows of PostgreSQL, with the functions that the saving version has created.

use std::fs;
use std::path::Path;

use lockset::{Locks, open_server};
use servers::Server;

use crate::Result;
use crate::locks::{self, Can};
use crate::postgres::{execute, save};
use crate::slots;

const DUMP: &str = "postgres-rows.sql";
const TICKET: &str = "postgres-rows.ticket";

pub(crate) fn make(dir: &Path) -> Result {
    let server = servers::postgres()?;
    let locks = open(&server)?;
    slots::make(&locks)?;
    let (_, ticket) = locks::fill(&locks, Can::AndCount, locks::DAY)?;
    fs::write(dir.join(TICKET), ticket)?;
    // The leases last until 2096, so they are still held when a later version reads them.
    let freeze = format!(
        "UPDATE lockset.leases SET expires = '2096-01-01';
         UPDATE lockset.lease_fences SET fence = {} WHERE name = '{}'",
        locks::AHEAD,
        locks::FREE
    );
    execute(&server, &freeze)?;
    save(&server, &dir.join(DUMP))
}

pub(crate) fn check(dir: &Path) -> Result {
    let server = servers::postgres()?;
    execute(&server, &fs::read_to_string(dir.join(DUMP))?)?;
    let locks = open(&server)?;
    locks::goes_on_from(&locks, locks::FREE, locks::AHEAD)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::AndCount)?;
    locks::is_told(&locks, 0)?;
    locks::is_resumed(&locks, &fs::read_to_string(dir.join(TICKET))?)
}

fn open(server: &Server) -> Result<Locks> {
    Ok(open_server(&format!("{}?leases=rows", server.url))?)
}
