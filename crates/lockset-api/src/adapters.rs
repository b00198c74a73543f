//! Adapters between blocking locks and async locks.

use core::fmt;
use core::task::{Poll, Waker};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Wake;
use std::thread::{self, ThreadId};
use std::time::Duration;

use lockset_sync::Process;

use crate::block_on::{Signal, block_on};
use crate::{
    Admission, AsyncLock, AsyncPermits, AsyncSharedLock, Deadline, Lock, Permits, SharedLock,
};

/// Turns an async lock into a blocking one: each method runs its future on the calling thread.
///
/// With this adapter, a test suite for the blocking traits can also check async locks.
///
/// ```
/// use lockset::{AsyncMutex, Blocking, Lock};
///
/// let lock = Blocking::new(AsyncMutex::new(0));
/// *lock.lock()? += 1;
/// assert_eq!(*lock.lock()?, 1);
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Blocking<L>(L);

impl<L> Blocking<L> {
    /// Wraps `lock`.
    pub const fn new(lock: L) -> Self {
        Self(lock)
    }
}

impl<L: AsyncLock> Lock for Blocking<L> {
    type Guard<'a>
        = L::Guard<'a>
    where
        Self: 'a;
    type Error = L::Error;

    #[track_caller]
    fn lock(&self) -> Result<Self::Guard<'_>, Self::Error> {
        block_on(self.0.lock_async())
    }

    #[track_caller]
    fn try_lock(&self) -> Result<Option<Self::Guard<'_>>, Self::Error> {
        block_on(self.0.try_lock_async())
    }

    #[track_caller]
    fn lock_until(&self, deadline: Deadline) -> Result<Option<Self::Guard<'_>>, Self::Error> {
        block_on(self.0.lock_until_async(deadline))
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(&self.0)
    }
}

impl<L: AsyncSharedLock> SharedLock for Blocking<L> {
    type SharedGuard<'a>
        = L::SharedGuard<'a>
    where
        Self: 'a;

    #[track_caller]
    fn read(&self) -> Result<Self::SharedGuard<'_>, Self::Error> {
        block_on(self.0.read_async())
    }

    #[track_caller]
    fn try_read(&self) -> Result<Option<Self::SharedGuard<'_>>, Self::Error> {
        block_on(self.0.try_read_async())
    }

    #[track_caller]
    fn read_until(&self, deadline: Deadline) -> Result<Option<Self::SharedGuard<'_>>, Self::Error> {
        block_on(self.0.read_until_async(deadline))
    }
}

impl<L: AsyncPermits> Permits for Blocking<L> {
    type Permit<'a>
        = L::Permit<'a>
    where
        Self: 'a;
    type Error = L::Error;

    #[track_caller]
    fn acquire(&self, n: usize) -> Result<Self::Permit<'_>, Self::Error> {
        block_on(self.0.acquire_async(n))
    }

    #[track_caller]
    fn try_acquire(&self, n: usize) -> Result<Option<Self::Permit<'_>>, Self::Error> {
        block_on(self.0.acquire_until_async(n, Deadline::after(Duration::ZERO)))
    }

    #[track_caller]
    fn acquire_until(
        &self,
        n: usize,
        deadline: Deadline,
    ) -> Result<Option<Self::Permit<'_>>, Self::Error> {
        block_on(self.0.acquire_until_async(n, deadline))
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(&self.0)
    }
}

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
///     assert!(lock.try_lock_async().await.unwrap().is_none());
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
    async fn wait(&self, take: Take<L>, deadline: Deadline) -> Answer<L::Error> {
        let reply = Arc::new(Reply::default());
        let lock = Arc::clone(&self.0);
        let to = Arc::clone(&reply);
        thread::Builder::new()
            .name("lockset-wait".into())
            .spawn(move || take(&lock, deadline, &to))
            .expect("the process can start one more thread");
        let wait = Wait(reply);
        poll_fn(|context| wait.0.poll(context.waker())).await
    }

    async fn wait_forever(&self, take: Take<L>) -> Result<OnThreadGuard, L::Error> {
        loop {
            if let Some(guard) = self.wait(take, Deadline::NEVER).await? {
                return Ok(guard);
            }
        }
    }
}

/// How the thread takes the lock: [`exclusive`] or [`shared`].
type Take<L> = fn(&L, Deadline, &Reply<<L as Lock>::Error>);

fn exclusive<L: Lock>(lock: &L, deadline: Deadline, reply: &Reply<L::Error>) {
    hold(lock.lock_until(deadline), reply);
}

fn shared<L: SharedLock>(lock: &L, deadline: Deadline, reply: &Reply<L::Error>) {
    hold(lock.read_until(deadline), reply);
}

impl<L: Lock + Send + Sync + 'static> AsyncLock for OnThread<L> {
    type Guard<'a> = OnThreadGuard;
    type Error = L::Error;

    async fn lock_async(&self) -> Result<OnThreadGuard, L::Error> {
        self.wait_forever(exclusive).await
    }

    async fn try_lock_async(&self) -> Answer<L::Error> {
        self.wait(exclusive, Deadline::after(Duration::ZERO)).await
    }

    async fn lock_until_async(&self, deadline: Deadline) -> Answer<L::Error> {
        self.wait(exclusive, deadline).await
    }

    fn admission_rules(&self) -> Admission {
        L::admission_rules(&self.0)
    }
}

impl<L: SharedLock + Send + Sync + 'static> AsyncSharedLock for OnThread<L> {
    type SharedGuard<'a> = OnThreadGuard;

    async fn read_async(&self) -> Result<OnThreadGuard, L::Error> {
        self.wait_forever(shared).await
    }

    async fn try_read_async(&self) -> Answer<L::Error> {
        self.wait(shared, Deadline::after(Duration::ZERO)).await
    }

    async fn read_until_async(&self, deadline: Deadline) -> Answer<L::Error> {
        self.wait(shared, deadline).await
    }
}

/// The guard of an [`OnThread`]. Dropping it blocks until the separate thread has released the
/// lock. If a waker drops it on that very thread, the release follows after the waker has returned.
///
/// ```
/// use lockset::{AsyncLock, Mutex, OnThread, OnThreadGuard, block_on};
///
/// let lock = OnThread::new(Mutex::new(()));
/// let guard: OnThreadGuard = block_on(lock.lock_async())?;
/// drop(guard);
/// assert!(block_on(lock.try_lock_async())?.is_some());
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "dropping the guard releases the lock"]
pub struct OnThreadGuard {
    release: Option<Sender<()>>,
    released: Arc<Signal>,
    /// The process in which the separate thread runs.
    process: Process,
    /// The separate thread.
    holder: ThreadId,
}

impl Drop for OnThreadGuard {
    fn drop(&mut self) {
        if self.process.is_gone() {
            // This is a forked child. The separate thread and its lock belong to the parent.
            return;
        }
        drop(self.release.take());
        // The separate thread calls the task's waker, which may poll or drop the task.
        if thread::current().id() != self.holder {
            self.released.wait();
        }
    }
}

impl fmt::Debug for OnThreadGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OnThreadGuard").finish_non_exhaustive()
    }
}

/// Reports the result. If the lock was granted, keeps its guard until the [`OnThreadGuard`] is
/// dropped.
fn hold<G, E>(granted: Result<Option<G>, E>, reply: &Reply<E>) {
    let guard = match granted {
        Ok(Some(guard)) => guard,
        Ok(None) => return drop(reply.send(Ok(None))),
        Err(error) => return drop(reply.send(Err(error))),
    };
    let (release, told) = mpsc::channel();
    let released = Arc::new(Signal::default());
    let done = WakeOnDrop(Arc::clone(&released));
    let handle = OnThreadGuard {
        release: Some(release),
        released,
        process: Process::current(),
        holder: thread::current().id(),
    };
    let unwanted = reply.send(Ok(Some(handle)));
    if unwanted.is_none() {
        // Nothing is ever sent: the call returns when the `OnThreadGuard` has dropped its sender.
        let _ = told.recv();
    }
    drop(guard);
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
struct Wait<E>(Arc<Reply<E>>);

impl<E> Drop for Wait<E> {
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

type Answer<E> = Result<Option<OnThreadGuard>, E>;

/// One answer from the thread to the future.
struct Reply<E>(Mutex<Slot<E>>);

struct Slot<E> {
    answer: Option<Answer<E>>,
    waker: Option<Waker>,
    abandoned: bool,
}

impl<E> Reply<E> {
    /// Sends the answer to the future. Returns the answer if the future was dropped.
    fn send(&self, answer: Answer<E>) -> Option<Answer<E>> {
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

    fn poll(&self, waker: &Waker) -> Poll<Answer<E>> {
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

    fn lock(&self) -> MutexGuard<'_, Slot<E>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<E> Default for Reply<E> {
    fn default() -> Self {
        Self(Mutex::new(Slot { answer: None, waker: None, abandoned: false }))
    }
}
