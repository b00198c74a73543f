//! The programs on which the reader-writer lock is tuned.

use std::collections::HashMap;
use std::hint::black_box;

use crate::programs::locks::Kind;
use crate::programs::race::{Program, Race, Worker, digest, race, wrapping_sum};

pub(crate) fn programs<K: Kind>() -> [(&'static str, Race); 4] {
    [
        ("settings", race::<Settings<K>>),
        ("report", race::<Report<K>>),
        ("price list", race::<PriceList<K>>),
        ("tally", race::<Tally<K>>),
    ]
}

/// Reads a setting, and then serves a request. One step of 1,000 changes the setting.
struct Settings<K: Kind>(K::RwLock<u64>);

impl<K: Kind> Program for Settings<K> {
    fn new(_threads: usize) -> Self {
        Self(K::rwlock(0))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        if worker.below(1_000) == 0 {
            *K::write(&self.0) += 1;
            return 1;
        }
        let setting = *K::read(&self.0);
        black_box(digest(setting, 100));
        0
    }

    fn total(&self) -> u64 {
        *K::read(&self.0)
    }
}

/// Reads a whole table, which takes some microseconds. One step of 100 changes a row.
struct Report<K: Kind>(K::RwLock<[u64; 32]>);

impl<K: Kind> Program for Report<K> {
    fn new(_threads: usize) -> Self {
        Self(K::rwlock([0; 32]))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        if worker.below(100) == 0 {
            K::write(&self.0)[worker.below(32)] += 1;
            return 1;
        }
        black_box(K::read(&self.0).iter().fold(1, |hash, row| digest(hash ^ row, 60)));
        0
    }

    fn total(&self) -> u64 {
        K::read(&self.0).iter().sum()
    }
}

/// Looks a price up in a hash map. One step of 10 raises the price.
struct PriceList<K: Kind>(K::RwLock<HashMap<u64, u64>>);

impl<K: Kind> Program for PriceList<K> {
    fn new(_threads: usize) -> Self {
        Self(K::rwlock(HashMap::new()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let article = digest(worker.random(), 40) % 1_000;
        if worker.below(10) == 0 {
            *K::write(&self.0).entry(article).or_default() += 1;
            return 1;
        }
        black_box(K::read(&self.0).get(&article).copied());
        0
    }

    fn total(&self) -> u64 {
        K::read(&self.0).values().sum()
    }
}

/// Reads the counts of a poll, decides, and votes. So half of the sections write.
struct Tally<K: Kind>(K::RwLock<[u64; 8]>);

impl<K: Kind> Program for Tally<K> {
    fn new(_threads: usize) -> Self {
        Self(K::rwlock([0; 8]))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let seen = digest(wrapping_sum(*K::read(&self.0)), 100);
        let choice = digest(seen ^ worker.random(), 400);
        let mut counts = K::write(&self.0);
        let choice = digest(choice ^ counts[0], 100) as usize % 8;
        counts[choice] += 1;
        1
    }

    fn total(&self) -> u64 {
        K::read(&self.0).iter().sum()
    }
}
