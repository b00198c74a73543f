//! The gates of a request: all locks that the requester holds exclusively.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::count_steps;

/// The gates of one request, which all its edges share.
///
/// If two edges have a common gate, two threads cannot make the requests of these edges at once. A
/// gate is a single lock, not a class, because two threads can hold two locks of a class at once.
#[derive(Clone)]
pub(crate) struct Gates {
    /// Tells the request from all others.
    id: u64,
    locks: Arc<BTreeSet<u64>>,
}

impl Gates {
    pub(crate) fn new(locks: BTreeSet<u64>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        // Relaxed: the number only has to be unique.
        Self { id: NEXT.fetch_add(1, Ordering::Relaxed), locks: Arc::new(locks) }
    }

    pub(crate) fn contains(&self, lock: u64) -> bool {
        self.locks.contains(&lock)
    }

    pub(super) fn is_disjoint(&self, other: &Self) -> bool {
        self.locks.is_disjoint(&other.locks)
    }
}

/// The comparisons of gates that one request has made. The request has an edge for each held lock,
/// and would otherwise repeat a comparison for each of them.
#[derive(Default)]
pub(crate) struct Comparisons(BTreeMap<(u64, u64), bool>);

impl Comparisons {
    pub(super) fn is_subset(&mut self, part: &Gates, whole: &Gates) -> bool {
        *self.0.entry((part.id, whole.id)).or_insert_with(|| {
            count_steps(part.locks.len());
            part.locks.is_subset(&whole.locks)
        })
    }
}
