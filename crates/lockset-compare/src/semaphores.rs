//! The semaphores that the benchmark compares: Lockset's semaphore with each of three policies, the
//! stages of Lockset's ladder, and the usual alternatives.
//!
//! A policy says which requests may overtake a waiter. The ladder is a series of simpler semaphores
//! for teaching. Each semaphore in that series is called a stage.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender};
use lockset::{Deadline, Optional};
use lockset_semaphore::ladder::{self, RawSemaphore};
use lockset_semaphore::{Barging, Fifo, Policy, SemaphoreWith, Turns};
use tokio::runtime::Runtime;

use crate::entry::{Entry, Origin, Primitive};
use crate::rival::{Cancelled, Place, Rival, Spawned, Tasks, Timed, runtime};

/// Returns the built-in semaphores.
#[must_use]
pub fn semaphores() -> Vec<Entry> {
    type AsyncLock = Shared<async_lock::Semaphore>;
    let mut all = vec![
        ours::<Turns>("Semaphore", Origin::Ours),
        ours::<Turns>("Semaphore (again)", Origin::Twin),
        ours::<Fifo>("SemaphoreWith<Fifo>", Origin::Ours).ordered(),
        ours::<Barging>("UnfairSemaphore", Origin::Ours),
        for_tasks::<Shared<tokio::sync::Semaphore>>("tokio", Origin::Rival)
            .timed::<Tokio>()
            .ordered()
            .made_for_tasks(),
        // Its blocking method is among the fastest for threads, so it counts as a rival there, too.
        for_tasks::<AsyncLock>("async-lock", Origin::Rival),
        timed::<Channel>("crossbeam channel", Origin::Rival),
        timed::<Shared<ParkingLotPair>>("parking_lot pair", Origin::Rival),
        timed::<Shared<StdPair>>("std pair", Origin::Rival),
    ];
    macro_rules! stages {
        ($($name:ident: $Stage:ident),*) => {
            all.extend([$(entry::<Stage<ladder::$Stage>>(stringify!($name), Origin::Stage)),*])
        };
    }
    lockset_semaphore::for_each_stage!(stages);
    for entry in &mut all {
        entry.is_ordered |= ["fifo_queue", "giving_up", "wakers"].contains(&entry.name.as_str());
    }
    all
}

/// A semaphore that several threads can use through shared references.
pub(crate) trait Semaphore: Send + Sync + 'static {
    /// Creates a semaphore with this number of permits.
    fn of(permits: usize) -> Self;
    /// Waits for a permit, and holds it while `inside` runs.
    fn section<T>(&self, inside: impl FnOnce() -> T) -> T;
}

/// A semaphore for which tasks can wait, too.
pub(crate) trait ForTasks: Semaphore {
    /// Waits for a permit, and holds it while `inside` runs.
    fn section_async<T>(
        &self,
        inside: impl Future<Output = T> + Send,
    ) -> impl Future<Output = T> + Send;
}

fn entry<R: Rival>(name: &str, origin: Origin) -> Entry {
    Entry::new::<R>(Primitive::Semaphore, origin, name)
}

fn timed<R: Timed>(name: &str, origin: Origin) -> Entry {
    entry::<R>(name, origin).timed::<R>()
}

fn for_tasks<R: Cancelled + Spawned>(name: &str, origin: Origin) -> Entry {
    entry::<R>(name, origin).cancelled::<R>().spawned::<R>()
}

fn ours<P: Policy>(name: &str, origin: Origin) -> Entry {
    type Ours<P> = Shared<SemaphoreWith<P>>;
    for_tasks::<Ours<P>>(name, origin).timed::<Ours<P>>()
}

/// A semaphore to which each contender has a reference.
pub(crate) struct Shared<S>(Arc<S>);

impl<S: Semaphore> Rival for Shared<S> {
    fn open(place: &Place) -> Self {
        Self(Arc::new(S::of(place.permits)))
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.section(inside)
    }
}

impl<S: ForTasks> Cancelled for Shared<S> {
    fn abandon(&mut self) {
        let wait = pin!(self.0.section_async(async {}));
        assert!(wait.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}

impl<S: ForTasks> Tasks for Shared<S> {
    fn for_task(&self, _: usize) -> Self {
        self.another()
    }
    async fn section_async(&self, inside: impl Future<Output = ()> + Send) {
        self.0.section_async(inside).await;
    }
}

impl<S: ForTasks> Spawned for Shared<S> {
    fn section_spawned(
        &self,
        inside: impl Future<Output = ()> + Send,
    ) -> impl Future<Output = ()> + Send {
        self.0.section_async(inside)
    }
}

impl<P: Policy> Timed for Shared<SemaphoreWith<P>> {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let _permit = self.0.acquire_until(1, Deadline::after(limit)).optional().expect(OPEN)?;
        Some(inside())
    }
}

/// tokio's semaphore. A wait with a deadline blocks on the future of `acquire`, since
/// `blocking_acquire` takes no deadline.
struct Tokio(Shared<tokio::sync::Semaphore>, Runtime);

impl Rival for Tokio {
    fn open(place: &Place) -> Self {
        Self(Shared::open(place), runtime())
    }
    fn another(&self) -> Self {
        Self(self.0.another(), runtime())
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.section(inside)
    }
}

impl Timed for Tokio {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let wait = async { tokio::time::timeout(limit, self.0.0.acquire()).await.ok() };
        let _permit = self.1.block_on(wait)?.expect(OPEN);
        Some(inside())
    }
}

/// A bounded channel of crossbeam, used as a semaphore: each message in the channel is a permit
/// that is held.
#[derive(Clone)]
struct Channel(Sender<()>, Receiver<()>);

const CONNECTED: &str = "each contender has both ends of the channel";

impl Channel {
    fn holding<T>(&self, inside: impl FnOnce() -> T) -> T {
        let done = inside();
        self.1.recv().expect(CONNECTED);
        done
    }
}

impl Rival for Channel {
    fn open(place: &Place) -> Self {
        let (sender, receiver) = crossbeam_channel::bounded(place.permits);
        Self(sender, receiver)
    }
    fn another(&self) -> Self {
        self.clone()
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.send(()).expect(CONNECTED);
        self.holding(inside)
    }
}

impl Timed for Channel {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        self.0.send_timeout((), limit).ok()?;
        Some(self.holding(inside))
    }
}

/// A stage of the ladder. It always has one permit, because stages are not measured in scenarios
/// with several permits.
struct Stage<S>(Arc<S>);

impl<S: RawSemaphore + 'static> Rival for Stage<S> {
    fn open(_: &Place) -> Self {
        Self(Arc::new(S::new(1)))
    }
    fn another(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let _permit = self.0.acquire(1);
        inside()
    }
}

const OPEN: &str = "the semaphore is never closed";

impl<P: Policy> Semaphore for SemaphoreWith<P> {
    fn of(permits: usize) -> Self {
        Self::new(permits)
    }
    fn section<T>(&self, inside: impl FnOnce() -> T) -> T {
        let _permit = self.acquire(1).expect(OPEN);
        inside()
    }
}

impl<P: Policy> ForTasks for SemaphoreWith<P> {
    async fn section_async<T>(&self, inside: impl Future<Output = T> + Send) -> T {
        let _permit = self.acquire_async(1).await.expect(OPEN);
        inside.await
    }
}

impl Semaphore for tokio::sync::Semaphore {
    fn of(permits: usize) -> Self {
        Self::new(permits)
    }
    fn section<T>(&self, inside: impl FnOnce() -> T) -> T {
        let _permit = self.blocking_acquire().expect(OPEN);
        inside()
    }
}

impl ForTasks for tokio::sync::Semaphore {
    async fn section_async<T>(&self, inside: impl Future<Output = T> + Send) -> T {
        let _permit = self.acquire().await.expect(OPEN);
        inside.await
    }
}

impl Semaphore for async_lock::Semaphore {
    fn of(permits: usize) -> Self {
        Self::new(permits)
    }
    fn section<T>(&self, inside: impl FnOnce() -> T) -> T {
        let _permit = self.acquire_blocking();
        inside()
    }
}

impl ForTasks for async_lock::Semaphore {
    async fn section_async<T>(&self, inside: impl Future<Output = T> + Send) -> T {
        let _permit = self.acquire().await;
        inside.await
    }
}

const SOUND: &str = "no section panics";

/// The usual hand-written semaphore: a mutex around the number of free permits, and a condition
/// variable. Both types come from std.
#[derive(Debug)]
pub(crate) struct StdPair {
    permits: std::sync::Mutex<usize>,
    freed: std::sync::Condvar,
}

impl StdPair {
    #[inline]
    fn release(&self) {
        *self.permits.lock().expect(SOUND) += 1;
        self.freed.notify_one();
    }
}

impl Semaphore for StdPair {
    fn of(permits: usize) -> Self {
        Self { permits: std::sync::Mutex::new(permits), freed: std::sync::Condvar::new() }
    }
    fn section<T>(&self, inside: impl FnOnce() -> T) -> T {
        let permits = self.permits.lock().expect(SOUND);
        *self.freed.wait_while(permits, |permits| *permits == 0).expect(SOUND) -= 1;
        let done = inside();
        self.release();
        done
    }
}

impl Timed for Shared<StdPair> {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let StdPair { permits, freed } = &*self.0;
        let permits = permits.lock().expect(SOUND);
        let waited = freed.wait_timeout_while(permits, limit, |permits| *permits == 0);
        let (mut permits, _) = waited.expect(SOUND);
        *permits = permits.checked_sub(1)?;
        drop(permits);
        let done = inside();
        self.0.release();
        Some(done)
    }
}

/// Like [`StdPair`], but with parking_lot's mutex and condition variable.
#[derive(Debug)]
struct ParkingLotPair {
    permits: parking_lot::Mutex<usize>,
    freed: parking_lot::Condvar,
}

impl ParkingLotPair {
    #[inline]
    fn release(&self) {
        *self.permits.lock() += 1;
        self.freed.notify_one();
    }
}

impl Semaphore for ParkingLotPair {
    fn of(permits: usize) -> Self {
        Self { permits: parking_lot::Mutex::new(permits), freed: parking_lot::Condvar::new() }
    }
    fn section<T>(&self, inside: impl FnOnce() -> T) -> T {
        let mut permits = self.permits.lock();
        self.freed.wait_while(&mut permits, |permits| *permits == 0);
        *permits -= 1;
        drop(permits);
        let done = inside();
        self.release();
        done
    }
}

impl Timed for Shared<ParkingLotPair> {
    fn section_within<T>(&mut self, limit: Duration, inside: impl FnOnce() -> T) -> Option<T> {
        let ParkingLotPair { permits, freed } = &*self.0;
        let end = Instant::now() + limit;
        let mut permits = permits.lock();
        freed.wait_while_until(&mut permits, |permits| *permits == 0, end);
        *permits = permits.checked_sub(1)?;
        drop(permits);
        let done = inside();
        self.0.release();
        Some(done)
    }
}
