//! Lets one thread end another thread's wait for a mutex. lock_api has no method for that.

use core::ptr::NonNull;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use crate::ladder::ThreeState;
use crate::mutex::stir;
use crate::sync::Word;
use crate::{MutexGuardWith, MutexWith, Policy};

/// A switch that cancels waits. When a thread calls [`cancel`](Self::cancel), all threads that wait
/// in [`lock_unless`](LockUnless) with this switch give up.
///
/// A switch cannot be reset. It may cancel any number of waits, for any number of mutexes.
///
/// ```
/// use lockset::mutex::{Cancel, LockUnless};
/// use lockset::Mutex;
///
/// let (mutex, cancel) = (Mutex::new(0), Cancel::new());
/// let guard = mutex.lock();
/// std::thread::scope(|scope| {
///     let waiter = scope.spawn(|| mutex.lock_unless(&cancel).is_none());
///     cancel.cancel();
///     assert!(waiter.join().unwrap());
/// });
/// ```
#[derive(Debug)]
pub struct Cancel {
    /// The flag [`CANCELLED`], plus [`WAIT`] for each wait that has not ended.
    state: Word,
    /// One entry for each wait that this switch can cancel: the word on which the waiter may sleep.
    waits: lock_api::Mutex<ThreeState, Vec<Wait>>,
}

const CANCELLED: u32 = 1;
const WAIT: u32 = 2;

impl Cancel {
    /// Creates a switch that cancels nothing yet.
    #[must_use]
    pub const fn new() -> Self {
        Self { state: Word::new(0), waits: lock_api::Mutex::new(Vec::new()) }
    }

    /// Returns whether [`cancel`](Self::cancel) was called.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        // Acquire, with the Release below: a cancelled waiter sees what happened before the
        // cancellation.
        self.state.load(Acquire) & CANCELLED != 0
    }

    /// Cancels all current and future waits with this switch. Returns when all current waits have
    /// ended.
    ///
    /// A waiter that gets the lock at the same moment keeps it.
    pub fn cancel(&self) {
        // Release: see `is_cancelled`.
        self.state.fetch_or(CANCELLED, Release);
        loop {
            // A waiter that enters the list after this iteration sees the flag, which was set
            // before the list was locked. For each waiter in the list, `stir` flips a bit of the
            // word on which that waiter may sleep, and wakes the waiter. A waiter checks the flag
            // after each read of the word, before it sleeps. But another cancellation may flip the
            // bit back between that check and the sleep. Then the waiter sleeps although it is
            // cancelled. So `stir` is repeated until no waiter is left.
            self.waits.lock().iter().for_each(|Wait(word)| {
                // SAFETY: A `Waiting` borrows the word, and removes it from the list before that
                // borrow ends. The list is locked during this call, so the word is still borrowed.
                stir(unsafe { word.as_ref() });
            });
            // Relaxed: the count of waits carries no data.
            match self.state.load(Relaxed) {
                CANCELLED => return,
                waiting => self.state.pause(waiting, 16),
            }
        }
    }

    /// Adds `word`, on which the caller may sleep, to the list. Dropping the result removes `word`
    /// from the list.
    pub(crate) fn attend<'a>(&'a self, word: &'a Word) -> Waiting<'a> {
        let mut waits = self.waits.lock();
        waits.push(Wait(NonNull::from(word)));
        // Relaxed: the count of waits carries no data.
        self.state.fetch_add(WAIT, Relaxed);
        Waiting { cancel: self, word }
    }
}

impl Default for Cancel {
    fn default() -> Self {
        Self::new()
    }
}

/// Lets another thread cancel a wait for a mutex.
pub trait LockUnless<P: Policy, T: ?Sized> {
    /// Waits until the lock is granted, or returns `None` when `cancel` is cancelled.
    ///
    /// Even if `cancel` is cancelled already, this method takes the lock if it is free and not
    /// reserved for a waiter.
    fn lock_unless(&self, cancel: &Cancel) -> Option<MutexGuardWith<'_, P, T>>;
}

impl<P: Policy, T: ?Sized> LockUnless<P, T> for MutexWith<P, T> {
    fn lock_unless(&self, cancel: &Cancel) -> Option<MutexGuardWith<'_, P, T>> {
        // SAFETY: This only locks the raw mutex.
        let guard = unsafe { self.raw() }.lock_unless(cancel)?;
        // SAFETY: the raw mutex was just locked and returned `guard`, which is used only here.
        Some(unsafe { self.make_guard_unchecked(guard) })
    }
}

/// A word in the list. A [`Waiting`] borrows the word as long as the word is listed, so the pointer
/// is valid.
#[derive(Debug, PartialEq, Eq)]
struct Wait(NonNull<Word>);

// SAFETY: A `Wait` stands for a `&Word`, which may be sent to any thread.
unsafe impl Send for Wait {}

/// Keeps a word in the list. Dropping the `Waiting` removes the word.
pub(crate) struct Waiting<'a> {
    cancel: &'a Cancel,
    word: &'a Word,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut waits = self.cancel.waits.lock();
        let mine = waits.iter().position(|wait| *wait == Wait(NonNull::from(self.word)));
        // Two waits on one word are equal, so it does not matter which one is removed.
        mine.map(|mine| waits.swap_remove(mine));
        drop(waits);
        // Relaxed: as in `attend`.
        self.cancel.state.fetch_sub(WAIT, Relaxed);
    }
}
