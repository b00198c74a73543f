//! Wake-ups at a given instant, for futures that run in any runtime or in none.
//!
//! The first alarm starts one thread for the whole process. The thread sleeps until the earliest
//! alarm is due, and then wakes the task that set this alarm.
//!
//! Miri fails a program that ends before one of its threads. So under Miri, the thread ends
//! whenever no alarm is set.

use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Instant;

use lockset_sync::Process;
use once_cell::race::OnceBox;

/// Resolves at a given instant.
#[derive(Debug)]
pub(crate) struct Sleep {
    until: Instant,
    alarm: Alarm,
}

impl Sleep {
    pub(crate) fn until(until: Instant) -> Self {
        Self { until, alarm: Alarm::new() }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.until <= Instant::now() {
            return Poll::Ready(());
        }
        let until = self.until;
        self.alarm.set(until, context.waker());
        Poll::Pending
    }
}

/// A wake-up that can be set to another instant. Dropping the alarm cancels the wake-up.
#[derive(Debug)]
pub(crate) struct Alarm {
    id: u64,
    /// The instant for which the alarm is set, and the timer that will wake its task.
    at: Option<(Instant, &'static Timer)>,
}

impl Alarm {
    pub(crate) fn new() -> Self {
        // Relaxed: the number only has to be unique.
        Self { id: NEXT.fetch_add(1, Ordering::Relaxed), at: None }
    }

    /// Wakes the task of `waker` at the instant `at`. This replaces the alarm's earlier setting.
    pub(crate) fn set(&mut self, at: Instant, waker: &Waker) {
        self.cancel();
        // The waker is cloned before the alarms are locked: cloning a waker runs code of an async
        // runtime, which may set an alarm itself.
        let waker = waker.clone();
        let timer = Timer::current();
        let mut alarms = timer.lock();
        alarms.ensure_thread(timer);
        alarms.set.insert((at, self.id), waker);
        let first = alarms.set.first_key_value().is_some_and(|(key, _)| *key == (at, self.id));
        drop(alarms);
        self.at = Some((at, timer));
        if first {
            timer.changed.notify_one();
        }
    }

    fn cancel(&mut self) {
        if let Some((at, timer)) = self.at.take()
            && !timer.is_foreign()
        {
            let waker = timer.lock().set.remove(&(at, self.id));
            drop(waker);
            if cfg!(miri) {
                timer.changed.notify_one();
            }
        }
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// The id of the next alarm. Ids distinguish alarms that are set for the same instant.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// The alarms of one process. `next` is the timer of a child process that was forked from this one.
///
/// A forked child does not have its parent's timer thread, so it gets its own timer. The child
/// never locks its parent's alarms: another thread may have held their mutex during the fork. That
/// thread does not exist in the child, so the mutex would never be released.
#[derive(Debug)]
struct Timer {
    process: Process,
    alarms: Mutex<Alarms>,
    changed: Condvar,
    next: OnceBox<Self>,
}

impl Timer {
    fn new() -> Self {
        Self {
            process: Process::current(),
            alarms: Mutex::default(),
            changed: Condvar::new(),
            next: OnceBox::new(),
        }
    }

    fn current() -> &'static Self {
        static FIRST: OnceBox<Timer> = OnceBox::new();
        let mut timer = FIRST.get_or_init(|| Box::new(Self::new()));
        while timer.is_foreign() {
            timer = timer.next.get_or_init(|| Box::new(Self::new()));
        }
        timer
    }

    /// Returns whether this timer belongs to an ancestor of the current process.
    fn is_foreign(&self) -> bool {
        self.process.is_gone()
    }

    fn lock(&self) -> MutexGuard<'_, Alarms> {
        self.alarms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the timer thread.
    fn run(&self) {
        let mut alarms = self.lock();
        loop {
            let now = Instant::now();
            match alarms.set.first_key_value().map(|((at, _), _)| *at) {
                None if cfg!(miri) => {
                    alarms.has_thread = false;
                    return;
                }
                None => alarms = self.changed.wait(alarms).unwrap_or_else(PoisonError::into_inner),
                Some(at) if at > now => {
                    let waited = self.changed.wait_timeout(alarms, at - now);
                    alarms = waited.unwrap_or_else(PoisonError::into_inner).0;
                }
                Some(_) => {
                    let due = alarms.set.pop_first();
                    // The alarms are unlocked here, because a waker runs code of an async runtime,
                    // which may set another alarm. A waker's panic is ignored, because it must not
                    // stop the other alarms.
                    drop(alarms);
                    let wake = || due.into_iter().for_each(|(_, waker)| waker.wake());
                    let _ = catch_unwind(AssertUnwindSafe(wake));
                    alarms = self.lock();
                }
            }
        }
    }
}

#[derive(Debug, Default)]
struct Alarms {
    set: BTreeMap<(Instant, u64), Waker>,
    has_thread: bool,
}

impl Alarms {
    /// Starts the timer thread if it does not run yet.
    ///
    /// # Panics
    ///
    /// If the process cannot create another thread. The next caller tries again.
    fn ensure_thread(&mut self, timer: &'static Timer) {
        if !self.has_thread {
            let thread = thread::Builder::new().name("lockset-timer".into());
            let started = thread.spawn(|| timer.run());
            started.expect("the process can start one more thread");
            self.has_thread = true;
        }
    }
}
