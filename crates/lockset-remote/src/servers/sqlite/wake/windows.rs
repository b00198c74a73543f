//! Signals on Windows, where a named event takes the place of the socket.
//!
//! An event does not show whether its process has ended, because it may be hidden in another
//! container, and lasts as long as any process has it open. So the address also names the process:
//! `windows/SESSION/PID/START/EVENT`. The start time distinguishes the process from a later one
//! with the same id. A process counts as ended only if it was in this process's session. The
//! processes of a container have a session of their own, and cannot be seen from other containers.
//!
//! By default, Windows lets only the same user and the system set an event. Waiters of other
//! users poll.

use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::time::Duration;
use std::{io, process, ptr};

use windows_sys::Win32::Foundation::{ERROR_INVALID_PARAMETER, FILETIME, HANDLE, WAIT_OBJECT_0};
use windows_sys::Win32::System::RemoteDesktop::ProcessIdToSessionId;
use windows_sys::Win32::System::Threading::{
    CreateEventW, EVENT_MODIFY_STATE, GetProcessTimes, INFINITE, OpenEventW, OpenProcess,
    PROCESS_QUERY_LIMITED_INFORMATION, PROCESS_SYNCHRONIZE, SetEvent, WaitForSingleObject,
};

use super::{PREFIX, Reach, Signal, random_name};

/// The interval is long, because polling is needed only if a process dies, or if the waiter belongs
/// to another user.
pub(super) const POLL: Duration = Duration::from_millis(100);

/// An event that resets itself when it has ended a wait.
#[derive(Debug)]
pub(in crate::servers::sqlite) struct Socket(OwnedHandle);

impl Socket {
    pub(super) fn wait(&self, time_limit: Option<Duration>) {
        let millis = |time: Duration| time.as_millis().min(INFINITE.into()) as u32;
        // SAFETY: the handle is open.
        unsafe { WaitForSingleObject(self.0.as_raw_handle(), time_limit.map_or(INFINITE, millis)) };
    }

    pub(super) fn set(&self) {
        // SAFETY: the handle is open.
        unsafe { SetEvent(self.0.as_raw_handle()) };
    }
}

/// Returns an event to wait for, a second handle that sets it, and its address.
pub(super) fn create() -> io::Result<(Socket, Socket, String)> {
    let name = random_name()?;
    // SAFETY: the name is null or ends with a zero. The call returns a new handle, or null.
    let create = |name| unsafe { owned(CreateEventW(ptr::null(), 0, 0, name)) };
    // A sandbox may forbid the name. Then only this process can set the event.
    let event = create(global(&name).as_ptr()).or_else(|_| create(ptr::null()))?;
    let pid = process::id();
    let address = match (session(), open_process(pid).ok().as_ref().and_then(start)) {
        (Some(session), Some(start)) => format!("windows/{session}/{pid}/{start}/{name}"),
        _ => format!("none/{name}"),
    };
    Ok((Socket(event.try_clone()?), Socket(event), address))
}

pub(super) fn reach(address: &str) -> Reach {
    let parts: Vec<_> = address.split('/').collect();
    let ["windows", there, pid, started, name] = parts[..] else { return Reach::Unknown };
    let (Ok(there), Ok(pid), Ok(started)) = (there.parse(), pid.parse(), started.parse()) else {
        return Reach::Unknown;
    };
    if session() == Some(there) && has_ended(pid, started) {
        return Reach::Gone;
    }
    // A forged row must not make this process set the event of another program.
    if !name.starts_with(PREFIX) {
        return Reach::Unknown;
    }
    // SAFETY: the name ends with a zero. The call returns a new handle, or null.
    let event = unsafe { owned(OpenEventW(EVENT_MODIFY_STATE, 0, global(name).as_ptr())) };
    event.map_or(Reach::Unknown, |event| Reach::Signal(Signal(Socket(event))))
}

/// Returns `true` only if it is certain that the process has ended.
fn has_ended(pid: u32, started: u64) -> bool {
    match open_process(pid) {
        // There is no process with this id.
        Err(error) => error.raw_os_error() == Some(ERROR_INVALID_PARAMETER.cast_signed()),
        Ok(process) => {
            // SAFETY: the handle is open.
            let state = unsafe { WaitForSingleObject(process.as_raw_handle(), 0) };
            state == WAIT_OBJECT_0 || start(&process).is_some_and(|start| start != started)
        }
    }
}

fn open_process(pid: u32) -> io::Result<OwnedHandle> {
    // SAFETY: the call returns a new handle, or null.
    unsafe { owned(OpenProcess(PROCESS_QUERY_LIMITED_INFORMATION | PROCESS_SYNCHRONIZE, 0, pid)) }
}

/// Returns when a process started. The value does not change when the clock is set.
fn start(process: &OwnedHandle) -> Option<u64> {
    let [start, end, kernel, user] = &mut [FILETIME::default(); 4];
    // SAFETY: the handle is open, and the call writes one time to each of the four places.
    let done = unsafe { GetProcessTimes(process.as_raw_handle(), start, end, kernel, user) };
    (done != 0).then(|| u64::from(start.dwHighDateTime) << 32 | u64::from(start.dwLowDateTime))
}

fn session() -> Option<u32> {
    let mut session = 0;
    // SAFETY: the call writes one number to the given place.
    (unsafe { ProcessIdToSessionId(process::id(), &raw mut session) } != 0).then_some(session)
}

/// Returns the name under which all sessions find an event.
fn global(name: &str) -> Vec<u16> {
    format!("Global\\{name}\0").encode_utf16().collect()
}

/// Takes the result of the latest system call.
///
/// # Safety
///
/// `handle` is null, or is open and has no other owner.
unsafe fn owned(handle: HANDLE) -> io::Result<OwnedHandle> {
    if handle.is_null() {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the caller guarantees it.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_ends_a_wait_without_a_time_limit() {
        let (event, _, address) = create().unwrap();
        let Reach::Signal(signal) = reach(&address) else { panic!("{address} is not reached") };
        signal.send();
        event.wait(None);
    }

    #[test]
    fn a_process_has_ended_only_if_its_session_says_so() {
        let session = session().unwrap();
        let pid = process::id();
        let started = start(&open_process(pid).unwrap()).unwrap();
        let is_gone = |session: u32, pid: u32, started: u64| {
            matches!(reach(&format!("windows/{session}/{pid}/{started}/{PREFIX}0")), Reach::Gone)
        };
        assert!(!is_gone(session, pid, started), "a missing event proves nothing");
        assert!(is_gone(session, pid, started - 1), "the id belongs to a later process");
        assert!(is_gone(session, 0x7FFF_FFF0, started));
        assert!(!is_gone(session + 1, 0x7FFF_FFF0, started), "it may run in a container");
    }
}
