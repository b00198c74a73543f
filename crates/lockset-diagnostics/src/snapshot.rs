//! Who holds and who waits, as plain data.

use core::cmp::Reverse;
use core::panic::Location;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::deadlock;
use crate::record::entry::{self, BOUND, GRANTED, HOLDS, IDLE, WAITS};
use crate::record::pages::{self, Scope, Seen};
use crate::stacks::{self, Stack};

/// Returns who holds which lock, and who waits.
///
/// The call stops no thread, and works while an async runtime is blocked. So the parts of a snapshot
/// may be from slightly different moments: a busy mutex may have no holder, or two. Its
/// [deadlocks](Deadlock) are certain all the same.
///
/// ```
/// let visits = lockset::Mutex::new(0);
/// let _guard = visits.lock();
/// let snapshot = lockset::diagnostics::snapshot();
/// assert_eq!(snapshot.locks[0].holders[0].request.location.line(), line!() - 2);
/// ```
#[must_use]
pub fn snapshot() -> Snapshot {
    take(Scope::All, entry::now())
}

/// The caller reads `now` first, so each wait in the snapshot has lasted at least until then.
pub(crate) fn take(scope: Scope, now: u64) -> Snapshot {
    let (all, left_out) = pages::copy(scope);
    let holds = |seen: &&Seen| seen.contents.has(HOLDS);
    let holders: BTreeSet<_> = all.iter().filter(holds).map(Actor::of).collect();
    let waits = all.iter().filter(|seen| !holds(seen) && holders.contains(&Actor::of(seen)));
    let context = Context { now, waits: waits.map(|seen| (Actor::of(seen), seen)).collect() };
    let cycles = deadlock::cycles(&all).into_iter();
    let idle = all.iter().filter(|seen| seen.contents.has(IDLE));
    let mut idle: Vec<_> = idle.map(|seen| seen.waiter(now)).collect();
    idle.sort_unstable_by_key(|waiter| waiter.since);
    Snapshot {
        locks: context.locks(&all),
        deadlocks: cycles.map(|cycle| Deadlock { locks: context.locks(cycle) }).collect(),
        idle,
        unrecorded: pages::unrecorded() + left_out,
    }
}

/// The result of [`snapshot`]. Its `Display` is a report for people.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Snapshot {
    /// The locks that have a holder or a waiter. The lock with the longest wait is first.
    pub locks: Vec<LockState>,
    /// The cycles among these holders and waiters. No thread is in two of them.
    pub deadlocks: Vec<Deadlock>,
    /// The threads that wait on a `Condvar`, from the one that has waited longest. Each request is
    /// the call that took the mutex. These threads are not among the waiters of
    /// [`locks`](Self::locks).
    pub idle: Vec<Waiter>,
    /// How many holds and waits have found no room in the records since the program began.
    pub unrecorded: u64,
}

/// Threads that wait for each other forever, or a thread that waits for itself.
///
/// Each of them waits without a limit, for a mutex or an `RwLock` whose guard cannot leave its
/// thread. Any thread may drop a permit, a guard of tasks or a `Sendable` guard, so a cycle through
/// one of these proves nothing.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Deadlock {
    /// The locks of the cycle, with only those holders and waiters that form it.
    pub locks: Vec<LockState>,
}

/// A lock, its holders and its waiters.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LockState {
    /// Which lock it is.
    pub id: LockId,
    /// Its guards or permits.
    pub holders: Vec<Holder>,
    /// Its waiters, from the one that has waited longest.
    pub waiters: Vec<Waiter>,
}

impl LockState {
    pub(crate) fn unused(id: LockId) -> Self {
        Self { id, holders: Vec::new(), waiters: Vec::new() }
    }
}

/// Tells a lock from all others that are in use at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct LockId {
    /// The type of the lock.
    pub kind: Kind,
    /// An address inside the lock.
    pub address: usize,
}

/// A guard or a permit.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Holder {
    /// The call that took the lock.
    pub request: Request,
    /// What that call's thread or task does now.
    pub activity: Activity,
    /// Whether the guard may have moved to another thread or task since.
    pub may_have_moved: bool,
    /// When a snapshot first saw this hold.
    pub(crate) since: u64,
    /// With [`Activity::Waits`]: for how long that wait has lasted.
    pub(crate) waited: Duration,
    /// With [`Activity::NotResumed`]: the stack of the wait that was granted.
    pub(crate) stack: Option<Arc<Stack>>,
}

/// A thread or a task that waits for a lock.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Waiter {
    /// The call that waits.
    pub request: Request,
    /// For how long it has waited.
    pub waited: Duration,
    /// Whether the wait has ended without the lock. Only a [`Report`](crate::Report) has such
    /// waiters.
    pub has_given_up: bool,
    /// When the wait began. This tells it from an earlier wait of the same caller.
    pub(crate) since: u64,
    pub(crate) stack: Option<Arc<Stack>>,
}

/// A call that asks for a lock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Request {
    /// The file, line and column of the call.
    pub location: &'static Location<'static>,
    /// The calling thread. For a task, this is the thread that polled it at that time.
    pub thread: Thread,
    /// If the call was awaited, the address in the task's waker.
    pub task: Option<usize>,
    /// How the lock is held or wanted.
    pub mode: Mode,
    /// The number of permits, if the lock is a semaphore.
    pub permits: Option<usize>,
}

/// A thread that has used a lock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Thread {
    /// Counts the threads from 1, in the order in which they first used a lock.
    pub number: u64,
    /// At most the first 128 bytes of its name.
    pub name: Option<Arc<str>>,
}

/// What a thread or task does, after it has taken a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Activity {
    /// It runs, or waits for something that is not recorded.
    Unknown,
    /// It waits for this lock, at this place.
    Waits(LockId, &'static Location<'static>),
    /// It waits on a `Condvar`.
    Idle,
    /// It was granted the lock while it waited, and has not run or polled that future since.
    NotResumed,
    /// The thread has ended, runs its last destructors, or stayed in the parent of a fork.
    Ended,
}

/// A type of lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Kind {
    /// A mutex of threads, with any policy, or a `ReentrantMutex`.
    Mutex,
    /// A reader-writer lock of threads: an `RwLock` or a `ReadMostlyLock`.
    RwLock,
    /// Any semaphore.
    Semaphore,
    /// The mutex of tasks.
    AsyncMutex,
    /// The reader-writer lock of tasks.
    AsyncRwLock,
    /// One key of a `Keyed`.
    Keyed,
}

impl Kind {
    /// The variants, in the order of their declaration.
    pub(crate) const ALL: [Self; 6] = [
        Self::Mutex,
        Self::RwLock,
        Self::Semaphore,
        Self::AsyncMutex,
        Self::AsyncRwLock,
        Self::Keyed,
    ];
}

/// A way to hold a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mode {
    /// Alone.
    Exclusive,
    /// As a reader, or with permits of a semaphore.
    Shared,
    /// As the upgradable reader.
    Upgradable,
    /// As the upgradable reader that is about to become the writer.
    Upgrade,
}

impl Mode {
    /// The variants, in the order of their declaration.
    pub(crate) const ALL: [Self; 4] =
        [Self::Exclusive, Self::Shared, Self::Upgradable, Self::Upgrade];

    /// Returns whether a waiter in this mode cannot acquire while the lock is held as `held`.
    pub(crate) fn waits_for(self, held: Self) -> bool {
        match self {
            Self::Exclusive => true,
            Self::Shared => held == Self::Exclusive,
            Self::Upgradable => held != Self::Shared,
            Self::Upgrade => held == Self::Shared,
        }
    }
}

impl Seen {
    pub(crate) fn lock(&self) -> LockId {
        LockId { kind: self.contents.call.kind, address: self.contents.call.lock }
    }

    /// Returns the waiter of this wait, as it is at the time `now`.
    pub(crate) fn waiter(&self, now: u64) -> Waiter {
        Waiter {
            request: self.request(),
            waited: self.waited(now),
            has_given_up: false,
            since: self.contents.since,
            stack: stacks::find(self.contents.stack),
        }
    }

    fn waited(&self, now: u64) -> Duration {
        Duration::from_nanos(now.saturating_sub(self.contents.since))
    }

    fn request(&self) -> Request {
        let call = self.contents.call;
        Request {
            location: call.site,
            thread: self.thread.clone(),
            task: self.contents.task,
            mode: call.mode,
            permits: (call.kind == Kind::Semaphore).then_some(self.contents.permits),
        }
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Actor {
    Thread(u64),
    Task(usize),
}

impl Actor {
    fn of(seen: &Seen) -> Self {
        seen.contents.task.map_or(Self::Thread(seen.thread.number), Self::Task)
    }
}

/// What the parts of one snapshot share.
struct Context<'a> {
    now: u64,
    /// The waits of the threads and tasks that have taken a lock.
    waits: BTreeMap<Actor, &'a Seen>,
}

impl<'a> Context<'a> {
    /// Groups `entries` by their locks.
    fn locks(&self, entries: impl IntoIterator<Item = &'a Seen>) -> Vec<LockState> {
        let mut locks = BTreeMap::new();
        for seen in entries.into_iter().filter(|seen| !seen.contents.has(IDLE)) {
            let id = seen.lock();
            let lock = locks.entry(id).or_insert(LockState::unused(id));
            if seen.contents.has(WAITS) {
                lock.waiters.push(seen.waiter(self.now));
            } else {
                lock.holders.push(self.holder(seen));
            }
        }
        let mut locks: Vec<_> = locks.into_values().collect();
        for lock in &mut locks {
            lock.waiters.sort_unstable_by_key(|waiter| waiter.since);
        }
        locks.sort_by_key(|lock| Reverse(lock.waiters.first().map(|waiter| waiter.waited)));
        locks
    }

    fn holder(&self, seen: &Seen) -> Holder {
        let wait = self.waits.get(&Actor::of(seen));
        let is_granted = seen.contents.has(GRANTED);
        Holder {
            request: seen.request(),
            activity: self.activity(seen),
            may_have_moved: !seen.contents.has(BOUND),
            since: seen.held_since,
            waited: wait.map(|wait| wait.waited(self.now)).unwrap_or_default(),
            stack: if is_granted { stacks::find(seen.contents.stack) } else { None },
        }
    }

    fn activity(&self, holder: &Seen) -> Activity {
        match self.waits.get(&Actor::of(holder)) {
            _ if holder.contents.has(GRANTED) => Activity::NotResumed,
            // Wakers without data do not tell their tasks apart.
            _ if holder.contents.task == Some(0) => Activity::Unknown,
            Some(wait) if wait.contents.has(IDLE) => Activity::Idle,
            Some(wait) => Activity::Waits(wait.lock(), wait.contents.call.site),
            None if holder.has_ended => Activity::Ended,
            None => Activity::Unknown,
        }
    }
}
