//! The queue: how a lock passes from its holder to a waiter, and how the waiter learns of the
//! grant.

use std::collections::HashMap;
use std::time::Duration;

use lockset_api::Fence;
use rusqlite::{OptionalExtension, params};
use tokio::time::timeout;

use super::Sqlite;
use super::acquire::{Claim, Ledger};
use super::clock;
use super::connection::State;
use super::wake::{Reach, Signal};
use crate::store::{Grant, StoreError, Wake};
use crate::{Request, RequestId};

/// The places in a queue are counted only up to this number.
const LAST_PLACE: u32 = 100;

/// Waits until the lock is granted or there is a reason to attempt again. Waits no longer than the
/// duration `held`.
pub(super) async fn wait(
    store: &Sqlite,
    request: &Request,
    held: Duration,
) -> Result<Wake, StoreError> {
    let news = store.worker.listen(request.id)?;
    Ok(match timeout(held, news).await {
        Ok(Ok(wake)) => wake,
        Ok(Err(_)) | Err(_) => Wake::Retry,
    })
}

impl State {
    /// Tells the waiters of this store what they have been granted.
    pub(super) fn report_grants(&mut self) {
        let grants = self.shared.database().read(|ledger| ledger.handed_over(&self.shared.address));
        // If the database cannot be read, the waiters' next attempts return the error.
        for (request, grant) in grants.unwrap_or_default() {
            self.tell(&request, Wake::Granted(grant));
        }
    }

    /// Makes one waiter of this store attempt again if its lock has a dead holder. A holder is dead
    /// if its lease has expired or its process has ended.
    ///
    /// A dead holder does not pass the lock on. But an attempt by any waiter grants the lock to the
    /// first waiter in the queue, so it does not matter which waiter attempts.
    pub(super) fn report_dead(&mut self) {
        let address = &self.shared.address;
        let waiter = self.shared.database().read(|ledger| ledger.waits_for_dead(address));
        if let Ok(Some(request)) = waiter {
            self.tell(&request, Wake::Retry);
        }
    }

    fn tell(&mut self, request: &str, news: Wake) {
        let id = request.parse().ok();
        if let Some(waiter) = id.and_then(|id: RequestId| self.waiting.remove(&id)) {
            let _ = waiter.send(news);
        }
    }
}

struct Waiter {
    claim: Claim,
    /// When the waiter loses its place, unless it repeats its attempt before that time.
    ends: i64,
    address: String,
}

impl Ledger<'_> {
    /// Returns the first of these locks that has waiters.
    pub(super) fn first_with_waiters<'n>(
        &self,
        names: &'n [String],
    ) -> rusqlite::Result<Option<&'n str>> {
        let mut waiter = self
            .transaction
            .prepare_cached("SELECT 1 FROM lockset_waiter WHERE name = ?1 LIMIT 1")?;
        for name in names {
            if waiter.exists([name])? {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Adds a claim (a request for locks) to the queue of each of its locks. The claim's places in
    /// these queues expire after the duration `stay`. If the claim is queued already, this method
    /// only renews its places.
    pub(super) fn enqueue(&self, claim: &Claim, stay: i64) -> rusqlite::Result<()> {
        let Claim { id, weight, limit, ttl, floor, holder, note, .. } = claim;
        let (now, ends, address) = (self.now, self.now + stay, self.address);
        let keep = "UPDATE lockset_waiter SET ends = ?2, bell = ?3 WHERE request = ?1";
        if self.execute(keep, params![id, ends, address])? > 0 {
            return Ok(());
        }
        for name in &claim.names {
            self.execute(
                "INSERT INTO lockset_waiter
                     (name, place, request, weight, most, ttl, floor, since, ends, holder, note, bell)
                 SELECT ?1, coalesce(max(place), 0) + 1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11
                 FROM lockset_waiter WHERE name = ?1",
                params![name, id, weight, limit, ttl, floor, now, ends, holder, note, address],
            )?;
        }
        Ok(())
    }

    pub(super) fn dequeue(&self, names: &[String], id: &str) -> rusqlite::Result<()> {
        let mut leave = self
            .transaction
            .prepare_cached("DELETE FROM lockset_waiter WHERE name = ?1 AND request = ?2")?;
        names.iter().try_for_each(|name| leave.execute(params![name, id]).map(drop))
    }

    /// Returns the claim's place in the queue for its first lock, counted from 1. A place beyond
    /// [`LAST_PLACE`] counts as that place, so that a long queue is not read to its end.
    pub(super) fn place(&self, claim: &Claim) -> rusqlite::Result<Option<u32>> {
        self.value(
            "SELECT (SELECT count(*) FROM (
                         SELECT 1 FROM lockset_waiter AS before
                         WHERE before.name = here.name AND before.place <= here.place LIMIT ?3))
             FROM lockset_waiter AS here INDEXED BY lockset_waiter_request
             WHERE here.request = ?1 AND here.name = ?2",
            params![claim.id, claim.names[0], LAST_PLACE],
        )
    }

    /// Grants the locks to the first waiters, as long as there is room for them. A waiter for
    /// several locks has its turn when it is first in each queue.
    ///
    /// The first waiter in a queue loses its place if it has not repeated its attempt in time, or
    /// if its process has ended.
    pub(super) fn serve(&mut self, names: &[String]) -> rusqlite::Result<()> {
        // For each lock: how much of it is held, and its latest fence. Both values are read only
        // once and then updated here, because there may be many holders and waiters.
        let mut known = HashMap::new();
        let mut todo = names.to_vec();
        while let Some(name) = todo.pop() {
            let Some(waiter) = self.first_waiter(&name)? else { continue };
            let Waiter { claim, ends, address } = &waiter;
            if *ends > self.now {
                let Some(latest) = self.turn_of(claim, &mut known)? else { continue };
                if self.signals.may_live(address) {
                    let fence = self.grant(claim, latest, Some(address))?;
                    self.signals.add(address);
                    for name in &claim.names {
                        let taken = known.get(name).map_or(0, |(taken, _)| *taken) + claim.weight;
                        known.insert(name.clone(), (taken, fence));
                    }
                }
            }
            self.dequeue(&claim.names, &claim.id)?;
            todo.extend(waiter.claim.names);
        }
        Ok(())
    }

    /// Returns the latest fence of a claim's locks if it is the claim's turn. A claim has its turn
    /// when all its locks have room for it and it is first in each queue.
    fn turn_of(
        &self,
        claim: &Claim,
        known: &mut HashMap<String, (i64, i64)>,
    ) -> rusqlite::Result<Option<i64>> {
        let mut latest = 0;
        for name in &claim.names {
            let is_first = self.first_id(name)?.is_some_and(|first| first == claim.id);
            let (taken, fence) = match known.get(name) {
                Some(known) => *known,
                None => {
                    let state = self.lock_state(name, &claim.id)?;
                    *known.entry(name.clone()).insert_entry((state.taken, state.fence)).get()
                }
            };
            if !is_first || taken + claim.weight > claim.limit {
                return Ok(None);
            }
            latest = latest.max(fence);
        }
        Ok(Some(latest))
    }

    fn first_id(&self, name: &str) -> rusqlite::Result<Option<String>> {
        self.value(
            "SELECT request FROM lockset_waiter WHERE name = ?1 ORDER BY place LIMIT 1",
            [name],
        )
    }

    fn first_waiter(&self, name: &str) -> rusqlite::Result<Option<Waiter>> {
        let first = self
            .transaction
            .prepare_cached(
                "SELECT request, weight, most, ttl, floor, holder, note, ends, bell
                 FROM lockset_waiter WHERE name = ?1 ORDER BY place LIMIT 1",
            )?
            .query_row([name], |row| {
                let claim = Claim {
                    id: row.get(0)?,
                    names: Vec::new(),
                    weight: row.get(1)?,
                    limit: row.get(2)?,
                    ttl: row.get(3)?,
                    floor: row.get(4)?,
                    holder: row.get(5)?,
                    note: row.get(6)?,
                };
                Ok(Waiter { claim, ends: row.get(7)?, address: row.get(8)? })
            })
            .optional()?;
        let Some(mut waiter) = first else { return Ok(None) };
        let mut names = self
            .transaction
            .prepare_cached("SELECT name FROM lockset_waiter WHERE request = ?1")?;
        let names = names.query_map([&waiter.claim.id], |row| row.get(0))?;
        waiter.claim.names = names.collect::<Result<_, _>>()?;
        Ok(Some(waiter))
    }

    /// Returns the grants that the waiters at this address may not know of yet, each with the id of
    /// its request. An address identifies the store of one process.
    fn handed_over(&self, address: &str) -> rusqlite::Result<Vec<(String, Grant)>> {
        let mut query = self.transaction.prepare_cached(
            "SELECT request, fence, since FROM lockset_lease WHERE bell = ?1 AND ends > ?2",
        )?;
        let leases = query.query_map(params![address, self.now], |row| {
            let fence = Fence::new(row.get::<_, i64>(1)?.cast_unsigned());
            Ok((row.get(0)?, Grant::new(fence, clock::instant(row.get(2)?))))
        })?;
        leases.collect()
    }

    /// Returns a waiter at this address that waits for a lock with a dead holder: the holder's
    /// lease has expired, or its process has ended.
    fn waits_for_dead(&mut self, address: &str) -> rusqlite::Result<Option<String>> {
        // The query returns a row for each other process that holds a lock for which this store has
        // waiters. One more row, whose process is NULL, stands for all expired leases. `CROSS JOIN`
        // makes SQLite read the leases first: usually there are fewer leases than waiters.
        let mut query = self.transaction.prepare_cached(
            "SELECT waiter.request, iif(lease.ends > ?2, lease.process, NULL)
             FROM lockset_lease AS lease CROSS JOIN lockset_waiter AS waiter
                 ON waiter.name = lease.name
             WHERE waiter.bell = ?1 AND (lease.ends <= ?2 OR lease.process <> ?1)
             GROUP BY 2",
        )?;
        let mut rows = query.query(params![address, self.now])?;
        while let Some(row) = rows.next()? {
            let process: Option<String> = row.get(1)?;
            if process.is_none_or(|process| !self.signals.may_live(&process)) {
                return row.get(0).map(Some);
            }
        }
        Ok(None)
    }
}

/// Maps the address of a holder's or waiter's process to two facts: whether the process can be
/// reached, and whether it must be woken. Each address is checked only once.
#[derive(Debug, Default)]
pub(super) struct Signals(HashMap<String, (Reach, bool)>);

impl Signals {
    /// Whether the process at this address lives, or may live.
    pub(super) fn may_live(&mut self, address: &str) -> bool {
        let found = self.0.entry(address.to_owned());
        let (reach, _) = found.or_insert_with(|| (Reach::of(address), false));
        !matches!(reach, Reach::Gone)
    }

    fn add(&mut self, address: &str) {
        if let Some((_, is_due)) = self.0.get_mut(address) {
            *is_due = true;
        }
    }

    /// Whether a waiter at this address has been granted a lock, but gets no signal.
    pub(super) fn is_left_to_poll(&self, address: &str) -> bool {
        matches!(self.0.get(address), Some((Reach::Unknown, true)))
    }

    /// Returns the signals to send after the commit.
    pub(super) fn into_due(self) -> Vec<Signal> {
        let due = self.0.into_values().filter_map(|(reach, is_due)| match reach {
            Reach::Signal(signal) if is_due => Some(signal),
            _ => None,
        });
        due.collect()
    }
}
