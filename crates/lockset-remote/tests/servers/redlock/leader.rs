//! A leader keeps its lease while all masters are restarted in turn, and other processes contend.

use std::io::stdin;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use lockset_api::{Deadline, Optional};
use testbed::{Redis as Server, eventually};

use super::minority::with_both_keys;
use crate::server::{job, locks, release};

const TTL: Duration = Duration::from_secs(4);

/// The environment variable with the task of a [`contender_entry_point`]: `MILLISECONDS URL`.
const ORDER: &str = "LOCKSET_CONTENDER";

/// Each master goes down as soon as the previous one is back, and so while that one is rejoining.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn leader_outlives_three_rolling_restarts() {
    with_both_keys(|keys| {
        let mut masters = [(); 5].map(|()| Server::start_durable().unwrap());
        let url = masters.each_ref().map(|master| master.url() + keys).join(",");
        let lease = job(&url, TTL).lock().unwrap();
        let contenders = [0, 100, 600_000, 600_000].map(|millis| {
            Command::new(env::current_exe().unwrap())
                .args([
                    "--exact",
                    "redlock::leader::contender_entry_point",
                    "--ignored",
                    "--nocapture",
                ])
                .env(ORDER, format!("{millis} {url}"))
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .spawn()
                .unwrap()
        });
        let observer = locks(&url);
        for turn in 0..15 {
            masters[turn % 5].kill().unwrap();
            assert_eq!(lease.lost().wait(Deadline::after(TTL * 5 / 4)), None, "restart {turn}");
            eventually("the status has the leader's fence", || {
                observer.inspect("job").unwrap().fence == Some(lease.fence())
            });
            masters[turn % 5].restart().unwrap();
        }
        for mut contender in contenders {
            assert!(contender.wait().unwrap().success());
        }
        release(lease);
    });
}

/// The child process. It asks for the lock again and again, and ends when its input is closed.
#[test]
#[ignore = "the entry point of a child process"]
fn contender_entry_point() {
    let Ok(order) = env::var(ORDER) else { return };
    let (millis, url) = order.split_once(' ').unwrap();
    let patience = Duration::from_millis(millis.parse().unwrap());
    let lock = job(url, TTL);
    let asking = thread::spawn(move || {
        while !matches!(lock.lock_until(Deadline::after(patience)).optional(), Ok(Some(_))) {
            #[expect(clippy::disallowed_methods, reason = "leaves the processors to other tests")]
            thread::sleep(Duration::from_millis(10));
        }
    });
    stdin().lines().for_each(drop);
    assert!(!asking.is_finished(), "a contender was granted the lock");
}
