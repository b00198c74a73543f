//! What Windows reports about processes. It reports nothing about locks.

use std::ffi::OsString;
use std::os::windows::ffi::OsStringExt;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::path::Path;

use windows_sys::Win32::Foundation::{FILETIME, WAIT_TIMEOUT};
use windows_sys::Win32::System::Threading::{
    GetProcessTimes, OpenProcess, PROCESS_NAME_WIN32, PROCESS_QUERY_LIMITED_INFORMATION,
    PROCESS_SYNCHRONIZE, QueryFullProcessImageNameW, WaitForSingleObject,
};

/// Returns the name of a process's program. Returns `None` if there is no such process, or if this
/// user may not inspect it.
pub(crate) fn command(pid: u32) -> Option<String> {
    let process = running(pid)?;
    let mut path = [0; 1024];
    let mut length = path.len() as u32;
    // SAFETY: the handle is open, and the call writes at most `length` characters to `path`.
    let done = unsafe {
        let handle = process.as_raw_handle();
        QueryFullProcessImageNameW(handle, PROCESS_NAME_WIN32, path.as_mut_ptr(), &raw mut length)
    };
    let path = (done != 0).then(|| OsString::from_wide(&path[..length as usize]))?;
    Some(Path::new(&path).file_name()?.to_string_lossy().into_owned())
}

/// Returns when a running process started, in tenths of microseconds since 1601.
pub(crate) fn start(pid: u32) -> Option<u64> {
    let process = running(pid)?;
    let mut times = [FILETIME::default(); 4];
    let [start, end, kernel, user] = &mut times;
    // SAFETY: the handle is open, and the call writes one time to each of the four places.
    let done = unsafe { GetProcessTimes(process.as_raw_handle(), start, end, kernel, user) };
    (done != 0).then(|| u64::from(start.dwHighDateTime) << 32 | u64::from(start.dwLowDateTime))
}

/// Opens a process, unless it has ended. Windows keeps an ended process as long as another process
/// has a handle of it.
fn running(pid: u32) -> Option<OwnedHandle> {
    // SAFETY: the call takes no pointers.
    let raw =
        unsafe { OpenProcess(PROCESS_QUERY_LIMITED_INFORMATION | PROCESS_SYNCHRONIZE, 0, pid) };
    // SAFETY: a handle that is not null is open, and has no other owner.
    let process = (!raw.is_null()).then(|| unsafe { OwnedHandle::from_raw_handle(raw) })?;
    // SAFETY: the handle is open.
    (unsafe { WaitForSingleObject(raw, 0) } == WAIT_TIMEOUT).then_some(process)
}
