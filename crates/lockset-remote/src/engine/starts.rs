//! Lets the driver begin its work in the order of the calls.
//!
//! A runtime does not poll new tasks in the order in which they were spawned. It has one queue for
//! the tasks that its own thread spawns, and another for those of other threads. So a new task does
//! not bring its work along. At its first poll, it takes the oldest work that has not begun.

use core::future::poll_fn;
use std::collections::VecDeque;
use std::sync::Arc;

use tokio::runtime::Handle;

use super::backlog::Backlog;
use super::driver::BoxedWork;
use crate::mutex::Mutex;

/// The work that has not begun, each with the backlog that lasts until it has.
#[derive(Default)]
pub(super) struct Starts(Mutex<VecDeque<(BoxedWork, Option<Backlog>)>>);

impl Starts {
    pub(super) fn spawn(
        self: &Arc<Self>,
        driver: &Handle,
        work: BoxedWork,
        backlog: Option<Backlog>,
    ) {
        self.0.lock().push_back((work, backlog));
        let mut pickup = Pickup(Some(Arc::clone(self)));
        driver.spawn(async move {
            let Some((mut work, mut backlog)) = pickup.take() else { return };
            poll_fn(|context| {
                let polled = work.as_mut().poll(context);
                drop(backlog.take());
                polled
            })
            .await;
        });
    }
}

/// A task's right to take one piece of work.
struct Pickup(Option<Arc<Starts>>);

impl Pickup {
    fn take(&mut self) -> Option<(BoxedWork, Option<Backlog>)> {
        let starts = self.0.take()?;
        starts.0.lock().pop_front()
    }
}

impl Drop for Pickup {
    /// Lets no caller hang if the runtime is shut down before it polls the task.
    fn drop(&mut self) {
        drop(self.take());
    }
}
