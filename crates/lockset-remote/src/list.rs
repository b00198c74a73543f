//! Lists the held locks of a server, page by page.

use core::fmt;
use std::collections::VecDeque;
use std::sync::Arc;

use lockset_api::{Error, ErrorKind, Name};

use crate::clock::{limited, now};
use crate::engine::Engine;
use crate::engine::renewal::LeaseConfig;
use crate::store::{Cursor, Listed, Page};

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
