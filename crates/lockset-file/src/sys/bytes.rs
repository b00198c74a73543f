//! Byte-range locks on a file. They are the kernel's open-file-description locks. The system calls
//! go through the crate nix.
//!
//! Like a `flock` lock, such a lock belongs to an open file description. Unlike with `flock`,
//! changing the mode of a locked range is atomic: if the change fails, the old lock remains.

use std::fs::File;
use std::io;
use std::ops::{Bound, RangeBounds};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;

use super::{Answer, Mode};

/// A range in the form that the kernel accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Bytes {
    pub(crate) start: libc::off_t,
    /// A length of 0 extends the range to the end of the file, however long the file becomes.
    pub(crate) length: libc::off_t,
}

impl Bytes {
    /// Returns `None` for a range that is empty or ends beyond the largest possible file.
    pub(crate) fn of(range: &impl RangeBounds<u64>) -> Option<Self> {
        let start = match range.start_bound() {
            Bound::Included(first) => *first,
            Bound::Excluded(before) => before.checked_add(1)?,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => Some(last.checked_add(1)?),
            Bound::Excluded(end) => Some(*end),
            Bound::Unbounded => None,
        };
        let length =
            end.map_or(Some(0), |end| end.checked_sub(start).filter(|length| *length > 0))?;
        let start = start.try_into().ok()?;
        let length = length.try_into().ok()?;
        libc::off_t::checked_add(start, length)?;
        Some(Self { start, length })
    }

    fn request(self, kind: libc::c_int) -> libc::flock {
        libc::flock {
            l_type: short(kind),
            l_whence: short(libc::SEEK_SET),
            l_start: self.start,
            l_len: self.length,
            l_pid: 0,
        }
    }
}

pub(super) fn lock(file: &File, bytes: Bytes, mode: Mode) -> io::Result<()> {
    Ok(set(file, FcntlArg::F_OFD_SETLKW, &bytes.request(kind_of(mode)))?)
}

pub(super) fn try_lock(file: &File, bytes: Bytes, mode: Mode) -> io::Result<Answer> {
    match set(file, FcntlArg::F_OFD_SETLK, &bytes.request(kind_of(mode))) {
        Ok(()) => Ok(Answer::Granted),
        Err(Errno::EAGAIN | Errno::EACCES) => Ok(Answer::Busy),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn unlock(file: &File, bytes: Bytes) -> io::Result<()> {
    Ok(set(file, FcntlArg::F_OFD_SETLK, &bytes.request(libc::F_UNLCK))?)
}

const fn kind_of(mode: Mode) -> libc::c_int {
    match mode {
        Mode::Exclusive => libc::F_WRLCK,
        Mode::Shared => libc::F_RDLCK,
    }
}

/// Converts a constant to the narrower type that the fields `l_type` and `l_whence` have.
fn short(constant: libc::c_int) -> libc::c_short {
    constant.try_into().unwrap_or(0)
}

/// Calls `fcntl`, and repeats the call if a signal interrupts it.
fn set<'a>(
    file: &File,
    operation: fn(&'a libc::flock) -> FcntlArg<'a>,
    request: &'a libc::flock,
) -> Result<(), Errno> {
    loop {
        match fcntl(file, operation(request)) {
            Err(Errno::EINTR) => {}
            other => return other.map(drop),
        }
    }
}
