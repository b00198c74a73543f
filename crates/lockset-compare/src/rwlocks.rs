//! The reader-writer locks that the comparison measures: Lockset's, the stages of its ladder, and
//! the usual alternatives.

use std::sync::Arc;

use crossbeam_utils::sync::ShardedLock;
use lock_api::RawRwLock;
use lockset_mutex::ladder::{InTurn, ReadersFirst, WritersFirst};

use crate::entry::{Entry, Origin, Primitive};
use crate::rival::{Place, Readers, Rival};

/// Returns the built-in reader-writer locks.
#[must_use]
pub fn rwlocks() -> Vec<Entry> {
    vec![
        entry::<Raw<lockset_mutex::RawRwLock>>("RwLock", Origin::Ours),
        entry::<Raw<lockset_mutex::RawRwLock>>("RwLock (again)", Origin::Twin),
        entry::<Raw<lockset_mutex::RawReadMostlyLock>>("ReadMostlyLock", Origin::Ours),
        entry::<Std>("std", Origin::Rival),
        entry::<Raw<parking_lot::RawRwLock>>("parking_lot", Origin::Rival),
        entry::<Sharded>("crossbeam ShardedLock", Origin::Rival),
        entry::<Raw<ReadersFirst>>("readers_first", Origin::Stage),
        entry::<Raw<WritersFirst>>("writers_first", Origin::Stage),
        entry::<Raw<InTurn>>("in_turn", Origin::Stage).ordered(),
    ]
}

fn entry<R: Readers>(name: &str, origin: Origin) -> Entry {
    Entry::uncontended::<R>(Primitive::RwLock, origin, name).readers::<R>()
}

/// Any lock that implements lock_api's `RawRwLock`.
struct Raw<R: RawRwLock>(Arc<lock_api::RwLock<R, ()>>);

impl<R: RawRwLock + Send + Sync + 'static> Rival for Raw<R> {
    fn open(_: &Place) -> Self {
        Self(Arc::new(lock_api::RwLock::new(())))
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.write();
        inside()
    }
}

impl<R: RawRwLock + Send + Sync + 'static> Readers for Raw<R> {
    fn read_section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.read();
        inside()
    }
}

/// std's lock, with the check for poisoning that each of its users pays for.
struct Std(Arc<std::sync::RwLock<()>>);

impl Rival for Std {
    fn open(_: &Place) -> Self {
        Self(Arc::default())
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.write().expect("no section panics");
        inside()
    }
}

impl Readers for Std {
    fn read_section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.read().expect("no section panics");
        inside()
    }
}

/// crossbeam's lock, which has several shards. A reader locks one of them, and a writer all.
struct Sharded(Arc<ShardedLock<()>>);

impl Rival for Sharded {
    fn open(_: &Place) -> Self {
        Self(Arc::default())
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.write().expect("no section panics");
        inside()
    }
}

impl Readers for Sharded {
    fn read_section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.read().expect("no section panics");
        inside()
    }
}
