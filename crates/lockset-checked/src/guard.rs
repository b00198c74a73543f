//! The guard of a checked lock, and the guard's entry in a held set. A held set lists the locks
//! that a thread or task holds.

use core::fmt;
use core::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Fence, Lease, Lost};

use crate::holder::{Hold, Holder, Waiter};
use crate::identity::{Claim, Identity, Site};
use crate::{check, graph};

/// Holds a [`Checked`](crate::Checked) lock, and behaves like the guard that it wraps. It derefs to
/// the same target. It implements [`Lease`] and `Send` whenever the wrapped guard implements them.
///
/// A guard belongs to the thread or task that acquired it. So **[`detach`](Self::detach) a guard
/// before you send it to another thread or task**. The checker cannot see that a guard moves, and
/// would count the lock as held by the first owner until the guard is dropped.
///
/// The functions of this type take the guard as an argument, as in
/// `CheckedGuard::detach(&mut guard)`, so that they do not hide methods of the data.
#[must_use = "dropping the guard releases the lock"]
pub struct CheckedGuard<G> {
    /// This field comes first, so that it is dropped first. The lock then leaves the held set
    /// before the lock is released. Otherwise, if another thread drops the guard, the checker could
    /// report the guard's owner for requesting a lock that is already free.
    pub(crate) entry: Option<HeldEntry>,
    pub(crate) guard: G,
}

impl<G> CheckedGuard<G> {
    pub(crate) const fn new(guard: G, entry: Option<HeldEntry>) -> Self {
        Self { entry, guard }
    }

    /// Makes the guard belong to no thread or task. Call this before you send the guard elsewhere.
    ///
    /// ```
    /// use lockset::checked::CheckedGuard;
    /// use lockset::{Checked, Lock};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path().join("lock");
    ///
    /// let lock = Checked::new(lockset::FileLock::open(&path)?);
    /// let mut guard = lock.lock()?;
    /// CheckedGuard::detach(&mut guard);
    /// let worker = std::thread::spawn(move || drop(guard));
    /// // This waits until the worker drops the guard, and is not reported.
    /// drop(lock.lock()?);
    /// # worker.join().unwrap();
    /// # Ok::<(), lockset::Error>(())
    /// ```
    pub fn detach(guard: &mut Self) {
        if let Some(entry) = guard.entry.take() {
            entry.detach();
        }
    }

    /// Makes the running thread or task the guard's owner. This is for a guard that was sent here
    /// without being detached. A detached guard stays without an owner.
    pub fn adopt(guard: &mut Self) {
        if let Some(entry) = &mut guard.entry {
            entry.adopt();
        }
    }

    /// Returns the wrapped guard.
    pub const fn inner(guard: &Self) -> &G {
        &guard.guard
    }

    /// Returns the guard without its wrapper. From then on, the lock does not count as held.
    pub fn into_inner(guard: Self) -> G {
        guard.guard
    }
}

impl<G: Deref> Deref for CheckedGuard<G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for CheckedGuard<G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

impl<G: Lease> Lease for CheckedGuard<G> {
    type Error = G::Error;

    fn fence(&self) -> Fence {
        self.guard.fence()
    }

    fn remaining(&self) -> Duration {
        self.guard.remaining()
    }

    fn lost(&self) -> Lost {
        self.guard.lost()
    }

    fn release(self) -> Result<(), G::Error> {
        Self::into_inner(self).release()
    }
}

impl<G: fmt::Debug> fmt::Debug for CheckedGuard<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.guard.fmt(f)
    }
}

impl<G: fmt::Display> fmt::Display for CheckedGuard<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.guard.fmt(f)
    }
}

/// A guard's entry in the held set of a thread or task. Dropping it, on any thread, removes the
/// lock from that set.
pub(crate) struct HeldEntry {
    holder: Arc<Holder>,
    ticket: u64,
}

impl HeldEntry {
    /// Adds a granted lock to the held set of the running thread or task. Returns `None` if the
    /// guards of this lock are sent to other threads, or if [`Holder::current`] finds no holder.
    pub(crate) fn add(
        lock: &Arc<Identity>,
        claim: Claim,
        site: Site,
        waiter: Waiter,
    ) -> Option<Self> {
        if lock.sends_guards() {
            return None;
        }
        Holder::current(waiter, |holder| {
            let ticket = holder.add(Arc::clone(lock), claim, site);
            Self { holder: Arc::clone(holder), ticket }
        })
    }

    /// Checks the owner's request to upgrade this hold.
    pub(crate) fn check_upgrade(&self, site: Site, waiter: Waiter) {
        let Some(hold) = self.holder.remove(self.ticket) else { return };
        let lock = Arc::clone(&hold.lock);
        self.holder.restore(hold);
        check::check(&lock, Claim::Upgrade, site, waiter);
    }

    /// Checks the request of a thread that releases this hold, and then locks again.
    pub(crate) fn check_relock(&self, site: Site) {
        let Some(hold) = self.holder.remove(self.ticket) else { return };
        let lock = Arc::clone(&hold.lock);
        // Records the hold again when it is dropped, even if the check panics.
        let _away = Away { holder: &self.holder, hold: Some(hold) };
        check::check(&lock, Claim::Exclusive, site, Waiter::Thread);
    }

    /// Records that the guard now holds its lock with another claim.
    pub(crate) fn change(&self, claim: Claim) {
        if let Some(hold) = self.holder.remove(self.ticket) {
            self.holder.restore(Hold { claim, ..hold });
        }
    }

    /// Removes the lock from the held set, because the guard is about to be sent. The orders in
    /// which locks were taken while this guard was held remain in the graph.
    fn detach(self) {
        drop(self.holder.remove(self.ticket));
    }

    /// Moves the lock to the held set of the running thread or task.
    fn adopt(&mut self) {
        let Some(holder) = Holder::current(Waiter::Thread, Arc::clone) else { return };
        if let Some(hold) = self.holder.remove(self.ticket) {
            if !Arc::ptr_eq(&self.holder, &holder) {
                graph::forget_edges(&hold.edges);
            }
            let ticket = holder.add(Arc::clone(&hold.lock), hold.claim, hold.site);
            self.holder = holder;
            self.ticket = ticket;
        }
    }
}

/// A hold that is out of its held set until this value is dropped.
struct Away<'a> {
    holder: &'a Holder,
    hold: Option<Hold>,
}

impl Drop for Away<'_> {
    fn drop(&mut self) {
        if let Some(hold) = self.hold.take() {
            self.holder.restore(hold);
        }
    }
}

impl Drop for HeldEntry {
    fn drop(&mut self) {
        let Some(hold) = self.holder.remove(self.ticket) else { return };
        if !self.holder.is_current() {
            // The guard was sent here at an unknown time, so the lock orders that the graph has
            // learnt from this guard may be wrong. Later guards of the same lock will probably be
            // sent, too, so they get no owner.
            hold.lock.note_sent_guard();
            graph::forget_edges(&hold.edges);
        }
    }
}

impl fmt::Debug for HeldEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HeldEntry").field(&self.holder.label()).finish()
    }
}
