//! The semaphore: an atomic word that counts the free permits, and a queue of waiters in a mutex.
//!
//! # The algorithm
//!
//! Besides the count, the word may have a flag: `CLOSED`, `GRACE`, or `WAITERS`, which tells a
//! release to serve the queue (`limit.rs`).
//!
//! 1. **Acquire.** If enough permits are free and no flag is set, one compare-and-swap takes them.
//! 2. **Wait.** Otherwise the request locks the queue, and reads the word again. One
//!    compare-and-swap then either takes the permits after all, or sets `WAITERS`. The request
//!    links its node into the queue, unlocks the queue, and sleeps (`acquire.rs`). The node is in
//!    the waiter's future or on its stack, so waiting does not allocate.
//! 3. **Release.** One `fetch_add` returns the permits. If the old value has no `WAITERS`, that is
//!    all.
//! 4. **Serve.** Otherwise the releasing thread locks the queue (`queue.rs`). If enough permits are
//!    free for the first waiter, the thread takes them on its behalf, and marks its node as
//!    granted. It wakes the waiter with the queue unlocked, and then serves the next ones.
//! 5. **Give up.** A waiter that times out or is dropped unlinks its node, or returns the permits
//!    if it was granted them meanwhile. Then it serves the queue.
//!
//! No wake-up is lost, because the count and the flag share a word. A release before step 2 makes
//! the compare-and-swap see the permits, and a release after it sees the flag.
//!
//! That is the policy `Fifo`. With `Bounded`, a smaller request may pass a first waiter whose
//! permits are not free yet. With `Barging`, step 1 ignores `WAITERS`, and step 4 only wakes one
//! waiter, which then competes for the permits.
//!
//! With `Turns`, a thread that becomes the first waiter has a *grace period*. In that time, step 4
//! does not take the last free permits for it. It only wakes (*calls*) the waiter, and replaces
//! `WAITERS` with `GRACE`. Further releases leave their permits free. The flag stops step 1, too, but
//! a thread may take free permits before step 2 while the period lasts. The period ends when the
//! called waiter runs, when a task joins the queue, or when its time is over. The waiter is then
//! served as with `Fifo`.

use core::fmt;
use core::future::ready;
use core::marker::PhantomData;
use core::mem;
use core::ops::DerefMut;
use core::sync::atomic::Ordering::{Relaxed, Release};
use core::time::Duration;
use std::sync::Arc;

use lockset_api::{
    Admission, AsyncLock, AsyncPermits, Deadline, Fence, Lock, Permits, TryError, until,
};

use crate::acquire::{self, Acquire, AcquireError};
use crate::limit::{self, CLOSED, GRACE, MAX_PERMITS, Try, WAITERS};
use crate::queue::{Context, Order, Queue, Room, Unfinished, Wake};
use crate::sync::recording::{Caller, FirstWait, Kind, Mode};
use crate::sync::{Grace, Mutex, Word};
use crate::{Permit, Policy};

/// A semaphore with a [`Policy`] of your choice. [`Semaphore`](crate::Semaphore) has the policy
/// [`Turns`](crate::Turns).
///
/// Threads and tasks wait in one queue. A request for several permits gets all of them at once.
/// While the request waits, no permits are set aside for it.
///
/// A waiter gives up when its deadline passes or its future is dropped, and leaves the queue. If
/// the waiter was granted permits or was woken just before it gave up, the next waiter is served
/// instead.
///
/// # Cost
///
/// While no request waits, taking free permits is one atomic exchange, and releasing permits is one
/// atomic addition. Neither takes a lock. Waiting allocates nothing: a waiter's place in the queue
/// is in its future, or on its thread's stack. No operation searches the queue. To avoid that, the
/// semaphore allocates an index if the limit falls below the size of a request that has waited.
///
/// # Panics in wakers
///
/// A waker is foreign code. It runs in the call that wakes the waiter, for example a release,
/// [`close`](Self::close) or a change of the limit. If the waker panics, that call panics. The rest
/// of the queue is still served, and no permit is lost. If a second waker panics meanwhile, the
/// process aborts, as always when a destructor panics during a panic.
///
/// A release serves several waiters before it calls their wakers. So a waker must not block until
/// another waiter has run.
///
/// # In a runtime
///
/// The semaphore is independent of any runtime. So a task that repeatedly acquires free permits
/// never yields to other tasks. A runtime's own semaphore can make the task yield.
///
/// # Notes about memory ordering
///
/// - If a thread releases permits, or adds permits by raising the limit, its earlier actions happen
///   before the actions of the next holder of those permits. Moreover, all changes of one semaphore
///   have a single total order. An acquisition sees what happened before every earlier release,
///   even a release of other permits.
/// - If a thread calls [`close`](Self::close), its earlier actions are visible to every thread that
///   gets [`AcquireError::Closed`].
/// - Nothing else is ordered. An acquisition is not ordered before later acquisitions. A failed
///   attempt, lowering the limit, forgetting permits and reading a count establish no ordering.
///   tokio's semaphore orders all of these.
/// - `acquire(0)` takes nothing. It only checks whether the semaphore is closed, like
///   [`is_closed`](Self::is_closed).
///
/// The semaphore counts its free permits in an atomic word, which provides the first guarantee. A
/// release is a Release addition to the word, and an acquisition is an Acquire exchange on the
/// word. All changes of the word are read-modify-writes, so each acquisition synchronizes with
/// every earlier addition. If another thread takes the permits for a waiter, that thread records
/// the grant in the waiter's queue node with a Release store. The waiter reads the grant with an
/// Acquire load.
pub struct SemaphoreWith<P: Policy> {
    /// The free permits and the flags, as the module `limit` describes.
    pub(crate) word: Word,
    /// The total number of permits. It changes only with the queue locked.
    pub(crate) limit: Word,
    /// The time in which running threads may overtake the first waiter.
    pub(crate) grace: Grace,
    /// Whether a request waits, instead of failing, if it asks for more permits than the limit.
    is_growing: bool,
    /// This fits into the padding after `is_growing`, so `diagnostics` does not change the size.
    #[allow(dead_code, reason = "only the feature `diagnostics` reads it")]
    pub(crate) first_wait: FirstWait,
    pub(crate) queue: Mutex<Queue>,
    policy: PhantomData<P>,
}

impl<P: Policy> SemaphoreWith<P> {
    /// Creates a semaphore with this many permits.
    ///
    /// A request for more permits than exist fails at once. To start with no permits and wait for a
    /// signal, use [`growing`](Self::growing).
    ///
    /// # Panics
    ///
    /// If `permits` is more than [`MAX_PERMITS`].
    #[must_use]
    #[track_caller]
    pub const fn new(permits: usize) -> Self {
        assert!(permits <= MAX_PERMITS, "a semaphore has at most `MAX_PERMITS` permits");
        Self {
            word: Word::new(limit::units(permits)),
            limit: Word::new(permits),
            grace: Grace::new(),
            is_growing: false,
            first_wait: FirstWait::new(),
            queue: Mutex::new(Queue::new()),
            policy: PhantomData,
        }
    }

    /// Creates a semaphore with this many permits, for a caller that will [add](Self::add_permits)
    /// more permits later. Typical uses are signalling between threads and token buckets.
    ///
    /// If a request asks for more permits than exist, it waits until there are enough. A semaphore
    /// made by [`new`](Self::new) refuses such a request.
    ///
    /// # Panics
    ///
    /// If `permits` is more than [`MAX_PERMITS`].
    ///
    /// ```
    /// use lockset::Semaphore;
    ///
    /// static READY: Semaphore = Semaphore::growing(0);
    ///
    /// let waiter = std::thread::spawn(|| READY.acquire(2).map(|both| both.forget()));
    /// READY.add_permits(1)?;
    /// READY.add_permits(1)?;
    /// waiter.join().unwrap().unwrap();
    /// assert_eq!(READY.limit(), 0);
    /// # Ok::<(), lockset::semaphore::LimitError>(())
    /// ```
    #[must_use]
    #[track_caller]
    pub const fn growing(permits: usize) -> Self {
        let mut semaphore = Self::new(permits);
        semaphore.is_growing = true;
        semaphore
    }

    /// Blocks the thread until `n` permits are granted.
    ///
    /// `acquire(0)` returns at once, even if others wait. In async code, use
    /// [`acquire_async`](Self::acquire_async), which does not block the thread.
    ///
    /// # Errors
    ///
    /// - [`AcquireError::TooMany`] if `n` is more than the limit, or the limit is lowered below `n`
    ///   during the wait. A [`growing`](Self::growing) semaphore refuses only requests for more
    ///   than [`MAX_PERMITS`].
    /// - [`AcquireError::Closed`] if the semaphore is closed before the permits are granted.
    ///
    /// ```
    /// use lockset::{AcquireError, Semaphore};
    ///
    /// let semaphore = Semaphore::new(2);
    /// let both = semaphore.acquire(2).unwrap();
    /// assert!(semaphore.try_acquire(1).is_err());
    /// drop(both);
    /// let error = semaphore.acquire(3).unwrap_err();
    /// assert!(matches!(error, AcquireError::TooMany { asked: 3, limit: 2, .. }));
    /// ```
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire(&self, n: usize) -> Result<Permit<&Self>, AcquireError> {
        acquire::acquire_until(self, n, Deadline::NEVER, caller()).map(granted)
    }

    /// Like [`acquire`](Self::acquire), but the permits own a share of the semaphore (an [`Arc`])
    /// instead of borrowing the semaphore.
    ///
    /// # Errors
    ///
    /// Like [`acquire`](Self::acquire).
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_owned(self: &Arc<Self>, n: usize) -> Result<Permit<Arc<Self>>, AcquireError> {
        acquire::acquire_until(Arc::clone(self), n, Deadline::NEVER, caller()).map(granted)
    }

    /// Blocks the thread until `n` permits are granted, or `deadline` has passed.
    ///
    /// ```
    /// use lockset::{Deadline, Semaphore};
    /// use std::time::Duration;
    ///
    /// let gateway = Semaphore::new(1);
    /// let _held = gateway.acquire(1)?;
    /// assert!(gateway.acquire_until(1, Deadline::after(Duration::from_millis(10))).is_err());
    /// # Ok::<(), lockset::AcquireError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) once `deadline` has passed. Otherwise as
    /// [`acquire`](Self::acquire).
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Permit<&Self>, TryError<AcquireError>> {
        acquire::acquire_until(self, n, deadline, caller())?.ok_or_else(TryError::timed_out)
    }

    /// Like [`acquire_until`](Self::acquire_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`acquire_until`](Self::acquire_until).
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire_for(
        &self,
        n: usize,
        timeout: Duration,
    ) -> Result<Permit<&Self>, TryError<AcquireError>> {
        self.acquire_until(n, Deadline::after(timeout))
    }

    /// Like [`acquire_until`](Self::acquire_until), with permits that own a share of the semaphore.
    ///
    /// # Errors
    ///
    /// As [`acquire_until`](Self::acquire_until).
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_owned_until(
        self: &Arc<Self>,
        n: usize,
        deadline: Deadline,
    ) -> Result<Permit<Arc<Self>>, TryError<AcquireError>> {
        acquire::acquire_until(Arc::clone(self), n, deadline, caller())?
            .ok_or_else(TryError::timed_out)
    }

    /// Like [`acquire_owned_until`](Self::acquire_owned_until), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`acquire_owned_until`](Self::acquire_owned_until).
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire_owned_for(
        self: &Arc<Self>,
        n: usize,
        timeout: Duration,
    ) -> Result<Permit<Arc<Self>>, TryError<AcquireError>> {
        self.acquire_owned_until(n, Deadline::after(timeout))
    }

    /// Takes `n` permits if they are free and no request has to wait. With the policy
    /// [`Barging`](crate::Barging), takes free permits even if requests wait.
    ///
    /// ```
    /// let gateway = lockset::Semaphore::new(1);
    /// let _held = gateway.try_acquire(1)?;
    /// assert!(gateway.try_acquire(1).is_err());
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Busy`](TryError::Busy) if the request would have to wait. Otherwise as
    /// [`acquire`](Self::acquire).
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire(&self, n: usize) -> Result<Permit<&Self>, TryError<AcquireError>> {
        self.try_acquire_as(n, caller())
    }

    /// Like [`try_acquire`](Self::try_acquire), with permits that own a share of the semaphore.
    ///
    /// # Errors
    ///
    /// As [`try_acquire`](Self::try_acquire).
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire_owned(
        self: &Arc<Self>,
        n: usize,
    ) -> Result<Permit<Arc<Self>>, TryError<AcquireError>> {
        let caller = caller();
        self.try_take(n).map(|()| Permit::new(Arc::clone(self), n, caller))
    }

    /// Waits as a task until `n` permits are granted, with any async runtime or without a runtime.
    ///
    /// Nothing happens before the first poll. Cancel-safe: if the future is dropped, the request
    /// leaves the queue, and permits that were already granted to it are released.
    ///
    /// ```
    /// let gateway = lockset::Semaphore::new(3);
    /// lockset::block_on(async {
    ///     let permits = gateway.acquire_async(2).await?;
    ///     assert_eq!(permits.count(), 2);
    ///     Ok::<(), lockset::AcquireError>(())
    /// })?;
    /// # Ok::<(), lockset::AcquireError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Like [`acquire`](Self::acquire).
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_async(&self, n: usize) -> Acquire<&Self> {
        Acquire::new(self, n, caller())
    }

    /// Like [`acquire_until`](Self::acquire_until), for a task. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`acquire_until`](Self::acquire_until).
    ///
    /// # Panics
    ///
    /// As [`AsyncLock::lock_until_async`].
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_until_async(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Permit<&Self>, TryError<AcquireError>>> + Send {
        until(deadline, self.acquire_async(n))
    }

    /// Like [`acquire_until_async`](Self::acquire_until_async), but waits for at most `timeout`.
    ///
    /// # Errors
    ///
    /// As [`acquire_until_async`](Self::acquire_until_async).
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn try_acquire_for_async(
        &self,
        n: usize,
        timeout: Duration,
    ) -> impl Future<Output = Result<Permit<&Self>, TryError<AcquireError>>> + Send {
        self.acquire_until_async(n, Deadline::after(timeout))
    }

    /// Like [`acquire_async`](Self::acquire_async), with permits that own a share of the semaphore.
    ///
    /// # Errors
    ///
    /// Like [`acquire`](Self::acquire).
    ///
    /// ```
    /// use std::sync::Arc;
    /// use lockset::Semaphore;
    ///
    /// let semaphore = Arc::new(Semaphore::new(1));
    /// let permit = lockset::block_on(semaphore.acquire_owned_async(1)).unwrap();
    /// std::thread::spawn(move || drop(permit)).join().unwrap();
    /// assert_eq!(semaphore.available(), 1);
    /// ```
    #[inline]
    #[cfg_attr(feature = "diagnostics", track_caller)]
    pub fn acquire_owned_async(self: &Arc<Self>, n: usize) -> Acquire<Arc<Self>> {
        Acquire::new(Arc::clone(self), n, caller())
    }

    /// Fails all waiters and all later requests with [`AcquireError::Closed`]. Permits that are
    /// held, or were granted before this call, stay valid.
    pub fn close(&self) {
        self.adjust(|| {
            // Release: see the notes on the type.
            self.word.fetch_or(CLOSED, Release);
        });
    }

    /// Returns whether the semaphore is closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        // Acquire: see the notes on the type.
        limit::is_closed(self.word.load(core::sync::atomic::Ordering::Acquire))
    }

    #[inline]
    pub(crate) fn take(&self, n: usize) -> Try {
        limit::take(&self.word, n, P::RULES.obstacles())
    }

    /// Like [`take`](Self::take), for a thread that spins before it joins the queue. The thread
    /// overtakes the waiters as far as the policy allows. Returns `None` if spinning is of no use.
    #[inline]
    pub(crate) fn overtake(&self, n: usize) -> Option<Try> {
        // Relaxed: the value only decides what to try, and `take` reads the word again.
        let seen = self.word.load(Relaxed);
        match limit::flags(seen) {
            _ if P::RULES.is_open => Some(self.take(n)),
            0 => Some(self.take(n)),
            GRACE if !limit::has(seen, n) => Some(Try::Busy),
            GRACE if self.grace.seems_to_run() => Some(limit::take(&self.word, n, WAITERS)),
            // The next release may only call the first waiter.
            WAITERS if self.grace.is_running() => Some(Try::Busy),
            _ => None,
        }
    }

    /// Returns whether the first waiter has been called in its grace period, and has not run since.
    pub(crate) fn awaits_called(&self) -> bool {
        // Relaxed: the flag publishes no data, and a thread sees what its own releases have set.
        P::RULES.has_grace && limit::flags(self.word.load(Relaxed)) == GRACE
    }

    /// Like [`take`](Self::take), for a caller that will not join the queue.
    #[inline]
    pub(crate) fn take_now(&self, n: usize) -> Try {
        match self.take(n) {
            Try::Busy if !P::RULES.is_open => self.take_spare(n),
            answer => answer,
        }
    }

    /// Takes `n` permits if enough remain for all waiters. A release serves a few waiters at a
    /// time, so such waiters are still in the queue while the first of them already runs.
    #[cold]
    fn take_spare(&self, n: usize) -> Try {
        if self.available() < n {
            return Try::Busy;
        }
        let queue = self.queue.lock();
        if self.is_closed() {
            return Try::Closed;
        }
        let wanted = queue.wanted();
        let taken = limit::take(&self.word, n.saturating_add(wanted), 0);
        if taken == Try::Taken {
            // The release that freed these permits, or a called waiter, has yet to serve the queue.
            self.give_back(wanted);
        }
        taken
    }

    #[inline]
    fn try_acquire_as(
        &self,
        n: usize,
        caller: Caller,
    ) -> Result<Permit<&Self>, TryError<AcquireError>> {
        self.try_take(n).map(|()| Permit::new(self, n, caller))
    }

    #[inline]
    fn try_take(&self, n: usize) -> Result<(), TryError<AcquireError>> {
        match self.take_now(n) {
            Try::Taken => Ok(()),
            Try::Closed => Err(AcquireError::Closed.into()),
            Try::Busy if n > self.most() => {
                Err(AcquireError::TooMany { asked: n, limit: self.limit() }.into())
            }
            Try::Busy => Err(TryError::busy()),
        }
    }

    /// Releases `n` permits.
    #[inline]
    pub(crate) fn release(&self, n: usize) {
        let before = self.give_back(n);
        let flags = if P::RULES.has_grace { GRACE | WAITERS } else { WAITERS };
        if before & flags != 0 {
            self.serve_after_release(before);
        }
    }

    /// Adds `n` permits to the word, and returns the word's old value. If [`WAITERS`] is set in the
    /// old value, the caller must serve the queue afterwards.
    #[inline]
    pub(crate) fn give_back(&self, n: usize) -> usize {
        // Release: see the notes on the type.
        self.word.fetch_add(limit::units(n), Release)
    }

    /// Serves the queue, unless a called waiter will do that. If that waiter gets no processor, the
    /// waiters behind it must not sleep beside more and more free permits.
    #[cold]
    fn serve_after_release(&self, before: usize) {
        let is_in_grace = P::RULES.has_grace && limit::flags(before) == GRACE;
        if !is_in_grace || limit::has(before, 1) && !self.grace.seems_to_run() {
            self.serve();
        }
    }

    pub(crate) fn serve(&self) {
        self.visit(|_| {});
    }

    /// Runs `change` with the queue locked. Then serves the queue, and wakes waiters with the queue
    /// unlocked.
    pub(crate) fn visit<R>(&self, change: impl FnOnce(&mut Queue) -> R) -> R {
        self.visit_in(Order::OfPolicy, change)
    }

    /// Like [`visit`](Self::visit), for a change of the limit, and for closing. Such a change
    /// leaves no permits to running threads.
    pub(crate) fn adjust<R>(&self, change: impl FnOnce() -> R) -> R {
        // Relaxed: the word publishes no data here, and a thread sees its own earlier releases.
        let seen = self.word.load(Relaxed);
        // Those releases may have left it to a called waiter to serve the queue. The change must
        // not take their permits away from the waiters.
        if P::RULES.has_grace && limit::flags(seen) != 0 && limit::has(seen, 1) {
            self.serve_in_batches(Order::Strict);
        }
        self.visit_in(Order::Strict, |_| change())
    }

    #[inline]
    fn visit_in<R>(&self, order: Order, change: impl FnOnce(&mut Queue) -> R) -> R {
        let mut queue = self.queue.lock();
        let result = change(&mut queue);
        // Most visits wake at most one waiter, and need no room for a batch.
        if self.serve_and_wake::<1>(queue, order).is_err() {
            self.serve_in_batches(order);
        }
        result
    }

    #[inline(never)]
    fn serve_in_batches(&self, order: Order) {
        while self.serve_and_wake::<BATCH>(self.queue.lock(), order).is_err() {}
    }

    /// Serves up to `N` waiters, unlocks the queue, and wakes them.
    #[inline]
    fn serve_and_wake<const N: usize>(
        &self,
        mut queue: impl DerefMut<Target = Queue>,
        order: Order,
    ) -> Result<(), Unfinished> {
        let mut wakes = [const { None }; N];
        let served = queue.serve(&Context { order, ..self.context() }, &mut wakes.iter_mut());
        drop(queue);
        let mut rest = ServeRest { semaphore: self, wakes: wakes.iter_mut() };
        rest.wake_all();
        mem::forget(rest);
        served
    }

    /// The caller must have locked the queue.
    pub(crate) fn context(&self) -> Context<'_, P> {
        Context {
            word: &self.word,
            grace: &self.grace,
            most: self.most(),
            order: Order::OfPolicy,
            policy: PhantomData,
        }
    }

    fn most(&self) -> usize {
        if self.is_growing { MAX_PERMITS } else { self.limit() }
    }
}

impl<P: Policy> fmt::Debug for SemaphoreWith<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Semaphore")
            .field("limit", &self.limit())
            .field("available", &self.available())
            .field("is_closed", &self.is_closed())
            .finish_non_exhaustive()
    }
}

impl<P: Policy> Permits for SemaphoreWith<P> {
    type Permit<'a> = Permit<&'a Self>;
    type Error = AcquireError;

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn acquire(&self, n: usize) -> Result<Permit<&Self>, AcquireError> {
        self.acquire(n)
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn try_acquire(&self, n: usize) -> Result<Permit<&Self>, TryError<AcquireError>> {
        self.try_acquire(n)
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Permit<&Self>, TryError<AcquireError>> {
        self.acquire_until(n, deadline)
    }

    fn release_permits<'a>(permits: Self::Permit<'a>) -> Result<(), AcquireError>
    where
        Self: 'a,
    {
        drop(permits);
        Ok(())
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.most())
    }
}

impl<P: Policy> AsyncPermits for SemaphoreWith<P> {
    type Permit<'a> = Permit<&'a Self>;
    type Error = AcquireError;

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn acquire_async(
        &self,
        n: usize,
    ) -> impl Future<Output = Result<Permit<&Self>, AcquireError>> + Send {
        self.acquire_async(n)
    }

    fn release_permits_async<'a>(
        permits: Self::Permit<'a>,
    ) -> impl Future<Output = Result<(), AcquireError>> + Send
    where
        Self: 'a,
    {
        drop(permits);
        ready(Ok(()))
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.most())
    }
}

/// Locking takes one permit, so the lock has as many holders as the semaphore has permits. It is
/// exclusive only with a single permit.
impl<P: Policy> Lock for SemaphoreWith<P> {
    type Guard<'a> = Permit<&'a Self>;
    type Error = AcquireError;

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn lock(&self) -> Result<Permit<&Self>, AcquireError> {
        self.acquire(1)
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn try_lock(&self) -> Result<Permit<&Self>, TryError<AcquireError>> {
        self.try_acquire(1)
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn lock_until(&self, deadline: Deadline) -> Result<Permit<&Self>, TryError<AcquireError>> {
        self.acquire_until(1, deadline)
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release<'a>(guard: Self::Guard<'a>) -> Result<(), AcquireError>
    where
        Self: 'a,
    {
        drop(guard);
        Ok(())
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.most())
    }
}

/// Locking takes one permit, as with [`Lock`].
impl<P: Policy> AsyncLock for SemaphoreWith<P> {
    type Guard<'a> = Permit<&'a Self>;
    type Error = AcquireError;

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn lock_async(&self) -> impl Future<Output = Result<Permit<&Self>, AcquireError>> + Send {
        self.acquire_async(1)
    }

    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn try_lock_async(
        &self,
    ) -> impl Future<Output = Result<Permit<&Self>, TryError<AcquireError>>> + Send {
        let caller = caller();
        async move { self.try_acquire_as(1, caller) }
    }

    fn fence<'a>(_: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        None
    }

    fn release_async<'a>(
        guard: Self::Guard<'a>,
    ) -> impl Future<Output = Result<(), AcquireError>> + Send
    where
        Self: 'a,
    {
        drop(guard);
        ready(Ok(()))
    }

    fn admission_rules(&self) -> Admission {
        Admission::Permits(self.most())
    }
}

/// How many waiters are served each time that the queue is locked, if a release serves a crowd. The
/// woken waiters soon need that lock themselves.
const BATCH: usize = 32;

/// Served waiters that have yet to be woken. The destructor runs only if a waker panics. It wakes
/// the other waiters, and serves the rest of the queue.
struct ServeRest<'a, P: Policy> {
    semaphore: &'a SemaphoreWith<P>,
    wakes: Room<'a>,
}

impl<P: Policy> ServeRest<'_, P> {
    #[inline]
    fn wake_all(&mut self) {
        self.wakes.by_ref().filter_map(Option::take).for_each(Wake::wake);
    }
}

impl<P: Policy> Drop for ServeRest<'_, P> {
    fn drop(&mut self) {
        self.wake_all();
        self.semaphore.serve();
    }
}

#[inline]
#[cfg_attr(feature = "diagnostics", track_caller)]
pub(crate) fn caller() -> Caller {
    Caller::here(Kind::Semaphore, Mode::Shared)
}

/// Returns the permits of a wait without a deadline.
#[inline]
fn granted<T>(permits: Option<T>) -> T {
    permits.expect("there is no deadline")
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use super::*;
    use crate::{Barging, Bounded, Fifo, Turns};

    /// How long to wait for the other thread, which hangs if it needs the lock of the queue.
    const LONGEST: Duration = Duration::from_secs(60);

    #[test]
    fn free_permits_are_acquired_without_locking_the_queue() {
        fn case<P: Policy>() {
            let semaphore = &SemaphoreWith::<P>::new(1);
            // This serves the queue, which must leave no flag behind.
            semaphore.add_permits(1).unwrap();
            let queue = semaphore.queue.lock();
            thread::scope(|scope| {
                let (done, is_done) = mpsc::channel();
                scope.spawn(move || {
                    drop(semaphore.acquire(2).unwrap());
                    drop(semaphore.try_acquire(1).unwrap());
                    done.send(())
                });
                let answer = is_done.recv_timeout(LONGEST);
                // Unlock before the assertion, so that the other thread ends in any case.
                drop(queue);
                assert_eq!(answer, Ok(()), "the other thread should not need the queue's lock");
            });
        }
        case::<Turns>();
        case::<Fifo>();
        case::<Bounded>();
        case::<Barging>();
    }
}
