//! Decides when the leases of a store are renewed, and which of them share a call.
//!
//! One timer serves all leases. A task and a timer for each lease would be simpler, but would cost
//! more than all the other steps of acquiring and releasing a lock together.
//!
//! A lease that is due waits in a *lane* until a call is free, earliest deadline first. Leases with
//! similar TTLs share a lane. So a lease with a short TTL never waits for a call that may take as
//! long as a long TTL allows.

use core::mem;
use core::task::{Context, Waker};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::sleep_until;

use super::Driver;
use super::renewal::Held;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::store::{LeaseStore, StoreError};

/// How many batches of one lane may be under way. That is enough to keep a distant server busy, and
/// other exchanges wait for no more than these.
const MOST_BATCHES: usize = 8;

/// Batches start only at so many instants in each period between two renewals.
const STEPS: u32 = 64;

/// Fewer renewals than this overload no server. If they are late, that has another cause.
const MANY: usize = 256;

/// The renewals and expiries of all leases of a store.
#[derive(Default)]
pub(crate) struct Schedule {
    state: Mutex<State>,
    /// Notified when the timer's task has to wake earlier than planned, because a lease is due.
    woken_earlier: Notify,
    /// Whether any lane is behind.
    is_overloaded: AtomicBool,
    /// The instant from which the steps are counted.
    origin: OnceLock<Instant>,
}

/// The key of a lease in the schedule.
pub(super) type Due = (Instant, u64);

impl Schedule {
    /// Refuses a new request while the renewals are behind, so that the held leases survive.
    pub(super) fn admit(&self) -> Result<(), StoreError> {
        // Relaxed: the flag guards no other data.
        if self.is_overloaded.load(Ordering::Relaxed) {
            return Err(StoreError::not_now(
                "the renewals of this process are behind, so it takes no new lease; hold fewer \
                 leases, or give them a longer TTL",
            ));
        }
        Ok(())
    }

    /// Returns when to renew a lease: a `period` after `asked`. If the store renews in batches, that
    /// is slightly earlier, at an instant that other leases share.
    pub(super) fn gather(
        &self,
        store: &dyn LeaseStore,
        asked: Instant,
        period: Duration,
    ) -> Instant {
        let due = asked + period;
        if store.renewals_per_call() <= 1 {
            return due;
        }
        let origin = *self.origin.get_or_init(|| asked);
        // A power of two, so that leases with similar periods share their steps.
        let step = 1 << (period / STEPS).as_micros().max(1).ilog2();
        let excess = due.saturating_duration_since(origin).as_nanos() % (step * 1000);
        due - Duration::from_nanos(excess.try_into().unwrap_or_default())
    }

    /// Schedules the lease's renewal or expiry for `at`.
    pub(super) fn add(self: &Arc<Self>, held: Arc<Held>, at: Instant) -> Due {
        let mut state = self.state.lock();
        let due = state.key(at);
        match state.wakes_at {
            Some(wakes_at) if wakes_at <= at => {}
            Some(_) => {
                state.wakes_at = Some(at);
                self.woken_earlier.notify_one();
            }
            None => {
                state.wakes_at = Some(at);
                // The driver must be running, because it started this lease.
                if let Ok(driver) = held.engine.driver.handle() {
                    driver.spawn(Arc::clone(self).run(at));
                }
            }
        }
        state.due.insert(due, held);
        due
    }

    /// Removes a lease from the schedule, if it is still there.
    pub(super) fn remove(&self, due: Due) {
        // The mutex is unlocked at the end of this statement, before the lease is dropped.
        let held = self.state.lock().due.remove(&due);
        drop(held);
    }

    /// Wakes at each due time. Ends when nothing is scheduled.
    async fn run(self: Arc<Self>, mut wakes_at: Instant) {
        loop {
            tokio::select! {
                biased;
                () = sleep_until(wakes_at.into()) => self.start_due(),
                () = self.woken_earlier.notified() => {}
            }
            let mut state = self.state.lock();
            state.wakes_at = state.due.first_key_value().map(|((at, _), _)| *at);
            let Some(next) = state.wakes_at else { return };
            wakes_at = next;
        }
    }

    /// Ends the leases that have expired, and starts the renewals that are due.
    fn start_due(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let later = state.due.split_off(&(now(), u64::MAX));
        let due = mem::replace(&mut state.due, later);
        drop(state);
        for held in due.into_values() {
            let Some(deadline) = held.on_due() else { continue };
            let mut state = self.state.lock();
            let key = state.key(deadline);
            state.lanes.entry(lane_of(&held)).or_default().waiting.insert(key, held);
        }
        self.start_calls();
    }

    /// Starts as many calls as the lanes allow.
    fn start_calls(self: &Arc<Self>) {
        loop {
            let batch = self.state.lock().lanes.values_mut().find_map(Lane::take_batch);
            let Some(batch) = batch else { return };
            let is_paused = matches!(batch[0].engine.driver, Driver::Paused(_));
            let mut call = Box::pin(Arc::clone(self).call(batch));
            // A simulated day has some 26,000 renewals of each lease, and tasks for them would be
            // much of its cost.
            if !is_paused
                || call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending()
            {
                tokio::spawn(call);
            }
        }
    }

    /// Renews a batch, and gives its call to the leases that wait for one.
    async fn call(self: Arc<Self>, mut batch: Vec<Arc<Held>>) {
        let number = lane_of(&batch[0]);
        let size = batch.len();
        batch.retain(|held| held.is_kept());
        let was_late = Held::renew_together(&batch).await;
        let mut state = self.state.lock();
        let lane = state.lanes.entry(number).or_default();
        let was_full = lane.calls == MOST_BATCHES;
        lane.calls -= 1;
        lane.under_way -= size;
        // A call without an answer may mean an outage, or an even worse overload.
        let was_late = was_late.unwrap_or(lane.is_behind);
        lane.is_behind = was_late && lane.waiting.len() + lane.under_way >= MANY;
        let is_overloaded = state.lanes.values().any(|lane| lane.is_behind);
        // Relaxed: see `admit`.
        self.is_overloaded.store(is_overloaded, Ordering::Relaxed);
        drop(state);
        if was_full {
            self.start_calls();
        }
    }
}

#[derive(Default)]
struct State {
    due: BTreeMap<Due, Arc<Held>>,
    /// By the number that [`lane_of`] returns.
    lanes: BTreeMap<u32, Lane>,
    /// Distinguishes leases that are due at the same instant.
    serial: u64,
    /// When the timer's task wakes next; `None` if the task is not running.
    ///
    /// A release does not change this time, so the task does not wake for each of many short
    /// leases.
    wakes_at: Option<Instant>,
}

impl State {
    const fn key(&mut self, at: Instant) -> Due {
        self.serial += 1;
        (at, self.serial)
    }
}

/// The renewals of leases whose TTLs differ by less than a factor of two.
#[derive(Default)]
struct Lane {
    /// The leases that wait for a call, by their deadlines.
    waiting: BTreeMap<Due, Arc<Held>>,
    calls: usize,
    /// The number of leases in these calls.
    under_way: usize,
    /// Whether the latest call came late for a lease, and many renewals are still to be made.
    is_behind: bool,
}

impl Lane {
    /// Returns the leases for the next call, which are at least one.
    fn take_batch(&mut self) -> Option<Vec<Arc<Held>>> {
        let mut room = self.waiting.values().next()?.engine.store.renewals_per_call();
        // Single renewals have no limit. They may go to different servers, of which one may hang.
        if room > 1 && self.calls >= MOST_BATCHES {
            return None;
        }
        let mut batch = Vec::new();
        while let Some(first) = self.waiting.first_entry() {
            let names = first.get().request.names.len();
            if names > room && !batch.is_empty() {
                break;
            }
            room = room.saturating_sub(names);
            batch.push(first.remove());
        }
        self.calls += 1;
        self.under_way += batch.len();
        Some(batch)
    }
}

fn lane_of(held: &Held) -> u32 {
    held.config.ttl.as_millis().max(1).ilog2()
}
