//! Workers that take turns on one lock while its server fails over. The tests of each kind of server
//! say how that server fails over.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, ErrorKind, Fence, Lost, Optional};
use lockset_remote::RemoteLease;

use crate::server::job;

const WORKERS: usize = 6;

/// How long a holder keeps the lock, unless it is to keep the lock through a failover.
const TURN: Duration = Duration::from_millis(10);

/// What the workers have seen.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) grants: usize,
    /// The leases that were lost while a worker held them.
    pub(crate) losses: usize,
}

/// Lets six workers, each with a store of its own, take turns on the lock `job`. Meanwhile calls
/// `fail_over` `count` times, with the number of the failover. That call has to return once the new
/// server is in place.
///
/// In the first failover, and in every second one, a worker holds the lock from before the failover
/// until a TTL after it. In the others, the workers take short turns throughout.
///
/// # Panics
///
/// If a worker gets the lock before its predecessor has released it or has been told of its loss.
/// If a fence does not rise. If the turns do not go on after a failover.
pub(crate) fn survives(
    url: &str,
    ttl: Duration,
    count: usize,
    mut fail_over: impl FnMut(usize),
) -> Seen {
    let record = Record::default();
    thread::scope(|scope| {
        let _stop = Stop(&record.is_over);
        for _ in 0..WORKERS {
            scope.spawn(|| record.work(url, ttl));
        }
        record.wait_for_turns();
        for number in 0..count {
            if number % 2 == 0 {
                record.state.lock().unwrap().long_turn = LongTurn::Wanted;
                record.wait_for("a long turn", |state| state.long_turn != LongTurn::Wanted);
            }
            fail_over(number);
            record.state.lock().unwrap().long_turn = LongTurn::Until(Some(Instant::now() + ttl));
            record.wait_for_turns();
        }
    });
    let state = record.state.into_inner().unwrap();
    assert_eq!(state.wrong, Vec::<String>::new());
    state.seen
}

#[derive(Default)]
struct Record {
    state: Mutex<State>,
    is_over: AtomicBool,
}

#[derive(Default)]
struct State {
    /// The latest grant, and its loss notice until the worker has finished its turn.
    latest: Option<(Fence, Option<Lost>)>,
    long_turn: LongTurn,
    seen: Seen,
    wrong: Vec<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LongTurn {
    #[default]
    None,
    Wanted,
    /// The end is known once the failover is over.
    Until(Option<Instant>),
}

impl Record {
    fn work(&self, url: &str, ttl: Duration) {
        let lock = job(url, ttl);
        // Relaxed: the flag guards no other data.
        while !self.is_over.load(Ordering::Relaxed) {
            match lock.lock_until(Deadline::after(ttl * 2)).optional() {
                Ok(Some(lease)) => self.take_turn(lease),
                Ok(None) => {}
                Err(error) => {
                    if !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown) {
                        self.state.lock().unwrap().wrong.push(error.to_string());
                    }
                    #[allow(clippy::disallowed_methods, reason = "a worker pauses after an error")]
                    thread::sleep(TURN * 10);
                }
            }
        }
    }

    fn take_turn(&self, lease: RemoteLease) {
        let Some(is_long) = self.state.lock().unwrap().enter(&lease) else { return };
        let goes_on = || match self.state.lock().unwrap().long_turn {
            LongTurn::Until(end) => end.is_none_or(|end| Instant::now() < end),
            LongTurn::None | LongTurn::Wanted => false,
        };
        while lease.lost().wait(Deadline::after(TURN)).is_none()
            && is_long
            && goes_on()
            // Relaxed: the flag guards no other data.
            && !self.is_over.load(Ordering::Relaxed)
        {}
        self.state.lock().unwrap().leave(&lease);
        // A release may fail during a failover.
        drop(lease.release());
    }

    fn wait_for_turns(&self) {
        let before = self.state.lock().unwrap().seen.grants;
        self.wait_for("the workers' turns", |state| state.seen.grants >= before + 2 * WORKERS);
    }

    fn wait_for(&self, what: &str, is_so: impl Fn(&State) -> bool) {
        testbed::eventually(what, || {
            let state = self.state.lock().unwrap();
            !state.wrong.is_empty() || is_so(&state)
        });
        let wrong = self.state.lock().unwrap().wrong.clone();
        assert_eq!(wrong, Vec::<String>::new());
    }
}

impl State {
    /// Records a grant. Returns whether its turn is a long one, or `None` if the lease is lost
    /// already: its worker may have been so slow that a later holder has come first.
    fn enter(&mut self, lease: &RemoteLease) -> Option<bool> {
        if lease.lost().is_lost() {
            return None;
        }
        let fence = lease.fence();
        if let Some((before, notice)) = self.latest.replace((fence, Some(lease.lost()))) {
            if notice.is_some_and(|notice| !notice.is_lost()) {
                self.wrong.push(format!("two holders: {before} and {fence}"));
            }
            if fence <= before {
                self.wrong.push(format!("the fence {fence} came after {before}"));
            }
        }
        self.seen.grants += 1;
        let is_long = self.long_turn == LongTurn::Wanted;
        if is_long {
            self.long_turn = LongTurn::Until(None);
        }
        Some(is_long)
    }

    fn leave(&mut self, lease: &RemoteLease) {
        self.seen.losses += usize::from(lease.lost().is_lost());
        if let Some((fence, notice)) = &mut self.latest
            && *fence == lease.fence()
        {
            *notice = None;
        }
    }
}

/// Stops the workers when it is dropped, also in a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        // Relaxed: the flag guards no other data.
        self.0.store(true, Ordering::Relaxed);
    }
}
