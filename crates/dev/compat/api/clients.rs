//! Stores on a user's own client of Redis, and servers that may evict keys, since 0.1.1.

use std::time::Duration;

use lockset::remote::redis::Redis;
use lockset::{Locks, open_server};
use redis::aio::{ConnectionManager, ConnectionManagerConfig};

use crate::Result;
use crate::api::leases;

pub fn run() -> Result {
    let server = servers::redis()?;
    let client = redis::Client::open(&*server.url)?;
    leases(&Locks::new(Redis::from_client(&client)).lock("client")?)?;

    // The default timeouts are too short for a busy machine.
    let patience = Some(Duration::from_secs(20));
    let config = ConnectionManagerConfig::new().set_response_timeout(patience);
    let config = config.set_connection_timeout(patience);
    let runtime = tokio::runtime::Runtime::new()?;
    let manager = runtime.block_on(ConnectionManager::new_with_config(client.clone(), config))?;
    leases(&Locks::new(Redis::from_connection_manager(manager)).lock("manager")?)?;

    let evict = ["SET", "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru"];
    redis::cmd("CONFIG").arg(&evict).exec(&mut client.get_connection()?)?;
    assert!(open_server(&server.url)?.lock("refused")?.try_lock().is_err());
    leases(&Locks::new(Redis::new(&server.url)?.allow_eviction()).lock("method")?)?;
    leases(&open_server(&format!("{}?eviction=allow", server.url))?.lock("url")?)?;
    Ok(())
}
