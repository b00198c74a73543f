//! The tables of the page "Results" and of README: each of Lockset's locks beside the libraries that
//! people use.
//!
//! The scenarios and the libraries are fixed. Each lock's rows include a scenario in which it
//! loses.

use super::table::{Figures, Layout, MS, Measure, NS, US};
use crate::entry::{Origin, Primitive};
use crate::report::Report;
use crate::scenario::{
    ALONE, AWAITED, CROWD, ELSEWHERE, Group, HANDED_OVER, HELD_OVER_IO, HUNG, MANY, MOSTLY_HELD,
    READING, REAL, Scenario, TASKS, TIMED_ELSEWHERE,
};

/// Returns the tables for which the run has figures, each with the name of its block.
pub(super) fn blocks(report: &Report) -> impl Iterator<Item = (&'static str, String)> {
    let tables = TABLES.iter().map(|layout| (layout.block, layout.fill(report)));
    let servers = [
        ("other servers, time", other_servers(report, Measure::LockAndUnlock, ALONE)),
        ("other servers, hand-over", other_servers(report, Measure::HandOver, HANDED_OVER)),
    ];
    tables.chain(servers).filter_map(|(name, table)| Some((name, table?)))
}

const TABLES: &[Layout] = &[
    MUTEX_TIMES,
    README,
    MUTEX_WAITS,
    FAIR_MUTEX,
    RWLOCK,
    CONDVAR,
    SEMAPHORE_OF_TASKS,
    SEMAPHORE_OF_THREADS,
    SEMAPHORE_WAITS,
    ASYNC_MUTEX,
    FILE_TIMES,
    FILE_WAITS,
    FILE_HAND_OVERS,
    LOCAL_REDIS,
    DROPPED_LEASE,
    REDIS_TIMES,
    REDIS_HAND_OVER,
    REDIS_WAITS,
    QUORUM,
];

/// Returns the scenario in which each thread holds the lock for `section` nanoseconds, and then
/// works as long without it.
const fn threads(threads: u32, section: u32) -> Scenario {
    Scenario { threads, section, think: section, ..CROWD }
}

const fn processes(count: u32, section: u32) -> Scenario {
    Scenario { group: Group::ContendedProcesses, ..threads(count, section) }
}

const fn readers(count: u32, writers: u32) -> Scenario {
    Scenario { group: Group::Mixed, writers, ..threads(count, 50) }
}

const BUSY: Scenario = Scenario { busy: 2, ..threads(8, 1_000) };

/// 100 tasks on a runtime with four threads.
const SPAWNED: Scenario = Scenario { workers: 4, section: 1_000, think: 1_000, ..TASKS };

const MUTEX_TIMES: Layout = Layout {
    block: "mutex, time",
    measure: Measure::LockAndUnlock,
    unit: NS,
    kind: Primitive::Mutex,
    columns: &[
        ("Lockset", "Mutex"),
        ("std", "std"),
        ("parking_lot 0.13", "parking_lot"),
        ("parking_lot 0.12", "parking_lot 0.12"),
    ],
    scenarios: &[
        ALONE,
        threads(2, 50),
        threads(8, 50),
        threads(32, 50),
        threads(8, 1_000),
        threads(8, 20_000),
        REAL,
        BUSY,
    ],
};

/// The rows that README repeats. They include the worst case.
const README: Layout = Layout {
    block: "README",
    scenarios: &[ALONE, threads(8, 50), threads(8, 1_000), REAL, BUSY],
    ..MUTEX_TIMES
};

const MUTEX_WAITS: Layout = Layout {
    block: "mutex, longest wait",
    measure: Measure::LongestWait,
    unit: MS,
    scenarios: &[
        HELD_OVER_IO,
        MOSTLY_HELD,
        threads(8, 50),
        threads(4, 1_000),
        threads(8, 1_000),
        threads(32, 1_000),
    ],
    ..MUTEX_TIMES
};

const FAIR_MUTEX: Layout = Layout {
    block: "fair mutex",
    columns: &[
        ("Lockset's `FairMutex`", "FairMutex"),
        ("parking_lot's `FairMutex`", "parking_lot, fair"),
    ],
    scenarios: &[threads(8, 50), threads(8, 20_000)],
    ..MUTEX_TIMES
};

const RWLOCK: Layout = Layout {
    block: "rwlock",
    kind: Primitive::RwLock,
    columns: &[
        ("Lockset", "RwLock"),
        ("std", "std"),
        ("parking_lot 0.13", "parking_lot"),
        ("crossbeam", "crossbeam ShardedLock"),
    ],
    scenarios: &[READING, readers(8, 0), readers(8, 10), readers(8, 50)],
    ..MUTEX_TIMES
};

const CONDVAR: Layout = Layout {
    block: "condvar",
    kind: Primitive::Condvar,
    columns: &[("Lockset", "Condvar"), ("std", "std"), ("parking_lot 0.13", "parking_lot")],
    scenarios: &[ALONE, threads(8, 50), threads(8, 1_000), threads(8, 20_000)],
    ..MUTEX_TIMES
};

const SEMAPHORE_OF_TASKS: Layout = Layout {
    block: "semaphore, tasks",
    kind: Primitive::Semaphore,
    columns: &[
        ("Lockset", "Semaphore"),
        ("Lockset, unfair", "UnfairSemaphore"),
        ("tokio", "tokio"),
        ("async-lock", "async-lock"),
    ],
    scenarios: &[AWAITED, TASKS, Scenario { permits: 50, ..TASKS }, SPAWNED],
    ..MUTEX_TIMES
};

const SEMAPHORE_OF_THREADS: Layout = Layout {
    block: "semaphore, threads",
    scenarios: &[threads(8, 50), threads(8, 1_000), threads(8, 20_000)],
    ..SEMAPHORE_OF_TASKS
};

const SEMAPHORE_WAITS: Layout = Layout {
    block: "semaphore, longest wait",
    measure: Measure::LongestWait,
    unit: MS,
    scenarios: &[TASKS, threads(8, 50)],
    ..SEMAPHORE_OF_TASKS
};

const ASYNC_MUTEX: Layout = Layout {
    block: "async mutex",
    kind: Primitive::AsyncMutex,
    columns: &[("Lockset", "AsyncMutex"), ("tokio", "tokio"), ("async-lock", "async-lock")],
    scenarios: &[ALONE, TASKS, SPAWNED],
    ..MUTEX_TIMES
};

const FILE_TIMES: Layout = Layout {
    block: "file, time",
    measure: Measure::LockAndUnlock,
    unit: US,
    kind: Primitive::File,
    columns: &[("Lockset", "FileLock"), ("std", "std"), ("fs4", "fs4"), ("fd-lock", "fd-lock")],
    scenarios: &[ALONE, processes(2, 1_000), processes(4, 20_000), threads(8, 1_000)],
};

const FILE_WAITS: Layout = Layout {
    block: "file, longest wait",
    measure: Measure::LongestWait,
    unit: MS,
    scenarios: &[processes(2, 1_000), HELD_OVER_IO],
    ..FILE_TIMES
};

const FILE_HAND_OVERS: Layout = Layout {
    block: "file, hand-over",
    measure: Measure::HandOver,
    columns: &[("Lockset", "FileLock"), ("std", "std"), ("std, tried every 1 ms", "std, polled")],
    scenarios: &[ELSEWHERE, TIMED_ELSEWHERE],
    ..FILE_TIMES
};

const LOCAL_REDIS: Layout = Layout {
    block: "local redis",
    measure: Measure::LockAndUnlock,
    unit: US,
    kind: Primitive::Lease,
    columns: &[("Lockset", "redis"), ("rslock", "rslock, redis")],
    scenarios: &[ALONE, MANY],
};

const DROPPED_LEASE: Layout = Layout {
    block: "dropped lease",
    columns: &[
        ("Lockset, dropped", "dropped, redis, 0.2 ms away"),
        ("Lockset, `release`", "released, redis, 0.2 ms away"),
        ("rslock, awaited", "rslock, redis, 0.2 ms away"),
        ("rslock, spawned", "rslock with a spawned unlock, redis, 0.2 ms away"),
    ],
    scenarios: &[ALONE],
    ..LOCAL_REDIS
};

const REDIS_TIMES: Layout = Layout {
    block: "redis, time",
    unit: MS,
    columns: &[
        ("Lockset", "redis, 2 ms round trip"),
        ("rslock", "rslock, redis, 2 ms round trip"),
        ("redis-py", "redis-py (python), redis, 2 ms round trip"),
        ("python-redis-lock", "python-redis-lock (python), redis, 2 ms round trip"),
    ],
    scenarios: &[ALONE, CROWD],
    ..LOCAL_REDIS
};

const REDIS_HAND_OVER: Layout = Layout {
    block: "redis, hand-over",
    measure: Measure::HandOver,
    scenarios: &[HANDED_OVER],
    ..REDIS_TIMES
};

const REDIS_WAITS: Layout = Layout {
    block: "redis, longest wait",
    measure: Measure::LongestWait,
    scenarios: &[CROWD],
    ..REDIS_TIMES
};

const QUORUM: Layout = Layout {
    block: "quorum",
    columns: &[
        ("Lockset", "redlock, 2 ms round trip"),
        ("rslock", "rslock, redlock, 2 ms round trip"),
        ("pottery for Python", "pottery (python), redlock, 2 ms round trip"),
        ("redlock for Node.js", "redlock 5 (node), redlock, 2 ms round trip"),
    ],
    scenarios: &[ALONE, CROWD, HUNG],
    ..REDIS_TIMES
};

/// The label of each row, and the server's name in the run. SQLite has no server.
const OTHER_SERVERS: [(&str, Option<&str>); 5] = [
    ("SQLite, against a write transaction", None),
    ("etcd, against its lock service", Some("etcd, 2 ms round trip")),
    ("ZooKeeper, against the lock of zookeeper-client", Some("zookeeper, 2 ms round trip")),
    ("PostgreSQL, against `pg_advisory_lock`", Some("postgres, 2 ms round trip")),
    ("MariaDB, against `GET_LOCK`", Some("mariadb, 2 ms round trip")),
];

/// Has a row for each of [`OTHER_SERVERS`], with Lockset's lease and the lock that is usual there.
fn other_servers(report: &Report, measure: Measure, scenario: Scenario) -> Option<String> {
    let mut table = Figures::new(measure, MS, &["Lockset", "The usual lock"]);
    for (label, server) in OTHER_SERVERS {
        let row_of = |origin| {
            let mut locks = report.of(Primitive::Lease);
            locks.find(|it| it.origin == origin && it.server.as_deref() == server)?.row(&scenario)
        };
        table.push(label.to_owned(), &[Some(row_of(Origin::Ours)?), row_of(Origin::Rival)]);
    }
    Some(table.markdown())
}
