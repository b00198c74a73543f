//! The requests of a store that hold or wait for a lock, with their sessions.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::Mutex as AsyncMutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::acquire::RequestSession;
use crate::mutex::Mutex;
use crate::request::{Request, RequestId};

/// The server has ended a holder's session once that has been idle for the TTL and this time.
const SLACK: Duration = Duration::from_secs(2);

/// An entry with a wait or with lost sessions expires only after two TTLs plus this time. This time
/// is twice the longest wait in one statement, and so longer than any exchange.
const LONG: Duration = Duration::from_secs(1200);

/// How often expired entries are removed, while there are entries.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Requests(Arc<Mutex<State>>);

impl Requests {
    pub(super) fn get_or_insert(&self, request: &Request) -> Arc<AsyncMutex<RequestSession>> {
        let mut state = self.0.lock();
        if state.expiry.as_ref().is_none_or(JoinHandle::is_finished) {
            state.expiry = Some(tokio::spawn(expire(Arc::downgrade(&self.0))));
        }
        state.get_or_insert(request, Instant::now())
    }

    pub(super) fn contains(&self, id: RequestId) -> bool {
        self.0.lock().entries.contains_key(&id)
    }

    /// Removes a request's entry, which closes its session and frees its seat.
    pub(super) fn remove(&self, id: RequestId) {
        // The mutex is unlocked at the end of this statement, before the session is dropped.
        let entry = self.0.lock().entries.remove(&id);
        drop(entry);
    }
}

/// Removes expired entries until no entry is left. A lease that has expired is not released until
/// its holder drops it, and must not keep its seat for that long.
async fn expire(state: Weak<Mutex<State>>) {
    loop {
        sleep(INTERVAL).await;
        let Some(state) = state.upgrade() else { return };
        let mut state = state.lock();
        state.expire(Instant::now());
        if state.entries.is_empty() {
            state.expiry = None;
            return;
        }
    }
}

#[derive(Default)]
struct State {
    entries: HashMap<RequestId, Entry>,
    expiry: Option<JoinHandle<()>>,
}

struct Entry {
    session: Arc<AsyncMutex<RequestSession>>,
    ttl: Duration,
    used: Instant,
}

impl State {
    fn get_or_insert(
        &mut self,
        request: &Request,
        now: Instant,
    ) -> Arc<AsyncMutex<RequestSession>> {
        let new = || Entry { session: Arc::default(), ttl: request.ttl, used: now };
        let entry = self.entries.entry(request.id).or_insert_with(new);
        entry.used = now;
        Arc::clone(&entry.session)
    }

    fn expire(&mut self, now: Instant) {
        self.entries.retain(|_, entry| {
            let Some(session) = Arc::get_mut(&mut entry.session) else {
                // The entry is in use, for example by a waiter.
                entry.used = now;
                return true;
            };
            let session = session.get_mut();
            let idle = now.saturating_duration_since(entry.used);
            if idle > entry.ttl + SLACK && session.pending.is_none() {
                session.vacate();
            }
            !session.is_empty() && idle < entry.ttl * 2 + LONG
        });
    }
}

#[cfg(test)]
mod tests {
    use lockset_api::Name;

    use super::*;

    fn request() -> Request {
        Request::new(Name::new("job").unwrap(), Duration::from_secs(1)).unwrap()
    }

    #[test]
    fn session_in_use_never_expires() {
        let mut state = State::default();
        let began = Instant::now();
        let waiter = request();
        let session = state.get_or_insert(&waiter, began);
        drop(state.get_or_insert(&request(), began));
        let later = began + LONG * 10;
        state.expire(later);
        assert_eq!(state.entries.len(), 1, "an entry in use expired, or an old one was kept");
        let again = state.get_or_insert(&waiter, later);
        assert!(Arc::ptr_eq(&session, &again), "the waiter has another session");
    }

    #[test]
    fn request_in_doubt_is_kept_until_it_expires() {
        let mut state = State::default();
        let began = Instant::now();
        state.get_or_insert(&request(), began).try_lock().unwrap().may_hold = true;
        state.expire(began + LONG);
        assert_eq!(state.entries.len(), 1, "an entry was removed too early");
        state.expire(began + LONG * 2);
        assert_eq!(state.entries.len(), 0);
    }
}
