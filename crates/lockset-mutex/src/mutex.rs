//! The mutex: one word says whether it is held, and a second word says who waits.

use core::fmt::Debug;
use core::marker::PhantomData;
use core::ptr;
use core::sync::atomic::Ordering::{self, AcqRel, Acquire, Relaxed, Release};
use std::time::{Duration, Instant};

use lock_api::{RawMutex as _, RawMutexFair, RawMutexTimed};

use crate::cancel::Cancel;
use crate::policy::{Counters, GuardMarker, Policy};
use crate::sync::{
    History, Word, generation, has_passed, heavy_fence, light_fence, turns, yield_now,
};
use crate::waiters::{self, CONTENDER, NAPPING, Place, RESERVED, SLEEPER, TOKEN};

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
/// Any running thread may take a free lock, which keeps the lock busy. Once the contender has been
/// overtaken for long enough, it reserves the lock for itself. A thread that has to wait again and
/// again yields its processor at short intervals, so that threads without a processor get the lock,
/// too. So does a newcomer before it joins other waiters. A wait that has a deadline or can be
/// cancelled does neither.
///
/// Invariants:
/// 1. `held` is `HELD` exactly while a thread holds the lock: only the exchange from `FREE` to
///    `HELD` takes it.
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
///    to take it.
/// 8. A contender that gives up passes its role on to the next sleeper. A sleeper that was woken
///    for the role picks up the token first, even if its deadline has passed or its wait is
///    cancelled. The reservation is not passed on, because it was made for the old contender, which
///    had waited for a long time.
/// 9. `waiters` names the *generation* of the process whose threads it describes. A forked child
///    has another generation, and treats an inherited value like 0. So a child never waits for a
///    thread that exists only in its parent.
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

/// The value of `held` while no thread holds the lock.
const FREE: u32 = 0;
/// The value of `held` while a thread holds the lock.
const HELD: u32 = 1;

// SAFETY: Invariant 1 is mutual exclusion: only the thread whose exchange changed `FREE` returns a
// `P::Guard`. Only `unlock` and `unlock_fair`, which consume that guard, store `FREE` again. The
// orderings are those of the notes above. A locked mutex may be moved or dropped: its two words own
// nothing, and no thread waits then, since a waiter would borrow the mutex. No method unwinds
// between taking the lock and returning the guard.
unsafe impl<P: Policy> lock_api::RawMutex for RawMutex<P> {
    const INIT: Self = Self::with_waiters(0);

    type Guard = P::Guard;

    #[inline]
    fn lock(&self) -> P::Guard {
        if !self.take_unless_owed() {
            self.lock_contended(Limit::NEVER);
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
        if P::FAIRNESS.is_strict && self.waiters.load(Relaxed) != 0 {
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
        self.held.load(Relaxed) != FREE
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
    /// Creates a free mutex with this value of `waiters`.
    pub(crate) const fn with_waiters(waiters: u32) -> Self {
        Self {
            held: Word::new(FREE),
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
        let waiting = cancel.attend(&self.waiters);
        let taken = self.lock_contended(Limit::cancel(cancel));
        drop(waiting);
        taken.then_some(P::Guard::NEW)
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
        let owed = if P::FAIRNESS.is_strict { u32::MAX } else { RESERVED };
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
        self.held.compare_exchange(FREE, HELD, Acquire, Relaxed).is_ok()
    }
}

/// How often a newcomer yields its processor before it joins other waiters. More yields lengthen
/// the longest waits.
const NEWCOMER_YIELDS: u32 = 2;

/// How long a newcomer spins: longer than a short critical section takes, and much shorter than
/// going to sleep and waking up. This constant and those below are in nanoseconds.
const NEWCOMER: u32 = 1_500;
/// A newcomer's first pause between two checks of the lock. Each further pause is twice as long.
const NEWCOMER_FIRST: u32 = 100;
/// A lock is *hot* if a newcomer sees it free within this time, and another thread still takes it
/// first. Then sections are short, and threads return sooner than the lock's cache line can move
/// to another processor.
const EARLY: u32 = 600;
/// How long a newcomer stays away from a hot lock. One thread that takes such a lock again and
/// again gets more done than two threads that take it in turn.
const HOT_PAUSE: u32 = 8_000;
/// The contender's first pause between two checks of the lock. Each further pause is twice as long
/// as the one before, until the contender's *patience* is over. Its patience is the time for which
/// it lets others overtake it.
const CONTENDER_FIRST: u32 = 400;
/// The contender's longest pause. Each check takes the lock's cache line away from the thread that
/// uses the lock, so a contender checks a busy lock rarely.
const CONTENDER_LONGEST: u32 = 6_600;
/// The pause of a contender for which the lock is reserved. No other thread can take the lock, so
/// each delay holds up all threads.
const RESERVED_PAUSE: u32 = 50;
/// How long a contender stays awake once its patience is over. If it has not got the lock by then,
/// the holder is asleep, or its critical section is long.
const LONGEST: u32 = 20_000;

// Waiting for the lock: as a newcomer, as a sleeper, and as the contender.
impl<P: Policy> RawMutex<P> {
    /// Waits for the lock; returns `false` if the limit came first.
    #[cold]
    fn lock_contended(&self, limit: Limit<'_>) -> bool {
        let began = self.counters.wait_begins();
        let taken =
            if P::FAIRNESS.is_strict { self.wait(limit).is_ok() } else { self.arrive(limit) };
        if taken {
            self.counters.wait_ends(began);
        }
        taken
    }

    /// Waits as a newcomer that may overtake the waiters, and then as one of them.
    fn arrive(&self, limit: Limit<'_>) -> bool {
        let mut history = History::recall(ptr::from_ref(self).addr());
        // A thread that has yielded would notice its limit only when the scheduler runs it again.
        // With a single processor, a waiter does not spin, and soon sleeps anyway.
        let may_yield = limit.is_never() && turns(NEWCOMER) > 0;
        if may_yield && history.is_slice_over() {
            history.end_slice();
        }
        let mut taken = self.spin(&mut history) || may_yield && self.yield_to_waiters(&mut history);
        if !taken {
            taken = self.wait(limit).is_ok();
            history.resume();
        }
        history.keep();
        taken
    }

    /// Tries to take the lock for a moment, without announcing the thread.
    fn spin(&self, history: &mut History) -> bool {
        if history.is_hot() {
            self.pause(turns(HOT_PAUSE));
        }
        let (mut pause, mut spent, mut has_lost) = (turns(NEWCOMER_FIRST), 0, false);
        loop {
            // Relaxed: it only decides whether to try.
            if self.held.load(Relaxed) == FREE {
                if self.take_unless_owed() {
                    return true;
                }
                if spent < turns(EARLY) && !has_lost {
                    has_lost = true;
                    history.heat();
                    self.pause(turns(HOT_PAUSE));
                    continue;
                }
            }
            if spent >= turns(NEWCOMER) {
                // Without a lost race, the sections seem to be long.
                if !has_lost {
                    history.cool();
                }
                return false;
            }
            spent += self.pause(pause);
            pause *= 2;
        }
    }

    /// If other threads wait already, yields the processor and tries to take the lock. The holder
    /// or the contender may be waiting for this processor.
    fn yield_to_waiters(&self, history: &mut History) -> bool {
        // Relaxed, both: they only decide whether to yield, and whether to try.
        self.waiters.load(Relaxed) != 0
            && (0..NEWCOMER_YIELDS).any(|_| {
                history.end_slice();
                self.held.load(Relaxed) == FREE && self.take_unless_owed()
            })
    }

    fn wait(&self, limit: Limit<'_>) -> Result<(), GaveUp> {
        let generation = generation();
        // Relaxed: the exchange below detects a stale value.
        let mut state = self.waiters.load(Relaxed);
        loop {
            let own = waiters::adopt(state, generation);
            let (next, place) = waiters::announce(own, P::FAIRNESS.skips);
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
        self.contend(limit)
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
    fn contend(&self, limit: Limit<'_>) -> Result<(), GaveUp> {
        let (mut pause, mut spent, mut has_asked) = (turns(CONTENDER_FIRST), 0, false);
        loop {
            // Relaxed: it only decides whether to try.
            if self.held.load(Relaxed) == FREE && self.take() {
                self.change(|state| Some(waiters::leave(state)));
                return Ok(());
            }
            if limit.is_over() {
                self.resign();
                return Err(GaveUp);
            }
            if !has_asked && spent < self.patience() {
                spent += self.pause(pause);
                pause = (2 * pause).min(turns(CONTENDER_LONGEST));
            } else if !has_asked && P::FAIRNESS.patience.is_some() {
                // Relaxed: see the notes on the type.
                self.waiters.fetch_or(RESERVED, Relaxed);
                (pause, spent, has_asked) = (turns(RESERVED_PAUSE), 0, true);
            } else if spent < turns(LONGEST) {
                spent += self.pause(pause);
            } else {
                self.nap(limit);
                spent = 0;
            }
        }
    }

    /// Returns how many turns of the spin loop the contender waits before it reserves the lock.
    fn patience(&self) -> u32 {
        let patience = P::FAIRNESS.patience.map_or(0, |patience| {
            // Relaxed: an estimate is enough.
            let has_sleepers = self.waiters.load(Relaxed) >= SLEEPER;
            if has_sleepers { patience.with_sleepers } else { patience.alone }
        });
        turns(patience)
    }

    /// Puts the contender to sleep until the next unlock.
    fn nap(&self, limit: Limit<'_>) {
        // Acquire: if `stir` has run just before, the check below sees the cancellation.
        let state = self.waiters.fetch_or(NAPPING, Acquire) | NAPPING;
        if limit.is_over() {
            return;
        }
        match P::Unlock::look(&self.held) {
            Some(HELD) => {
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

    /// Spins, and returns how many turns to count. That is never 0, so that a wait also stops
    /// spinning if its pause was computed before the thread could spin.
    fn pause(&self, turns: u32) -> u32 {
        self.counters.spun(turns);
        self.held.pause(HELD, turns);
        turns.max(1)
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
        } else if state & TOKEN != 0 {
            // The new contender was woken but does not run yet. It may be waiting for this thread's
            // processor: some schedulers do not move a thread even if another processor is idle.
            if self.change(waiters::courtesy).is_some() {
                yield_now();
            }
        } else if waiters::role_is_vacant(state) {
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

    const fn is_never(&self) -> bool {
        self.deadline.is_none() && self.cancel.is_none()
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

/// A way to free the lock and then reliably see the waiters.
///
/// An unlock stores `FREE` in one word and then reads another, in which waiters announce
/// themselves. A contender that goes to sleep announces that in the second word and then reads the
/// first. At least one of the two threads must see the other thread's write. But processors and
/// compilers may move a read before an earlier store, so both sides have to prevent that: Dekker's
/// problem (1965).
///
/// The two methods of an implementation rely on each other.
#[doc(hidden)]
pub trait Unlock: Debug + 'static {
    /// Frees the lock. Later reads of another word cannot move before this write.
    fn open(held: &Word);

    /// Returns the lock's word. Earlier stores and exchanges cannot move after this read.
    ///
    /// Returns `None` if that order cannot be guaranteed. Then an unlock may miss the caller.
    fn look(held: &Word) -> Option<u32>;
}

/// Solves Dekker's problem by an exchange of the lock's word on both sides.
///
/// # Notes about memory ordering
///
/// The two exchanges are ordered in the word's history. If the holder's exchange comes later, its
/// Acquire half reads what the waiter's Release half wrote, so the holder sees the announcement. If
/// the waiter's exchange comes later, the waiter reads that the lock is free.
#[derive(Debug)]
pub enum Exchange {}

/// Solves Dekker's problem with a fence that acts on all processors. The waiter executes this
/// fence: see [`heavy_fence`]. So the holder needs only a plain store and a compiler fence.
#[derive(Debug)]
pub enum Store {}

impl Unlock for Exchange {
    #[inline]
    fn open(held: &Word) {
        // Release: the next holder sees what this one did. Acquire: see the notes above.
        held.swap(FREE, AcqRel);
    }

    fn look(held: &Word) -> Option<u32> {
        // Release: a holder that exchanges later sees the announcement. A plain load would not
        // guarantee that. Acquire is not needed, since no later read depends on this one.
        Some(held.fetch_or(0, Release))
    }
}

impl Unlock for Store {
    #[inline]
    fn open(held: &Word) {
        // Release: the next holder sees what this one did.
        held.store(FREE, Release);
        light_fence();
    }

    fn look(held: &Word) -> Option<u32> {
        heavy_fence().ok()?;
        // Relaxed: the fence has already ordered this read, and the read acquires nothing.
        Some(held.load(Relaxed))
    }
}
