//! The queue: how a lock passes from its holder to a waiter.

use std::collections::HashSet;
use std::slice;

use rusqlite::{OptionalExtension, params};

use super::acquire::{Claim, Ledger};
use crate::store::Passed;

/// The places in a queue are counted only up to this number.
pub(super) const LAST_PLACE: u32 = 10;

/// A request in the queue of one lock.
struct Waiter {
    /// Has only the name of that lock.
    claim: Claim,
    has_other_names: bool,
    place: i64,
    /// When the waiter loses its place, unless it repeats its attempt before that time.
    ends: i64,
    address: String,
}

impl Ledger<'_> {
    /// Whether any of these locks has waiters.
    pub(super) fn has_waiters(&self, names: &[String]) -> rusqlite::Result<bool> {
        let mut waiter = self
            .transaction
            .prepare_cached("SELECT 1 FROM lockset_waiter WHERE name = ?1 LIMIT 1")?;
        for name in names {
            if waiter.exists([name])? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds a claim (a request for locks) to the queue of each of its locks. The claim's places in
    /// these queues expire after the duration `stay`. If the claim is queued already, this method
    /// only renews its places.
    pub(super) fn enqueue(&self, claim: &Claim, stay: i64) -> rusqlite::Result<()> {
        let Claim { id, weight, limit, ttl, floor, holder, note, .. } = claim;
        let now = self.now;
        let ends = now + stay;
        let address = self.address;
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

    /// Removes a request from all its queues, and returns their names.
    pub(super) fn dequeue(&self, id: &str) -> rusqlite::Result<Vec<String>> {
        let names = self.values("SELECT name FROM lockset_waiter WHERE request = ?1", [id])?;
        if !names.is_empty() {
            self.execute("DELETE FROM lockset_waiter WHERE request = ?1", [id])?;
        }
        Ok(names)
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

    /// Returns how many waiters a lock has at most, without reading its whole queue. First removes
    /// the waiters at the front that are gone, so the result is zero if all are gone.
    pub(super) fn length_of_queue(&mut self, name: &String) -> rusqlite::Result<usize> {
        if !self.has_waiters(slice::from_ref(name))? {
            return Ok(0);
        }
        let changed = self.dequeue_gone_waiters(name)?;
        let span = "SELECT coalesce(
                        (SELECT max(place) FROM lockset_waiter WHERE name = ?1)
                        - (SELECT min(place) FROM lockset_waiter WHERE name = ?1) + 1, 0)";
        let length: i64 = self.value(span, [name])?.unwrap_or(0);
        self.serve(changed)?;
        Ok(usize::try_from(length).unwrap_or(usize::MAX))
    }

    /// Removes the lock's first waiters as long as they are gone. Returns the names of all queues
    /// that they have left.
    pub(super) fn dequeue_gone_waiters(&mut self, name: &str) -> rusqlite::Result<Vec<String>> {
        let mut changed = Vec::new();
        while let Some(id) = self.gone_waiter(name)? {
            changed.extend(self.dequeue(&id)?);
        }
        Ok(changed)
    }

    /// Returns the id of the lock's first waiter, if that waiter is gone.
    pub(super) fn gone_waiter(&mut self, name: &str) -> rusqlite::Result<Option<String>> {
        Ok(self.first_waiter(name)?.filter(|first| self.is_gone(first)).map(|first| first.claim.id))
    }

    /// Grants the locks to the first waiters, as long as there is room for them. A waiter for
    /// several locks has its turn when it is first in each queue.
    ///
    /// The first waiter in a queue loses its place if it has not repeated its attempt in time, or
    /// if its process has ended.
    pub(super) fn serve(&mut self, mut names: Vec<String>) -> rusqlite::Result<()> {
        while let Some(name) = names.pop() {
            let Some(waiter) = self.first_waiter(&name)? else { continue };
            if waiter.ends <= self.now || self.has_turn(&waiter)? {
                names.extend(self.admit(waiter)?);
            }
        }
        Ok(())
    }

    /// Returns the names in whose queues this request is first, and has other waiters behind it.
    pub(super) fn queues_led_by(&self, id: &str) -> rusqlite::Result<Vec<String>> {
        self.values(
            "SELECT name FROM lockset_waiter AS here WHERE request = ?1
             AND EXISTS (SELECT 1 FROM lockset_waiter WHERE name = here.name AND place > here.place)
             AND NOT EXISTS (
                 SELECT 1 FROM lockset_waiter WHERE name = here.name AND place < here.place)",
            [id],
        )
    }

    /// See [`LeaseStore::let_pass`](crate::LeaseStore::let_pass).
    pub(super) fn let_pass(&mut self, id: &str) -> rusqlite::Result<Passed> {
        // A waiter may be in many of these queues, but is examined only once.
        let mut seen = HashSet::from([id.to_owned()]);
        let mut changed = Vec::new();
        for name in self.queues_led_by(id)? {
            let mut place = i64::MIN;
            while let Some(waiter) = self.waiter_after(&name, place)? {
                place = waiter.place;
                if !seen.insert(waiter.claim.id.clone()) {
                    continue;
                }
                if self.is_gone(&waiter) || self.has_room_everywhere(&waiter.claim)? {
                    changed.extend(self.admit(waiter)?);
                } else if !waiter.has_other_names {
                    break;
                }
            }
        }
        self.serve(changed)?;
        Ok(if self.signals.has_any_due() { Passed::Some } else { Passed::None })
    }

    /// Ends the places in a lock's queue of each other store that has let a grant of that lock
    /// expire without confirming it. Must be called before the expired leases are deleted.
    pub(super) fn skip_silent_waiters(&self, name: &str) -> rusqlite::Result<()> {
        let silent: Vec<String> = self.values(
            "SELECT DISTINCT +bell FROM lockset_lease
             WHERE name = ?1 AND ends <= ?2 AND +bell <> ?3",
            params![name, self.now, self.address],
        )?;
        for address in silent {
            self.execute(
                "UPDATE lockset_waiter SET ends = ?3 WHERE request IN (
                     SELECT request FROM lockset_waiter WHERE name = ?1 AND bell = ?2)",
                params![name, address, self.now],
            )?;
        }
        Ok(())
    }

    /// Whether a request is queued, and its place has not expired.
    pub(super) fn has_place(&self, id: &str) -> rusqlite::Result<bool> {
        let ends =
            self.value("SELECT ends FROM lockset_waiter WHERE request = ?1 LIMIT 1", [id])?;
        Ok(ends.is_some_and(|ends: i64| ends > self.now))
    }

    /// Whether the waiter's place has expired, or its process has ended.
    fn is_gone(&mut self, waiter: &Waiter) -> bool {
        waiter.ends <= self.now || !self.signals.may_live(&waiter.address)
    }

    /// Takes a waiter out of its queues, and grants it its locks unless it is gone. Returns the
    /// names of the locks.
    fn admit(&mut self, waiter: Waiter) -> rusqlite::Result<Vec<String>> {
        // The search for room may have skipped the waiter since it was read.
        let is_gone = self.is_gone(&waiter) || !self.has_place(&waiter.claim.id)?;
        let mut claim = waiter.claim;
        if waiter.has_other_names {
            claim.names = self.dequeue(&claim.id)?;
        } else {
            // Unlike `dequeue`, this needs no temporary table.
            let leave = "DELETE FROM lockset_waiter WHERE name = ?1 AND place = ?2";
            self.execute(leave, params![claim.names[0], waiter.place])?;
        }
        if !is_gone {
            let latest = self.latest_fence(&claim.names)?;
            self.grant(&claim, latest, Some(&waiter.address))?;
            self.signals.add(&waiter.address);
        }
        Ok(claim.names)
    }

    /// Whether the first waiter of a queue is first in all its queues, and all its locks have room.
    ///
    /// The search begins at the name where the previous search ended, and wraps around. Otherwise,
    /// each release of one of many names would read all of them.
    fn has_turn(&self, waiter: &Waiter) -> rusqlite::Result<bool> {
        let claim = &waiter.claim;
        if !waiter.has_other_names {
            return self.has_room(&claim.names[0], claim);
        }
        let (least, previous): (String, String) = self
            .transaction
            .prepare_cached(
                "SELECT name, coalesce(blocker, '') FROM lockset_waiter
                 WHERE request = ?1 ORDER BY name LIMIT 1",
            )?
            .query_row([&claim.id], |row| Ok((row.get(0)?, row.get(1)?)))?;
        let Some(blocker) = self.blocker_from(&previous, claim)? else { return Ok(true) };
        if blocker != previous {
            self.execute(
                "UPDATE lockset_waiter INDEXED BY lockset_waiter_request SET blocker = ?3
                 WHERE request = ?1 AND name = ?2",
                [&claim.id, &least, &blocker],
            )?;
        }
        Ok(false)
    }

    /// Returns the first name, from `start` on and around, at which a queued claim has to wait.
    fn blocker_from(&self, start: &str, claim: &Claim) -> rusqlite::Result<Option<String>> {
        const FIRST: &str =
            "SELECT request FROM lockset_waiter WHERE name = ?1 ORDER BY place LIMIT 1";
        for names in [
            "SELECT name FROM lockset_waiter WHERE request = ?1 AND name >= ?2 ORDER BY name",
            "SELECT name FROM lockset_waiter WHERE request = ?1 AND name < ?2 ORDER BY name",
        ] {
            let mut names = self.transaction.prepare_cached(names)?;
            for name in names.query_map([&claim.id, start], |row| row.get(0))? {
                let name: String = name?;
                let first: Option<String> = self.value(FIRST, [&name])?;
                if first.as_ref() != Some(&claim.id) || !self.has_room(&name, claim)? {
                    return Ok(Some(name));
                }
            }
        }
        Ok(None)
    }

    /// Whether all locks of a queued claim have room for it.
    fn has_room_everywhere(&self, claim: &Claim) -> rusqlite::Result<bool> {
        let mut names = self
            .transaction
            .prepare_cached("SELECT name FROM lockset_waiter WHERE request = ?1")?;
        for name in names.query_map([&claim.id], |row| row.get::<_, String>(0))? {
            if !self.has_room(&name?, claim)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn has_room(&self, name: &str, claim: &Claim) -> rusqlite::Result<bool> {
        Ok(self.holders(name)?.taken + claim.weight <= claim.limit)
    }

    fn first_waiter(&self, name: &str) -> rusqlite::Result<Option<Waiter>> {
        self.waiter_after(name, i64::MIN)
    }

    fn waiter_after(&self, name: &str, place: i64) -> rusqlite::Result<Option<Waiter>> {
        self.transaction
            .prepare_cached(
                "SELECT request, weight, most, ttl, floor, holder, note, place, ends, bell, EXISTS (
                     SELECT 1 FROM lockset_waiter WHERE request = here.request AND name <> ?1)
                 FROM lockset_waiter AS here WHERE name = ?1 AND place > ?2 ORDER BY place LIMIT 1",
            )?
            .query_row(params![name, place], |row| {
                let claim = Claim {
                    id: row.get(0)?,
                    names: vec![name.to_owned()],
                    weight: row.get(1)?,
                    limit: row.get(2)?,
                    ttl: row.get(3)?,
                    floor: row.get(4)?,
                    holder: row.get(5)?,
                    note: row.get(6)?,
                };
                Ok(Waiter {
                    claim,
                    place: row.get(7)?,
                    ends: row.get(8)?,
                    address: row.get(9)?,
                    has_other_names: row.get(10)?,
                })
            })
            .optional()
    }
}
