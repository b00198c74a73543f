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
    /// holds or waits for the lock, or may yet receive the attempt.
    InDoubt(Trace, Instant),
    /// The session of a lease was closed, and the lease's record still holds the lock back.
    Unreleased(Trace, Instant),
}

/// How to find on the server what a request has left there.
#[derive(Clone, Copy)]
pub(super) struct Trace {
    /// The id under which the server knows the request.
    pub(super) id: RequestId,
    /// The name of its session.
    pub(super) session: RequestId,
}

impl State {
    /// Returns the trace of the request `id`, which is in this state.
    pub(super) fn trace(&self, id: RequestId) -> Trace {
        match self {
            Self::Waits(place) => place.session().trace(place.id),
            Self::Holds(session) => session.trace(id),
            Self::InDoubt(trace, _) | Self::Unreleased(trace, _) => *trace,
        }
    }
}

impl Requests {
    pub(super) fn insert(&self, id: RequestId, state: State) {
        let before = self.0.lock().insert(id, state);
        drop(before);
    }

    pub(super) fn remove(&self, id: RequestId) -> Option<State> {
        self.0.lock().remove(&id)
    }

    /// Records that the request `id` may have a session on the server.
    pub(super) fn doubt(&self, id: RequestId, trace: Trace) {
        self.insert(id, State::InDoubt(trace, now()));
    }

    /// Closes the request's session, if it has one. Returns what the server may still have of it.
    pub(super) fn abandon(&self, id: RequestId) -> Option<Trace> {
        let trace = self.remove(id)?.trace(id);
        self.doubt(id, trace);
        Some(trace)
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
        self.0.lock().retain(|id, state| {
            let trace = state.trace(*id);
            let next = match state {
                State::Waits(it) if it.session().has_ended() => State::InDoubt(trace, now),
                State::Holds(session) if session.has_ended() => State::Unreleased(trace, now),
                State::Waits(_) | State::Holds(_) => return true,
                State::InDoubt(_, since) | State::Unreleased(_, since) => {
                    return now <= *since + LONGEST_UNACKED;
                }
            };
            ended.push(mem::replace(state, next));
            true
        });
        drop(ended);
    }
}
