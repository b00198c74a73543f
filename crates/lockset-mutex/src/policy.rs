//! Policies: who may overtake a waiter, how the mutex is unlocked, whether its guard may be sent to
//! another thread, and whether it keeps statistics.
//!
//! A policy is a type without values. There are three basic policies, and adapters that change one
//! property of another policy:
//!
//! ```
//! use lockset::mutex::{Counted, Fifo, MutexWith, Sendable};
//!
//! let queue: MutexWith<Sendable<Counted<Fifo>>, Vec<u32>> = MutexWith::new(vec![]);
//! queue.lock().push(7);
//! ```
//!
//! | policy | who may overtake a waiter |
//! |---|---|
//! | [`Bounded`] | newly arriving threads (newcomers), for a limited time; then the waiter gets the lock |
//! | [`Barging`] | newcomers, without limit |
//! | [`Fifo`] | no thread |

use core::fmt::Debug;
use core::marker::PhantomData;
use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use lock_api::{GuardNoSend, GuardSend};

use crate::mutex::RawMutex;
use crate::unlock::{FetchAdd, Store, Unlock};

/// How a [`RawMutex`] behaves. This trait is sealed, because the model checker has verified only
/// these policies.
pub trait Policy: sealed::Sealed + Debug + 'static {
    #[doc(hidden)]
    const FAIRNESS: Fairness;
    #[doc(hidden)]
    const GUARDS: Guards;
    #[doc(hidden)]
    type Unlock: Unlock;
    #[doc(hidden)]
    type Guard: GuardMarker;
    #[doc(hidden)]
    type Counters: Counters;
}

/// Newcomers may overtake a waiter for a while, and then the waiter gets the lock. On Linux, no
/// thread starves.
///
/// This is the default policy. A thread that finds the lock held competes for some microseconds,
/// and then lines up. The first waiter of the line reserves the lock. If that waiter is asleep,
/// other threads may take the lock until it has woken up.
#[derive(Debug)]
#[non_exhaustive]
pub enum Bounded {}

/// Newcomers may overtake a waiter without limit. This takes less processor time, but a thread may
/// starve.
#[derive(Debug)]
#[non_exhaustive]
pub enum Barging {}

/// No thread overtakes a waiter: each unlock hands the lock to the next waiter, even if that waiter
/// is asleep.
///
/// This costs a thread switch for nearly every contended critical section, so it is by far the
/// slowest policy under contention. On Linux, waiters of equal priority are served in the order in
/// which they went to sleep. Other systems may serve them in another order. A
/// [`Cancel`](crate::Cancel) may also wake waiters of the lock that have another `Cancel`. They
/// then go to sleep again, behind the other waiters.
#[derive(Debug)]
#[non_exhaustive]
pub enum Fifo {}

/// The policy `P`, with guards that may be sent to another thread and dropped there.
#[derive(Debug)]
pub struct Sendable<P>(PhantomData<P>);

/// The policy `P`, with a store instead of an exchange in each unlock. Without contention, that
/// can halve the time that locking and unlocking take.
///
/// In return, a waiter may have to make a system call before it sleeps. That call interrupts every
/// processor that runs this program (membarrier(2)). So this policy is for locks that are rarely
/// contended. The kernel may refuse the call, and systems other than Linux do not have it. In both
/// cases, an unlock executes a store and a fence, which together cost somewhat more than the
/// exchange. The first use of this policy registers the process with the kernel. That takes some
/// milliseconds if the process already has several threads.
///
/// An unlock reads the mutex after it has released it, and may write to it. So unsafe code must not
/// free the mutex until every call that unlocks it has returned.
#[derive(Debug)]
pub struct Asymmetric<P>(PhantomData<P>);

/// The policy `P`, with statistics: see [`Counts`]. The lock takes 32 more bytes.
#[derive(Debug)]
pub struct Counted<P>(PhantomData<P>);

/// Statistics of a mutex with a [`Counted`] policy, since its creation.
///
/// ```
/// use lockset::mutex::{Bounded, Counted, HasCounts, MutexWith};
///
/// let mutex = MutexWith::<Counted<Bounded>, _>::new(0);
/// *mutex.lock() += 1;
/// assert_eq!(mutex.counts().waits, 0);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// How often a thread had to wait for the lock.
    pub waits: u64,
    /// How often spinning waiters executed the processor's spin hint (PAUSE, YIELD).
    pub spins: u64,
    /// How often a waiter went to sleep, or was about to.
    pub parks: u64,
    /// The longest wait after which the waiter got the lock.
    pub longest_wait: Duration,
}

/// A mutex with statistics.
pub trait HasCounts {
    /// Returns the statistics so far. The counters are read one after the other, so they may be
    /// from slightly different moments.
    fn counts(&self) -> Counts;
}

impl<P: Policy, T: ?Sized> HasCounts for lock_api::Mutex<RawMutex<Counted<P>>, T> {
    fn counts(&self) -> Counts {
        // SAFETY: The raw lock is only read.
        unsafe { self.raw() }.counters().counts()
    }
}

macro_rules! policy {
    ($policy:ty, $fairness:expr) => {
        impl Policy for $policy {
            const FAIRNESS: Fairness = $fairness;
            const GUARDS: Guards = Guards::Bound;
            type Unlock = FetchAdd;
            type Guard = GuardNoSend;
            type Counters = NoCounters;
        }
    };
}

policy!(Bounded, Fairness::Bounded);
policy!(Barging, Fairness::Barging);
policy!(Fifo, Fairness::Strict);

impl<P: Policy> Policy for Sendable<P> {
    const FAIRNESS: Fairness = P::FAIRNESS;
    const GUARDS: Guards = Guards::Sendable;
    type Unlock = P::Unlock;
    type Guard = GuardSend;
    type Counters = P::Counters;
}

impl<P: Policy> Policy for Asymmetric<P> {
    const FAIRNESS: Fairness = P::FAIRNESS;
    const GUARDS: Guards = P::GUARDS;
    type Unlock = Store;
    type Guard = P::Guard;
    type Counters = P::Counters;
}

impl<P: Policy> Policy for Counted<P> {
    const FAIRNESS: Fairness = P::FAIRNESS;
    const GUARDS: Guards = P::GUARDS;
    type Unlock = P::Unlock;
    type Guard = P::Guard;
    type Counters = RealCounters;
}

/// Like `P`, for a mutex inside another lock. Diagnostics show only that other lock.
#[derive(Debug)]
pub(crate) struct Internal<P>(PhantomData<P>);

impl<P: Policy> Policy for Internal<P> {
    const FAIRNESS: Fairness = P::FAIRNESS;
    const GUARDS: Guards = Guards::Internal;
    type Unlock = P::Unlock;
    type Guard = P::Guard;
    type Counters = P::Counters;
}

/// Where the guards of a mutex can be, which decides how diagnostics record them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Guards {
    /// On the thread that has locked.
    Bound,
    /// On any thread.
    Sendable,
    /// Only inside another lock.
    Internal,
}

/// How much overtaking a policy allows.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fairness {
    /// The contender reserves the lock.
    Bounded,
    /// The contender never reserves the lock.
    Barging,
    /// A free lock always goes to a waiter before a newcomer.
    Strict,
}

impl Fairness {
    #[inline]
    pub(crate) const fn is_strict(self) -> bool {
        matches!(self, Self::Strict)
    }
}

/// Decides whether a guard may be sent to another thread.
#[doc(hidden)]
pub trait GuardMarker: 'static {
    const NEW: Self;
}

impl GuardMarker for GuardNoSend {
    const NEW: Self = Self::new();
}

impl GuardMarker for GuardSend {
    const NEW: Self = Self::new();
}

/// Receives the events that a lock counts.
#[doc(hidden)]
pub trait Counters: Debug + Send + Sync + 'static {
    const NEW: Self;
    /// The value that `wait_begins` returns, and that is later passed to `wait_ends`.
    type Began: Copy;

    fn wait_begins(&self) -> Self::Began;
    fn spun(&self, turns: u32);
    fn parked(&self);
    fn wait_ends(&self, began: Self::Began);
}

/// Counts nothing.
#[derive(Debug)]
pub struct NoCounters;

impl Counters for NoCounters {
    const NEW: Self = Self;
    type Began = ();

    #[inline]
    fn wait_begins(&self) {}
    #[inline]
    fn spun(&self, _turns: u32) {}
    #[inline]
    fn parked(&self) {}
    #[inline]
    fn wait_ends(&self, (): ()) {}
}

/// Keeps the counts in the lock itself.
#[derive(Debug)]
pub struct RealCounters {
    waits: AtomicU64,
    spins: AtomicU64,
    parks: AtomicU64,
    longest_wait: AtomicU64,
}

impl RealCounters {
    fn counts(&self) -> Counts {
        // Relaxed, here and below: the numbers are only statistics, and guard no other data.
        let total = |number: &AtomicU64| number.load(Relaxed);
        Counts {
            waits: total(&self.waits),
            spins: total(&self.spins),
            parks: total(&self.parks),
            longest_wait: Duration::from_nanos(total(&self.longest_wait)),
        }
    }
}

impl Counters for RealCounters {
    const NEW: Self = Self {
        waits: AtomicU64::new(0),
        spins: AtomicU64::new(0),
        parks: AtomicU64::new(0),
        longest_wait: AtomicU64::new(0),
    };
    type Began = Instant;

    fn wait_begins(&self) -> Instant {
        // Relaxed: as above.
        self.waits.fetch_add(1, Relaxed);
        Instant::now()
    }

    fn spun(&self, turns: u32) {
        // Relaxed: as above.
        self.spins.fetch_add(turns.into(), Relaxed);
    }

    fn parked(&self) {
        // Relaxed: as above.
        self.parks.fetch_add(1, Relaxed);
    }

    fn wait_ends(&self, began: Instant) {
        let nanoseconds = began.elapsed().as_nanos().try_into().unwrap_or(u64::MAX);
        // Relaxed: as above.
        self.longest_wait.fetch_max(nanoseconds, Relaxed);
    }
}

mod sealed {
    use super::{Asymmetric, Barging, Bounded, Counted, Fifo, Internal, Sendable};

    pub trait Sealed {}

    impl Sealed for Bounded {}
    impl Sealed for Barging {}
    impl Sealed for Fifo {}
    impl<P> Sealed for Sendable<P> {}
    impl<P> Sealed for Asymmetric<P> {}
    impl<P> Sealed for Counted<P> {}
    impl<P> Sealed for Internal<P> {}
}
