//! A fleet takes turns on a server with default settings, while its connections are cut.

use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{mem, thread};

use lockset_api::{Deadline, ErrorKind, Optional};
use lockset_remote::RemoteLease;
use testbed::Direction::{Replies, Requests};
use testbed::Proxy;

use super::{Server, server};
use crate::server::{behind, full_load, locks};

const WORKERS: u64 = 6;
const GRANTS: usize = 20_000;
/// How many holders have to lose their connections. Other cuts come on top.
const LOSSES: usize = 50;
const TTL: Duration = Duration::from_secs(1);

/// How long a holder may go on after the notice of its loss, as a job of `lockset run` may.
const TIME_TO_STOP: Duration = Duration::from_millis(250);

#[test]
#[ignore = "slow: cargo xtask prove"]
fn cut_connections_make_no_second_holder() {
    let _turn = full_load();
    let server = server();
    let fleet = Fleet { server, state: Mutex::default(), until: Instant::now() + TTL * 600 };
    thread::scope(|scope| {
        for worker in 0..WORKERS {
            let fleet = &fleet;
            scope.spawn(move || fleet.work(worker));
        }
    });
    let State { grants, losses, cuts, overlaps, .. } = fleet.state.into_inner().unwrap();
    println!("{grants} grants, {losses} losses, {cuts} other cuts, {overlaps} overlaps");
    assert_eq!(overlaps, 0);
    assert!(grants >= GRANTS, "the fleet is stuck");
    assert!(losses >= LOSSES, "the fleet is stuck");
}

struct Fleet {
    server: Server,
    state: Mutex<State>,
    /// A bound against hangs.
    until: Instant,
}

#[derive(Default)]
struct State {
    holders: Vec<Holder>,
    grants: usize,
    losses: usize,
    cuts: usize,
    overlaps: usize,
}

struct Holder {
    worker: u64,
    is_writer: bool,
    /// The holder relies on its lease until this instant, unless it leaves earlier.
    until: Instant,
}

impl Fleet {
    fn work(&self, worker: u64) {
        let mut random = fastrand::Rng::with_seed(worker);
        let (wire, url) = behind(&self.server);
        let book = locks(&url).rw_lock("job").unwrap().with_ttl(TTL).unwrap();
        while !self.is_over() {
            if random.u32(..200) == 0 {
                // This cut hits an attempt, a wait or a release at any of its bytes.
                let direction = if random.bool() { Requests } else { Replies };
                wire.cut_once_after(random.u64(..1000), direction);
                self.state.lock().unwrap().cuts += 1;
            }
            let is_writer = random.u32(..3) > 0;
            let deadline = Deadline::after(TTL * 5);
            let answer =
                if is_writer { book.lock_until(deadline) } else { book.read_until(deadline) };
            let lease = match answer.optional() {
                Ok(Some(lease)) => lease,
                Ok(None) => continue,
                Err(error) => {
                    let kinds = [ErrorKind::Unavailable, ErrorKind::Unknown];
                    assert!(kinds.contains(&error.kind()), "{error}");
                    continue;
                }
            };
            let until = Instant::now() + lease.remaining();
            self.state.lock().unwrap().enter(Holder { worker, is_writer, until });
            if random.u32(..300) == 0 {
                self.break_connection(&wire, &lease, &mut random);
                if random.bool() {
                    // The holder goes on for as long as `remaining` had promised.
                    mem::forget(lease);
                    continue;
                }
                #[allow(clippy::disallowed_methods, reason = "the holder's work takes this time")]
                thread::sleep(TIME_TO_STOP);
            }
            let is_this = |it: &Holder| it.worker == worker && it.until == until;
            self.state.lock().unwrap().holders.retain(|holder| !is_this(holder));
            drop(lease.release());
        }
    }

    fn break_connection(&self, wire: &Proxy, lease: &RemoteLease, random: &mut fastrand::Rng) {
        if random.bool() {
            wire.cut();
        } else {
            // This also ends the sessions of the other readers and of the waiters.
            let end = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'";
            self.server.query(end).unwrap();
        }
        let is_lost = lease.lost().wait(Deadline::after(TTL)).is_some();
        self.state.lock().unwrap().losses += usize::from(is_lost);
    }

    fn is_over(&self) -> bool {
        let state = self.state.lock().unwrap();
        state.grants >= GRANTS && state.losses >= LOSSES || Instant::now() > self.until
    }
}

impl State {
    fn enter(&mut self, new: Holder) {
        let now = Instant::now();
        // A worker that was slow may find its lease over already.
        if new.until <= now {
            return;
        }
        self.holders.retain(|holder| holder.until > now);
        let conflicts = |holder: &Holder| holder.is_writer || new.is_writer;
        self.overlaps += usize::from(self.holders.iter().any(conflicts));
        self.grants += 1;
        self.holders.push(new);
    }
}
