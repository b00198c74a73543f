//! Many tasks that ask at once, each for a lock of its own, beside a leader with a short TTL.
//!
//! All leases are held until the last is granted, and are then released at once. The scenario fails
//! if a request is refused or a lease is lost. `load once burst STORE COUNT` makes a single run.

use std::time::{Duration, Instant};

use lockset_compare::internal::Result;
use lockset_remote::postgres::Postgres;
use lockset_remote::redis::Redis;
use lockset_remote::{Locks, RemoteLease};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use crate::held::peak_memory;
use crate::measure::{Figures, Value};
use crate::run_apart;

/// Each of these is a process of its own, so that it shows its own memory.
const RUNS: [[&str; 2]; 6] = [
    ["Redis", "10000"],
    ["Redis", "100000"],
    ["plain keys", "10000"],
    ["plain keys", "100000"],
    ["rows", "2000"],
    ["rows", "20000"],
];

pub(crate) fn run(arguments: &[String]) -> Result<Vec<Figures>> {
    let [store, count] = arguments else {
        let runs = RUNS.iter().map(|arguments| run_apart("burst", arguments));
        return Ok(runs.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect());
    };
    let runtime = Builder::new_multi_thread().build()?;
    let measure = |locks| runtime.block_on(burst(store, locks, count.parse()?));
    match store.as_str() {
        "Redis" => {
            let server = testbed::Redis::start()?;
            measure(Locks::new(Redis::new(&server.url())?))
        }
        "plain keys" => {
            let server = testbed::Redis::start()?;
            measure(Locks::new(Redis::new(&server.url())?.with_plain_keys()))
        }
        "rows" => {
            let server = testbed::Postgres::start()?;
            measure(Locks::new(Postgres::new(&format!("{}?leases=rows", server.url()))?))
        }
        _ => Err("the stores are `Redis`, `plain keys` and `rows`".into()),
    }
}

async fn burst(store: &str, locks: Locks, count: u32) -> Result<Vec<Figures>> {
    let leader = locks.mutex("leader")?.with_ttl(Duration::from_secs(3))?.lock_async().await?;
    let bytes_before = peak_memory()?;
    let began = Instant::now();
    let mut requests = JoinSet::new();
    for number in 0..count {
        let lock = locks.mutex(&format!("job-{number}"))?;
        requests.spawn(async move { lock.lock_async().await });
    }
    let mut releases = JoinSet::new();
    for lease in requests.join_all().await {
        releases.spawn(release(lease?));
    }
    releases.join_all().await.into_iter().collect::<Result<()>>()?;
    let micros = began.elapsed().as_secs_f64() * 1e6;
    release(leader).await?;
    let bytes = peak_memory()? - bytes_before;
    let cells = vec![
        ("µs a pair", Value::Amount(micros / f64::from(count))),
        ("bytes for each", Value::Amount(bytes / f64::from(count))),
    ];
    Ok(vec![Figures::new("tasks at once", format!("{count}, {store}"), cells)])
}

async fn release(lease: RemoteLease) -> Result<()> {
    Ok(lease.release_async().await?)
}
