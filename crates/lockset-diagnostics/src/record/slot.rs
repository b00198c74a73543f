//! The record of a guard that cannot leave its thread. Every lock and unlock of a mutex writes one,
//! so it has only two words.
//!
//! # Notes about memory ordering
//!
//! The owner stores the site and then the key, with Release, and reads them with Relaxed. Another
//! thread loads the key, the site and the key again, with Acquire. It gets the site of another lock
//! only if the slot goes to that lock and back between these loads. A waiting owner changes nothing.

use core::ptr;
use core::sync::atomic::AtomicUsize;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::entry::{Call, Site};
use super::mark::MarkedSite;
use crate::{Kind, Mode};

/// The address of a mutex or an `RwLock`. Its two lowest bits say how the lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key(usize);

const WAYS: [(Kind, Mode); 4] = [
    (Kind::Mutex, Mode::Exclusive),
    (Kind::RwLock, Mode::Exclusive),
    (Kind::RwLock, Mode::Shared),
    (Kind::RwLock, Mode::Upgradable),
];

impl Key {
    pub(super) const FREE: Self = Self(0);

    #[inline]
    pub fn new<L>(lock: &L, kind: Kind, mode: Mode) -> Self {
        const { assert!(align_of::<L>() >= WAYS.len()) };
        let way = match (kind, mode) {
            (Kind::Mutex, _) => 0,
            (_, Mode::Exclusive) => 1,
            (_, Mode::Shared) => 2,
            _ => 3,
        };
        Self(ptr::from_ref(lock).addr() + way)
    }

    pub(super) fn is_shared(self) -> bool {
        WAYS[self.0 % WAYS.len()].1 == Mode::Shared
    }

    pub(super) fn call(self, site: Site) -> Call {
        let way = self.0 % WAYS.len();
        let (kind, mode) = WAYS[way];
        Call { lock: self.0 - way, kind, mode, site }
    }
}

#[derive(Debug)]
pub(super) struct Slot {
    key: AtomicUsize,
    pub(super) site: MarkedSite,
}

impl Slot {
    /// Returns a slot that is not free, and has the key of no lock.
    pub(super) const fn unusable() -> Self {
        Self { key: AtomicUsize::new(1), site: MarkedSite::none() }
    }

    #[inline]
    pub(super) fn key(&self) -> Key {
        Key(self.key.load(Relaxed))
    }

    #[inline]
    pub(super) fn set_key(&self, key: Key) {
        self.key.store(key.0, Release);
    }

    #[inline]
    pub(super) fn fill(&self, key: Key, site: Site) {
        self.site.set(site);
        self.set_key(key);
    }

    /// Copies the slot, on any thread. Returns `None` if it is free, or changes meanwhile.
    pub(super) fn read(&self) -> Option<Call> {
        let key = Some(self.key.load(Acquire)).filter(|key| *key != Key::FREE.0)?;
        let site = self.site.get()?;
        (self.key.load(Acquire) == key).then(|| Key(key).call(site))
    }
}
