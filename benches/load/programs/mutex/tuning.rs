//! The programs on which the mutex is tuned.

use std::collections::{HashMap, VecDeque};
use std::fmt::Write as _;
use std::mem;

use crate::programs::locks::Kind;
use crate::programs::race::{Program, Race, Worker, digest, race, wrapping_sum};

pub(crate) fn programs<K: Kind>() -> [(&'static str, Race); 8] {
    [
        ("queue", race::<Queue<K>>),
        ("buffer pool", race::<BufferPool<K>>),
        ("cache", race::<Cache<K>>),
        ("word count", race::<WordCount<K>>),
        ("log", race::<Log<K>>),
        ("bank", race::<Bank<K>>),
        ("histogram", race::<Histogram<K>>),
        ("journal", race::<Journal<K>>),
    ]
}

/// Pushes a job, pops the oldest job, and then works on it.
struct Queue<K: Kind>(K::Mutex<VecDeque<u64>>);

impl<K: Kind> Program for Queue<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(VecDeque::from([0; 32])))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let pushed = worker.random();
        K::lock(&self.0).push_back(pushed);
        let popped = K::lock(&self.0).pop_front().expect("each pop follows a push");
        std::hint::black_box(digest(popped, 50));
        pushed.wrapping_sub(popped)
    }

    fn total(&self) -> u64 {
        wrapping_sum(K::lock(&self.0).iter().copied())
    }
}

/// Takes a buffer from a pool, fills it, and puts it back. A buffer's first word counts its uses.
struct BufferPool<K: Kind>(K::Mutex<Vec<Vec<u64>>>);

impl<K: Kind> Program for BufferPool<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(Vec::new()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let idle = K::lock(&self.0).pop();
        let mut buffer = idle.unwrap_or_else(|| vec![0; 48]);
        buffer[0] += 1;
        buffer[1..].fill_with(|| worker.random());
        K::lock(&self.0).push(buffer);
        1
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).iter().map(|buffer| buffer[0]).sum()
    }
}

/// Looks a key up in a small cache. After a miss, computes the value and stores it.
struct Cache<K: Kind>(K::Mutex<Lines>);

struct Lines {
    lookups: u64,
    entries: Vec<Option<(usize, u64)>>,
}

impl<K: Kind> Program for Cache<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(Lines { lookups: 0, entries: vec![None; 256] }))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let key = worker.below(1_024);
        let mut lines = K::lock(&self.0);
        lines.lookups += 1;
        let is_hit = lines.entries[key % 256].is_some_and(|(stored, _)| stored == key);
        drop(lines);
        if !is_hit {
            let value = digest(key as u64, 100);
            K::lock(&self.0).entries[key % 256] = Some((key, value));
        }
        1
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).lookups
    }
}

/// Counts words in a hash map.
struct WordCount<K: Kind>(K::Mutex<HashMap<String, u64>>);

impl<K: Kind> Program for WordCount<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(HashMap::new()))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let number = worker.below(500);
        worker.text.clear();
        let _ = write!(worker.text, "word{number}");
        let mut counts = K::lock(&self.0);
        if let Some(count) = counts.get_mut(&worker.text) {
            *count += 1;
        } else {
            counts.insert(worker.text.clone(), 1);
        }
        1
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).values().sum()
    }
}

/// Formats a line, and appends it to a buffer that is emptied when it is full.
struct Log<K: Kind>(K::Mutex<Appender>);

struct Appender {
    buffer: String,
    flushed: usize,
}

impl<K: Kind> Program for Log<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(Appender { buffer: String::new(), flushed: 0 }))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let request = worker.random();
        let micros = worker.below(90_000);
        let mut line = mem::take(&mut worker.text);
        line.clear();
        let _ = writeln!(line, "INFO request={request:016x} status=200 took={micros}us");
        let mut log = K::lock(&self.0);
        if log.buffer.len() > 16_000 {
            log.flushed += log.buffer.len();
            log.buffer.clear();
        }
        log.buffer.push_str(&line);
        drop(log);
        worker.text = line;
        worker.text.len() as u64
    }

    fn total(&self) -> u64 {
        let log = K::lock(&self.0);
        (log.flushed + log.buffer.len()) as u64
    }
}

/// Transfers money between two of eight accounts, each with its own mutex. Each transfer has a fee.
struct Bank<K: Kind>([K::Mutex<i64>; 8]);

impl<K: Kind> Program for Bank<K> {
    fn new(_threads: usize) -> Self {
        Self(std::array::from_fn(|_| K::mutex(0)))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let low = worker.below(7);
        let high = low + 1 + worker.below(7 - low);
        let cents = digest(worker.random(), 25) as i64 % 1_000;
        let mut from = K::lock(&self.0[low]);
        let mut to = K::lock(&self.0[high]);
        *from -= cents + 1;
        *to += cents;
        1
    }

    fn total(&self) -> u64 {
        self.0.iter().map(|account| *K::lock(account)).sum::<i64>().unsigned_abs()
    }
}

/// Computes a sample, and adds it to a histogram. The sample takes five times as long as the
/// section.
struct Histogram<K: Kind>(K::Mutex<[u64; 16]>);

impl<K: Kind> Program for Histogram<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex([0; 16]))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let sample = digest(worker.random(), 500);
        let mut bins = K::lock(&self.0);
        let bin = digest(sample ^ bins[0], 100) as usize % 16;
        bins[bin] += 1;
        1
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).iter().sum()
    }
}

/// Prepares an entry, and chains its hash to that of the journal. Both take some microseconds.
struct Journal<K: Kind>(K::Mutex<Chain>);

struct Chain {
    hash: u64,
    entries: u64,
}

impl<K: Kind> Program for Journal<K> {
    fn new(_threads: usize) -> Self {
        Self(K::mutex(Chain { hash: 0, entries: 0 }))
    }

    fn step(&self, worker: &mut Worker) -> u64 {
        let entry = digest(worker.random(), 2_000);
        let mut chain = K::lock(&self.0);
        chain.hash = digest(chain.hash ^ entry, 2_500);
        chain.entries += 1;
        1
    }

    fn total(&self) -> u64 {
        K::lock(&self.0).entries
    }
}
