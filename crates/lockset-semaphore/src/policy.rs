//! Policies, which decide whether a request may overtake a waiting request.
//!
//! | policy | who may overtake a waiter |
//! |---|---|
//! | [`Turns`] | running threads, for half a millisecond after the waiter has become the first |
//! | [`Fifo`] | no request |
//! | [`Bounded`] | smaller requests, a limited number of times |
//! | [`Barging`] | newly arrived requests (*newcomers*) and smaller requests, without limit |

use core::fmt::Debug;

use crate::limit::{GRACE, WAITERS};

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
    /// Whether a thread that becomes the first waiter has a *grace period*, in which running
    /// threads may overtake it.
    pub(crate) has_grace: bool,
}

impl Rules {
    /// Returns the flags that disable the fast path when they are set in the semaphore's atomic
    /// word. If one of these flags is set, a newcomer must lock the queue before it takes free
    /// permits.
    pub(crate) const fn obstacles(self) -> usize {
        // An open policy has the bit of `GRACE` only in a semaphore that is closed.
        if self.is_open { GRACE } else { GRACE | WAITERS }
    }
}

/// First come, first served, except that running threads may overtake a thread during its first
/// half millisecond at the front of the queue. This is the policy of [`Semaphore`](crate::Semaphore)
/// and [`Keyed`](crate::Keyed).
///
/// That time is the waiter's *grace period*. It keeps the permits in use while the waiter wakes up.
/// If permits change hands every microsecond, this policy is many times as fast as [`Fifo`].
///
/// - Waiters are served in the order of the queue. No request starves, however large it is.
/// - The grace period ends early if the waiter wakes up and runs. Once the period has ended, the
///   waiter gets the next permits that are released.
/// - Only a call that may block its thread overtakes, with or without a deadline. A task never does,
///   and neither does `try_acquire`. While a task waits, no waiter is overtaken.
/// - A thread spins for some microseconds before it joins the queue. If it has been overtaking a
///   waiter that gets no processor, it also yields once, unless it has a deadline.
///
/// To save time, a thread that overtakes very often does not read the clock each time. If the waiter
/// gets no processor, that thread may notice the end of the period up to seven acquisitions late.
#[derive(Debug)]
#[non_exhaustive]
pub enum Turns {}

/// First come, first served, without exception.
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

impl Policy for Turns {
    const RULES: Rules = Rules { is_open: false, passes: 0, has_grace: true };
}

impl Policy for Fifo {
    const RULES: Rules = Rules { is_open: false, passes: 0, has_grace: false };
}

impl<const PASSES: u32> Policy for Bounded<PASSES> {
    const RULES: Rules = Rules { is_open: false, passes: PASSES, has_grace: false };
}

impl Policy for Barging {
    const RULES: Rules = Rules { is_open: true, passes: 16, has_grace: false };
}

mod sealed {
    pub trait Sealed {}

    impl Sealed for super::Turns {}
    impl Sealed for super::Fifo {}
    impl<const PASSES: u32> Sealed for super::Bounded<PASSES> {}
    impl Sealed for super::Barging {}
}
