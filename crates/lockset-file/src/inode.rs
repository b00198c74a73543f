//! One lock file in this process, with its descriptors, its state and its helper thread. The helper
//! sleeps in the kernel on behalf of waiters that must not sleep there: async tasks, and threads
//! that have a deadline.

use std::collections::HashMap;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, PoisonError, Weak};
use std::{io, mem};

use lockset_api::Error;
use once_cell::race::OnceBox;

use crate::state::{Deferred, Helper, State};
use crate::sync::{AtomicBool, AtomicU64, Condvar, Mutex, MutexGuard, kernel, spawn};
use crate::sys::{self, Answer, Extent, Identity, Mode, Opening, PerProcess, Process, explain};
use crate::waiter::{Fate, Waiter};

/// Opens the file at this path. If there is none, creates it. If this process
/// already has an [`Inode`] for the same part of the same file, returns that `Inode`.
pub(crate) fn open(path: &Path, opening: Opening, extent: Extent) -> Result<Arc<Inode>, Error> {
    let (file, for_helper) = match extent {
        Extent::Whole => sys::open_twice(path, opening)?,
        // Most ranges are opened for a single request: see `RangeLock::range` for the others.
        Extent::Bytes(_) => (sys::open(path, opening)?, None),
    };
    let identity = sys::identity(&file, path).map_err(|error| explain(path, "identify", error))?;
    let key = (identity, extent);
    let mut inodes = table();
    if let Some(inode) = inodes.get(&key).and_then(Weak::upgrade) {
        // Returning closes the new descriptors. That releases no lock, because nothing was locked
        // through them.
        return Ok(inode);
    }
    let files = Files::new(path.into(), file, for_helper, extent);
    let inode = Arc::new(Inode::new(key.0.clone(), files));
    inodes.insert(key, Arc::downgrade(&inode));
    Ok(inode)
}

/// A lock file that this process has open, shared by all its handles and guards.
#[derive(Debug)]
pub(crate) struct Inode {
    pub(crate) identity: Identity,
    pub(crate) files: Files,
    /// The process that opened the file. A forked child must not use the descriptors, the state or
    /// the helper, which belong to its parent. Even the mutex around `state` may stay locked
    /// forever in the child, if another thread held that mutex at the time of the fork.
    process: Process,
    state: Mutex<State>,
    /// Wakes the helper when the lock has to be requested from the kernel, or when no waiter is
    /// left.
    wakes_helper: Condvar,
}

impl Inode {
    fn new(identity: Identity, files: Files) -> Self {
        Self {
            identity,
            files,
            process: Process::current(),
            state: Mutex::new(State::default()),
            wakes_helper: Condvar::new(),
        }
    }

    /// Returns whether this is a forked child, and the file belongs to its parent.
    #[inline]
    pub(crate) fn is_foreign(&self) -> bool {
        self.process.is_gone()
    }

    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, State>> {
        self.state.try_lock().ok()
    }

    /// Takes the lock if that is possible at once.
    #[inline]
    pub(crate) fn take(&self, mode: Mode) -> io::Result<Answer> {
        self.lock().take(&self.files, mode)
    }

    /// Changes the state, serves the waiters that can be served, and wakes them.
    pub(crate) fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut deferred = Deferred::default();
        let mut state = self.lock();
        let changed = change(&mut state);
        state.serve(&self.files, &mut deferred);
        drop(state);
        self.run(deferred);
        changed
    }

    /// Does the deferred work: starts or notifies the helper, and wakes waiters. The caller must
    /// have unlocked the state.
    pub(crate) fn run(self: &Arc<Self>, mut deferred: Deferred) {
        // If a thread cannot start, the first waiter gets the error. The next waiter may then ask
        // for a thread, so this is a loop.
        while deferred.start_helper || deferred.start_scout {
            if mem::take(&mut deferred.start_helper)
                && let Err(error) = self.start(Self::help)
            {
                let mut state = self.lock();
                state.helper = Helper::Absent;
                if state.needs_helper() {
                    state.refuse_first(error, &mut deferred);
                }
                state.serve(&self.files, &mut deferred);
            }
            if mem::take(&mut deferred.start_scout)
                && let Err(error) = self.start(Self::scout)
            {
                let mut state = self.lock();
                state.scout_failed(error, &mut deferred);
                state.serve(&self.files, &mut deferred);
            }
        }
        if deferred.notify_helper {
            self.wakes_helper.notify_all();
        }
        // Waking comes last, since wakers run the user's code and may panic.
        deferred.wake();
    }

    #[cold]
    fn start(self: &Arc<Self>, thread: fn(Arc<Self>)) -> io::Result<()> {
        let inode = Arc::clone(self);
        spawn(move || thread(inode))
    }

    /// Requests the lock from the kernel, and sleeps in the kernel until the lock is granted. The
    /// calling thread is the first waiter, and has no deadline.
    pub(crate) fn ask_and_wait(self: &Arc<Self>, waiter: &Waiter) {
        let mut state = self.lock();
        if waiter.fate() != Fate::Asks {
            // Meanwhile, the helper got the lock from the kernel, so this thread need not ask the
            // kernel.
            return;
        }
        state.is_asking = true;
        drop(state);
        let answer = self.files.lock(By::Main, waiter.mode);
        let mut deferred = Deferred::default();
        let mut state = self.lock();
        state.is_asking = false;
        match answer {
            Ok(()) => {
                state.granted(&self.files, waiter.mode, By::Main);
                // This grants the lock to the calling thread, which needs no wake-up.
                state.grant_first();
            }
            Err(error) => state.refuse_first(error, &mut deferred),
        }
        state.serve(&self.files, &mut deferred);
        drop(state);
        self.run(deferred);
    }

    /// Runs the helper thread until the queue is empty. The helper sleeps in the kernel on behalf
    /// of waiters that must not sleep there: threads with a deadline, and tasks.
    fn help(self: Arc<Self>) {
        let mut state = self.lock();
        // The loop keeps no reference to the first waiter. So when that waiter gives up, its waker
        // is dropped at once, even while this thread sleeps in the kernel.
        while let Some(mode) = state.queue.front().map(|first| first.mode) {
            if !state.needs_helper() {
                state = self.wakes_helper.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            }
            state.helper = Helper::Asks(mode);
            drop(state);
            let answer =
                self.files.open_for_helper().and_then(|()| self.files.lock(By::Helper, mode));
            let mut deferred = Deferred::default();
            state = self.lock();
            state.helper = Helper::Awake;
            match answer {
                Ok(()) if state.kernel.is_some() || state.is_asking => {
                    // The lock that the helper has just acquired is not needed. Either this process
                    // already has the lock through the main descriptor, or another thread is
                    // requesting the lock through that descriptor.
                    let _ = self.files.unlock(By::Helper);
                }
                Ok(()) => state.granted(&self.files, mode, By::Helper),
                Err(error) if state.needs_helper() => state.refuse_first(error, &mut deferred),
                // The error is for a waiter that has left. It does not concern the other waiters.
                Err(_) => {}
            }
            state.serve(&self.files, &mut deferred);
            // This thread is the helper itself. It checks the state next, and needs no
            // notification.
            deferred.notify_helper = false;
            drop(state);
            // A panicking waker must not end this thread, because no other thread would do the
            // helper's work. The panic hook has already reported the panic.
            let _ = catch_unwind(AssertUnwindSafe(|| self.run(deferred)));
            state = self.lock();
        }
        state.helper = Helper::Absent;
    }

    /// Sleeps in the kernel until it admits readers, and then serves the queue.
    ///
    /// This thread is needed only if a reader is first while the helper still asks on behalf of a
    /// writer that has given up. It uses the main descriptor, which no request needs as long as a
    /// writer of another process holds the lock.
    fn scout(self: Arc<Self>) {
        let answer = self.files.lock(By::Main, Mode::Shared);
        let mut deferred = Deferred::default();
        let mut state = self.lock();
        match answer {
            Ok(()) => {
                state.is_asking = false;
                state.granted(&self.files, Mode::Shared, By::Main);
            }
            Err(error) => state.scout_failed(error, &mut deferred),
        }
        state.serve(&self.files, &mut deferred);
        drop(state);
        // The panic hook has already reported the panic of a waker.
        let _ = catch_unwind(AssertUnwindSafe(|| self.run(deferred)));
    }
}

/// Removes the file from the table of open lock files when the last reference to it is dropped.
impl Drop for Inode {
    fn drop(&mut self) {
        if self.is_foreign() {
            return;
        }
        let key = (self.identity.clone(), self.files.extent);
        let mut inodes = table();
        // Another thread may have opened the file again meanwhile.
        if inodes.get(&key).is_some_and(|inode| inode.strong_count() == 0) {
            inodes.remove(&key);
        }
    }
}

/// The lock files that this process has open. A file has one entry, even if it has several handles.
/// Each byte range that is locked separately has an entry of its own.
type Inodes = HashMap<(Identity, Extent), Weak<Inode>>;

/// Locks the table of this process.
fn table() -> std::sync::MutexGuard<'static, Inodes> {
    static TABLE: OnceBox<PerProcess<std::sync::Mutex<Inodes>>> = OnceBox::new();
    let tables = TABLE.get_or_init(|| Box::new(PerProcess::new()));
    tables.get().lock().unwrap_or_else(PoisonError::into_inner)
}

/// The descriptors of one lock file in this process. They are opened separately, so the kernel
/// treats them as different lock owners.
#[derive(Debug)]
pub(crate) struct Files {
    /// The path at which the file was opened.
    pub(crate) path: PathBuf,
    /// The part of the file that is locked.
    pub(crate) extent: Extent,
    pub(crate) main: File,
    /// The helper thread's own descriptor. The helper may sleep in the kernel on behalf of a waiter
    /// that gave up long ago. Meanwhile, other threads lock and unlock the file through the main
    /// descriptor.
    for_helper: OnceLock<File>,
    pub(crate) hints: Hints,
}

impl Files {
    fn new(path: PathBuf, main: File, for_helper: Option<File>, extent: Extent) -> Self {
        let for_helper = for_helper.map_or_else(OnceLock::new, OnceLock::from);
        Self { path, extent, main, for_helper, hints: Hints::new() }
    }

    /// Sleeps in the kernel's queue until the lock is granted to this descriptor.
    pub(crate) fn lock(&self, by: By, mode: Mode) -> io::Result<()> {
        kernel::lock(self.of(by), self.extent, mode)
    }

    /// Locks the file through this descriptor if that is possible at once. When `flock` changes the
    /// mode of a lock, it first releases the old lock. So if the change fails, the lock may be
    /// lost.
    #[inline]
    pub(crate) fn try_lock(&self, by: By, mode: Mode) -> io::Result<Answer> {
        kernel::try_lock(self.of(by), self.extent, mode)
    }

    #[inline]
    pub(crate) fn unlock(&self, by: By) -> io::Result<()> {
        kernel::unlock(self.of(by), self.extent)
    }

    #[inline]
    pub(crate) fn of(&self, by: By) -> &File {
        match by {
            By::Main => &self.main,
            // The helper opens its descriptor before the first use.
            By::Helper => self.for_helper.get().unwrap_or(&self.main),
        }
    }

    /// Opens the helper's descriptor, if it is not open yet.
    pub(crate) fn open_for_helper(&self) -> io::Result<()> {
        if self.for_helper.get().is_none() {
            let opened = sys::open_again(&self.main, &self.path)?;
            drop(self.for_helper.set(opened));
        }
        Ok(())
    }
}

/// Which of the two descriptors is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum By {
    Main,
    Helper,
}

/// Hints for spinning threads, so that they lock the state's mutex only when they are likely to get
/// the file lock.
///
/// # Notes about memory ordering
///
/// Everything is Relaxed: a thread that follows a hint locks the state, and checks the condition
/// again under that mutex.
#[derive(Debug)]
pub(crate) struct Hints {
    /// Whether the kernel has granted the lock to this process.
    is_granted: AtomicBool,
    /// Whether a running thread of this process may take the lock at this moment, even before the
    /// waiters in the queue.
    is_available: AtomicBool,
    /// The `ticket` (sequence number) of the first waiter in the queue; 0 if the queue is empty.
    first: AtomicU64,
}

impl Hints {
    fn new() -> Self {
        Self {
            is_granted: AtomicBool::new(false),
            is_available: AtomicBool::new(false),
            first: AtomicU64::new(0),
        }
    }

    pub(crate) fn is_granted(&self) -> bool {
        self.is_granted.load(Relaxed)
    }

    pub(crate) fn is_available(&self) -> bool {
        self.is_available.load(Relaxed)
    }

    pub(crate) fn is_first(&self, ticket: u64) -> bool {
        self.first.load(Relaxed) == ticket
    }

    #[inline]
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(crate) fn set_granted(&self, is_granted: bool) {
        self.is_granted.store(is_granted, Relaxed);
    }

    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(crate) fn set_available(&self, is_available: bool) {
        self.is_available.store(is_available, Relaxed);
    }

    pub(crate) fn set_first(&self, ticket: u64) {
        self.first.store(ticket, Relaxed);
    }
}
