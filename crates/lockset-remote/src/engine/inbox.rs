//! Carries new work from the callers to the driver.
//!
//! Work that arrives together wakes the driver once, and begins together. So its calls can share a
//! batch in the store.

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
pub(super) struct Inbox(Mutex<Option<VecDeque<Job>>>);

impl Inbox {
    pub(super) fn push(self: &Arc<Self>, driver: &Handle, job: Job) {
        let mut waiting = self.0.lock();
        let has_spawner = waiting.is_some();
        waiting.get_or_insert_default().push_back(job);
        drop(waiting);
        if !has_spawner {
            driver.spawn(Spawner(Some(Arc::clone(self))).run());
        }
    }
}

/// The task that empties an inbox. It has the inbox until that is empty.
struct Spawner(Option<Arc<Inbox>>);

impl Spawner {
    async fn run(mut self) {
        loop {
            self.take().into_iter().for_each(|job| drop(tokio::spawn(job.into_work())));
            if self.0.is_none() {
                return;
            }
            yield_now().await;
        }
    }

    fn take(&mut self) -> VecDeque<Job> {
        let Some(inbox) = self.0.take() else { return VecDeque::new() };
        let mut waiting = inbox.0.lock();
        if let Some(many) = waiting.as_mut().filter(|waiting| waiting.len() > LEAST_AT_ONCE) {
            self.0 = Some(Arc::clone(&inbox));
            let count = (many.len() / 2).clamp(LEAST_AT_ONCE, MOST_AT_ONCE);
            return many.drain(..count).collect();
        }
        waiting.take().unwrap_or_default()
    }
}

impl Drop for Spawner {
    /// Lets no caller hang if the driver's runtime is shut down.
    fn drop(&mut self) {
        while !self.take().is_empty() {}
    }
}
