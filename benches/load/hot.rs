//! Eight threads of one process on one lock. They share one `Locks`, or have one each. In the second
//! case, each section goes through the server's queue.

use std::sync::Barrier;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lockset_compare::internal::Result;
use lockset_remote::Locks;

use crate::measure::{Figures, Value, interleaved};

pub(crate) const SPEED_TABLE: &str =
    "Speed, as a multiple of that with a `Locks` for each thread. Higher is better.";
pub(crate) const TURNS_TABLE: &str = "Turns, as a multiple of an equal share. 1 is fair.";

const THREADS: usize = 8;
const ROUND: Duration = Duration::from_millis(300);

pub(crate) fn in_redis(_: &[String]) -> Result<Vec<Figures>> {
    let server = testbed::Redis::start()?;
    let wire = testbed::Proxy::with_delay(server.addr(), Duration::from_millis(1))?;
    let url = format!("redis://{}", wire.addr());
    compare("Redis, 2 ms round trip", || Ok(Locks::new(lockset_remote::redis::Redis::new(&url)?)))
}

pub(crate) fn in_sqlite(_: &[String]) -> Result<Vec<Figures>> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("locks.db");
    compare("SQLite", || Ok(Locks::new(lockset_remote::sqlite::Sqlite::open(&path)?)))
}

fn compare(store: &str, open: impl Fn() -> Result<Locks>) -> Result<Vec<Figures>> {
    let apart = (0..THREADS).map(|_| open()).collect::<Result<Vec<_>>>()?;
    let shared = vec![apart[0].clone(); THREADS];
    let mut mixed = shared.clone();
    mixed[0] = apart[1].clone();
    let mut shares = Vec::new();
    let rounds = interleaved::<3>(11, |contestant| {
        let began = Instant::now();
        let counts = sections([&shared, &apart, &mixed][contestant])?;
        let all: f64 = counts.iter().copied().map(f64::from).sum();
        if contestant == 2 {
            shares.push(f64::from(counts[0]) / all * THREADS as f64);
        }
        Ok(began.elapsed().as_secs_f64() * 1e6 / all)
    })?;
    let speed = rounds.iter().map(|[shared, apart, _]| apart / shared).collect();
    let speed = ("8 threads share one `Locks`", Value::Ratios(speed));
    let turns = Value::Ratios(shares.split_off(1));
    let turns = ("A thread with its own `Locks`, beside 7 that share one", turns);
    Ok(vec![
        Figures::new(SPEED_TABLE, store, vec![speed]),
        Figures::new(TURNS_TABLE, store, vec![turns]),
    ])
}

/// Runs a thread for each of the `Locks`, and returns how often each has held the lock.
fn sections(all: &[Locks]) -> Result<Vec<u32>> {
    let latest_fence = AtomicU64::new(0);
    let start = Barrier::new(all.len());
    let work = |locks: &Locks| -> Result<u32> {
        start.wait();
        let lock = locks.mutex("hot")?;
        let began = Instant::now();
        let mut count = 0;
        while began.elapsed() < ROUND {
            let lease = lock.lock()?;
            let fence = lease.fence().value();
            // Relaxed: the lock orders the sections.
            if latest_fence.swap(fence, Ordering::Relaxed) >= fence {
                return Err("the fence did not rise".into());
            }
            lease.release()?;
            count += 1;
        }
        Ok(count)
    };
    thread::scope(|scope| {
        let threads: Vec<_> = all.iter().map(|locks| scope.spawn(|| work(locks))).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| "a thread panicked")?).collect()
    })
}
