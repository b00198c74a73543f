//! One request for the lock, from the call to the grant. The same type serves threads and tasks.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use lockset_api::{Deadline, Error, TryError, until};

use crate::guard::FileGuard;
use crate::handle::{Handle, Place};
use crate::inode::Inode;
use crate::state::Deferred;
use crate::sync::{has_passed, park, spin};
use crate::sys::{Answer, Mode, explain};
use crate::waiter::{Fate, WaitKind, Waiter, Wake};

/// Like [`try_now`], but a busy lock is an error.
#[inline]
pub(crate) fn try_lock(handle: &Arc<Handle>, mode: Mode) -> Result<FileGuard, TryError> {
    try_now(handle, mode)?.ok_or_else(|| TryError::busy().with_lock(handle.path.display()))
}

/// Like [`wait`], but a timeout is an error.
#[inline]
pub(crate) fn lock_until(
    handle: &Arc<Handle>,
    mode: Mode,
    deadline: Deadline,
) -> Result<FileGuard, TryError> {
    wait(handle, mode, deadline)?
        .ok_or_else(|| TryError::timed_out().with_lock(handle.path.display()))
}

/// Like [`lock_until`], for a task.
pub(crate) async fn lock_until_async(
    handle: &Arc<Handle>,
    mode: Mode,
    deadline: Deadline,
) -> Result<FileGuard, TryError> {
    let request = Request::new(Arc::clone(handle), mode, WaitKind::Async);
    until(deadline, request).await.map_err(|error| error.with_lock(handle.path.display()))
}

/// Blocks this thread until the lock is granted, or returns `None` when `deadline` has passed.
pub(crate) fn wait(
    handle: &Arc<Handle>,
    mode: Mode,
    deadline: Deadline,
) -> Result<Option<FileGuard>, Error> {
    if let Some(guard) = try_now(handle, mode)? {
        return Ok(Some(guard));
    }
    if has_passed(deadline) {
        return Ok(None);
    }
    if mode == Mode::Exclusive
        && let Some(guard) = spin_before_queueing(handle, mode)?
    {
        return Ok(Some(guard));
    }
    let kind = if deadline == Deadline::NEVER { WaitKind::Endless } else { WaitKind::Timed };
    let mut request = Request::new(Arc::clone(handle), mode, kind);
    loop {
        if let Poll::Ready(answer) = request.step(None) {
            return answer.map(Some);
        }
        request.spin_while_first();
        if !request.is_waiting() {
            continue;
        }
        if has_passed(deadline) {
            return Ok(None);
        }
        park(deadline);
    }
}

/// Takes the lock if that is possible at once.
#[inline]
fn try_now(handle: &Arc<Handle>, mode: Mode) -> Result<Option<FileGuard>, Error> {
    loop {
        let later = handle.inode()?;
        let inode = later.as_ref().unwrap_or(&handle.first);
        match inode.take(mode).map_err(|error| explain(&handle.path, "lock", error))? {
            Answer::Granted => {
                let guard = FileGuard::new(Arc::clone(handle), later, mode);
                if let Some(guard) = guard.at_its_path()? {
                    return Ok(Some(guard));
                }
            }
            // Even if the file was removed, its holder may still rely on the lock, so the lock
            // counts as busy. The exception is the option `remove_on_release`: a missing file then
            // means that the holder has removed it and is about to unlock. In that case, the loop
            // tries again with the file at the path.
            Answer::Busy if !handle.options.removes || handle.follow(inode)? == Place::Kept => {
                return Ok(None);
            }
            Answer::Busy => {}
        }
    }
}

/// Spins before joining the queue, in case another thread of this process releases the lock soon.
#[cold]
fn spin_before_queueing(handle: &Arc<Handle>, mode: Mode) -> Result<Option<FileGuard>, Error> {
    let hints = &handle.first.files.hints;
    let mut tried = Ok(None);
    spin(SPIN_BEFORE_QUEUEING, || {
        if hints.is_granted() && hints.is_available() {
            tried = try_now(handle, mode);
        }
        !hints.is_granted() || !matches!(tried, Ok(None))
    });
    tried
}

/// How long a waiting thread spins before it sleeps: about as long as it takes to fall asleep and
/// wake up.
const SPIN: Duration = Duration::from_micros(20);
/// How long a thread spins before it joins the queue.
const SPIN_BEFORE_QUEUEING: Duration = Duration::from_micros(5);

/// A request for the lock. It is also the future behind the async methods. It does nothing before
/// the first call of `step`.
///
/// Dropping the request removes its waiter from the queue. If the lock was granted meanwhile, the
/// drop releases the lock.
#[must_use = "a future does nothing unless it is awaited"]
pub(crate) struct Request {
    handle: Arc<Handle>,
    mode: Mode,
    kind: WaitKind,
    /// The file, and this request's waiter in the file's queue; `None` before the request joins the
    /// queue.
    queued: Option<(Arc<Inode>, Arc<Waiter>)>,
}

impl Request {
    pub(crate) const fn new(handle: Arc<Handle>, mode: Mode, kind: WaitKind) -> Self {
        Self { handle, mode, kind, queued: None }
    }

    /// Advances the request until it is granted, is refused, or has to wait for a wake-up. Returns
    /// `Pending` if the request has to wait.
    fn step(&mut self, waker: Option<&Waker>) -> Poll<Result<FileGuard, Error>> {
        loop {
            let guard = match self.one_step(waker) {
                Poll::Ready(Ok(guard)) => guard,
                other => return other,
            };
            if let Some(guard) = guard.at_its_path()? {
                return Poll::Ready(Ok(guard));
            }
        }
    }

    fn one_step(&mut self, waker: Option<&Waker>) -> Poll<Result<FileGuard, Error>> {
        // In a forked child, the request's place in the queue belongs to the parent, and so does
        // any lock that was granted to the request. So the child starts anew.
        self.queued.take_if(|(inode, _)| inode.is_foreign());
        let Some((inode, waiter)) = self.queued.clone() else {
            let inode = match self.handle.inode()? {
                Some(later) => later,
                None => Arc::clone(&self.handle.first),
            };
            return self.join(inode, waker);
        };
        loop {
            match waiter.fate() {
                Fate::Waits => match waker {
                    // A task may have a different waker at each poll. Until the waker is replaced,
                    // another thread may change the waiter's fate and call the old waker. So check
                    // the waiter's `Fate` again.
                    Some(waker) => {
                        waiter.set_waker(waker);
                        if waiter.fate() == Fate::Waits {
                            return Poll::Pending;
                        }
                    }
                    None => return Poll::Pending,
                },
                Fate::Called => {
                    let mut state = inode.lock();
                    if waiter.fate() == Fate::Called {
                        state.take_when_called(&inode.files, &waiter);
                    }
                }
                Fate::Asks => inode.ask_and_wait(&waiter),
                Fate::Granted => {
                    self.queued = None;
                    // The waiter may still have a waker. If dropping it panics, the guard releases
                    // the lock.
                    let guard = self.guard(inode);
                    drop(waiter);
                    return Poll::Ready(Ok(guard));
                }
                Fate::Failed => {
                    self.queued = None;
                    let error = explain(&self.handle.path, "lock", waiter.take_error());
                    return Poll::Ready(Err(error));
                }
            }
        }
    }

    fn join(&mut self, inode: Arc<Inode>, waker: Option<&Waker>) -> Poll<Result<FileGuard, Error>> {
        // `wake` is created before the state is locked, because cloning a waker runs the user's
        // code, which may use this lock.
        let wake = Wake::of(waker);
        let mut deferred = Deferred::default();
        let mut state = inode.lock();
        match state.take(&inode.files, self.mode) {
            Ok(Answer::Granted) => {
                drop(state);
                // If dropping the waker panics, the guard releases the lock.
                let guard = self.guard(inode);
                drop(wake);
                return Poll::Ready(Ok(guard));
            }
            Ok(Answer::Busy) => {}
            Err(error) => {
                drop(state);
                return Poll::Ready(Err(explain(&self.handle.path, "lock", error)));
            }
        }
        let waiter = state.join(self.mode, self.kind, wake);
        state.serve(&inode.files, &mut deferred);
        drop(state);
        self.queued = Some((Arc::clone(&inode), waiter));
        inode.run(deferred);
        self.one_step(waker)
    }

    fn guard(&self, inode: Arc<Inode>) -> FileGuard {
        let later = (!Arc::ptr_eq(&inode, &self.handle.first)).then_some(inode);
        FileGuard::new(Arc::clone(&self.handle), later, self.mode)
    }

    /// Spins for a while before the thread sleeps, in case the lock is granted soon. Only the first
    /// waiter spins, so that it does not compete with other waiters for processor time.
    fn spin_while_first(&self) {
        let Some((inode, waiter)) = &self.queued else { return };
        let hints = &inode.files.hints;
        let may_be_served = || waiter.fate() == Fate::Waits && hints.is_first(waiter.ticket);
        spin(SPIN, || {
            if may_be_served() && hints.is_available() {
                let mut state = inode.lock();
                if may_be_served() {
                    state.take_when_called(&inode.files, waiter);
                }
            }
            !may_be_served()
        });
    }

    fn is_waiting(&self) -> bool {
        self.queued.as_ref().is_some_and(|(_, waiter)| waiter.fate() == Fate::Waits)
    }
}

impl Future for Request {
    type Output = Result<FileGuard, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.step(Some(context.waker()))
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let Some((inode, waiter)) = self.queued.take() else { return };
        if inode.is_foreign() {
            return;
        }
        // If the lock was granted meanwhile, `granted` receives the guard. `change` keeps the state
        // locked while the closure runs, and dropping a guard locks the state, too. So the guard is
        // dropped after `change`, even if a waker panics in `change`.
        let mut granted = None;
        inode.change(|state| {
            state.leave(&waiter);
            granted = (waiter.fate() == Fate::Granted).then(|| self.guard(Arc::clone(&inode)));
        });
        drop(granted);
    }
}
