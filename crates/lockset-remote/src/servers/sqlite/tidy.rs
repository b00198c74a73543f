//! Removes what is no longer needed: the rows of free locks, and what crashed processes have left.
//!
//! A *sweep* visits the next [`WINDOW`] locks in the order of their names. A store sweeps in its
//! first transaction, after every [`RELEASES`] released names, and once a minute.

use std::time::{Duration, Instant};

use rusqlite::params;

use super::acquire::Ledger;
use super::clock;
use super::worker::Shared;

/// A store sweeps whenever it has released this many names.
pub(super) const RELEASES: usize = 1000;

/// The most locks that one sweep visits. That takes a few milliseconds.
const WINDOW: i64 = 4000;

/// A sweep keeps this many of the most recently used free locks, so that their fences can be shown.
const KEPT: i64 = 1000;

/// No lock is forgotten while the table has no more rows than this.
const FEW: i64 = 1500;

/// How far a sweep raises the stored `base` above the forgotten fences. Lockset 0.1.6, which may
/// share the database, uses the same distance.
const HEADROOM: i64 = 1000;

/// How long expired leases and places stay. By then, the waiters behind them have been served.
const STALE: Duration = Duration::from_secs(60);

/// The result of a sweep.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Swept {
    has_forgotten: bool,
    /// Whether it has stopped before the last lock.
    is_midway: bool,
    /// Whether the locks were too many for one sweep.
    is_partial: bool,
}

/// The names after `after`, up to `last` or to the end.
#[derive(Default)]
struct Window {
    after: String,
    last: Option<String>,
}

impl Ledger<'_> {
    /// Sweeps often enough to keep up with this number of released names.
    pub(super) fn sweep_after(&mut self, released: usize) -> rusqlite::Result<()> {
        for _ in 0..=released / RELEASES {
            if !self.sweep()?.is_partial {
                break;
            }
        }
        Ok(())
    }

    fn sweep(&mut self) -> rusqlite::Result<Swept> {
        let locks = self.locks_up_to(WINDOW)?;
        let is_partial = locks == WINDOW;
        let window = if is_partial { self.next_window()? } else { Window::default() };
        for (name, request) in self.abandoned_leases(&window)? {
            self.end_lease(&name, &request)?;
        }
        for request in self.abandoned_waiters(&window)? {
            self.dequeue(&request)?;
        }
        let has_forgotten = locks > FEW && self.forget(&window)?;
        Ok(Swept { has_forgotten, is_midway: window.last.is_some(), is_partial })
    }

    /// Whether a sweep may find something to remove. Only reads.
    fn is_untidy(&mut self) -> rusqlite::Result<bool> {
        let all = Window::default();
        Ok(self.locks_up_to(FEW + 1)? > FEW
            || !self.abandoned_leases(&all)?.is_empty()
            || !self.abandoned_waiters(&all)?.is_empty())
    }

    fn locks_up_to(&self, most: i64) -> rusqlite::Result<i64> {
        let count = "SELECT count(*) FROM (SELECT 1 FROM lockset_lock LIMIT ?1)";
        self.value(count, [most]).map(Option::unwrap_or_default)
    }

    /// Returns the window after the previous one of any process.
    fn next_window(&self) -> rusqlite::Result<Window> {
        let after: String = self.value("SELECT swept FROM lockset_schema", [])?.unwrap_or_default();
        let last = "SELECT name FROM lockset_lock WHERE name > ?1 ORDER BY name LIMIT ?2, 1";
        let last: Option<String> = self.value(last, params![after, WINDOW - 1])?;
        self.execute("UPDATE lockset_schema SET swept = coalesce(?1, '')", [&last])?;
        Ok(Window { after, last })
    }

    /// Returns the names and ids of leases that have ended, and that no waiter is going to remove.
    fn abandoned_leases(&mut self, window: &Window) -> rusqlite::Result<Vec<(String, String)>> {
        // Here and below, the empty blob is greater than any text.
        let mut query = self.transaction.prepare_cached(
            "SELECT name, request, process, ends < ?3 FROM lockset_lease AS lease
             WHERE name > ?1 AND name <= coalesce(?2, x'') AND (ends < ?3 OR process <> ?4
                 AND NOT EXISTS (SELECT 1 FROM lockset_waiter WHERE name = lease.name))",
        )?;
        let stale = self.now - clock::nanos(STALE);
        let mut rows = query.query(params![window.after, window.last, stale, self.address])?;
        let mut abandoned = Vec::new();
        while let Some(row) = rows.next()? {
            if row.get(3)? || !self.signals.may_live(&row.get::<_, String>(2)?) {
                abandoned.push((row.get(0)?, row.get(1)?));
            }
        }
        Ok(abandoned)
    }

    /// Returns the ids of waiters whose places have long expired.
    fn abandoned_waiters(&self, window: &Window) -> rusqlite::Result<Vec<String>> {
        self.values(
            "SELECT request FROM lockset_waiter
             WHERE name > ?1 AND name <= coalesce(?2, x'') AND ends < ?3",
            params![window.after, window.last, self.now - clock::nanos(STALE)],
        )
    }

    /// Deletes the rows of free locks, except for the most recently used ones. Returns whether it
    /// has deleted any.
    ///
    /// This needs no sync: a power cut keeps or loses the deletions and the new marks together.
    fn forget(&self, window: &Window) -> rusqlite::Result<bool> {
        // A time in the future is from before a restart.
        let mut free = self.transaction.prepare_cached(
            "SELECT name, fence FROM lockset_lock AS lock
             WHERE name > ?1 AND name <= coalesce(?2, x'')
                 AND NOT EXISTS (SELECT 1 FROM lockset_lease WHERE name = lock.name)
                 AND NOT EXISTS (SELECT 1 FROM lockset_waiter WHERE name = lock.name)
             ORDER BY iif(used > ?3, 0, used) DESC, name DESC LIMIT ?4, -1",
        )?;
        let values = params![window.after, window.last, self.now, KEPT];
        let free = free.query_map(values, |row| Ok((row.get(0)?, row.get(1)?)))?;
        let free: Vec<(String, i64)> = free.collect::<Result<_, _>>()?;
        let Some(fence) = free.iter().map(|(_, fence)| *fence).max() else { return Ok(false) };
        for (name, _) in &free {
            self.execute("DELETE FROM lockset_lock WHERE name = ?1", [name])?;
        }
        self.execute(
            "UPDATE lockset_schema SET forgotten = max(forgotten, ?1), base = max(base, ?2)",
            [fence, fence.saturating_add(HEADROOM)],
        )?;
        Ok(true)
    }
}

/// The sweeps that a store makes by itself, so that an idle database becomes tidy too.
pub(super) struct Chores {
    due: Instant,
    /// The time from the previous sweep to the next one.
    pause: Duration,
    /// Whether a sweep of the current round through all locks has forgotten any.
    has_forgotten: bool,
}

impl Chores {
    /// The pause after the store is opened.
    const FIRST: Duration = Duration::from_secs(1);
    /// The pause within a round, in which other transactions get their turn.
    const SHORT: Duration = Duration::from_millis(50);
    const LONG: Duration = Duration::from_secs(60);

    pub(super) fn new() -> Self {
        Self { due: Instant::now() + Self::FIRST, pause: Self::FIRST, has_forgotten: false }
    }

    /// Returns how long the thread may sleep. The value changes rarely, since each change costs a
    /// system call.
    pub(super) const fn pause(&self) -> Duration {
        self.pause
    }

    pub(super) fn do_if_due(&mut self, shared: &Shared) {
        if Instant::now() < self.due {
            return;
        }
        let mut database = shared.database();
        // After an error, the next round tries again.
        let mut swept = Swept::default();
        if database.read(|ledger| ledger.is_untidy()).unwrap_or(false) {
            let until = Instant::now() + Self::SHORT;
            swept = database.write(until, &shared.address, |it| it.sweep()).unwrap_or_default();
        }
        database.shorten_log();
        self.has_forgotten |= swept.has_forgotten;
        let goes_on =
            swept.is_midway || (std::mem::take(&mut self.has_forgotten) && swept.is_partial);
        self.pause = if goes_on { Self::SHORT } else { Self::LONG };
        self.due = Instant::now() + self.pause;
    }
}
