//! Leases in Redis, and a `FencedHash`.

use std::fs;
use std::path::Path;

use lockset::remote::fenced::FencedHash;
use lockset::{ErrorKind, Fence, Locks, open_server};
use redis::{Client, Connection};
use servers::Server;

use crate::Result;
use crate::locks::{self, Can};
use crate::slots;

const DUMP: &str = "redis.rdb";
const TICKET: &str = "redis.ticket";

/// Sets all times of holders and waiters to the year 2096 and lets no key expire, so that the
/// stored leases are still held when a later version reads them.
const FREEZE: &str = r#"
    for _, key in ipairs(redis.call('KEYS', 'lockset:*')) do
        redis.call('PERSIST', key)
        if redis.call('TYPE', key).ok == 'hash' then
            local fields = redis.call('HGETALL', key)
            for i = 1, #fields, 2 do
                local text = string.gsub(fields[i + 1], '^%d+ (%d+ %d+ %d+ )', '4000000000000 %1')
                text = string.gsub(text, '"ends":%d+', '"ends":4000000000000')
                redis.call('HSET', key, fields[i], text)
            end
        end
    end"#;

pub(crate) fn make(dir: &Path) -> Result {
    let server = servers::redis()?;
    let locks = open_server(&server.url)?;
    slots::make(&locks)?;
    let (_, ticket) = locks::fill(&locks, Can::AndCount, locks::DAY)?;
    fs::write(dir.join(TICKET), ticket)?;
    let waits = locks::wait_in_line(&locks)?;
    FencedHash::new("report").set(&mut connect(&server)?, Fence::new(34), "by the newer holder")?;
    save(&server, &[locks::FREE], &dir.join(DUMP))?;
    drop(waits);
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let server = servers::redis_with(&dir.join(DUMP))?;
    let locks = open_server(&server.url)?;
    locks::goes_on_from(&locks, locks::FREE, locks::AHEAD)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::AndCount)?;
    locks::is_told(&locks, 1)?;
    locks::is_resumed(&locks, &fs::read_to_string(dir.join(TICKET))?)?;

    let (report, mut redis) = (FencedHash::new("report"), connect(&server)?);
    let stale = report.set(&mut redis, Fence::new(33), "too late").expect_err("it is stale");
    assert_eq!(stale.kind(), ErrorKind::Lost);
    let kept = report.get(&mut redis, Fence::new(35))?.expect("the value is there");
    assert_eq!(kept, b"by the newer holder");
    report.set(&mut redis, Fence::new(35), "by the next")?;
    Ok(())
}

/// Saves a server's data. The locks in `ahead` get the latest fence [`locks::AHEAD`], as if the
/// server's clock had been far ahead.
pub(crate) fn save(server: &Server, ahead: &[&str], to: &Path) -> Result {
    let mut redis = connect(server)?;
    redis::cmd("EVAL").arg(FREEZE).arg(0).exec(&mut redis)?;
    for name in ahead {
        let key = format!("lockset:{{{name}}}");
        redis::cmd("HSET").arg(key).arg("fence").arg(locks::AHEAD).exec(&mut redis)?;
    }
    redis::cmd("SAVE").exec(&mut redis)?;
    fs::copy(server.dir.join("dump.rdb"), to)?;
    Ok(())
}

pub(crate) fn connect(server: &Server) -> Result<Connection> {
    Ok(Client::open(&*server.url)?.get_connection()?)
}

/// Opens the quorum of these servers.
pub(crate) fn quorum(servers: &[Server]) -> Result<Locks> {
    let urls: Vec<_> = servers.iter().map(|server| &*server.url).collect();
    Ok(open_server(&format!("redlock:{}", urls.join(",")))?)
}
