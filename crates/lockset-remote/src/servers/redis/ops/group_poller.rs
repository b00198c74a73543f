//! One waiter makes the periodic attempts for all waiters that share its lock and its connection.
//!
//! A periodic attempt serves the queue if a holder has died, and shows that the waiter's process
//! lives. One attempt does both for the whole group, so a long queue costs the server no more than
//! a short one. The group's earliest waiter makes it, and is called the *poller*.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Name;
use tokio::sync::Notify;
use tokio::time::timeout_at;

use super::acquire::LONGEST_WAIT;
use crate::clock::now;
use crate::mutex::Mutex;

/// Identifies a group by its connection's channel and its lock.
pub(super) type Key = (Arc<str>, Name);

/// The groups that have a waiter.
#[derive(Debug, Default)]
pub(super) struct Groups(Mutex<HashMap<Key, Group>>);

/// Why a waiter has to make an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    ForItself,
    ForGroup,
}

impl Groups {
    /// Waits until this waiter has to make an attempt. `arrival` orders the waiters of a group. The
    /// group's next attempt is due after `held` at the latest.
    pub(super) async fn until_due(&self, key: &Key, arrival: u64, held: Duration) -> Duty {
        let bell = Arc::new(Notify::new());
        self.join(key, arrival, &bell, now() + held);
        let _member = Member { groups: self, key, arrival };
        loop {
            match self.next_step(key, arrival) {
                Step::Attempt(duty) => return duty,
                Step::Watch(due) => drop(timeout_at(due.into(), bell.notified()).await),
                Step::Rest => bell.notified().await,
            }
        }
    }

    /// Tells all waiters of a group to make an attempt, because they may have lost their places.
    pub(super) fn rouse(&self, key: &Key) {
        let group = self.0.lock().remove(key);
        group.iter().flat_map(|group| group.bells.values()).for_each(|bell| bell.notify_one());
    }

    /// Has the next waiter make an attempt, because the poller will not report when the next is due.
    pub(super) fn relieve(&self, key: &Key) {
        if let Some(group) = self.0.lock().get_mut(key) {
            group.due = now();
            group.wake_poller();
        }
    }

    /// Makes the group's next attempt due at this instant at the latest.
    pub(super) fn hasten(&self, key: &Key, due: Instant) {
        if let Some(group) = self.0.lock().get_mut(key) {
            group.hasten(due);
        }
    }

    fn join(&self, key: &Key, arrival: u64, bell: &Arc<Notify>, due: Instant) {
        let mut groups = self.0.lock();
        let group = groups.entry(key.clone()).or_insert(Group { due, bells: BTreeMap::new() });
        group.hasten(due);
        group.bells.insert(arrival, Arc::clone(bell));
    }

    fn next_step(&self, key: &Key, arrival: u64) -> Step {
        let mut groups = self.0.lock();
        let Some(group) = groups.get_mut(key).filter(|group| group.bells.contains_key(&arrival))
        else {
            return Step::Attempt(Duty::ForItself);
        };
        if group.bells.keys().next() != Some(&arrival) {
            return Step::Rest;
        }
        if now() < group.due {
            return Step::Watch(group.due);
        }
        // The attempt's answer brings this forward.
        group.due = now() + LONGEST_WAIT;
        Step::Attempt(if group.bells.len() > 1 { Duty::ForGroup } else { Duty::ForItself })
    }
}

#[derive(Debug)]
struct Group {
    /// When the next attempt is due.
    due: Instant,
    /// Wakes the waiters, by their arrival.
    bells: BTreeMap<u64, Arc<Notify>>,
}

impl Group {
    fn hasten(&mut self, due: Instant) {
        if due < self.due {
            self.due = due;
            self.wake_poller();
        }
    }

    fn wake_poller(&self) {
        if let Some(bell) = self.bells.values().next() {
            bell.notify_one();
        }
    }
}

enum Step {
    Attempt(Duty),
    /// The waiter is the poller, and its attempt is due at this instant.
    Watch(Instant),
    Rest,
}

/// Removes a waiter from its group when it stops waiting.
struct Member<'a> {
    groups: &'a Groups,
    key: &'a Key,
    arrival: u64,
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        let mut groups = self.groups.0.lock();
        let Some(group) = groups.get_mut(self.key) else { return };
        group.bells.remove(&self.arrival);
        group.wake_poller();
        if group.bells.is_empty() {
            groups.remove(self.key);
        }
    }
}
