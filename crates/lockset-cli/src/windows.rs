//! Control of child processes on Windows, for the tour and for `lockset run`.

use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::process::{Child, Command};
use std::time::Duration;
use std::{ptr, thread};

use windows_sys::Win32::Foundation::{HANDLE, NTSTATUS, RtlNtStatusToDosError};
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT, JOB_OBJECT_LIMIT_BREAKAWAY_OK,
    JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE, JOBOBJECT_BASIC_ACCOUNTING_INFORMATION,
    JOBOBJECT_EXTENDED_LIMIT_INFORMATION, JobObjectBasicAccountingInformation,
    JobObjectExtendedLimitInformation, QueryInformationJobObject, SetInformationJobObject,
    TerminateJobObject,
};
use windows_sys::Win32::System::Threading::CREATE_SUSPENDED;

/// A child process and all its descendants, as a *job object*. Windows kills them when this value
/// is dropped, and when this process ends in any way.
pub(crate) struct Group(OwnedHandle);

impl Group {
    /// Starts a command in a new group. The command runs only once it is in the group.
    pub(crate) fn start(command: &mut Command) -> io::Result<(Self, Child)> {
        // SAFETY: both pointers may be null. The call returns a new handle, or null.
        let group = Self(unsafe { owned(CreateJobObjectW(ptr::null(), ptr::null())) }?);
        group.limit(JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE)?;
        let mut child = command.creation_flags(CREATE_SUSPENDED).spawn()?;
        // SAFETY: both handles are open.
        let joined =
            unsafe { AssignProcessToJobObject(group.0.as_raw_handle(), child.as_raw_handle()) };
        if let Err(error) = outcome(joined).and_then(|()| resume(&child)) {
            let _ = child.kill();
            return Err(error);
        }
        Ok((group, child))
    }

    /// Kills all processes of the group.
    pub(crate) fn kill(&self) {
        // SAFETY: the handle is open.
        unsafe { TerminateJobObject(self.0.as_raw_handle(), 1) };
    }

    /// Waits until all processes of the group have ended, for at most ten seconds. Windows ends
    /// killed processes only after [`kill`](Self::kill) has returned.
    pub(crate) fn wait_until_empty(&self) {
        let mut counts = JOBOBJECT_BASIC_ACCOUNTING_INFORMATION::default();
        let (class, size) = (JobObjectBasicAccountingInformation, size_of_val(&counts) as u32);
        for _ in 0..1000 {
            let (job, place) = (self.0.as_raw_handle(), (&raw mut counts).cast());
            // SAFETY: the handle is open, and the call writes at most `size` bytes to `counts`.
            let read =
                unsafe { QueryInformationJobObject(job, class, place, size, ptr::null_mut()) };
            if read == 0 || counts.ActiveProcesses == 0 {
                return;
            }
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Lets the remaining processes of the group outlive this process.
    pub(crate) fn dismiss(self) {
        let _ = self.limit(0);
    }

    /// Sets the limits. A process may always start a daemon outside of the group.
    fn limit(&self, flags: JOB_OBJECT_LIMIT) -> io::Result<()> {
        let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
        limits.BasicLimitInformation.LimitFlags = flags | JOB_OBJECT_LIMIT_BREAKAWAY_OK;
        let (class, size) = (JobObjectExtendedLimitInformation, size_of_val(&limits) as u32);
        // SAFETY: the handle is open, and the call reads `size` bytes of `limits`.
        outcome(unsafe {
            SetInformationJobObject(self.0.as_raw_handle(), class, (&raw const limits).cast(), size)
        })
    }
}

/// Stops all threads of a process.
pub(crate) fn suspend(child: &Child) -> io::Result<()> {
    // SAFETY: the handle is open.
    status(unsafe { NtSuspendProcess(child.as_raw_handle()) })
}

/// Lets a process continue.
pub(crate) fn resume(child: &Child) -> io::Result<()> {
    // SAFETY: the handle is open.
    status(unsafe { NtResumeProcess(child.as_raw_handle()) })
}

// Windows has had these two calls since XP, but does not document them. The documented calls need a
// handle of each thread, which std does not provide.
#[link(name = "ntdll")]
unsafe extern "system" {
    fn NtSuspendProcess(process: HANDLE) -> NTSTATUS;
    fn NtResumeProcess(process: HANDLE) -> NTSTATUS;
}

fn status(status: NTSTATUS) -> io::Result<()> {
    if status >= 0 {
        return Ok(());
    }
    // SAFETY: the call takes no pointers.
    Err(io::Error::from_raw_os_error(unsafe { RtlNtStatusToDosError(status) }.cast_signed()))
}

/// Converts a call's result, which is 0 if it failed.
fn outcome(answer: windows_sys::core::BOOL) -> io::Result<()> {
    if answer == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Takes the result of the latest system call.
///
/// # Safety
///
/// `handle` is null, or is open and has no other owner.
unsafe fn owned(handle: HANDLE) -> io::Result<OwnedHandle> {
    outcome((!handle.is_null()).into())?;
    // SAFETY: the caller guarantees it.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}
