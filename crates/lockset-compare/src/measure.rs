//! Measures one lock in one scenario. Each measurement runs on a thread of its own, with a time
//! limit.

mod contended;
mod handover;
mod processes;
mod tasks;

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use contended::{contended, mixed, real};
pub(crate) use handover::{handover, to_process};
pub(crate) use processes::{Peer, processes};
pub(crate) use tasks::{awaited, spawned, tasks};

use crate::race::Race;
use crate::report::{Fault, Outcome, Sample};
use crate::rival::{Cancelled, Place, Readers, Rival, Timed};
use crate::scenario::{Group, Scenario};
use crate::stats::median;
use crate::system::{self, process_time};
use crate::work::Witness;

/// A measurement: the lock, the scenario, and the duration.
pub(crate) struct Task {
    pub(crate) open: fn(&Place) -> Contender,
    pub(crate) pairs: fn(&Place) -> Pairs,
    /// The lock's identifier, by which another process finds the lock.
    pub(crate) lock: String,
    pub(crate) scenario: Scenario,
    pub(crate) place: Place,
    pub(crate) pace: Pace,
    /// The planned time for the measurement. The measurement of cancelled waits ignores this time,
    /// since it makes a fixed number of waits.
    pub(crate) span: Duration,
    pub(crate) figures: Figures,
    /// The shortest possible round trip to the server.
    pub(crate) round_trip: Duration,
    /// The server's processes that may be paused, to measure locks while servers hang.
    pub(crate) processes: Vec<u32>,
    /// The seed for all random choices.
    pub(crate) seed: u64,
}

/// The least time that a race waits for the first turn of each contender. It covers many time
/// slices of the scheduler.
const WARM_UP: Duration = Duration::from_millis(100);

/// A shorter race would miss threads and their processor time, since the kernel switches and accounts
/// for threads only every few milliseconds.
pub(crate) const SHORTEST_RACE: Duration = Duration::from_millis(20);

impl Task {
    /// Returns the race that measures throughput, fairness and processor time.
    fn race(&self) -> Race {
        let warm_up = match self.figures {
            // No task can starve on a lock of its own, and each may first have to connect.
            _ if self.scenario.group == Group::Many => MOST_OVERTIME,
            Figures::Throughput => self.span,
            _ => WARM_UP + 2 * self.scenario.cycle(),
        };
        Race::new(self.scenario.threads, self.scenario.busy, self.span, warm_up)
    }

    /// Returns a second race, for the waits of a lock in memory. Reading the clock costs as much as
    /// such a lock, and would distort its throughput.
    fn race_for_waits(&self) -> Option<Race> {
        let warm_up = SHORTEST_RACE + 2 * self.scenario.cycle();
        (self.pace == Pace::Memory && self.figures != Figures::Throughput)
            .then(|| Race::new(self.scenario.threads, self.scenario.busy, self.span, warm_up))
    }
}

/// The figures that the caller of a measurement needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Figures {
    /// The measurement first tries to provoke a second holder.
    AllAfterTryOut,
    All,
    /// No time is spent on measuring waits, or on provoking a second holder.
    Throughput,
}

/// The order of magnitude of a lock's cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// Nanoseconds.
    Memory,
    /// Microseconds: system calls.
    Kernel,
    /// Milliseconds: a server, or a disk.
    Server,
}

/// A [`Rival`] whose type is erased, so that a measurement is compiled only once. Used where an
/// indirect call does not distort the figures.
pub(crate) struct Contender(Box<dyn DynRival>);

/// The methods of a [`Rival`] that can be called through a pointer.
trait DynRival: Send {
    fn next(&self) -> Contender;
    fn hold(&mut self, inside: &mut dyn FnMut());
}

impl<R: Rival> DynRival for R {
    fn next(&self) -> Contender {
        Contender(Box::new(self.another()))
    }
    fn hold(&mut self, inside: &mut dyn FnMut()) {
        self.section(inside);
    }
}

impl Contender {
    pub(crate) fn open<R: Rival>(place: &Place) -> Self {
        Self(Box::new(R::open(place)))
    }
    /// Opens a contender whose waits have a distant deadline.
    pub(crate) fn open_timed<R: Timed>(place: &Place) -> Self {
        Self::open::<WithDeadline<R>>(place)
    }
    fn another(&self) -> Self {
        self.0.next()
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let (mut inside, mut done) = (Some(inside), None);
        self.0.hold(&mut || done = inside.take().map(|inside| inside()));
        done.expect("`Rival::section` runs its closure")
    }
}

struct WithDeadline<R>(R);

impl<R: Timed> Rival for WithDeadline<R> {
    fn open(place: &Place) -> Self {
        Self(R::open(place))
    }
    fn another(&self) -> Self {
        Self(self.0.another())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.section_within(SOON, inside).expect("a released lock is granted before the deadline")
    }
}

/// A function that runs a given number of lock-unlock pairs without contention, and returns how
/// long they took.
pub(crate) type Pairs = Box<dyn FnMut(u64) -> Result<Duration, Fault>>;

/// Opens a lock for [`Pairs`].
pub(crate) fn pairs<R: Rival>(place: &Place) -> Pairs {
    let (mut rival, witness, mut sections) = (R::open(place), Witness::default(), 0);
    Box::new(move |count| {
        let start = Instant::now();
        for _ in 0..count {
            rival.section(|| witness.add_one());
        }
        let elapsed = start.elapsed();
        sections += count;
        witness.verdict(sections)?;
        Ok(elapsed)
    })
}

/// Measures one contender while some of the lock's servers hang. The processes of those servers are
/// stopped, so connections stay open but get no reply.
pub(crate) fn hung(task: &Task) -> Outcome {
    let mut rival = (task.open)(&task.place);
    (0..3).for_each(|_| rival.section(|| ()));
    let hung = Hung::new(&task.processes[..task.scenario.hung as usize])?;
    let (done, is_done) = channel::<()>();
    let (times, cpu) = thread::scope(|scope| {
        scope.spawn(move || {
            let waited = is_done.recv_timeout(HUNG_LIMIT);
            debug_assert_ne!(waited, Ok(()), "`done` sends nothing, and is only dropped");
            drop(hung);
        });
        let (begin, before, mut times) = (Instant::now(), process_time(), Vec::new());
        while begin.elapsed() < task.span {
            let start = Instant::now();
            rival.section(|| ());
            times.push(start.elapsed().as_secs_f64());
        }
        drop(done);
        (times, process_time() - before)
    });
    let count = times.len();
    let all = Duration::from_secs_f64(median(times) * count as f64);
    Ok(Sample::plain(count as u64, all, cpu))
}

/// The least time that a batch of lock-unlock pairs must take. The clock is read only before and
/// after a batch, and these two readings take far less time than the batch.
const BATCH: Duration = Duration::from_micros(50);

/// Measures one contender without competition.
pub(crate) fn alone(task: &Task) -> Outcome {
    time_pairs(task, (task.pairs)(&task.place))
}

/// Measures one reader without competition.
pub(crate) fn reading<R: Readers>(task: &Task) -> Outcome {
    struct Reader<R>(R);

    impl<R: Readers> Rival for Reader<R> {
        fn open(place: &Place) -> Self {
            Self(R::open(place))
        }
        fn another(&self) -> Self {
            Self(self.0.another())
        }
        fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
            self.0.read_section(inside)
        }
    }

    time_pairs(task, pairs::<Reader<R>>(&task.place))
}

fn time_pairs(task: &Task, mut pairs: Pairs) -> Outcome {
    // The first lock-unlock pair opens the connection, if the lock needs one. Then the size of a
    // batch doubles until even the fastest of three batches takes long enough. The two slower
    // batches may have been interrupted.
    let mut count = 1;
    pairs(1)?;
    while pairs(count)?.min(pairs(count)?).min(pairs(count)?) < BATCH {
        count *= 2;
    }
    let (begin, before, mut batches) = (Instant::now(), process_time(), Vec::new());
    // Runs at least one batch, even if the scheduler has run another process for the whole span.
    while batches.is_empty() || begin.elapsed() < task.span {
        batches.push(pairs(count)?.as_secs_f64());
    }
    let (operations, cpu) = (count * batches.len() as u64, process_time() - before);
    // Uses the median batch, since the scheduler may have run other threads during some batches.
    let seconds = median(batches) / count as f64 * operations as f64;
    Ok(Sample::plain(operations, Duration::from_secs_f64(seconds), cpu))
}

/// The longest time for which servers stay stopped. Then they are resumed, so that no lock waits
/// for them forever.
const HUNG_LIMIT: Duration = Duration::from_secs(1);

/// Stopped processes, which are resumed when this value is dropped.
struct Hung(Vec<u32>);

impl Hung {
    fn new(processes: &[u32]) -> Result<Self, Fault> {
        let mut hung = Self(Vec::new());
        for &pid in processes {
            system::stop(pid).map_err(|error| Fault::Failed(error.to_string()))?;
            hung.0.push(pid);
        }
        Ok(hung)
    }
}

impl Drop for Hung {
    fn drop(&mut self) {
        // A process that has ended cannot be continued, which is fine.
        self.0.iter().for_each(|pid| _ = system::resume(*pid));
    }
}

/// The number of waits in a measurement of waits with a deadline. The planned time is divided among
/// these waits. The number is small, so that each wait is long. A short wait might end before its
/// request reaches the server. Also, if a short wait ended too early, a delay by the scheduler
/// could hide that error.
const WAITS: u32 = 6;

/// How long the waiter may take to get the lock once the holder has released it. Abandoned waits
/// must not block the lock.
const SOON: Duration = Duration::from_secs(30);

/// Measures waits that end at a deadline while another contender holds the lock. For each wait, the
/// sample records how long after the deadline the wait ended.
pub(crate) fn timed<R: Timed>(task: &Task) -> Outcome {
    let (holder, mut waiter) = two::<R>(task);
    let limit = task.span / WAITS;
    let sample = while_held(holder, &mut || {
        let mut sample = Sample::plain(WAITS.into(), Duration::ZERO, Duration::ZERO);
        for _ in 0..WAITS {
            let start = Instant::now();
            if waiter.section_within(limit, || ()).is_some() {
                return Err(Fault::Broken("the lock was granted while it was held".to_owned()));
            }
            let Some(late) = start.elapsed().checked_sub(limit) else {
                return Err(Fault::Broken("a wait ended before the deadline".to_owned()));
            };
            sample.waits.add(late.as_nanos() as u64);
            sample.seconds += late.as_secs_f64();
        }
        Ok(sample)
    })?;
    match waiter.section_within(SOON, || ()) {
        Some(()) => Ok(sample),
        None => Err(Fault::Broken("an abandoned wait still blocks the lock".to_owned())),
    }
}

/// Measures async waits that are cancelled: their future is dropped.
pub(crate) fn cancelled<R: Cancelled>(task: &Task) -> Outcome {
    let (holder, mut waiter) = two::<R>(task);
    let waits = if task.pace == Pace::Memory { 2_000 } else { 20 };
    let sample = while_held(holder, &mut || {
        let start = Instant::now();
        (0..waits).for_each(|_| waiter.abandon());
        Ok(Sample::plain(waits, start.elapsed(), Duration::ZERO))
    })?;
    // If an abandoned wait blocked the lock, this section would exceed the time limit.
    waiter.section(|| ());
    Ok(sample)
}

/// Returns a holder and a waiter, both connected and warmed up.
fn two<R: Rival>(task: &Task) -> (Contender, R) {
    let mut holder = R::open(&task.place);
    holder.section(|| ());
    let mut waiter = holder.another();
    waiter.section(|| ());
    (Contender(Box::new(holder)), waiter)
}

/// Runs `give_up` while another thread holds the lock.
fn while_held(mut holder: Contender, give_up: &mut dyn FnMut() -> Outcome) -> Outcome {
    let ((held, is_held), (done, is_done)) = (channel(), channel::<()>());
    thread::scope(|scope| {
        scope.spawn(move || {
            holder.section(|| {
                let _ = held.send(());
                // Waits until `done` is dropped: after `give_up`, or by a panic.
                let _ = is_done.recv();
            });
        });
        is_held.recv().map_err(|_| Fault::Failed("the holder ended early".to_owned()))?;
        let before = process_time();
        let outcome = give_up();
        let cpu = process_time() - before;
        drop(done);
        outcome.map(|sample| Sample { cpu_seconds: cpu.as_secs_f64(), ..sample })
    })
}

/// How much longer than planned a measurement may take before its lock counts as stuck. The slowest
/// of the compared locks need seconds under contention.
const MOST_OVERTIME: Duration = Duration::from_secs(30);

/// Runs a measurement on a separate thread, and waits for the outcome with a timeout.
///
/// A stuck thread is left behind, and ends with the process. In a comparison, the process ends
/// soon, because each process runs only one round.
pub(crate) fn with_time_limit(measure: fn(&Task) -> Outcome, task: Task) -> Outcome {
    let (answer, answers) = channel();
    let limit = 2 * task.span + MOST_OVERTIME;
    thread::spawn(move || {
        let outcome = catch_unwind(AssertUnwindSafe(|| measure(&task)));
        // Fails if the outcome comes too late, when the receiver is gone.
        let _ = answer.send(outcome.unwrap_or_else(|panic| Err(failed(panic))));
    });
    answers.recv_timeout(limit).unwrap_or_else(|error| match error {
        RecvTimeoutError::Timeout => {
            Err(Fault::Stuck(format!("not finished after {} s", limit.as_secs())))
        }
        RecvTimeoutError::Disconnected => {
            Err(Fault::Failed("the measuring thread ended early".to_owned()))
        }
    })
}

/// Returns a panic as the fault of a lock.
pub(crate) fn failed(panic: Box<dyn Any + Send>) -> Fault {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied());
    Fault::Failed(text.unwrap_or("a panic without a message").to_owned())
}

/// Returns the nanoseconds since `epoch`.
fn since(epoch: Instant) -> u64 {
    epoch.elapsed().as_nanos() as u64
}
