//! Plain keys, prefixes and credentials in files for Redis.

use lockset::remote::redis::Redis;
use lockset::{Locks, open_server};

use crate::Result;
use crate::api::leases;

pub fn run() -> Result {
    let server = servers::redis()?;
    let store: Redis = Redis::new(&server.url)?.with_plain_keys().with_prefix("shop:")?;
    let by_methods = Locks::new(store).mutex("job")?;
    leases(&by_methods)?;
    let by_url = open_server(&format!("{}?keys=plain&prefix=shop:", server.url))?;
    let held = by_methods.lock()?;
    assert!(by_url.mutex("job")?.try_lock()?.is_none());
    drop(held);

    assert!(Redis::new(&server.url)?.with_password_file("no such file").is_err());
    assert!(Redis::new(&server.url)?.with_client_certificate(b"", b"").is_err());
    Ok(())
}
