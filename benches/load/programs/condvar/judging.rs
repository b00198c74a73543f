//! The programs on which the condition variable is judged. Do not tune it on these.

use std::hint::black_box;

use super::monitor::Monitor;
use crate::programs::locks::Kind;
use crate::programs::race::{Program, Race, Worker, digest, race};

pub(crate) fn programs<K: Kind>() -> [(&'static str, Race); 4] {
    [
        ("simulation", race::<Simulation<K>>),
        ("thread pool", race::<ThreadPool<K>>),
        ("group commit", race::<GroupCommit<K>>),
        ("memory budget", race::<MemoryBudget<K>>),
    ]
}

/// The condition variable of a program that has only one.
const CHANGED: usize = 0;

/// Each thread computes its part of a tick, and then waits for the others. Parts differ in length.
struct Simulation<K: Kind> {
    threads: usize,
    world: Monitor<K, World, 1>,
}

#[derive(Default)]
struct World {
    tick: u64,
    finished: usize,
    energy: u64,
}

impl<K: Kind> Program for Simulation<K> {
    fn new(threads: usize) -> Self {
        Self { threads, world: Monitor::new(World::default()) }
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let rounds = 500 + worker.below(6_000) as u32;
        let energy = digest(worker.random(), rounds) % 100;
        let mut world = self.world.lock();
        world.data.energy += energy;
        world.data.finished += 1;
        let tick = world.data.tick;
        if world.data.finished < self.threads {
            self.world.wait(CHANGED, world, |world| world.tick > tick);
        } else {
            world.data.finished = 0;
            world.data.tick += 1;
            self.world.notify_all(CHANGED);
        }
        energy
    }

    fn close(&self) {
        self.world.close();
    }

    fn total(&self) -> u64 {
        self.world.lock().data.energy
    }
}

/// One thread submits 32 jobs, one by one, and waits until the other threads have done them all.
struct ThreadPool<K: Kind>(Monitor<K, Jobs, 2>);

#[derive(Default)]
struct Jobs {
    waiting: Vec<u64>,
    submitted: u64,
    done: u64,
}

impl<K: Kind> Program for ThreadPool<K> {
    fn new(_threads: usize) -> Self {
        Self(Monitor::new(Jobs::default()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        const HAS_JOB: usize = 0;
        const ALL_DONE: usize = 1;
        if worker.nth == 0 {
            for _ in 0..32 {
                let mut jobs = self.0.lock();
                jobs.data.waiting.push(worker.random());
                jobs.data.submitted += 1;
                drop(jobs);
                self.0.notify_one(HAS_JOB);
            }
            self.0.lock_when(ALL_DONE, |jobs| jobs.done == jobs.submitted);
            return 0;
        }
        let jobs = self.0.lock_when(HAS_JOB, |jobs| !jobs.waiting.is_empty());
        let Some(job) = jobs.and_then(|mut jobs| jobs.data.waiting.pop()) else { return 0 };
        black_box(digest(job, 1_500));
        let mut jobs = self.0.lock();
        jobs.data.done += 1;
        if jobs.data.done == jobs.data.submitted {
            self.0.notify_one(ALL_DONE);
        }
        1
    }

    fn close(&self) {
        self.0.close();
    }

    fn total(&self) -> u64 {
        self.0.lock().data.done
    }
}

/// Appends a record, and waits until it is saved. One thread at a time saves all new records.
struct GroupCommit<K: Kind>(Monitor<K, Records, 1>);

#[derive(Default)]
struct Records {
    appended: u64,
    saved: u64,
    is_saving: bool,
}

impl<K: Kind> Program for GroupCommit<K> {
    fn new(_threads: usize) -> Self {
        Self(Monitor::new(Records::default()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        black_box(digest(worker.random(), 400));
        let mut log = self.0.lock();
        log.data.appended += 1;
        let own = log.data.appended;
        let log = self.0.wait(CHANGED, log, |log| log.saved >= own || !log.is_saving);
        let Some(mut log) = log.filter(|log| log.data.saved < own) else { return 1 };
        log.data.is_saving = true;
        let last = log.data.appended;
        drop(log);
        black_box(digest(last, 5_000));
        let mut log = self.0.lock();
        log.data.saved = last;
        log.data.is_saving = false;
        self.0.notify_all(CHANGED);
        1
    }

    fn close(&self) {
        self.0.close();
    }

    fn total(&self) -> u64 {
        self.0.lock().data.appended
    }
}

/// Reserves up to 6 of 10 pages for a job, and notifies all threads when it has freed them.
struct MemoryBudget<K: Kind>(Monitor<K, Pages, 1>);

struct Pages {
    free: usize,
    jobs: u64,
}

impl<K: Kind> Program for MemoryBudget<K> {
    fn new(_threads: usize) -> Self {
        Self(Monitor::new(Pages { free: 10, jobs: 0 }))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let size = 1 + worker.below(6);
        let Some(mut pages) = self.0.lock_when(CHANGED, |all| all.free >= size) else { return 0 };
        pages.data.free -= size;
        drop(pages);
        black_box(digest(worker.random(), 400 * size as u32));
        let mut pages = self.0.lock();
        pages.data.free += size;
        pages.data.jobs += 1;
        drop(pages);
        self.0.notify_all(CHANGED);
        1
    }

    fn close(&self) {
        self.0.close();
    }

    fn total(&self) -> u64 {
        self.0.lock().data.jobs
    }
}
