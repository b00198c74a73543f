//! What the checker knows about a lock: its identity, its settings, and which requests exclude each
//! other.

use core::fmt;
use std::borrow::Cow;
use std::panic::Location;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use lockset_api::Admission;

use crate::graph;

/// A location in the source.
pub(crate) type Site = &'static Location<'static>;

/// The user's settings for a lock.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) name: Option<Cow<'static, str>>,
    pub(crate) class: Option<&'static str>,
    pub(crate) rules: Rules,
    /// Where the wrapper was created.
    pub(crate) made: Site,
}

/// A lock's node in the graph of lock orders. A lock has its own node, unless it belongs to a
/// class. All locks of a class share one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NodeId {
    Lock(u64),
    Class(&'static str),
}

/// One lock, shared by all its handles, clones and guards. When the last of them is dropped, the
/// lock's own node is removed from the graph. The node of a class stays.
#[derive(Debug)]
pub(crate) struct Identity {
    /// Never used again for another lock.
    pub(crate) id: u64,
    pub(crate) settings: Settings,
    /// Whether a thread or task has ever dropped a guard of this lock that belonged to another
    /// thread or task.
    sends_guards: AtomicBool,
    /// Whether the lock has reported that its writers go first.
    writers_first: AtomicBool,
    /// The number of permits that the lock reported at its latest request, or [`NO_PERMITS`].
    permits: AtomicUsize,
}

/// No semaphore has this many permits.
const NO_PERMITS: usize = usize::MAX;

impl Identity {
    pub(crate) fn new(settings: Settings) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        // Relaxed: the number only has to be unique.
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        Self {
            id,
            settings,
            sends_guards: AtomicBool::new(false),
            writers_first: AtomicBool::new(false),
            permits: AtomicUsize::new(NO_PERMITS),
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.settings.class.map_or(NodeId::Lock(self.id), NodeId::Class)
    }

    /// Records what the lock reports about itself.
    #[inline]
    pub(crate) fn learn(&self, admission: Admission) {
        // Relaxed, both: a thread sees what it has learnt itself, and no other data depends on it.
        match admission {
            Admission::WritersFirst => self.writers_first.store(true, Ordering::Relaxed),
            Admission::Permits(permits) => self.permits.store(permits, Ordering::Relaxed),
            Admission::Unknown => {}
        }
    }

    /// Returns the user's settings, completed by what the lock has reported.
    pub(crate) fn rules(&self) -> Rules {
        let declared = self.settings.rules;
        // Relaxed, both: see `learn`.
        let permits = self.permits.load(Ordering::Relaxed);
        let writers_first = self.writers_first.load(Ordering::Relaxed);
        Rules {
            permits: declared.permits.or((permits != NO_PERMITS).then_some(permits)),
            writers_first: declared.writers_first || writers_first,
            ..declared
        }
    }

    pub(crate) fn sends_guards(&self) -> bool {
        // Relaxed, here and below: no other data depends on this flag. If a thread sees the change
        // late, the flag only takes effect at a later request.
        self.settings.rules.guards_are_sent || self.sends_guards.load(Ordering::Relaxed)
    }

    pub(crate) fn note_sent_guard(&self) {
        // Relaxed: see above.
        self.sends_guards.store(true, Ordering::Relaxed);
    }
}

impl Drop for Identity {
    fn drop(&mut self) {
        // A class stays in the graph. There are only a few classes, because their names are written
        // in the source code.
        if self.settings.class.is_none() {
            graph::forget_lock(self.node());
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { name, class, made, .. } = &self.settings;
        match (name, class) {
            (Some(name), _) => write!(f, "`{name}`"),
            (None, Some(class)) => write!(f, "a lock of class `{class}`"),
            // The number distinguishes two locks that were created by the same line of code.
            (None, None) => write!(f, "lock {} (created at {made})", self.id),
        }
    }
}

/// How a lock is held or requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claim {
    /// Exclusively: by the methods of `Lock`.
    Exclusive,
    /// Together with other readers: by the methods of `SharedLock`.
    Shared,
    /// Together with plain readers only.
    Upgradable,
    /// Only for a request: the upgradable reader waits for the plain readers.
    Upgrade,
    /// This many permits: by the methods of `Permits`.
    Permits(usize),
}

impl Claim {
    /// The number of permits that the claim takes from a semaphore: one, if the semaphore is used
    /// as a lock.
    const fn count(self) -> usize {
        match self {
            Self::Exclusive | Self::Shared | Self::Upgradable | Self::Upgrade => 1,
            Self::Permits(count) => count,
        }
    }
}

/// The settings of a lock that decide what is reported.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    /// The total number of permits; `None` if it is unknown, or if the lock has no permits.
    pub(crate) permits: Option<usize>,
    /// Whether a reader waits behind a waiting writer.
    pub(crate) writers_first: bool,
    /// Whether the guards of the lock are sent to other threads or tasks.
    pub(crate) guards_are_sent: bool,
}

impl Rules {
    /// Returns whether a single holder with the claim `held` excludes a request with the claim
    /// `wanted`.
    ///
    /// For permits, the result may be `false` although the request has to wait. That happens if the
    /// total is unknown, or if the request is blocked only by several holders together.
    pub(crate) fn excludes(self, held: Claim, wanted: Claim) -> bool {
        match (held, wanted, self.permits) {
            (Claim::Shared, Claim::Shared | Claim::Upgradable, _) => self.writers_first,
            (Claim::Upgradable, Claim::Shared, _) => false,
            (_, Claim::Upgrade, _) => held == Claim::Shared,
            (Claim::Permits(_), _, None) | (_, Claim::Permits(_), None) => false,
            (_, _, None) => true,
            // Such a request is refused, and does not wait.
            (_, _, Some(permits)) if wanted.count() > permits => false,
            (_, _, Some(permits)) => held.count().saturating_add(wanted.count()) > permits,
        }
    }

    /// Returns whether at most one holder at a time can have this claim.
    pub(crate) fn is_alone(self, held: Claim) -> bool {
        held != Claim::Shared && self.excludes(held, held)
    }
}
