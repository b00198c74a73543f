//! Sleeping on a word through the futex system call (futex(2)).

use core::mem::MaybeUninit;
use core::num::NonZeroU32;
use core::ptr;
use core::sync::atomic::AtomicU32;
use std::time::Instant;

use libc::{FUTEX_PRIVATE_FLAG, FUTEX_REQUEUE, FUTEX_WAKE_BITSET, SYS_futex};
use rustix::io::Errno;
use rustix::thread::futex::{self, Flags, Timespec};

use crate::Waited;

/// The mask that reaches all sleepers. Each sleeper and each wake-up has a mask, and the kernel
/// wakes only sleepers whose mask has a bit in common with the wake-up's mask.
const ALL: u32 = u32::MAX;

/// The bit that the mask of a plain wait has only if the wait has a deadline.
const TIMED: u32 = 1 << 31;

/// Sleeps if the word equals `expected`. The kernel makes the comparison and puts the thread to
/// sleep in one atomic step.
pub(super) fn wait(word: &AtomicU32, expected: u32, deadline: Option<Instant>) -> Waited {
    let mask = if deadline.is_some() { ALL } else { ALL - TIMED };
    match sleep(word, mask, expected, deadline) {
        Err(Errno::TIMEDOUT) => Waited::TimedOut,
        // The thread was woken, the word had changed (EAGAIN), or a signal arrived (EINTR).
        _ => Waited::Woken,
    }
}

pub(super) fn wake(word: *const AtomicU32, count: u32) {
    wake_among(word, ALL, count);
}

pub(super) fn wake_timed(word: *const AtomicU32) {
    wake_among(word, TIMED, u32::MAX);
}

pub(super) fn try_wake_one(word: &AtomicU32) -> bool {
    wake_among(word, ALL, 1)
}

/// Returns whether a wake-up ended the sleep, which the kernel reports by returning 0. In rare
/// cases, that wake-up was meant for another word, which used the same memory earlier.
pub(super) fn wait_among(
    word: &AtomicU32,
    mask: u32,
    expected: u32,
    deadline: Option<Instant>,
) -> bool {
    sleep(word, mask, expected, deadline).is_ok()
}

/// Calls the kernel through libc, because rustix needs a reference to the word.
pub(super) fn wake_among(word: *const AtomicU32, mask: u32, count: u32) -> bool {
    const WAKE: i32 = FUTEX_WAKE_BITSET | FUTEX_PRIVATE_FLAG;
    let unused = ptr::null::<u32>();
    // SAFETY: the kernel uses the address of a private futex only to find the sleepers.
    unsafe { libc::syscall(SYS_futex, word, WAKE, at_most(count), unused, unused, mask) > 0 }
}

/// Moves all sleepers to another word. Returns `false` if the call is not available.
pub(super) fn requeue(from: *const AtomicU32, to: *const AtomicU32) -> bool {
    const REQUEUE: i32 = FUTEX_REQUEUE | FUTEX_PRIVATE_FLAG;
    let all = at_most(u32::MAX) as usize;
    // SAFETY: as in `wake_among`, for both addresses.
    !cfg!(miri) && unsafe { libc::syscall(SYS_futex, from, REQUEUE, 0, all, to) } >= 0
}

/// Limits a number of threads, because the kernel reads it as a signed number.
fn at_most(count: u32) -> u32 {
    count.min(i32::MAX.unsigned_abs())
}

fn sleep(
    word: &AtomicU32,
    mask: u32,
    expected: u32,
    deadline: Option<Instant>,
) -> Result<(), Errno> {
    let mask = NonZeroU32::new(mask).ok_or(Errno::INVAL)?;
    let timeout = deadline.map(on_the_clock);
    futex::wait_bitset(word, Flags::PRIVATE, expected, timeout.as_ref(), mask)
}

/// Converts the deadline to an absolute time on CLOCK_MONOTONIC, which is the clock that `Instant`
/// uses. A time beyond the clock's range becomes the end of that range, which is centuries away.
fn on_the_clock(deadline: Instant) -> Timespec {
    let left = deadline.saturating_duration_since(Instant::now());
    let now = monotonic();
    let nanoseconds = now.tv_nsec + i64::from(left.subsec_nanos());
    let seconds = i64::try_from(left.as_secs()).unwrap_or(i64::MAX);
    Timespec {
        tv_sec: now.tv_sec.saturating_add(seconds).saturating_add(nanoseconds / NANOSECONDS),
        tv_nsec: nanoseconds % NANOSECONDS,
    }
}

/// Reads the clock through libc, because rustix's `clock_gettime` crashes under valgrind.
#[allow(clippy::useless_conversion, reason = "the fields have 32 bits on some targets")]
fn monotonic() -> Timespec {
    let mut now = MaybeUninit::<libc::timespec>::zeroed();
    // SAFETY: the call writes one time to the given place. A time has only integers, so it is valid
    // whether or not it was written. The call fails only for an unknown clock.
    let now = unsafe {
        libc::clock_gettime(libc::CLOCK_MONOTONIC, now.as_mut_ptr());
        now.assume_init()
    };
    Timespec { tv_sec: now.tv_sec.into(), tv_nsec: now.tv_nsec.into() }
}

const NANOSECONDS: i64 = 1_000_000_000;
