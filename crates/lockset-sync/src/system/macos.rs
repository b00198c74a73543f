//! Sleeping on a word through `os_sync_wait_on_address`, the futex of macOS. Unlike the futex of
//! Linux, it has no masks.
//!
//! The calls exist since macOS 14.4. A program that linked to them would not start on an earlier
//! version. So they are looked up at run time, and if one is missing, `portable.rs` does the work.
//!
//! Source: Apple's header `os/os_sync_wait_on_address.h`.

use core::ffi::{CStr, c_int, c_void};
use core::mem::transmute;
use core::sync::atomic::AtomicU32;
use std::io;
use std::sync::LazyLock;
use std::time::Instant;

use libc::{
    OS_CLOCK_MACH_ABSOLUTE_TIME, OS_SYNC_WAIT_ON_ADDRESS_NONE, OS_SYNC_WAKE_BY_ADDRESS_NONE,
};

use super::portable;
use crate::Waited;

/// Sleeps if the word equals `expected`.
///
/// A signal, or a lack of memory in the kernel, counts as a spurious wake-up. A thread that times
/// out may have consumed a wake-up, so the loop then checks the deadline and the word again.
pub(super) fn wait(word: &AtomicU32, expected: u32, deadline: Option<Instant>) -> Waited {
    let Some(calls) = &*CALLS else { return portable::wait(word, expected, deadline) };
    let address = word.as_ptr().cast();
    let value = expected.into();
    let flags = OS_SYNC_WAIT_ON_ADDRESS_NONE;
    loop {
        let result = match deadline.map(|at| at.saturating_duration_since(Instant::now())) {
            // SAFETY: the address is that of four aligned bytes that outlive the call, which only
            // reads them.
            None => unsafe { (calls.wait)(address, value, SIZE, flags) },
            // The call would refuse a timeout of zero.
            Some(left) if left.is_zero() => return super::expired(word, expected),
            Some(left) => {
                // This is the clock of `Instant`.
                let clock = OS_CLOCK_MACH_ABSOLUTE_TIME;
                let nanos = left.as_nanos().min(DAY) as u64;
                // SAFETY: as above.
                unsafe { (calls.wait_for)(address, value, SIZE, flags, clock, nanos) }
            }
        };
        if result >= 0 || io::Error::last_os_error().kind() != io::ErrorKind::TimedOut {
            return Waited::Woken;
        }
    }
}

pub(super) fn wake(word: *const AtomicU32, count: u32) {
    let Some(calls) = &*CALLS else { return portable::wake(word, count) };
    let wake = if count == 1 { calls.wake_one } else { calls.wake_all };
    // SAFETY: the call uses the address only to find the sleepers. It fails if there are none.
    unsafe { wake(word.cast_mut().cast(), SIZE, OS_SYNC_WAKE_BY_ADDRESS_NONE) };
}

const SIZE: usize = size_of::<AtomicU32>();

/// The longest sleep, in nanoseconds. With this limit, the kernel's sums cannot overflow.
const DAY: u128 = 24 * 60 * 60 * 1_000_000_000;

type Wait = unsafe extern "C" fn(*mut c_void, u64, usize, u32) -> c_int;
type WaitFor = unsafe extern "C" fn(*mut c_void, u64, usize, u32, u32, u64) -> c_int;
type Wake = unsafe extern "C" fn(*mut c_void, usize, u32) -> c_int;

// The compiler checks the types against the declarations of the crate libc. This links to nothing.
const _: (Wait, WaitFor, Wake, Wake) = (
    libc::os_sync_wait_on_address,
    libc::os_sync_wait_on_address_with_timeout,
    libc::os_sync_wake_by_address_any,
    libc::os_sync_wake_by_address_all,
);

struct Calls {
    wait: Wait,
    wait_for: WaitFor,
    wake_one: Wake,
    wake_all: Wake,
}

/// The calls are looked up once, so sleepers and wakers always use the same mechanism.
static CALLS: LazyLock<Option<Calls>> = LazyLock::new(|| {
    if cfg!(miri) {
        return None;
    }
    let find = |name: &CStr| {
        // SAFETY: the name ends with a zero byte.
        let address = unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
        (!address.is_null()).then_some(address)
    };
    let wait = find(c"os_sync_wait_on_address")?;
    let wait_for = find(c"os_sync_wait_on_address_with_timeout")?;
    let wake_one = find(c"os_sync_wake_by_address_any")?;
    let wake_all = find(c"os_sync_wake_by_address_all")?;
    // SAFETY: each address is that of a function of the system, whose type is checked above.
    Some(unsafe {
        Calls {
            wait: transmute::<*mut c_void, Wait>(wait),
            wait_for: transmute::<*mut c_void, WaitFor>(wait_for),
            wake_one: transmute::<*mut c_void, Wake>(wake_one),
            wake_all: transmute::<*mut c_void, Wake>(wake_all),
        }
    })
});
