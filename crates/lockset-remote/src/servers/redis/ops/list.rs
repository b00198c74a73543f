//! Lists the held locks. A page is one call of a script, which scans a part of one master's keys,
//! and reads the locks among them.

use std::sync::Arc;

use super::status::{self, Answer};
use crate::RequestId;
use crate::servers::redis::Redis;
use crate::servers::redis::error::is_cross_slot;
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::hash_slots::Slots;
use crate::servers::redis::topology::Topology;
use crate::store::{Cursor, Listed, Page, StoreError};

pub(crate) async fn page(
    redis: &Redis,
    prefix: &str,
    cursor: Option<&Cursor>,
) -> Result<Page, StoreError> {
    let position = match cursor.and_then(Cursor::get::<Position>) {
        Some(position) => position.clone(),
        None => Position { slots: slots(redis).await?, master: 0, scan: None },
    };
    let masters = position.slots.as_deref().map_or_else(|| vec![0], Slots::one_of_each_owner);
    let Some(&slot) = masters.get(position.master) else {
        return Err(StoreError::not_now("no node of the cluster has a slot"));
    };
    let (process, next, found) = scan(redis, prefix, slot, &position).await?;
    if position.scan.as_ref().is_some_and(|scan| scan.process != process) {
        return Err(changed("the server was restarted or replaced"));
    }
    let locks = read(redis, found).await?;
    let next = if next != START {
        Some(Position { scan: Some(Scan { process, next }), ..position })
    } else if position.master + 1 < masters.len() {
        Some(Position { master: position.master + 1, scan: None, ..position })
    } else if slots(redis).await?.map(|it| it.sorted()) == position.slots.map(|it| it.sorted()) {
        None
    } else {
        return Err(changed("slots of the cluster have moved"));
    };
    Ok(Page::new(locks, next.map(Cursor::new)))
}

/// The cursor with which `SCAN` begins and ends.
const START: &str = "0";

/// How many keys a page looks at if each lock takes a round trip of its own.
const FEW: usize = 50;

#[derive(Clone)]
struct Position {
    /// The slots at the start of the listing, if the server is a cluster.
    slots: Option<Arc<Slots>>,
    /// How many masters have been scanned.
    master: usize,
    /// `None` before the first page of a master.
    scan: Option<Scan>,
}

#[derive(Clone)]
struct Scan {
    /// The id of the server process. Each process orders its keys differently.
    process: String,
    next: String,
}

/// The keys of held locks, each with its state if the script could read it.
type Found = Vec<(Vec<u8>, Option<Answer>)>;

/// Runs `list.lua` on the master that has `slot`.
async fn scan(
    redis: &Redis,
    prefix: &str,
    slot: u16,
    position: &Position,
) -> Result<(String, String, Found), StoreError> {
    let keys = redis.keys();
    // The script does not use these two keys. They are in different slots, so a server that has
    // only a part of the keys refuses the call, instead of listing a part of the locks.
    let apart = ["lockset:recent", "lockset:member"].map(|key| keys.prefixed(key));
    let apart = apart.each_ref().map(String::as_str);
    let declared = if position.slots.is_some() { &[][..] } else { &apart };
    let from = position.scan.as_ref().map_or(START, |scan| &scan.next);
    let pattern = keys.pattern(prefix);
    let kind = if keys.are_plain { "string" } else { "hash" };
    let call = |_: &_| {
        let mut call = Call::of_keys(&redis.protocol, &redis.protocol.scripts.list, declared);
        call.arg(from).arg(&pattern).arg(Page::SIZE).arg(kind);
        call
    };
    match redis.topology.run(|| slot, call).await {
        Ok(answer) => Ok(answer.value),
        // Some hosted clusters refuse a script without keys. They show many shards as one node, so a
        // script with a key would see only a part of the locks.
        Err(error)
            if error.is_refusal()
                && let Topology::Cluster(cluster) = &*redis.topology =>
        {
            let mut scan = redis::cmd("SCAN");
            scan.arg(from).arg("MATCH").arg(&pattern).arg("COUNT").arg(FEW).arg("TYPE").arg(kind);
            let (next, found): (_, Vec<_>) = cluster.ask_owner(slot, &scan).await?;
            Ok((String::new(), next, found.into_iter().map(|key| (key, None)).collect()))
        }
        Err(error) if is_cross_slot(&error) => Err(StoreError::refused(
            "it divides its keys into slots: write redis+cluster:// in the URL (rediss+cluster:// \
             for TLS), or give all locks one slot with a prefix such as `{shop}:`",
        )),
        Err(error) => Err(error),
    }
}

async fn read(redis: &Redis, found: Found) -> Result<Vec<Listed>, StoreError> {
    let mut locks = Vec::with_capacity(found.len());
    for (key, answer) in found {
        let name = str::from_utf8(&key).ok().and_then(|key| redis.keys().name_in(key));
        let Some(name) = name else { continue };
        let status = match answer {
            Some(answer) => status::parse(answer)?,
            // For example, the lock's slot is being migrated. This call reports what else is wrong.
            None => status::inspect(redis, &name).await?,
        };
        // Another program's key may be any data, so it is not listed.
        if status.holders.iter().any(|holder| holder.id != RequestId::FOREIGN) {
            locks.push(Listed::new(name, status));
        }
    }
    Ok(locks)
}

/// Asks a cluster for its slots. Returns `None` for other servers.
async fn slots(redis: &Redis) -> Result<Option<Arc<Slots>>, StoreError> {
    match &*redis.topology {
        Topology::Cluster(cluster) => cluster.current_slots().await.map(Some),
        _ => Ok(None),
    }
}

fn changed(what: &str) -> StoreError {
    StoreError::not_now(format!("{what} during the listing, which may lack locks; list them again"))
}
