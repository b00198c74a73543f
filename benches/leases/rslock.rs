//! The lock of the crate `rslock`, used as its documentation recommends.

use std::cell::OnceCell;

use lockset_compare::{Place, Rival, Tasks};
use tokio::runtime::Runtime;

use crate::redis_rs::{THERE, TTL, masters, runtime};

/// The lock of the crate `rslock`. A waiter tries, pauses for up to 200 ms, and tries again.
pub(crate) struct Rslock {
    /// This runtime is created only if the contender is a thread. Tasks already run on a runtime.
    runtime: OnceCell<Runtime>,
    manager: rslock::LockManager,
    place: Place,
}

impl Rslock {
    async fn lock(&self) -> rslock::LockGuard {
        self.manager.acquire(self.place.name.as_str(), TTL).await.expect(THERE)
    }
}

impl Rival for Rslock {
    fn open(place: &Place) -> Self {
        let manager = rslock::LockManager::new(masters(place));
        Self { runtime: OnceCell::new(), manager, place: place.clone() }
    }
    fn another(&self) -> Self {
        Self::open(&self.place)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let runtime = self.runtime.get_or_init(runtime);
        let held = runtime.block_on(self.lock());
        let done = inside();
        runtime.block_on(held.release());
        done
    }
}

impl Tasks for Rslock {
    fn for_task(&self, nth: usize) -> Self {
        let mut place = self.place.clone();
        place.name += &format!("-{nth}");
        Self { runtime: OnceCell::new(), manager: self.manager.clone(), place }
    }
    async fn section_async(&self, inside: impl Future<Output = ()> + Send) {
        let held = self.lock().await;
        inside.await;
        held.release().await;
    }
}
