//! Removes the rows of locks that are no longer in use.
//!
//! A *sweep* is sent along with a release, so it needs no round trip and no process that stays
//! alive. It first raises the *high-water mark*, the fence of the row with the empty name, to the
//! fences that it may remove. A new row starts above that mark.

use std::time::{Duration, Instant};

use super::sql::{CLOCK, FREE};
use super::tables::Tables;
use crate::mutex::Mutex;

/// How many free rows a sweep keeps: those that were granted last.
const KEPT: u32 = 64;

/// How many free rows a sweep considers. This bounds its time if earlier versions have left many.
const PAGE: u32 = 1000;

/// A store sweeps with its first release, and then after this many releases or this time.
const RELEASES: u32 = 32;
const INTERVAL: Duration = Duration::from_secs(10);

/// When the store has last swept, and how many releases it has made since.
#[derive(Default)]
pub(super) struct Sweeps(Mutex<Option<(Instant, u32)>>);

impl Sweeps {
    /// Counts a release, and returns the SQL of a sweep if one is due.
    pub(super) fn due(&self, tables: &Tables) -> Option<String> {
        let mut latest = self.0.lock();
        if let Some((time, releases)) = &mut *latest {
            *releases += 1;
            if *releases < RELEASES && time.elapsed() < INTERVAL {
                return None;
            }
        }
        *latest = Some((Instant::now(), 0));
        Some(sweep_sql(&tables.leases))
    }
}

/// Returns the SQL of a sweep. Only its reads have a `LIMIT`, because a write with a `LIMIT` is not
/// safe to replicate as a statement.
///
/// Two kinds of free rows stay, as in the sweeps of Lockset 0.1.6. A row with the fence 0 has never
/// been granted, and an administrator may have added it. A row whose fence is ahead of the clock
/// would raise the mark of all locks; but if the mark itself is ahead, the clock was set back, and
/// all new fences are ahead.
fn sweep_sql(leases: &str) -> String {
    let unused = format!("name > '' AND fence > 0 AND {FREE}");
    let page = format!(
        "(SELECT name, fence FROM {leases} WHERE {unused} \
         AND (fence <= {CLOCK} OR @lockset_mark > {CLOCK}) ORDER BY name LIMIT {PAGE}) AS page"
    );
    format!(
        "SELECT MAX(fence) INTO @lockset_mark FROM {leases} WHERE name = ''; \
         SELECT (SELECT fence FROM {page} ORDER BY fence DESC LIMIT {KEPT}, 1) INTO @lockset_old; \
         SELECT MAX(name), GREATEST(MAX(fence), @lockset_old) INTO @lockset_last, @lockset_top \
         FROM {page}; \
         INSERT INTO {leases} (name, fence) SELECT '', @lockset_top FROM DUAL \
         WHERE @lockset_top IS NOT NULL AND @lockset_mark IS NULL; \
         UPDATE {leases} SET fence = @lockset_top WHERE name = '' AND fence < @lockset_top; \
         DELETE FROM {leases} WHERE {unused} AND name <= @lockset_last \
         AND fence <= @lockset_old"
    )
}
