//! What the system reports about processes: their [`command`] and their [`start`]. Linux also
//! reports their locks.

use once_cell::race::OnceBox;

use crate::sys::Process;

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
pub(crate) use linux::{
    Line, Name, Use, Waits, command, descriptor_holders, locks, scope, start, use_by,
};

#[cfg(target_os = "macos")]
#[allow(unsafe_code, reason = "neither std nor rustix has `proc_pidinfo`")]
mod macos;
#[cfg(target_os = "macos")]
pub(crate) use macos::{command, start};

#[cfg(windows)]
#[allow(unsafe_code, reason = "std cannot inspect other processes")]
mod windows;
#[cfg(windows)]
pub(crate) use windows::{command, start};

#[cfg(not(any(target_os = "linux", target_os = "macos", windows)))]
pub(crate) fn command(_pid: u32) -> Option<String> {
    None
}

#[cfg(not(any(target_os = "linux", target_os = "macos", windows)))]
pub(crate) fn start(_pid: u32) -> Option<u64> {
    None
}

/// Returns when this process started; 0 if that is unknown.
pub(crate) fn own_start() -> u64 {
    static OWN: OnceBox<(Process, u64)> = OnceBox::new();
    let find = || start(std::process::id()).unwrap_or(0);
    let (process, start) = OWN.get_or_init(|| Box::new((Process::current(), find())));
    if process.is_gone() { find() } else { *start }
}
