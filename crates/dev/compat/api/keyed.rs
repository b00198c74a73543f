//! `Keyed`, a lock for each key, since 0.1.1.

use std::time::Duration;

use lockset::semaphore::KeyLock;
use lockset::{Deadline, Keyed, KeyedGuard, block_on};

use crate::Result;
use crate::api::{exclusive, exclusive_async};

pub fn run() -> Result {
    let accounts: lockset_semaphore::Keyed<&str> = Keyed::new();
    let anna: KeyedGuard<&str> = accounts.lock("anna");
    assert_eq!(*anna.key(), "anna");
    assert!(accounts.clone().try_lock("anna").is_none(), "clones share their locks");
    assert!(accounts.try_lock("ben").is_some());
    let soon = Deadline::after(Duration::from_millis(1));
    assert!(accounts.lock_until("anna", soon).is_none());
    assert!(block_on(accounts.lock_until_async("anna", soon)).is_none());
    assert_eq!(accounts.len(), 1);
    std::thread::spawn(move || drop(anna)).join().map_err(|_| "the thread has panicked")?;
    assert_eq!(*block_on(accounts.lock_async("anna")).key(), "anna");
    assert!(accounts.is_empty());

    let one: KeyLock<u64> = Keyed::default().key(7);
    exclusive(&one)?;
    block_on(exclusive_async(&one))?;
    Ok(())
}
