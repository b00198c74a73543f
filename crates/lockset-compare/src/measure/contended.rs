//! Measures several contenders that lock repeatedly. The contenders are either threads, or tasks on
//! one thread.
//!
//! # Notes about memory ordering
//!
//! In a race, all contenders lock as often as they can, until a flag stops them. The flag is
//! Relaxed, since it publishes no data. The threads publish their results when they are joined.

use std::any::Any;
use std::array;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use tokio::task::{LocalSet, spawn_local, yield_now};

use super::{DynRival, Figures, Pace, Task, process_time, since};
use crate::report::{Fault, Outcome, Sample};
use crate::rival::{Readers, Rival, Tasks, runtime};
use crate::scenario::{CROWD, Group, Scenario};
use crate::stats::{Histogram, Random, jain};
use crate::work::{Hold, Job, Ledger, Witness, Work, without_overlap};

/// The maximum number of holds that each contender records. A hold is the time from a grant of the
/// lock to its release. The records are used to check that no two holds overlap.
const HOLDS: usize = 20_000;

/// Measures threads that alternate between work inside the critical section and work outside it.
pub(crate) fn contended<R: Rival>(task: &Task) -> Outcome {
    let Scenario { section, think, permits, .. } = task.scenario;
    let work = || Work::new(section, think, permits);
    let mut contenders = contenders::<R>(task)?;
    if task.pace != Pace::Memory {
        return race::<R, _, true>(task, &mut contenders, &work(), task.span);
    }
    if task.figures == Figures::Throughput {
        return race::<R, _, false>(task, &mut contenders, &work(), task.span);
    }
    // Reading the clock three times for each critical section would distort the results for short
    // sections. So the first half of the measurement only counts sections, and the second half
    // measures the waiting times.
    let half = task.span / 2;
    let mut sample = race::<R, _, false>(task, &mut contenders, &work(), half)?;
    sample.waits = race::<R, _, true>(task, &mut contenders, &work(), half)?.waits;
    Ok(sample)
}

/// Like [`contended`], but only some sections write. The sample has the waits of the writers.
pub(crate) fn mixed<R: Readers>(task: &Task) -> Outcome {
    let mut contenders = contenders::<R>(task)?;
    if task.figures == Figures::Throughput {
        return race_mixed::<R, false>(task, &mut contenders, task.span);
    }
    let half = task.span / 2;
    let mut sample = race_mixed::<R, false>(task, &mut contenders, half)?;
    sample.waits = race_mixed::<R, true>(task, &mut contenders, half)?.waits;
    Ok(sample)
}

/// Measures threads that book the payments of a [`Ledger`].
pub(crate) fn real<R: Rival>(task: &Task) -> Outcome {
    let mut contenders = contenders::<R>(task)?;
    race::<R, _, false>(task, &mut contenders, &Ledger::new(), task.span)
}

/// Measures many tasks that lock repeatedly. All tasks run on one thread, as in an async program.
pub(crate) fn tasks<R: Tasks>(task: &Task) -> Outcome {
    runtime().block_on(LocalSet::new().run_until(race_tasks::<R>(task)))
}

/// A value with a cache line of its own.
#[repr(align(128))]
struct Apart<T>(T);

/// What one contender did, and when it began and ended. Each contender reads the clock itself,
/// because the thread that starts and ends the race may be scheduled much later than the contender.
struct Share {
    turns: u64,
    span: (Instant, Instant),
    waits: Histogram,
    holds: Vec<Hold>,
}

/// The work of one thread. It ends when the `AtomicBool` is set, and measures its times from the
/// `Instant`.
type Run<'a> = Box<dyn FnOnce(&AtomicBool, Instant) -> Share + Send + 'a>;

/// Lets all contenders repeat the job for `span`. If `TIMED`, also records their waits and holds.
fn race<R: Rival, J: Job, const TIMED: bool>(
    task: &Task,
    contenders: &mut [R],
    job: &J,
    span: Duration,
) -> Outcome {
    let run = |(nth, rival)| -> Run<'_> {
        Box::new(move |is_over, epoch| contend::<R, J, TIMED>(rival, nth, job, is_over, epoch))
    };
    let runs = contenders.iter_mut().enumerate().map(run).collect();
    let (shares, cpu) = run_all(runs, span)?;
    let turns: Vec<u64> = shares.iter().map(|share| share.turns).collect();
    job.verdict(&turns)?;
    summarise(task, &turns, shares, cpu)
}

/// Lets all contenders read and write for `span`. If `TIMED`, also records the waits of the
/// writers.
fn race_mixed<R: Readers, const TIMED: bool>(
    task: &Task,
    contenders: &mut [R],
    span: Duration,
) -> Outcome {
    let Scenario { section, think, writers, .. } = task.scenario;
    let (job, all_writes) = (Work::new(section, think, 1), AtomicU64::new(0));
    let contend = |me: usize, rival: &mut R, is_over: &AtomicBool, epoch| {
        let mut random = Random::new(task.seed + me as u64);
        let is_write: [bool; 1024] = array::from_fn(|_| random.below(100) < writers.into());
        let (mut turns, mut writes, mut waits, began) = (0, 0, Histogram::new(), Instant::now());
        while !is_over.load(Relaxed) {
            job.outside(me, turns);
            if is_write[turns as usize % is_write.len()] {
                let now = || if TIMED { since(epoch) } else { 0 };
                let wanted = now();
                let acquired = rival.section(|| (now(), job.inside(me, ())).0);
                if TIMED {
                    waits.add(acquired - wanted);
                }
                writes += 1;
            } else {
                rival.read_section(|| job.read());
            }
            turns += 1;
        }
        all_writes.fetch_add(writes, Relaxed);
        Share { turns, span: (began, Instant::now()), waits, holds: Vec::new() }
    };
    let contend = &contend;
    let run = |(me, rival)| -> Run<'_> {
        Box::new(move |is_over, epoch| contend(me, rival, is_over, epoch))
    };
    let (shares, cpu) = run_all(contenders.iter_mut().enumerate().map(run).collect(), span)?;
    job.verdict(&[all_writes.load(Relaxed)])?;
    let turns: Vec<u64> = shares.iter().map(|share| share.turns).collect();
    summarise(task, &turns, shares, cpu)
}

/// Starts all threads at once, and stops them after `span`. Also returns the processor time that
/// they took.
fn run_all(runs: Vec<Run<'_>>, span: Duration) -> Result<(Vec<Share>, Duration), Fault> {
    let is_over = Apart(AtomicBool::new(false));
    let start = Barrier::new(runs.len() + 1);
    let epoch = Instant::now();
    let (shares, cpu) = thread::scope(|scope| {
        let (start, is_over) = (&start, &is_over.0);
        let spawn = |run: Run<'_>| {
            start.wait();
            run(is_over, epoch)
        };
        let workers: Vec<_> = runs.into_iter().map(|run| scope.spawn(move || spawn(run))).collect();
        let before = process_time();
        start.wait();
        thread::sleep(span);
        is_over.store(true, Relaxed);
        let shares: Vec<_> = workers.into_iter().map(|worker| worker.join()).collect();
        (shares, process_time() - before)
    });
    Ok((shares.into_iter().collect::<Result<_, _>>().map_err(failed)?, cpu))
}

/// Returns a contender for each thread, connected and warmed up. Also checks with `try_out` that
/// the lock does not admit too many holders.
fn contenders<R: Rival>(task: &Task) -> Result<Vec<R>, Fault> {
    let first = R::open(&task.place);
    let mut all: Vec<R> = (1..task.scenario.threads).map(|_| first.another()).collect();
    all.push(first);
    all.iter_mut().for_each(|rival| rival.section(|| ()));
    // For a lock on a server, `try_out` takes several round trips for each contender. So such a
    // lock is checked in only one scenario.
    let is_affordable = task.pace != Pace::Server || task.scenario == CROWD;
    if is_affordable && task.figures == Figures::All {
        try_out(task, all.iter_mut().map(|rival| rival as &mut dyn DynRival).collect())?;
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

fn failed(panic: Box<dyn Any + Send>) -> Fault {
    Fault::Failed(super::panic_message(&*panic))
}

fn contend<R: Rival, J: Job, const TIMED: bool>(
    rival: &mut R,
    me: usize,
    job: &J,
    is_over: &AtomicBool,
    epoch: Instant,
) -> Share {
    let (mut turns, mut waits) = (0, Histogram::new());
    let mut holds = Vec::with_capacity(if TIMED { HOLDS } else { 0 });
    let began = Instant::now();
    while !is_over.load(Relaxed) {
        let item = job.outside(me, turns);
        if TIMED {
            let wanted = since(epoch);
            let hold = rival.section(|| {
                let acquired = since(epoch);
                job.inside(me, item);
                Hold { acquired, released: since(epoch) }
            });
            waits.add(hold.acquired - wanted);
            if holds.len() < HOLDS {
                holds.push(hold);
            }
        } else {
            rival.section(|| job.inside(me, item));
        }
        turns += 1;
    }
    Share { turns, span: (began, Instant::now()), waits, holds }
}

fn summarise(task: &Task, turns: &[u64], shares: Vec<Share>, cpu: Duration) -> Outcome {
    let began = shares.iter().map(|share| share.span.0).min();
    let ended = shares.iter().map(|share| share.span.1).max();
    let elapsed = began.zip(ended).map_or(Duration::ZERO, |(began, ended)| ended - began);
    let mut sample = Sample::plain(turns.iter().sum(), elapsed, cpu);
    sample.jain = jain(turns);
    let mut holds = Vec::new();
    for share in shares {
        sample.waits.merge(&share.waits);
        holds.extend(share.holds);
    }
    if task.scenario.permits == 1 {
        without_overlap(&mut holds, task.round_trip.as_nanos() as u64)?;
    }
    Ok(sample)
}

async fn race_tasks<R: Tasks>(task: &Task) -> Outcome {
    let first = R::open(&task.place);
    // Connect and warm up. Some databases need a connection for each lock, and opening all these
    // connections may take longer than the measurement.
    let warm_up = |nth| {
        let rival = first.for_task(nth);
        spawn_local(async move {
            rival.section_async(async {}).await;
            rival
        })
    };
    let mut rivals = Vec::new();
    for rival in (0..task.scenario.threads as usize).map(warm_up).collect::<Vec<_>>() {
        rivals.push(rival.await.map_err(|error| Fault::Failed(error.to_string()))?);
    }

    let (is_over, shared) = (Rc::new(Cell::new(false)), Rc::new(Holders::default()));
    let contend = |rival: R| {
        let (is_over, shared) = (is_over.clone(), shared.clone());
        spawn_local(async move {
            let mut turns = 0;
            while !is_over.get() {
                rival.section_async(section(&shared)).await;
                turns += 1;
            }
            turns
        })
    };
    let (begin, before) = (Instant::now(), process_time());
    let contenders: Vec<_> = rivals.into_iter().map(contend).collect();
    tokio::time::sleep(task.span).await;
    is_over.set(true);
    let mut turns = Vec::new();
    for contender in contenders {
        turns.push(contender.await.map_err(|error| Fault::Failed(error.to_string()))?);
    }
    let most = shared.most.load(Relaxed);
    if task.scenario.group != Group::Many && most > task.place.permits {
        return Err(Fault::Broken(format!("{most} tasks held the lock at once")));
    }
    let sample = Sample::plain(turns.iter().sum(), begin.elapsed(), process_time() - before);
    Ok(Sample { jain: jain(&turns), ..sample })
}

/// The number of tasks that hold the lock, and the highest number so far. The fields are atomic
/// only because the future of a section must be `Send`. One thread runs all tasks, so Relaxed is
/// enough.
#[derive(Default)]
struct Holders {
    inside: AtomicUsize,
    most: AtomicUsize,
}

/// Lets other tasks run while this task holds the lock. Otherwise no task would ever wait.
async fn section(Holders { inside, most }: &Holders) {
    most.fetch_max(inside.fetch_add(1, Relaxed) + 1, Relaxed);
    yield_now().await;
    inside.fetch_sub(1, Relaxed);
}
