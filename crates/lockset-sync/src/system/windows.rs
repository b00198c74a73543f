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
/// A sleep that reaches the deadline counts as a spurious wake-up, and the next call times out. The
/// system does not promise that a thread which times out has consumed no wake-up, and its timer may
/// fire a little early.
pub(super) fn wait(word: &AtomicU32, expected: u32, deadline: Option<Instant>) -> Waited {
    let millis = match deadline.map(|at| at.saturating_duration_since(Instant::now())) {
        None => INFINITE,
        Some(left) if left.is_zero() => return super::expired(word, expected),
        Some(left) => left.as_nanos().div_ceil(1_000_000).min((INFINITE - 1).into()) as u32,
    };
    // SAFETY: both pointers lead to four aligned bytes that outlive the call, which only reads
    // them.
    unsafe {
        WaitOnAddress(word.as_ptr().cast(), (&raw const expected).cast(), size_of::<u32>(), millis);
    }
    Waited::Woken
}

pub(super) fn wake(word: *const AtomicU32, count: u32) {
    let wake = if count == 1 { WakeByAddressSingle } else { WakeByAddressAll };
    // SAFETY: the call uses the address only to find the sleepers.
    unsafe { wake(word.cast()) };
}
