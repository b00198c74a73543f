//! How the waiters of a store learn of their grants, and of holders that are dead.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{mem, slice};

use lockset_api::{Fence, Name};
use rusqlite::{OptionalExtension, Row, params};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::acquire::{Ledger, Look};
use super::wake::POLL;
use super::worker::Shared;
use super::{Sqlite, clock};
use crate::request::{Request, RequestId};
use crate::store::{Grant, StoreError, Wake};

/// Waits until the lock is granted, but no longer than the duration `held`.
pub(super) async fn wait(
    store: &Sqlite,
    request: &Request,
    held: Duration,
) -> Result<Wake, StoreError> {
    let (news, grant) = oneshot::channel();
    let id = request.id;
    let listener = Listener { names: Arc::clone(&request.names), since: Instant::now(), news };
    store.worker.send(Box::new(move |state| state.waiting.add(id, listener, &state.shared)))?;
    Ok(match timeout(held, grant).await {
        Ok(Ok(grant)) => Wake::Granted(grant),
        Ok(Err(_)) | Err(_) => Wake::Retry,
    })
}

/// The waiters of one store. If the database cannot be read, their next attempts return the error.
pub(super) struct Waiting {
    listeners: HashMap<RequestId, Listener>,
    /// The grants up to this time have been reported.
    reported: i64,
    /// When to check for dead holders next.
    due: Instant,
    /// How long the latest check took.
    took: Duration,
}

struct Listener {
    names: Arc<[Name]>,
    since: Instant,
    news: oneshot::Sender<Grant>,
}

impl Waiting {
    pub(super) fn new() -> Self {
        let due = Instant::now() + POLL;
        Self { listeners: HashMap::new(), reported: i64::MIN, due, took: Duration::ZERO }
    }

    fn add(&mut self, id: RequestId, listener: Listener, shared: &Shared) {
        let name = listener.names[0].as_str();
        // `report_grants` may have passed this request's grant already.
        match shared.database().read(|ledger| ledger.grant_to(name, id, &shared.address)) {
            Ok(Some(grant)) => drop(listener.news.send(grant)),
            _ => drop(self.listeners.insert(id, listener)),
        }
    }

    /// Tells the waiters what they have been granted since the previous call.
    pub(super) fn report_grants(&mut self, shared: &Shared) {
        if self.listeners.is_empty() {
            return;
        }
        let grants = shared.database().read(|it| it.grants_after(self.reported, &shared.address));
        for (id, since, grant) in grants.unwrap_or_default() {
            self.reported = self.reported.max(since);
            if let Some(listener) = id.and_then(|id| self.listeners.remove(&id)) {
                let _ = listener.news.send(grant);
            }
        }
    }

    /// Passes on the locks of dead holders, which no release does. Returns how long the thread may
    /// sleep before the next call, or `None` if there are no waiters.
    pub(super) fn check_if_due(&mut self, shared: &Shared) -> Option<Duration> {
        if !self.listeners.is_empty() && self.due <= Instant::now() {
            self.check(shared);
        }
        (!self.listeners.is_empty()).then_some(POLL)
    }

    fn check(&mut self, shared: &Shared) {
        self.listeners.retain(|_, listener| !listener.news.is_closed());
        let began = Instant::now();
        let skipped = shared.database().read(|ledger| self.skipped(ledger)).unwrap_or_default();
        let names = self.listeners.values().flat_map(|listener| &*listener.names);
        let names: HashSet<_> = names.map(Name::as_str).collect();
        let stuck = shared.database().read(|ledger| ledger.stuck(&names)).unwrap_or_default();
        self.plan_next_check(began, began.elapsed());
        if !stuck.is_empty() {
            let free = |it: &mut Ledger<'_>| stuck.iter().try_for_each(|name| it.unstick(name));
            drop(shared.write(Instant::now() + POLL / 2, free));
        }
        // A coarse clock may give two transactions the same time, so start from the beginning.
        self.reported = i64::MIN;
        self.report_grants(shared);
        // A waiter repeats its attempt when its listener is dropped.
        for id in skipped {
            self.listeners.remove(&id);
        }
        if shared.database().read(|it| it.owes_confirmation(&shared.address)).unwrap_or(false) {
            drop(shared.write(Instant::now() + POLL / 2, |it| it.confirm_grants()));
        }
    }

    /// With thousands of names, the checks take at most a tenth of the time. One long check does
    /// not count, because the process may have been frozen during it.
    fn plan_next_check(&mut self, began: Instant, took: Duration) {
        let usual = mem::replace(&mut self.took, took).min(took);
        self.due = began + POLL.max(usual * 10);
    }

    /// Returns the waiters that are no longer queued. A store's waiters for a name are skipped
    /// together, so the others are looked up only if the earliest for some name is missing.
    fn skipped(&self, ledger: &Ledger<'_>) -> rusqlite::Result<Vec<RequestId>> {
        let mut earliest = HashMap::new();
        for (&id, listener) in &self.listeners {
            for name in &*listener.names {
                let first = earliest.entry(name).or_insert((listener.since, id));
                *first = (listener.since, id).min(*first);
            }
        }
        let earliest: HashSet<_> = earliest.into_values().map(|(_, id)| id).collect();
        if ledger.without_place(earliest.iter())?.is_empty() {
            return Ok(Vec::new());
        }
        ledger.without_place(self.listeners.keys())
    }
}

impl Ledger<'_> {
    fn without_place<'i>(
        &self,
        ids: impl Iterator<Item = &'i RequestId>,
    ) -> rusqlite::Result<Vec<RequestId>> {
        let mut missing = Vec::new();
        for id in ids {
            if !self.has_place(&id.to_string())? {
                missing.push(*id);
            }
        }
        Ok(missing)
    }

    /// Whether [`confirm_grants`](Self::confirm_grants) has work to do for this address.
    fn owes_confirmation(&self, address: &str) -> rusqlite::Result<bool> {
        let old = "SELECT 1 FROM lockset_lease WHERE bell = ?1 AND ends - ?2 < ?2 - since";
        self.transaction.prepare_cached(old)?.exists(params![address, self.now])
    }

    /// Confirms this store's grants that have gone half their TTL without a renewal. If they then
    /// expire, the store's other waiters keep their places.
    fn confirm_grants(&self) -> rusqlite::Result<()> {
        let confirm =
            "UPDATE lockset_lease SET bell = NULL WHERE bell = ?1 AND ends - ?2 < ?2 - since";
        self.execute(confirm, params![self.address, self.now]).map(drop)
    }

    /// Returns the request's grant, if it was made while the request waited at this address.
    fn grant_to(
        &self,
        name: &str,
        id: RequestId,
        address: &str,
    ) -> rusqlite::Result<Option<Grant>> {
        let mut query = self.transaction.prepare_cached(
            "SELECT fence, since FROM lockset_lease
             WHERE name = ?1 AND request = ?2 AND +bell = ?3 AND ends > ?4",
        )?;
        query.query_row(params![name, id.to_string(), address, self.now], grant).optional()
    }

    /// Returns the grants after the time `after` that the waiters at this address may not know of
    /// yet, each with the id of its request and its time. An address identifies one store.
    fn grants_after(
        &self,
        after: i64,
        address: &str,
    ) -> rusqlite::Result<Vec<(Option<RequestId>, i64, Grant)>> {
        let mut query = self.transaction.prepare_cached(
            "SELECT fence, since, request FROM lockset_lease
             WHERE bell = ?1 AND since > ?2 AND ends > ?3",
        )?;
        let leases = query.query_map(params![address, after, self.now], |row| {
            Ok((row.get::<_, String>(2)?.parse().ok(), row.get(1)?, grant(row)?))
        })?;
        leases.collect()
    }

    /// Returns the locks among `names` that have a dead holder, or whose first waiter is gone. A
    /// holder is dead if its lease has expired or its process has ended.
    fn stuck(&mut self, names: &HashSet<&str>) -> rusqlite::Result<Vec<String>> {
        let mut stuck = Vec::new();
        for &name in names {
            if !self.dead_holders(name, Look::All)?.is_empty() || self.gone_waiter(name)?.is_some()
            {
                stuck.push(name.to_owned());
            }
        }
        Ok(stuck)
    }

    /// Removes what [`stuck`](Self::stuck) looks for, and serves the waiters.
    fn unstick(&mut self, name: &String) -> rusqlite::Result<()> {
        self.end_dead_leases(slice::from_ref(name), Look::All)?;
        let mut changed = vec![name.clone()];
        changed.extend(self.dequeue_gone_waiters(name)?);
        self.serve(changed)
    }
}

fn grant(row: &Row<'_>) -> rusqlite::Result<Grant> {
    let fence = Fence::new(row.get::<_, i64>(0)?.cast_unsigned());
    Ok(Grant::new(fence, clock::instant(row.get(1)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_long_checks_delay_the_next_one() {
        let began = Instant::now();
        let long = Duration::from_secs(2);
        let mut waiting = Waiting::new();
        let pauses = [Duration::ZERO, long, Duration::ZERO, long, long].map(|took| {
            waiting.plan_next_check(began, took);
            waiting.due - began
        });
        assert_eq!(pauses, [POLL, POLL, POLL, POLL, long * 10]);
    }
}
