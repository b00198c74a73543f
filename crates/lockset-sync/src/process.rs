//! Lets a forked child detect that its memory is a copy of its parent's.

use core::sync::atomic::{AtomicUsize, Ordering};

/// Rises in every forked child, before `fork` returns there.
static FORKS: AtomicUsize = AtomicUsize::new(0);

/// Remembers a process, so that its forked children can detect that they are children.
#[derive(Clone, Debug)]
pub struct Process {
    forks: usize,
}

impl Process {
    /// Remembers the current process. The call never waits for another thread, so it also works in
    /// a child that was forked during such a call.
    ///
    /// # Panics
    ///
    /// If the C library has no memory to store a fork handler.
    #[must_use]
    pub fn current() -> Self {
        #[cfg(unix)]
        count_forks();
        // Relaxed: the count changes only while a process has a single thread.
        Self { forks: FORKS.load(Ordering::Relaxed) }
    }

    /// Returns whether the current process is a forked child of the remembered one. The check needs
    /// no system call.
    #[inline]
    #[must_use]
    pub fn is_gone(&self) -> bool {
        // Relaxed: see `current`.
        FORKS.load(Ordering::Relaxed) != self.forks
    }
}

/// Makes every later fork raise [`FORKS`] in its child.
///
/// A `Once` would block a child that was forked while another thread ran it. So threads that come
/// together each register the handler, and a fork then raises the count several times.
#[cfg(unix)]
#[allow(unsafe_code, reason = "neither std nor rustix has `pthread_atfork`")]
fn count_forks() {
    use core::sync::atomic::AtomicBool;

    static IS_REGISTERED: AtomicBool = AtomicBool::new(false);

    extern "C" fn count() {
        // Relaxed: the child has only this thread.
        FORKS.fetch_add(1, Ordering::Relaxed);
    }

    // Acquire, and Release below: a thread that skips the registration must fork after it.
    if IS_REGISTERED.load(Ordering::Acquire) {
        return;
    }
    // SAFETY: the call only stores the function, which does not unwind and uses only an atomic.
    let failed = unsafe { libc::pthread_atfork(None, None, Some(count)) };
    assert_eq!(failed, 0, "no memory for a fork handler");
    // Release: see above.
    IS_REGISTERED.store(true, Ordering::Release);
}
