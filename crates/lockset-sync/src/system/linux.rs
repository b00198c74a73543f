//! Sleeping on a word through the futex system call (futex(2)).

use core::mem::MaybeUninit;
use core::num::NonZeroU32;
use core::sync::atomic::AtomicU32;
use std::time::Instant;

use rustix::io::Errno;
use rustix::thread::futex::{self, Flags, Timespec};

use crate::{Waited, Word};

/// The mask that reaches all sleepers. Each sleeper and each wake-up has a mask, and the kernel
/// wakes only sleepers whose mask has a bit in common with the wake-up's mask.
const ALL: u32 = u32::MAX;

/// Sleeps if the word equals `expected`. The kernel makes the comparison and puts the thread to
/// sleep in one atomic step.
pub(super) fn wait(word: &AtomicU32, expected: u32, deadline: Option<Instant>) -> Waited {
    match sleep(word, ALL, expected, deadline) {
        Err(Errno::TIMEDOUT) => Waited::TimedOut,
        // The thread was woken, the word had changed (EAGAIN), or a signal arrived (EINTR).
        _ => Waited::Woken,
    }
}

pub(super) fn wake(word: &AtomicU32, count: u32) {
    wake_among(word, ALL, count);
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

pub(super) fn wake_among(word: &AtomicU32, mask: u32, count: u32) -> bool {
    let Some(mask) = NonZeroU32::new(mask) else { return false };
    // The kernel reads the count as a signed number, and treats a negative count as 1.
    let count = count.min(i32::MAX.unsigned_abs());
    // The call cannot fail for a valid, aligned word.
    futex::wake_bitset(word, queue_of(mask), count, mask).is_ok_and(|woken| woken > 0)
}

/// Moves all sleepers to another word. Returns `false` if the call is not available.
pub(super) fn requeue(from: &AtomicU32, to: &AtomicU32) -> bool {
    !cfg!(miri) && futex::requeue(from, Flags::PRIVATE, 0, i32::MAX.unsigned_abs(), to).is_ok()
}

fn sleep(
    word: &AtomicU32,
    mask: u32,
    expected: u32,
    deadline: Option<Instant>,
) -> Result<(), Errno> {
    let mask = NonZeroU32::new(mask).ok_or(Errno::INVAL)?;
    let timeout = deadline.map(on_the_clock);
    futex::wait_bitset(word, queue_of(mask), expected, timeout.as_ref(), mask)
}

/// Selects the kernel's queue. A wake-up searches its queue from the front for a fitting mask. The
/// kernel has one queue for the private futex of a word, and another for its shared futex.
fn queue_of(mask: NonZeroU32) -> Flags {
    if mask.get() == Word::APART { Flags::empty() } else { Flags::PRIVATE }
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
