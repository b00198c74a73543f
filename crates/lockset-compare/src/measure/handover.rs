//! Measures the time from a release until the next waiter has the lock. The waiters are one or
//! several threads, or one thread of another process. All of them are waiting when the holder
//! unlocks.
//!
//! # Notes about memory ordering
//!
//! Each waiting thread increments a counter right before it asks for the lock. The counter is
//! Relaxed, since it publishes no data. The holder resets the counter after all waiters have
//! incremented it. No increment can race with the reset, because a waiter increments the counter
//! again only after the holder has told it, through a channel, to lock again.

use std::io::{Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use super::processes::{Process, as_fault};
use super::{Contender, Pace, Task, failed, process_time, since};
use crate::Result;
use crate::report::{Fault, Outcome, Sample};
use crate::stats::Histogram;
use crate::system::monotonic as now;
use crate::work::{Hold, without_overlap};

/// Hands the lock over repeatedly to another process, which is a second instance of this program.
pub(crate) fn to_process(task: &Task) -> Outcome {
    hand_to_process(task).map_err(as_fault)
}

/// Runs in the other process: locks once for each byte that arrives, and reports the time at which
/// it got the lock. An additional report at the start says that the process is ready.
pub(super) fn wait(
    mut rival: Contender,
    mut orders: impl Read,
    mut answers: impl Write,
) -> Result<()> {
    rival.section(|| ());
    let mut order = [0];
    loop {
        writeln!(answers, "{}", rival.section(now))?;
        answers.flush()?;
        if orders.read(&mut order)? == 0 {
            return Ok(());
        }
    }
}

/// Returns the shortest and the longest time for which the holder keeps the lock while the others
/// queue up. During this time, a waiter falls asleep, or its request reaches the server.
fn pauses(pace: Pace, round_trip: Duration) -> (Duration, Duration) {
    match pace {
        Pace::Memory => (Duration::from_micros(200), Duration::from_micros(400)),
        Pace::Kernel => (Duration::from_micros(300), Duration::from_micros(600)),
        Pace::Server => (Duration::from_millis(10) + round_trip * 2, Duration::from_millis(60)),
    }
}

/// Returns a function that picks a random time within the limits from [`pauses`]. The time is
/// random so that the holder does not fall into step with a rival lock that polls.
fn random_pauses(task: &Task) -> impl FnMut() -> Duration {
    let (least, most) = pauses(task.pace, task.round_trip);
    let spread = (most.saturating_sub(least).as_nanos() as u64).max(1);
    let mut random = fastrand::Rng::with_seed(task.seed);
    move || least + Duration::from_nanos(random.u64(..spread))
}

/// The smallest number of repetitions that gives a useful median.
const LEAST: u32 = 3;
/// The time limit of a measurement, as a multiple of its planned time. At the limit, the remaining
/// repetitions are skipped. Repetitions are slow if there are more spinning waiters than
/// processors, since each hand-over then waits for the scheduler.
const MOST_SPANS: u32 = 8;

/// Returns how many times the holder locks in one measurement. Each time, it hands the lock over to
/// all waiters, one after the other.
fn repetitions(task: &Task) -> u32 {
    let (least, most) = pauses(task.pace, task.round_trip);
    let fit = task.span.as_nanos() / (least + most).as_nanos().max(1);
    fit.clamp(u128::from(LEAST), 100) as u32
}

/// Hands the lock over repeatedly to threads of this process.
pub(crate) fn handover(task: &Task) -> Outcome {
    let mut holder = (task.open)(&task.place);
    holder.section(|| ());
    let mut waiters: Vec<Contender> =
        (0..task.scenario.waiters).map(|_| holder.another()).collect();
    waiters.iter_mut().for_each(|waiter| waiter.section(|| ()));
    let (asking, epoch) = (AtomicUsize::new(0), Instant::now());
    thread::scope(|scope| {
        let (asking, epoch) = (&asking, &epoch);
        let (answer, answers) = channel();
        let orders: Vec<_> = waiters
            .into_iter()
            .map(|waiter| {
                let ((order, orders), answer) = (channel(), answer.clone());
                scope.spawn(move || {
                    let report = |hold| _ = answer.send(Ok(hold));
                    let wait = || wait_in_thread(waiter, &orders, asking, *epoch, report);
                    if let Err(panic) = catch_unwind(AssertUnwindSafe(wait)) {
                        let _ = answer.send(Err(failed(panic)));
                    }
                });
                order
            })
            .collect();
        // Leaves only the waiters' senders, so that the channel closes when all waiters have ended.
        drop(answer);
        let order = || orders.iter().for_each(|order| _ = order.send(()));
        hand_over(task, holder, asking, *epoch, order, &answers)
    })
}

/// Locks whenever the holder sends an order, and reports the times at which this thread acquired
/// and released the lock.
fn wait_in_thread(
    mut waiter: Contender,
    orders: &Receiver<()>,
    asking: &AtomicUsize,
    epoch: Instant,
    report: impl Fn(Hold),
) {
    while orders.recv().is_ok() {
        asking.fetch_add(1, Relaxed);
        report(waiter.section(|| {
            let acquired = since(epoch);
            Hold { acquired, released: since(epoch) }
        }));
    }
}

fn hand_over(
    task: &Task,
    mut holder: Contender,
    asking: &AtomicUsize,
    epoch: Instant,
    order: impl Fn(),
    answers: &Receiver<std::result::Result<Hold, Fault>>,
) -> Outcome {
    let (mut pause, mut waits) = (random_pauses(task), Histogram::new());
    let (before, begin) = (process_time(), Instant::now());
    for nth in 0..repetitions(task) {
        if nth >= LEAST && begin.elapsed() > task.span * MOST_SPANS {
            break;
        }
        let pause = pause();
        let released = holder.section(|| {
            order();
            while asking.load(Relaxed) < task.scenario.waiters as usize {
                thread::yield_now();
            }
            thread::sleep(pause);
            since(epoch)
        });
        asking.store(0, Relaxed);
        let mut holds = vec![Hold { acquired: 0, released }];
        for _ in 0..task.scenario.waiters {
            let hold =
                answers.recv().map_err(|_| Fault::Failed("the waiters ended early".to_owned()))?;
            holds.push(hold?);
        }
        without_overlap(&mut holds, task.round_trip.as_nanos() as u64)?;
        holds.windows(2).for_each(|two| waits.add(two[1].acquired - two[0].released));
    }
    Ok(sample(waits, process_time() - before))
}

/// Creates a sample from the durations of hand-overs in `waits`. Uses the median duration, so that
/// hand-overs that the system has interrupted do not distort the result.
fn sample(waits: Histogram, cpu: Duration) -> Sample {
    let operations = waits.count();
    let seconds = waits.quantile(0.5) as f64 / 1e9 * operations as f64;
    Sample { seconds, waits, ..Sample::plain(operations, Duration::ZERO, cpu) }
}

fn hand_to_process(task: &Task) -> Result<Sample> {
    let mut holder = (task.open)(&task.place);
    holder.section(|| ());
    let mut other = Process::start(task)?;
    other.answer::<u64>()?;
    let (mut pause, mut waits, before) = (random_pauses(task), Histogram::new(), process_time());
    for _ in 0..repetitions(task) {
        let pause = pause();
        let released = holder.section(|| {
            other.order()?;
            thread::sleep(pause);
            Result::Ok(now())
        })?;
        let Some(waited) = other.answer::<u64>()?.checked_sub(released) else {
            return Err(Fault::Broken("the lock was granted while it was held".to_owned()).into());
        };
        waits.add(waited);
    }
    Ok(sample(waits, process_time() - before))
}
