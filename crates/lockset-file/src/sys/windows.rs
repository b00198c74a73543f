//! File locking on Windows. This module calls `LockFileEx` through the crate windows-sys.
//!
//! On Windows, a program cannot read or write bytes that are locked exclusively through another
//! handle. So this module locks one byte far beyond the end of every real file, and the content
//! stays readable. std's `File::lock` locks all possible bytes, including this byte, so std's lock
//! and this lock exclude each other.
//!
//! The lock belongs to the handle. So a file that a process has opened twice has two lock owners,
//! as with `flock`.
//!
//! All calls on one handle wait for each other. So while a thread sleeps in [`lock`], no other
//! thread may lock or unlock through the same handle. The helper thread, which sleeps on behalf of
//! tasks and of threads with a deadline, has a handle of its own. The other threads share a handle,
//! but do not lock or unlock while one of them sleeps in `lock`.
//!
//! Source: <https://learn.microsoft.com/en-us/windows/win32/api/fileapi/nf-fileapi-lockfileex> and
//! `nf-fileapi-unlockfileex`.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::AsRawHandle;

use windows_sys::Win32::Foundation::{
    ERROR_LOCK_VIOLATION, ERROR_NOT_LOCKED, ERROR_SHARING_VIOLATION, WIN32_ERROR,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_OPEN_REPARSE_POINT, FILE_SHARE_READ, FILE_SHARE_WRITE, LOCK_FILE_FLAGS,
    LOCKFILE_EXCLUSIVE_LOCK, LOCKFILE_FAIL_IMMEDIATELY, LockFileEx, UnlockFileEx,
};
use windows_sys::Win32::System::IO::{OVERLAPPED, OVERLAPPED_0, OVERLAPPED_0_0};

use super::{Answer, Mode};

/// The offset of the locked byte: the greatest signed offset minus one, so that the byte's end is a
/// valid offset, too.
const OFFSET: u64 = (1 << 63) - 2;
const LENGTH: u32 = 1;

/// Sleeps in the kernel's queue until the lock is granted. The file was not opened for overlapped
/// I/O, so `LockFileEx` does not return before the grant. Like [`try_lock`], this first releases
/// the handle's old lock.
pub(super) fn lock(file: &File, mode: Mode) -> io::Result<()> {
    unlock(file)?;
    call_lock(file, flags(mode))
}

/// Takes the lock if that is possible at once.
///
/// This first releases the handle's old lock, as `flock` does. Otherwise an old shared lock would
/// block a new exclusive lock, and an old exclusive lock would remain beside a new shared lock.
pub(super) fn try_lock(file: &File, mode: Mode) -> io::Result<Answer> {
    unlock(file)?;
    match call_lock(file, flags(mode) | LOCKFILE_FAIL_IMMEDIATELY) {
        Ok(()) => Ok(Answer::Granted),
        Err(error) if is(&error, ERROR_LOCK_VIOLATION) => Ok(Answer::Busy),
        Err(error) => Err(error),
    }
}

/// Does nothing if the file is not locked.
pub(super) fn unlock(file: &File) -> io::Result<()> {
    let mut overlapped = overlapped();
    // SAFETY: the handle is open, since `file` is borrowed. The call accesses `place` only until it
    // returns, and `place` outlives the call.
    let done = unsafe { UnlockFileEx(file.as_raw_handle(), 0, LENGTH, 0, &raw mut overlapped) };
    match outcome(done) {
        // Windows reports the first error, and Wine the second.
        Err(error) if is(&error, ERROR_NOT_LOCKED) || is(&error, ERROR_LOCK_VIOLATION) => Ok(()),
        other => other,
    }
}

/// Makes the options open a symbolic link itself, and keep the file at its path while it is open.
/// Otherwise two holders could lock two files that had the same path.
pub(crate) fn restrict(options: &mut OpenOptions) {
    options
        .share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE)
        .custom_flags(FILE_FLAG_OPEN_REPARSE_POINT);
}

/// Returns whether a program that has the file open does not allow this access. A running program
/// does not allow writing to its own file.
pub(crate) fn is_busy(error: &io::Error) -> bool {
    is(error, ERROR_SHARING_VIOLATION)
}

fn call_lock(file: &File, flags: LOCK_FILE_FLAGS) -> io::Result<()> {
    let mut overlapped = overlapped();
    // SAFETY: as above. The call returns only when it is complete, as the file was not opened for
    // overlapped I/O.
    outcome(unsafe { LockFileEx(file.as_raw_handle(), flags, 0, LENGTH, 0, &raw mut overlapped) })
}

const fn flags(mode: Mode) -> LOCK_FILE_FLAGS {
    match mode {
        Mode::Exclusive => LOCKFILE_EXCLUSIVE_LOCK,
        Mode::Shared => 0,
    }
}

/// Returns [`OFFSET`] in the form that the calls take. The structure has no event handle, since no
/// thread waits for an event.
const fn overlapped() -> OVERLAPPED {
    #[allow(clippy::cast_possible_truncation, reason = "`Offset` is the lower half")]
    let halves = OVERLAPPED_0_0 { Offset: OFFSET as u32, OffsetHigh: (OFFSET >> 32) as u32 };
    OVERLAPPED {
        Internal: 0,
        InternalHigh: 0,
        Anonymous: OVERLAPPED_0 { Anonymous: halves },
        hEvent: std::ptr::null_mut(),
    }
}

/// Converts a call's result, which is 0 if it failed.
fn outcome(answer: windows_sys::core::BOOL) -> io::Result<()> {
    if answer == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn is(error: &io::Error, code: WIN32_ERROR) -> bool {
    error.raw_os_error() == Some(code.cast_signed())
}
