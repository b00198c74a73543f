//! The mutex: one word says whether it is held, and a second word says who waits.

use core::marker::PhantomData;
use core::ptr;
use core::sync::atomic::Ordering::{self, Acquire, Relaxed, Release};
use std::time::{Duration, Instant};

use lock_api::{RawMutex as _, RawMutexFair, RawMutexTimed};

use crate::backoff::{self, Spin, Yielding};
use crate::cancel::Cancel;
use crate::held::{self, HELD};
use crate::policy::{Counters, Fairness, GuardMarker, Policy};
use crate::sync::{Word, generation, has_passed};
use crate::unlock::Unlock;
use crate::waiters::{self, CONTENDER, NAPPING, Place, RESERVED, SLEEPER};

/// The state behind [`Mutex`](crate::Mutex), in 8 bytes. [`Policy`] describes the choices for `P`.
///
/// One word says whether the lock is held, and the second word says who waits. A thread that finds
/// the lock held spins for a moment and then announces itself in the second word. The first waiter
/// becomes the **contender**, which waits awake; all others sleep. When the contender gets the
/// lock, the *role* of contender becomes vacant. The next unlock offers the role to the sleeper
/// that has waited longest: the unlock sets the flag `TOKEN` and wakes that sleeper, which takes
/// the role by picking up the token. So at most one wake-up is under way at a time, and most
/// unlocks of a busy lock wake no thread.
///
/// Any running thread may take a free lock, which keeps the lock busy while a sleeper wakes up. A
/// contender has been overtaken for long enough, so it reserves the lock for itself.
///
/// If critical sections are so short that one thread alone gets more done than several, a newcomer
/// first stays away for a moment. `backoff.rs` decides that, and how long a thread spins.
///
/// Invariants:
/// 1. The bit `HELD` of `held` is set exactly while a thread holds the lock: only the exchange that
///    sets the bit takes the lock. Only the holder changes the other bits.
/// 2. `waiters` is 0 exactly while no thread has announced itself. It counts the sleepers (threads
///    that sleep or are about to, except the contender). While `TOKEN` is set, the count omits the
///    sleeper that will pick up the token.
/// 3. At most one thread has the role. While `TOKEN` is set, no thread has the role yet.
/// 4. There may be sleepers while there is neither a contender nor a token, but only until the last
///    contender has unlocked and has then read `waiters`. That thread sees that the role is vacant,
///    because it left the role itself. So no sleeper is forgotten.
/// 5. While `TOKEN` is set, a sleeper is going to pick up the token: the thread that was woken for
///    it, or that is about to be woken. If no thread was asleep, the token is marked as `STRAY`,
///    and the next sleeper that reads `waiters` picks it up. Once the mark is set, no thread falls
///    asleep without having read it.
/// 6. The contender sets `NAPPING`, *then* reads that the lock is held, and only then falls asleep.
///    It stays awake if `waiters` has changed in the meantime. So a holder that unlocks later sees
///    `NAPPING` (`Unlock` explains how).
/// 7. `RESERVED` is set only while a thread has the role, or while `TOKEN` is set. `RESERVED` is
///    cleared when the contender leaves the role. So the lock is never reserved without a contender
///    to take it. A newcomer that takes a reserved lock unlocks it again, without a section.
/// 8. A contender that gives up passes its role on to the next sleeper. A sleeper that was woken
///    for the role picks up the token first, even if its deadline has passed or its wait is
///    cancelled. The reservation is not passed on, because it was made for the old contender.
/// 9. `waiters` names the *generation* of the process whose threads it describes. A forked child
///    has another generation, and treats an inherited value like 0. So a child never waits for a
///    thread that exists only in its parent. Generations repeat after 128 nested forks, and a child
///    with its parent's process id (in a new namespace) has its parent's generation.
///
/// # Notes about memory ordering
///
/// The lock promises one happens-before edge: what a holder did before it unlocked happens before
/// what the next holder does. The Release half is `Unlock::open`, and the Acquire half is the
/// exchange in `take`. Plain reads of `held` only decide whether to try.
///
/// `waiters` carries no data, so its orderings are Relaxed. Each change of `waiters` is an
/// exchange, so no change is based on an old value. A thread that reads the word again sees its own
/// change or a later change. Invariants 2 to 5 and 7 to 9 rely on nothing else. Invariant 6 relies
/// on `Unlock`, which orders both words on both sides. The read of `waiters` in `lock` may be
/// stale, which lets one more thread overtake.
///
/// One change of `waiters` does need an order: `stir` announces a cancellation by a Release. A
/// thread that is about to sleep performs the matching Acquire when it announces itself, reads
/// `waiters`, or sets `NAPPING`. The thread checks for the cancellation only after that Acquire.
///
/// # Sources
///
/// Keeping one waiter awake while the others sleep: D. Dice, *Malthusian Locks* (2017). Bounded
/// barging in front of a queue: D. Dice and A. Kogan, *Fissile Locks* (2020). Waking one thread at
/// a time: nsync's *designated waker*. The combination, the reservation and the proof are our own.
#[derive(Debug)]
pub struct RawMutex<P: Policy> {
    held: Word,
    waiters: Word,
    counters: P::Counters,
    policy: PhantomData<fn(P)>,
}

// SAFETY: Invariant 1 is mutual exclusion: only the thread whose exchange set `HELD` returns a
// `P::Guard`. Only `unlock` and `unlock_fair`, which consume that guard, clear the bit again. The
// orderings are those of the notes above. A locked mutex may be moved or dropped: its two words own
// nothing, and no thread waits then, since a waiter would borrow the mutex. No method unwinds
// between taking the lock and returning the guard.
unsafe impl<P: Policy> lock_api::RawMutex for RawMutex<P> {
    const INIT: Self = Self::with_words(0, 0);

    type Guard = P::Guard;

    #[inline]
    fn lock(&self) -> P::Guard {
        // The exchange comes first. A read before it would fetch the cache line from another
        // processor twice: once to share it, and once to own it.
        if P::FAIRNESS.is_strict() && self.is_owed() || !self.take() {
            self.lock_contended(Limit::NEVER);
        } else if !P::FAIRNESS.is_strict() && self.is_owed() {
            self.give_back_and_wait();
        }
        P::Guard::NEW
    }

    #[inline]
    fn try_lock(&self) -> Option<P::Guard> {
        if self.is_owed() && !self.forget_inherited_waiters() {
            return None;
        }
        self.take().then_some(P::Guard::NEW)
    }

    // SAFETY: the caller owns the acquisition that `_guard` stands for, so the lock is held, and no
    // other thread frees it before this call does. The words are borrowed until this returns.
    #[inline]
    unsafe fn unlock(&self, _guard: P::Guard) {
        if P::FAIRNESS.is_strict() && self.waiters.load(Relaxed) != 0 {
            return self.hand_over();
        }
        P::Unlock::open(&self.held);
        // Relaxed: `open` keeps this load from moving before the unlock.
        let state = self.waiters.load(Relaxed);
        if waiters::needs_attention(state) {
            self.attend(state);
        }
    }

    fn is_locked(&self) -> bool {
        !held::is_free(self.held.load(Relaxed))
    }
}

// SAFETY: As `RawMutex` above; `hand_over` frees the lock exactly once.
unsafe impl<P: Policy> RawMutexFair for RawMutex<P> {
    // SAFETY: as `unlock`.
    unsafe fn unlock_fair(&self, _guard: P::Guard) {
        self.hand_over();
    }
}

// SAFETY: Both methods return a `P::Guard` under the same conditions as `RawMutex::lock` above.
unsafe impl<P: Policy> RawMutexTimed for RawMutex<P> {
    type Duration = Duration;
    type Instant = Instant;

    fn try_lock_for(&self, timeout: Duration) -> Option<P::Guard> {
        // The clock is read only if the thread has to wait.
        if self.take_unless_owed() {
            return Some(P::Guard::NEW);
        }
        match Instant::now().checked_add(timeout) {
            Some(deadline) => self.try_lock_until(deadline),
            // A timeout beyond the range of the clock never expires.
            None => Some(self.lock()),
        }
    }

    fn try_lock_until(&self, deadline: Instant) -> Option<P::Guard> {
        let taken = self.take_unless_owed() || self.lock_contended(Limit::deadline(deadline));
        taken.then_some(P::Guard::NEW)
    }
}

impl<P: Policy> RawMutex<P> {
    /// Creates a mutex with these values of its two words.
    pub(crate) const fn with_words(held: u32, waiters: u32) -> Self {
        Self {
            held: Word::new(held),
            waiters: Word::new(waiters),
            counters: P::Counters::NEW,
            policy: PhantomData,
        }
    }

    /// Waits for the lock, or returns `None` when `cancel` is cancelled.
    pub(crate) fn lock_unless(&self, cancel: &Cancel) -> Option<P::Guard> {
        let guard = self.try_lock();
        // A wait that began now would only keep `Cancel::cancel` from returning.
        if guard.is_some() || cancel.is_cancelled() {
            return guard;
        }
        let waiting = cancel.register(&self.waiters);
        let taken = self.lock_contended(Limit::cancel(cancel));
        drop(waiting);
        taken.then_some(P::Guard::NEW)
    }

    /// Locks the mutex after a wait on a condition variable. The thread spins only briefly: if the
    /// notifier still holds the lock, this thread has probably taken its processor.
    pub(crate) fn lock_after_wake_up(&self) -> P::Guard {
        if !self.take_unless_owed() {
            let began = self.counters.wait_begins();
            if !self.spin(Spin::BRIEF) {
                // Without a limit, the wait ends only with the lock.
                let _ = self.wait(Limit::NEVER, Spin::NONE);
            }
            self.counters.wait_ends(began);
        }
        P::Guard::NEW
    }

    pub(crate) fn counters(&self) -> &P::Counters {
        &self.counters
    }

    /// Takes the lock if it is free and not owed to a waiter.
    #[inline]
    fn take_unless_owed(&self) -> bool {
        !self.is_owed() && self.take()
    }

    #[inline]
    fn is_owed(&self) -> bool {
        let owed = if P::FAIRNESS.is_strict() { u32::MAX } else { RESERVED };
        // Relaxed: it only decides whether to try; see the notes above.
        self.waiters.load(Relaxed) & owed != 0
    }

    /// Clears `waiters` if the lock is free, and only threads of a parent process wait for it.
    /// Returns whether it did so.
    #[cold]
    fn forget_inherited_waiters(&self) -> bool {
        let forget = |state| waiters::is_inherited(state, generation()).then_some(0);
        !self.is_locked() && self.change(forget).is_some()
    }

    #[inline]
    fn take(&self) -> bool {
        held::is_free(self.held.fetch_or(HELD, Acquire))
    }
}

// Waiting for the lock: as a newcomer, as a sleeper, and as the contender.
impl<P: Policy> RawMutex<P> {
    /// Waits for the lock; returns `false` if the limit came first.
    #[cold]
    fn lock_contended(&self, limit: Limit<'_>) -> bool {
        let began = self.counters.wait_begins();
        let taken = if P::FAIRNESS.is_strict() {
            self.wait(limit, Spin::LONG).is_ok()
        } else {
            self.arrive(limit)
        };
        if taken {
            self.counters.wait_ends(began);
        }
        taken
    }

    /// Unlocks a lock that this thread has just taken although it is reserved, and waits for it.
    /// The wait takes no reserved lock, so each thread delays the contender only once.
    #[cold]
    fn give_back_and_wait(&self) {
        // SAFETY: this thread has taken the lock, and has not made a guard for that acquisition.
        unsafe { self.unlock(P::Guard::NEW) };
        self.lock_contended(Limit::NEVER);
    }

    /// Waits as a newcomer that may overtake the waiters, and then as one of them.
    fn arrive(&self, limit: Limit<'_>) -> bool {
        let new_word = backoff::give_way::<P::Unlock>(&self.held, &self.counters, limit.yielding());
        // Relaxed: it only decides how to wait.
        let all_sleep = || waiters::all_sleep(self.waiters.load(Relaxed));
        let taken = self.spin(Spin::BRIEF)
            || all_sleep() && self.spin(Spin::LONG)
            || self.wait(limit, Spin::LONG).is_ok();
        if taken && let Some(word) = new_word {
            // Relaxed: the lock stays held. An exchange, unlike a store, passes the Release of a
            // contender's `look` on to the unlock.
            self.held.swap(word, Relaxed);
        }
        taken
    }

    /// Tries to take the lock for a moment, without announcing the thread.
    fn spin(&self, mut spin: Spin) -> bool {
        while spin.pause(&self.counters) {
            if !self.is_locked() && self.take_unless_owed() {
                return true;
            }
        }
        false
    }

    /// Announces the thread, and waits for the lock. As the contender, the thread may `spin`.
    fn wait(&self, limit: Limit<'_>, spin: Spin) -> Result<(), GaveUp> {
        let generation = generation();
        // Relaxed: the exchange below detects a stale value.
        let mut state = self.waiters.load(Relaxed);
        loop {
            let own = waiters::adopt(state, generation);
            let (next, place) = waiters::announce(own);
            // Acquire: a sleeper may fall asleep without reading the word again, so this exchange
            // has to see an earlier `stir`. Relaxed: a failed exchange learns only the value.
            match self.waiters.compare_exchange_weak(state, next, Acquire, Relaxed) {
                Err(newer) => state = newer,
                Ok(_) if place == Place::Contender => break,
                Ok(_) => {
                    self.sleep(next, limit)?;
                    break;
                }
            }
        }
        self.contend(limit, spin)
    }

    /// Sleeps until this thread gets the role of the contender. `state` is the value that its
    /// announcement stored.
    fn sleep(&self, mut state: u32, limit: Limit<'_>) -> Result<(), GaveUp> {
        let mut is_called = false;
        loop {
            let step = match state {
                _ if waiters::may_pick_up(state, is_called) => {
                    Some((waiters::pick_up(state), Ok(())))
                }
                _ if limit.is_over() => Some((waiters::withdraw(state), Err(GaveUp))),
                _ => None,
            };
            if let Some((next, end)) = step {
                // Relaxed, both: see the notes on the type.
                if self.waiters.compare_exchange_weak(state, next, Relaxed, Relaxed).is_ok() {
                    return end;
                }
            } else {
                self.counters.parked();
                is_called = self.waiters.wait_among(limit.mask(), state, limit.deadline);
            }
            // Acquire: a thread that sees the change by `stir` also sees the cancellation.
            state = self.waiters.load(Acquire);
        }
    }

    /// Waits as the contender, mostly awake, until this thread has taken the lock.
    fn contend(&self, limit: Limit<'_>, before_nap: Spin) -> Result<(), GaveUp> {
        let mut spin = before_nap;
        let mut has_to_reserve = P::FAIRNESS == Fairness::Bounded;
        loop {
            if !self.is_locked() && self.take() {
                self.change(|state| Some(waiters::leave(state)));
                return Ok(());
            }
            if limit.is_over() {
                self.resign();
                return Err(GaveUp);
            }
            if has_to_reserve {
                // Relaxed: see the notes on the type.
                self.waiters.fetch_or(RESERVED, Relaxed);
                has_to_reserve = false;
            } else if !spin.pause(&self.counters) {
                self.nap(limit);
                spin = before_nap;
            }
        }
    }

    /// Puts the contender to sleep until the next unlock.
    fn nap(&self, limit: Limit<'_>) {
        // Acquire: if `stir` has run just before, the check below sees the cancellation.
        let state = self.waiters.fetch_or(NAPPING, Acquire) | NAPPING;
        if limit.is_over() {
            return;
        }
        match P::Unlock::look(&self.held) {
            Some(word) if !held::is_free(word) => {
                self.counters.parked();
                self.waiters.wait_among(Role::Contender as u32, state, limit.deadline);
            }
            Some(_) => {}
            // An unlock may have missed this thread, which would then sleep forever.
            None => self.waiters.doze(state),
        }
    }

    /// Ends the contender's wait without the lock.
    fn resign(&self) {
        let before = self.change(|state| Some(waiters::resign(state)));
        if before.is_some_and(|state| state >= SLEEPER) {
            self.call_sleeper();
        }
    }
}

// Unlocking while threads wait.
impl<P: Policy> RawMutex<P> {
    /// Frees the lock and reserves it for a waiter, if there is one.
    fn hand_over(&self) {
        let reserved = self.change(|state| match state {
            _ if state & CONTENDER != 0 => Some(state | RESERVED),
            _ if state >= SLEEPER => Some(waiters::appoint(state) | RESERVED),
            _ => None,
        });
        P::Unlock::open(&self.held);
        if reserved.is_some_and(waiters::role_is_vacant) {
            self.call_sleeper();
        }
        // Relaxed: as in `unlock`.
        let state = self.waiters.load(Relaxed);
        if waiters::needs_attention(state) {
            self.attend(state);
        }
    }

    /// Serves the waiters after an unlock. Another thread may have taken the lock already.
    #[cold]
    fn attend(&self, state: u32) {
        if state & NAPPING != 0 {
            // Relaxed: see the notes on the type.
            if self.waiters.fetch_and(!NAPPING, Relaxed) & NAPPING != 0 {
                self.waiters.wake_among(Role::Contender as u32, 1);
            }
        } else {
            let appoint = |state| waiters::role_is_vacant(state).then(|| waiters::appoint(state));
            if self.change(appoint).is_some() {
                self.call_sleeper();
            }
        }
    }

    /// Wakes the sleeper that has waited longest, so that it picks up the token that this thread
    /// has set.
    ///
    /// If all sleepers are still on their way to sleep, the first `call()` wakes no thread. The
    /// sleepers may then fall asleep, because they cannot tell this token from an earlier token
    /// that they have seen. So the token is marked as stray. A sleeper that reads `waiters` after
    /// that picks up the token. A sleeper that fell asleep before the token was marked is woken by
    /// the second `call()` below.
    fn call_sleeper(&self) {
        let call = || self.waiters.wake_among(Role::Sleeper as u32, 1);
        if !call() && self.change(waiters::stray).is_some() {
            call();
        }
    }

    fn change(&self, step: impl Fn(u32) -> Option<u32>) -> Option<u32> {
        // Relaxed: see the notes on the type.
        change(&self.waiters, Relaxed, step)
    }
}

/// Applies `step` to `waiters` and returns the old value; `None` if `step` returns `None`.
fn change(waiters: &Word, order: Ordering, step: impl Fn(u32) -> Option<u32>) -> Option<u32> {
    // Relaxed: only a successful exchange orders anything.
    let mut state = waiters.load(Relaxed);
    loop {
        match waiters.compare_exchange_weak(state, step(state)?, order, Relaxed) {
            Ok(_) => return Some(state),
            Err(newer) => state = newer,
        }
    }
}

/// Makes the threads that wait with `cancel` on a lock's `waiters` check whether their wait has
/// to end.
///
/// This exchanges the value even if no thread waits. So a thread that announces itself later sees
/// the cancellation when it checks before its sleep.
pub(crate) fn stir(waiters: &Word, cancel: &Cancel) {
    // Release: pairs with the Acquire of a thread that is about to sleep.
    change(waiters, Release, |state| Some(waiters::stir(state)));
    waiters.wake_among(Role::Contender as u32, 1);
    waiters.wake_among(mask_of(cancel), u32::MAX);
}

/// Returns the further bit in the mask of the sleepers that wait with `cancel`. There are 29 such
/// bits, so a cancellation wakes few sleepers that have another `Cancel`.
fn mask_of(cancel: &Cancel) -> u32 {
    2 << (ptr::from_ref(cancel).addr() % 29)
}

/// The role in which a thread sleeps on `waiters`. The value is a futex bit mask, so an unlock can
/// wake the contender alone, or a sleeper alone.
#[derive(Clone, Copy, Debug)]
#[repr(u32)]
enum Role {
    /// The contender is the last to fall asleep. It sleeps apart, so that the kernel need not
    /// search all sleepers for it.
    Contender = Word::APART,
    Sleeper = 1,
}

/// What ends a wait before the lock is taken.
#[derive(Clone, Copy, Debug)]
struct Limit<'a> {
    deadline: Option<Instant>,
    cancel: Option<&'a Cancel>,
}

impl<'a> Limit<'a> {
    const NEVER: Self = Self { deadline: None, cancel: None };

    const fn deadline(deadline: Instant) -> Self {
        Self { deadline: Some(deadline), ..Self::NEVER }
    }

    const fn cancel(cancel: &'a Cancel) -> Self {
        Self { cancel: Some(cancel), ..Self::NEVER }
    }

    const fn yielding(&self) -> Yielding {
        match self {
            Self { deadline: None, cancel: None } => Yielding::Allowed,
            _ => Yielding::Forbidden,
        }
    }

    /// Returns the mask of a sleeper with this limit.
    fn mask(&self) -> u32 {
        Role::Sleeper as u32 | self.cancel.map_or(0, mask_of)
    }

    fn is_over(&self) -> bool {
        self.deadline.is_some_and(has_passed) || self.cancel.is_some_and(Cancel::is_cancelled)
    }
}

/// The limit ended the wait before the lock was taken.
struct GaveUp;
