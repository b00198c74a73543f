//! A page of the held locks of a server.

use std::any::Any;
use std::sync::Arc;

use lockset_api::Name;

use super::Status;

/// A held lock in a [`Listing`](crate::Listing).
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Listed {
    /// The name of the lock.
    pub name: Name,
    /// Its holders and waiters, as [`Locks::inspect`](crate::Locks::inspect) returns them.
    pub status: Status,
}

impl Listed {
    /// Creates the entry for the lock of this name.
    #[must_use]
    pub const fn new(name: Name, status: Status) -> Self {
        Self { name, status }
    }
}

/// The server's answer to one call of [`LeaseStore::list`](crate::LeaseStore::list).
#[derive(Debug)]
#[non_exhaustive]
pub struct Page {
    /// The locks of this page. There may be none, even if more pages follow.
    pub locks: Vec<Listed>,
    /// Where the next page begins, or `None` if this page is the last.
    pub next: Option<Cursor>,
}

impl Page {
    /// About how many locks a store looks at for one page. A server reads that many within
    /// milliseconds, so its other clients hardly wait.
    pub const SIZE: usize = 500;

    /// Creates a page with these locks.
    #[must_use]
    pub const fn new(locks: Vec<Listed>, next: Option<Cursor>) -> Self {
        Self { locks, next }
    }
}

/// A store's own note of where a listing continues. The engine only hands it back to that store.
#[derive(Clone, Debug)]
pub struct Cursor(Arc<dyn Any + Send + Sync>);

impl Cursor {
    /// Wraps a position, such as the last name of a page.
    #[must_use]
    pub fn new<T: Any + Send + Sync>(position: T) -> Self {
        Self(Arc::new(position))
    }

    /// Returns the position, if it has the type `T`.
    #[must_use]
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.downcast_ref()
    }
}
