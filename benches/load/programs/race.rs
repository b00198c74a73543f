//! Runs a program on several threads for a fixed time, and checks its result.

use std::time::Duration;

use lockset_compare::internal::{self, Apart, Run};
use lockset_compare::{Result, Sample};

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

/// [`race`] for one program and one kind of lock.
pub(crate) type Race = fn(u32, u32, Duration) -> Result<Sample>;

/// Lets `threads` threads repeat the program's step for `span`, beside `busy` threads that compute.
/// If the locks are [`Timed`](super::locks::Timed), the sample has each thread's longest wait.
pub(crate) fn race<P: Program>(threads: u32, busy: u32, span: Duration) -> Result<Sample> {
    let Apart(program) = &Apart(P::new(threads as usize));
    let race = &internal::Race::new(threads, busy, span, span);
    let run = |nth: usize| -> Run<'_, (u64, Duration)> {
        Box::new(move || {
            let mut worker = Worker { nth, seed: digest(nth as u64 + 1, 4), text: String::new() };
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
