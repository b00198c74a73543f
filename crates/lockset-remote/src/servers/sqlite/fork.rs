//! Keeps a fork from copying SQLite's mutexes while they are locked.
//!
//! SQLite has mutexes for the whole process, for example around its allocations. If a thread held
//! one during a fork, the child would wait for it for ever. So stores call SQLite only inside a
//! [`Section`], and a fork waits until no thread is inside one.
//!
//! # Notes about memory ordering
//!
//! A thread increments [`INSIDE`] and then reads [`FORKS`], and a fork does the reverse. At least
//! one of them must see the other, so all accesses are `SeqCst`. Unlike a lock, the two counters
//! can be reset in the child.

use std::cell::Cell;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::Duration;

/// The number of threads that are inside a section.
static INSIDE: AtomicUsize = AtomicUsize::new(0);
/// The number of threads that are about to fork.
static FORKS: AtomicUsize = AtomicUsize::new(0);
/// See [`has_interrupted_sqlite`].
static HAS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// The number of this thread's sections.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// Delays forks until it is dropped, which must happen on the thread that has created it.
#[derive(Debug)]
pub(super) struct Section(());

impl Section {
    pub(super) fn enter() -> Self {
        #[cfg(unix)]
        handlers::register();
        if DEPTH.replace(DEPTH.get() + 1) == 0 {
            enter();
        }
        Self(())
    }
}

impl Drop for Section {
    fn drop(&mut self) {
        if DEPTH.replace(DEPTH.get() - 1) == 1 {
            INSIDE.fetch_sub(1, SeqCst);
        }
    }
}

/// Sleeps, and allows forks meanwhile. The thread must hold none of SQLite's global mutexes, as in
/// a busy handler.
pub(super) fn sleep(duration: Duration) {
    if DEPTH.get() == 0 {
        return thread::sleep(duration);
    }
    INSIDE.fetch_sub(1, SeqCst);
    thread::sleep(duration);
    enter();
}

/// Whether this process descends from a fork that gave up waiting for a section to end.
pub(super) fn has_interrupted_sqlite() -> bool {
    HAS_INTERRUPTED.load(SeqCst)
}

fn enter() {
    loop {
        INSIDE.fetch_add(1, SeqCst);
        if FORKS.load(SeqCst) == 0 {
            return;
        }
        INSIDE.fetch_sub(1, SeqCst);
        thread::sleep(Duration::from_micros(200));
    }
}

#[cfg(unix)]
mod handlers {
    use std::time::Instant;

    use super::*;
    use crate::servers::sqlite::shutdown::{self, wait_for};

    /// How long a fork waits for the sections. A section takes longer only if the disk hangs.
    const LONGEST: Duration = Duration::from_secs(2);

    thread_local! {
        /// Whether all sections had ended before this thread's latest fork.
        static WAS_CLEAR: Cell<bool> = const { Cell::new(true) };
        /// Whether this thread is counted in `FORKS`.
        static IS_FORKING: Cell<bool> = const { Cell::new(false) };
    }

    /// A `Once` would block a child that was forked while another thread ran it. So threads that come
    /// together each register the handlers, which may then run several times for one fork.
    #[allow(unsafe_code, reason = "neither std nor rustix has `pthread_atfork`")]
    pub(super) fn register() {
        static IS_REGISTERED: AtomicBool = AtomicBool::new(false);
        if IS_REGISTERED.load(SeqCst) {
            return;
        }
        // SAFETY: the call only stores the functions. They do not unwind, and the one that runs in
        // the child uses only atomics and thread-locals without a destructor.
        let failed = unsafe { libc::pthread_atfork(Some(before), Some(parent), Some(child)) };
        // Without memory to store the functions, forks do not wait.
        let _ = failed;
        IS_REGISTERED.store(true, SeqCst);
    }

    extern "C" fn before() {
        if IS_FORKING.replace(true) {
            return;
        }
        shutdown::close_dropped_stores();
        FORKS.fetch_add(1, SeqCst);
        WAS_CLEAR.set(wait_for(Instant::now() + LONGEST, || INSIDE.load(SeqCst) == 0));
    }

    extern "C" fn parent() {
        if IS_FORKING.replace(false) {
            FORKS.fetch_sub(1, SeqCst);
        }
    }

    extern "C" fn child() {
        IS_FORKING.set(false);
        FORKS.store(0, SeqCst);
        INSIDE.store(DEPTH.get().min(1) as usize, SeqCst);
        HAS_INTERRUPTED.fetch_or(!WAS_CLEAR.get(), SeqCst);
    }
}
