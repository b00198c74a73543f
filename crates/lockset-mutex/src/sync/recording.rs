//! Tells `lockset-diagnostics` who holds and who waits. `no_recording.rs` has the same items for a
//! build without the feature `diagnostics`.

use core::panic::Location;
use core::ptr;
use std::time::Instant;

use lockset_diagnostics::Kind;
pub(crate) use lockset_diagnostics::Mode as Access;
use lockset_diagnostics::record::{self, Call, Key, Patience, Site, Wait};
pub(crate) use lockset_diagnostics::record::{Blocked, bar_readers};

use crate::policy::Guards;
use crate::{Policy, RawMutex, RawRwLock};

/// The place in the user's code that asks for a lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller(Site);

impl Caller {
    #[inline]
    #[track_caller]
    pub(crate) fn here() -> Self {
        Self(Location::caller())
    }

    /// Records a hold. Call it after acquiring.
    #[inline]
    pub(crate) fn record_hold<L: Recorded>(self, lock: &L, access: Access) {
        match L::GUARDS {
            Guards::Bound => record::hold(Key::new(lock, L::KIND, access), self.0),
            Guards::Sendable => record::hold_sendable(self.call(lock, access)),
            Guards::Internal => {}
        }
    }

    /// Records a wait until the result is dropped.
    #[must_use]
    pub(crate) fn record_wait<L: Recorded>(
        self,
        lock: &L,
        access: Access,
        deadline: Option<Instant>,
    ) -> Option<Wait> {
        if L::GUARDS == Guards::Internal {
            return None;
        }
        let patience = deadline.map_or(Patience::Endless, |_| Patience::Limited);
        self.begin_wait(lock, access, patience)
    }

    /// Like [`record_wait`](Self::record_wait), for a wait that another thread can end.
    #[must_use]
    pub(crate) fn record_cancellable_wait<L: Recorded>(self, mutex: &L) -> Option<Wait> {
        self.begin_wait(mutex, Access::Exclusive, Patience::Limited)
    }

    /// Like [`record_wait`](Self::record_wait), after [`suspend_hold`] has captured the stack.
    #[must_use]
    pub(crate) fn record_wait_to_resume<L: Recorded>(self, mutex: &L) -> Option<Wait> {
        Wait::begin(self.call(mutex, Access::Exclusive), Patience::Endless)
    }

    /// Runs `sleep`, and records that the thread waits on a condition variable meanwhile.
    pub(crate) fn record_idle<L: Recorded, T>(self, mutex: &L, sleep: impl FnOnce() -> T) -> T {
        let _idle = Wait::idle(self.call(mutex, Access::Exclusive));
        sleep()
    }

    fn begin_wait<L: Recorded>(self, lock: &L, mode: Access, patience: Patience) -> Option<Wait> {
        let call = self.call(lock, mode);
        record::capture_stack(call);
        Wait::begin(call, patience)
    }

    #[inline]
    fn call<L: Recorded>(self, lock: &L, mode: Access) -> Call {
        Call { lock: ptr::from_ref(lock).addr(), kind: L::KIND, mode, site: self.0 }
    }
}

/// Ends the record of a hold. Call it before releasing.
#[inline]
pub(crate) fn record_release<L: Recorded>(lock: &L, access: Access) {
    match L::GUARDS {
        Guards::Bound => record::release(Key::new(lock, L::KIND, access)),
        Guards::Sendable => _ = record::release_sendable(ptr::from_ref(lock).addr()),
        Guards::Internal => {}
    }
}

/// Like [`record_release`], for a mutex that will be locked again for the returned caller.
pub(crate) fn suspend_hold<L: Recorded>(mutex: &L) -> Caller {
    let key = Key::new(mutex, L::KIND, Access::Exclusive);
    let site = match L::GUARDS {
        Guards::Bound => {
            let site = record::site_of(key);
            record::release(key);
            site
        }
        Guards::Sendable => record::release_sendable(ptr::from_ref(mutex).addr()),
        Guards::Internal => None,
    };
    let caller = Caller(site.unwrap_or(Location::caller()));
    // The mutex is still held, so no later waiter overtakes this thread meanwhile.
    record::capture_stack(caller.call(mutex, Access::Exclusive));
    caller
}

/// Changes the record of a hold. Call it after an upgrade, and before a downgrade.
pub(crate) fn record_change(lock: &RawRwLock, from: Access, to: Access) {
    record::change(Key::new(lock, Kind::RwLock, from), Key::new(lock, Kind::RwLock, to));
}

pub(crate) trait Recorded {
    const KIND: Kind;
    const GUARDS: Guards;
}

impl<P: Policy> Recorded for RawMutex<P> {
    const KIND: Kind = Kind::Mutex;
    const GUARDS: Guards = P::GUARDS;
}

impl Recorded for RawRwLock {
    const KIND: Kind = Kind::RwLock;
    const GUARDS: Guards = Guards::Bound;
}
