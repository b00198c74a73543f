//! Tells a server about the leases of this store, whenever that server may have lost them.
//!
//! A server without data cannot tell whether it is new. So it grants nothing for a moment, in which
//! holders report until when they rely on their leases (`server.lua`). A renewal may come too late
//! for that. So one task of the store reports all leases after each *alarm*: a connection has
//! closed, locks have moved to another server, or a server has asked for reports.
//!
//! # Invariants
//!
//! 1. *No alarm is missed.* A lease counts as checked only against the alarms before the call that
//!    has granted or reported it.
//! 2. *A lease leaves the list before its release is sent.* So if the server has a reported lease,
//!    it has lost no release of it, and no later grant.
//! 3. *A lost lease stays in the list* until its release or its end, because its holder may need
//!    that time to stop.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::renew::BATCH;
use super::run_on;
use super::wait::IdMap;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::request::{Mode, Request, RequestId};
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::{Protocol, millis};
use crate::servers::redis::topology::{FOLLOW, Topology};
use crate::store::Renewed;

/// The pause before a failed report is repeated. A server waits ten times as long.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The time limit of one report, which may have to open a connection.
const TIME_LIMIT: Duration = Duration::from_secs(4);

/// The leases of a store, and the task that reports them.
pub(crate) struct Reporter {
    shared: Arc<Shared>,
}

/// A point in time before a call, and the number of alarms until then.
#[derive(Clone, Copy)]
pub(crate) struct Before {
    time: Instant,
    alarms: u64,
}

impl Before {
    /// Sets the time, for a grant that came later than its call.
    pub(crate) const fn at(self, time: Instant) -> Self {
        Self { time, ..self }
    }
}

impl Reporter {
    pub(crate) fn new(
        topology: &Arc<Topology>,
        protocol: &Arc<Protocol>,
        alarms: &watch::Sender<u64>,
    ) -> Self {
        let shared = Shared {
            topology: Arc::clone(topology),
            protocol: Arc::clone(protocol),
            alarms: alarms.clone(),
            state: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    pub(crate) fn before_call(&self) -> Before {
        Before { time: now(), alarms: *self.shared.alarms.borrow() }
    }

    /// Records that a call has granted a lease.
    pub(crate) fn granted(&self, request: &Request, before: Before) {
        let lease = Lease {
            request: request.clone(),
            confirmed: before.time,
            added: now(),
            checked: Some(before.alarms),
            is_lost: false,
        };
        let mut state = self.shared.state.lock();
        state.first_grant.get_or_insert(before.time);
        state.leases.insert(request.id, lease);
        // The task also ends with its runtime.
        if state.task.as_ref().is_none_or(AbortHandle::is_finished) {
            state.task = Some(tokio::spawn(Arc::clone(&self.shared).run()).abort_handle());
        }
        drop(state);
        if *self.shared.alarms.borrow() != before.alarms {
            self.wake();
        }
    }

    /// Records the answer to a renewal that was sent after `asked`.
    pub(crate) fn renewed(&self, id: RequestId, answer: Renewed, asked: Instant) {
        let mut state = self.shared.state.lock();
        let Some(lease) = state.leases.get_mut(&id) else { return };
        if answer == Renewed::Yes {
            lease.confirmed = lease.confirmed.max(asked);
        } else if !lease.is_lost {
            lease.is_lost = true;
            lease.checked = None;
            drop(state);
            self.wake();
        }
    }

    /// Forgets a lease that is about to be released, or to leave this process.
    pub(crate) fn forget(&self, id: RequestId) {
        self.shared.state.lock().leases.remove(&id);
    }

    /// Returns a point in time before the store's first grant.
    pub(crate) fn first_grant(&self) -> Option<Instant> {
        self.shared.state.lock().first_grant
    }

    /// Wakes the task without an alarm.
    fn wake(&self) {
        self.shared.alarms.send_modify(|_| {});
    }
}

impl Drop for Reporter {
    /// Ends the task, which would keep the store's connections open.
    fn drop(&mut self) {
        if let Some(task) = self.shared.state.lock().task.take() {
            task.abort();
        }
    }
}

struct Shared {
    topology: Arc<Topology>,
    protocol: Arc<Protocol>,
    alarms: watch::Sender<u64>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    leases: IdMap<Lease>,
    task: Option<AbortHandle>,
    first_grant: Option<Instant>,
}

#[derive(Clone)]
struct Lease {
    request: Request,
    /// A point in time before the server last granted or renewed the lease.
    confirmed: Instant,
    /// After a long wait, `confirmed` may be more than a TTL too early, until the first renewal.
    added: Instant,
    /// The number of alarms before its grant or its latest report.
    checked: Option<u64>,
    is_lost: bool,
}

impl Shared {
    /// Reports after each alarm. Ends when the store has no leases.
    async fn run(self: Arc<Self>) {
        let mut alarms = self.alarms.subscribe();
        loop {
            let count = *alarms.borrow_and_update();
            let Some(unchecked) = self.unchecked(count) else { return };
            if !unchecked.is_empty() {
                self.report_all(unchecked, count).await;
                sleep(RETRY_PAUSE).await;
            } else if timeout(FOLLOW, alarms.changed()).await.is_err()
                && let Some(slot) = self.slot_of_a_lease()
            {
                tokio::select! {
                    biased;
                    _ = alarms.changed() => {}
                    is_silent = self.topology.follow(slot) => if is_silent {
                        self.alarms.send_modify(|count| *count += 1);
                    },
                }
            }
        }
    }

    /// Returns the leases that have to be reported, or `None` if the task has to end.
    fn unchecked(&self, alarms: u64) -> Option<Vec<Lease>> {
        let mut state = self.state.lock();
        let now = now();
        state.leases.retain(|_, lease| lease.confirmed.max(lease.added) + lease.request.ttl > now);
        if state.leases.is_empty() {
            state.task = None;
            state.leases.shrink_to_fit();
            return None;
        }
        Some(state.leases.values().filter(|it| it.checked < Some(alarms)).cloned().collect())
    }

    fn slot_of_a_lease(&self) -> Option<u16> {
        let state = self.state.lock();
        state.leases.values().next().map(|lease| self.slot_of(lease))
    }

    fn slot_of(&self, lease: &Lease) -> u16 {
        self.protocol.keys.slot(&lease.request.names[0])
    }

    /// Reports to all servers at once, so that a server that is down delays no other.
    async fn report_all(self: &Arc<Self>, leases: Vec<Lease>, alarms: u64) {
        let mut by_server: HashMap<u64, BTreeMap<u16, Vec<Lease>>> = HashMap::new();
        for lease in leases {
            let slot = if self.protocol.has_slots() { self.slot_of(&lease) } else { 0 };
            let by_slot = by_server.entry(self.topology.server_of(|| slot)).or_default();
            by_slot.entry(slot).or_default().push(lease);
        }
        let mut reports = JoinSet::new();
        for by_slot in by_server.into_values() {
            let shared = Arc::clone(self);
            reports.spawn(async move {
                for batch in by_slot.values().flat_map(|leases| leases.chunks(BATCH)) {
                    shared.report(batch, alarms).await?;
                }
                Some(())
            });
        }
        reports.join_all().await;
    }

    /// Returns `None` if the report has to be repeated.
    async fn report(&self, leases: &[Lease], alarms: u64) -> Option<()> {
        let names = &leases[0].request.names;
        let answer = run_on::<u8>(&self.topology, &self.protocol, names, |_| self.call(leases));
        // A server that refuses would refuse again.
        if timeout(TIME_LIMIT, answer).await.ok()?.is_err_and(|error| !error.is_refusal()) {
            return None;
        }
        let mut state = self.state.lock();
        for reported in leases {
            if let Some(lease) = state.leases.get_mut(&reported.request.id)
                && lease.is_lost == reported.is_lost
            {
                lease.checked = lease.checked.max(Some(alarms));
            }
        }
        Some(())
    }

    /// Returns the call of `report.lua`. It is made just before it is sent, from the current list.
    fn call(&self, leases: &[Lease]) -> Call<'_> {
        let Protocol { keys, recent, scripts, .. } = &*self.protocol;
        let mut all_keys = Vec::new();
        let mut texts = Vec::new();
        let state = self.state.lock();
        for lease in leases.iter().filter_map(|lease| state.leases.get(&lease.request.id)) {
            let Request { id, names, mode, ttl, .. } = &lease.request;
            let before = all_keys.len();
            for name in names.iter() {
                all_keys.push(keys.holders(name));
                all_keys.extend(keys.are_plain.then(|| keys.prefixed(name.as_str())));
            }
            let count = all_keys.len() - before;
            let age = millis(now().saturating_duration_since(lease.confirmed));
            let kind = if *mode == Mode::Exclusive && !lease.is_lost { 'x' } else { 's' };
            texts.push(format!("{id} {count} {age} {} {kind}", millis(*ttl)));
        }
        drop(state);
        all_keys.push(recent.key(keys, &leases[0].request.names[0]).into_owned());
        let all_keys: Vec<_> = all_keys.iter().map(String::as_str).collect();
        let mut call = Call::of_keys(&self.protocol, &scripts.report, &all_keys);
        call.arg(texts);
        call
    }
}
