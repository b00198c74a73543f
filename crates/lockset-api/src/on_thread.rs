//! The adapter that lets tasks wait for a blocking lock.

use core::convert::Infallible;
use core::fmt;
use core::task::{Poll, Waker};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Wake;
use std::thread::{self, ThreadId};

use lockset_sync::Process;

use crate::block_on::Signal;
use crate::{
    Admission, AsyncLock, AsyncSharedLock, Deadline, Fence, Lock, Optional, SharedLock, TryError,
};

/// Lets tasks wait for a blocking lock. Each wait runs on a separate thread.
///
/// That thread takes the lock, and keeps the lock's guard until the async guard is dropped. So the
/// adapter works with every lock, even if the lock's guard must stay on one thread. The adapter
/// costs one thread for each holder and waiter, so prefer a lock that is async itself.
///
/// If a wait has a deadline, its thread stops waiting at that deadline. But dropping the future
/// does not stop the thread: the thread continues to wait, and releases the lock immediately after
/// acquiring it.
///
/// ```
/// use lockset::{AsyncLock, Mutex, OnThread, block_on};
///
/// let lock = OnThread::new(Mutex::new(()));
/// block_on(async {
///     let guard = lock.lock_async().await.unwrap();
///     assert!(lock.try_lock_async().await.is_err());
///     drop(guard);
/// });
/// ```
#[derive(Debug)]
pub struct OnThread<L>(Arc<L>);

impl<L> OnThread<L> {
    /// Wraps `lock`.
    pub fn new(lock: L) -> Self {
        Self(Arc::new(lock))
    }
}

impl<L: Lock + Send + Sync + 'static> OnThread<L> {
    /// Runs `take` on a new thread, and waits for its answer.
    async fn wait(&self, take: Take<L>, deadline: Option<Deadline>) -> Answer<L::Error> {
        let reply = Arc::new(Reply::default());
        let lock = Arc::clone(&self.0);
        let to = Arc::clone(&reply);
        thread::Builder::new()
            .name("lockset-wait".into())
            .spawn(move || take(&lock, deadline, &to))
            .expect("the process can start one more thread");
        Wait(reply).answer().await
    }

    async fn wait_forever(&self, take: Take<L>) -> Result<OnThreadGuard<L::Error>, L::Error> {
        loop {
            if let Some(guard) = self.wait(take, Some(Deadline::NEVER)).await.optional()? {
                return Ok(guard);
            }
        }
    }
}

/// How the thread takes the lock: [`exclusive`] or [`shared`]. Without a deadline, it only tries.
type Take<L> = fn(&L, Option<Deadline>, &Reply<Answer<<L as Lock>::Error>>);

fn exclusive<L: Lock>(lock: &L, deadline: Option<Deadline>, reply: &Reply<Answer<L::Error>>) {
    let granted = deadline.map_or_else(|| lock.try_lock(), |deadline| lock.lock_until(deadline));
    let fence = granted.as_ref().ok().and_then(L::fence);
    hold(granted, fence, L::release, reply);
}

fn shared<L: SharedLock>(lock: &L, deadline: Option<Deadline>, reply: &Reply<Answer<L::Error>>) {
    let granted = deadline.map_or_else(|| lock.try_read(), |deadline| lock.read_until(deadline));
    hold(granted, None, L::release_shared, reply);
}

impl<L: Lock + Send + Sync + 'static> AsyncLock for OnThread<L> {
    type Guard<'a> = OnThreadGuard<L::Error>;
    type Error = L::Error;

    async fn lock_async(&self) -> Result<Self::Guard<'_>, L::Error> {
        self.wait_forever(exclusive).await
    }

    async fn try_lock_async(&self) -> Answer<L::Error> {
        self.wait(exclusive, None).await
    }

    async fn lock_until_async(&self, deadline: Deadline) -> Answer<L::Error> {
        self.wait(exclusive, Some(deadline)).await
    }

    fn fence<'a>(guard: &Self::Guard<'a>) -> Option<Fence>
    where
        Self: 'a,
    {
        guard.fence
    }

    fn release_async<'a>(
        guard: Self::Guard<'a>,
    ) -> impl Future<Output = Result<(), L::Error>> + Send
    where
        Self: 'a,
    {
        guard.release()
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(&self.0)
    }
}

impl<L: SharedLock + Send + Sync + 'static> AsyncSharedLock for OnThread<L> {
    type SharedGuard<'a> = OnThreadGuard<L::Error>;

    async fn read_async(&self) -> Result<Self::SharedGuard<'_>, L::Error> {
        self.wait_forever(shared).await
    }

    async fn try_read_async(&self) -> Answer<L::Error> {
        self.wait(shared, None).await
    }

    async fn read_until_async(&self, deadline: Deadline) -> Answer<L::Error> {
        self.wait(shared, Some(deadline)).await
    }

    fn release_shared_async<'a>(
        guard: Self::SharedGuard<'a>,
    ) -> impl Future<Output = Result<(), L::Error>> + Send
    where
        Self: 'a,
    {
        guard.release()
    }
}

/// The guard of an [`OnThread`]. Dropping it blocks until the separate thread has released the
/// lock. If a waker drops it on that very thread, the release follows after the waker has returned.
///
/// [`AsyncLock::release_async`] does not block, and returns the lock's error `E`, such as the loss
/// of a lease. That call panics in a forked child, which lacks the separate thread.
///
/// ```
/// use lockset::{AsyncLock, Mutex, OnThread, OnThreadGuard, block_on};
///
/// let lock = OnThread::new(Mutex::new(()));
/// let guard: OnThreadGuard = block_on(lock.lock_async())?;
/// drop(guard);
/// assert!(block_on(lock.try_lock_async()).is_ok());
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "dropping the guard releases the lock"]
pub struct OnThreadGuard<E = Infallible> {
    /// `None` once the release has begun.
    release: Option<Sender<Arc<Reply<Outcome<E>>>>>,
    fence: Option<Fence>,
    released: Arc<Signal>,
    /// The process in which the separate thread runs.
    process: Process,
    /// The separate thread.
    holder: ThreadId,
}

impl<E> OnThreadGuard<E> {
    /// Asks the separate thread to release the lock. Returns a future for the outcome.
    fn release(mut self) -> impl Future<Output = Result<(), E>> {
        assert!(!self.process.is_gone(), "the lock belongs to the parent of this forked process");
        let reply = Arc::new(Reply::default());
        let release = self.release.take().expect("only this method and the drop take the sender");
        release.send(Arc::clone(&reply)).expect("the thread waits while the sender lives");
        async { Wait(reply).answer().await.unwrap_or_else(|panic| resume_unwind(panic)) }
    }
}

impl<E> Drop for OnThreadGuard<E> {
    fn drop(&mut self) {
        if self.process.is_gone() {
            // This is a forked child. The separate thread and its lock belong to the parent.
            return;
        }
        let Some(release) = self.release.take() else { return };
        drop(release);
        // The separate thread calls the task's waker, which may poll or drop the task.
        if thread::current().id() != self.holder {
            self.released.wait();
        }
    }
}

impl<E> fmt::Debug for OnThreadGuard<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OnThreadGuard").finish_non_exhaustive()
    }
}

/// Reports the result. If the lock was granted, keeps its guard until the [`OnThreadGuard`] is
/// dropped or released.
fn hold<G, E>(
    granted: Result<G, TryError<E>>,
    fence: Option<Fence>,
    release: impl FnOnce(G) -> Result<(), E>,
    reply: &Reply<Answer<E>>,
) {
    let guard = match granted {
        Ok(guard) => guard,
        Err(error) => return drop(reply.send(Err(error))),
    };
    let (tell, told) = mpsc::channel();
    let released = Arc::new(Signal::default());
    let done = WakeOnDrop(Arc::clone(&released));
    let handle = OnThreadGuard {
        release: Some(tell),
        fence,
        released,
        process: Process::current(),
        holder: thread::current().id(),
    };
    let unwanted = reply.send(Ok(handle));
    // A dropped `OnThreadGuard` sends nothing: `recv` then returns because the sender is gone.
    match unwanted.is_none().then(|| told.recv()) {
        Some(Ok(reply)) => drop(reply.send(catch_unwind(AssertUnwindSafe(|| release(guard))))),
        _ => drop(guard),
    }
    drop(done);
    drop(unwanted);
}

/// Tells an [`OnThreadGuard`] that the lock is released, even if the release has panicked.
struct WakeOnDrop(Arc<Signal>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.wake_by_ref();
    }
}

/// The future's side of a [`Reply`]. Dropping a `Wait` rejects the answer, unless the future has
/// already read the answer.
struct Wait<T>(Arc<Reply<T>>);

impl<T> Wait<T> {
    async fn answer(self) -> T {
        poll_fn(|context| self.0.poll(context.waker())).await
    }
}

impl<T> Drop for Wait<T> {
    fn drop(&mut self) {
        let mut slot = self.0.lock();
        slot.abandoned = true;
        let unread = slot.answer.take();
        // The answer may be a guard, and dropping a guard blocks until its thread has released the
        // lock. So the slot is unlocked first.
        drop(slot);
        drop(unread);
    }
}

/// How a request has ended.
type Answer<E> = Result<OnThreadGuard<E>, TryError<E>>;

/// How a release has ended. It may have panicked.
type Outcome<E> = thread::Result<Result<(), E>>;

/// One answer from the thread to the future.
struct Reply<T>(Mutex<Slot<T>>);

struct Slot<T> {
    answer: Option<T>,
    waker: Option<Waker>,
    abandoned: bool,
}

impl<T> Reply<T> {
    /// Sends the answer to the future. Returns the answer if the future was dropped.
    fn send(&self, answer: T) -> Option<T> {
        let mut slot = self.lock();
        if slot.abandoned {
            return Some(answer);
        }
        slot.answer = Some(answer);
        let waker = slot.waker.take();
        drop(slot);
        if let Some(waker) = waker {
            // A panic must not release the lock, for which the answer has a guard.
            let _ = catch_unwind(AssertUnwindSafe(|| waker.wake()));
        }
        None
    }

    fn poll(&self, waker: &Waker) -> Poll<T> {
        // Wakers are cloned and dropped while the slot is unlocked, because they run foreign code.
        let waker = waker.clone();
        let mut slot = self.lock();
        if let Some(answer) = slot.answer.take() {
            return Poll::Ready(answer);
        }
        let before = slot.waker.replace(waker);
        drop(slot);
        drop(before);
        Poll::Pending
    }

    fn lock(&self) -> MutexGuard<'_, Slot<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Default for Reply<T> {
    fn default() -> Self {
        Self(Mutex::new(Slot { answer: None, waker: None, abandoned: false }))
    }
}
