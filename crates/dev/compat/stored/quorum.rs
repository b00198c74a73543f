//! Leases in a quorum of three Redis servers. Besides the leases, each server stores that it
//! belongs to a quorum, the greatest fence that it has granted, and the longest TTL that it has
//! seen.

use std::fs;
use std::path::Path;

use lockset::remote::LeaseStore;
use lockset::remote::redis::Redis;
use tokio::runtime::Runtime;

use crate::Result;
use crate::locks::{self, Can};
use crate::redis::{connect, quorum, save};
use crate::slots;

const DUMP: &str = "quorum.rdb";
const TICKET: &str = "quorum.ticket";

/// Lets a server continue as if it had not restarted. Otherwise it would not vote until the longest
/// TTL has passed, which is a day here.
const CONTINUE: &str = r#"
    if redis.call('HEXISTS', 'lockset:member', 'run') == 1 then
        local run = string.match(redis.call('INFO', 'server'), 'run_id:(%x+)')
        redis.call('HSET', 'lockset:member', 'run', run)
    end"#;

pub(crate) fn make(dir: &Path) -> Result {
    let servers = [servers::redis()?, servers::redis()?, servers::redis()?];
    let locks = quorum(&servers)?;
    slots::make(&locks)?;
    let (_, ticket) = locks::fill(&locks, Can::Exclude, locks::DAY)?;
    fs::write(dir.join(TICKET), ticket)?;
    let member = ["lockset:member", "top"];
    redis::cmd("HSET").arg(&member).arg(locks::AHEAD).exec(&mut connect(&servers[0])?)?;
    save(&servers[0], &[locks::FREE], &dir.join(DUMP))
}

pub(crate) fn check(dir: &Path) -> Result {
    let dump = dir.join(DUMP);
    let start = || servers::redis_with(&dump);
    let servers = [start()?, start()?, start()?];
    for server in &servers {
        redis::cmd("EVAL").arg(CONTINUE).arg(0).exec(&mut connect(server)?)?;
    }
    let known = Runtime::new()?.block_on(Redis::new(&servers[0].url)?.recall())?;
    let known = known.expect("it has forgotten that it belongs to a quorum");
    assert_eq!((known.top.value(), known.longest), (locks::AHEAD, locks::DAY));

    let locks = quorum(&servers)?;
    locks::goes_on_from(&locks, locks::FREE, locks::AHEAD)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::Exclude)?;
    locks::is_told(&locks, 0)?;
    locks::is_resumed(&locks, &fs::read_to_string(dir.join(TICKET))?)
}
