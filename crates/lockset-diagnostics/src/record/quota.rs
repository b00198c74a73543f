//! Limits the memory that leaked guards keep.
//!
//! A guard that is never dropped keeps its record, and the page of that record. A page is *left* if
//! its thread has ended or has replaced it. Once too many left pages remain, each sweep blames each
//! of them on the line of its first record. A line with more than its share records no further
//! holds. So a leak stops only its own line, and all waits are still recorded.
//!
//! # Notes about memory ordering
//!
//! All accesses are Relaxed, because the counts guard no data. Only the sweeping thread uses
//! `BLAMED`, and the list of pages orders one sweep after another.

use core::ptr;
use core::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::Relaxed};

use super::entry::Site;
use super::{check_each_hold, row_of};

/// Up to this many left pages, no line has a limit. They have room for 131,072 guards, in 12 MB.
const FREE_PAGES: usize = 2_048;
/// Beyond that, a line may keep this many pages.
const SHARE_PAGES: u8 = 32;
/// Beyond that, the lines are counted again after this many further pages.
const STEP_PAGES: usize = 16;

/// Two lines that share a row share a limit.
const ROWS: usize = 4_096;

static LEFT: AtomicUsize = AtomicUsize::new(0);
static ALLOWED: AtomicUsize = AtomicUsize::new(FREE_PAGES);
static BLAMED: [AtomicU8; ROWS] = [const { AtomicU8::new(0) }; ROWS];
static IS_OVER: [AtomicBool; ROWS] = [const { AtomicBool::new(false) }; ROWS];

/// Returns whether `site` may record no further hold.
pub(super) fn is_over(site: Site) -> bool {
    row_of(&IS_OVER, ptr::from_ref(site).addr()).load(Relaxed)
}

pub(super) fn count_left_page() {
    LEFT.fetch_add(1, Relaxed);
    if needs_count() {
        check_each_hold();
    }
}

/// Returns whether a sweep has to count the lines before a further hold is recorded.
pub(super) fn needs_count() -> bool {
    LEFT.load(Relaxed) >= ALLOWED.load(Relaxed)
}

/// Sets the limits. `left` is the number of left pages, and `sites` has the first site of each.
pub(super) fn count(left: usize, sites: impl Iterator<Item = Site>) {
    LEFT.store(left, Relaxed);
    let allowed = FREE_PAGES.max(left + STEP_PAGES);
    let had_limits = ALLOWED.swap(allowed, Relaxed) > FREE_PAGES;
    if allowed > FREE_PAGES {
        check_each_hold();
        for site in sites {
            let pages = row_of(&BLAMED, ptr::from_ref(site).addr());
            pages.store(pages.load(Relaxed).saturating_add(1), Relaxed);
        }
    } else if !had_limits {
        return;
    }
    for (pages, is_over) in BLAMED.iter().zip(&IS_OVER) {
        is_over.store(pages.load(Relaxed) > SHARE_PAGES, Relaxed);
        pages.store(0, Relaxed);
    }
}
