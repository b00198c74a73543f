//! Lists the held locks of a server, page by page.

use core::fmt;
use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;

use lockset_api::{Error, ErrorKind, Name};

use crate::clock::{limited, now};
use crate::engine::Engine;
use crate::engine::renewal::LeaseConfig;
use crate::store::Status;

/// The held locks of a server. [`Locks::list`](crate::Locks::list) creates it.
///
/// It asks the server for one page at a time, and keeps only that page. It ends after an error.
#[must_use = "a listing asks the server only while it is iterated"]
pub struct Listing {
    engine: Engine,
    prefix: Arc<str>,
    /// The locks of the latest page that the caller has not received yet.
    unread: VecDeque<Listed>,
    next: Next,
}

/// A held lock in a [`Listing`].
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

/// Which page a listing asks for next.
enum Next {
    First,
    At(Cursor),
    End,
}

impl Listing {
    pub(crate) fn new(engine: &Engine, prefix: &str) -> Self {
        let engine = engine.clone();
        Self { engine, prefix: prefix.into(), unread: VecDeque::new(), next: Next::First }
    }

    /// Like [`next`](Iterator::next), for async code. Cancel-safe: the next call asks for the same
    /// page again.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), lockset::Error> {
    /// # let locks = lockset::Locks::in_memory();
    /// let mut listing = locks.list("billing/");
    /// while let Some(lock) = listing.next_async().await {
    ///     println!("{} is held", lock?.name);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn next_async(&mut self) -> Option<Result<Listed, Error>> {
        self.advance().await.transpose()
    }

    async fn advance(&mut self) -> Result<Option<Listed>, Error> {
        loop {
            if let Some(lock) = self.unread.pop_front() {
                return Ok(Some(lock));
            }
            let cursor = match &self.next {
                Next::First => None,
                Next::At(cursor) => Some(cursor.clone()),
                Next::End => return Ok(None),
            };
            let page = self.page(cursor).await.inspect_err(|_| self.next = Next::End)?;
            self.next = page.next.map_or(Next::End, Next::At);
            self.unread.extend(page.locks.into_iter().filter(|lock| {
                !lock.status.holders.is_empty() && lock.name.as_str().starts_with(&*self.prefix)
            }));
        }
    }

    async fn page(&self, cursor: Option<Cursor>) -> Result<Page, Error> {
        if !self.prefix.is_empty() {
            Name::new(&*self.prefix).map_err(|error| {
                Error::new(ErrorKind::InvalidName, "no lock's name can begin with this prefix")
                    .with_source(error)
            })?;
        }
        let engine = self.engine.for_this_process()?;
        let prefix = Arc::clone(&self.prefix);
        let ask = async move {
            let until = now() + LeaseConfig::default().time_limit();
            let page = limited(until, engine.store.list(&prefix, cursor.as_ref())).await;
            page.map_err(|error| error.explain(&*engine.store, "list the locks"))
        };
        self.engine.on_driver(ask).await
    }
}

impl Iterator for Listing {
    type Item = Result<Listed, Error>;

    /// Returns the next held lock. Blocks if it has to ask the server for another page.
    fn next(&mut self) -> Option<Self::Item> {
        if let Some(lock) = self.unread.pop_front() {
            return Some(Ok(lock));
        }
        if matches!(self.next, Next::End) {
            return None;
        }
        let driver = self.engine.driver.clone();
        driver.block_on(self.advance()).inspect_err(|_| self.next = Next::End).transpose()
    }
}

impl fmt::Debug for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut listing = f.debug_struct("Listing");
        listing.field("store", &self.engine.store.label());
        listing.field("prefix", &self.prefix).finish_non_exhaustive()
    }
}
