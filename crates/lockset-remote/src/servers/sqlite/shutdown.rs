//! The life of a store's thread, and how other threads wait for its end.
//!
//! The thread closes the database after the store has been dropped. But the driver refers to the
//! store until it has released the dropped leases. So a thread that needs the database closed first
//! lets the driver and the store's thread finish what they have been given.
//!
//! All waits here poll. They are rare and short, and polling leaves no mutex locked during a fork.
//!
//! # Notes about memory ordering
//!
//! A waiting thread relates several counters and flags to each other. All accesses are `SeqCst`, so
//! that it sees their changes in the order in which they were made.

use std::cell::OnceCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::fork::Section;
use crate::mutex::Mutex;
use crate::process::{Process, ProcessState};

/// How long to wait for the releases of dropped leases. They take longer only if the disk hangs, or
/// if a callback blocks the driver.
const SETTLING: Duration = Duration::from_secs(1);

/// How long to wait for a database to close, which may sync it to disk.
const CLOSING: Duration = Duration::from_secs(5);

/// The threads that have not been joined. Locked only inside a [`Section`].
static THREADS: Mutex<Vec<Arc<StoreThread>>> = Mutex::new(Vec::new());

thread_local! {
    /// Set on the thread of a store.
    static OWN: OnceCell<Arc<StoreThread>> = const { OnceCell::new() };
}

/// What other threads know about the thread of a store.
#[derive(Debug)]
pub(super) struct StoreThread {
    pub(super) process: Process,
    /// The number of jobs that were sent to the thread.
    sent: AtomicU64,
    /// The number of jobs that the thread has finished.
    done: AtomicU64,
    /// Whether the current job has waited for another program's transaction for a while.
    is_blocked: AtomicBool,
    is_running: AtomicBool,
    is_closing: AtomicBool,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl StoreThread {
    /// Starts a thread that runs `work`.
    pub(super) fn start(work: impl FnOnce(&Self) + Send + 'static) -> io::Result<Arc<Self>> {
        let store_thread = Arc::new(Self {
            process: Process::current(),
            sent: AtomicU64::new(0),
            done: AtomicU64::new(0),
            is_blocked: AtomicBool::new(false),
            is_running: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            thread: Mutex::new(None),
        });
        let own = Arc::clone(&store_thread);
        // std holds a global mutex for a moment while a thread starts, and while it ends.
        let _section = Section::enter();
        let thread = thread::Builder::new().name("lockset-sqlite".into()).spawn(move || {
            OWN.with(|cell| drop(cell.set(Arc::clone(&own))));
            own.is_running.store(true, SeqCst);
            work(&own);
        })?;
        *store_thread.thread.lock() = Some(thread);
        wait_for(Instant::now() + SETTLING, || store_thread.is_running.load(SeqCst));
        let mut threads = THREADS.lock();
        threads.retain(|other| other.process.is_gone() || !other.try_join());
        threads.push(Arc::clone(&store_thread));
        Ok(store_thread)
    }

    pub(super) fn job_is_sent(&self) {
        self.sent.fetch_add(1, SeqCst);
    }

    pub(super) fn job_is_done(&self) {
        self.is_blocked.store(false, SeqCst);
        self.done.fetch_add(1, SeqCst);
    }

    /// Records that the store has been dropped.
    pub(super) fn begin_to_close(&self) {
        self.is_closing.store(true, SeqCst);
    }

    /// Waits until the thread has closed the database and ended.
    pub(super) fn join(&self) {
        wait_for(Instant::now() + CLOSING, || self.try_join());
    }

    /// Returns whether the thread has ended.
    fn try_join(&self) -> bool {
        let mut thread = self.thread.lock();
        let finished = thread.take_if(|thread| thread.is_finished());
        // Only a fork needs the thread to be gone. On Windows, a thread cannot end while another
        // runs the destructors of its thread-locals, so a join from there would never return.
        if cfg!(unix) {
            // The thread's panic has been reported already.
            drop(finished.map(JoinHandle::join));
        }
        thread.is_none()
    }
}

/// Records that this thread has waited for another program's transaction for a while. Returns
/// whether it should go on: a store that is closing has no callers left.
pub(super) fn is_blocked_usefully() -> bool {
    let goes_on = |store_thread: &Arc<StoreThread>| {
        store_thread.is_blocked.store(true, SeqCst);
        !store_thread.is_closing.load(SeqCst)
    };
    OWN.try_with(|own| own.get().is_none_or(goes_on)).unwrap_or(true)
}

/// Waits until the driver and these threads have released the leases and waits that were dropped.
/// Does not wait for the transactions of other programs.
pub(super) fn settle(threads: &[Arc<StoreThread>]) {
    let until = Instant::now() + SETTLING;
    // A dropped wait needs two jobs, an attempt and a release. Leases that are still in use may
    // send jobs without end.
    for _ in 0..4 {
        let done: u64 = threads.iter().map(|store_thread| store_thread.done.load(SeqCst)).sum();
        wait_for_driver(until);
        if threads.iter().map(|store_thread| store_thread.sent.load(SeqCst)).sum::<u64>() == done {
            return;
        }
        for store_thread in threads {
            let sent = store_thread.sent.load(SeqCst);
            wait_for(until, || {
                store_thread.done.load(SeqCst) >= sent || store_thread.is_blocked.load(SeqCst)
            });
        }
    }
}

/// Waits until the databases of all dropped stores are closed.
#[cfg(unix)]
pub(super) fn close_dropped_stores() {
    let section = Section::enter();
    let is_open = |store_thread: &&Arc<StoreThread>| {
        !store_thread.process.is_gone() && !store_thread.try_join()
    };
    let threads: Vec<_> = THREADS.lock().iter().filter(is_open).cloned().collect();
    drop(section);
    if !threads.is_empty() {
        settle(&threads);
    }
    threads
        .iter()
        .filter(|store_thread| store_thread.is_closing.load(SeqCst))
        .for_each(|store_thread| store_thread.join());
}

/// Returns whether `condition` became true before `until`.
pub(super) fn wait_for(until: Instant, condition: impl Fn() -> bool) -> bool {
    let mut pause = Duration::from_micros(10);
    while !condition() {
        if Instant::now() >= until {
            return false;
        }
        thread::sleep(pause);
        pause = (pause * 2).min(Duration::from_micros(500));
    }
    true
}

/// Waits until the driver has run the tasks that are ready now, and those that they spawn. It runs
/// them in order.
fn wait_for_driver(until: Instant) {
    if let Some(driver) = ProcessState::current().driver_on_other_thread() {
        let last = driver.spawn(async { tokio::spawn(async {}).await });
        wait_for(until, || last.is_finished());
    }
}
