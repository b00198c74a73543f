//! The keys of leases in etcd. A free lock has no key. Its next fence is still greater than its
//! latest one, because a fence is a revision of the store, and revisions only rise.

use std::fs;
use std::path::Path;

use etcd_client::{Client, GetOptions, PutOptions};
use lockset::open_server;
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use crate::Result;
use crate::locks::{self, Can};
use crate::slots;

const KEYS: &str = "etcd.json";
const TICKET: &str = "etcd.ticket";

#[derive(Serialize, Deserialize)]
struct Stored {
    /// The latest fence of [`locks::FREE`].
    fence: u64,
    /// In order of creation.
    keys: Vec<Key>,
}

#[derive(Serialize, Deserialize)]
struct Key {
    key: String,
    value: String,
    /// The store's revision at which the key was created.
    created: i64,
}

pub(crate) fn make(dir: &Path) -> Result {
    let (server, runtime) = (servers::etcd()?, Runtime::new()?);
    let mut client = runtime.block_on(Client::connect([&server.address], None))?;
    runtime.block_on(raise(&mut client, 300))?;
    let locks = open_server(&server.url)?;
    slots::make(&locks)?;
    let (fence, ticket) = locks::fill(&locks, Can::AndCount, locks::DAY)?;
    fs::write(dir.join(TICKET), ticket)?;
    let found = runtime.block_on(client.get("lockset/", Some(GetOptions::new().with_prefix())))?;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec());
    let keys = found.kvs().iter().map(|kv| {
        let created = kv.create_revision();
        Ok(Key { key: text(kv.key())?, value: text(kv.value())?, created })
    });
    let mut keys = keys.collect::<Result<Vec<_>>>()?;
    keys.sort_by_key(|key| key.created);
    fs::write(dir.join(KEYS), serde_json::to_string_pretty(&Stored { fence, keys })? + "\n")?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let stored: Stored = serde_json::from_str(&fs::read_to_string(dir.join(KEYS))?)?;
    let (server, runtime) = (servers::etcd()?, Runtime::new()?);
    runtime.block_on(async {
        let mut client = Client::connect([&server.address], None).await?;
        // This etcd lease stands for the session of a process that runs the earlier version.
        let session = client.lease_grant(3600, None).await?.id();
        for Key { key, value, created } in stored.keys {
            raise(&mut client, created - 1).await?;
            // A slot outlasts the session that recorded it.
            let is_slot = key.starts_with("lockset/slot/");
            let options = (!is_slot).then(|| PutOptions::new().with_lease(session));
            client.put(key, value, options).await?;
        }
        Ok::<_, etcd_client::Error>(())
    })?;
    let locks = open_server(&server.url)?;
    locks::goes_on_from(&locks, locks::FREE, stored.fence)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::AndCount)?;
    locks::is_told(&locks, 0)?;
    locks::is_resumed(&locks, &fs::read_to_string(dir.join(TICKET))?)
}

/// Makes changes until the store has reached this revision.
async fn raise(client: &mut Client, revision: i64) -> std::result::Result<(), etcd_client::Error> {
    let mut now = client.get("other", None).await?.header().map_or(0, |header| header.revision());
    while now < revision {
        now = client.put("other", "", None).await?.header().map_or(0, |header| header.revision());
    }
    Ok(())
}
