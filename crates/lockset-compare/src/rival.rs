//! The traits that a lock must implement to take part in the comparison.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};

use crate::own::Given;

/// One contender's handle to a lock that is measured. Lockset's own locks implement this trait,
/// too.
///
/// Each contender has its own handle, such as a reference to a mutex, an open file or a connection.
/// If all threads can share one value, [`Entry::of_closure`](crate::Entry::of_closure) and its
/// siblings add the lock without this trait. The methods panic on a failure, and the tables of
/// results show the panic's message.
///
/// # Examples
///
/// [`main`](crate::main) has a whole program.
///
/// ```
/// use std::sync::{Arc, Mutex};
///
/// use lockset_compare::{Entry, Origin, Place, Primitive, Rival};
///
/// struct Std(Arc<Mutex<()>>);
///
/// impl Rival for Std {
///     fn open(_: &Place) -> Self {
///         Self(Arc::default())
///     }
///     fn another(&self) -> Self {
///         Self(Arc::clone(&self.0))
///     }
///     fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
///         let _guard = self.0.lock().unwrap();
///         inside()
///     }
/// }
///
/// let entry = Entry::new::<Std>(Primitive::Mutex, Origin::Rival, "std");
/// assert_eq!(entry.id(), "mutex/std");
/// ```
pub trait Rival: Sized + Send + 'static {
    /// Opens the lock at `place`. No other contender of this process has opened it yet.
    fn open(place: &Place) -> Self;
    /// Opens the same lock for another contender of this process, with its own file or connection.
    fn another(&self) -> Self;
    /// Acquires the lock, runs `inside`, and releases the lock before it returns.
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T;
}

/// A lock whose waits can have a deadline.
pub trait Timed: Rival {
    /// Like [`Rival::section`], but returns `None` if the lock was not granted within `limit`.
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T>;
}

/// A lock that readers can share. [`Rival::section`] is the section of a writer.
pub trait Readers: Rival {
    /// Like [`Rival::section`], as a reader.
    fn read_section<T>(&mut self, inside: impl FnOnce() -> T) -> T;
}

/// A lock with an async wait that can be cancelled at any time.
pub trait Cancelled: Rival {
    /// Begins to wait for the lock while another contender holds it, and gives up at once. That is,
    /// this method polls the future once and then drops the future.
    fn abandon(&mut self);
}

/// A lock that many tasks on one thread can use.
pub trait Tasks: Rival {
    /// Returns the lock that the `nth` task of the same program uses. If the lock is a semaphore,
    /// all tasks share it. If the lock is on a server, each task has its own lock, but all tasks
    /// share one client.
    fn for_task(&self, nth: usize) -> Self;
    /// Like [`Rival::section`], on the caller's runtime.
    fn section_async(&self, inside: impl Future<Output = ()> + Send) -> impl Future<Output = ()>;
}

/// A lock for the tasks of a multi-thread runtime.
pub trait Spawned: Tasks + Sync {
    /// Like [`Tasks::section_async`], but the future can move to another thread.
    fn section_spawned(
        &self,
        inside: impl Future<Output = ()> + Send,
    ) -> impl Future<Output = ()> + Send;
}

/// Where a lock is. Each lock uses the fields that it needs.
#[derive(Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Place {
    /// A directory for files, if possible on a disk instead of in memory.
    pub dir: PathBuf,
    /// A name that is unique among the locks of a run.
    pub name: String,
    /// The URL of the server that keeps the lock; for a quorum of servers, their URLs with commas
    /// between them. Empty if there is no server.
    pub url: String,
    /// How many holders the lock may have at a time.
    pub permits: usize,
    /// The lock itself, if the user has given it as a value.
    #[serde(skip)]
    pub(crate) given: Option<Given>,
}

impl Place {
    /// Returns the path of a file that no other lock uses.
    #[must_use]
    pub fn file(&self) -> PathBuf {
        self.dir.join(&self.name)
    }
}

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the URL, which may contain a password.
        f.debug_struct("Place")
            .field("dir", &self.dir)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Creates a single-threaded async runtime. Its tasks run only while the caller blocks on it.
pub(crate) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime starts")
}
