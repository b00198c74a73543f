//! The programs on which the reader-writer lock is judged. Do not tune it on these.

use std::collections::{BTreeMap, VecDeque};
use std::hint::black_box;

use crate::programs::locks::Kind;
use crate::programs::race::{Program, Race, Worker, digest, race};

pub(crate) fn programs<K: Kind>() -> [(&'static str, Race); 4] {
    [
        ("routes", race::<Routes<K>>),
        ("text search", race::<TextSearch<K>>),
        ("sessions", race::<Sessions<K>>),
        ("moving average", race::<MovingAverage<K>>),
    ]
}

/// Finds the route for an address in a sorted map. One step of 50 changes a route.
struct Routes<K: Kind>(K::RwLock<BTreeMap<usize, u64>>);

impl<K: Kind> Program for Routes<K> {
    fn new(_threads: usize) -> Self {
        Self(K::rwlock((0..500).map(|net| (net * 256, 0)).collect()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let address = worker.below(500 * 256);
        if worker.below(50) == 0 {
            *K::write(&self.0).entry(address / 256 * 256).or_default() += 1;
            return 1;
        }
        let hop = K::read(&self.0).range(..=address).next_back().map_or(0, |(_, hop)| *hop);
        black_box(digest(hop, 70));
        0
    }

    fn total(&self) -> u64 {
        K::read(&self.0).values().sum()
    }
}

/// Searches 300 titles for a word, which takes some microseconds. One step of 100 replaces a title.
struct TextSearch<K: Kind>(K::RwLock<Vec<String>>);

const TITLE: &str = "minutes of the meeting number ";

impl<K: Kind> Program for TextSearch<K> {
    fn new(_threads: usize) -> Self {
        Self(K::rwlock(vec![TITLE.to_owned(); 300]))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let word = worker.below(5_000).to_string();
        if worker.below(100) == 0 {
            let new = format!("{TITLE}{word}");
            let added = new.len() as u64;
            let old = std::mem::replace(&mut K::write(&self.0)[worker.below(300)], new);
            return added.wrapping_sub(old.len() as u64);
        }
        black_box(K::read(&self.0).iter().filter(|title| title.contains(&word)).count());
        0
    }

    fn total(&self) -> u64 {
        K::read(&self.0).iter().map(|title| (title.len() - TITLE.len()) as u64).sum()
    }
}

/// Checks a session in one of four shards. One check of 20 fails, and the session is renewed.
struct Sessions<K: Kind>([K::RwLock<[u64; 64]>; 4]);

impl<K: Kind> Program for Sessions<K> {
    fn new(_threads: usize) -> Self {
        Self(std::array::from_fn(|_| K::rwlock([0; 64])))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let shard = &self.0[worker.below(4)];
        let user = worker.below(64);
        let token = digest(worker.random(), 200);
        let check = digest(token ^ K::read(shard)[user], 150);
        if !check.is_multiple_of(20) {
            return 0;
        }
        K::write(shard)[user] += 1;
        1
    }

    fn total(&self) -> u64 {
        self.0.iter().map(|shard| K::read(shard).iter().sum::<u64>()).sum()
    }
}

/// Sums the latest 256 readings. One step of 4 adds a reading.
struct MovingAverage<K: Kind>(K::RwLock<VecDeque<u64>>);

impl<K: Kind> Program for MovingAverage<K> {
    fn new(_threads: usize) -> Self {
        Self(K::rwlock(VecDeque::from([0; 256])))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let reading = digest(worker.random(), 120) % 1_000;
        if worker.below(4) > 0 {
            black_box(self.total() / 256 + reading);
            return 0;
        }
        let mut window = K::write(&self.0);
        let oldest = window.pop_front().unwrap_or(0);
        window.push_back(reading);
        reading.wrapping_sub(oldest)
    }

    fn total(&self) -> u64 {
        K::read(&self.0).iter().sum()
    }
}
