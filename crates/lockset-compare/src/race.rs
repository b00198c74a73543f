//! A race: contenders repeat a step, and the calling thread counts their turns for a while.
//!
//! Counting starts when each contender has had a turn. Before that, the first threads run alone
//! while the others still wait for a processor. A lock that serves in order would then seem both
//! fast and unfair.
//!
//! # Notes about memory ordering
//!
//! The counters and the flag that ends the race are Relaxed, since they publish no other data. The
//! threads publish their results when they are joined.

use std::hint::black_box;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use crate::measure::failed;
use crate::report::{Fault, Sample};
use crate::stats::jain;
use crate::system::{process_time, thread_time};
use crate::work::work;

/// The state that the contenders share with the thread that counts.
pub struct Race {
    turns: Vec<Apart<AtomicU64>>,
    /// The processor time of each busy neighbour, in nanoseconds.
    neighbours: Vec<Apart<AtomicU64>>,
    is_over: Apart<AtomicBool>,
    start: Once,
    span: Duration,
    warm_up: Duration,
}

/// The work of one thread. It returns when the race is over.
pub type Run<'a, T> = Box<dyn FnOnce() -> T + Send + 'a>;

/// The count goes on until there are this many turns for each contender. With fewer, even strict
/// order would give unequal shares.
const TURNS_EACH: u64 = 3;
/// It also needs this many turns in all, so that a single turn hardly changes the rate.
const LEAST_TURNS: u64 = 24;

impl Race {
    /// Prepares a race that is counted for `span`, beside `busy` threads that only compute.
    ///
    /// `warm_up` limits the wait for each contender's first turn, since a lock may starve one. If
    /// there are too few turns after `span`, the count lasts up to four times `warm_up` longer.
    #[must_use]
    pub fn new(contenders: u32, busy: u32, span: Duration, warm_up: Duration) -> Self {
        let counters = |count| (0..count).map(|_| Apart::default()).collect();
        Self {
            turns: counters(contenders),
            neighbours: counters(busy),
            is_over: Apart::default(),
            start: Once::new(),
            span,
            warm_up,
        }
    }

    /// Records that the `nth` contender has had `turns` turns, and returns whether it should go on.
    #[inline]
    #[must_use]
    pub fn goes_on(&self, nth: usize, turns: u64) -> bool {
        self.turns[nth].0.store(turns, Relaxed);
        !self.is_over.0.load(Relaxed)
    }

    /// Gives each of `runs` a thread, and returns the count and the threads' results. After the
    /// count, `close` has to wake the threads that wait for another thread's next step.
    ///
    /// # Errors
    ///
    /// If a thread panics.
    pub fn run<T: Send>(
        &self,
        runs: Vec<Run<'_, T>>,
        close: &dyn Fn(),
    ) -> Result<(Sample, Vec<T>), Fault> {
        thread::scope(|scope| {
            let end = End(self);
            for used in &self.neighbours {
                scope.spawn(|| self.compute(&used.0));
            }
            let mut threads = Vec::new();
            for run in runs {
                threads.push(scope.spawn(|| {
                    self.start.wait();
                    let _end = End(self);
                    run()
                }));
            }
            self.start.call_once(|| ());
            let sample = self.count();
            drop(end);
            close();
            // All threads are joined first, because the scope would repeat a further panic.
            let ends: Vec<_> = threads.into_iter().map(|thread| thread.join()).collect();
            Ok((sample, ends.into_iter().collect::<Result<_, _>>().map_err(failed)?))
        })
    }

    /// Returns how many turns each contender has had, including those before the count.
    pub(crate) fn turns(&self) -> Vec<u64> {
        self.turns.iter().map(|turns| turns.0.load(Relaxed)).collect()
    }

    fn count(&self) -> Sample {
        self.wait_until(self.warm_up, || !self.turns().contains(&0));
        // The system call comes first, since the scheduler may take the processor away there.
        let cpu_before = self.processor_time();
        let before = self.turns();
        let began = Instant::now();
        let counted = || -> Vec<u64> {
            self.turns().iter().zip(&before).map(|(now, before)| now - before).collect()
        };
        let total = || counted().iter().sum::<u64>();
        thread::sleep(self.span);
        let enough = LEAST_TURNS.max(TURNS_EACH * before.len() as u64);
        self.wait_until(4 * self.warm_up, || total() >= enough);
        self.wait_until(Duration::MAX, || total() > 0);
        let turns = counted();
        let elapsed = began.elapsed();
        let cpu = self.processor_time().saturating_sub(cpu_before);
        Sample { jain: jain(&turns), ..Sample::plain(turns.iter().sum(), elapsed, cpu) }
    }

    /// Polls, because a notification would add to the cost of each turn.
    fn wait_until(&self, limit: Duration, is_done: impl Fn() -> bool) {
        let began = Instant::now();
        while !is_done() && began.elapsed() < limit && !self.is_over.0.load(Relaxed) {
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Returns the processor time of this process, without that of the neighbours.
    fn processor_time(&self) -> Duration {
        let neighbours = self.neighbours.iter().map(|used| used.0.load(Relaxed)).sum();
        process_time().saturating_sub(Duration::from_nanos(neighbours))
    }

    fn compute(&self, used: &AtomicU64) {
        self.start.wait();
        while !self.is_over.0.load(Relaxed) {
            black_box(work(black_box(1), 30_000));
            used.store(thread_time().as_nanos() as u64, Relaxed);
        }
    }
}

/// Ends the race when it is dropped, so that a panic leaves no thread running or waiting to start.
pub(crate) struct End<'r>(pub(crate) &'r Race);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.is_over.0.store(true, Relaxed);
        self.0.start.call_once(|| ());
    }
}

/// A value with a cache line of its own.
#[derive(Default)]
#[repr(align(128))]
#[expect(clippy::exhaustive_structs, reason = "it only wraps a value")]
pub struct Apart<T>(pub T);
