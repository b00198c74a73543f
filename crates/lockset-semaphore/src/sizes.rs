//! Answers questions about the sizes of all waiting requests, without searching the queue.

use core::cmp::Reverse;
use std::collections::BTreeMap;

/// Knows how many permits the waiters of a queue want. `W` identifies a waiter.
///
/// To find the waiters that a lowered limit refuses, an upper bound is usually enough. Only once
/// the limit falls below that bound is there an index, so most queues never allocate.
#[derive(Debug)]
pub(crate) struct Sizes<W> {
    /// No waiter wants more permits than this.
    bound: usize,
    /// What all waiters want together. The sum may wrap around.
    sum: usize,
    /// If there is an index, it has exactly the waiters of the queue.
    index: Option<Box<Index<W>>>,
}

impl<W: Copy + Ord> Sizes<W> {
    /// Returns the sizes of an empty queue.
    pub(crate) const fn new() -> Self {
        Self { bound: 0, sum: 0, index: None }
    }

    pub(crate) fn add(&mut self, waiter: W, wants: usize) {
        self.bound = self.bound.max(wants);
        self.sum = self.sum.wrapping_add(wants);
        if let Some(index) = &mut self.index {
            index.add(waiter, wants);
        }
    }

    pub(crate) fn remove(&mut self, waiter: W, wants: usize) {
        self.sum = self.sum.wrapping_sub(wants);
        if let Some(index) = &mut self.index
            && let Some(rank) = index.ranks.remove(&waiter)
        {
            index.waiters.remove(&rank);
        }
    }

    /// Returns what all `waiters` want together, or `usize::MAX` if the sum may be more than that.
    pub(crate) fn total(&self, waiters: usize) -> usize {
        self.bound.checked_mul(waiters).map_or(usize::MAX, |_| self.sum)
    }

    /// Returns a waiter that wants more than `most` permits, if there is one. `queue` lists all
    /// waiters with their requests, and is read only to build the index.
    pub(crate) fn larger_than(
        &mut self,
        most: usize,
        queue: impl Iterator<Item = (W, usize)>,
    ) -> Option<W> {
        if self.bound <= most {
            return None;
        }
        let index = self.index.get_or_insert_with(|| {
            let mut index = Index { waiters: BTreeMap::new(), ranks: BTreeMap::new(), added: 0 };
            queue.for_each(|(waiter, wants)| index.add(waiter, wants));
            Box::new(index)
        });
        let (&(wants, _), &waiter) = index.waiters.last_key_value()?;
        self.bound = wants;
        (wants > most).then_some(waiter)
    }
}

#[derive(Debug)]
struct Index<W> {
    waiters: BTreeMap<Rank, W>,
    ranks: BTreeMap<W, Rank>,
    added: u64,
}

/// The size of a request. Among equal requests, the earliest ranks highest.
type Rank = (usize, Reverse<u64>);

impl<W: Copy + Ord> Index<W> {
    fn add(&mut self, waiter: W, wants: usize) {
        let rank = (wants, Reverse(self.added));
        self.added += 1;
        self.waiters.insert(rank, waiter);
        self.ranks.insert(waiter, rank);
    }
}

#[cfg(test)]
mod tests {
    use super::Sizes;

    #[test]
    fn equal_requests_are_all_found_in_their_order() {
        let queue = [('b', 2), ('a', 2)];
        let mut sizes = Sizes::new();
        queue.into_iter().for_each(|(waiter, wants)| sizes.add(waiter, wants));
        for (waiter, wants) in queue {
            assert_eq!(sizes.larger_than(1, queue.into_iter()), Some(waiter));
            sizes.remove(waiter, wants);
        }
    }
}
