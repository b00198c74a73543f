//! Eight threads of one process on one lock. They share one `Locks`, or have one each. In the second
//! case, each section goes through the server's queue.

use std::sync::Barrier;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lockset_remote::Locks;

use crate::measure::{Figure, Result, interleaved, median};

const THREADS: usize = 8;
const ROUND: Duration = Duration::from_millis(400);

#[cfg(feature = "redis")]
pub(crate) fn in_redis(_: &[String]) -> Result<Vec<Figure>> {
    let server = testbed::Redis::start()?;
    let wire = testbed::Proxy::with_delay(server.addr(), Duration::from_millis(1))?;
    let url = format!("redis://{}", wire.addr());
    compare("Redis 1 ms away", || Ok(Locks::new(lockset_remote::redis::Redis::new(&url)?)))
}

#[cfg(feature = "sqlite")]
pub(crate) fn in_sqlite(_: &[String]) -> Result<Vec<Figure>> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("locks.db");
    compare("SQLite", || Ok(Locks::new(lockset_remote::sqlite::Sqlite::open(&path)?)))
}

fn compare(store: &str, open: impl Fn() -> Result<Locks>) -> Result<Vec<Figure>> {
    let apart = (0..THREADS).map(|_| open()).collect::<Result<Vec<_>>>()?;
    let shared = vec![apart[0].clone(); THREADS];
    let mut mixed = shared.clone();
    mixed[0] = apart[1].clone();
    let mut shares = Vec::new();
    let rounds = interleaved::<3>(5, |contestant| {
        let began = Instant::now();
        let counts = sections([&shared, &apart, &mixed][contestant])?;
        let all: f64 = counts.iter().copied().map(f64::from).sum();
        if contestant == 2 {
            shares.push(f64::from(counts[0]) / all * THREADS as f64);
        }
        Ok(began.elapsed().as_secs_f64() * 1e6 / all)
    })?;
    let figure =
        |unit: &str, value| Figure::new(format!("8 threads, one lock, {store}: {unit}"), value);
    Ok(vec![
        figure("µs a section with one `Locks`", median(rounds.iter().map(|round| round[0]))),
        figure(
            "speed, of one `Locks` each",
            median(rounds.iter().map(|round| round[1] / round[0])),
        ),
        figure("turns of a thread with its own `Locks`, of a fair share", median(shares)),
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
