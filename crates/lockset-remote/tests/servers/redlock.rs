//! Tests a lock that is kept on a quorum of real Redis servers. The servers are called *masters*.
//! The tests check what the masters grant and refuse, what requests leave behind, and what happens
//! when many clients contend.
//!
//! A client holds the lock when a majority of the masters has granted it. The grant of a single
//! master is a *vote*. Each holder of the lock gets a *fence*, a number that rises from holder to
//! holder.

mod faults;
mod health;
mod leader;
mod list;
mod logins;
pub(crate) mod minority;
mod plain;
mod renewals;

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use std::{hint, thread};

use lockset_api::{Deadline, Error, ErrorKind, Fence, Lost, Optional};
use lockset_remote::backend::Attempt;
use lockset_remote::{
    LeaseStore, Locks, RemoteLease, RemoteLock, Renewal, SlotState, redis::Redis, redlock::Redlock,
};
use testbed::{Proxy, Redis as Server, eventually};

use crate::common::store::request;
use crate::server::{
    HOUR, LONG, hand_over, locks, refused, release, runtime, until_some, until_waiting,
};

#[test]
fn failed_attempts_leave_no_votes() {
    let masters = Masters::five();
    let lock = masters.lock();
    release(lock.lock().unwrap());
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
    // Another request takes the votes of a majority.
    let request = request(LONG);
    let runtime = runtime();
    let taken: Vec<_> = (0..3)
        .map(|node| {
            let store = Redis::new(&masters.server(node).url()).unwrap();
            let vote = runtime.block_on(store.attempt(&request, Duration::ZERO)).unwrap();
            assert!(matches!(vote, Attempt::Granted(_)), "{vote:?}");
            store
        })
        .collect();

    assert!(lock.try_lock().optional().unwrap().is_none());
    masters.nothing_is_left_on(&[3, 4]);
    let brief = Deadline::after(Duration::from_millis(200));
    assert!(lock.lock_until(brief).optional().unwrap().is_none());
    masters.nothing_is_left_on(&[3, 4]);
    let waiting = lock.request(Deadline::NEVER);
    eventually("the waiter is queued", || masters.entries(0) == 2);
    drop(waiting);
    for node in 0..3 {
        eventually("the waiter has left the queue", || masters.entries(node) == 1);
    }
    masters.nothing_is_left_on(&[3, 4]);
    for store in &taken {
        runtime.block_on(store.release(&request)).unwrap();
    }
    release(lock.lock().unwrap());
}

/// Guards against a bug of redsync, a library for Go. When an attempt is cancelled, redsync
/// releases the votes with the attempt's context. That context is cancelled, too. So redsync never
/// sends the releases, and the votes stay for their TTL.
#[test]
fn cancelled_attempts_leave_no_votes() {
    // With these delays, an attempt can be cancelled when some masters have voted and others have
    // not.
    let masters = Masters::with_delays([0, 0, 2, 4, 8].map(Duration::from_millis));
    let lock = masters.lock_for(TTL * 6);
    for i in 0..60 {
        let mut attempt = pin!(lock.lock_async());
        let _ = attempt.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let began = Instant::now();
        while began.elapsed() < i * Duration::from_micros(100) {
            hint::spin_loop();
        }
    }
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
}

/// Only two masters are near, so a majority needs a vote that arrives late. The lease's TTL starts
/// when the oldest of its votes was given, not when the votes arrived.
#[test]
fn handed_over_lease_counts_from_oldest_vote() {
    let (near, far) = (Duration::ZERO, Duration::from_millis(200));
    let masters = Masters::with_delays([near, near, far, far, far]);
    let direct = masters.behind([near; 5]);
    let held = direct.lock().lock().unwrap();
    let ttl = Duration::from_secs(20);
    let lock = masters.lock_for(ttl).with_renewal(Renewal::Never);
    let waiting = lock.request(Deadline::NEVER);
    for node in 0..5 {
        eventually("the waiter is queued", || masters.entries(node) == 2);
    }
    // A lease that counted from the start of this wait would have clearly less time left.
    let long = Duration::from_secs(5);
    assert_eq!(held.lost().wait(Deadline::after(long)), None);
    let released = Instant::now();
    let lease = hand_over(held, waiting);
    let drift = ttl / 100 + Duration::from_millis(2);
    let left = lease.remaining();
    assert!(left <= ttl - far - drift, "{left:?} left of {ttl:?}, after {far:?} in transit");
    let at_release = left + released.elapsed();
    assert!(at_release > ttl - long, "only {at_release:?}, as if the TTL began with the wait");
}

#[test]
fn inspect_and_tickets_work() {
    let masters = Masters::five();
    let (one, other) = (masters.locks(), masters.locks());
    let lease = one.mutex("job").unwrap().with_note("nightly").lock().unwrap();
    let waiting = other.mutex("job").unwrap().request(Deadline::NEVER);
    until_waiting(&one, "job", 1);
    let status = one.inspect("job").unwrap();
    assert_eq!(status.fence, Some(lease.fence()));
    assert_eq!(status.holders.len(), 1, "{status:?}");
    assert_eq!(status.holders[0].note.as_deref(), Some("nightly"));
    drop(waiting);
    let fence = lease.fence();
    let resumed = other.resume(lease.into_ticket()).unwrap();
    assert_eq!(resumed.fence(), fence);
    release(resumed);
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
}

/// A *slot* is the number of one run of a scheduled job. Two masters are cut off while the first
/// caller records the slot. The second caller reaches these two masters, but must not see the slot
/// as new.
#[test]
fn slot_is_new_only_once() {
    let masters = Masters::five();
    let record = |missed: [usize; 2]| {
        let way = masters.behind([Duration::ZERO; 5]);
        missed.into_iter().for_each(|node| way.wires[node].sever());
        way.locks().record_slot("job", 7).ok()
    };
    assert_eq!(record([3, 4]), Some(SlotState::New));
    assert_ne!(record([0, 1]), Some(SlotState::New));
    assert_eq!(masters.locks().record_slot("job", 7).unwrap(), SlotState::Old);
}

#[test]
fn several_names_are_granted_together() {
    let masters = Masters::five();
    let locks = masters.locks();
    let both = locks.mutex_of_all(&["job", "other"]).unwrap();
    let lease = both.lock().unwrap();
    assert!(locks.mutex("other").unwrap().try_lock().optional().unwrap().is_none());
    let fence = lease.fence();
    release(lease);
    let next = locks.mutex("other").unwrap().lock().unwrap();
    assert!(next.fence() > fence);
}

#[test]
fn waiter_passes_request_for_several_names() {
    crate::redis::queue::ordered_locks_get_through(&Masters::five().locks());
}

/// The servers see the calls in different orders.
#[test]
fn one_of_simultaneous_calls_gets_slot() {
    let servers = Masters::five();
    release(servers.lock().lock().unwrap());
    let orders = [[0, 0, 0, 20, 20], [20, 20, 20, 0, 0]];
    let ways = orders.map(|delays| servers.behind(delays.map(Duration::from_millis)));
    let callers = ways.each_ref().map(Masters::locks);
    for slot in 0..3 {
        let states = thread::scope(|scope| {
            let record = |locks| scope.spawn(move || Locks::record_slot(locks, "job", slot));
            callers.each_ref().map(record).map(|call| call.join().unwrap().unwrap())
        });
        assert_ne!(states[0], states[1]);
    }
}

/// Each release reaches the slow server before that server's vote reaches the client.
#[test]
fn slow_server_keeps_nothing_of_released_votes() {
    let masters = Masters::five();
    let lock = masters.lock();
    eventually("the last server has voted", || {
        release(lock.lock().unwrap());
        masters.counter(4) > 0
    });
    let notes = || masters.ask(4, &["KEYS", "*:void:*"]).lines().count();
    let before = notes();
    masters.wires[4].delay(Duration::from_millis(30));
    let fences = (0..10).map(|_| lock.lock().unwrap().fence());
    let last = fences.max().unwrap();
    // The slow server need not vote for each bid, so only a later vote shows how far it has got.
    eventually("the slow server has caught up", || {
        release(lock.lock().unwrap());
        masters.counter(4) >= last.value()
    });
    masters.nothing_is_left_on(&[4]);
    // On a busy machine, a call is repeated now and then.
    assert!(notes() < before + 10, "{} lines", notes());
}

/// A client whose clock is behind takes a lock that the servers have forgotten.
#[test]
fn forgotten_lock_keeps_its_fence_rising() {
    let masters = Masters::five();
    release(masters.lock().lock().unwrap());
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
    let ahead = "4900000000000000";
    (0..5).for_each(|node| drop(masters.ask(node, &["HSET", "lockset:{job}", "fence", ahead])));
    let lease = masters.lock().lock().unwrap();
    let fence = lease.fence();
    release(lease);
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
    (0..5).for_each(|node| drop(masters.ask(node, &["DEL", "lockset:{job}"])));
    assert!(masters.lock().lock().unwrap().fence() > fence);
}

#[test]
fn error_names_the_servers_that_failed() {
    let mut servers = [(); 3].map(|()| testbed::Redis::start().unwrap());
    let locks = crate::server::locks(&servers.each_ref().map(testbed::Redis::url).join(","));
    servers[1..].iter_mut().for_each(|server| server.kill().unwrap());
    let tried = locks.mutex("job").unwrap().try_lock().optional().unwrap_err();
    for error in [tried, locks.inspect("job").unwrap_err()].map(|error| error.to_string()) {
        let (_, causes) = error.split_once("servers failed").expect(&error);
        let named = servers.each_ref().map(|server| causes.contains(&server.addr().to_string()));
        assert_eq!(named, [false, true, true], "{error}");
    }
}

#[test]
fn impossible_quorums_are_refused() {
    let store = |port: usize| -> Arc<dyn LeaseStore> {
        Arc::new(Redis::new(&format!("redis://127.0.0.1:{port}")).unwrap())
    };
    for (ports, part) in [
        (&[][..], "survives no failure"),
        (&[1, 2], "survives no failure"),
        (&[1, 2, 3, 4], "no more failures than one of 3"),
        (&[1, 2, 1], "twice"),
    ] {
        let stores = ports.iter().map(|&port| store(port)).collect();
        refused(Redlock::new(stores), ErrorKind::Config, part);
    }
    let locks = Locks::new(Redlock::new((1..=3).map(store).collect()).unwrap());
    refused(locks.rw_lock("job"), ErrorKind::Unsupported, "");
    refused(locks.semaphore("job", 2), ErrorKind::Unsupported, "");
    refused(locks.mutex("}job"), ErrorKind::InvalidName, "");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn eight_contenders_never_livelock() {
    let masters = Masters::with_delays([Duration::from_millis(2); 5]);
    let history = History::default();
    for _ in 0..20 {
        contend(&masters, HOUR, 8, 5, &history);
    }
    assert_eq!(history.len(), 20 * 8 * 5);
    masters.nothing_is_left_on(&[0, 1, 2, 3, 4]);
}

/// The contenders' messages reach each master in a different order, which splits the votes. Even
/// so, all contenders get the lock. Votes last for an hour here, so none of them expires.
#[test]
fn split_votes_block_no_contender() {
    let orders = [[1, 4, 2, 5, 3], [5, 1, 4, 2, 3], [2, 3, 5, 1, 4], [4, 2, 1, 3, 5]];
    let servers = Masters::five();
    let ways = orders.map(|delays| servers.behind(delays.map(Duration::from_millis)));
    let history = History::default();
    thread::scope(|scope| {
        for masters in &ways {
            scope.spawn(|| contend(masters, HOUR, 2, 15, &history));
        }
    });
    assert_eq!(history.len(), 120);
    servers.nothing_is_left_on(&[0, 1, 2, 3, 4]);
}

/// The usual TTL, for tests that do not wait for an expiry. No such test runs for a whole TTL, even
/// on a busy machine.
const TTL: Duration = Duration::from_secs(60);

/// Returns the result of a request. A master has only a fifth of the TTL to answer, which may be
/// too little on a busy machine. So this function repeats a request that has timed out. Any other
/// error fails the test.
fn answered<T>(request: impl Fn() -> Result<T, Error>) -> T {
    let is_late = |error: &Error| error.to_string().contains("deadline has elapsed");
    until_some("most masters answer in time", || match request() {
        Err(error) if is_late(&error) => None,
        answer => Some(answer.unwrap()),
    })
}

/// Five servers, each behind a proxy.
pub(crate) struct Masters {
    servers: Arc<[Mutex<Server>]>,
    wires: Vec<Proxy>,
}

impl Masters {
    fn five() -> Self {
        Self::with_delays([Duration::ZERO; 5])
    }

    /// Five masters with these one-way delays.
    pub(crate) fn with_delays(delays: [Duration; 5]) -> Self {
        let start = || Server::start().unwrap_or_else(|error| panic!("{error}"));
        let servers = delays.iter().map(|_| Mutex::new(start())).collect();
        Self { servers, wires: Vec::new() }.behind(delays)
    }

    /// The same servers, behind new proxies with these delays.
    pub(crate) fn behind(&self, delays: [Duration; 5]) -> Self {
        let wire = |(node, delay)| Proxy::with_delay(self.server(node).addr(), delay).unwrap();
        let wires = delays.into_iter().enumerate().map(wire).collect();
        Self { wires, servers: Arc::clone(&self.servers) }
    }

    /// The URLs of the proxies.
    pub(crate) fn url(&self) -> String {
        let urls: Vec<_> = self.wires.iter().map(|w| format!("redis://{}", w.addr())).collect();
        urls.join(",")
    }

    /// The quorum's locks, with connections of their own, as in another process.
    fn locks(&self) -> Locks {
        locks(&self.url())
    }

    pub(crate) fn lock(&self) -> RemoteLock {
        self.lock_for(TTL)
    }

    fn lock_for(&self, ttl: Duration) -> RemoteLock {
        self.locks().mutex("job").and_then(|lock| lock.with_ttl(ttl)).unwrap()
    }

    /// Returns the server itself, so that a test can cause faults.
    pub(crate) fn server(&self, node: usize) -> MutexGuard<'_, Server> {
        self.servers[node].lock().unwrap()
    }

    fn ask(&self, node: usize, words: &[&str]) -> String {
        self.server(node).command(words).unwrap()
    }

    /// Whether server `node` has joined the quorum.
    fn is_member(&self, node: usize) -> bool {
        self.ask(node, &["HEXISTS", "lockset:member", "base"]) == ":1\r\n"
    }

    /// How many holders and waiters server `node` has for the lock.
    pub(crate) fn entries(&self, node: usize) -> usize {
        let holders = self.ask(node, &["HKEYS", "lockset:{job}"]);
        // Each holder is a field named by its id, which has 32 characters. The other field is
        // `fence`.
        let holders = holders.lines().filter(|line| line.len() == 32).count();
        let waiters = self.ask(node, &["HLEN", "lockset:{job}:waiters"]);
        holders + waiters.trim().trim_start_matches(':').parse::<usize>().unwrap()
    }

    /// Waits until these servers have no holder and no waiter.
    pub(crate) fn nothing_is_left_on(&self, nodes: &[usize]) {
        for &node in nodes {
            eventually("nothing is left", || self.entries(node) == 0);
        }
    }

    /// The latest fence that server `node` has recorded for the lock, or 0.
    fn counter(&self, node: usize) -> u64 {
        let answer = self.ask(node, &["HGET", "lockset:{job}", "fence"]);
        answer.lines().nth(1).and_then(|line| line.parse().ok()).unwrap_or(0)
    }
}

/// Records all grants in order. Checks that there is one holder at a time, and that fences rise.
#[derive(Default)]
struct History(Mutex<Grants>);

impl History {
    /// Takes the lock, and records the grant before the lock can be granted again. Fails if the
    /// lock is not granted within [`LONG`].
    fn take(&self, lock: &RemoteLock) -> RemoteLease {
        let lease = answered(|| lock.lock_until(Deadline::after(LONG)).optional());
        let lease = lease.expect("the lock is blocked");
        let mut grants = self.grants();
        let fence = lease.fence();
        if let Some(last) = grants.fences.last() {
            assert!(fence > *last, "{fence} was granted after {last}");
        }
        let is_held = grants.holder.as_ref().is_some_and(|holder| !holder.is_lost());
        assert!(!is_held, "{fence} was granted while {:?} was held", grants.fences.last());
        grants.fences.push(fence);
        grants.holder = Some(lease.lost());
        lease
    }

    /// Records the end of the lease, and then releases the lock.
    fn release(&self, lease: RemoteLease) {
        self.end(&lease);
        release(lease);
    }

    fn end(&self, lease: &RemoteLease) {
        let mut grants = self.grants();
        // If this lease was lost, the lock may already have another holder.
        if grants.fences.last() == Some(&lease.fence()) {
            grants.holder = None;
        }
    }

    fn len(&self) -> usize {
        self.grants().fences.len()
    }

    fn grants(&self) -> MutexGuard<'_, Grants> {
        self.0.lock().unwrap()
    }
}

#[derive(Default)]
struct Grants {
    fences: Vec<Fence>,
    /// Tells whether the latest holder has lost its lease. `None` once that holder begins its
    /// release.
    holder: Option<Lost>,
}

/// Starts `contenders` threads with their own connections. Each takes the lock `rounds` times.
fn contend(masters: &Masters, ttl: Duration, contenders: usize, rounds: usize, history: &History) {
    thread::scope(|scope| {
        for _ in 0..contenders {
            scope.spawn(|| {
                let lock = masters.lock_for(ttl);
                for _ in 0..rounds {
                    history.release(history.take(&lock));
                }
            });
        }
    });
}
