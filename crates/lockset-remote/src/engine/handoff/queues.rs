//! Keeps a [`LocalQueue`] for each exclusive lock in use, and carries out its actions.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Instant;

use lockset_api::Name;
use tokio::time::sleep;

use super::local_queue::{Action, Invitation, LONGEST_TURN, LocalQueue, Others, Rivals, Waiting};
use crate::engine::acquire::Waiter;
use crate::engine::driver::Caller;
use crate::engine::{Engine, Inner};
use crate::mutex::Mutex;
use crate::process::ProcessState;
use crate::request::{Mode, Request};

#[derive(Default)]
pub(in crate::engine) struct LocalQueues(Mutex<HashMap<Name, LocalQueue<Waiter>>>);

impl Engine {
    /// Keeps a new request in the local queue of its lock, or returns it if it has to go to the
    /// server. It is then a member of that queue, unless its lease cannot be passed on.
    pub(in crate::engine) fn enqueue(&self, waiter: Waiter) -> Option<(Waiter, Option<Member>)> {
        if self.store.relay().is_none() {
            return Some((waiter, None));
        }
        let Request { names, mode, .. } = waiter.request();
        if names.len() > 1 || *mode != Mode::Exclusive {
            // The waiters in these queues came first.
            names.iter().for_each(|name| self.update(name, |queue, _| (queue.flush(), ())));
            return Some((waiter, None));
        }
        let name = names[0].clone();
        let waiter = self.update(&name, |queue, now| queue.arrive(waiter, now))?;
        Some((waiter, Some(Member::new(self, name))))
    }

    /// Gives an event to the queue of this name, and carries out the action that it returns.
    fn update<T>(
        &self,
        name: &Name,
        event: impl FnOnce(&mut LocalQueue<Waiter>, Instant) -> (Action<Waiter>, T),
    ) -> T {
        let now = self.driver.clock()();
        let mut queues = self.local_queues.0.lock();
        let queue = match queues.get_mut(name) {
            Some(queue) => queue,
            None => queues.entry(name.clone()).or_insert(LocalQueue::new()),
        };
        // While the process ends, the driver undoes requests instead of granting them.
        if ProcessState::current().is_ending() {
            queue.stall();
        }
        let (action, result) = event(queue, now);
        if queue.is_unused() {
            queues.remove(name);
        }
        match action {
            Action::None => {}
            Action::Send(waiters) => {
                // Under the mutex, so that no new request gets an earlier turn.
                let turns: Vec<_> = waiters.iter().map(Waiter::take_turn).collect();
                drop(queues);
                for (waiter, turn) in waiters.into_iter().zip(turns) {
                    // If the driver has stopped, the waiter learns that from its closed answer.
                    drop(waiter.start(turn, Caller::Async, Some(Member::new(self, name.clone()))));
                }
            }
            Action::StartTimer => {
                drop(queues);
                let engine = Arc::downgrade(&self.inner);
                let timer = Timer { engine, name: name.clone(), has_elapsed: false };
                if let Ok(driver) = self.driver.handle() {
                    driver.spawn(timer.run());
                }
            }
        }
        result
    }
}

/// Counts a request as a member of its local queue. This value passes on with the lease.
pub(in crate::engine) struct Member {
    engine: Engine,
    name: Name,
    invitation: Invitation,
}

impl Member {
    fn new(engine: &Engine, name: Name) -> Self {
        Self { engine: engine.clone(), name, invitation: Invitation::default() }
    }

    pub(super) fn granted(&self) {
        self.engine.update(&self.name, |queue, now| (Action::None, queue.granted(now)));
    }

    pub(super) fn invite(&mut self, lease: &Request) -> Option<Rivals> {
        self.engine.update(&self.name, |queue, now| {
            (Action::None, queue.invite(&mut self.invitation, lease, now))
        })
    }

    pub(super) fn take_successor(&mut self) -> Option<Waiter> {
        // These are dropped after the mutex is unlocked.
        let mut gone = Vec::new();
        self.engine.update(&self.name, |queue, now| {
            (Action::None, queue.take_successor(&mut self.invitation, &mut gone, now))
        })
    }

    pub(super) fn released(&self, others: Others) {
        self.engine.update(&self.name, |queue, now| (Action::None, queue.released(others, now)));
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // In a forked child, the mutex may be locked for ever.
        if !self.engine.process.is_gone() {
            self.engine.update(&self.name, |queue, now| (queue.leave(&self.invitation, now), ()));
        }
    }
}

/// Calls [`LocalQueue::tick`] when it is dropped. So no waiter hangs if the driver is shut down.
struct Timer {
    /// Weak, so that a timer keeps no store open.
    engine: Weak<Inner>,
    name: Name,
    has_elapsed: bool,
}

impl Timer {
    async fn run(mut self) {
        sleep(LONGEST_TURN).await;
        self.has_elapsed = true;
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        let Some(inner) = self.engine.upgrade() else { return };
        Engine { inner, _owner: None }.update(&self.name, |queue, now| {
            if !self.has_elapsed {
                queue.stall();
            }
            (queue.tick(now), ())
        });
    }
}
