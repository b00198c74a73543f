//! The programs on which the mutex is judged. Do not tune it on these: they show how it does in
//! programs that its author has not measured.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::fmt::Write as _;
use std::hint::black_box;

use crate::programs::locks::Kind;
use crate::programs::race::{Program, Race, Worker, digest, race, wrapping_sum};

pub(crate) fn programs<K: Kind>() -> [(&'static str, Race); 8] {
    [
        ("timer queue", race::<Timers<K>>),
        ("message pool", race::<MessagePool<K>>),
        ("gauge", race::<Gauge<K>>),
        ("order book", race::<OrderBook<K>>),
        ("recent events", race::<RecentEvents<K>>),
        ("warehouses", race::<Warehouses<K>>),
        ("high scores", race::<HighScores<K>>),
        ("sorted batches", race::<SortedBatches<K>>),
    ]
}

/// Pops the earliest timer, computes its next interval, and pushes it again.
struct Timers<K: Kind>(K::Mutex<BinaryHeap<Reverse<u64>>>);

impl<K: Kind> Program for Timers<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(BinaryHeap::from([Reverse(0); 24])))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let Reverse(due) = K::lock(&self.0).pop().expect("there are more timers than threads");
        let interval = digest(worker.random(), 60) % 1_000;
        K::lock(&self.0).push(Reverse(due + interval));
        interval
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).iter().map(|due| due.0).sum()
    }
}

/// Takes the oldest message from a pool, writes a response into it, and puts it back.
struct MessagePool<K: Kind>(K::Mutex<VecDeque<Message>>);

#[derive(Default)]
struct Message {
    text: String,
    uses: u64,
}

impl<K: Kind> Program for MessagePool<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(VecDeque::new()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let idle = K::lock(&self.0).pop_front();
        let mut message = idle.unwrap_or_default();
        let id = worker.random();
        let size = worker.below(100_000);
        message.text.clear();
        let _ = write!(message.text, r#"{{"id":{id},"size":{size},"ok":true}}"#);
        message.uses += 1;
        K::lock(&self.0).push_back(message);
        1
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).iter().map(|message| message.uses).sum()
    }
}

/// Counts a request as running, serves it, and counts it as finished. Requests differ in length.
struct Gauge<K: Kind>(K::Mutex<Requests>);

#[derive(Default)]
struct Requests {
    running: u64,
    most_running: u64,
    finished: u64,
}

impl<K: Kind> Program for Gauge<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(Requests::default()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let mut requests = K::lock(&self.0);
        requests.running += 1;
        requests.most_running = requests.most_running.max(requests.running);
        drop(requests);
        let rounds = 20 + worker.below(100) as u32;
        black_box(digest(worker.random(), rounds));
        let mut requests = K::lock(&self.0);
        requests.running -= 1;
        requests.finished += 1;
        1
    }

    fn total(&self) -> u64 {
        let requests = K::lock(&self.0);
        requests.finished.wrapping_sub(requests.running)
    }
}

/// Checks an order, and then adds it to a sorted map, or fills the orders at the next price.
struct OrderBook<K: Kind>(K::Mutex<BTreeMap<usize, u64>>);

impl<K: Kind> Program for OrderBook<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(BTreeMap::new()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let price = worker.below(400);
        let amount = digest(worker.random(), 150) % 100;
        let is_offer = worker.below(3) > 0;
        let mut book = K::lock(&self.0);
        if is_offer {
            *book.entry(price).or_default() += amount;
            return amount;
        }
        let next = book.range(price..).next().map(|(price, _)| *price);
        next.and_then(|price| book.remove(&price)).unwrap_or(0).wrapping_neg()
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).values().sum()
    }
}

/// Keeps the latest 128 lines of a log. The oldest line is freed outside the lock.
struct RecentEvents<K: Kind>(K::Mutex<VecDeque<String>>);

impl<K: Kind> Program for RecentEvents<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(VecDeque::from(vec![String::new(); 128])))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let line = format!("user {} has opened page {}", worker.random(), worker.below(5_000));
        let added = line.len() as u64;
        let mut events = K::lock(&self.0);
        let oldest = events.pop_front().unwrap_or_default();
        events.push_back(line);
        drop(events);
        added.wrapping_sub(oldest.len() as u64)
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).iter().map(|line| line.len() as u64).sum()
    }
}

/// Moves goods between two of three warehouses, each with its own mutex. One piece of each delivery
/// is new.
struct Warehouses<K: Kind>([K::Mutex<[u64; 32]>; 3]);

impl<K: Kind> Program for Warehouses<K> {
    fn new(_threads: usize) -> Self {
        Self(std::array::from_fn(|_| K::mutex([0; 32])))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let (low, high) = [(0, 1), (0, 2), (1, 2)][worker.below(3)];
        let article = digest(worker.random(), 40) as usize % 32;
        let mut one = K::lock(&self.0[low]);
        let mut other = K::lock(&self.0[high]);
        let stock = one[article] + other[article] + 1;
        one[article] = stock / 2;
        other[article] = stock - stock / 2;
        1
    }

    fn total(&self) -> u64 {
        wrapping_sum(self.0.iter().map(|warehouse| K::lock(warehouse).iter().sum()))
    }
}

/// Plays a round, and updates a sorted list of scores. The round takes several times as long.
struct HighScores<K: Kind>(K::Mutex<Vec<u64>>);

impl<K: Kind> Program for HighScores<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(vec![0; 64]))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let points = digest(worker.random(), 300) % 100;
        let player = worker.below(64);
        let mut scores = K::lock(&self.0);
        let score = scores.remove(player) + points;
        let rank = scores.partition_point(|other| *other < score);
        scores.insert(rank, score);
        points
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).iter().sum()
    }
}

/// Computes a batch of keys, and sorts them into a table, where they replace other keys.
struct SortedBatches<K: Kind>(K::Mutex<Vec<u64>>);

impl<K: Kind> Program for SortedBatches<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(vec![0; 512]))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let batch = [(); 32].map(|()| digest(worker.random(), 200));
        let first = worker.below(480);
        let mut table = K::lock(&self.0);
        let replaced = wrapping_sum(table.splice(first..first + 32, batch));
        table.sort_unstable();
        wrapping_sum(batch).wrapping_sub(replaced)
    }

    fn total(&self) -> u64 {
        wrapping_sum(K::lock(&self.0).iter().copied())
    }
}
