//! Decides which requests of a queue hold the lock, and which requests block a waiter. This is for
//! servers that only keep the requests in order, and leave these decisions to their clients.

use core::cmp::Reverse;

use crate::request::Mode;

/// How much of a lock a request asks for: see [`Mode`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) weight: u32,
    pub(crate) limit: u32,
}

impl From<Mode> for Share {
    fn from(mode: Mode) -> Self {
        Self { weight: mode.weight(), limit: mode.limit() }
    }
}

/// Adds up the weights of a queue's requests, in the order of the queue.
#[derive(Debug, Default)]
pub(crate) struct Room {
    taken: u64,
}

impl Room {
    /// Adds the next request, and returns whether there is room for it beside those before it.
    pub(crate) fn has_room_for(&mut self, next: Share) -> bool {
        self.taken += u64::from(next.weight);
        self.taken <= u64::from(next.limit)
    }
}

/// Whether the lock has room for each request `ahead`, oldest first, and then for `own`.
///
/// This counts holders and waiters alike. So the holders are always the first requests of the
/// queue. If only `own` were checked, it could overtake a request that has a lower limit.
pub(crate) fn leave_room(ahead: impl Iterator<Item = Share>, own: Share) -> bool {
    let mut room = Room::default();
    ahead.chain([own]).all(|share| room.has_room_for(share))
}

/// Returns the indices, in rising order, of a set of requests that blocks `own`: as long as all of
/// them exist, `own` cannot get the lock. The set is empty if the requests `ahead` leave room.
///
/// To keep the set small, this function picks the heaviest requests first. Among requests of equal
/// weight, it picks those nearest to `own` first.
///
/// There may be room for `own` itself, but not for an earlier request. The set then consists of the
/// nearest such request and the requests that block that request.
pub(crate) fn blocking(ahead: &[Share], own: Share) -> Vec<usize> {
    let mut room = Room::default();
    let all = ahead.iter().copied().chain([own]).enumerate();
    let Some((at, blocked)) = all.filter(|(_, share)| !room.has_room_for(*share)).last() else {
        return Vec::new();
    };
    let mut nearest: Vec<_> = (0..at).rev().collect();
    // The sort is stable: among requests of equal weight, the nearest stay first.
    nearest.sort_by_key(|&index| Reverse(ahead[index].weight));
    let mut taken = u64::from(blocked.weight);
    let is_needed = |index: &usize| {
        let has_room = taken <= u64::from(blocked.limit);
        taken += u64::from(ahead[*index].weight);
        has_room
    };
    let mut blocking: Vec<_> = nearest.into_iter().take_while(is_needed).collect();
    blocking.extend((at < ahead.len()).then_some(at));
    blocking.sort_unstable();
    blocking
}
