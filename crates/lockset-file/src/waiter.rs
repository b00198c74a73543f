//! A place in the queue of a lock file. The same type serves threads and tasks.

use std::io;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Instant;

use crate::sync::{AtomicU8, Mutex, Thread, current, now};
use crate::sys::Mode;

/// A place in the queue.
///
/// # Notes about memory ordering
///
/// A waiter that is granted the lock must see what the last holder in this process wrote. That
/// holder locked the file's state to release the lock. The thread that sets the waiter's fate locks
/// the state as well, so it sees those writes. But the waiter reads its fate without locking the
/// state. So the fate is stored with Release and loaded with Acquire.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) mode: Mode,
    pub(crate) kind: WaitKind,
    /// When the waiter joined the queue.
    pub(crate) since: Instant,
    /// The waiter's number, counted from 1. Later waiters have higher numbers.
    pub(crate) ticket: u64,
    fate: AtomicU8,
    wake: Mutex<Option<Wake>>,
    error: Mutex<Option<io::Error>>,
}

impl Waiter {
    pub(crate) fn new(mode: Mode, kind: WaitKind, ticket: u64, wake: Wake) -> Self {
        Self {
            mode,
            kind,
            since: now(),
            ticket,
            fate: AtomicU8::new(Fate::Waits as u8),
            wake: Mutex::new(Some(wake)),
            error: Mutex::new(None),
        }
    }

    pub(crate) fn fate(&self) -> Fate {
        const FATES: [Fate; 5] =
            [Fate::Waits, Fate::Called, Fate::Asks, Fate::Granted, Fate::Failed];
        FATES[usize::from(self.fate.load(Ordering::Acquire))]
    }

    /// Sets the fate. The caller has locked the file's state.
    pub(crate) fn decide(&self, fate: Fate) {
        self.fate.store(fate as u8, Ordering::Release);
    }

    /// Sets the fate to `Failed`, with the system's error. The caller has locked the file's state.
    pub(crate) fn fail(&self, error: io::Error) {
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
        self.decide(Fate::Failed);
    }

    pub(crate) fn take_error(&self) -> io::Error {
        let error = self.error.lock().unwrap_or_else(PoisonError::into_inner).take();
        error.unwrap_or_else(|| io::Error::other("refused by the kernel"))
    }

    /// Replaces the stored waker with the waker of the current poll.
    pub(crate) fn set_waker(&self, waker: &Waker) {
        // Wakers run the user's code, so they are cloned and dropped while no mutex is locked.
        let renewed = Some(Wake::Task(waker.clone()));
        let mut wake = self.wake.lock().unwrap_or_else(PoisonError::into_inner);
        let before = std::mem::replace(&mut *wake, renewed);
        drop(wake);
        drop(before);
    }

    /// Wakes the thread or task. The caller must not hold a mutex, because a waker runs the user's
    /// code.
    pub(crate) fn wake(&self) {
        let mut wake = self.wake.lock().unwrap_or_else(PoisonError::into_inner);
        // A thread may have to be woken again, so its handle stays here. A task brings a new waker
        // at its next poll, and need not be woken again before that poll.
        let once = match &*wake {
            Some(Wake::Thread(thread)) => Some(Wake::Thread(thread.clone())),
            _ => wake.take(),
        };
        drop(wake);
        match once {
            Some(Wake::Thread(thread)) => thread.unpark(),
            Some(Wake::Task(waker)) => waker.wake(),
            None => {}
        }
    }
}

/// The kind of a waiter. Only an `Endless` waiter sleeps in the kernel's blocking lock call. That
/// call cannot be interrupted, and waiters of the other kinds may give up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitKind {
    /// A thread without a deadline.
    Endless,
    /// A thread with a deadline.
    Timed,
    /// A task.
    Async,
}

/// What has happened to a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Fate {
    /// Nothing has happened yet.
    Waits,
    /// The waiter was woken because the lock is available. A running thread may still take the lock
    /// first.
    Called,
    /// The waiter is first in the queue, and has to make the kernel's blocking lock call itself.
    /// Only a waiter with `WaitKind::Endless` gets this fate.
    Asks,
    /// The waiter holds the lock and has left the queue.
    Granted,
    /// The system reported an error, and the waiter has left the queue.
    Failed,
}

/// The thread or task to wake.
#[derive(Debug)]
pub(crate) enum Wake {
    Thread(Thread),
    Task(Waker),
}

impl Wake {
    pub(crate) fn of(waker: Option<&Waker>) -> Self {
        waker.map_or_else(|| Self::Thread(current()), |waker| Self::Task(waker.clone()))
    }
}
