//! Measures whether a thread should spin, and how fast it spins.
//!
//! Each thread measures for itself, and again from time to time. So a thread that is pinned or
//! preempted while it measures affects no other thread, and itself only for a while. Nothing here
//! allocates, because the waiter may be a global allocator.

use core::cell::Cell;
use core::hint::spin_loop;
use std::time::Instant;

/// Converts `nanoseconds` to the number of turns of spinning that take about as long. Returns 0 if
/// spinning cannot help, and at least 1 otherwise. A turn is one execution of the processor's spin
/// hint, which takes 10 cycles on one processor model and 140 cycles on another.
#[must_use]
pub fn turns(nanoseconds: u32) -> u32 {
    match rate() {
        NEVER => 0,
        rate => ((u64::from(nanoseconds) * u64::from(rate)) >> 10).max(1) as u32,
    }
}

/// Returns whether the holder of a lock may run while this thread spins.
#[must_use]
pub fn may_spin() -> bool {
    rate() != NEVER
}

/// The rate that stands for "do not spin".
const NEVER: u32 = 0;

/// How often a thread uses a rate before it measures again. A measurement takes some microseconds,
/// far less than the waits that use it.
const USES: u32 = 1 << 14;

/// Returns the number of turns in 1024 nanoseconds.
fn rate() -> u32 {
    thread_local! {
        /// The rate, and the number of its remaining uses.
        static RATE: Cell<(u32, u32)> = const { Cell::new((NEVER, 0)) };
    }
    let (rate, uses) = match RATE.get() {
        (_, 0) => (measure(), USES),
        known => known,
    };
    RATE.set((rate, uses - 1));
    rate
}

/// Returns the best of a few tries, since this thread may be preempted during a try.
#[cold]
fn measure() -> u32 {
    const TURNS: u32 = 32;
    if has_one_processor() {
        return NEVER;
    }
    let once = || {
        let start = Instant::now();
        (0..TURNS).for_each(|_| spin_loop());
        start.elapsed().as_nanos().max(1)
    };
    let best = (0..3).map(|_| once()).min().unwrap_or(1);
    // The limits stand for a turn of 1024 ns and a turn of a quarter of a nanosecond.
    (u128::from(TURNS) * 1024 / best).clamp(1, 4096) as u32
}

/// Returns whether this thread and the main thread are confined to the same single processor. A
/// thread that is pinned alone still spins, because the holder may run elsewhere.
///
/// std's `available_parallelism` would allocate, and would look only at the calling thread.
#[cfg(all(target_os = "linux", not(miri)))]
fn has_one_processor() -> bool {
    use rustix::thread::{Pid, sched_getaffinity};

    let main = Pid::from_raw(std::process::id().cast_signed());
    sched_getaffinity(None).is_ok_and(|own| own.count() == 1 && sched_getaffinity(main) == Ok(own))
}

#[cfg(any(not(target_os = "linux"), miri))]
fn has_one_processor() -> bool {
    // Miri runs one thread at a time.
    cfg!(miri) || std::thread::available_parallelism().is_ok_and(|processors| processors.get() == 1)
}
