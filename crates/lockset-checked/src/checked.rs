//! The wrapper around a lock, and its settings.

use core::fmt;
use std::borrow::Cow;
use std::panic::Location;
use std::sync::{Arc, OnceLock};

use lockset_api::Admission;

use crate::check;
use crate::guard::{CheckedGuard, HeldEntry};
use crate::holder::Waiter;
use crate::identity::{Claim, Identity, Rules, Settings, Site};

/// A wrapper that watches a lock for deadlocks. It reports a request that may wait forever, and
/// does so **before** the request waits. The report names the source locations of all requests that
/// are involved.
///
/// `Checked` implements the traits that the wrapped lock implements: [`Lock`](lockset_api::Lock),
/// [`SharedLock`](lockset_api::SharedLock), [`Permits`](lockset_api::Permits), their async
/// counterparts, and [`LeaseLock`](lockset_api::LeaseLock). All checked locks of a process are in
/// one graph of lock orders, so a cycle is found even if it involves different kinds of locks, such
/// as a mutex and a lease.
///
/// ```
/// use lockset::{Checked, Mutex};
///
/// static JOURNAL: Checked<Mutex<Vec<i64>>> = Checked::new(Mutex::new(Vec::new()));
/// let balance = Checked::new(Mutex::new(100)).named("balance");
///
/// let mut journal = JOURNAL.lock();
/// *balance.lock() += 10;
/// journal.push(10);
/// ```
///
/// Even a single thread causes a report if it takes two locks in both orders:
///
/// ```should_panic
/// use lockset::{Checked, Mutex};
///
/// let a = Checked::new(Mutex::new(1));
/// let b = Checked::new(Mutex::new(2));
/// {
///     let a = a.lock();
///     assert_eq!(*a + *b.lock(), 3);
/// }
/// let b = b.lock();
/// assert_eq!(*b - *a.lock(), 1); // panics, and names the source locations of all four requests
/// ```
///
/// A checked `RwLock` also has `write` and [`upgradable_read`](Self::upgradable_read). To wait for
/// a change under a checked mutex, wrap the `Condvar` as well: see [`wait`](Self::wait).
/// `lock_until` replaces `try_lock_until`, and an upgrade is `CheckedGuard::upgrade`. Other
/// methods, such as `is_locked` and `map`, need the bare lock or guard, which is not checked.
///
/// # What is reported
///
/// - A request for a lock that the same thread or task holds already.
/// - A request that closes a cycle of lock orders. For example, a thread or task held A and
///   requested B, and later a thread or task holds B and requests A. The cycle is reported even if
///   neither request has to wait. The same thread may even have made both requests: what one thread
///   does in sequence, two threads may do at once.
///
/// By default, a report is a panic; [`on_cycle`](crate::on_cycle) sets another reaction. The report
/// comes before the request reaches the lock.
///
/// # What is not reported
///
/// When in doubt, nothing is reported, because users switch off a detector that raises false
/// alarms.
///
/// - **Gates**: two opposite orders, if both occur only while the same third lock is held
///   exclusively. That lock is the gate: it admits one thread or task at a time.
/// - **`try_` methods and waits with a deadline**: they end by themselves, so they cannot deadlock.
///   A lock that they acquire counts as held when later requests are checked. A wait until
///   [`Deadline::NEVER`](lockset_api::Deadline::NEVER) counts as a wait without a deadline.
/// - **Waits between readers of another crate's lock**, unless
///   [`writers_first`](Self::writers_first) declares that a waiting writer blocks new readers.
///   Lockset's own locks do that, except the teaching lock `ReadersFirst`, and `Checked` knows it.
/// - **Spare permits**: a holder excludes a request only if the two together need more permits than
///   the semaphore has. A request that is blocked only by several holders together is not reported,
///   and neither is a request to a `growing` semaphore.
/// - **Permits of another crate's semaphore**, until you set their total number with
///   [`permits`](Self::permits). Without a total, such a semaphore counts as a lock with one holder
///   if it is acquired through the methods of `Lock`.
/// - **The order of two locks of the same [`class`](Self::class)**.
/// - **Other processes and machines**: each process checks only its own orders. So opposite orders
///   are reported only if one process uses both orders.
///
/// # Who owns a guard
///
/// - A guard acquired by a thread belongs to the thread. A guard acquired inside
///   [`task`](crate::task) belongs to the task, whichever thread polls that task. A blocking method
///   inside a task blocks the task's thread as well. So the method's request is checked against the
///   locks of the thread, and also against the locks of any task that the thread is polling.
/// - A guard acquired by an async method outside of any `task` has no owner, and the request is not
///   checked, because `Checked` cannot tell which future holds which locks.
/// - [Detach](CheckedGuard::detach) a guard before you **send** it to another thread or task, since
///   `Checked` cannot see a move. Otherwise the guard belongs to its first owner until it is
///   dropped elsewhere. Meanwhile, the first owner may be reported for requesting the lock again,
///   and real deadlocks may be missed. After the drop, `Checked` forgets all orders that it has
///   learnt from this guard, and later guards of the lock have no owner.
/// - If all guards of a lock are sent, declare that with
///   [`guards_are_sent`](Self::guards_are_sent).
///
/// # Which wrappers are one lock
///
/// Each call of [`new`](Self::new) creates a separate lock, and the clones of a wrapper are the
/// same lock. If a file or a server's lock is opened twice, the two handles count as two locks,
/// unless you wrap the second one with [`again`](Self::again). When the last handle and guard of a
/// lock are dropped, the lock is removed from the graph. A class stays in the graph.
///
/// A lease counts as held until its guard releases it, even if it expires earlier.
///
/// # Cost
///
/// A thread or task that holds no lock needs no check. Otherwise, the request is first looked up in
/// a table that belongs to the thread. Only a request that is not in this table goes to the graph,
/// which is behind one mutex for the whole process.
///
/// Without contention, a checked mutex is several times slower than a bare one, and slower than a
/// mutex of the crate tracing-mutex, whose guards cannot be sent to other threads. In the sources,
/// `cargo bench -- checked` measures all three. The cost of a check is negligible next to the cost
/// of a wait, a file lock or a request to a server. The graph's memory grows with the number of
/// different pairs of locks that were held together.
pub struct Checked<L> {
    lock: L,
    settings: Settings,
    /// Created at the first use, so that a checked lock can be a `static`.
    identity: OnceLock<Arc<Identity>>,
}

impl<L> Checked<L> {
    /// Wraps and watches this lock. Reports identify it by the source location of this call, unless
    /// it has a [name](Self::named) or a [class](Self::class).
    #[track_caller]
    pub const fn new(lock: L) -> Self {
        let rules = Rules { permits: None, writers_first: false, guards_are_sent: false };
        let settings = Settings { name: None, class: None, rules, made: Location::caller() };
        Self { lock, settings, identity: OnceLock::new() }
    }

    /// Sets the lock's name in reports.
    #[must_use]
    pub fn named(mut self, name: impl Into<Cow<'static, str>>) -> Self {
        self.settings.name = Some(name.into());
        self
    }

    /// Puts the lock into a class, which is one node in the graph. Classes are meant for
    /// short-lived locks. For example, if each account has its own lock, a lock order that was seen
    /// for one account applies to all accounts.
    ///
    /// The order of two locks of the same class is not checked.
    #[must_use]
    pub fn class(mut self, class: &'static str) -> Self {
        self.settings.class = Some(class);
        self
    }

    /// Sets the semaphore's total number of permits. Lockset's own semaphores report this number
    /// themselves, unless they are `growing`, or boxed as a `DynLock`.
    #[must_use]
    pub fn permits(mut self, permits: usize) -> Self {
        self.settings.rules.permits = Some(permits);
        self
    }

    /// Declares that a waiting writer blocks new readers, as in parking_lot's `RwLock`. With such a
    /// lock, a thread can deadlock if it requests a second read guard while it holds the first: the
    /// request waits for a writer, and the writer waits until the first guard is dropped.
    ///
    /// Lockset's own locks need no such declaration.
    #[must_use]
    pub fn writers_first(mut self) -> Self {
        self.settings.rules.writers_first = true;
        self
    }

    /// Declares that the guards of this lock are sent to other threads or tasks, so they have no
    /// owner.
    #[must_use]
    pub fn guards_are_sent(mut self) -> Self {
        self.settings.rules.guards_are_sent = true;
        self
    }

    /// Wraps another handle that refers to the same lock, such as a file that was opened again.
    pub fn again<M>(&self, handle: M) -> Checked<M> {
        let identity = OnceLock::from(Arc::clone(self.identity()));
        Checked { lock: handle, settings: self.settings.clone(), identity }
    }

    /// Returns the wrapped lock. Locking it directly is not checked.
    pub const fn inner(&self) -> &L {
        &self.lock
    }

    /// Returns the lock without its wrapper.
    pub fn into_inner(self) -> L {
        self.lock
    }

    /// Lets the lock report its policy, before a request.
    #[inline]
    pub(crate) fn informed_by(&self, rules: impl FnOnce(&L) -> Admission) -> &Self {
        let admission = rules(&self.lock);
        if admission != Admission::Unknown {
            self.identity().learn(admission);
        }
        self
    }

    /// Reports a wait that may never end, before the wait begins.
    pub(crate) fn check(&self, claim: Claim, site: Site, waiter: Waiter) {
        check::check(self.identity(), claim, site, waiter);
    }

    /// Wraps the guard of a granted request.
    pub(crate) fn granted<G>(&self, guard: G, how: (Claim, Site, Waiter)) -> CheckedGuard<G> {
        let (claim, site, waiter) = how;
        CheckedGuard::new(guard, HeldEntry::add(self.identity(), claim, site, waiter))
    }

    pub(crate) fn identity(&self) -> &Arc<Identity> {
        self.identity.get_or_init(|| Arc::new(Identity::new(self.settings.clone())))
    }
}

/// A clone is another handle on the same lock, like a clone of the wrapped lock.
impl<L: Clone> Clone for Checked<L> {
    fn clone(&self) -> Self {
        self.again(self.lock.clone())
    }
}

impl<L: Default> Default for Checked<L> {
    #[track_caller]
    fn default() -> Self {
        Self::new(L::default())
    }
}

impl<L: fmt::Debug> fmt::Debug for Checked<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checked").field("lock", &self.lock).finish_non_exhaustive()
    }
}
