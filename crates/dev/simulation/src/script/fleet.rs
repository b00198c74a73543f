//! A task of a fleet, which checks rules 12 and 13 of `history.rs`. All tasks try one job at the
//! same moment. The winner keeps its lease for a while, and the others go on asking for the lock.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use lockset_remote::{RemoteLease, RemoteLock};

use super::Script;
use crate::world::{now, pass};

/// What the tasks know about the jobs, by their names.
#[derive(Clone)]
pub(crate) struct Fleet {
    size: usize,
    jobs: Arc<Mutex<BTreeMap<String, Job>>>,
}

#[derive(Default)]
struct Job {
    /// How many tasks were told that the lock is taken.
    skipped: usize,
    is_held: bool,
}

impl Fleet {
    pub(crate) fn new(size: usize) -> Self {
        Self { size, jobs: Arc::default() }
    }

    fn job<T>(&self, lock: &RemoteLock, visit: impl FnOnce(&mut Job) -> T) -> T {
        let mut jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        visit(jobs.entry(lock.name().to_string()).or_default())
    }
}

impl Script {
    pub(super) async fn work_in(&mut self, fleet: &Fleet) {
        let ttl = self.shared.ttl;
        for job in 0.. {
            self.await_multiple(ttl * 3).await;
            if self.is_calm() {
                break;
            }
            let lock = self.locks.mutex(&format!("job {job}")).and_then(|it| it.with_ttl(ttl));
            let lock = lock.expect("a good name and a good TTL");
            let began = self.step();
            match lock.try_lock_async().await.optional() {
                Ok(Some(lease)) => self.keep(fleet, &lock, lease, began).await,
                Ok(None) => self.skip(fleet, &lock).await,
                Err(error) if error.to_string().contains("split") => {}
                Err(error) => self.violate(format!("a try has failed: {error}")),
            }
        }
    }

    async fn keep(&mut self, fleet: &Fleet, lock: &RemoteLock, lease: RemoteLease, began: u64) {
        self.take(lease, began);
        fleet.job(lock, |job| job.is_held = true);
        pass(self.within(self.shared.ttl * 2)).await;
        fleet.job(lock, |job| job.is_held = false);
        let holding = self.held.lock().take().expect("the task has a lease");
        let released = self.release(holding.lease).await;
        if released.is_err() {
            self.violate(format!("a lease has not outlived a minority: {released:?}"));
        }
    }

    async fn skip(&mut self, fleet: &Fleet, lock: &RemoteLock) {
        fleet.job(lock, |job| job.skipped += 1);
        if fleet.job(lock, |job| job.skipped) == fleet.size {
            self.violate("all tries were told that a free lock is taken".into());
        }
        let is_held = || fleet.job(lock, |job| job.is_held);
        pass(self.shared.ttl / 10).await;
        while is_held() {
            let time = if self.rng.bool() { Duration::ZERO } else { self.shared.ttl / 3 };
            match lock.lock_until_async(Deadline::at(now() + time)).await.optional() {
                Ok(None) => {}
                answer if is_held() => self.violate(format!("a held lock has given {answer:?}")),
                _ => {}
            }
            pass(self.within(self.shared.ttl / 10)).await;
        }
    }
}
