//! Many leases that are held for some TTLs: how many are lost, and what they cost.
//!
//! `load once "held leases, Redis" COUNT TTLS` holds this number of leases, for so many TTLs.
//! With a further argument `busy`, a thread spins meanwhile. The costs are read from Linux's `/proc`.

use std::hint::spin_loop;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use lockset_api::{Deadline, ErrorKind, block_on};
use lockset_compare::internal::Result;
use lockset_remote::{Locks, RemoteLease};

use crate::measure::{Figures, Value};

pub(crate) const TABLE: &str = "Cost of held leases. Lower is better.";

/// The default TTL.
const TTL: Duration = Duration::from_secs(10);

/// How many requests are under way at once while the leases are taken.
const AT_ONCE: usize = 64;

pub(crate) fn in_redis(arguments: &[String]) -> Result<Vec<Figures>> {
    let server = testbed::Redis::start()?;
    let locks = Locks::new(lockset_remote::redis::Redis::new(&server.url())?);
    hold("Redis", &locks, &[server.pid()], arguments)
}

pub(crate) fn in_sqlite(arguments: &[String]) -> Result<Vec<Figures>> {
    let dir = tempfile::tempdir()?;
    let locks = Locks::new(lockset_remote::sqlite::Sqlite::open(dir.path().join("locks.db"))?);
    hold("SQLite", &locks, &[], arguments)
}

fn hold(store: &str, locks: &Locks, servers: &[u32], arguments: &[String]) -> Result<Vec<Figures>> {
    let count: usize = arguments.first().map_or(Ok(100_000), |count| count.parse())?;
    let time = TTL * arguments.get(1).map_or(Ok(3), |ttls| ttls.parse())?;
    let is_busy = arguments.len() > 2;
    let pids = [&[std::process::id()], servers].concat();
    let is_over = AtomicBool::new(false);
    let (leases, used) = thread::scope(|scope| {
        scope.spawn(|| {
            // Relaxed: the flag guards no other data.
            while is_busy && !is_over.load(Ordering::Relaxed) {
                spin_loop();
            }
        });
        let measured = take_and_wait(locks, count, time, &pids);
        is_over.store(true, Ordering::Relaxed); // Relaxed: as above.
        measured
    })?;
    let mut lost = 0;
    for lease in leases {
        // The server has the last word.
        match lease.release() {
            Err(error) if error.kind() == ErrorKind::Lost => lost += 1,
            released => released?,
        }
    }
    let cells = vec![
        ("Leases lost", Value::Count(lost)),
        ("µs to take one", Value::Amount(used.to_take.as_secs_f64() * 1e6 / count as f64)),
        ("% of a CPU", Value::Amount(used.processors * 100.0)),
        ("Bytes for each", Value::Amount(used.bytes / count as f64)),
    ];
    Ok(vec![Figures::new(TABLE, format!("{count} in {store}"), cells)])
}

struct Used {
    to_take: Duration,
    processors: f64,
    bytes: f64,
}

fn take_and_wait(
    locks: &Locks,
    count: usize,
    time: Duration,
    pids: &[u32],
) -> Result<(Vec<RemoteLease>, Used)> {
    // The first requests open the connection, and start the threads.
    for lease in take(locks, 0..AT_ONCE)? {
        lease.release()?;
    }
    let bytes_before = peak_memory()?;
    let began = Instant::now();
    let mut leases = Vec::with_capacity(count);
    for first in (0..count).step_by(AT_ONCE) {
        leases.extend(take(locks, first..count.min(first + AT_ONCE))?);
    }
    let to_take = began.elapsed();
    let time_before = processor_time(pids)?;
    #[expect(clippy::disallowed_methods, reason = "the leases are held for a fixed time")]
    thread::sleep(time);
    let processors = (processor_time(pids)? - time_before).div_duration_f64(time);
    let bytes = peak_memory()? - bytes_before;
    Ok((leases, Used { to_take, processors, bytes }))
}

fn take(locks: &Locks, numbers: impl Iterator<Item = usize>) -> Result<Vec<RemoteLease>> {
    let mut requests = Vec::new();
    for number in numbers {
        requests.push(locks.mutex(&format!("job-{number}"))?.request(Deadline::NEVER));
    }
    let mut leases = Vec::new();
    for request in requests {
        leases.push(block_on(request)?);
    }
    Ok(leases)
}

/// Returns the processor time of all threads of these processes.
fn processor_time(pids: &[u32]) -> Result<Duration> {
    let mut sum = Duration::ZERO;
    for pid in pids {
        for task in fs::read_dir(format!("/proc/{pid}/task"))? {
            let text = fs::read_to_string(task?.path().join("schedstat"))?;
            sum += Duration::from_nanos(text.split(' ').next().unwrap_or_default().parse()?);
        }
    }
    Ok(sum)
}

/// Returns the most bytes that this process has had in memory.
pub(crate) fn peak_memory() -> Result<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kibibytes: f64 = line.unwrap_or_default().trim_end_matches("kB").trim().parse()?;
    Ok(kibibytes * 1024.0)
}
