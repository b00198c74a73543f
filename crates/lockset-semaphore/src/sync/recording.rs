//! Tells `lockset-diagnostics` who holds and who waits. `no_recording.rs` has the same items for a
//! build without the feature `diagnostics`.

use core::panic::Location;
use core::ptr;
use core::task::Waker;

use lockset_diagnostics::record::{Call, Site};
pub(crate) use lockset_diagnostics::record::{FirstWait, Record};
pub(crate) use lockset_diagnostics::{Kind, Mode};

use crate::{Policy, SemaphoreWith};

/// The place in the user's code that asks for permits, and what these permits stand for. It is
/// packed so that it shares a word with the stage of an `Acquire`.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
pub(crate) struct Caller {
    site: Site,
    kind: Kind,
    mode: Mode,
    /// The distance in bytes from the requested semaphore to the lock that the user wants.
    to_lock: i16,
}

impl Caller {
    #[inline]
    #[track_caller]
    pub(crate) fn here(kind: Kind, mode: Mode) -> Self {
        Self { site: Location::caller(), kind, mode, to_lock: 0 }
    }

    /// Returns the caller of a request to `gate`, a neighbouring field that it has to pass on its way
    /// to `lock`. A wait there counts as one for `lock`, and permits there do not count.
    #[inline]
    pub(crate) fn passing<P: Policy>(
        self,
        gate: &SemaphoreWith<P>,
        lock: &SemaphoreWith<P>,
    ) -> Self {
        Self { to_lock: address(lock).wrapping_sub(address(gate)) as i16, ..self }
    }

    /// Records `n` permits of this thread, or of the task that `waker` wakes.
    #[inline]
    pub(crate) fn record_hold<P: Policy>(
        self,
        semaphore: &SemaphoreWith<P>,
        n: usize,
        waker: Option<&Waker>,
    ) -> Record {
        if n == 0 || self.to_lock != 0 {
            return Record::default();
        }
        Record::hold(self.call(semaphore), n, waker.map(task))
    }

    /// Like [`record_hold`](Self::record_hold), for a wait.
    pub(crate) fn record_wait<P: Policy>(
        self,
        semaphore: &SemaphoreWith<P>,
        n: usize,
        waker: Option<&Waker>,
    ) -> Record {
        let call = self.call(semaphore);
        semaphore.first_wait.note(call);
        Record::wait(call, n, waker.map(task))
    }

    #[inline]
    fn call<P: Policy>(self, semaphore: &SemaphoreWith<P>) -> Call {
        let lock = address(semaphore).wrapping_add_signed(self.to_lock.into());
        Call { lock, kind: self.kind, mode: self.mode, site: self.site }
    }
}

fn address<P: Policy>(semaphore: &SemaphoreWith<P>) -> usize {
    ptr::from_ref(semaphore).addr()
}

#[inline]
fn task(waker: &Waker) -> usize {
    waker.data().addr()
}
