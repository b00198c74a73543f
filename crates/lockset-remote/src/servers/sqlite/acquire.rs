//! Acquires, renews and releases locks. Each of these operations is one transaction.

use std::time::Duration;

use lockset_api::Fence;
use rusqlite::types::FromSql;
use rusqlite::{Connection, OptionalExtension, Params, params};

use super::clock;
use super::wait::Signals;
use super::wake::ends_leases;
use crate::Request;
use crate::store::{Attempt, Raised, Renewed, SlotState, Withdrawn};

/// The longest time between two attempts of a waiter. The attempts are then frequent enough for the
/// waiter to keep its place in the queue.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// How long to wait before the next attempt if no lease blocks the request, but earlier waiters do.
const BEHIND_WAITERS: Duration = Duration::from_secs(1);

/// Each waiter retries this much later than the waiter ahead of it, so that the waiters do not all
/// check for a dead holder at once.
const STAGGER: Duration = Duration::from_millis(10);

/// The tables, as seen by one transaction.
pub(super) struct Ledger<'t> {
    /// The connection, on which the transaction is open.
    pub(super) transaction: &'t Connection,
    /// The time of the transaction. A write transaction reads the clock after it has excluded all
    /// other writers. So the time never decreases from one write transaction to the next.
    pub(super) now: i64,
    /// The address at which this process listens for signals.
    pub(super) address: &'t str,
    pub(super) signals: Signals,
    reserve: Reserve,
    /// Which failures the transaction must survive before its result may be reported.
    pub(super) must_outlive: Outlives,
}

impl<'t> Ledger<'t> {
    pub(super) fn new(transaction: &'t Connection, address: &'t str, reserve: Reserve) -> Self {
        let (now, signals) = (clock::now(), Signals::default());
        Self { transaction, now, address, signals, reserve, must_outlive: Outlives::Process }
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

    /// Grants the locks if they are free. Otherwise queues the request for the duration `stay`,
    /// unless `stay` is zero.
    ///
    /// A repeated attempt gets the same answer. It also renews the lease, because the engine
    /// measures the lease's time from the latest attempt.
    pub(super) fn attempt(&mut self, claim: &Claim, stay: Duration) -> rusqlite::Result<Attempt> {
        if let Some(latest) = self.fence_if_unused(claim)? {
            return self.grant(claim, latest, None).map(granted);
        }
        let has_waiters = self.first_with_waiters(&claim.names)?.is_some();
        // Many readers that were granted together may all repeat their attempts. Each finds its own
        // lease here, without reading the leases of the others.
        if !has_waiters
            && let Some(fence) = self.fence_of(&claim.names[0], &claim.id)?
            && self.renew(claim)? == Renewed::Yes
        {
            return Ok(granted(fence));
        }
        let mut room = self.room(claim)?;
        // A dead holder may be blocking this request or the earlier waiters.
        if (has_waiters || !room.is_free) && self.end_dead_leases(&claim.names)? > 0 {
            room = self.room(claim)?;
        }
        if let Some(fence) = self.renewed(claim, &room)? {
            // An expired lease may have made room for waiters.
            self.serve(&claim.names)?;
            return Ok(granted(fence));
        }
        if room.is_free && !has_waiters {
            return self.grant(claim, room.latest, None).map(granted);
        }
        if stay.is_zero() && !has_waiters {
            return Ok(Attempt::Busy { held: self.held(&room) });
        }
        if !stay.is_zero() {
            self.enqueue(claim, clock::nanos(stay))?;
        }
        // Earlier waiters may be gone, or an expired lease may have freed the lock for them.
        self.serve(&claim.names)?;
        let room = self.room(claim)?;
        if let Some(fence) = self.renewed(claim, &room)? {
            return Ok(granted(fence));
        }
        let held = self.held(&room);
        Ok(match self.place(claim)? {
            None => Attempt::Busy { held },
            Some(place) => {
                let held = held + STAGGER * place;
                Attempt::Queued { held: held.min(LONGEST_WAIT) }
            }
        })
    }

    /// Makes the leases last for the claim's TTL from now, if the request still holds all of them.
    pub(super) fn renew(&self, claim: &Claim) -> rusqlite::Result<Renewed> {
        for name in &claim.names {
            if self.fence_of(name, &claim.id)?.is_none() {
                return Ok(Renewed::Gone);
            }
        }
        for name in &claim.names {
            self.execute(
                "UPDATE lockset_lease SET ends = ?3 + ?4, ttl = ?4, bell = NULL
                 WHERE name = ?1 AND request = ?2",
                params![name, claim.id, self.now, claim.ttl],
            )?;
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
            "UPDATE lockset_lease SET process = ?3 WHERE name = ?1 AND request = ?2",
        )?;
        let mut names = claim.names.iter();
        names.try_for_each(|name| attach.execute(params![name, claim.id, process]).map(drop))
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
        if self.first_with_waiters(&claim.names)?.is_some() {
            self.dequeue(&claim.names, &claim.id)?;
            self.serve(&claim.names)?;
        }
        Ok(if held { Withdrawn::Freed } else { Withdrawn::NotHeld })
    }

    /// Adds a slot, and removes the name's lowest slots if the name has too many.
    pub(super) fn record_slot(&mut self, name: &str, slot: i64) -> rusqlite::Result<SlotState> {
        self.must_outlive = Outlives::PowerCut;
        self.execute(
            "CREATE TABLE IF NOT EXISTS lockset_slot (
                 name TEXT NOT NULL, slot INTEGER NOT NULL, PRIMARY KEY (name, slot)
             ) WITHOUT ROWID",
            [],
        )?;
        let add = "INSERT OR IGNORE INTO lockset_slot VALUES (?1, ?2)";
        let is_added = self.execute(add, params![name, slot])? == 1;
        let least = "SELECT slot FROM lockset_slot WHERE name = ?1 ORDER BY slot DESC LIMIT ?2, 1";
        let least = self.value(least, params![name, SlotState::KEPT as i64 - 1])?.unwrap_or(0);
        self.execute(
            "DELETE FROM lockset_slot WHERE name = ?1 AND slot < ?2",
            params![name, least],
        )?;
        Ok(SlotState::new_if(is_added && slot >= least))
    }

    /// Sets the fence of all locks, if the request still holds them and no lock has a greater
    /// fence.
    pub(super) fn raise(&mut self, claim: &Claim, fence: i64) -> rusqlite::Result<Raised> {
        for name in &claim.names {
            let is_held = self.fence_of(name, &claim.id)?.is_some();
            if !is_held || self.latest_fence(name)? > fence {
                return Ok(Raised::No);
            }
        }
        for name in &claim.names {
            self.set_fence(name, fence, claim.floor)?;
            let raise = "UPDATE lockset_lease SET fence = ?3 WHERE name = ?1 AND request = ?2";
            self.execute(raise, params![name, claim.id, fence])?;
        }
        Ok(Raised::Yes)
    }

    /// The fast path: returns the latest fence if the claim is for one lock that has neither holders
    /// nor waiters.
    fn fence_if_unused(&self, claim: &Claim) -> rusqlite::Result<Option<i64>> {
        let ([name], true) = (&claim.names[..], claim.weight <= claim.limit) else {
            return Ok(None);
        };
        let fence: Option<i64> = self.value(
            "SELECT coalesce((SELECT fence FROM lockset_lock WHERE name = ?1), 0)
             WHERE NOT EXISTS (SELECT 1 FROM lockset_lease WHERE name = ?1)
               AND NOT EXISTS (SELECT 1 FROM lockset_waiter WHERE name = ?1)",
            [name],
        )?;
        Ok(fence.map(|fence| fence.max(self.reserve.base)))
    }

    /// If the request holds its locks, renews them and returns its fence.
    fn renewed(&self, claim: &Claim, room: &Room) -> rusqlite::Result<Option<i64>> {
        match room.mine {
            Some(fence) if self.renew(claim)? == Renewed::Yes => Ok(Some(fence)),
            _ => Ok(None),
        }
    }

    /// Deletes the leases of processes that have ended. Returns how many leases it deleted.
    fn end_dead_leases(&mut self, names: &[String]) -> rusqlite::Result<usize> {
        let mut processes = self.transaction.prepare_cached(
            "SELECT DISTINCT process FROM lockset_lease WHERE name = ?1 AND process <> ?2",
        )?;
        let mut end = self
            .transaction
            .prepare_cached("DELETE FROM lockset_lease WHERE name = ?1 AND process = ?2")?;
        let mut ended = 0;
        for name in names {
            let others = processes.query_map(params![name, self.address], |row| row.get(0))?;
            for process in others.collect::<rusqlite::Result<Vec<String>>>()? {
                if !self.signals.may_live(&process) {
                    ended += end.execute([name, &process])?;
                }
            }
        }
        Ok(ended)
    }

    /// Returns how long to wait at most before the next attempt.
    fn held(&self, room: &Room) -> Duration {
        let soonest = room.soonest.map(|soonest| clock::duration(soonest - self.now));
        soonest.unwrap_or(BEHIND_WAITERS).max(Duration::from_millis(1))
    }

    /// Returns the combined state of the claimed locks. Deletes their expired leases.
    fn room(&self, claim: &Claim) -> rusqlite::Result<Room> {
        let mut room = Room { is_free: true, latest: 0, mine: None, soonest: None };
        for name in &claim.names {
            let state = self.lock_state(name, &claim.id)?;
            room.mine = state.mine;
            room.latest = room.latest.max(state.fence);
            if state.taken + claim.weight > claim.limit {
                room.is_free = false;
                let soonest = room.soonest.into_iter().chain(state.soonest).min();
                room.soonest = soonest;
            }
        }
        Ok(room)
    }

    /// Returns the request's fence for this lock, if the request still holds the lock.
    fn fence_of(&self, name: &str, id: &str) -> rusqlite::Result<Option<i64>> {
        let held = "SELECT fence FROM lockset_lease WHERE name = ?1 AND request = ?2 AND ends > ?3";
        self.value(held, params![name, id, self.now])
    }

    /// Returns the greatest fence that this lock can have had, even if a power cut has erased the
    /// record of that fence.
    fn latest_fence(&self, name: &str) -> rusqlite::Result<i64> {
        let fence = self.known_fence(name)?.unwrap_or(0);
        Ok(fence.max(self.reserve.base))
    }

    /// Returns the greatest recorded fence of this lock.
    pub(super) fn known_fence(&self, name: &str) -> rusqlite::Result<Option<i64>> {
        self.value("SELECT fence FROM lockset_lock WHERE name = ?1", [name])
    }

    /// Records the latest fence of a lock. If the fence was not reserved, reserves more fences. The
    /// reservation must be synced, so that a power cut cannot undo it.
    fn set_fence(&mut self, name: &str, fence: i64, floor: Option<i64>) -> rusqlite::Result<()> {
        let common = self.reserve.common_ceiling();
        let is_reserved = self.reserve.is_synced
            && (fence <= common
                || self
                    .transaction
                    .prepare_cached("SELECT 1 FROM lockset_lock WHERE name = ?1 AND ceiling >= ?2")?
                    .exists(params![name, fence])?);
        let ceiling = if is_reserved {
            common
        } else {
            self.must_outlive = Outlives::PowerCut;
            self.reserve.ceiling(fence, floor)
        };
        let record = "INSERT INTO lockset_lock (name, fence, ceiling) VALUES (?1, ?2, ?3)
                      ON CONFLICT (name) DO UPDATE
                      SET fence = excluded.fence, ceiling = max(ceiling, excluded.ceiling)";
        self.execute(record, params![name, fence, ceiling]).map(drop)
    }

    /// Returns the state of a lock, and deletes its expired leases.
    pub(super) fn lock_state(&self, name: &str, id: &str) -> rusqlite::Result<LockState> {
        let mut state = LockState { fence: self.latest_fence(name)?, ..LockState::default() };
        let mut has_expired = false;
        let mut leases = self.transaction.prepare_cached(
            "SELECT ends, weight, fence, request = ?2 FROM lockset_lease WHERE name = ?1",
        )?;
        let mut leases = leases.query(params![name, id])?;
        while let Some(lease) = leases.next()? {
            let ends: i64 = lease.get(0)?;
            if ends <= self.now {
                has_expired = true;
                continue;
            }
            state.taken += lease.get::<_, i64>(1)?;
            state.soonest = Some(state.soonest.map_or(ends, |soonest| soonest.min(ends)));
            if lease.get(3)? {
                state.mine = Some(lease.get(2)?);
            }
        }
        if has_expired {
            let end = "DELETE FROM lockset_lease WHERE name = ?1 AND ends <= ?2";
            self.execute(end, params![name, self.now])?;
        }
        Ok(state)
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
        let process = Some(address.unwrap_or(self.address)).filter(|process| ends_leases(process));
        for name in &claim.names {
            self.set_fence(name, fence, claim.floor)?;
            let Claim { id, weight, ttl, holder, note, .. } = claim;
            let (now, ends) = (self.now, self.now + ttl);
            self.execute(
                "INSERT INTO lockset_lease
                     (name, request, weight, fence, since, ends, holder, note, bell, ttl, process)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)",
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

#[derive(Debug, Default)]
pub(super) struct LockState {
    /// How much of the lock is held.
    pub(super) taken: i64,
    pub(super) fence: i64,
    /// The fence of the request in question, if it holds the lock.
    mine: Option<i64>,
    /// When the next lease expires.
    soonest: Option<i64>,
}

/// The combined state of the claimed locks.
struct Room {
    /// Whether there is room for the claim.
    is_free: bool,
    /// The latest fence of the claimed locks.
    latest: i64,
    /// The fence of the request's own lease, if it has one.
    mine: Option<i64>,
    /// When the first lease that blocks the claim expires.
    soonest: Option<i64>,
}

fn granted(fence: i64) -> Attempt {
    Attempt::Granted(Fence::new(fence.cast_unsigned()))
}

/// Which failures a committed transaction survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outlives {
    /// The transaction survives the end of any process, because the operating system still has the
    /// data in memory.
    Process,
    /// The transaction also survives a power cut.
    PowerCut,
}

impl Outlives {
    /// Returns the `synchronous` setting with which commits in WAL mode survive these failures.
    pub(super) fn synchronous(self) -> &'static str {
        match self {
            Self::Process => "NORMAL",
            Self::PowerCut => "FULL",
        }
    }
}

/// What one connection knows about reserved fences.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reserve {
    /// An upper bound for all fences that were granted before the machine last started. A power cut
    /// may have erased the records of those fences. So if a lock's latest recorded fence is less
    /// than `base`, `base` is used instead.
    base: i64,
    /// How many fences are reserved at once. When the machine starts, this many fences above `base`
    /// are reserved for every lock.
    size: i64,
    /// Whether the reservations that this connection reads are synced.
    ///
    /// SQLite shows a transaction to others only after its sync. But if all processes are killed
    /// during a sync, the next process that opens the file sees that transaction too, although it
    /// may not be synced. So before a connection relies on the reservations that it reads, it syncs
    /// a transaction of its own. This also syncs all earlier transactions.
    is_synced: bool,
}

impl Reserve {
    /// No reservations: each fence is synced.
    pub(super) const NONE: Self = Self::of(0, 0);

    pub(super) const fn of(base: i64, size: i64) -> Self {
        Self { base, size, is_synced: false }
    }

    /// Returns the greatest fence to reserve along with `fence`. In a quorum (several databases
    /// that grant a lock by majority), requests have a floor (a lower bound for the fence), and
    /// fences count microseconds of a clock. In that case, `size` is a number of milliseconds.
    fn ceiling(self, fence: i64, floor: Option<i64>) -> i64 {
        let step = if floor.is_some() { 1000 } else { 1 };
        fence.saturating_add(self.size * step)
    }

    /// Returns the greatest fence that is reserved for every lock when the machine starts.
    fn common_ceiling(self) -> i64 {
        self.base.saturating_add(self.size)
    }

    pub(super) fn mark_synced(&mut self) {
        self.is_synced = true;
    }
}
