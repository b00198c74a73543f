//! Measures async tasks, on a tokio runtime with one thread or with several.
//!
//! Each task yields once while it holds the lock. A lock that is not held across an `.await` should
//! be a mutex for threads.
//!
//! # Notes about memory ordering
//!
//! The count of holders is Relaxed. A sound lock orders a holder's decrement before the next
//! holder's increment.

use std::hint::black_box;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Waker};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::runtime::Builder;
use tokio::task::{JoinSet, LocalSet, yield_now};

use super::{Task, since, time_pairs};
use crate::race::{Apart, End, Race};
use crate::report::{Fault, Outcome};
use crate::rival::{Place, Spawned, Tasks, runtime};
use crate::scenario::Group;
use crate::stats::Histogram;
use crate::work::{Witness, turns, work};

/// Measures a future without contention. It is polled directly, so that the figure includes neither
/// a runtime nor the yields that tokio's cooperative scheduling adds to its own locks.
pub(crate) fn awaited<R: Spawned>(task: &Task) -> Outcome {
    let rival = R::open(&task.place);
    let pairs = move |count| {
        let witness = Witness::default();
        let all = pin!(async {
            for _ in 0..count {
                rival.section_spawned(async { witness.add_one() }).await;
            }
        });
        let start = Instant::now();
        let poll = all.poll(&mut Context::from_waker(Waker::noop()));
        let elapsed = start.elapsed();
        assert!(poll.is_ready(), "a free lock was not granted at once");
        witness.verdict(count).map(|()| elapsed)
    };
    time_pairs(task, Box::new(pairs))
}

/// Measures tasks that all run on one thread.
pub(crate) fn tasks<R: Tasks>(task: &Task) -> Outcome {
    measure(task, |place, shared, set| {
        let first = R::open(place);
        for nth in 0..shared.tasks {
            let rival = first.for_task(nth);
            let shared = Arc::clone(shared);
            set.spawn_local(async move {
                shared.contend(nth, |asked| rival.section_async(shared.section(asked))).await;
            });
        }
    })
}

/// Measures tasks on a multi-thread runtime.
pub(crate) fn spawned<R: Spawned>(task: &Task) -> Outcome {
    measure(task, |place, shared, set| {
        let first = R::open(place);
        for nth in 0..shared.tasks {
            let rival = first.for_task(nth);
            let shared = Arc::clone(shared);
            set.spawn(async move {
                shared.contend(nth, |asked| rival.section_spawned(shared.section(asked))).await;
            });
        }
    })
}

/// Opens a lock, and spawns its tasks.
type Spawn = fn(&Place, &Arc<Shared>, &mut JoinSet<()>);

fn measure(task: &Task, spawn: Spawn) -> Outcome {
    let sample = race(task, spawn, task.race(), None)?;
    let Some(second) = task.race_for_waits() else { return Ok(sample) };
    Ok(sample.with_waits_of(race(task, spawn, second, Some(Mutex::default()))?))
}

fn race(task: &Task, spawn: Spawn, race: Race, waits: Option<Mutex<Histogram>>) -> Outcome {
    let scenario = &task.scenario;
    let shared = Arc::new(Shared {
        race,
        tasks: scenario.threads as usize,
        section: turns(scenario.section),
        think: turns(scenario.think),
        holders: Apart::default(),
        waits,
    });
    let runtime = match scenario.workers as usize {
        0 => runtime(),
        workers => {
            let runtime = Builder::new_multi_thread().worker_threads(workers).enable_all().build();
            runtime.expect("a runtime starts")
        }
    };
    let run = || {
        LocalSet::new().block_on(&runtime, async {
            let mut set = JoinSet::new();
            spawn(&task.place, &shared, &mut set);
            set.join_all().await;
        });
    };
    let (mut sample, _) = shared.race.run(vec![Box::new(run)], &|| ())?;
    let most = shared.holders.0.most.load(Relaxed);
    if scenario.group != Group::Many && most > task.place.permits {
        return Err(Fault::Broken(format!("{most} tasks held the lock at once")));
    }
    if let Some(waits) = &shared.waits {
        sample.waits.merge(&waits.lock());
    }
    Ok(sample)
}

/// What all tasks of a race share.
struct Shared {
    race: Race,
    tasks: usize,
    /// The turns of [`work`] with the lock.
    section: u32,
    /// The turns of [`work`] without it.
    think: u32,
    holders: Apart<Holders>,
    /// `None` if the race does not read the clock.
    waits: Option<Mutex<Histogram>>,
}

/// The number of tasks that hold the lock, and the highest number so far.
#[derive(Default)]
struct Holders {
    inside: AtomicUsize,
    most: AtomicUsize,
}

impl Shared {
    /// Repeats `locked`, which runs [`section`](Self::section) under the lock.
    async fn contend<F: Future>(&self, nth: usize, locked: impl Fn(Option<Instant>) -> F) {
        let _end = End(&self.race);
        let mut turns = 0;
        while self.race.goes_on(nth, turns) {
            black_box(work(turns, self.think));
            locked(self.waits.as_ref().map(|_| Instant::now())).await;
            turns += 1;
        }
    }

    async fn section(&self, asked: Option<Instant>) {
        if let Some((waits, waited)) = self.waits.as_ref().zip(asked.map(since)) {
            waits.lock().add(waited);
        }
        let Holders { inside, most } = &self.holders.0;
        most.fetch_max(inside.fetch_add(1, Relaxed) + 1, Relaxed);
        black_box(work(black_box(1), self.section));
        yield_now().await;
        inside.fetch_sub(1, Relaxed);
    }
}
