//! Bounds the connections of a store whose requests each need a session of their own.
//!
//! A store never has more connections than its *limit*, idle ones included. The user can set the
//! limit. By default, it is a [`share`] of the server's own limit, so that the application keeps its
//! connections. Two things are counted:
//!
//! - A [`Permit`] is the right to use one connection. There are as many permits as the limit.
//! - A [`Seat`] is the right to keep a connection for long, in order to hold a lock or to wait for
//!   it on the server. There are one or two seats fewer than permits.
//!
//! So some permits are always free or in short use. A renewal, a release, a cancellation or a check
//! gets one of these, however many requests hold or wait. A request without a seat waits in this
//! process, in order of arrival, and sends nothing. If its deadline passes there, it fails, unless
//! the store knows that the lock is taken. It also fails if no seat comes free for long:
//! [`mod@seats`] has the rules.
//!
//! # How a store uses a pool
//!
//! | where | what |
//! |---|---|
//! | the URL | [`limit_of`] parses `connection_limit` for [`Pool::new`] |
//! | the session | owns its `Permit`, and implements [`Pooled`] |
//! | before each exchange | [`Pool::start`], which opens the first session and learns the server's limit |
//! | `attempt`, inside `SharedWaits::attempt` | [`Pool::admit`], unless the request still has a session. Without a seat, answer [`unseated`]. With one, get a session. Store the seat with the request, or tie it to the session with [`Permit::occupy`] |
//! | `wait`, inside `SharedWaits::wait` | [`Pool::wait`] around the wait on the server |
//! | `obstacle` | [`Pool::obstacle`], if the request [lacks a seat](Pool::lacks_seat) |
//! | `watch` | add the lease to [`Pool::holdings`] |
//! | `release` | [`Pool::leave`] first |
//! | to get a session | [`Pool::get`]; or [`Pool::room`] for a connection that is not a session |
//! | when a session holds nothing | [`Pool::keep`], or drop the session. Both free its permit and its seat |
//! | when a session ends, but is not dropped | [`Permit::give_back`], for example if its lease became a ticket |
//!
//! One rule prevents deadlocks: code that has a permit but no seat must not wait for a second
//! permit. It closes its connection first. Only the future of `start` may use two.

mod seats;

use core::future::ready;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex as AsyncMutex, OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::clock::now;
use crate::mutex::Mutex;
use crate::process::close_at_exit;
use crate::request::{Request, RequestId};
use crate::servers::holdings::Holdings;
use crate::servers::net::{Connection, Idle};
use crate::store::{Attempt, LeaseStore, StoreError, Wake};
pub(crate) use seats::Seat;
use seats::Seats;

/// The least limit: one connection for a lock, and one to cancel or check its wait.
const LEAST: usize = 2;

/// The greatest limit, which is more than any server allows.
const MOST: usize = 1 << 20;

/// How long a request that only tries the lock waits for a seat. In a burst of such requests, most
/// seats are free again after one round trip.
const GRACE: Duration = Duration::from_millis(250);

/// How long the server has to say that a lock is taken, before its waiter is refused a seat.
const CHECK: Duration = Duration::from_secs(5);

/// The connections of one store.
pub(crate) struct Pool<C> {
    /// The limit that the user has set.
    wanted: Option<usize>,
    /// The limit in force, once the server has answered.
    limit: OnceCell<usize>,
    /// An idle session has no permit. It counts all the same, because the owner of a permit opens a
    /// connection only if no session is idle, or after it has closed one.
    permits: Arc<Semaphore>,
    /// Held while [`Need::Ordinary`] waits for a permit. So at most one such caller is ahead of an
    /// urgent one.
    ordinary: AsyncMutex<()>,
    seats: Seats,
    /// The requests that wait for a seat, or have got one and not yet made their next attempt.
    standing: Mutex<HashMap<RequestId, Standing>>,
    idle: Arc<Idle<C>>,
    pub(crate) holdings: Holdings,
}

/// A request that has found no seat.
struct Standing {
    /// When the request began to wait.
    since: Instant,
    /// The seat for its next attempt.
    reserved: Option<Seat>,
}

/// A session that a [`Pool`] can keep.
pub(crate) trait Pooled: Connection + Send + 'static {
    /// What the user can do if the seats do not suffice.
    const ADVICE: &'static str = "raise `connection_limit` in the URL";

    /// Returns the permit with which the session was opened.
    fn permit(&self) -> &Permit;
}

impl<C: Pooled + Sync> Pooled for Arc<C> {
    const ADVICE: &'static str = C::ADVICE;

    fn permit(&self) -> &Permit {
        (**self).permit()
    }
}

/// What a connection is needed for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// For a request that has a seat, or to renew, release, cancel or check.
    Urgent,
    /// For work of which any amount can arrive at once, such as `inspect` and `record_slot`.
    Ordinary,
}

/// The result of [`Pool::get`].
pub(crate) enum Found<C> {
    /// A session that was idle.
    Idle(C),
    /// No session is idle. The caller may open one, which then owns this permit.
    Room(Permit),
}

impl<C: Pooled> Pool<C> {
    /// Creates a pool with the limit that the user has set, if any. A limit below two counts as two.
    pub(crate) fn new(wanted: Option<usize>) -> Self {
        Self {
            wanted,
            limit: OnceCell::new(),
            permits: Arc::new(Semaphore::new(LEAST)),
            ordinary: AsyncMutex::default(),
            seats: Seats::default(),
            standing: Mutex::default(),
            idle: Arc::default(),
            holdings: Holdings::default(),
        }
    }

    /// Returns whether [`start`](Self::start) has succeeded.
    pub(crate) fn has_started(&self) -> bool {
        self.limit.initialized()
    }

    /// Runs `first`, unless such a future has succeeded before. Only one runs at a time.
    ///
    /// `first` opens a session with [`get`](Self::get), [keeps](Self::keep) it, and returns how many
    /// connections the server allows this user. Until then, the pool has two permits and no seats.
    pub(crate) async fn start<F>(&self, first: impl FnOnce() -> F) -> Result<(), StoreError>
    where
        F: Future<Output = Result<usize, StoreError>>,
    {
        if self.has_started() {
            return Ok(());
        }
        let start = || async {
            let limit = self.limit_if_allowed(first().await?);
            self.permits.add_permits(limit - LEAST);
            self.seats.add(seats(limit));
            close_at_exit(&self.idle);
            Ok(limit)
        };
        // Boxed, so that it does not enlarge the future of every attempt.
        Box::pin(self.limit.get_or_try_init(start)).await.map(drop)
    }

    /// Returns the number of seats if the server allows this many connections.
    pub(crate) fn seats_if_allowed(&self, allowed: usize) -> usize {
        seats(self.limit_if_allowed(allowed))
    }

    /// Returns a seat for an attempt. Returns `None` if the request has to [`wait`](Self::wait) for
    /// one, or only tries a lock that this store holds. The request has been waiting since `since`.
    ///
    /// # Errors
    ///
    /// [`StoreError::not_now`] if `time_left` is zero and all seats stay taken.
    pub(crate) async fn admit(
        &self,
        request: &Request,
        since: Instant,
        time_left: Duration,
    ) -> Result<Option<Seat>, StoreError> {
        let standing = self.standing.lock().remove(&request.id);
        if let Some(seat) = standing.and_then(|it| it.reserved).or_else(|| self.free_seat()) {
            return Ok(Some(seat));
        }
        if time_left.is_zero() {
            if self.holdings.exclude(request) {
                return Ok(None);
            }
            // This may be a waiter whose deadline has just come, so `lacks_seat` has to know it.
            self.standing.lock().insert(request.id, Standing { since, reserved: None });
            let _leaving = Leaving { pool: self, id: request.id };
            let seat = self.seats.take(now(), || ready(false));
            let seat = timeout(GRACE.min(request.ttl / 8), seat).await.ok().flatten();
            return seat.map(Some).ok_or_else(|| self.full());
        }
        self.standing.lock().insert(request.id, Standing { since, reserved: None });
        Ok(None)
    }

    /// Returns a seat if one is free, and no request waits for it.
    pub(crate) fn free_seat(&self) -> Option<Seat> {
        self.seats.try_take()
    }

    /// Waits for a seat, and reserves it for the request's next attempt. If the request does not
    /// lack a seat, awaits `on_server` instead.
    ///
    /// # Errors
    ///
    /// An error that [ends the wait](StoreError::ends_wait), if no seat comes free for long and
    /// `store` does not show that the lock is taken.
    pub(crate) async fn wait(
        &self,
        store: &dyn LeaseStore,
        request: &Request,
        on_server: impl Future<Output = Result<Wake, StoreError>>,
    ) -> Result<Wake, StoreError> {
        let standing =
            self.standing.lock().get(&request.id).map(|it| (it.since, it.reserved.is_some()));
        let Some((since, has_seat)) = standing else { return on_server.await };
        if !has_seat {
            let seat = self.seats.take(since, || self.is_taken(store, request)).await;
            let seat = seat.ok_or_else(|| self.stalled())?;
            if let Some(standing) = self.standing.lock().get_mut(&request.id) {
                standing.reserved = Some(seat);
            }
        }
        Ok(Wake::Retry)
    }

    /// Returns whether all seats are taken.
    pub(crate) fn is_full(&self) -> bool {
        self.has_started() && self.seats.are_taken()
    }

    /// Returns whether the request's latest attempt has found no seat.
    pub(crate) fn lacks_seat(&self, id: RequestId) -> bool {
        self.standing.lock().contains_key(&id)
    }

    /// Returns the error for a request that lacks a seat, or `None` if this store holds its lock.
    pub(crate) fn obstacle(&self, request: &Request) -> Option<StoreError> {
        (!self.holdings.exclude(request)).then(|| self.full())
    }

    /// Removes a request that gives up. Returns whether it was waiting for a seat.
    pub(crate) fn leave(&self, id: RequestId) -> bool {
        self.standing.lock().remove(&id).is_some()
    }

    /// Waits for a permit. Returns a session that has been idle for less than `age`, if there is
    /// one. Cancel-safe.
    pub(crate) async fn get(&self, need: Need, age: Duration) -> Found<C> {
        let permit = self.permit(need).await;
        let Some(session) = self.idle.take(age) else { return Found::Room(Permit::new(permit)) };
        session.permit().0.lock().connection = Some(permit);
        Found::Idle(session)
    }

    /// Waits for a permit to open a new connection. At the limit, closes an idle session in its
    /// place. Cancel-safe.
    pub(crate) async fn room(&self, need: Need) -> Permit {
        let permit = self.permit(need).await;
        self.idle.truncate(self.permits.available_permits());
        Permit::new(permit)
    }

    /// Keeps a session that holds no lock for the next exchange, and frees its permit and its seat.
    pub(crate) fn keep(&self, session: C) {
        let rights = session.permit().take();
        // The session is idle before its permit is free, so the permit's next owner finds it.
        if rights.connection.is_some() {
            self.idle.keep(session);
        }
    }

    /// Closes all idle sessions, because their server may have restarted or moved.
    pub(crate) fn clear(&self) {
        self.idle.clear();
    }

    async fn permit(&self, need: Need) -> OwnedSemaphorePermit {
        let _alone = match need {
            Need::Urgent => None,
            Need::Ordinary => Some(self.ordinary.lock().await),
        };
        Arc::clone(&self.permits).acquire_owned().await.expect("the semaphore is never closed")
    }

    fn limit_if_allowed(&self, allowed: usize) -> usize {
        self.wanted.unwrap_or_else(|| share(allowed)).clamp(LEAST, MOST)
    }

    /// Returns whether the lock's holders are known to leave no room for `request`.
    async fn is_taken(&self, store: &dyn LeaseStore, request: &Request) -> bool {
        if self.holdings.exclude(request) {
            return true;
        }
        let Ok(Ok(status)) = timeout(CHECK, store.inspect(&request.names[0])).await else {
            return false;
        };
        let taken: u64 = status.holders.iter().map(|holder| u64::from(holder.weight)).sum();
        taken + u64::from(request.mode.weight()) > u64::from(request.mode.limit())
    }

    fn full(&self) -> StoreError {
        self.not_tried("are all in use; wait longer")
    }

    fn stalled(&self) -> StoreError {
        self.not_tried(
            "all stay in use, as when each caller holds one lock and waits for another; hold fewer \
             locks at once",
        )
        .ending_wait()
    }

    fn not_tried(&self, why: &str) -> StoreError {
        let limit = self.limit.get().copied().unwrap_or(LEAST);
        let seats = seats(limit);
        StoreError::not_now(format!(
            "the lock was not tried: this store may have {limit} connections, {seats} of them for \
             locks, and these {why}, or {}",
            C::ADVICE
        ))
    }
}

/// Returns the answer to an attempt for which [`Pool::admit`] has no seat.
pub(crate) const fn unseated(request: &Request, time_left: Duration) -> Attempt {
    let held = request.ttl;
    if time_left.is_zero() { Attempt::Busy { held } } else { Attempt::Queued { held } }
}

/// Calls [`Pool::leave`] when it is dropped.
struct Leaving<'a, C: Pooled> {
    pool: &'a Pool<C>,
    id: RequestId,
}

impl<C: Pooled> Drop for Leaving<'_, C> {
    fn drop(&mut self) {
        self.pool.leave(self.id);
    }
}

/// The right to use one connection, until the permit is dropped or its session becomes idle.
#[derive(Default)]
pub(crate) struct Permit(Mutex<Rights>);

#[derive(Default)]
struct Rights {
    connection: Option<OwnedSemaphorePermit>,
    seat: Option<Seat>,
}

impl Permit {
    fn new(connection: OwnedSemaphorePermit) -> Self {
        Self(Mutex::new(Rights { connection: Some(connection), seat: None }))
    }

    /// Ties a seat to this permit's session, so that the seat is freed together with the permit.
    pub(crate) fn occupy(&self, seat: Seat) {
        self.0.lock().seat = Some(seat);
    }

    /// Frees the permit and its seat, because the connection has closed.
    pub(crate) fn give_back(&self) {
        drop(self.take());
    }

    fn take(&self) -> Rights {
        core::mem::take(&mut *self.0.lock())
    }
}

/// Parses the value of `connection_limit` in a URL. As in Prisma, 0 means that none is set.
///
/// # Errors
///
/// The reason, if the value is not a number.
pub(crate) fn limit_of(value: &str) -> Result<Option<usize>, &'static str> {
    let limit = value.parse().map_err(|_| "`connection_limit` must be a number of connections")?;
    Ok(Some(limit).filter(|limit| *limit > 0))
}

/// Returns the default limit if the server allows `allowed` connections: a quarter of them. A
/// quarter of a small number would allow too few locks at once, so the share is then a half, up to
/// eight connections.
fn share(allowed: usize) -> usize {
    (allowed / 4).max((allowed / 2).min(8))
}

/// Returns how many of `limit` connections may hold or wait for locks.
const fn seats(limit: usize) -> usize {
    if limit < 16 { limit - 1 } else { limit - 2 }
}

#[cfg(test)]
mod tests {
    use core::future::pending;
    use core::pin::{Pin, pin};

    use lockset_api::Name;
    use tokio::runtime::Builder;

    use super::*;
    use crate::servers::in_memory::InMemory;

    const LONG: Duration = Duration::from_secs(60);

    /// A session. The count of its `Arc` shows how many sessions are open.
    struct Session {
        permit: Permit,
        _open: Arc<()>,
    }

    impl Connection for Session {
        fn works(&self) -> bool {
            true
        }
    }

    impl Pooled for Session {
        fn permit(&self) -> &Permit {
            &self.permit
        }
    }

    fn request() -> Request {
        Request::new(Name::new("job").unwrap(), LONG).unwrap()
    }

    /// Runs a test in simulated time, with a pool that has started.
    fn with_limit(limit: usize, test: impl AsyncFnOnce(&Pool<Session>)) {
        let mut runtime = Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
            let pool = Pool::new(Some(limit));
            pool.start(|| ready(Ok(100))).await.unwrap();
            test(&pool).await;
        });
    }

    async fn session(pool: &Pool<Session>, open: &Arc<()>) -> Session {
        match pool.get(Need::Urgent, LONG).await {
            Found::Idle(session) => session,
            Found::Room(permit) => Session { permit, _open: Arc::clone(open) },
        }
    }

    async fn is_stuck(future: Pin<&mut impl Future>) -> bool {
        timeout(Duration::from_secs(1), future).await.is_err()
    }

    #[test]
    fn default_is_a_share_of_the_servers_limit() {
        assert_eq!([4, 10, 20, 100, 151].map(share), [2, 5, 8, 25, 37]);
    }

    #[test]
    fn requests_get_seats_in_order() {
        with_limit(2, async |pool| {
            let store = InMemory::new();
            let [holder, first, second, late] = [(); 4].map(|()| request());
            let seat = pool.admit(&holder, now(), LONG).await.unwrap().unwrap();
            assert!(pool.admit(&first, now(), LONG).await.unwrap().is_none());
            assert!(pool.admit(&second, now(), LONG).await.unwrap().is_none());
            let mut first_waits = pin!(pool.wait(&store, &first, pending()));
            let mut second_waits = pin!(pool.wait(&store, &second, pending()));
            assert!(is_stuck(first_waits.as_mut()).await);
            assert!(is_stuck(second_waits.as_mut()).await);
            drop(seat);
            let error = pool.admit(&late, now(), Duration::ZERO).await.err().unwrap();
            assert!(error.is_not_now(), "{error}");
            assert!(is_stuck(second_waits.as_mut()).await);
            first_waits.await.unwrap();
            // The first request gives up before it has used its seat.
            assert!(pool.leave(first.id));
            second_waits.await.unwrap();
            assert!(pool.admit(&second, now(), LONG).await.unwrap().is_some());
            assert!(pool.standing.lock().is_empty());
        });
    }

    #[test]
    fn urgent_work_gets_a_connection_at_the_limit() {
        with_limit(2, async |pool| {
            let open = Arc::new(());
            let holder = session(pool, &open).await;
            holder.permit.occupy(pool.free_seat().unwrap());
            let brief = session(pool, &open).await;
            let mut first = pin!(pool.room(Need::Ordinary));
            let mut second = pin!(pool.room(Need::Ordinary));
            let mut urgent = pin!(pool.room(Need::Urgent));
            assert!(is_stuck(first.as_mut()).await);
            assert!(is_stuck(second.as_mut()).await);
            assert!(is_stuck(urgent.as_mut()).await);
            drop(brief);
            drop(first.await);
            assert!(is_stuck(second.as_mut()).await);
            assert!(!is_stuck(urgent).await);
        });
    }

    #[test]
    fn idle_sessions_count() {
        with_limit(2, async |pool| {
            let open = Arc::new(());
            let count = || Arc::strong_count(&open) - 1;
            let both = [session(pool, &open).await, session(pool, &open).await];
            both[0].permit.occupy(pool.free_seat().unwrap());
            both.into_iter().for_each(|session| pool.keep(session));
            assert!(pool.free_seat().is_some(), "an idle session kept its seat");
            let _reused = session(pool, &open).await;
            assert_eq!(count(), 2);
            let _other = pool.room(Need::Urgent).await;
            assert_eq!(count(), 1, "no idle session made room");
        });
    }
}
