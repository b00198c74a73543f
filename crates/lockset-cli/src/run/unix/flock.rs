//! The two forms of flock(1) in which no wrapper stays: it locks a descriptor of the shell, or it
//! becomes the command.

use std::os::fd::{BorrowedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{io, thread};

use lockset::{Deadline, Error, ErrorKind, FileGuard};
use nix::libc;
use nix::sys::signal::Signal::SIGALRM;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, kill, sigaction};
use nix::unistd::Pid;
use rustix::fs::{FlockOperation, flock, fstat, stat};
use rustix::io::{Errno, FdFlags, fcntl_setfd};
use serde_json::json;

use super::signals::Signals;
use crate::lock::{AnyLock, open_file, refuse};
use crate::run::acquire::{Share, busy};
use crate::run::nesting::check_descriptors;
use crate::run::{Call, Wrapper, fail, leftovers, line, print};
use crate::state::seconds;

/// Locks or unlocks an inherited descriptor, and returns the exit code. The lock belongs to the open
/// file, so it stays with the shell when this process ends.
pub(in crate::run) fn descriptor(call: &Call, number: RawFd) -> u8 {
    change(call, number).unwrap_or_else(|error| fail(&call.run.job, &Signals::block(), &error))
}

impl Wrapper<'_> {
    /// Replaces this process with the command, which inherits the lock. Returns only if that fails.
    pub(in crate::run) fn become_command(&self, guard: &FileGuard) -> Result<u32, Error> {
        let descriptor = guard.descriptor()?;
        // No wrapper will be there to do this when the command ends.
        leftovers::mark_file(&descriptor);
        self.note("acquired", "acquired", json!({ "fence": null }));
        let mut command = self.job.command();
        command.env("LOCKSET_LOCK", self.lock.label()).env_remove("LOCKSET_FENCE");
        let signals = self.signals.inherited;
        // This has to come after std has reset SIGPIPE.
        let prepare = move || {
            fcntl_setfd(&descriptor, FdFlags::empty())?;
            signals.restore()
        };
        #[allow(unsafe_code, reason = "std has no safe way to change the signals of a command")]
        // SAFETY: `exec` does not fork, so `prepare` runs in this thread like any other function.
        let error = unsafe { command.pre_exec(prepare) }.exec();
        Ok(self.cannot_run(&error))
    }
}

fn change(call: &Call, number: RawFd) -> Result<u8, Error> {
    let options = &call.run;
    let job = &options.job;
    let began = Instant::now();
    let descriptor = inherited(number)?;
    let failed = |error: io::Error| {
        let why = format!("cannot lock or unlock descriptor {number}");
        Error::new(ErrorKind::Unavailable, why).with_source(error)
    };
    if call.unlock {
        return flock(descriptor, FlockOperation::Unlock).map(|()| 0).map_err(|e| failed(e.into()));
    }
    let share = options.share();
    let (at_once, waiting) = match share {
        _ if job.note.is_some() => return Err(refuse("--note needs a path, not a descriptor")),
        _ if options.skip_ok => {
            return Err(refuse(
                "with --skip-ok, the script would go on without the lock; for a descriptor, write \
                 `lockset run -n 9 || exit 0`",
            ));
        }
        Share::Whole => (FlockOperation::NonBlockingLockExclusive, FlockOperation::LockExclusive),
        Share::Shared => (FlockOperation::NonBlockingLockShared, FlockOperation::LockShared),
        Share::OnePermitOf(_) => return Err(refuse("a descriptor has no permits")),
    };
    // The file is opened again only to check its file system and to name its holders. This user may
    // lack the permission for that.
    let path = format!("/dev/fd/{number}");
    let lock = match open_file(path.as_ref(), job.file_options()) {
        Err(error) if error.kind() == ErrorKind::Unsupported => return Err(error),
        opened => opened.ok().map(AnyLock::File),
    };
    let label = lock.as_ref().map_or_else(|| path.clone(), AnyLock::label);
    let report =
        |event, text: &str, fields| print(&line(job, &label, event, text, fields), job.json);

    let is_granted = match flock(descriptor, at_once) {
        Err(Errno::WOULDBLOCK) if options.is_try() => false,
        Err(Errno::WOULDBLOCK) => {
            check_descriptors(Path::new(&path), share)?;
            wait(descriptor, waiting, options.deadline_after(Duration::ZERO)).map_err(failed)?
        }
        tried => tried.map(|()| true).map_err(|error| failed(error.into()))?,
    };
    if is_granted {
        if job.is_verbose() {
            report("acquired", "acquired", json!({ "fence": null }));
        }
        return Ok(0);
    }
    if options.reports_busy() {
        let waited = seconds(began.elapsed());
        let (state, is_left_over) =
            lock.and_then(|lock| leftovers::inspect(&lock).ok()).unwrap_or_default();
        let (mut text, fields) = busy(options, state, waited);
        text.extend(is_left_over.then_some(leftovers::EXPLANATION));
        report("busy", &text, fields);
    }
    Ok(options.busy_code())
}

#[allow(unsafe_code, reason = "no safe call takes the number of a descriptor")]
fn inherited(number: RawFd) -> Result<BorrowedFd<'static>, Error> {
    // SAFETY: `F_GETFD` accepts any number, and changes nothing.
    if unsafe { libc::fcntl(number, libc::F_GETFD) } == -1 {
        let why = format!("descriptor {number} is not open; open it first: exec {number}>>FILE");
        return Err(refuse(why));
    }
    // SAFETY: the descriptor is open. This process has opened no file yet, so it has inherited the
    // descriptor, and no value owns it or will close it.
    let descriptor = unsafe { BorrowedFd::borrow_raw(number) };
    // Rust's runtime opens `/dev/null` in place of a standard stream that is closed.
    if number <= libc::STDERR_FILENO && is_null(descriptor) {
        let why = format!("descriptor {number} is not open, or is /dev/null; open a file first");
        return Err(refuse(why));
    }
    Ok(descriptor)
}

fn is_null(descriptor: BorrowedFd) -> bool {
    let (Ok(file), Ok(null)) = (fstat(descriptor), stat("/dev/null")) else { return false };
    (file.st_dev, file.st_ino) == (null.st_dev, null.st_ino)
}

/// Waits in the kernel's queue, and returns whether the lock was granted before the deadline.
///
/// A signal ends the wait. If another thread waited instead, it could get the lock for the shell
/// after this thread has given up.
fn wait(descriptor: BorrowedFd, lock: FlockOperation, deadline: Deadline) -> io::Result<bool> {
    if let Some(left) = deadline.remaining() {
        interrupt_after(left)?;
    }
    loop {
        match flock(descriptor, lock) {
            Err(Errno::INTR) if deadline.has_passed() => return Ok(false),
            Err(Errno::INTR) => {}
            locked => return locked.map(|()| true).map_err(Into::into),
        }
    }
}

/// Interrupts the system calls of this thread after `time`.
fn interrupt_after(time: Duration) -> io::Result<()> {
    /// The signal is repeated, because it may arrive just before the system call begins.
    const AGAIN: Duration = Duration::from_millis(50);

    extern "C" fn nothing(_: libc::c_int) {}
    let action = SigAction::new(SigHandler::Handler(nothing), SaFlags::empty(), SigSet::empty());
    #[allow(unsafe_code, reason = "no safe call sets a handler")]
    // SAFETY: the handler does nothing, so it may run at any time.
    unsafe { sigaction(SIGALRM, &action) }?;
    // The new thread inherits the blocked signal, so only this thread receives it.
    let alarm = SigSet::from(SIGALRM);
    alarm.thread_block()?;
    thread::Builder::new().spawn(move || {
        thread::sleep(time);
        while kill(Pid::this(), SIGALRM).is_ok() {
            thread::sleep(AGAIN);
        }
    })?;
    Ok(alarm.thread_unblock()?)
}
