//! Carries new work from the callers to the driver.
//!
//! Work that arrives together wakes the driver once, and begins together. So its calls can share a
//! batch in the store. Releases begin before new requests.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::task::yield_now;

use super::driver::Job;
use crate::mutex::Mutex;

/// Half of the waiting jobs begin at a time, within these limits. So the server can work on the first
/// calls while the next are prepared, and the driver renews leases during a burst.
const LEAST_AT_ONCE: usize = 32;
const MOST_AT_ONCE: usize = 1024;

/// The jobs that have no task yet. `None` unless a [`Spawner`] runs.
#[derive(Default)]
pub(super) struct Inbox(Mutex<Option<Jobs>>);

#[derive(Default)]
struct Jobs {
    of_holders: VecDeque<Job>,
    new_requests: VecDeque<Job>,
}

impl Inbox {
    pub(super) fn push(self: &Arc<Self>, driver: &Handle, job: Job) {
        let mut waiting = self.0.lock();
        let has_spawner = waiting.is_some();
        let jobs = waiting.get_or_insert_default();
        match job {
            Job::Acquire(_) => jobs.new_requests.push_back(job),
            Job::Release(_) | Job::Other(_) => jobs.of_holders.push_back(job),
        }
        drop(waiting);
        if !has_spawner {
            driver.spawn(Spawner(Some(Arc::clone(self))).run());
        }
    }
}

impl Jobs {
    fn len(&self) -> usize {
        self.of_holders.len() + self.new_requests.len()
    }

    fn take_first(&mut self, count: usize) -> Self {
        let of_holders = count.min(self.of_holders.len());
        Self {
            of_holders: self.of_holders.drain(..of_holders).collect(),
            new_requests: self.new_requests.drain(..count - of_holders).collect(),
        }
    }
}

/// The task that empties an inbox. It has the inbox until that is empty.
struct Spawner(Option<Arc<Inbox>>);

impl Spawner {
    async fn run(mut self) {
        loop {
            let Jobs { of_holders, new_requests } = self.take();
            for job in of_holders.into_iter().chain(new_requests) {
                tokio::spawn(job.into_work());
            }
            if self.0.is_none() {
                return;
            }
            yield_now().await;
        }
    }

    fn take(&mut self) -> Jobs {
        let Some(inbox) = self.0.take() else { return Jobs::default() };
        let mut waiting = inbox.0.lock();
        if let Some(many) = waiting.as_mut().filter(|waiting| waiting.len() > LEAST_AT_ONCE) {
            self.0 = Some(Arc::clone(&inbox));
            return many.take_first((many.len() / 2).clamp(LEAST_AT_ONCE, MOST_AT_ONCE));
        }
        waiting.take().unwrap_or_default()
    }
}

impl Drop for Spawner {
    /// Lets no caller hang if the driver's runtime is shut down.
    fn drop(&mut self) {
        while self.0.is_some() {
            drop(self.take());
        }
    }
}
