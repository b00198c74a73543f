//! Policies, which decide whether a request may overtake a waiting request.
//!
//! | policy | who may overtake a waiter |
//! |---|---|
//! | [`Fifo`] | no request |
//! | [`Bounded`] | smaller requests, a limited number of times |
//! | [`Barging`] | newly arrived requests (*newcomers*) and smaller requests, without limit |

use core::fmt::Debug;

use crate::limit::WAITERS;

/// How a [`SemaphoreWith`](crate::SemaphoreWith) chooses the next request. This trait is sealed,
/// because the model checker has verified only these policies.
pub trait Policy: sealed::Sealed + Debug + Send + Sync + 'static {
    #[doc(hidden)]
    const RULES: Rules;
}

/// The properties of a policy.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Rules {
    /// Whether newcomers take free permits without regard to the queue. Waiters are then woken to
    /// take permits themselves, instead of receiving the permits from a release.
    pub(crate) is_open: bool,
    /// If too few permits are free for the first waiter, this many waiters behind it are checked
    /// for a smaller request that can be served. If `is_open` is false, this number also limits how
    /// often the first waiter may be overtaken.
    pub(crate) passes: u32,
}

impl Rules {
    /// Returns the flags that disable the fast path when they are set in the semaphore's atomic
    /// word. If one of these flags is set, a newcomer must lock the queue before it takes free
    /// permits.
    pub(crate) const fn obstacles(self) -> usize {
        if self.is_open { 0 } else { WAITERS }
    }
}

/// First come, first served: the default.
///
/// A request keeps its place until all its permits are free, and the requests behind it wait. So no
/// request starves, however large it is. A contended permit may go to a sleeping thread, which
/// costs a thread switch. If permits change hands every microsecond, the switches take most of the
/// time.
#[derive(Debug)]
#[non_exhaustive]
pub enum Fifo {}

/// First come, first served, but smaller requests may pass the first waiter, up to `PASSES` times,
/// while too few permits are free for that waiter.
///
/// So others can use free permits while a large request waits. Only newcomers and the next `PASSES`
/// waiters may pass the first waiter. No request starves: the `k`th waiter in the queue is passed
/// at most `k * PASSES` times. `try_acquire` passes no request.
#[derive(Debug)]
#[non_exhaustive]
pub enum Bounded<const PASSES: u32 = 16> {}

/// Newcomers take free permits even if others wait. This has the highest throughput, but a request
/// may starve, especially a large request that competes with small requests. This is the policy of
/// [`UnfairSemaphore`](crate::UnfairSemaphore).
///
/// When permits are free, the semaphore checks the first seventeen waiters, and wakes the first
/// waiter for which enough permits are free. That waiter competes for the permits with running
/// threads. Only one waiter at a time is awake, so that a release does not wake a crowd. If a woken
/// task is neither polled nor dropped, all other waiters stay asleep.
#[derive(Debug)]
#[non_exhaustive]
pub enum Barging {}

impl Policy for Fifo {
    const RULES: Rules = Rules { is_open: false, passes: 0 };
}

impl<const PASSES: u32> Policy for Bounded<PASSES> {
    const RULES: Rules = Rules { is_open: false, passes: PASSES };
}

impl Policy for Barging {
    const RULES: Rules = Rules { is_open: true, passes: 16 };
}

mod sealed {
    pub trait Sealed {}

    impl Sealed for super::Fifo {}
    impl<const PASSES: u32> Sealed for super::Bounded<PASSES> {}
    impl Sealed for super::Barging {}
}
