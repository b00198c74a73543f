//! The lock of the crate `rslock`, used as its documentation recommends.

use std::cell::OnceCell;

use lockset_compare::{Place, Rival, Tasks};
use redis::IntoConnectionInfo;
use redis::io::tcp::TcpSettings;
use tokio::runtime::Runtime;
use tokio::task::yield_now;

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

/// The same lock, for a user who does not wait for the unlock, and spawns it as a task.
pub(crate) struct SpawnedUnlock(Rslock);

impl Rival for SpawnedUnlock {
    fn open(place: &Place) -> Self {
        // With the client's default, TCP would hold the next attempt back until the unlock is answered.
        let settings = place.url.as_str().into_connection_info().expect("a URL");
        let settings = settings.set_tcp_settings(TcpSettings::default().set_nodelay(true));
        let manager = rslock::LockManager::new(vec![settings]);
        Self(Rslock { runtime: OnceCell::new(), manager, place: place.clone() })
    }
    fn another(&self) -> Self {
        Self::open(&self.0.place)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        self.0.runtime.get_or_init(runtime).block_on(async {
            let held = self.0.lock().await;
            let done = inside();
            tokio::spawn(held.release());
            // The unlock has to be sent first. Otherwise the next attempt would fail, and pause.
            yield_now().await;
            done
        })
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
