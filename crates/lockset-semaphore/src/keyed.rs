//! One lock for each key: a table of semaphores, with entries only for the keys in use.

mod table;

use core::convert::Infallible;
use core::fmt;
use core::future::ready;
use core::hash::{BuildHasher, Hash};
use core::time::Duration;
use std::hash::RandomState;
use std::sync::Arc;

use lockset_api::{AsyncLock, Deadline, Fence, Lock, TryError};

use self::table::{Slot, Table};
use crate::permit::sealed::{Seal, Sealed};
use crate::sync::recording::{Caller, Kind, Mode};
use crate::tasks::{take, take_blocking, take_until, try_take, until};
use crate::{Handle, Permit, Semaphore, Turns, sync};

/// One lock for each key, such as a user, a file or a row. Threads and tasks wait in the same
/// queue, and are served in its order. As at a [`Semaphore`], running threads may
/// [overtake a waiting thread for a moment](Turns).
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
///
/// # Code of the keys
///
/// A key's `Hash`, `Clone` and `Drop` run under no internal lock, so they may block, panic, or use
/// the same `Keyed`. So may `Eq`, but it holds up other requests with the same hash: keys need not
/// be `Sync`, so only one thread at a time may look at a stored key.
pub struct Keyed<K> {
    shared: Arc<Shared<K>>,
}

impl<K: Hash + Eq + Clone> Keyed<K> {
    /// Creates locks of which none is held. For a `static`, wrap them in a
    /// [`LazyLock`](std::sync::LazyLock).
    #[must_use]
    pub fn new() -> Self {
        let table = sync::Mutex::new(Table::new());
        Self { shared: Arc::new(Shared { hasher: RandomState::new(), table }) }
    }

    /// Blocks the thread until the lock of `key` is granted.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn lock(&self, key: K) -> KeyedGuard<K> {
        let (user, lock) = self.join(key);
        KeyedGuard { _permit: take_blocking(lock, 1, caller()), user }
    }

    /// Takes the lock of `key` if it is free.
    #[must_use = "a dropped guard unlocks at once"]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_lock(&self, key: K) -> Option<KeyedGuard<K>> {
        self.try_lock_as(key, caller())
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
    #[must_use = "a dropped guard unlocks at once"]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn lock_until(&self, key: K, deadline: Deadline) -> Option<KeyedGuard<K>> {
        let (user, lock) = self.join(key);
        Some(KeyedGuard { _permit: take_until(lock, 1, deadline, caller())?, user })
    }

    /// Like [`lock_until`](Self::lock_until), but waits for at most `timeout`.
    #[must_use = "a dropped guard unlocks at once"]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_lock_for(&self, key: K, timeout: Duration) -> Option<KeyedGuard<K>> {
        self.lock_until(key, Deadline::after(timeout))
    }

    /// Waits as a task until the lock of `key` is granted. Cancel-safe.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn lock_async(&self, key: K) -> impl Future<Output = KeyedGuard<K>> {
        self.lock_as(key, caller())
    }

    /// Like [`lock_async`](Self::lock_async), but returns `None` once `deadline` has passed.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn lock_until_async(
        &self,
        key: K,
        deadline: Deadline,
    ) -> impl Future<Output = Option<KeyedGuard<K>>>
    where
        K: Send + Sync,
    {
        let caller = caller();
        async move { until(deadline, || self.lock_as(key, caller)).await }
    }

    /// Like [`lock_until_async`](Self::lock_until_async), but waits for at most `timeout`.
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_lock_for_async(
        &self,
        key: K,
        timeout: Duration,
    ) -> impl Future<Output = Option<KeyedGuard<K>>>
    where
        K: Send + Sync,
    {
        self.lock_until_async(key, Deadline::after(timeout))
    }

    /// Returns the lock of one key, for code that takes any [`Lock`] or [`AsyncLock`].
    pub fn key(&self, key: K) -> KeyLock<K> {
        KeyLock { locks: self.clone(), key }
    }

    /// Returns how many keys are held or waited for.
    #[must_use]
    pub fn len(&self) -> usize {
        self.shared.table.lock().len()
    }

    /// Returns whether no key is held or waited for.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    async fn lock_as(&self, key: K, caller: Caller) -> KeyedGuard<K> {
        let (user, lock) = self.join(key);
        KeyedGuard { _permit: take(lock, 1, caller).await, user }
    }

    fn try_lock_as(&self, key: K, caller: Caller) -> Option<KeyedGuard<K>> {
        let (user, lock) = self.join(key);
        Some(KeyedGuard { _permit: try_take(lock, 1, caller).ok()?, user })
    }

    /// Counts the caller as a user of `key`, and returns the key's lock.
    fn join(&self, key: K) -> (KeyUser<K>, Arc<Entry<K>>) {
        let hash = self.shared.hasher.hash_one(&key);
        let copy = key.clone();
        // The entries with this hash are compared in the order of their creation, so an entry that
        // is created during a comparison is not missed.
        let mut untried = Slot { hash, id: 0 };
        loop {
            let mut table = self.shared.table.lock();
            let Some((slot, row)) = table.first_from(untried) else {
                let entry = Entry::new(copy);
                let slot = table.add(hash, Row { entry: Arc::clone(&entry), users: 1 });
                drop(table);
                return (KeyUser { _user: User { locks: self.clone(), slot }, key }, entry);
            };
            row.users += 1;
            let entry = Arc::clone(&row.entry);
            drop(table);
            let user = User { locks: self.clone(), slot };
            if *entry.key.lock() == key {
                // If this panicked during the return, it would leak the user.
                drop(copy);
                return (KeyUser { _user: user, key }, entry);
            }
            untried.id = slot.id + 1;
        }
    }
}

impl<K> Clone for Keyed<K> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<K: Hash + Eq + Clone> Default for Keyed<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K> fmt::Debug for Keyed<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.shared.table.lock().len();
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
    _permit: Permit<Arc<Entry<K>>>,
    user: KeyUser<K>,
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
#[must_use = "this only names the lock; call `lock` on it"]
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

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn lock(&self) -> Result<KeyedGuard<K>, Infallible> {
        Ok(self.locks.lock(self.key.clone()))
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn try_lock(&self) -> Result<KeyedGuard<K>, TryError<Infallible>> {
        self.locks.try_lock(self.key.clone()).ok_or_else(TryError::busy)
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn lock_until(&self, deadline: Deadline) -> Result<KeyedGuard<K>, TryError<Infallible>> {
        self.locks.lock_until(self.key.clone(), deadline).ok_or_else(TryError::timed_out)
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), Infallible>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }
}

impl<K: Hash + Eq + Clone + Send + Sync> AsyncLock for KeyLock<K> {
    type Guard<'a>
        = KeyedGuard<K>
    where
        K: 'a;
    type Error = Infallible;

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn lock_async(&self) -> impl Future<Output = Result<KeyedGuard<K>, Infallible>> + Send {
        let caller = caller();
        async move { Ok(self.locks.lock_as(self.key.clone(), caller).await) }
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn try_lock_async(
        &self,
    ) -> impl Future<Output = Result<KeyedGuard<K>, TryError<Infallible>>> + Send {
        let caller = caller();
        async move { self.locks.try_lock_as(self.key.clone(), caller).ok_or_else(TryError::busy) }
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release_async<'a>(
        guard: Self::Guard<'a>,
    ) -> impl Future<Output = Result<(), Infallible>> + Send
    where
        Self: 'a,
    {
        drop(guard);
        ready(Ok(()))
    }
}

#[inline]
#[cfg_attr(feature = "diagnostics", track_caller)]
fn caller() -> Caller {
    Caller::here(Kind::Keyed, Mode::Exclusive)
}

struct Shared<K> {
    hasher: RandomState,
    table: sync::Mutex<Table<Row<K>>>,
}

/// A key in use. It is in the table exactly while it has users, so all users of a key have the same
/// lock.
struct Row<K> {
    entry: Arc<Entry<K>>,
    /// The holder, the waiters, and the callers that are comparing their key with this one.
    users: usize,
}

struct Entry<K> {
    lock: Semaphore,
    key: sync::Mutex<K>,
}

impl<K> Entry<K> {
    fn new(key: K) -> Arc<Self> {
        let entry = Arc::new(Self { lock: Semaphore::new(1), key: sync::Mutex::new(key) });
        let Self { lock, key } = &*entry;
        sync::before_sharing(|| _ = (lock.available(), lock.limit(), lock.waiting(), key.lock()));
        entry
    }
}

impl<K> Sealed for Arc<Entry<K>> {}

impl<K> Handle for Arc<Entry<K>> {
    type Policy = Turns;

    #[inline]
    fn semaphore_with(&self, _: Seal) -> &Semaphore {
        &self.lock
    }
}

/// A holder or a waiter, and its own copy of the key.
struct KeyUser<K> {
    _user: User<K>,
    key: K,
}

/// A user of a row. The last user that is dropped removes the row from the table.
struct User<K> {
    locks: Keyed<K>,
    slot: Slot,
}

impl<K> Drop for User<K> {
    fn drop(&mut self) {
        let mut table = self.locks.shared.table.lock();
        let Some(row) = table.get_mut(self.slot) else { return };
        row.users -= 1;
        if row.users > 0 {
            return;
        }
        let removed = table.remove(self.slot);
        // The key's destructor is foreign code, and runs with the table unlocked.
        drop(table);
        drop(removed);
    }
}
