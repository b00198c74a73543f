//! Turns a user's lock into an [`Entry`] with one call.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use lockset::Lock;

use crate::entry::{Entry, Origin, Primitive};
use crate::mutexes::Raw;
use crate::rival::{Place, Rival};

/// Entries for locks of your own.
///
/// Each is measured as a mutex, so it has to admit one thread at a time. All threads share the one
/// lock. For a lock that needs a handle for each thread, implement [`Rival`].
impl Entry {
    /// Creates an entry for any [`Lock`]. A semaphore needs exactly one permit.
    ///
    /// The time includes [`Lock::release`], so a lease waits for its server's answer.
    ///
    /// ```
    /// use lockset_compare::Entry;
    ///
    /// let entry = Entry::of_lock("one permit", lockset::Semaphore::new(1));
    /// ```
    #[must_use]
    pub fn of_lock<L: Lock + Send + Sync + 'static>(name: impl Into<String>, lock: L) -> Self {
        Self::of_closure(name, lock, run_under::<L>)
    }

    /// Creates an entry for a `RawMutex` of lock_api 0.5, such as a teaching mutex.
    ///
    /// ```
    /// use lockset::mutex::ladder::Ticket;
    /// use lockset_compare::Entry;
    ///
    /// let entry = Entry::of_raw_mutex::<Ticket>("ticket").ordered();
    /// ```
    #[must_use]
    pub fn of_raw_mutex<R>(name: impl Into<String>) -> Self
    where
        R: lock_api::RawMutex + Send + Sync + 'static,
    {
        Self::new::<Raw<R>>(Primitive::Mutex, Origin::Yours, name)
    }

    /// Creates an entry for a `RawMutex` of lock_api 0.4, which is a different trait.
    ///
    /// ```
    /// use lockset_compare::Entry;
    ///
    /// let entry = Entry::of_raw_mutex_0_4::<usync::RawMutex>("usync");
    /// ```
    #[must_use]
    pub fn of_raw_mutex_0_4<R>(name: impl Into<String>) -> Self
    where
        R: lock_api_04::RawMutex + Send + Sync + 'static,
    {
        let mutex = lock_api_04::Mutex::<R, ()>::new(());
        Self::of_closure(name, mutex, |mutex, section| section.holding(mutex.lock()))
    }

    /// Creates an entry for any other lock. The closure `with_lock` has to acquire the lock, run
    /// the [`Section`], and release the lock.
    ///
    /// ```
    /// use lockset_compare::Entry;
    ///
    /// let mutex = spin::Mutex::new(());
    /// let entry = Entry::of_closure("spin", mutex, |it, section| section.holding(it.lock()));
    /// ```
    #[must_use]
    pub fn of_closure<L, F>(name: impl Into<String>, lock: L, with_lock: F) -> Self
    where
        L: Send + Sync + 'static,
        F: Fn(&L, Section<'_>) + Send + Sync + 'static,
    {
        let mut entry = Self::new::<Handle<L, F>>(Primitive::Mutex, Origin::Yours, name);
        entry.given = Some(Given(Arc::new((lock, with_lock))));
        entry
    }
}

/// The work that a thread does while it holds the lock. See [`Entry::of_closure`].
pub struct Section<'a>(&'a mut dyn FnMut());

impl Section<'_> {
    /// Does the work, and then drops `guard`.
    #[inline]
    pub fn holding<G>(self, guard: G) {
        self.run();
        drop(guard);
    }

    /// Does the work. Use this for a lock without a guard.
    ///
    /// ```
    /// use std::sync::atomic::{AtomicBool, Ordering};
    ///
    /// use lockset_compare::Entry;
    ///
    /// let entry = Entry::of_closure("flag", AtomicBool::new(false), |flag, section| {
    ///     while flag.swap(true, Ordering::Acquire) {}
    ///     section.run();
    ///     flag.store(false, Ordering::Release);
    /// });
    /// ```
    #[inline]
    pub fn run(self) {
        (self.0)();
    }
}

impl fmt::Debug for Section<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Section").finish_non_exhaustive()
    }
}

/// Runs a section under a [`Lock`]. A panic here becomes the fault of the lock.
fn run_under<L: Lock>(lock: &L, section: Section<'_>) {
    let guard = lock.lock().unwrap_or_else(|error| panic!("{error}"));
    section.run();
    L::release(guard).unwrap_or_else(|error| panic!("{error}"));
}

/// A user's lock and its closure, without their types. [`Rival::open`] gets only a [`Place`], so
/// the place carries them from the entry to the [`Handle`].
#[derive(Clone)]
pub(crate) struct Given(Arc<dyn Any + Send + Sync>);

/// One thread's handle to a [`Given`] lock.
struct Handle<L, F>(Arc<(L, F)>);

impl<L, F> Rival for Handle<L, F>
where
    L: Send + Sync + 'static,
    F: Fn(&L, Section<'_>) + Send + Sync + 'static,
{
    fn open(place: &Place) -> Self {
        let given = place.given.clone().and_then(|given| given.0.downcast().ok());
        Self(given.expect("`of_closure` has put a lock of this type into the entry"))
    }

    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }

    #[inline]
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let (lock, with_lock) = &*self.0;
        let mut inside = Some(inside);
        let mut done = None;
        with_lock(lock, Section(&mut || done = inside.take().map(|inside| inside())));
        done.expect("the closure has to call `section.holding(guard)` or `section.run()`")
    }
}
