//! Tests the command `lockset` with every kind of lock, and checks in a browser the HTML page that
//! `lockset tour` writes.

#[path = "../all/common.rs"]
mod common;
mod logins;
mod page;
mod timeouts;

use std::env;
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;

use common::{figure, lockset, part};
use lockset::Semaphore;
use testbed::{Etcd, MariaDb, Postgres, Redis, ZooKeeper};

/// The scripts share the processors, and the tour has them alone. Its leases last half a second, and
/// would not be served in time beside the scripts' many processes.
static PROCESSORS: Semaphore = Semaphore::new(MOST_SCRIPTS);

/// How many scripts run at once. Each starts many processes. Beside more scripts, a server may need
/// over two seconds for a login, and the command then reports that it cannot be reached.
const MOST_SCRIPTS: usize = 3;

/// The scripts whose cases run with each kind of lock.
const SCRIPTS: &[&str] =
    &["cases.py", "daemons.py", "holders.py", "jobs.py", "recipes.py", "slots.py", "waits.py"];

/// Defines the tests of `lockset run` and the related subcommands for each kind of lock. `$start`
/// returns the servers and their URL.
macro_rules! kinds {
    ($($(#[$slow:meta])? $kind:ident: $start:expr;)+) => { $(
        mod $kind {
            use super::*;

            #[test]
            $(#[$slow])?
            fn cases_hold() {
                let (_servers, url) = $start;
                for name in SCRIPTS {
                    script(name, &url, &[]);
                }
            }

            #[test]
            #[ignore = "slow: cargo xtask prove"]
            fn count_is_exact_despite_kills() {
                let (_servers, url) = $start;
                script("cases.py", &url, &["--count", &env::var("LOCKSET_RUNS").unwrap_or("100".into())]);
            }
        }
    )+ };
}

kinds! {
    file: ((), String::from("file"));
    sqlite: ((), String::from("sqlite"));
    redis: with_url(Redis::start().unwrap(), Redis::url);
    #[ignore = "slow: cargo xtask prove"]
    redlock: with_url([(); 3].map(|()| Redis::start().unwrap()), quorum);
    #[ignore = "slow: cargo xtask prove"]
    etcd: with_url(Etcd::start().unwrap(), Etcd::url);
    #[ignore = "slow: cargo xtask prove"]
    zookeeper: with_url(ZooKeeper::start().unwrap(), ZooKeeper::url);
    #[ignore = "slow: cargo xtask prove"]
    postgres: with_url(Postgres::start().unwrap(), Postgres::url);
    #[ignore = "slow: cargo xtask prove"]
    mariadb: with_url(MariaDb::start().unwrap(), MariaDb::url);
}

#[test]
fn short_wait_reaches_a_slow_postgres() {
    script("waits.py", &Postgres::start().unwrap().url(), &["short_wait_reaches"]);
}

/// The command changes the password, and ends its wrapper's connection.
#[test]
fn lease_that_is_lost_to_a_refused_login_names_it() {
    let _shared = PROCESSORS.acquire(1).unwrap();
    let redis = Redis::start().unwrap();
    redis.add_user("app", "hunter2", &["~*", "&*", "+@all"]).unwrap();
    let lock = format!("redis://app:hunter2@{}#job", redis.addr());
    let ask = format!("redis-cli -p {}", redis.addr().port());
    let job = format!("{ask} ACL SETUSER app resetpass; {ask} CLIENT KILL USER app; sleep 60");
    let done = lockset(&["run", "--ttl", "9", &lock, "sh", "-c", &job]);
    assert_eq!(done.status.code(), Some(79), "{done:?}");
    let said = String::from_utf8(done.stderr).unwrap();
    assert!(said.contains("refused to renew the lease"), "{said}");
    assert!(said.contains("password"), "{said}");
    assert!(!said.contains("hunter2"), "{said}");
}

/// The server goes back to a snapshot from before the runs of two jobs, which share their lock.
#[test]
fn once_fails_for_a_slot_that_redis_may_have_lost() {
    let _shared = PROCESSORS.acquire(1).unwrap();
    let mut redis = Redis::start().unwrap();
    redis.command(&["SAVE"]).unwrap();
    let lock = format!("{}#job", redis.url());
    let eager = format!("{}?hold_back=off#job", redis.url());
    let once = |job: &str, lock: &str| {
        lockset(&["once", "--every=52w", "-w60", "--ttl=5", "--job", job, lock, "echo", "ran"])
    };
    for job in ["a", "b"] {
        assert_eq!(once(job, &lock).stdout, b"ran\n");
    }
    redis.restart().unwrap();
    let tried = lockset(&["run", "-n", "--ttl=1h", &lock, "true"]);
    assert_eq!(tried.status.code(), Some(69), "{tried:?}");
    assert!(String::from_utf8(tried.stderr).unwrap().contains("write -w"));
    for job in ["a", "b"] {
        let done = once(job, &lock);
        assert_eq!(done.status.code(), Some(78), "{done:?}");
        assert_eq!(done.stdout, b"");
        assert!(String::from_utf8(done.stderr).unwrap().contains("hold_back=off"));
        let status = String::from_utf8(lockset(&["status", &lock]).stdout).unwrap();
        assert!(!status.contains("could not start"), "{status}");

        assert_eq!(once(job, &eager).stdout, b"ran\n");
        let done = once(job, &lock);
        assert_eq!(done.status.code(), Some(0), "{done:?}");
        assert_eq!(done.stdout, b"");
    }
}

#[test]
fn nights_around_a_change_of_clocks_run_once_or_are_reported() {
    let redis = Redis::start().unwrap();
    script("nights.py", &redis.url(), &["2027-03-26", "5"]);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_thousand_nights_run_once_or_are_reported() {
    let redis = Redis::start().unwrap();
    script("nights.py", &redis.url(), &["2027-03-01", "250"]);
}

/// One process holds each lock, and its command shows the status of that lock.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn locks_and_leases_work_under_valgrind() {
    // Beside the scripts, the command would be too slow under valgrind to connect in time.
    let _alone = PROCESSORS.acquire(MOST_SCRIPTS).unwrap();
    let redis = Redis::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().display();
    let memcheck = ["valgrind", "--quiet", "--error-exitcode=99", env!("CARGO_BIN_EXE_lockset")];
    let file = format!("{dir}/job.lock");
    for lock in [file, format!("sqlite:{dir}/locks.db#job"), format!("{}#job", redis.url())] {
        let mut run = Command::new(memcheck[0]);
        run.args(&memcheck[1..]).args(["run", &lock, "--"]).args(memcheck).args(["status", &lock]);
        let done = run.output().expect("valgrind is in PATH");
        assert!(done.status.success(), "{lock}: {done:?}");
    }
}

fn with_url<S>(servers: S, url: fn(&S) -> String) -> (S, String) {
    let url = url(&servers);
    (servers, url)
}

fn quorum(servers: &[Redis; 3]) -> String {
    let url = format!("redlock:{}", servers.each_ref().map(Redis::url).join(","));
    // One client runs first, so that the servers have formed a quorum before many clients connect
    // at once.
    assert!(lockset(&["run", &format!("{url}#first"), "true"]).status.success());
    url
}

/// Runs a script of this folder. `bench.py` documents the arguments.
fn script(name: &str, server: &str, more: &[&str]) {
    let _shared = PROCESSORS.acquire(1).unwrap();
    let mut python = Command::new("python3");
    // With this variable, Python would skip the assertions.
    python.env_remove("PYTHONOPTIMIZE");
    python
        .args(["-B", &format!("tests/servers/{name}"), env!("CARGO_BIN_EXE_lockset"), server])
        .args(more);
    let done = python.output().expect("python3 is in PATH");
    for line in String::from_utf8_lossy(&done.stdout).lines() {
        if line.contains(" ... ignored, ") {
            // The harness hides what a passed test prints, unless the test writes it itself.
            io::stdout().write_all(format!("{line}\n").as_bytes()).unwrap();
        } else {
            println!("{line}");
        }
    }
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

#[test]
fn status_names_each_failing_server_of_a_quorum() {
    let _shared = PROCESSORS.acquire(1).unwrap();
    let mut servers = [(); 3].map(|()| Redis::start().unwrap());
    let lock = quorum(&servers) + "#job";
    let warnings = |lock: &str| {
        let done = lockset(&["status", "--json", lock]);
        assert!(done.status.success(), "{done:?}");
        serde_json::from_slice::<serde_json::Value>(&done.stdout).unwrap();
        String::from_utf8(done.stderr).unwrap()
    };
    assert_eq!(warnings(&lock), "");
    let first = servers[0].url();
    let is_named = |lock: &str, cause: &str| {
        let said = warnings(lock);
        assert_eq!(said.lines().count(), 1, "{said}");
        assert!(said.contains(&first), "{said}");
        assert!(said.contains(cause), "{said}");
        assert!(!said.contains("hunter2"), "{said}");
    };
    is_named(&lock.replacen("://", "://app:hunter2@", 1), "refused");
    servers[0].pause().unwrap();
    is_named(&lock, "vote");
    servers[0].kill().unwrap();
    is_named(&lock, "cannot be reached");
    servers[0].restart().unwrap();
    is_named(&lock, "restart");
}

#[test]
fn files_work_as_with_flock() {
    script("files.py", "file", &[]);
}

#[test]
fn recipe_with_a_fence_works() {
    let redis = Redis::start().unwrap();
    let postgres = Postgres::start().unwrap();
    script("recipes.py", &redis.url(), &["--database", &postgres.url()]);
}

#[test]
fn recipe_with_a_standby_works() {
    let etcd = Etcd::start().unwrap();
    script("recipes.py", &etcd.url(), &["standby"]);
}

fn tour(out: &Path, args: &[&str]) -> serde_json::Value {
    let _alone = PROCESSORS.acquire(MOST_SCRIPTS).unwrap();
    common::tour(out, args)
}

#[test]
fn jobs_run_once() {
    let (redis, out) = (Redis::start().unwrap(), tempfile::tempdir().unwrap());
    let report = tour(out.path(), &["remote", "--url", &redis.url()]);
    let without = part(&report, "remote", "without");
    assert!(figure(without, "jobs_run_twice") > 0, "{without:#}");
    let with = part(&report, "remote", "with");
    assert_eq!(figure(with, "jobs_run_twice"), 0, "{with:#}");
    assert_eq!(figure(with, "jobs_never_run"), 0, "{with:#}");
}

#[test]
fn stale_write_is_refused() {
    let (redis, out) = (Redis::start().unwrap(), tempfile::tempdir().unwrap());
    let url = format!("{}#ledger/lease", redis.url());
    let report = tour(out.path(), &["lease", "--url", &url]);
    let without = part(&report, "lease", "without");
    assert_eq!(figure(without, "stale_writes_accepted"), 1, "{without:#}");
    let with = part(&report, "lease", "with");
    assert_eq!(figure(with, "stale_writes_refused"), 1, "{with:#}");
    assert_eq!(figure(with, "cents_out_of_balance"), 0, "{with:#}");
}
