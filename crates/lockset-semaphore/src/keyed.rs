//! One lock for each key: a table of semaphores, with entries only for the keys in use.

use core::convert::Infallible;
use core::fmt;
use core::hash::Hash;
use std::collections::HashMap;
use std::sync::Arc;

use lockset_api::{AsyncLock, Deadline, Lock};

use crate::tasks::{take, take_blocking, take_until, try_take};
use crate::{Permit, Semaphore, sync};

/// One lock for each key, such as a user, a file or a row. Threads and tasks wait in the same
/// queue, in the order of their arrival.
///
/// Different keys never exclude each other. A key takes memory only while it is held or waited for.
/// Clones of a `Keyed` share their locks, and a guard does not borrow the `Keyed`.
///
/// ```
/// use lockset::Keyed;
///
/// let users = Keyed::new();
/// let ada = users.lock("ada");
/// assert!(users.try_lock("ada").is_none());
/// let bob = lockset::block_on(users.lock_async("bob"));
/// assert_eq!(users.len(), 2);
/// drop((ada, bob));
/// assert!(users.is_empty());
/// ```
///
/// To hold several keys, lock them in one order everywhere, for example sorted. Otherwise two
/// holders can wait for each other.
///
/// # Cost
///
/// Locking and unlocking each use a hash table, under one mutex for all keys. That mutex is not
/// held while a caller waits for its key. The first user of a key allocates its lock.
pub struct Keyed<K> {
    table: Arc<sync::Mutex<HashMap<K, Entry>>>,
}

impl<K: Hash + Eq + Clone> Keyed<K> {
    /// Creates locks of which none is held. For a `static`, wrap them in a
    /// [`LazyLock`](std::sync::LazyLock).
    #[must_use]
    pub fn new() -> Self {
        Self { table: Arc::new(sync::Mutex::new(HashMap::new())) }
    }

    /// Blocks the thread until the lock of `key` is granted.
    pub fn lock(&self, key: K) -> KeyedGuard<K> {
        let (user, lock) = self.join(key);
        KeyedGuard { _permit: take_blocking(lock, 1), user }
    }

    /// Takes the lock of `key` if it is free.
    pub fn try_lock(&self, key: K) -> Option<KeyedGuard<K>> {
        let (user, lock) = self.join(key);
        Some(KeyedGuard { _permit: try_take(lock, 1).ok()?, user })
    }

    /// Like [`lock`](Self::lock), but returns `None` once `deadline` has passed.
    ///
    /// ```
    /// use lockset::{Deadline, Keyed, block_on};
    /// use std::time::Duration;
    ///
    /// let users = Keyed::new();
    /// let _ada = users.lock("ada");
    /// let soon = Deadline::after(Duration::from_millis(10));
    /// assert!(users.lock_until("ada", soon).is_none());
    /// assert!(block_on(users.lock_until_async("bob", soon)).is_some());
    /// ```
    pub fn lock_until(&self, key: K, deadline: Deadline) -> Option<KeyedGuard<K>> {
        let (user, lock) = self.join(key);
        Some(KeyedGuard { _permit: take_until(lock, 1, deadline)?, user })
    }

    /// Waits as a task until the lock of `key` is granted. Cancel-safe.
    pub async fn lock_async(&self, key: K) -> KeyedGuard<K> {
        let (user, lock) = self.join(key);
        KeyedGuard { _permit: take(lock, 1).await, user }
    }

    /// Like [`lock_async`](Self::lock_async), but returns `None` once `deadline` has passed.
    pub async fn lock_until_async(&self, key: K, deadline: Deadline) -> Option<KeyedGuard<K>>
    where
        K: Send + Sync,
    {
        let Ok(guard) = self.key(key).lock_until_async(deadline).await;
        guard
    }

    /// Returns the lock of one key, for code that takes any [`Lock`] or [`AsyncLock`].
    #[must_use]
    pub fn key(&self, key: K) -> KeyLock<K> {
        KeyLock { locks: self.clone(), key }
    }

    /// Returns how many keys are held or waited for.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.lock().len()
    }

    /// Returns whether no key is held or waited for.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Counts the caller as a user of `key`, and returns the key's lock.
    fn join(&self, key: K) -> (User<K>, Arc<Semaphore>) {
        let copy = key.clone();
        let mut table = self.table.lock();
        let entry = table.entry(copy).or_insert_with(Entry::new);
        entry.users += 1;
        let lock = Arc::clone(&entry.lock);
        drop(table);
        (User { locks: self.clone(), key }, lock)
    }
}

impl<K> Clone for Keyed<K> {
    fn clone(&self) -> Self {
        Self { table: Arc::clone(&self.table) }
    }
}

impl<K: Hash + Eq + Clone> Default for Keyed<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K> fmt::Debug for Keyed<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.table.lock().len();
        f.debug_struct("Keyed").field("keys", &keys).finish_non_exhaustive()
    }
}

/// Holds the lock of one key of a [`Keyed`]; dropping it unlocks.
///
/// ```
/// let users = lockset::Keyed::new();
/// let guard = users.lock("ada");
/// assert_eq!(*guard.key(), "ada");
/// drop(guard);
/// assert!(users.is_empty());
/// ```
#[must_use = "a dropped guard unlocks at once"]
pub struct KeyedGuard<K: Hash + Eq> {
    _permit: Permit<Arc<Semaphore>>,
    user: User<K>,
}

impl<K: Hash + Eq> KeyedGuard<K> {
    /// Returns the key that is locked.
    pub fn key(&self) -> &K {
        &self.user.key
    }
}

impl<K: Hash + Eq + fmt::Debug> fmt::Debug for KeyedGuard<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyedGuard").field("key", self.key()).finish_non_exhaustive()
    }
}

/// The lock of one key, from [`Keyed::key`].
#[derive(Clone, Debug)]
pub struct KeyLock<K> {
    locks: Keyed<K>,
    key: K,
}

impl<K: Hash + Eq + Clone> Lock for KeyLock<K> {
    type Guard<'a>
        = KeyedGuard<K>
    where
        K: 'a;
    type Error = Infallible;

    fn lock(&self) -> Result<KeyedGuard<K>, Infallible> {
        Ok(self.locks.lock(self.key.clone()))
    }

    fn try_lock(&self) -> Result<Option<KeyedGuard<K>>, Infallible> {
        Ok(self.locks.try_lock(self.key.clone()))
    }

    fn lock_until(&self, deadline: Deadline) -> Result<Option<KeyedGuard<K>>, Infallible> {
        Ok(self.locks.lock_until(self.key.clone(), deadline))
    }
}

impl<K: Hash + Eq + Clone + Send + Sync> AsyncLock for KeyLock<K> {
    type Guard<'a>
        = KeyedGuard<K>
    where
        K: 'a;
    type Error = Infallible;

    async fn lock_async(&self) -> Result<KeyedGuard<K>, Infallible> {
        Ok(self.locks.lock_async(self.key.clone()).await)
    }

    async fn try_lock_async(&self) -> Result<Option<KeyedGuard<K>>, Infallible> {
        self.try_lock()
    }
}

/// The lock of a key. It is in the table exactly while it has users, so all users of a key have the
/// same lock.
struct Entry {
    lock: Arc<Semaphore>,
    /// The holder and the waiters.
    users: usize,
}

impl Entry {
    fn new() -> Self {
        let lock = Arc::new(Semaphore::new(1));
        sync::before_sharing(|| _ = (lock.available(), lock.limit(), lock.waiting()));
        Self { lock, users: 0 }
    }
}

/// A holder or a waiter of a key. The last user that is dropped removes the key from the table.
struct User<K: Hash + Eq> {
    locks: Keyed<K>,
    key: K,
}

/// A table with room for no more keys than this is not worth shrinking.
const SMALL: usize = 64;

impl<K: Hash + Eq> Drop for User<K> {
    fn drop(&mut self) {
        let mut table = self.locks.table.lock();
        // The entry is missing only if the key's `Hash` or `Eq` is inconsistent.
        let Some(entry) = table.get_mut(&self.key) else { return };
        entry.users -= 1;
        if entry.users > 0 {
            return;
        }
        let removed = table.remove_entry(&self.key);
        // Gives back the memory of a burst of keys. Half of the room stays free, so that keys that
        // come and go do not resize the table each time.
        let keys = table.len();
        if table.capacity() > SMALL.max(8 * keys) {
            table.shrink_to(2 * keys);
        }
        // The key's destructor is foreign code, and runs with the table unlocked.
        drop(table);
        drop(removed);
    }
}

#[cfg(test)]
mod tests {
    use super::{Keyed, SMALL};

    #[test]
    fn the_table_shrinks_after_a_burst_of_keys() {
        let locks = Keyed::new();
        let _stays = locks.lock(-1);
        let burst: Vec<_> = (0..10_000).map(|key| locks.lock(key)).collect();
        drop(burst);
        assert!(locks.table.lock().capacity() <= 2 * SMALL);
        assert!(locks.try_lock(-1).is_none());
    }
}
