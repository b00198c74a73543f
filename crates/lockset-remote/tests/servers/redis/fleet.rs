//! A fleet works on a Redis with default settings, which crashes, is flushed and fails over.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::Deadline;
use testbed::{Redis as Server, RedisEndpoint, eventually};

use crate::server::{full_load, locks};

const FAULTS: usize = 54;
/// The least number of grants between two faults.
const GRANTS: usize = 400;
/// Each worker has a store of its own, and one of these TTLs. The longer one outlasts the time in
/// which a server waits for reports.
const TTLS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];
const WORKERS: usize = 6;
const NAMES: [&str; 2] = ["a", "b"];

#[test]
#[ignore = "slow: cargo xtask prove"]
fn holders_never_overlap() {
    let _turn = full_load();
    let mut master = Server::start_new(&[]).unwrap();
    let endpoint = RedisEndpoint::start(master.addr()).unwrap();
    let fleet = Fleet::default();
    let mut random = fastrand::Rng::with_seed(1);
    let mut sections: Vec<Section> = thread::scope(|scope| {
        let end = End(&fleet);
        let url = endpoint.url();
        let work = |worker| {
            let url = url.clone();
            let fleet = &fleet;
            scope.spawn(move || fleet.work(&url, worker))
        };
        let workers: Vec<_> = (0..WORKERS).map(work).collect();
        for _ in 0..FAULTS {
            fleet.make_progress();
            match random.u8(..4) {
                0 => {
                    master.command(&["SAVE"]).unwrap();
                    fleet.linger();
                    master.restart().unwrap();
                }
                1 => {
                    drop(std::fs::remove_file(master.dir().join("dump.rdb")));
                    fleet.linger();
                    master.restart().unwrap();
                }
                2 => {
                    fleet.linger();
                    master.command(&["FLUSHDB"]).unwrap();
                }
                _ => {
                    let replica = Server::start_new(&[]).unwrap();
                    replica.follow(&master).unwrap();
                    // From here on, the replica lags.
                    replica.command(&["REPLICAOF", "127.0.0.1", "0"]).unwrap();
                    fleet.linger();
                    master.kill().unwrap();
                    replica.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
                    endpoint.move_to(replica.addr());
                    master = replica;
                }
            }
        }
        fleet.make_progress();
        drop(end);
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    sections.sort_by_key(|section| (section.name, section.began));
    let is_overlap =
        |pair: &&[Section]| pair[0].name == pair[1].name && pair[1].began < pair[0].ended;
    let overlaps = sections.windows(2).filter(is_overlap).count();
    println!("{} grants, {FAULTS} faults, {overlaps} overlaps", sections.len());
    assert!(sections.len() >= 20_000);
    assert_eq!(overlaps, 0);
}

/// The time for which a holder has relied on its lease.
struct Section {
    name: &'static str,
    began: Instant,
    ended: Instant,
}

/// What the workers share. No atomic guards other data, so all orderings are Relaxed.
#[derive(Default)]
struct Fleet {
    grants: AtomicUsize,
    /// Set to make the next holder keep its lease through a fault. That holder clears it.
    lingers: AtomicBool,
    has_ended: AtomicBool,
}

impl Fleet {
    fn work(&self, url: &str, worker: usize) -> Vec<Section> {
        let locks = locks(url).with_ttl(TTLS[worker % TTLS.len()]).unwrap();
        let mut random = fastrand::Rng::with_seed(worker as u64);
        let mut sections = Vec::new();
        // Relaxed: see the type.
        while !self.has_ended.load(Ordering::Relaxed) {
            let name = NAMES[random.usize(..NAMES.len())];
            let lock = locks.mutex(name).unwrap();
            let Ok(lease) = lock.lock_until(Deadline::after(TTLS[0])) else { continue };
            let began = Instant::now();
            let ends = began + lease.remaining();
            // Relaxed: see the type.
            if self.lingers.swap(false, Ordering::Relaxed) {
                // Like a job that is slow to stop, the holder uses all the time of its lease.
                eventually("that time is over", || Instant::now() >= ends);
            }
            sections.push(Section { name, began, ended: ends.min(Instant::now()) });
            // Relaxed: see the type.
            self.grants.fetch_add(1, Ordering::Relaxed);
        }
        sections
    }

    fn make_progress(&self) {
        // Relaxed: see the type.
        let grants = || self.grants.load(Ordering::Relaxed);
        let goal = grants() + GRANTS;
        eventually("the fleet gets its locks", || grants() >= goal);
    }

    /// Returns when a holder has begun to keep its lease.
    fn linger(&self) {
        // Relaxed: see the type.
        self.lingers.store(true, Ordering::Relaxed);
        // Relaxed: see the type.
        eventually("a holder keeps its lease", || !self.lingers.load(Ordering::Relaxed));
    }
}

/// Ends the workers, also if the test panics.
struct End<'a>(&'a Fleet);

impl Drop for End<'_> {
    fn drop(&mut self) {
        // Relaxed: see `Fleet`.
        self.0.has_ended.store(true, Ordering::Relaxed);
    }
}
