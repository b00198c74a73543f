//! The condition variables that the comparison measures, each with the mutex of its library.
//!
//! The threads share one resource, such as a connection. A thread waits on the condition variable
//! while the resource is taken, uses it without the mutex, and then notifies one waiter.

use std::sync::Arc;

use lock_api::{Condvar, Mutex, RawCondvar};

use crate::entry::{Entry, Origin, Primitive};
use crate::rival::{Place, Rival};
use crate::semaphores::{Shared, StdPair};

/// Returns the built-in condition variables.
#[must_use]
pub fn condvars() -> Vec<Entry> {
    type Ours = Pool<lockset_mutex::RawCondvar<lockset_mutex::Bounded>>;
    let kind = Primitive::Condvar;
    vec![
        Entry::new::<Ours>(kind, Origin::Ours, "Condvar"),
        Entry::new::<Ours>(kind, Origin::Twin, "Condvar (again)"),
        Entry::new::<Shared<StdPair>>(kind, Origin::Rival, "std"),
        Entry::new::<Pool<parking_lot::RawCondvar>>(kind, Origin::Rival, "parking_lot"),
    ]
}

/// Like [`StdPair`], for any condition variable that implements lock_api's trait.
struct Pool<C: RawCondvar>(Arc<Monitor<C>>);

struct Monitor<C: RawCondvar> {
    mutex: Mutex<C::RawMutex, usize>,
    freed: Condvar<C>,
}

impl<C: RawCondvar<RawMutex: Send + Sync> + Send + Sync + 'static> Rival for Pool<C> {
    fn open(place: &Place) -> Self {
        Self(Arc::new(Monitor { mutex: Mutex::new(place.permits), freed: Condvar::new() }))
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let Monitor { mutex, freed } = &*self.0;
        let mut free = mutex.lock();
        freed.wait_while(&mut free, |free| *free == 0);
        *free -= 1;
        drop(free);
        let done = inside();
        *mutex.lock() += 1;
        freed.notify_one();
        done
    }
}
