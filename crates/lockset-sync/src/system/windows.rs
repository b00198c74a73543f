//! Sleeping on a word through `WaitOnAddress`, the futex of Windows.
//!
//! Unlike the futex of Linux, it has no masks, and does not report whether a thread was woken.
//!
//! Source: <https://learn.microsoft.com/en-us/windows/win32/api/synchapi/nf-synchapi-waitonaddress>.

use core::sync::atomic::AtomicU32;
use std::time::Instant;

use windows_sys::Win32::System::Threading::{
    INFINITE, WaitOnAddress, WakeByAddressAll, WakeByAddressSingle,
};

use crate::Waited;

/// Sleeps if the word equals `expected`.
///
/// The system's timer may fire a little early, and a thread that times out may have consumed a
/// wake-up. So after a timeout, the loop checks the deadline and the word again.
pub(super) fn wait(word: &AtomicU32, expected: u32, deadline: Option<Instant>) -> Waited {
    let address = word.as_ptr().cast();
    loop {
        let millis = match deadline.map(|at| at.saturating_duration_since(Instant::now())) {
            None => INFINITE,
            Some(left) if left.is_zero() => return super::expired(word, expected),
            Some(left) => left.as_nanos().div_ceil(1_000_000).min((INFINITE - 1).into()) as u32,
        };
        // SAFETY: both pointers lead to four aligned bytes, which the call only reads.
        if unsafe { WaitOnAddress(address, (&raw const expected).cast(), size_of::<u32>(), millis) }
            != 0
        {
            return Waited::Woken;
        }
    }
}

pub(super) fn wake(word: *const AtomicU32, count: u32) {
    let wake = if count == 1 { WakeByAddressSingle } else { WakeByAddressAll };
    // SAFETY: the call uses the address only to find the sleepers.
    unsafe { wake(word.cast()) };
}
