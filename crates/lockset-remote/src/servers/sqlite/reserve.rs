//! The fences of locks, and their reservation, which lets most grants do without a sync.

use rusqlite::params;

use super::acquire::Ledger;

/// How many fences (fencing tokens) of a lock are reserved at once. After a restart of the machine,
/// a lock skips at most this many fences. In a quorum of stores, a thousand times as many are
/// reserved, because the fences of a quorum count microseconds.
pub(super) const RESERVE: i64 = 1000;

impl Ledger<'_> {
    /// Returns the greatest fence that these locks can have had, even if a sweep or a power cut has
    /// erased the record of that fence.
    pub(super) fn latest_fence(&self, names: &[String]) -> rusqlite::Result<i64> {
        let fence = "SELECT coalesce((SELECT fence FROM lockset_lock WHERE name = ?1), forgotten)
                     FROM lockset_schema";
        names.iter().try_fold(self.reserve.base, |latest, name| {
            Ok(latest.max(self.value(fence, [name])?.unwrap_or(0)))
        })
    }

    /// Returns the greatest recorded fence of this lock.
    pub(super) fn known_fence(&self, name: &str) -> rusqlite::Result<Option<i64>> {
        self.value("SELECT fence FROM lockset_lock WHERE name = ?1", [name])
    }

    /// Records the latest fence of a lock. If the fence was not reserved, reserves more fences. The
    /// reservation must be synced, so that a power cut cannot undo it.
    pub(super) fn set_fence(
        &mut self,
        name: &str,
        fence: i64,
        floor: Option<i64>,
    ) -> rusqlite::Result<()> {
        let common = self.reserve.common;
        let below_ceiling =
            "UPDATE lockset_lock SET fence = ?2, used = ?3 WHERE name = ?1 AND ceiling >= ?2";
        if self.reserve.is_synced
            && fence > common
            && self.execute(below_ceiling, params![name, fence, self.now])? == 1
        {
            return Ok(());
        }
        let ceiling = if self.reserve.is_synced && fence <= common {
            common
        } else {
            self.must_outlive = Outlives::PowerCut;
            self.has_reserved = true;
            self.reserve.ceiling(fence, floor)
        };
        let record = "INSERT INTO lockset_lock (name, fence, ceiling, used) VALUES (?1, ?2, ?3, ?4)
                      ON CONFLICT (name) DO UPDATE SET fence = excluded.fence,
                          ceiling = max(ceiling, excluded.ceiling), used = excluded.used";
        self.execute(record, params![name, fence, ceiling, self.now]).map(drop)
    }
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
    pub(super) base: i64,
    /// How many fences are reserved at once. When the machine starts, this many fences above `base`
    /// are reserved for every lock.
    size: i64,
    /// The greatest fence that is reserved for every lock.
    common: i64,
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
        Self { base, size, common: base.saturating_add(size), is_synced: false }
    }

    /// Returns the greatest fence to reserve along with `fence`. In a quorum (several databases
    /// that grant a lock by majority), requests have a floor (a lower bound for the fence), and
    /// fences count microseconds of a clock. In that case, `size` is a number of milliseconds.
    fn ceiling(self, fence: i64, floor: Option<i64>) -> i64 {
        let step = if floor.is_some() { 1000 } else { 1 };
        fence.saturating_add(self.size * step)
    }

    /// Records that a transaction was synced, in which the tables had this `base`. Sweeps raise the
    /// `base`, but a power cut may undo that until it is synced.
    pub(super) fn mark_synced(&mut self, base: i64) {
        self.is_synced = true;
        if self.size > 0 {
            self.common = base.saturating_add(self.size);
        }
    }
}
