//! Threads and messages that do not disturb the program.

pub(crate) mod module;

use core::fmt::Display;
use core::time::Duration;
use std::io::{self, Write};
use std::thread::{self, JoinHandle};

/// Starts a thread that receives no signals. A program that blocks a signal in `main`, to wait for
/// it there, would otherwise be killed through this thread.
pub(crate) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    module::keep_loaded();
    imp::without_signals(|| thread::Builder::new().name(name.into()).spawn(run))
        .map_err(|error| io::Error::new(error.kind(), format!("no thread can start: {error}")))
}

/// Runs `work` on a thread of its own, or on this one if no thread can start.
pub(crate) fn with_large_stack<T: Send>(work: impl Fn() -> T + Sync) -> T {
    thread::scope(|scope| {
        let builder = thread::Builder::new().stack_size(1 << 20);
        let thread = imp::without_signals(|| builder.spawn_scoped(scope, &work));
        thread.ok().and_then(|thread| thread.join().ok()).unwrap_or_else(&work)
    })
}

/// Writes a message to stderr, in one piece. A closed stderr is no reason to fail.
pub(crate) fn say(message: impl Display) {
    let _ = imp::stderr().write_all(format!("lockset: {message}\n").as_bytes());
}

#[allow(clippy::disallowed_methods, reason = "the locks wake no observer, so that they stay fast")]
pub(crate) fn pause(time: Duration) {
    thread::sleep(time);
}

#[cfg(all(unix, not(miri)))]
mod imp {
    use core::mem::{self, ManuallyDrop};
    use core::ptr;
    use std::fs::File;
    use std::os::fd::FromRawFd;

    pub(super) fn without_signals<T>(work: impl FnOnce() -> T) -> T {
        // SAFETY: a set of signals is plain data, and the calls get pointers to these two sets.
        unsafe {
            let mut all = mem::zeroed();
            let mut before = mem::zeroed();
            libc::sigfillset(&raw mut all);
            libc::pthread_sigmask(libc::SIG_SETMASK, &raw const all, &raw mut before);
            let result = work();
            libc::pthread_sigmask(libc::SIG_SETMASK, &raw const before, ptr::null_mut());
            result
        }
    }

    /// Returns stderr without std's lock, which a stuck thread may hold.
    pub(super) fn stderr() -> ManuallyDrop<File> {
        // SAFETY: all code may write to this descriptor, and the file never closes it.
        ManuallyDrop::new(unsafe { File::from_raw_fd(libc::STDERR_FILENO) })
    }
}

#[cfg(any(not(unix), miri))]
mod imp {
    // Only std converts text for a console of Windows.
    pub(super) use std::io::stderr;

    pub(super) fn without_signals<T>(work: impl FnOnce() -> T) -> T {
        work()
    }
}
