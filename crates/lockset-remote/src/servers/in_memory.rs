//! Leases in the memory of this process, for tests and for programs with a single process.

use core::ops::Bound;
use core::{fmt, mem};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::{Error, Fence, Name};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::clock::now;
use crate::mutex::Mutex;
use crate::request::{Mode, Request, RequestId};
use crate::store::{
    Attempt, Cursor, LeaseStore, Listed, LossNotice, Op, Page, Party, Passed, Renewed, SlotState,
    Status, Wake, Withdrawn,
};
use crate::{SlotNotes, Slots};

/// A store without a server. [`Locks::in_memory`](crate::Locks::in_memory) is the usual way to use
/// it. Name this type to wrap it in a store of your own, for example to inject faults.
///
/// It has exclusive locks, shared locks, permits, locks on several names, and slots. Waiters are
/// served in the order of their arrival. A holder whose lease is revoked is told at once.
///
/// Clones share their locks. All [`Locks`](crate::Locks) that share a store have to use the same
/// clock, because leases expire by the clock of the runtime that does the work.
///
/// ```
/// use lockset::remote::in_memory::InMemory;
/// use lockset::Locks;
///
/// let store = InMemory::new();
/// let one = Locks::new(store.clone());
/// let other = Locks::new(store);
/// let lock = one.mutex("report")?;
/// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
/// let lease = lock.lock()?;
/// assert!(other.mutex("report")?.try_lock().is_err());
/// # drop(lease);
/// # Ok::<(), lockset::Error>(())
/// ```
///
/// # Limits
///
/// - It excludes no other process, not even a forked child.
/// - Fences start at 1 in each new store, and slots end with the store. So a resource that outlives
///   the process must not check these fences.
/// - It cannot belong to a quorum.
/// - Once it knows over a thousand names, it may forget those without holders and waiters. Their
///   next fences are still higher, because all names share one counter.
#[derive(Clone, Default)]
pub struct InMemory {
    state: Arc<Mutex<State>>,
    /// The store whose refusals this one copies. Only its `check` is called, which changes nothing, so
    /// a panic cannot leave it half changed.
    model: Option<Arc<AssertUnwindSafe<Arc<dyn LeaseStore>>>>,
}

impl InMemory {
    /// Creates a store in which all locks are free.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes this store refuse the locks that `store` refuses: readers, permits, several names at once,
    /// or certain names. So a test does not pass with a lock that the real server lacks. Nothing is
    /// sent to `store`. [`Locks::in_memory_like`](crate::Locks::in_memory_like) is the usual way.
    #[must_use]
    pub fn like(self, store: Arc<dyn LeaseStore>) -> Self {
        Self { model: Some(Arc::new(AssertUnwindSafe(store))), ..self }
    }

    /// Runs `step` atomically, after removing what has expired.
    fn with<T>(&self, step: impl FnOnce(&mut State, Instant) -> T) -> T {
        let mut state = self.state.lock();
        let now = now();
        state.expire(now);
        let answer = step(&mut state, now);
        let to_wake = mem::take(&mut state.to_wake);
        // Wakers are foreign code, so they run while the state is unlocked.
        drop(state);
        to_wake.iter().for_each(|waiter| waiter.notify_one());
        answer
    }
}

impl LeaseStore for InMemory {
    fn label(&self) -> &str {
        "memory"
    }

    fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        self.model.as_ref().map_or(Ok(()), |model| model.check(names, mode))
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        Box::pin(async move { Ok(self.with(|state, now| state.attempt(request, time_left, now))) })
    }

    /// Always ends with another attempt, which finds the grant if there is one.
    fn wait<'a>(&'a self, request: &'a Request, _: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(async move {
            // `Notify` keeps a notification that was sent after the attempt and before this wait.
            let news =
                self.with(|state, _| Some(Arc::clone(&state.entries.get(&request.id)?.news)));
            let _ = timeout(held, news.unwrap_or_default().notified()).await;
            Ok(Wake::Retry)
        })
    }

    fn let_pass<'a>(&'a self, request: &'a Request) -> Op<'a, Passed> {
        Box::pin(async move { Ok(self.with(|state, now| state.let_pass(request, now))) })
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(async move {
            let fence = self.with(|state, now| state.renew(request, now));
            Ok(if fence.is_some() { Renewed::Yes } else { Renewed::Gone })
        })
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(async move {
            let entry = self.with(|state, now| state.release(request.id, now));
            let was_held = entry.is_some_and(|entry| entry.fence.is_some());
            Ok(if was_held { Withdrawn::Freed } else { Withdrawn::NotHeld })
        })
    }

    fn watch(&self, request: &Request, notice: LossNotice) {
        let too_late = self.with(|state, _| match state.entries.get_mut(&request.id) {
            Some(entry) => {
                entry.notice = Some(notice);
                None
            }
            None => Some(notice),
        });
        if let Some(notice) = too_late {
            notice.tell();
        }
    }

    fn is_suspended_with_client(&self) -> bool {
        true
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(async move { Ok(self.with(|state, now| state.status(name, now))) })
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        let after = cursor.and_then(Cursor::get);
        Box::pin(async move { Ok(self.with(|state, now| state.page(prefix, after, now))) })
    }

    fn revoke<'a>(&'a self, name: &'a Name, holder: RequestId) -> Op<'a, Withdrawn> {
        Box::pin(async move {
            let revoked = self.with(|state, now| {
                state.locks.get(name)?.holders.values().find(|id| **id == holder)?;
                state.release(holder, now)
            });
            let Some(entry) = revoked else { return Ok(Withdrawn::NotHeld) };
            if let Some(notice) = entry.notice {
                notice.tell();
            }
            Ok(Withdrawn::Freed)
        })
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(async move {
            let mut state = self.state.lock();
            let slots = &mut state.slots.entry(name.clone()).or_default().recorded;
            let is_added = slots.insert(slot);
            let forgotten = if slots.len() > SlotState::KEPT { slots.pop_first() } else { None };
            Ok(SlotState::new_if(is_added && forgotten != Some(slot)))
        })
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        Box::pin(async move { Ok(self.state.lock().slots.get(name).cloned().unwrap_or_default()) })
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        Box::pin(async move {
            notes.apply(&mut self.state.lock().slots.entry(name.clone()).or_default().notes);
            Ok(())
        })
    }
}

impl fmt::Debug for InMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InMemory").finish_non_exhaustive()
    }
}

/// The number of names up to which none is forgotten, so that a status shows the latest fence.
const REMEMBERED: usize = 1024;

/// How long a place in a queue lasts at most. A waiter attempts again within the TTL of a holder,
/// which is a day at most.
const LONGEST_STAY: Duration = Duration::from_secs(2 * 24 * 60 * 60);

/// When a waiter attempts again if its names have no holder whose lease could expire.
const RETRY: Duration = Duration::from_secs(1);

/// All that the store knows.
///
/// Invariants:
/// 1. Each entry is in `ends`, and among the holders or in the queue of each of its names.
/// 2. Between two steps, no waiter can be served.
#[derive(Default)]
struct State {
    entries: HashMap<RequestId, Entry>,
    locks: BTreeMap<Name, Record>,
    /// When the entries expire, the earliest first.
    ends: BTreeSet<(Instant, RequestId)>,
    slots: HashMap<Name, Slots>,
    /// The number of requests that have arrived.
    arrivals: u64,
    /// The latest fence of any name.
    fence: u64,
    /// How many names were in use when the others were last forgotten.
    in_use: usize,
    /// The waiters to notify after this step.
    to_wake: Vec<Arc<Notify>>,
}

/// A request that holds its names, or waits for them.
struct Entry {
    request: Request,
    arrival: u64,
    /// `None` while the request waits.
    fence: Option<Fence>,
    since: Instant,
    until: Instant,
    news: Arc<Notify>,
    notice: Option<LossNotice>,
}

/// The holders and waiters of one name, by their arrival.
#[derive(Default)]
struct Record {
    holders: BTreeMap<u64, RequestId>,
    queue: BTreeMap<u64, RequestId>,
    /// The sum of the holders' weights.
    taken: u64,
    fence: Option<Fence>,
}

impl State {
    fn attempt(&mut self, request: &Request, time_left: Duration, now: Instant) -> Attempt {
        if !self.entries.contains_key(&request.id) {
            self.enqueue(request, now);
            self.grant_in_turn(request.id, now);
        }
        if let Some(fence) = self.renew(request, now) {
            return Attempt::Granted(fence);
        }
        let holders = request.names.iter().flat_map(|name| self.locks[name].holders.values());
        let held = holders.map(|id| self.entries[id].until - now).min().unwrap_or(RETRY);
        if time_left.is_zero() {
            self.release(request.id, now);
            return Attempt::Busy { held };
        }
        self.extend(request.id, now + time_left.min(LONGEST_STAY));
        Attempt::Queued { held }
    }

    fn enqueue(&mut self, request: &Request, now: Instant) {
        // The limit doubles with the names in use, so the cost for each request stays constant.
        if self.locks.len() > REMEMBERED.max(2 * self.in_use) {
            self.locks.retain(|_, lock| !lock.holders.is_empty() || !lock.queue.is_empty());
            self.in_use = self.locks.len();
        }
        self.arrivals += 1;
        let id = request.id;
        let arrival = self.arrivals;
        for name in request.names.iter() {
            self.locks.entry(name.clone()).or_default().queue.insert(arrival, id);
        }
        let request = request.clone();
        let entry = Entry {
            request,
            arrival,
            fence: Default::default(),
            since: now,
            until: now,
            news: Default::default(),
            notice: Default::default(),
        };
        self.entries.insert(id, entry);
        self.ends.insert((now, id));
    }

    /// Grants a waiter its names, if it is first in each queue and each name has room for it.
    fn grant_in_turn(&mut self, id: RequestId, now: Instant) -> Option<Fence> {
        let names = &self.entries.get(&id)?.request.names;
        let is_first = names.iter().all(|name| self.locks[name].first() == Some(id));
        is_first.then(|| self.grant(id, now)).flatten()
    }

    fn let_pass(&mut self, request: &Request, now: Instant) -> Passed {
        let mut passed = Passed::None;
        for name in request.names.iter() {
            let Some(lock) = self.locks.get(name) else { continue };
            if lock.first() != Some(request.id) || lock.taken >= Mode::MOST.into() {
                continue;
            }
            let behind: Vec<_> = lock.queue.values().skip(1).copied().collect();
            for id in behind {
                if self.grant(id, now).is_some() {
                    passed = Passed::Some;
                    self.to_wake.push(Arc::clone(&self.entries[&id].news));
                    self.serve(self.entries[&id].request.names.to_vec(), now);
                } else if self.entries[&id].request.names.len() == 1 {
                    break;
                }
            }
        }
        passed
    }

    /// Grants a waiter its names, if each name has room for it.
    fn grant(&mut self, id: RequestId, now: Instant) -> Option<Fence> {
        let entry = self.entries.get_mut(&id).filter(|entry| entry.fence.is_none())?;
        let Request { names, mode, ttl, .. } = &entry.request;
        let weight = u64::from(mode.weight());
        let limit = u64::from(mode.limit());
        if names.iter().any(|name| self.locks[name].taken + weight > limit) {
            return None;
        }
        self.fence += 1;
        let fence = Some(Fence::new(self.fence));
        let until = now + *ttl;
        for name in names.iter() {
            let lock = self.locks.get_mut(name).expect("invariant 1");
            lock.queue.remove(&entry.arrival);
            lock.holders.insert(entry.arrival, id);
            (lock.taken, lock.fence) = (lock.taken + weight, fence);
        }
        (entry.fence, entry.since) = (fence, now);
        self.extend(id, until);
        fence
    }

    /// Renews the request's lease and returns its fence, if it has a lease.
    fn renew(&mut self, request: &Request, now: Instant) -> Option<Fence> {
        let fence = self.entries.get(&request.id)?.fence?;
        self.extend(request.id, now + request.ttl);
        Some(fence)
    }

    fn extend(&mut self, id: RequestId, until: Instant) {
        if let Some(entry) = self.entries.get_mut(&id) {
            self.ends.remove(&(mem::replace(&mut entry.until, until), id));
            self.ends.insert((until, id));
        }
    }

    fn release(&mut self, id: RequestId, now: Instant) -> Option<Entry> {
        let entry = self.remove(id)?;
        self.serve(entry.request.names.to_vec(), now);
        Some(entry)
    }

    /// Removes all expired entries before it serves a waiter, so that no expired waiter is served.
    fn expire(&mut self, now: Instant) {
        let mut names = Vec::new();
        while let Some(&(until, id)) = self.ends.first()
            && until <= now
        {
            let entry = self.remove(id).expect("invariant 1");
            names.extend_from_slice(&entry.request.names);
            self.to_wake.push(entry.news);
        }
        self.serve(names, now);
    }

    fn remove(&mut self, id: RequestId) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        self.ends.remove(&(entry.until, id));
        for name in entry.request.names.iter() {
            let lock = self.locks.get_mut(name).expect("invariant 1");
            lock.queue.remove(&entry.arrival);
            if lock.holders.remove(&entry.arrival).is_some() {
                lock.taken -= u64::from(entry.request.mode.weight());
            }
        }
        Some(entry)
    }

    /// Serves the queues of `names`, and the queues that move up as a result.
    fn serve(&mut self, mut names: Vec<Name>, now: Instant) {
        // A waiter that cannot be served is tried once, not once for each of its names.
        let mut blocked = HashSet::new();
        while let Some(name) = names.pop() {
            let Some(first) = self.locks[&name].first() else { continue };
            if !blocked.insert(first) {
                continue;
            }
            if self.grant_in_turn(first, now).is_some() {
                names.extend_from_slice(&self.entries[&first].request.names);
                blocked.clear();
            }
            // A first waiter that is not served is woken too. The store has no timer, so that
            // waiter has to learn when the lease of a new holder can expire.
            self.to_wake.push(Arc::clone(&self.entries[&first].news));
        }
    }

    /// Returns the page that follows the name `after`.
    fn page(&self, prefix: &str, after: Option<&Name>, now: Instant) -> Page {
        let first = Name::new(prefix).map_or(Bound::Unbounded, Bound::Included);
        let start = after.cloned().map_or(first, Bound::Excluded);
        let names = self.locks.range((start, Bound::Unbounded)).map(|(name, _)| name);
        let names = names.take_while(|name| name.as_str().starts_with(prefix)).take(Page::SIZE);
        let locks: Vec<_> =
            names.map(|name| Listed::new(name.clone(), self.status(name, now))).collect();
        let next = locks.get(Page::SIZE - 1).map(|last| Cursor::new(last.name.clone()));
        Page::new(locks, next)
    }

    fn status(&self, name: &Name, now: Instant) -> Status {
        let Some(lock) = self.locks.get(name) else { return Status::default() };
        let party = |id: &RequestId| {
            let Entry { request, since, until, .. } = &self.entries[id];
            let holder = request.holder.to_string();
            let weight = request.mode.weight();
            Party::new(*id, holder, weight, now - *since, *until - now)
                .with_note(request.note.as_deref().map(String::from))
        };
        Status {
            fence: lock.fence,
            holders: lock.holders.values().map(party).collect(),
            waiters: lock.queue.values().map(party).collect(),
        }
    }
}

impl Record {
    fn first(&self) -> Option<RequestId> {
        self.queue.values().next().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_come_and_go_are_forgotten() {
        let mut state = State::default();
        let now = Instant::now();
        let request = |name: &str| Request::new(name.parse().unwrap(), RETRY).unwrap();
        state.attempt(&request("kept"), Duration::ZERO, now);
        for user in (0..3 * REMEMBERED).map(|user| request(&user.to_string())) {
            state.attempt(&user, Duration::ZERO, now);
            state.release(user.id, now);
        }
        assert!(state.locks.len() <= REMEMBERED + 1, "{} names", state.locks.len());
        assert_eq!(state.entries.len(), 1);
        assert_eq!(state.ends.len(), 1);
        let mut attempt = |name| state.attempt(&request(name), Duration::ZERO, now);
        assert_eq!(attempt("kept"), Attempt::Busy { held: RETRY });
        assert!(matches!(attempt("0"), Attempt::Granted(fence) if fence > Fence::new(2)));
    }
}
