//! A small process that works for the wrapper, on Linux.
//!
//! A helper is forked from the wrapper and executes no other program, which keeps the start quick.
//! It lacks the wrapper's threads, so it only makes system calls.

use std::io::{self, Read};
use std::sync::mpsc;
use std::thread;

use nix::libc;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal::{self, SIGCONT, SIGTRAP, SIGVTALRM};
use nix::sys::signal::{SigSet, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getppid};

/// The command's process sends this signal before the command runs, so that a helper learns the id
/// of the command's group in time.
pub(super) const ANNOUNCEMENT: Signal = SIGTRAP;

/// Tells a helper to end. Users have no reason to send this signal to a process group. Linux
/// delivers lower numbers first, so a helper handles its other signals before this one.
pub(super) const DISMISSAL: Signal = SIGVTALRM;

/// The wrapper's side of a helper. Dropping it dismisses the helper, and waits for its end.
pub(super) struct Helper {
    pub(super) pid: Pid,
    /// Keeps the thread alive that is the helper's parent.
    _parent: mpsc::Sender<()>,
}

impl Helper {
    /// Runs `main` in a new process, and returns when that process has called [`close_all`].
    pub(super) fn start(main: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        let (mut ready, starting) = io::pipe()?;
        let (sender, forked) = mpsc::channel();
        let (parent, dropped) = mpsc::channel();
        // `lockset status` takes the first child of the wrapper's main thread for the command.
        thread::Builder::new().spawn(move || {
            let _ = sender.send(fork_tied(DISMISSAL, main));
            let _ = dropped.recv();
        })?;
        let pid = forked.recv().map_err(io::Error::other)??;
        drop(starting);
        // Nothing is written. The read returns when all processes have closed the pipe.
        let _ = ready.read(&mut [0]);
        Ok(Self { pid, _parent: parent })
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        // If the helper has been reaped, its id may be that of a stranger.
        if waitpid(self.pid, Some(WaitPidFlag::WNOHANG)) == Ok(WaitStatus::StillAlive) {
            let _ = kill(self.pid, DISMISSAL).and_then(|()| kill(self.pid, SIGCONT));
            let _ = waitpid(self.pid, None);
        }
    }
}

/// Runs `main` in a new process, which blocks all signals, and gets `signal` when this thread ends.
/// `main` may only make system calls.
#[allow(unsafe_code, reason = "executing a program would double the time of a short run")]
pub(super) fn fork_tied(signal: Signal, main: impl FnOnce()) -> nix::Result<Pid> {
    let parent = Pid::this();
    // SAFETY: the child only makes system calls. It allocates nothing and locks nothing.
    if let ForkResult::Parent { child } = unsafe { fork() }? {
        return Ok(child);
    }
    let is_tied = SigSet::all().thread_block().and_then(|()| set_pdeathsig(signal)).is_ok();
    if is_tied && getppid() == parent {
        main();
    }
    // SAFETY: the call runs no code of this program.
    unsafe { libc::_exit(0) }
}

/// Closes all descriptors, so that this process does not count as a holder of the lock file.
#[allow(unsafe_code, reason = "the descriptors belong to values of the wrapper")]
pub(super) fn close_all() {
    // SAFETY: this process uses no descriptor afterwards, and ends without dropping their owners.
    if unsafe { libc::syscall(libc::SYS_close_range, 0, libc::c_uint::MAX, 0) } != 0 {
        // Linux before 5.9 lacks that call. The wrapper's own descriptors have low numbers.
        for descriptor in 0..1024 {
            // SAFETY: as above.
            unsafe { libc::close(descriptor) };
        }
    }
}
