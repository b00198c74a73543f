//! The crate's interface to the system. Most of it comes from `lockset-sync`, which all of
//! Lockset's in-process locks share. This module adds what only the mutexes need: limits on
//! spinning, static variables, the generation of a forked process, the rows of `ReadMostlyLock`'s
//! readers, and two fences.
//!
//! The locks decide *when* to spin, sleep and wake. In this crate, only this module knows whether
//! that happens on a real machine or under a model checker.

#[cfg(not(any(lockset_loom, lockset_shuttle)))]
#[path = "sync/system.rs"]
mod imp;

#[cfg(any(lockset_loom, lockset_shuttle))]
#[path = "sync/model.rs"]
mod imp;

#[cfg(not(any(lockset_loom, lockset_shuttle)))]
pub(crate) mod readers;

#[cfg(any(lockset_loom, lockset_shuttle))]
#[path = "sync/model_readers.rs"]
pub(crate) mod readers;

// The threads of a model share one real thread, so they would share its records.
#[cfg(all(feature = "diagnostics", not(any(lockset_loom, lockset_shuttle))))]
pub(crate) mod recording;

#[cfg(any(not(feature = "diagnostics"), lockset_loom, lockset_shuttle))]
#[path = "sync/no_recording.rs"]
pub(crate) mod recording;

use core::sync::atomic::Ordering::{Relaxed, SeqCst};
use core::sync::atomic::{AtomicU8, compiler_fence};

use lockset_sync::fence;

#[cfg(any(lockset_loom, lockset_shuttle))]
pub(crate) use lockset_sync::checker;
#[cfg(any(lockset_loom, lockset_shuttle))]
pub use {
    imp::{hot, inherited, yields},
    lockset_sync::{expire_deadlines, imitate_windows},
    readers::ReaderTable,
};

pub(crate) use imp::{BUCKETS, SPINS, YIELDS, few, generation, global, local, now, yield_now};
pub(crate) use lockset_sync::{
    Address, Bell, Parker, Pointer, Waited, Word, has_passed, may_spin, spin_hint, turns,
};

/// The fence for an unlock, which has to be fast. If the kernel supports membarrier(2), this fence
/// costs next to nothing.
///
/// An unlock frees the lock and then looks for waiters. A waiter announces itself and then looks at
/// the lock. Both need a fence between their two steps, or they may miss each other. The waiter's
/// fence is a [`heavy_fence`]. During that fence, every other thread of the process acts as if it
/// executed a fence, too (membarrier(2)). So the light fence only has to keep the compiler from
/// moving memory accesses across it.
///
/// Both sides must agree on the kind of fence, so the first call of `light_fence` or `heavy_fence`
/// chooses the kind for the whole process. If the kernel refuses membarrier(2), both sides execute
/// ordinary fences. They always do so on systems other than Linux, and under a model checker, which
/// knows no other fences.
#[inline]
pub(crate) fn light_fence() {
    // Relaxed: a thread stores `EXPEDITED` only after it has registered the process with the
    // kernel.
    if FENCES.load(Relaxed) == EXPEDITED {
        // SeqCst: for the compiler alone, so that no load moves before an earlier store.
        compiler_fence(SeqCst);
    } else {
        light_fence_unsettled();
    }
}

#[cold]
fn light_fence_unsettled() {
    settle();
    // SeqCst: an ordinary fence, which pairs with both kinds of heavy fence.
    fence(SeqCst);
}

/// The fence for a waiter, which may be slow: see [`light_fence`].
///
/// # Errors
///
/// [`Refused`] if the kernel starts to refuse membarrier(2), as it may when a system call filter is
/// installed in a running process. The light fences rely on that system call, so an ordinary fence
/// cannot replace it.
pub(crate) fn heavy_fence() -> Result<(), Refused> {
    if settle() == EXPEDITED {
        return kernel::barrier().map_err(|_| Refused);
    }
    // SeqCst: pairs with the light fence, which is also an ordinary fence, because `FENCES` stays
    // `SYMMETRIC`.
    fence(SeqCst);
    Ok(())
}

/// A heavy fence was refused, so nothing is ordered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Refused;

/// Returns which fences the process uses. The first call decides that.
fn settle() -> u8 {
    // Relaxed, here and below: the value carries no data. If several threads ask the kernel at
    // once, the first result stays. Registering twice does no harm, and a thread stores `EXPEDITED`
    // only after it has registered the process.
    match FENCES.load(Relaxed) {
        UNKNOWN => {
            // Relaxed: as above.
            let fences = if kernel::register().is_ok() { EXPEDITED } else { SYMMETRIC };
            let first = FENCES.compare_exchange(UNKNOWN, fences, Relaxed, Relaxed);
            first.map_or_else(|settled| settled, |_| fences)
        }
        settled => settled,
    }
}

/// The kernel has not been asked yet.
const UNKNOWN: u8 = 0;
/// The kernel refuses, or has no such call: both sides execute ordinary fences.
const SYMMETRIC: u8 = 1;
/// The process is registered: each heavy fence is a system call.
const EXPEDITED: u8 = 2;

/// Changes once, from `UNKNOWN` to `SYMMETRIC` or `EXPEDITED`. An unlock that does not see the
/// change yet executes an ordinary fence, which pairs with both kinds of heavy fence.
static FENCES: AtomicU8 = AtomicU8::new(UNKNOWN);

#[cfg(all(target_os = "linux", not(any(miri, lockset_portable, lockset_loom, lockset_shuttle))))]
mod kernel {
    use rustix::io::Errno;
    use rustix::thread::{MembarrierCommand, membarrier};

    pub(super) fn register() -> Result<(), Errno> {
        membarrier(MembarrierCommand::RegisterPrivateExpedited)
    }

    pub(super) fn barrier() -> Result<(), Errno> {
        membarrier(MembarrierCommand::PrivateExpedited)
    }
}

#[cfg(any(not(target_os = "linux"), miri, lockset_portable, lockset_loom, lockset_shuttle))]
mod kernel {
    use super::Refused;

    pub(super) fn register() -> Result<(), Refused> {
        Err(Refused)
    }

    pub(super) fn barrier() -> Result<(), Refused> {
        Err(Refused)
    }
}
