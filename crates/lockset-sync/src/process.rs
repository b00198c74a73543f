//! Lets a forked child detect that its memory is a copy of its parent's.
//!
//! One word, the *mark*, holds a number that no ancestor of this process has had. In a forked child
//! the mark is 0, until the child draws a number of its own.
//!
//! # Notes about memory ordering
//!
//! The mark is set once in each process, and guards no other data, so it is read Relaxed. It is set
//! with Release, and read with Acquire by [`Process::current`]. So a thread that uses a number, and
//! then forks, leaves its child a count that includes this number.

#![allow(unsafe_code, reason = "std has no way to detect a fork")]

use core::sync::atomic::AtomicUsize;
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};

use once_cell::race::OnceRef;

/// Remembers a process, so that its forked children can detect that they are children.
#[derive(Clone, Debug)]
pub struct Process {
    mark: &'static AtomicUsize,
    number: usize,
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
        /// Threads that come together each prepare a mark, and all use the first.
        static MARK: OnceRef<'static, AtomicUsize> = OnceRef::new();
        /// How many numbers this process and its ancestors have drawn.
        static DRAWN: AtomicUsize = AtomicUsize::new(0);

        let mark = MARK.get_or_init(|| wiped_by_kernel().unwrap_or_else(wiped_by_handler));
        let mut number = mark.load(Acquire);
        if number == 0 {
            let drawn = DRAWN.fetch_add(1, Relaxed) + 1;
            number = mark.compare_exchange(0, drawn, AcqRel, Acquire).err().unwrap_or(drawn);
        }
        Self { mark, number }
    }

    /// Returns whether the current process is a forked child of the remembered one. The check needs
    /// no system call.
    #[inline]
    #[must_use]
    pub fn is_gone(&self) -> bool {
        // Relaxed: see the notes above.
        self.mark.load(Relaxed) != self.number
    }
}

/// Returns a mark in a page that the kernel clears in every child. Linux can do that since 4.14.
#[cfg(all(target_os = "linux", not(miri)))]
fn wiped_by_kernel() -> Option<&'static AtomicUsize> {
    const LENGTH: usize = size_of::<AtomicUsize>();
    const ACCESS: i32 = libc::PROT_READ | libc::PROT_WRITE;
    const KIND: i32 = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;

    // SAFETY: the kernel chooses the address, so the new page replaces no other memory.
    let page = unsafe { libc::mmap(core::ptr::null_mut(), LENGTH, ACCESS, KIND, -1, 0) };
    if page == libc::MAP_FAILED {
        return None;
    }
    // SAFETY: the advice concerns only the new page, and does not change it in this process.
    let accepts = |advice| unsafe { libc::madvise(page, LENGTH, advice) } == 0;
    // Some emulators ignore all advice, and so also accept advice that does not exist.
    let is_wiped = !accepts(-1) && accepts(libc::MADV_WIPEONFORK);
    // SAFETY: the page is aligned, filled with zeros, never unmapped, and used for nothing else.
    is_wiped.then(|| unsafe { AtomicUsize::from_ptr(page.cast()) })
}

#[cfg(any(not(target_os = "linux"), miri))]
const fn wiped_by_kernel() -> Option<&'static AtomicUsize> {
    None
}

/// Returns a mark that a fork handler clears. The handler misses a fork that has already begun, and
/// runs after the handlers that the program has registered earlier.
fn wiped_by_handler() -> &'static AtomicUsize {
    static MARK: AtomicUsize = AtomicUsize::new(0);

    // Miri cannot fork.
    #[cfg(all(unix, not(miri)))]
    {
        extern "C" fn wipe() {
            // Relaxed: the child has only this thread.
            MARK.store(0, Relaxed);
        }

        // SAFETY: the call only stores the function, which does not unwind and uses only an atomic.
        let failed = unsafe { libc::pthread_atfork(None, None, Some(wipe)) };
        assert_eq!(failed, 0, "no memory for a fork handler");
    }
    &MARK
}
