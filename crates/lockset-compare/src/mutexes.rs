//! The mutexes that the comparison measures by default: Lockset's mutex with several policies, the
//! stages of Lockset's mutex ladder, std's mutex, and the mutexes of popular crates.
//!
//! A policy says, for example, which threads may overtake a waiter. The ladder is a series of
//! simpler mutexes for teaching, and each of them is called a stage.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use lock_api::{RawMutex, RawMutexTimed};
use lockset_mutex::{self as ours, Asymmetric, Barging, Bounded, Fifo};
use tokio::runtime::Runtime;

use crate::entry::{Entry, Origin, Primitive};
use crate::rival::{Cancelled, Place, Rival, Spawned, Tasks, Timed, runtime};

/// Returns the built-in mutexes.
#[must_use]
pub fn mutexes() -> Vec<Entry> {
    type Ours<P> = Raw<ours::RawMutex<P>>;
    let mut all = vec![
        entry::<Ours<Bounded>>("Mutex", Origin::Ours).timed::<Ours<Bounded>>(),
        entry::<Ours<Bounded>>("Mutex (again)", Origin::Twin).timed::<Ours<Bounded>>(),
        entry::<Ours<Barging>>("MutexWith<Barging>", Origin::Ours).timed::<Ours<Barging>>(),
        entry::<Ours<Fifo>>("FairMutex", Origin::Ours).timed::<Ours<Fifo>>().ordered(),
        entry::<Ours<Asymmetric<Bounded>>>("MutexWith<Asymmetric>", Origin::Ours)
            .timed::<Ours<Asymmetric<Bounded>>>(),
        entry::<Std>("std", Origin::Rival),
        entry::<Raw<parking_lot::RawMutex>>("parking_lot", Origin::Rival)
            .timed::<Raw<parking_lot::RawMutex>>(),
        entry::<Raw<parking_lot::RawFairMutex>>("parking_lot, fair", Origin::Rival)
            .timed::<Raw<parking_lot::RawFairMutex>>()
            .ordered(),
        entry::<ParkingLot012>("parking_lot 0.12", Origin::Rival),
        entry::<Usync>("usync", Origin::Rival),
        entry::<Spin>("spin", Origin::Rival),
        entry::<Tokio>("tokio", Origin::Rival)
            .timed::<Tokio>()
            .cancelled::<Tokio>()
            .ordered()
            .made_for_tasks(),
        entry::<AsyncLock>("async-lock", Origin::Rival).cancelled::<AsyncLock>().made_for_tasks(),
    ];
    macro_rules! stages {
        ($($name:ident: $Stage:ident),*) => {
            all.extend([$(entry::<Raw<ours::ladder::$Stage>>(stringify!($name), Origin::Stage)),*])
        };
    }
    ours::for_each_stage!(stages);
    for entry in &mut all {
        entry.is_ordered |= ["ticket", "clh", "mcs"].contains(&entry.name.as_str());
    }
    all
}

/// Returns the built-in mutexes for async tasks.
#[must_use]
pub fn async_mutexes() -> Vec<Entry> {
    fn entry<M: ForTasks>(name: &str, origin: Origin) -> Entry {
        Entry::uncontended::<Awaited<M>>(Primitive::AsyncMutex, origin, name)
            .spawned::<Awaited<M>>()
    }
    vec![
        entry::<lockset::AsyncMutex<()>>("AsyncMutex", Origin::Ours).ordered(),
        entry::<lockset::AsyncMutex<()>>("AsyncMutex (again)", Origin::Twin).ordered(),
        entry::<tokio::sync::Mutex<()>>("tokio", Origin::Rival).ordered(),
        entry::<async_lock::Mutex<()>>("async-lock", Origin::Rival),
    ]
}

/// Returns the mutexes beside which a user's lock is measured.
#[cfg(feature = "criterion")]
pub(crate) fn usual_mutexes() -> Vec<Entry> {
    let mut all = mutexes();
    all.retain(|lock| ["Mutex", "std", "parking_lot"].contains(&lock.name.as_str()));
    all
}

/// Returns the lock that every run measures, to show how fast the machine was.
pub(crate) fn control() -> Entry {
    entry::<Std>("control", Origin::Bare)
}

fn entry<R: Rival>(name: &str, origin: Origin) -> Entry {
    Entry::new::<R>(Primitive::Mutex, origin, name)
}

/// Any mutex that implements lock_api's `RawMutex`.
pub(crate) struct Raw<R: RawMutex>(Arc<lock_api::Mutex<R, ()>>);

impl<R: RawMutex + Send + Sync + 'static> Rival for Raw<R> {
    fn open(_: &Place) -> Self {
        Self(Arc::new(lock_api::Mutex::new(())))
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.lock();
        inside()
    }
}

impl<R: RawMutexTimed<Duration = Duration> + Send + Sync + 'static> Timed for Raw<R> {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let _guard = self.0.try_lock_for(limit)?;
        Some(inside())
    }
}

/// Defines a mutex that all contenders share. The arguments are the mutex's type and the expression
/// that locks it.
macro_rules! shared {
    ($Name:ident($Mutex:ty), $mutex:ident => $guard:expr) => {
        struct $Name(Arc<$Mutex>);

        impl Rival for $Name {
            fn open(_: &Place) -> Self {
                Self(Arc::new(<$Mutex>::new(())))
            }
            fn another(&self) -> Self {
                Self(Arc::clone(&self.0))
            }
            fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
                let $mutex = &*self.0;
                let _guard = $guard;
                inside()
            }
        }
    };
}

// Includes the check for poisoning, which every user of std pays for.
shared!(Std(std::sync::Mutex<()>), mutex => mutex.lock().expect("no section panics"));
shared!(ParkingLot012(parking_lot_012::Mutex<()>), mutex => mutex.lock());
shared!(Usync(usync::Mutex<()>), mutex => mutex.lock());
shared!(Spin(spin::Mutex<()>), mutex => mutex.lock());
shared!(AsyncLock(async_lock::Mutex<()>), mutex => mutex.lock_blocking());

/// tokio's mutex. Its blocking method takes no deadline, so a wait with a deadline uses the async
/// method.
struct Tokio(Arc<tokio::sync::Mutex<()>>, Runtime);

impl Rival for Tokio {
    fn open(_: &Place) -> Self {
        Self(Arc::default(), runtime())
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0), runtime())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _guard = self.0.blocking_lock();
        inside()
    }
}

impl Timed for Tokio {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let wait = async { tokio::time::timeout(limit, self.0.lock()).await.ok() };
        let _guard = self.1.block_on(wait)?;
        Some(inside())
    }
}

impl Cancelled for Tokio {
    fn abandon(&mut self) {
        assert!(pin!(self.0.lock()).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}

impl Cancelled for AsyncLock {
    fn abandon(&mut self) {
        assert!(pin!(self.0.lock()).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}

/// A mutex that tasks await.
trait ForTasks: Default + Send + Sync + 'static {
    fn locked(&self) -> impl Future<Output = impl Send> + Send;
}

impl ForTasks for lockset::AsyncMutex<()> {
    fn locked(&self) -> impl Future<Output = impl Send> + Send {
        self.lock()
    }
}

impl ForTasks for tokio::sync::Mutex<()> {
    fn locked(&self) -> impl Future<Output = impl Send> + Send {
        self.lock()
    }
}

impl ForTasks for async_lock::Mutex<()> {
    fn locked(&self) -> impl Future<Output = impl Send> + Send {
        self.lock()
    }
}

/// A mutex for tasks. Without contention, its future is polled directly, so that the figure does
/// not include the cost of a runtime.
struct Awaited<M>(Arc<M>);

impl<M: ForTasks> Rival for Awaited<M> {
    fn open(_: &Place) -> Self {
        Self(Arc::default())
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        match pin!(self.0.locked()).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(_guard) => inside(),
            Poll::Pending => panic!("a free mutex was not granted at once"),
        }
    }
}

impl<M: ForTasks> Tasks for Awaited<M> {
    fn for_task(&self, _: usize) -> Self {
        self.another()
    }
    async fn section_async(&self, inside: impl Future<Output = ()> + Send) {
        let _guard = self.0.locked().await;
        inside.await;
    }
}

impl<M: ForTasks> Spawned for Awaited<M> {
    fn section_spawned(
        &self,
        inside: impl Future<Output = ()> + Send,
    ) -> impl Future<Output = ()> + Send {
        self.section_async(inside)
    }
}
