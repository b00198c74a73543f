//! Measures threads that lock repeatedly.

use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use super::{DynRival, Figures, Pace, Task, failed, since};
use crate::race::{Apart, Race, Run};
use crate::report::{Fault, Outcome};
use crate::rival::{Readers, Rival};
use crate::stats::Histogram;
use crate::work::{Hold, Job, Ledger, Witness, Work, without_overlap};

/// The maximum number of holds that each contender records. A hold is the time from a grant of the
/// lock to its release. The records are used to check that no two holds overlap.
const HOLDS: usize = 2_000;

/// Measures threads that alternate between work inside the critical section and work outside it.
/// A section that only reads takes the lock like any other.
pub(crate) fn contended<R: Rival>(task: &Task) -> Outcome {
    work::<R, Exclusive>(task)
}

/// Like [`contended`], but the sections that only read share the lock.
pub(crate) fn mixed<R: Readers>(task: &Task) -> Outcome {
    work::<R, Shared>(task)
}

/// Measures threads that book the payments of a [`Ledger`].
pub(crate) fn real<R: Rival>(task: &Task) -> Outcome {
    race::<R, Exclusive, _, false>(task, &task.race(), &mut contenders(task)?, &Ledger::new())
}

fn work<R: Rival, A: Access<R>>(task: &Task) -> Outcome {
    let job = || Work::new(&task.scenario);
    let all = &mut contenders(task)?;
    if task.pace != Pace::Memory {
        let sample = race::<R, A, _, true>(task, &task.race(), all, &job())?;
        return Ok(sample.clone().with_waits_of(sample));
    }
    let sample = race::<R, A, _, false>(task, &task.race(), all, &job())?;
    let Some(second) = task.race_for_waits() else { return Ok(sample) };
    Ok(sample.with_waits_of(race::<R, A, _, true>(task, &second, all, &job())?))
}

/// How a section that only reads takes the lock.
trait Access<R> {
    const IS_SHARED: bool;
    fn read<T>(rival: &mut R, inside: impl FnOnce() -> T) -> T;
}

enum Exclusive {}
enum Shared {}

impl<R: Rival> Access<R> for Exclusive {
    const IS_SHARED: bool = false;
    fn read<T>(rival: &mut R, inside: impl FnOnce() -> T) -> T {
        rival.section(inside)
    }
}

impl<R: Readers> Access<R> for Shared {
    const IS_SHARED: bool = true;
    fn read<T>(rival: &mut R, inside: impl FnOnce() -> T) -> T {
        rival.read_section(inside)
    }
}

/// The waits of one contender, and its exclusive holds.
type Times = (Histogram, Vec<Hold>);

/// Lets all contenders repeat the job. If `TIMED`, also records their waits and holds.
fn race<R: Rival, A: Access<R>, J: Job, const TIMED: bool>(
    task: &Task,
    race: &Race,
    contenders: &mut [Apart<R>],
    job: &J,
) -> Outcome {
    let epoch = Instant::now();
    let mut runs: Vec<Run<'_, Times>> = Vec::new();
    for (me, Apart(rival)) in contenders.iter_mut().enumerate() {
        runs.push(Box::new(move || contend::<R, A, J, TIMED>(task, race, me, rival, job, epoch)));
    }
    run_and_check(task, race, runs, &|turns| job.verdict(turns))
}

fn contend<R: Rival, A: Access<R>, J: Job, const TIMED: bool>(
    task: &Task,
    race: &Race,
    me: usize,
    rival: &mut R,
    job: &J,
    epoch: Instant,
) -> Times {
    let now = || if TIMED { since(epoch) } else { 0 };
    // A lock may shorten the waits of others by yielding in its unlock, which stalls the caller.
    let counts_unlock = task.scenario.group.is_mostly_held();
    let mut waits = Histogram::new();
    let mut holds = Vec::with_capacity(HOLDS);
    let mut turns = 0;
    while race.goes_on(me, turns) {
        let item = job.outside(me, turns);
        let shares = A::IS_SHARED && J::only_reads(&item);
        let inside = || {
            let acquired = now();
            job.inside(me, item);
            Hold { acquired, released: now() }
        };
        let wanted = now();
        let hold = if shares { A::read(rival, inside) } else { rival.section(inside) };
        if TIMED {
            let unlock = if counts_unlock { now() - hold.released } else { 0 };
            waits.add(hold.acquired - wanted + unlock);
            if !shares && holds.len() < HOLDS {
                holds.push(hold);
            }
        }
        turns += 1;
    }
    (waits, holds)
}

/// Checks the result of a job, given the turns of each contender.
type Verdict<'a> = &'a dyn Fn(&[u64]) -> Result<(), Fault>;

fn run_and_check(
    task: &Task,
    race: &Race,
    runs: Vec<Run<'_, Times>>,
    verdict: Verdict<'_>,
) -> Outcome {
    let (mut sample, times) = race.run(runs, &|| ())?;
    verdict(&race.turns())?;
    let mut all_holds = Vec::new();
    for (waits, holds) in times {
        sample.waits.merge(&waits);
        all_holds.extend(holds);
    }
    if task.scenario.permits == 1 {
        without_overlap(&mut all_holds, task.round_trip.as_nanos() as u64)?;
    }
    Ok(sample)
}

/// Returns a contender for each thread, connected and warmed up.
fn contenders<R: Rival>(task: &Task) -> Result<Vec<Apart<R>>, Fault> {
    let first = R::open(&task.place);
    let mut all: Vec<_> = (1..task.scenario.threads).map(|_| Apart(first.another())).collect();
    all.push(Apart(first));
    let mut erased: Vec<_> =
        all.iter_mut().map(|rival| &mut rival.0 as &mut dyn DynRival).collect();
    erased.iter_mut().for_each(|rival| rival.hold(&mut || ()));
    if task.figures == Figures::AllAfterTryOut {
        // More waiters would find no more flaws, and a spin lock would need seconds for them.
        erased.truncate(task.place.permits + 7);
        try_out(task, erased)?;
    }
    Ok(all)
}

/// Lets every contender take the lock a few times. Each contender yields the processor while it
/// holds the lock.
///
/// A scheduler may switch threads anywhere, but hardly ever does so within a few nanoseconds. So a
/// lock that admits too many holders could pass a whole race by luck. A holder that yields gives
/// the other contenders time to enter as well.
fn try_out(task: &Task, contenders: Vec<&mut dyn DynRival>) -> Result<(), Fault> {
    // Some locks let their waiters spin in a queue. With more threads than processors, each section
    // then has to wait until the scheduler runs the next thread of the queue. So both the number of
    // sections and their total time are limited.
    let (most, limit) = (40, Duration::from_millis(5).max(task.span / 10));
    let (witness, start) = (Witness::of(task.scenario.permits), Barrier::new(contenders.len()));
    let inside = |work| {
        match task.pace {
            Pace::Server => thread::sleep(Duration::from_millis(1)),
            _ => thread::yield_now(),
        }
        work
    };
    let try_out = |nth: usize, rival: &mut dyn DynRival| {
        // All contenders start together. A late contender might find that the others have finished.
        start.wait();
        let (mut sections, begin) = (0, Instant::now());
        while sections == 0 || sections < most && begin.elapsed() < limit {
            rival.hold(&mut || witness.section(nth, inside));
            sections += 1;
        }
        sections
    };
    let sections = thread::scope(|scope| {
        let try_out = &try_out;
        let contenders = contenders.into_iter().enumerate();
        let workers: Vec<_> =
            contenders.map(|(nth, rival)| scope.spawn(move || try_out(nth, rival))).collect();
        workers.into_iter().map(|worker| worker.join().map_err(failed)).sum::<Result<u64, Fault>>()
    })?;
    witness.verdict(sections)
}
