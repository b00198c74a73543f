//! Upgradable reads of checked reader-writer locks, and guards that change their claim.

use core::convert::Infallible;
use std::panic::Location;
use std::time::Instant;

use lock_api::{
    RawRwLockDowngrade, RawRwLockUpgrade, RawRwLockUpgradeDowngrade, RawRwLockUpgradeTimed, RwLock,
    RwLockReadGuard, RwLockUpgradableReadGuard, RwLockWriteGuard,
};
use lockset_api::{AsyncLock, Lock};
use lockset_semaphore::tasks;

use crate::holder::Waiter;
use crate::identity::Claim;
use crate::{Checked, CheckedGuard};

impl<R: RawRwLockUpgradeTimed<Instant = Instant>, T> Checked<RwLock<R, T>> {
    /// Waits until the lock can be shared with plain readers, but with no other upgradable reader.
    ///
    /// ```
    /// use lockset::checked::CheckedGuard;
    /// use lockset::{Checked, RwLock};
    ///
    /// let names = Checked::new(RwLock::new(vec!["ada"]));
    /// let reader = names.upgradable_read();
    /// if !reader.contains(&"bob") {
    ///     CheckedGuard::upgrade(reader).push("bob");
    /// }
    /// ```
    #[track_caller]
    pub fn upgradable_read(&self) -> CheckedGuard<RwLockUpgradableReadGuard<'_, R, T>> {
        let request = self.informed_by(Lock::admission_rules).request(Claim::Upgradable).checked();
        request.granted(self.inner().upgradable_read())
    }

    /// Like [`upgradable_read`](Self::upgradable_read), but does not wait.
    #[track_caller]
    #[must_use = "dropping the guard releases the lock"]
    pub fn try_upgradable_read(&self) -> Option<CheckedGuard<RwLockUpgradableReadGuard<'_, R, T>>> {
        let request = self.informed_by(Lock::admission_rules).request(Claim::Upgradable);
        self.inner().try_upgradable_read().map(|guard| request.granted(guard))
    }
}

impl<T: Send + Sync> Checked<tasks::RwLock<T>> {
    /// Like [`upgradable_read`](Self::upgradable_read), for a task. Cancel-safe.
    #[track_caller]
    pub fn upgradable_read_async(
        &self,
    ) -> impl Future<Output = CheckedGuard<tasks::RwLockUpgradableReadGuard<'_, T>>> + Send {
        let wait = self.inner().upgradable_read();
        let wait = async { Ok::<_, Infallible>(wait.await) };
        let this = self.informed_by(AsyncLock::admission_rules);
        let wait = this.wait_async(Claim::Upgradable, Location::caller(), wait);
        async {
            let Ok(guard) = wait.await;
            guard
        }
    }
}

impl<'a, R: RawRwLockUpgrade, T: ?Sized> CheckedGuard<RwLockUpgradableReadGuard<'a, R, T>> {
    /// Waits until the plain readers have left, and becomes the writer.
    #[track_caller]
    pub fn upgrade(guard: Self) -> CheckedGuard<RwLockWriteGuard<'a, R, T>> {
        if let Some(entry) = &guard.entry {
            entry.check_upgrade(Location::caller(), Waiter::Thread);
        }
        let Self { entry, guard } = guard;
        CheckedGuard::new(RwLockUpgradableReadGuard::upgrade(guard), entry).with(Claim::Exclusive)
    }

    /// Like [`upgrade`](Self::upgrade), but does not wait.
    ///
    /// # Errors
    ///
    /// Returns the guard if there are plain readers.
    pub fn try_upgrade(guard: Self) -> Result<CheckedGuard<RwLockWriteGuard<'a, R, T>>, Self> {
        let Self { entry, guard } = guard;
        match RwLockUpgradableReadGuard::try_upgrade(guard) {
            Ok(writer) => Ok(CheckedGuard::new(writer, entry).with(Claim::Exclusive)),
            Err(reader) => Err(Self::new(reader, entry)),
        }
    }
}

impl<'a, T: ?Sized> CheckedGuard<tasks::RwLockUpgradableReadGuard<'a, T>> {
    /// Like [`upgrade`](Self::upgrade), for a task. Dropping the future releases the lock.
    #[track_caller]
    pub fn upgrade_async(
        guard: Self,
    ) -> impl Future<Output = CheckedGuard<tasks::RwLockWriteGuard<'a, T>>> {
        let site = Location::caller();
        let Self { entry, guard } = guard;
        let upgrade = guard.upgrade();
        async move {
            if let Some(entry) = &entry {
                entry.check_upgrade(site, Waiter::Task);
            }
            CheckedGuard::new(upgrade.await, entry).with(Claim::Exclusive)
        }
    }
}

impl<G> CheckedGuard<G> {
    /// Turns a writer or an upgradable reader into a plain reader. No writer gets in between.
    pub fn downgrade(guard: Self) -> CheckedGuard<G::Reader>
    where
        G: Downgrade,
    {
        let Self { entry, guard } = guard;
        CheckedGuard::new(guard.into_reader(), entry).with(Claim::Shared)
    }

    fn with(self, claim: Claim) -> Self {
        if let Some(entry) = &self.entry {
            entry.change(claim);
        }
        self
    }
}

/// A guard that [`CheckedGuard::downgrade`] can turn into the guard of a plain reader.
pub trait Downgrade {
    /// The guard of a plain reader of the same lock.
    type Reader;

    /// Lets other readers in, without releasing the lock.
    fn into_reader(self) -> Self::Reader;
}

impl<'a, R: RawRwLockDowngrade, T: ?Sized> Downgrade for RwLockWriteGuard<'a, R, T> {
    type Reader = RwLockReadGuard<'a, R, T>;

    fn into_reader(self) -> Self::Reader {
        Self::downgrade(self)
    }
}

impl<'a, R: RawRwLockUpgradeDowngrade, T: ?Sized> Downgrade
    for RwLockUpgradableReadGuard<'a, R, T>
{
    type Reader = RwLockReadGuard<'a, R, T>;

    fn into_reader(self) -> Self::Reader {
        Self::downgrade(self)
    }
}

impl<'a, T: ?Sized> Downgrade for tasks::RwLockWriteGuard<'a, T> {
    type Reader = tasks::RwLockReadGuard<'a, T>;

    fn into_reader(self) -> Self::Reader {
        self.downgrade()
    }
}

impl<'a, T: ?Sized> Downgrade for tasks::RwLockUpgradableReadGuard<'a, T> {
    type Reader = tasks::RwLockReadGuard<'a, T>;

    fn into_reader(self) -> Self::Reader {
        self.downgrade()
    }
}
