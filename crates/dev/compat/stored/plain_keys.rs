//! Leases in plain keys of Redis, under a prefix.

use std::fs;
use std::path::Path;

use lockset::{Locks, open_server};
use servers::Server;

use crate::Result;
use crate::locks::{self, Can};
use crate::redis::connect;
use crate::slots;

const DUMP: &str = "redis-plain.rdb";
const TICKET: &str = "redis-plain.ticket";

/// Lets no key expire, and sets the latest fence to `ARGV[1]`.
const FREEZE: &str = r"
    for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('PERSIST', key) end
    redis.call('SET', 'shop:lockset:plain:fence', ARGV[1])";

pub(crate) fn make(dir: &Path) -> Result {
    let server = servers::redis()?;
    let locks = open(&server)?;
    slots::make(&locks)?;
    let (_, ticket) = locks::fill(&locks, Can::Exclude, locks::DAY)?;
    fs::write(dir.join(TICKET), ticket)?;
    let mut redis = connect(&server)?;
    redis::cmd("EVAL").arg(FREEZE).arg(0).arg(locks::AHEAD).exec(&mut redis)?;
    redis::cmd("SAVE").exec(&mut redis)?;
    fs::copy(server.dir.join("dump.rdb"), dir.join(DUMP))?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let server = servers::redis_with(&dir.join(DUMP))?;
    let locks = open(&server)?;
    locks::goes_on_from(&locks, locks::FREE, locks::AHEAD)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::Exclude)?;
    locks::is_told(&locks, 0)?;
    locks::is_resumed(&locks, &fs::read_to_string(dir.join(TICKET))?)
}

fn open(server: &Server) -> Result<Locks> {
    Ok(open_server(&format!("{}?keys=plain&prefix=shop:", server.url))?)
}
