//! Reads the environment variables before `main`.
//!
//! The first use of a lock would be a worse time. It may be inside the global allocator, where
//! neither reading a variable nor starting a thread is safe.

use core::time::Duration;
use std::ffi::{OsStr, OsString};
use std::sync::Mutex;
use std::{env, process};

use crate::{Profiler, profile, record, report_stalls, stacks, system};

// SAFETY: the loader calls each function in this section once. `start` needs no arguments, and no
// part of std that `main` sets up.
#[cfg_attr(target_vendor = "apple", unsafe(link_section = "__DATA,__mod_init_func,mod_init_funcs"))]
#[cfg_attr(windows, unsafe(link_section = ".CRT$XCU"))]
#[cfg_attr(not(any(target_vendor = "apple", windows)), unsafe(link_section = ".init_array"))]
#[used]
static START: extern "C" fn() = start;

static PROFILER: Mutex<Option<Profiler>> = Mutex::new(None);

extern "C" fn start() {
    record::entry::now();
    // SAFETY: the call only stores the function, which runs when its contract holds.
    #[cfg(unix)]
    unsafe {
        libc::pthread_atfork(None, None, Some(after_fork));
    }
    match variable("LOCKSET_STACKS") {
        Some(value) if value == "1" => stacks::turn_on(),
        Some(value) if value != "0" => {
            system::say(format_args!("LOCKSET_STACKS={value:?} is ignored: write 1 or 0"));
        }
        _ => {}
    }
    if let Some(value) = variable("LOCKSET_STALL") {
        match parse_limit(&value) {
            Ok(limit) => report_stalls(limit),
            Err(why) => system::say(format_args!(
                "LOCKSET_STALL={value:?} is ignored: {why}; write a duration such as 5s or 500ms"
            )),
        }
    }
    if let Some(path) = variable("LOCKSET_PROFILE")
        && let Ok(mut profiler) = PROFILER.lock()
    {
        *profiler = Some(profile(with_process_id(&path)));
        // SAFETY: the call only stores the function.
        unsafe { libc::atexit(finish) };
    }
}

extern "C" fn finish() {
    if let Ok(mut profiler) = PROFILER.try_lock() {
        *profiler = None;
    }
}

/// # Safety
///
/// The process has just been forked.
#[cfg(unix)]
unsafe extern "C" fn after_fork() {
    stacks::turn_off();
    // SAFETY: a forked child has only the calling thread.
    unsafe { record::pages::after_fork(record::own_number()) };
}

fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty() && !is_privileged())
}

/// Returns whether the program has more rights than the user who has set its variables.
fn is_privileged() -> bool {
    // SAFETY: the call only reads a value of the process. It also covers file capabilities.
    #[cfg(target_os = "linux")]
    return unsafe { libc::getauxval(libc::AT_SECURE) != 0 };
    // SAFETY: these calls only read values of the process.
    #[cfg(all(unix, not(target_os = "linux")))]
    return unsafe { libc::getuid() != libc::geteuid() || libc::getgid() != libc::getegid() };
    #[cfg(windows)]
    return false;
}

/// Replaces each `%p` with the id of this process.
fn with_process_id(path: &OsStr) -> OsString {
    let mut bytes = Vec::new();
    for byte in path.as_encoded_bytes() {
        bytes.push(*byte);
        if bytes.ends_with(b"%p") {
            bytes.splice(bytes.len() - 2.., process::id().to_string().bytes());
        }
    }
    // SAFETY: these are the bytes of an `OsStr`, in which ASCII has replaced other ASCII.
    unsafe { OsString::from_encoded_bytes_unchecked(bytes) }
}

fn parse_limit(value: &OsStr) -> Result<Duration, &'static str> {
    match value.to_str().map(humantime::parse_duration) {
        Some(Ok(Duration::ZERO)) => Err("it is zero"),
        Some(Ok(limit)) => Ok(limit),
        Some(Err(humantime::DurationError::NumberOverflow)) => Err("it is out of range"),
        _ => Err("it is not a number with a unit of time"),
    }
}
