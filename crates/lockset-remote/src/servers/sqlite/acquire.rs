//! Acquires, renews and releases locks. Each of these operations is one transaction.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Fence, Name};
use rusqlite::types::FromSql;
use rusqlite::{Connection, OptionalExtension, Params, Row, params};

use super::clock;
use super::queue::LAST_PLACE;
use super::reserve::{Outlives, Reserve};
use super::wake::{POLL, Signals};
use crate::holder::{MOVED, UNMOVED, hash};
use crate::request::{Mode, Request, RequestId};
use crate::store::{Attempt, Raised, Relayed, Renewed, Withdrawn};

/// The longest time between two attempts of a waiter. The attempts are then frequent enough for the
/// waiter to keep its place in the queue.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// How long to wait before the next attempt if no lease blocks the request, but earlier waiters do.
const BEHIND_WAITERS: Duration = Duration::from_secs(1);

/// Each waiter retries this much later than the waiter ahead of it, so that the waiters do not all
/// check for a dead holder at once.
const STAGGER: Duration = Duration::from_millis(10);

/// A waiter retries this much later for each of its names, since its attempts take longer.
const PER_NAME: Duration = Duration::from_millis(1);

/// The tables, as seen by one transaction.
pub(super) struct Ledger<'t> {
    /// The connection, on which the transaction is open.
    pub(super) transaction: &'t Connection,
    /// The time of the transaction. A write transaction reads the clock after it has excluded all
    /// other writers. So the time never decreases from one write transaction to the next.
    pub(super) now: i64,
    /// The address at which this process listens for signals.
    pub(super) address: &'t str,
    pub(super) signals: &'t mut Signals,
    pub(super) reserve: Reserve,
    /// How many names the transaction has released.
    pub(super) released: usize,
    /// Which failures the transaction must survive before its result may be reported.
    pub(super) must_outlive: Outlives,
    /// Whether the transaction has reserved fences.
    pub(super) has_reserved: bool,
}

impl<'t> Ledger<'t> {
    pub(super) fn new(
        transaction: &'t Connection,
        address: &'t str,
        reserve: Reserve,
        signals: &'t mut Signals,
    ) -> Self {
        signals.reset();
        Self {
            transaction,
            now: clock::now(),
            address,
            signals,
            reserve,
            released: 0,
            must_outlive: Outlives::Process,
            has_reserved: false,
        }
    }

    /// Runs a statement, and returns how many rows it has changed.
    pub(super) fn execute(&self, sql: &str, values: impl Params) -> rusqlite::Result<usize> {
        self.transaction.prepare_cached(sql)?.execute(values)
    }

    /// Returns the first value that a query finds.
    pub(super) fn value<T: FromSql>(
        &self,
        sql: &str,
        values: impl Params,
    ) -> rusqlite::Result<Option<T>> {
        self.transaction.prepare_cached(sql)?.query_row(values, |row| row.get(0)).optional()
    }

    /// Returns the first value of each row that a query finds.
    pub(super) fn values<T: FromSql>(
        &self,
        sql: &str,
        values: impl Params,
    ) -> rusqlite::Result<Vec<T>> {
        self.transaction.prepare_cached(sql)?.query_map(values, |row| row.get(0))?.collect()
    }

    /// Grants the locks if they are free. Otherwise queues the request for the duration `stay`,
    /// unless `stay` is zero.
    ///
    /// A repeated attempt gets the same answer. It also renews the lease, because the engine
    /// measures the lease's time from the latest attempt.
    pub(super) fn attempt(&mut self, claim: &Claim, stay: Duration) -> rusqlite::Result<Attempt> {
        if let Some(latest) = self.fence_if_unused(claim)? {
            return self.grant(claim, latest, None).map(granted);
        }
        if let Some(fence) = self.renewed(claim)? {
            return Ok(granted(fence));
        }
        let mut has_waiters = self.has_waiters(&claim.names)?;
        let mut blocked_for = self.blocked_for(claim)?;
        // A dead holder may be blocking this request or the earlier waiters. If the request stays,
        // the store's checks find the dead holders that the first look misses.
        let needs_all = blocked_for.is_some() && claim.weight < claim.limit && stay < POLL * 2;
        let look = if needs_all { Look::All } else { Look::First };
        if (has_waiters || blocked_for.is_some()) && self.end_dead_leases(&claim.names, look)? {
            blocked_for = self.blocked_for(claim)?;
        }
        if has_waiters {
            // Earlier waiters may be gone, or an expired lease may have freed the lock for them.
            self.serve(claim.names.clone())?;
            if let Some(fence) = self.renewed(claim)? {
                return Ok(granted(fence));
            }
            has_waiters = self.has_waiters(&claim.names)?;
            blocked_for = self.blocked_for(claim)?;
        }
        if !has_waiters && blocked_for.is_none() {
            let latest = self.latest_fence(&claim.names)?;
            return self.grant(claim, latest, None).map(granted);
        }
        if !stay.is_zero() {
            self.enqueue(claim, clock::nanos(stay))?;
        }
        let held = blocked_for.unwrap_or(BEHIND_WAITERS).max(Duration::from_millis(1));
        Ok(match self.place(claim)? {
            None if claim.floor.is_some() && !has_waiters => self.name_rival(claim, held)?,
            None => Attempt::Busy { held },
            Some(LAST_PLACE) => Attempt::Queued { held: LONGEST_WAIT },
            Some(place) => {
                let names = u32::try_from(claim.names.len()).unwrap_or(u32::MAX);
                let held = held + STAGGER * place + PER_NAME * names;
                Attempt::Queued { held: held.min(LONGEST_WAIT) }
            }
        })
    }

    /// Returns the answer that tells a quorum which request has the vote.
    fn name_rival(&self, claim: &Claim, held: Duration) -> rusqlite::Result<Attempt> {
        let holder = "SELECT request FROM lockset_lease WHERE name = ?1 LIMIT 1";
        for name in &claim.names {
            if let Some(id) = self.value::<String>(holder, [name])? {
                return Ok(Attempt::VotedFor { rival: hash(&id), held });
            }
        }
        Ok(Attempt::Busy { held })
    }

    /// Makes the leases last for the claim's TTL from now, if the request still holds all of them.
    pub(super) fn renew(&self, claim: &Claim) -> rusqlite::Result<Renewed> {
        self.renew_names(claim.names.iter().map(String::as_str), &claim.id, claim.ttl)
    }

    /// Renews several requests, and returns the answers in the same order.
    ///
    /// The leases are visited in the order of their rows, so that no page is read twice.
    pub(super) fn renew_many(&self, batch: &[Due]) -> rusqlite::Result<Vec<Renewed>> {
        let mut order: Vec<usize> = (0..batch.len()).collect();
        order.sort_unstable_by_key(|&at| (batch[at].names[0].as_str(), batch[at].id));
        let mut answers = vec![Renewed::Gone; batch.len()];
        for at in order {
            let Due { id, names, ttl } = &batch[at];
            answers[at] =
                self.renew_names(names.iter().map(Name::as_str), &id.to_string(), *ttl)?;
        }
        Ok(answers)
    }

    fn renew_names<'n>(
        &self,
        names: impl Iterator<Item = &'n str> + Clone,
        id: &str,
        ttl: i64,
    ) -> rusqlite::Result<Renewed> {
        // The first update checks the first name, so a lease with one name takes one statement.
        for name in names.clone().skip(1) {
            if self.fence_of(name, id)?.is_none() {
                return Ok(Renewed::Gone);
            }
        }
        let renew = "UPDATE lockset_lease SET ends = ?3 + ?4, ttl = ?4, bell = NULL
                     WHERE name = ?1 AND request = ?2 AND ends > ?3";
        for name in names {
            if self.execute(renew, params![name, id, self.now, ttl])? == 0 {
                return Ok(Renewed::Gone);
            }
        }
        Ok(Renewed::Yes)
    }

    /// Renews leases that were detached from their process, and attaches them to this process.
    pub(super) fn resume(&self, claim: &Claim) -> rusqlite::Result<Renewed> {
        let renewed = self.renew(claim)?;
        if renewed == Renewed::Yes {
            self.attach(claim, Some(self.address))?;
        }
        Ok(renewed)
    }

    /// Attaches the request's leases to a process, so that they end when that process ends. With
    /// `None`, the leases belong to no process, and last until they expire or are released.
    ///
    /// A renewal must not call this method. The renewal may run late, after its process has put the
    /// lease into a ticket and another process has resumed the lease. It would then attach the
    /// lease to the wrong process.
    pub(super) fn attach(&self, claim: &Claim, process: Option<&str>) -> rusqlite::Result<()> {
        let mut attach = self.transaction.prepare_cached(
            "UPDATE lockset_lease SET process = ?3, holder = replace(holder, ?4, ?5)
             WHERE name = ?1 AND request = ?2",
        )?;
        claim.names.iter().try_for_each(|name| {
            attach.execute(params![name, claim.id, process, UNMOVED, MOVED]).map(drop)
        })
    }

    /// Releases the request's leases and its places in the queues, and serves the waiters.
    pub(super) fn release(&mut self, claim: &Claim) -> rusqlite::Result<Withdrawn> {
        let mut held = true;
        // `RETURNING` would save the second statement, but makes SQLite build a temporary table.
        let end = "DELETE FROM lockset_lease WHERE name = ?1 AND request = ?2 AND ends > ?3";
        for name in &claim.names {
            if self.execute(end, params![name, claim.id, self.now])? == 0 {
                held = false;
                self.execute(end, params![name, claim.id, i64::MIN])?;
            }
        }
        if self.has_waiters(&claim.names)? {
            // A revocation has only one of the request's names.
            let mut names = self.dequeue(&claim.id)?;
            names.extend_from_slice(&claim.names);
            self.serve(names)?;
        }
        self.released += claim.names.len();
        Ok(if held { Withdrawn::Freed } else { Withdrawn::NotHeld })
    }

    /// Sets the fence of all locks, if the request still holds them and no lock has a greater
    /// fence.
    pub(super) fn raise(&mut self, claim: &Claim, fence: i64) -> rusqlite::Result<Raised> {
        for name in &claim.names {
            let is_held = self.fence_of(name, &claim.id)?.is_some();
            if !is_held || self.known_fence(name)?.is_none_or(|known| known > fence) {
                return Ok(Raised::No);
            }
        }
        self.replace_fence(claim, fence)?;
        Ok(Raised::Yes)
    }

    /// See [`Relay::pass_on`](crate::store::Relay::pass_on).
    pub(super) fn pass_on(
        &mut self,
        claim: &Claim,
        latest: Fence,
        successors: u32,
    ) -> rusqlite::Result<Relayed> {
        let name = &claim.names[0];
        let held = self.fence_of(name, &claim.id)?;
        if held.is_some_and(|fence| fence.cast_unsigned() != latest.value()) {
            return Ok(Relayed::Outdated);
        }
        let waiters = self.length_of_queue(name)?;
        let Some(held) = held.filter(|_| waiters == 0 && successors > 0) else {
            return Ok(Relayed::Released { withdrawn: self.release(claim)?, waiters });
        };
        // The lock's fence is above the lease's if another store has found a new boot id.
        let fence = self.latest_fence(&claim.names)?.max(held) + i64::from(successors);
        self.replace_fence(claim, fence)?;
        self.renew(claim)?;
        Ok(Relayed::Kept(Fence::new(fence.cast_unsigned())))
    }

    /// Sets the fence of the claim's locks and of its leases.
    fn replace_fence(&mut self, claim: &Claim, fence: i64) -> rusqlite::Result<()> {
        for name in &claim.names {
            self.set_fence(name, fence, claim.floor)?;
            let raise = "UPDATE lockset_lease SET fence = ?3 WHERE name = ?1 AND request = ?2";
            self.execute(raise, params![name, claim.id, fence])?;
        }
        Ok(())
    }

    /// The fast path: returns the latest fence if the claim is for one lock that has neither holders
    /// nor waiters.
    fn fence_if_unused(&self, claim: &Claim) -> rusqlite::Result<Option<i64>> {
        let ([name], true) = (&claim.names[..], claim.weight <= claim.limit) else {
            return Ok(None);
        };
        let fence: Option<i64> = self.value(
            "SELECT coalesce((SELECT fence FROM lockset_lock WHERE name = ?1),
                             (SELECT forgotten FROM lockset_schema))
             WHERE NOT EXISTS (SELECT 1 FROM lockset_lease WHERE name = ?1)
               AND NOT EXISTS (SELECT 1 FROM lockset_waiter WHERE name = ?1)",
            [name],
        )?;
        Ok(fence.map(|fence| fence.max(self.reserve.base)))
    }

    /// If the request holds its locks, renews them and returns its fence.
    fn renewed(&self, claim: &Claim) -> rusqlite::Result<Option<i64>> {
        match self.fence_of(&claim.names[0], &claim.id)? {
            Some(fence) if self.renew(claim)? == Renewed::Yes => Ok(Some(fence)),
            _ => Ok(None),
        }
    }

    /// Deletes the leases of dead holders. Returns whether there were any.
    pub(super) fn end_dead_leases(
        &mut self,
        names: &[String],
        look: Look,
    ) -> rusqlite::Result<bool> {
        let mut has_ended = false;
        for name in names {
            let mut dead = self.dead_holders(name, look)?;
            if !dead.is_empty() {
                self.skip_silent_waiters(name)?;
            }
            while !dead.is_empty() {
                dead.iter().try_for_each(|id| self.end_lease(name, id))?;
                has_ended = true;
                dead = self.dead_holders(name, look)?;
            }
        }
        Ok(has_ended)
    }

    /// Returns the ids of holders whose leases have expired, or whose processes have ended.
    pub(super) fn dead_holders(&mut self, name: &str, look: Look) -> rusqlite::Result<Vec<String>> {
        let mut query = self.transaction.prepare_cached(
            "SELECT request, ends <= ?2, nullif(process, ?3) FROM lockset_lease
             WHERE name = ?1 LIMIT ?4",
        )?;
        let most = match look {
            Look::First => 4,
            Look::All => i64::MAX,
        };
        let mut leases = query.query(params![name, self.now, self.address, most])?;
        let mut dead = Vec::new();
        while let Some(lease) = leases.next()? {
            let process: Option<String> = lease.get(2)?;
            if lease.get(1)? || process.is_some_and(|process| !self.signals.may_live(&process)) {
                dead.push(lease.get(0)?);
            }
        }
        Ok(dead)
    }

    pub(super) fn end_lease(&self, name: &str, id: &str) -> rusqlite::Result<()> {
        self.execute("DELETE FROM lockset_lease WHERE name = ?1 AND request = ?2", [name, id])
            .map(drop)
    }

    /// Returns the time until the first lease that blocks the claim expires, or `None` if all its
    /// locks have room. Deletes their expired leases.
    fn blocked_for(&self, claim: &Claim) -> rusqlite::Result<Option<Duration>> {
        let mut soonest = None;
        for name in &claim.names {
            let holders = self.holders(name)?;
            if holders.taken + claim.weight > claim.limit {
                let left = holders.soonest.map(|ends| clock::duration(ends - self.now));
                let left = left.unwrap_or(BEHIND_WAITERS);
                soonest = Some(left.min(soonest.unwrap_or(left)));
            }
        }
        Ok(soonest)
    }

    /// Returns the request's fence for this lock, if the request still holds the lock.
    fn fence_of(&self, name: &str, id: &str) -> rusqlite::Result<Option<i64>> {
        let held = "SELECT fence FROM lockset_lease WHERE name = ?1 AND request = ?2 AND ends > ?3";
        self.value(held, params![name, id, self.now])
    }

    /// Returns how much of a lock is held, and deletes its expired leases. Reads all leases only if
    /// one of them may have expired.
    pub(super) fn holders(&self, name: &str) -> rusqlite::Result<Holders> {
        const { assert!(Mode::MOST == 1_073_741_824, "the triggers have this number") };
        // Without a row in `lockset_share`, a lock has at most one lease.
        let mut query = self.transaction.prepare_cached(
            "SELECT coalesce(taken, weight), coalesce(soonest, ends)
             FROM lockset_lease LEFT JOIN lockset_share USING (name) WHERE name = ?1 LIMIT 1",
        )?;
        let mut read = || {
            let row = |row: &Row<'_>| Ok(Holders { taken: row.get(0)?, soonest: row.get(1)? });
            query.query_row([name], row).optional().map(Option::unwrap_or_default)
        };
        let holders = read()?;
        if holders.soonest.is_none_or(|soonest| soonest > self.now) {
            return Ok(holders);
        }
        self.skip_silent_waiters(name)?;
        let expired = "DELETE FROM lockset_lease WHERE name = ?1 AND ends <= ?2";
        self.execute(expired, params![name, self.now])?;
        self.execute(
            "UPDATE lockset_share
             SET soonest = (SELECT min(ends) FROM lockset_lease WHERE name = ?1) WHERE name = ?1",
            [name],
        )?;
        read()
    }

    /// Grants all locks of a claim, with a fence above `latest`, the greatest fence that the locks
    /// have had. If the claim comes from the queue, `address` is where the waiter's process
    /// listens. Otherwise `address` is `None`, because the answer to the current attempt reports
    /// the grant.
    pub(super) fn grant(
        &mut self,
        claim: &Claim,
        latest: i64,
        address: Option<&str>,
    ) -> rusqlite::Result<i64> {
        let fence = claim.floor.unwrap_or(0).max(latest + 1);
        let process = address.unwrap_or(self.address);
        for name in &claim.names {
            self.set_fence(name, fence, claim.floor)?;
            let Claim { id, weight, ttl, holder, note, .. } = claim;
            let now = self.now;
            let ends = now + ttl;
            self.execute(
                "INSERT INTO lockset_lease
                     (name, request, weight, fence, since, ends, holder, note, bell, ttl, process,
                      edition)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, 1)",
                params![name, id, weight, fence, now, ends, holder, note, address, ttl, process],
            )?;
        }
        Ok(fence)
    }
}

/// A request, in the types of the tables.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) id: String,
    pub(super) names: Vec<String>,
    pub(super) weight: i64,
    pub(super) limit: i64,
    /// In nanoseconds.
    pub(super) ttl: i64,
    pub(super) floor: Option<i64>,
    pub(super) holder: String,
    pub(super) note: Option<String>,
}

impl From<&Request> for Claim {
    fn from(request: &Request) -> Self {
        Self {
            id: request.id.to_string(),
            names: request.names.iter().map(|name| name.as_str().to_owned()).collect(),
            weight: request.mode.weight().into(),
            limit: request.mode.limit().into(),
            ttl: clock::nanos(request.ttl),
            // SQLite's integers are signed. A floor that does not fit cannot come from a valid
            // clock, so it is ignored.
            floor: request.floor.map(|floor| i64::try_from(floor.value()).unwrap_or(0)),
            holder: request.holder.to_string(),
            note: request.note.as_deref().map(str::to_owned),
        }
    }
}

/// What a batch needs of a request to renew it. Unlike a [`Claim`], it allocates nothing, which saves
/// a fifth of the renewal's time.
pub(super) struct Due {
    id: RequestId,
    names: Arc<[Name]>,
    /// In nanoseconds.
    ttl: i64,
}

impl From<&Request> for Due {
    fn from(request: &Request) -> Self {
        Self { id: request.id, names: Arc::clone(&request.names), ttl: clock::nanos(request.ttl) }
    }
}

/// The holders of a lock, taken together.
#[derive(Default)]
pub(super) struct Holders {
    /// How much of the lock is held.
    pub(super) taken: i64,
    /// No lease expires before this time.
    soonest: Option<i64>,
}

/// Which holders of a lock are checked for signs of life.
#[derive(Clone, Copy)]
pub(super) enum Look {
    /// Only a few. That is enough for an exclusive request, which any live holder blocks.
    First,
    All,
}

fn granted(fence: i64) -> Attempt {
    Attempt::Granted(Fence::new(fence.cast_unsigned()))
}
