//! The seats of a pool, and the queue for them.
//!
//! Callers that each hold a lock and want another can take all seats, and then wait for each other.
//! A store cannot tell which caller has made a request, so it goes by time:
//!
//! 1. Seats are given in order of arrival.
//! 2. If no seat has come free for [`PATIENCE`], the newest waiter is refused. Its caller most
//!    likely holds a seat, and frees it because of the error.
//! 3. That begins a *jam*. Seats go to the newest waiters, whose callers can then finish. The older
//!    waiters will fill the seats in the same way, so a waiter that arrives in the jam is refused
//!    as soon as no seat has come free for a [`STEP`].
//! 4. A jam ends when a seat is left over, or [`PATIENCE`] after its latest refusal.
//! 5. Refusals are a [`STEP`] apart, until a seat comes free. At [`LIMIT`], all waiters are
//!    refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::timeout_at;

use crate::clock::now;
use crate::mutex::Mutex;

/// Most locks are held for much less than this, so a pool that is only busy refuses no waiter.
const PATIENCE: Duration = Duration::from_secs(20);

/// The time for a refused caller to release its lock.
const STEP: Duration = Duration::from_secs(1);

/// The least wait before a refusal. Other callers arrive meanwhile, and can use the freed seat.
const LEAST_WAIT: Duration = Duration::from_millis(100);

/// With the time for a check of the lock, a caller has its error within 30 s.
const LIMIT: Duration = Duration::from_secs(24);

/// In a jam, one of this many seats goes to the oldest waiter, so that no waiter starves.
const FAIR_TURN: u64 = 16;

#[derive(Default)]
pub(super) struct Seats(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Zero unless the queue is empty.
    free: usize,
    /// The waiters by their numbers, which rise in order of arrival.
    queue: BTreeMap<u64, Waiter>,
    next_number: u64,
    /// How many seats have come free, and when the latest one did.
    turns: u64,
    freed: Option<Instant>,
    /// When a waiter was last chosen to be refused.
    chosen: Option<Instant>,
    jam: Option<Jam>,
}

struct Waiter {
    since: Instant,
    standing: Standing,
    news: Arc<Notify>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Ordinary,
    /// The waiter is to be refused, unless its lock is taken.
    Chosen,
    /// The waiter's lock was taken at `since`, so only [`LIMIT`] applies to it, and it overtakes no
    /// other waiter.
    Excused,
}

#[derive(Clone, Copy)]
struct Jam {
    /// The number of the first waiter that has arrived in the jam.
    first_number: u64,
    until: Instant,
}

impl Seats {
    /// Adds seats, before any request waits.
    pub(super) fn add(&self, count: usize) {
        self.0.lock().free += count;
    }

    pub(super) fn are_taken(&self) -> bool {
        self.0.lock().free == 0
    }

    /// Returns a seat if one is free.
    pub(super) fn try_take(&self) -> Option<Seat> {
        let mut state = self.0.lock();
        state.free = state.free.checked_sub(1)?;
        Some(Seat(Arc::clone(&self.0)))
    }

    /// Waits for a seat, for a request that has been waiting since `since`. Returns `None` if the
    /// request is refused. That never happens while `is_excused` returns true. Cancel-safe.
    pub(super) async fn take<F>(&self, since: Instant, is_excused: impl Fn() -> F) -> Option<Seat>
    where
        F: Future<Output = bool>,
    {
        let news = Arc::new(Notify::new());
        let waiter = Waiter { since, standing: Standing::Ordinary, news: Arc::clone(&news) };
        let number = self.0.lock().join(waiter);
        let place = Place { seats: self, number };
        loop {
            let (next, chosen) = self.0.lock().check(number);
            chosen.inspect(|news| news.notify_one());
            match next {
                Next::Seated => return Some(place.into_seat()),
                Next::CheckAt(time) => drop(timeout_at(time.into(), news.notified()).await),
                Next::Chosen if is_excused().await => self.0.lock().excuse(number),
                Next::Chosen if self.0.lock().refuse(number) => return None,
                // A seat has come free meanwhile.
                Next::Chosen => {}
            }
        }
    }
}

/// The right to keep a connection while a lock is held or awaited.
pub(crate) struct Seat(Arc<Mutex<State>>);

impl Drop for Seat {
    fn drop(&mut self) {
        let next = self.0.lock().pass_on();
        next.inspect(|waiter| waiter.news.notify_one());
    }
}

/// A waiter's number. If the queue lacks that number, the waiter has been given a seat.
struct Place<'a> {
    seats: &'a Seats,
    number: u64,
}

impl Place<'_> {
    fn into_seat(self) -> Seat {
        let seat = Seat(Arc::clone(&self.seats.0));
        core::mem::forget(self);
        seat
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let was_waiting = self.seats.0.lock().queue.remove(&self.number).is_some();
        if !was_waiting {
            drop(Seat(Arc::clone(&self.seats.0)));
        }
    }
}

enum Next {
    Seated,
    Chosen,
    CheckAt(Instant),
}

impl State {
    fn join(&mut self, waiter: Waiter) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        match self.free.checked_sub(1) {
            Some(free) => self.free = free,
            None => drop(self.queue.insert(number, waiter)),
        }
        number
    }

    /// Gives a seat that has come free to a waiter, and returns that waiter.
    fn pass_on(&mut self) -> Option<Waiter> {
        self.turns += 1;
        self.freed = Some(now());
        let is_for_newest = self.jam().is_some() && !self.turns.is_multiple_of(FAIR_TURN);
        let mut unexcused = self.queue.iter().filter(|(_, it)| it.standing != Standing::Excused);
        let newest = if is_for_newest { unexcused.next_back() } else { None };
        let Some((&number, _)) = newest.or_else(|| self.queue.first_key_value()) else {
            self.free += 1;
            self.jam = None;
            return None;
        };
        self.queue.remove(&number)
    }

    /// Returns what a waiter does next. If its patience has ended, also chooses a waiter to refuse,
    /// and returns the signal that wakes it.
    fn check(&mut self, number: u64) -> (Next, Option<Arc<Notify>>) {
        let Some(waiter) = self.queue.get(&number) else { return (Next::Seated, None) };
        let now = now();
        let stalled = self.freed.map_or(waiter.since, |freed| freed.max(waiter.since));
        let limit = stalled + LIMIT;
        let is_from_jam = self.jam().is_some_and(|jam| number >= jam.first_number);
        let due = match waiter.standing {
            Standing::Chosen => return (Next::Chosen, None),
            _ if now >= limit => return (Next::Chosen, None),
            Standing::Excused => limit,
            Standing::Ordinary if is_from_jam => {
                (self.freed.unwrap_or(waiter.since) + STEP).max(waiter.since + LEAST_WAIT)
            }
            Standing::Ordinary => stalled + PATIENCE,
        };
        let due = self.chosen.map_or(due, |chosen| due.max(chosen + STEP));
        if now < due {
            return (Next::CheckAt(due.min(limit)), None);
        }
        self.chosen = Some(now);
        let newest = self.queue.values_mut().rfind(|it| it.standing == Standing::Ordinary);
        let news = newest.map(|newest| {
            newest.standing = Standing::Chosen;
            Arc::clone(&newest.news)
        });
        (Next::CheckAt((now + STEP).min(limit)), news)
    }

    fn excuse(&mut self, number: u64) {
        if let Some(waiter) = self.queue.get_mut(&number) {
            waiter.since = now();
            waiter.standing = Standing::Excused;
        }
    }

    /// Begins or prolongs a jam. Returns false instead if the waiter has been given a seat.
    fn refuse(&mut self, number: u64) -> bool {
        let is_waiting = self.queue.contains_key(&number);
        if is_waiting {
            let first_number = self.jam().map_or(self.next_number, |jam| jam.first_number);
            self.jam = Some(Jam { first_number, until: now() + PATIENCE });
        }
        is_waiting
    }

    fn jam(&self) -> Option<Jam> {
        self.jam.filter(|jam| now() < jam.until)
    }
}

#[cfg(test)]
mod tests {
    use core::future::ready;

    use tokio::runtime::Builder;
    use tokio::task::JoinSet;
    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const PROMISED: Duration = Duration::from_secs(30);
    const HOUR: Duration = Duration::from_secs(3600);

    /// Runs a test in simulated time, with this number of seats.
    fn with_seats<T>(count: usize, test: impl AsyncFnOnce(&Arc<Seats>) -> T) -> T {
        let seats = Arc::new(Seats::default());
        seats.add(count);
        let mut runtime = Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        let outcome = runtime.block_on(async { timeout(HOUR * 2, test(&seats)).await });
        drop(runtime);
        assert_eq!(seats.0.lock().free, count);
        outcome.expect("a request hangs")
    }

    async fn take(seats: &Seats) -> Option<Seat> {
        seats.take(now(), || ready(false)).await
    }

    /// Takes `depth` seats, and works after each. Returns whether it has got them all.
    async fn caller(seats: Arc<Seats>, depth: usize, work: Duration) -> bool {
        let mut held = Vec::new();
        for _ in 0..depth {
            let asked = now();
            let Some(seat) = take(&seats).await else {
                assert!(now() - asked < PROMISED, "{:?}", now() - asked);
                return false;
            };
            held.push(seat);
            sleep(if held.len() == 1 { work } else { work / 100 }).await;
        }
        true
    }

    /// Returns how many of the callers fail, and when the last one ends.
    fn burst(seats: usize, callers: usize, depth: usize, work: Duration) -> (usize, Duration) {
        with_seats(seats, async |seats| {
            let began = now();
            let callers = (0..callers).map(|_| caller(Arc::clone(seats), depth, work));
            let outcomes = callers.collect::<JoinSet<_>>().join_all().await;
            (outcomes.iter().filter(|is_done| !**is_done).count(), now() - began)
        })
    }

    #[test]
    fn few_refusals_end_a_deadlock() {
        for (callers, most_seconds) in [(22, 22), (44, 25), (45, 25), (60, 25), (500, 50)] {
            let (failed, took) = burst(22, callers, 2, SECOND);
            assert!((1..=callers.div_ceil(15)).contains(&failed), "{failed} of {callers}");
            assert!(took < SECOND * most_seconds, "{took:?} for {callers}");
        }
    }

    #[test]
    fn most_callers_succeed_whatever_their_work() {
        for (depth, most) in [(2, 30), (3, 90)] {
            for work in [SECOND / 100, SECOND, SECOND * 10] {
                let (failed, _) = burst(22, 200, depth, work);
                assert!(failed <= most, "{failed} with {depth} locks and {work:?}");
            }
        }
    }

    #[test]
    fn pool_that_moves_refuses_no_waiter() {
        assert_eq!(burst(2, 200, 1, PATIENCE - SECOND).0, 0);
    }

    #[test]
    fn all_waiters_are_refused_if_no_seat_comes_free() {
        assert_eq!(burst(2, 500, 1, HOUR).0, 498);
    }

    #[test]
    fn waiter_is_refused_only_once_its_lock_is_free() {
        with_seats(1, async |seats| {
            let _held = take(seats).await;
            let released = now() + HOUR;
            assert!(seats.take(now(), || ready(now() < released)).await.is_none());
            assert!((released..released + PROMISED).contains(&now()));
        });
    }

    #[test]
    fn newcomers_starve_no_waiter_in_a_jam() {
        with_seats(1, async |seats| {
            let mut held = take(seats).await;
            let oldest = tokio::spawn(caller(Arc::clone(seats), 1, Duration::ZERO));
            sleep(SECOND).await;
            assert!(take(seats).await.is_none());
            for _ in 0..FAIR_TURN {
                (held, ()) = tokio::join!(biased; take(seats), async move { drop(held) });
            }
            assert!(oldest.is_finished());
            assert!(oldest.await.unwrap());
        });
    }
}
