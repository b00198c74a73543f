//! Runs a program on several threads for a fixed time, and checks its result.

use std::hint::black_box;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use super::locks::longest_wait;
use crate::measure::Result;

/// The shared state of a program whose threads each repeat a step.
pub(crate) trait Program: Sync {
    fn new(threads: usize) -> Self;

    /// Makes one step, and returns what the step should add to the [`total`](Self::total).
    fn step(&self, worker: &mut Worker) -> u64;

    /// Ends all waits for other threads' steps, since these threads stop now.
    fn close(&self) {}

    /// Computes the wrapping sum of all steps' results from the shared state alone.
    fn total(&self) -> u64;
}

/// What a thread has for itself.
pub(crate) struct Worker {
    /// The thread's number, from 0.
    pub(crate) nth: usize,
    seed: u64,
    /// A buffer that is kept from step to step.
    pub(crate) text: String,
}

impl Worker {
    /// Returns the next number of Marsaglia's xorshift generator.
    pub(crate) fn random(&mut self) -> u64 {
        self.seed ^= self.seed << 13;
        self.seed ^= self.seed >> 7;
        self.seed ^= self.seed << 17;
        self.seed
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.random() as usize % limit
    }
}

/// Returns a hash of `value`. Each round takes about two nanoseconds.
#[inline(never)]
pub(crate) fn digest(value: u64, rounds: u32) -> u64 {
    (0..rounds).fold(value, |hash, _| (hash ^ (hash >> 29)).wrapping_mul(0xBF58_476D_1CE4_E5B9))
}

pub(crate) fn wrapping_sum(values: impl IntoIterator<Item = u64>) -> u64 {
    values.into_iter().fold(0, u64::wrapping_add)
}

/// The result of one race.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sample {
    /// The steps of all threads in a second.
    pub(crate) speed: f64,
    /// Jain's index of the threads' steps: 1 if all made equally many.
    pub(crate) fairness: f64,
    /// The processor time for a step, in seconds.
    pub(crate) processor_time: f64,
    /// In seconds. It is 0 unless the locks are [`Timed`](super::locks::Timed).
    pub(crate) longest_wait: f64,
}

/// [`race`] for one program and one kind of lock.
pub(crate) type Race = fn(usize, Duration) -> Result<Sample>;

/// Lets `threads` threads repeat the program's step for `span`.
pub(crate) fn race<P: Program>(threads: usize, span: Duration) -> Result<Sample> {
    let program = Apart(P::new(threads));
    let run = |worker: &mut Worker, is_over: &AtomicBool| {
        let mut done = Done { steps: 0, total: 0, used: Duration::ZERO };
        // Relaxed: the flag publishes no data.
        while !is_over.load(Relaxed) {
            done.total = done.total.wrapping_add(program.0.step(worker));
            done.steps += 1;
        }
        Done { used: thread_time(), ..done }
    };
    let (sample, expected) = on_threads(threads, span, &run, &|| program.0.close())?;
    let total = program.0.total();
    if total != expected {
        let name = std::any::type_name::<P>();
        return Err(format!("{name} has the total {total}, and should have {expected}").into());
    }
    Ok(sample)
}

/// Calls `measure` beside one thread for each processor that computes and takes no lock.
pub(crate) fn on_busy_machine<T: Send>(measure: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let processors = thread::available_parallelism()?.get();
    let is_over = Apart(AtomicBool::new(false));
    let compute = || {
        // Relaxed: the flag publishes no data.
        while !is_over.0.load(Relaxed) {
            black_box(digest(black_box(1), 1_000));
        }
    };
    thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(compute);
        }
        let measured = scope.spawn(measure).join();
        // Relaxed: the flag publishes no data.
        is_over.0.store(true, Relaxed);
        measured.or(Err("a thread has panicked"))?
    })
}

/// A value that shares no cache line with another.
#[repr(align(128))]
struct Apart<T>(T);

/// What one thread has done.
struct Done {
    steps: u64,
    total: u64,
    /// The thread's processor time.
    used: Duration,
}

/// Returns the sample, and the sum of the threads' totals.
fn on_threads(
    threads: usize,
    span: Duration,
    run: &(dyn Fn(&mut Worker, &AtomicBool) -> Done + Sync),
    close: &dyn Fn(),
) -> Result<(Sample, u64)> {
    let is_over = Apart(AtomicBool::new(false));
    let start = Barrier::new(threads + 1);
    let work = |nth: usize| {
        let mut worker = Worker { nth, seed: digest(nth as u64 + 1, 4), text: String::new() };
        start.wait();
        (run(&mut worker, &is_over.0), longest_wait())
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|nth| scope.spawn(move || work(nth))).collect();
        let began = Instant::now();
        start.wait();
        #[expect(clippy::disallowed_methods, reason = "the race lasts for a fixed time")]
        thread::sleep(span);
        // Relaxed: the flag publishes no data.
        is_over.0.store(true, Relaxed);
        let elapsed = began.elapsed();
        close();
        let ends = workers.into_iter().map(|worker| worker.join().or(Err("a thread has panicked")));
        let (done, waits): (Vec<Done>, Vec<Duration>) =
            ends.collect::<std::result::Result<_, _>>()?;
        let used: Duration = done.iter().map(|done| done.used).sum();

        let steps: f64 = done.iter().map(|done| done.steps as f64).sum();
        let squares: f64 = done.iter().map(|done| (done.steps as f64).powi(2)).sum();
        let sample = Sample {
            speed: steps / elapsed.as_secs_f64(),
            fairness: steps * steps / (threads as f64 * squares),
            processor_time: used.as_secs_f64() / steps,
            longest_wait: waits.into_iter().max().unwrap_or_default().as_secs_f64(),
        };
        Ok((sample, wrapping_sum(done.iter().map(|done| done.total))))
    })
}

/// Returns the processor time that this thread has used so far.
#[cfg(unix)]
fn thread_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns 0. Windows counts processor time in steps that are nearly as long as a race.
#[cfg(not(unix))]
fn thread_time() -> Duration {
    Duration::ZERO
}
