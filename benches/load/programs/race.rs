//! Runs a program on several threads for a fixed time, and checks its result.

use std::time::Duration;

use fastrand::Rng;
use lockset_compare::internal::{self, Apart, Result, Run, Sample};

use super::locks::longest_wait;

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
    generator: Rng,
    /// A buffer that is kept from step to step.
    pub(crate) text: String,
}

impl Worker {
    pub(crate) fn random(&mut self) -> u64 {
        self.generator.u64(..)
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.generator.usize(..limit)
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

/// [`race`] for one program and one kind of lock.
pub(crate) type Race = fn(u32, u32, Duration) -> Result<Sample>;

/// Lets `threads` threads repeat the program's step for `span`, beside `busy` threads that compute.
/// If the locks are [`Timed`](super::locks::Timed), the sample has each thread's longest wait.
pub(crate) fn race<P: Program>(threads: u32, busy: u32, span: Duration) -> Result<Sample> {
    let Apart(program) = &Apart(P::new(threads as usize));
    let race = &internal::Race::new(threads, busy, span, span);
    let run = |nth: usize| -> Run<'_, (u64, Duration)> {
        Box::new(move || {
            let generator = Rng::with_seed(nth as u64);
            let mut worker = Worker { nth, generator, text: String::new() };
            let mut steps = 0;
            let mut total = 0_u64;
            while race.goes_on(nth, steps) {
                total = total.wrapping_add(program.step(&mut worker));
                steps += 1;
            }
            (total, longest_wait())
        })
    };
    let (mut sample, ends) =
        race.run((0..threads as usize).map(run).collect(), &|| program.close())?;
    ends.iter().for_each(|(_, wait)| sample.waits.add(wait.as_nanos() as u64));
    let expected = wrapping_sum(ends.iter().map(|(total, _)| *total));
    let total = program.total();
    if total != expected {
        let name = std::any::type_name::<P>();
        return Err(format!("{name} has the total {total}, and should have {expected}").into());
    }
    Ok(sample)
}
