//! Measures whether a thread should spin, and how fast it spins.
//!
//! Each thread measures for itself, and again from time to time. So a thread that is pinned or
//! preempted while it measures affects no other thread, and itself only for a while. Nothing here
//! allocates, because the waiter may be a global allocator.

use core::cell::Cell;
use core::hint::spin_loop;
use std::time::{Duration, Instant};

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

#[cold]
fn measure() -> u32 {
    if has_one_processor() {
        return NEVER;
    }
    rate_of(|turns| {
        let start = Instant::now();
        (0..turns).for_each(|_| spin_loop());
        start.elapsed()
    })
}

/// Computes the rate from `time`, which spins for a number of turns and returns how long that took.
fn rate_of(mut time: impl FnMut(u32) -> Duration) -> u32 {
    /// The shortest time that counts. Some clocks tick only every 42 or 100 ns.
    const ENOUGH: Duration = Duration::from_micros(2);
    /// The rate for a turn of a quarter of a nanosecond.
    const FASTEST: u32 = 4096;

    let mut turns = 32;
    loop {
        // The best of three tries counts, since this thread may be preempted during a try.
        let mut best = Duration::MAX;
        let is_long_enough = (0..3).all(|_| {
            best = best.min(time(turns));
            best >= ENOUGH
        });
        if is_long_enough {
            return (u128::from(turns) * 1024 / best.as_nanos()).clamp(1, FASTEST.into()) as u32;
        }
        if turns >= 2 * FASTEST {
            return FASTEST;
        }
        turns *= 2;
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rate for turns of `turn` picoseconds, on a clock that ticks every `tick`
    /// nanoseconds. The try with the number `preempted` takes a millisecond longer.
    fn rate(turn: u64, tick: u64, preempted: u32) -> u32 {
        let mut now = 0;
        let mut tries = 0;
        rate_of(|turns| {
            let start = now / tick;
            tries += 1;
            now += u64::from(turns) * turn / 1000 + if tries == preempted { 1_000_000 } else { 0 };
            Duration::from_nanos((now / tick - start) * tick)
        })
    }

    #[test]
    fn the_rate_is_right_on_a_coarse_clock_and_after_a_preemption() {
        for turn in [400, 1_000, 3_000, 10_000, 45_000] {
            for tick in [1, 42, 100] {
                for preempted in 0..12 {
                    let ratio = f64::from(rate(turn, tick, preempted)) * turn as f64 / 1_024_000.0;
                    assert!((0.9..1.1).contains(&ratio), "{turn} ps, {tick} ns: {ratio}");
                }
            }
        }
    }

    #[test]
    fn the_measurement_ends_on_a_clock_that_stands_still() {
        assert_eq!(rate_of(|_| Duration::ZERO), 4096);
    }
}
