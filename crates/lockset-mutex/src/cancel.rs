//! Lets one thread end another thread's wait for a mutex. lock_api has no method for that.

use core::ptr::NonNull;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::collections::btree_map::{BTreeMap, Entry};

use crate::ladder::ThreeState;
use crate::mutex::notify_cancel;
use crate::sync::Word;
use crate::{MutexGuardWith, MutexWith, Policy};

/// A switch that cancels waits. When a thread calls [`cancel`](Self::cancel), all threads that wait
/// in [`lock_unless`](LockUnless) with this switch give up.
///
/// A switch cannot be reset. It may cancel any number of waits, for any number of mutexes. It
/// allocates a list of these mutexes.
///
/// ```
/// use lockset::mutex::{Cancel, LockUnless};
/// use lockset::Mutex;
///
/// let mutex = Mutex::new(0);
/// let cancel = Cancel::new();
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
    /// The mutexes for which threads wait with this switch, and the number of waiters for each.
    waits: lock_api::Mutex<ThreeState, BTreeMap<Wait, usize>>,
}

const CANCELLED: u32 = 1;
const WAIT: u32 = 2;

impl Cancel {
    /// Creates a switch that cancels nothing yet.
    #[must_use]
    pub const fn new() -> Self {
        Self { state: Word::new(0), waits: lock_api::Mutex::new(BTreeMap::new()) }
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
            // before the list was locked. For each waiter in the list, `notify_cancel` changes the
            // word on which that waiter may sleep, and wakes the waiter. A waiter checks the flag
            // after each read of the word, before it sleeps. But another cancellation may change
            // the word back between that check and the sleep. Then the waiter sleeps although it is
            // cancelled. So the call is repeated until no waiter is left.
            self.waits.lock().keys().for_each(|Wait(words)| {
                // SAFETY: Each `Waiting` borrows its words, and the last one removes them from the
                // list. The list is locked during this call, so the words are still borrowed.
                notify_cancel(words.map(|word| unsafe { word.as_ref() }), self);
            });
            // Relaxed: the count of waits carries no data.
            match self.state.load(Relaxed) {
                CANCELLED => return,
                waiting => self.state.doze(waiting),
            }
        }
    }

    /// Adds the two words of a mutex to the list, for as long as the result lives.
    pub(crate) fn register<'a>(&'a self, words: [&'a Word; 2]) -> Waiting<'a> {
        let mut waits = self.waits.lock();
        *waits.entry(Wait(words.map(NonNull::from))).or_default() += 1;
        // Relaxed: the count of waits carries no data.
        self.state.fetch_add(WAIT, Relaxed);
        Waiting { cancel: self, words }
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
    #[cfg_attr(feature = "diagnostics", track_caller)]
    fn lock_unless(&self, cancel: &Cancel) -> Option<MutexGuardWith<'_, P, T>> {
        // SAFETY: This only locks the raw mutex.
        let guard = unsafe { self.raw() }.lock_unless(cancel)?;
        // SAFETY: the raw mutex was just locked and returned `guard`, which is used only here.
        Some(unsafe { self.make_guard_unchecked(guard) })
    }
}

/// The words of a mutex in the list. A [`Waiting`] borrows them as long as they are listed, so the
/// pointers are valid.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Wait([NonNull<Word>; 2]);

// SAFETY: A `Wait` stands for two `&Word`, which may be sent to any thread.
unsafe impl Send for Wait {}

/// Keeps a mutex in the list. Dropping the last `Waiting` of a mutex removes it.
pub(crate) struct Waiting<'a> {
    cancel: &'a Cancel,
    words: [&'a Word; 2],
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut waits = self.cancel.waits.lock();
        if let Entry::Occupied(mut waiters) = waits.entry(Wait(self.words.map(NonNull::from))) {
            *waiters.get_mut() -= 1;
            if *waiters.get() == 0 {
                waiters.remove();
            }
        }
        drop(waits);
        // Relaxed: as in `register`.
        if self.cancel.state.fetch_sub(WAIT, Relaxed) == WAIT | CANCELLED {
            self.cancel.state.wake(u32::MAX);
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::sync::mpsc;
    use std::time::{Duration, Instant};
    use std::{fs, thread};

    use super::*;

    /// A word that stayed in the list would dangle.
    #[test]
    fn a_word_is_listed_exactly_while_a_thread_waits_on_it() {
        let cancel = Cancel::new();
        let word = Word::new(0);
        let first = cancel.register([&word; 2]);
        drop(cancel.register([&word; 2]));
        assert_eq!(cancel.waits.lock().len(), 1);
        drop(first);
        assert_eq!(cancel.waits.lock().len(), 0);
    }

    /// A thread that spun instead would keep a waiter of a lower real-time priority from running.
    #[test]
    fn cancel_sleeps_until_the_waits_have_ended() {
        let cancel = Cancel::new();
        let word = Word::new(0);
        thread::scope(|scope| {
            let _waiting = cancel.register([&word; 2]);
            let (send, receive) = mpsc::channel();
            let cancel = &cancel;
            scope.spawn(move || {
                send.send(fs::canonicalize("/proc/thread-self/status").unwrap()).unwrap();
                cancel.cancel();
            });
            let status = receive.recv().unwrap();
            let end = Instant::now() + Duration::from_secs(60);
            while !fs::read_to_string(&status).unwrap().contains("(sleeping)") {
                assert!(Instant::now() < end, "`cancel` never sleeps");
            }
        });
    }
}
