//! Passes KILL and STOP from the wrapper's process group on to the command's group, on Linux.
//!
//! Under flock(1), these signals reach the command, which is in the same group. `timeout -s KILL`
//! and a shell's `kill -9 %1` rely on that. A process cannot forward them, but its parent can
//! observe them. So a *decoy* does nothing in the wrapper's group, and its parent, the *relay*,
//! watches it from another session.
//!
//! Only a lock file needs this. Under a lease, the guard kills the job of a wrapper that is killed
//! or stopped.
//!
//! Both processes are forked from the wrapper and execute no other program, which keeps the start
//! quick. They lack the wrapper's threads, so they only make system calls.

use std::io::{self, PipeWriter, Read};
use std::sync::mpsc;
use std::thread;

use nix::libc;
use nix::sys::prctl::{set_name, set_pdeathsig};
use nix::sys::signal::Signal::{self, SIGCHLD, SIGCONT, SIGKILL, SIGSTOP, SIGTERM, SIGVTALRM};
use nix::sys::signal::{SigSet, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getppid, setsid};

/// Ends the decoy. Users have no reason to send this signal to a process group.
const DISMISSAL: Signal = SIGVTALRM;

/// The wrapper's side of a relay. Dropping it ends the relay and the decoy.
pub(super) struct Relay {
    pub(super) pid: Pid,
    /// Keeps the thread alive that is the relay's parent.
    _parent: mpsc::Sender<()>,
}

impl Relay {
    /// Starts a relay to `group`, and returns when it is at work.
    pub(super) fn start(group: Pid) -> io::Result<Self> {
        let (mut ready, starting) = io::pipe()?;
        let (sender, forked) = mpsc::channel();
        let (parent, dropped) = mpsc::channel();
        // `lockset status` takes the first child of the wrapper's main thread for the command.
        thread::Builder::new().spawn(move || {
            let _ = sender.send(fork_tied(SIGTERM, move || relay(group, starting)));
            let _ = dropped.recv();
        })?;
        let pid = forked.recv().map_err(io::Error::other)??;
        // Nothing is written. The read returns when both processes have closed the pipe.
        let _ = ready.read(&mut [0]);
        Ok(Self { pid, _parent: parent })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // If the relay has been reaped, its id may be that of a stranger.
        if waitpid(self.pid, Some(WaitPidFlag::WNOHANG)) == Ok(WaitStatus::StillAlive) {
            let _ = kill(self.pid, SIGTERM).and_then(|()| kill(self.pid, SIGCONT));
            let _ = waitpid(self.pid, None);
        }
    }
}

/// The main function of the relay, which runs until it gets TERM.
fn relay(group: Pid, starting: PipeWriter) {
    let _ = set_name(c"lockset-relay");
    let decoy = fork_tied(SIGKILL, || {
        close_all();
        let _ = SigSet::from(DISMISSAL).wait();
    });
    let Ok(decoy) = decoy else { return };
    let _ = setsid();
    drop(starting);
    close_all();
    let mut changes = Some(WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED | WaitPidFlag::WCONTINUED);
    loop {
        if (SIGCHLD | SIGTERM).wait() == Ok(SIGTERM) {
            // The wrapper may have died together with the decoy. The decoy's status tells.
            let _ = kill(decoy, DISMISSAL).and_then(|()| kill(decoy, SIGCONT));
            changes = None;
        }
        match waitpid(decoy, changes) {
            Ok(WaitStatus::StillAlive) => {}
            Ok(WaitStatus::Stopped(..)) => _ = killpg(group, SIGSTOP),
            Ok(WaitStatus::Continued(_)) => _ = killpg(group, SIGCONT),
            Ok(WaitStatus::Signaled(_, SIGKILL, _)) => {
                let _ = killpg(group, SIGKILL);
                return;
            }
            _ => return,
        }
    }
}

/// Runs `main` in a new process, which blocks all signals, and gets `signal` when this thread ends.
/// `main` may only make system calls.
#[allow(unsafe_code, reason = "executing a program would double the time of a short run")]
fn fork_tied(signal: Signal, main: impl FnOnce()) -> nix::Result<Pid> {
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
fn close_all() {
    // SAFETY: this process uses no descriptor afterwards, and ends without dropping their owners.
    if unsafe { libc::syscall(libc::SYS_close_range, 0, libc::c_uint::MAX, 0) } != 0 {
        // Linux before 5.9 lacks that call. The wrapper's own descriptors have low numbers.
        for descriptor in 0..1024 {
            // SAFETY: as above.
            unsafe { libc::close(descriptor) };
        }
    }
}
