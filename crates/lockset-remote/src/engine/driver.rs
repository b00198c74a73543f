//! The driver, which does the I/O for leases. The driver is either a thread that this crate starts,
//! or a tokio runtime that the caller provides.

use core::hint::spin_loop;
use core::mem;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use std::time::Instant;

use lockset_api::{Deadline, Error, ErrorKind, block_on};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{self, Receiver};
use tokio::task::{self, coop, unconstrained};

use super::Engine;
use super::acquire::Acquisition;
use super::release::Release;
use crate::clock::now;
use crate::process::{Process, ProcessState, Unfinished};
use crate::store::Direct;

#[derive(Clone, Debug)]
pub(crate) enum Driver {
    /// A thread of this crate. It renews leases even while all threads of the caller's runtime are
    /// stuck, and releases leases even after that runtime was shut down.
    Process,
    /// A runtime that the caller has to keep running.
    Given(Handle),
    /// A runtime of the caller whose clock is paused.
    Paused(Handle),
}

impl Driver {
    /// Returns the caller's runtime if its clock is paused, and the thread of this crate otherwise.
    pub(crate) fn for_callers_clock() -> Self {
        Handle::try_current().ok().filter(|_| is_paused()).map_or(Self::Process, Self::Paused)
    }

    /// Returns the driver's clock, for code that also runs on the caller's threads. There, [`now`]
    /// would read the clock of the caller's runtime, which may be simulated.
    pub(crate) fn clock(&self) -> fn() -> Instant {
        match self {
            Self::Process => Instant::now,
            Self::Given(_) | Self::Paused(_) => now,
        }
    }

    /// Converts `deadline` to the driver's clock. Returns `None` if it has passed.
    ///
    /// A paused clock has no fixed relation to the system's clock, on which [`Deadline::after`]
    /// counts. So in paused time, the timeout of such a deadline counts from this call.
    pub(crate) fn ahead(&self, deadline: Deadline) -> Option<Deadline> {
        let Some(instant) = deadline.instant() else { return Some(deadline) };
        let (Self::Given(handle) | Self::Paused(handle)) = self else {
            return (!deadline.has_passed()).then_some(deadline);
        };
        let _entered = handle.enter();
        let instant = match deadline.timeout().filter(|_| is_paused()) {
            Some(timeout) => now().checked_add(timeout),
            None => Some(instant),
        };
        instant.map_or(Some(Deadline::NEVER), |at| (now() < at).then_some(Deadline::at(at)))
    }

    pub(crate) fn handle(&self) -> Result<&Handle, Error> {
        match self {
            Self::Process => ProcessState::current().driver(),
            Self::Given(handle) | Self::Paused(handle) => Ok(handle),
        }
    }

    /// Delays the exit of the process until the returned value is dropped. Returns `None` if the
    /// driver is a runtime of the caller, because that runtime may already have stopped when the
    /// process exits.
    pub(crate) fn unfinished(&self) -> Option<Unfinished> {
        matches!(self, Self::Process).then(Unfinished::begin)
    }

    /// Blocks the thread until `work` is done.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if this is called inside a single-threaded runtime that has to do the
    /// work itself. Otherwise, any error that `work` returns.
    pub(crate) fn block_on<T, E: From<Error>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.check_blocking()?;
        // The caller may be a task of tokio whose budget is used up. It cannot yield to get more.
        block_on(unconstrained(work))
    }

    /// Refuses to block this thread if it has to do the driver's work.
    pub(crate) fn check_blocking(&self) -> Result<(), Error> {
        if self.is_only_this_thread() {
            let why = "this call would block the only thread of the runtime that has to do the \
                       work; await the async method instead";
            return Err(Error::new(ErrorKind::Config, why));
        }
        Ok(())
    }

    /// Whether the driver is a single-threaded runtime that runs on this thread.
    pub(crate) fn is_only_this_thread(&self) -> bool {
        let (Self::Given(driver) | Self::Paused(driver)) = self else { return false };
        driver.runtime_flavor() == RuntimeFlavor::CurrentThread
            && Handle::try_current().is_ok_and(|here| here.id() == driver.id())
    }
}

/// Whether a caller blocks its thread until it has the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Blocking,
    Async,
}

/// Who polls an acquisition or a release. The steps are the same for both.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Runner {
    Driver,
    /// The blocking caller of a store with [`Direct`] calls, such as SQLite.
    Caller,
}

/// Work that has not begun. Its future is large, so the thread that polls it also allocates it.
#[allow(clippy::large_enum_variant, reason = "a box would cost each request an allocation")]
pub(super) enum Job {
    Acquire(Acquisition),
    Release(Release),
    Other(BoxedWork),
}

impl Job {
    pub(super) fn into_work(self) -> BoxedWork {
        match self {
            Self::Acquire(acquisition) => Box::pin(acquisition.run()),
            Self::Release(release) => Box::pin(release.run()),
            Self::Other(work) => work,
        }
    }
}

impl Engine {
    pub(super) fn runner(&self, caller: Caller) -> Runner {
        let is_direct = caller == Caller::Blocking
            && self.store.direct().is_some()
            && matches!(self.driver, Driver::Process)
            // A dropped inner lock is released before its outer lock.
            && !self.order.has_releases()
            // While the process ends, the driver undoes new requests instead of granting them.
            && !ProcessState::current().is_ending()
            // A thread that is ending cannot enter the driver's runtime, whose timers the work needs.
            && !Handle::try_current().is_err_and(|why| why.is_thread_local_destroyed());
        if is_direct { Runner::Caller } else { Runner::Driver }
    }

    /// Returns the store's blocking calls, if `runner` may make them.
    pub(super) fn direct(&self, runner: Runner) -> Option<&dyn Direct> {
        self.store.direct().filter(|_| runner == Runner::Caller)
    }

    /// Starts `job`, and returns what the caller has to poll.
    pub(super) fn start(&self, job: Job, runner: Runner) -> Result<Work, Error> {
        let driver = self.driver.handle()?;
        if runner == Runner::Caller {
            return Ok(Work(Some((driver.clone(), job.into_work(), Process::current()))));
        }
        self.inbox.push(driver, job);
        Ok(Work::DONE)
    }
}

/// Returns whether the clock of the current runtime is paused. tokio has no function for this, so
/// this function checks whether that clock stands still while the system's clock advances.
fn is_paused() -> bool {
    let before = now();
    let system = Instant::now();
    while Instant::now() == system {
        spin_loop();
    }
    now() == before
}

/// Returns whether this thread polls a spawned task of tokio.
///
/// An async `main` has no task id. The code in `spawn_blocking` and `block_in_place` may have one,
/// but tokio gives only async code a budget of work. tokio has no function that tells whether there
/// is a budget, so this function tries to use it up.
pub(crate) fn is_in_async_task() -> bool {
    if task::try_id().is_none() {
        return false;
    }
    // The budget is checked before each poll, because a poll without budget would schedule a
    // wake-up.
    let spend = || {
        let context = &mut Context::from_waker(Waker::noop());
        coop::has_budget_remaining().then(|| coop::poll_proceed(context))
    };
    // Dropping this step restores the budget that the task had before.
    let Some(_first_step) = spend() else { return true };
    for _ in 0..u8::MAX {
        let Some(Poll::Ready(step)) = spend() else { return true };
        step.made_progress();
    }
    false
}

/// The work of a [`Runner::Caller`]. If it is dropped unfinished, the driver finishes it.
pub(crate) struct Work(Option<(Handle, BoxedWork, Process)>);

pub(crate) type BoxedWork = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Work {
    /// The caller has nothing to do: the work is done, or the driver does it.
    pub(crate) const DONE: Self = Self(None);

    fn proceed(&mut self, context: &mut Context<'_>) {
        if let Some((handle, work, _)) = &mut self.0 {
            // Any thread may poll the work, but the work needs the timers of this runtime.
            let entered = handle.enter();
            let done = work.as_mut().poll(context) == Poll::Ready(());
            drop(entered);
            if done {
                self.0 = None;
            }
        }
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        match self.0.take() {
            // This process is a forked child. Dropping the parent's work would close the parent's
            // connections.
            Some((_, work, process)) if process.is_gone() => mem::forget(work),
            Some((handle, work, _)) => drop(handle.spawn(work)),
            None => {}
        }
    }
}

/// A future for the result of some work. If the work was not given to the driver, polling this
/// future runs the work.
pub(crate) struct Outcome<T> {
    /// This field comes first, so that it is dropped before `work`. If the driver then finishes the
    /// work, the work can see that its caller has gone.
    answer: Answer<T>,
    work: Work,
}

impl<T> Outcome<T> {
    pub(crate) const fn of(work: Work, answer: Answer<T>) -> Self {
        Self { answer, work }
    }
}

impl<T> Future for Outcome<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.work.0.is_some() && !self.answer.process.is_gone() {
            self.work.proceed(context);
            if self.work.0.is_some() {
                // Only check whether the answer has arrived. Polling the receiver would register
                // this task for a wake-up, which is not needed: this task runs the work that sends
                // the answer.
                match self.answer.receiver.try_recv() {
                    Ok(answer) => return Poll::Ready(Ok(answer)),
                    Err(TryRecvError::Empty) => return Poll::Pending,
                    Err(TryRecvError::Closed) => {}
                }
            }
        }
        Pin::new(&mut self.answer).poll(context)
    }
}

pub(crate) fn answer<T>() -> (oneshot::Sender<T>, Answer<T>) {
    let (reply, receiver) = oneshot::channel();
    (reply, Answer { receiver, process: Process::current() })
}

/// An answer of the driver. The answer always arrives, except in three cases: the driver's runtime
/// was shut down, the work panicked, or this process is a forked child.
///
/// tokio's receiver may withhold an answer that has arrived, to make a busy task yield to others.
/// But this future may also be polled by a thread that blocks on it, and such a thread has no other
/// tasks. So this future returns the answer as soon as the answer has arrived.
#[derive(Debug)]
pub(crate) struct Answer<T> {
    receiver: Receiver<T>,
    /// The process whose driver sends the answer.
    process: Process,
}

impl<T> Future for Answer<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.process.is_gone() {
            let why = "this was started before the process forked; start it again in the child";
            return Poll::Ready(Err(Error::new(ErrorKind::Other, why)));
        }
        pin!(unconstrained(&mut self.receiver)).poll(context).map_err(|_| {
            let why = "the runtime that does the I/O was shut down or panicked";
            Error::new(ErrorKind::Other, why)
        })
    }
}

impl<T> Drop for Answer<T> {
    /// Leaks the receiver in a forked child, because closing it would wake the parent's driver.
    fn drop(&mut self) {
        if self.process.is_gone() {
            let (_, closed) = oneshot::channel();
            mem::forget(mem::replace(&mut self.receiver, closed));
        }
    }
}
