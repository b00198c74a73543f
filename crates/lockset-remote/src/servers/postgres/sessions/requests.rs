//! Remembers the session of each request that holds or waits for a lock.

use core::mem;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::connection::Session;
use super::wait::Place;
use crate::RequestId;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::postgres::hold_back::HeldBack;

/// How long a doubt is kept if its request is neither repeated nor released.
const LONGEST_UNACKED: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Requests(Mutex<HashMap<RequestId, State>>);

pub(super) enum State {
    Waits(Arc<Place>),
    Holds(Arc<Session>),
    /// A session was closed without an answer. If the server has not noticed, that session still
    /// holds or waits for the lock, under this id.
    InDoubt(RequestId, Instant),
    /// The session of a lease was closed, and the lease's record still holds the lock back.
    Unreleased(Instant),
}

impl Requests {
    pub(super) fn insert(&self, id: RequestId, state: State) {
        let before = self.0.lock().insert(id, state);
        drop(before);
    }

    pub(super) fn remove(&self, id: RequestId) -> Option<State> {
        self.0.lock().remove(&id)
    }

    /// Records that the request `id` may have a session on the server, under the id `known_as`.
    pub(super) fn doubt(&self, id: RequestId, known_as: RequestId) {
        self.insert(id, State::InDoubt(known_as, now()));
    }

    /// Closes the request's session, if it has one. Returns the id under which the server may still
    /// have a session of the request.
    pub(super) fn abandon(&self, id: RequestId) -> Option<RequestId> {
        let known_as = match self.remove(id)? {
            State::Waits(place) => place.id,
            State::Holds(_) | State::Unreleased(_) => id,
            State::InDoubt(known_as, _) => known_as,
        };
        self.doubt(id, known_as);
        Some(known_as)
    }

    /// Returns the session of a request that holds the lock.
    pub(super) fn held(&self, id: RequestId) -> Option<Arc<Session>> {
        match self.0.lock().get(&id) {
            Some(State::Holds(session)) => Some(Arc::clone(session)),
            _ => None,
        }
    }

    /// Returns the place of a request in the server's queue.
    pub(super) fn place(&self, id: RequestId) -> Option<Arc<Place>> {
        match self.0.lock().get(&id) {
            Some(State::Waits(place)) => Some(Arc::clone(place)),
            _ => None,
        }
    }

    /// Returns why the lock with this key is held back, if a waiter has found that it is.
    pub(super) fn held_back(&self, key: i64) -> Option<HeldBack> {
        self.0.lock().values().find_map(|state| match state {
            State::Waits(place) => place.held_back(key),
            _ => None,
        })
    }

    /// If the request `id` has a place in the server's queue, passes that place to the request
    /// `next`.
    pub(super) fn pass(&self, id: RequestId, next: RequestId) {
        let mut states = self.0.lock();
        if let Some(state) = states.remove(&id) {
            let heir = if matches!(state, State::Waits(_)) { next } else { id };
            states.insert(heir, state);
        }
    }

    /// Drops the sessions that have ended, and removes their requests a while later. This is needed
    /// for a lease that was turned into a ticket, in order to pass it to another holder. If the
    /// ticket is never used, nothing else removes the lease's request.
    pub(super) fn forget_ended(&self) {
        let now = now();
        let mut ended = Vec::new();
        self.0.lock().retain(|_, state| {
            let next = match state {
                State::Waits(it) if it.session().has_ended() => State::InDoubt(it.id, now),
                State::Holds(session) if session.has_ended() => State::Unreleased(now),
                State::Waits(_) | State::Holds(_) => return true,
                State::InDoubt(_, since) | State::Unreleased(since) => {
                    return now <= *since + LONGEST_UNACKED;
                }
            };
            ended.push(mem::replace(state, next));
            true
        });
        drop(ended);
    }
}
