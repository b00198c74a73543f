//! The requests of this process, their sessions (etcd leases), and the tasks that maintain both.
//! Each request has a *claim*: this process's record of the request's key on the server.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{sleep, sleep_until, timeout};

use super::connection::{Cluster, Flag, Link};
use super::error::is_full;
use super::keys::Keys;
use super::loss;
use super::messages::{Compare, Delete, Put, Range, Txn, TxnOp, term};
use super::queue::Queue;
use super::session::Session;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::request::{Request, RequestId};
use crate::servers::session_ttls::session_ttl;
use crate::store::{Op, StoreError};

/// The state of a store, which its methods share with the maintenance tasks.
pub(super) struct Inner {
    pub(super) cluster: Cluster,
    pub(super) requests: Requests,
    /// The sessions that this process has not ended yet.
    sessions: Mutex<Vec<Arc<Session>>>,
    /// Held while a session is created, so that concurrent requests share one.
    beginning: AsyncMutex<()>,
}

impl Inner {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self {
            cluster,
            requests: Requests::default(),
            sessions: Mutex::default(),
            beginning: AsyncMutex::default(),
        }
    }

    pub(super) fn keys(&self) -> Keys<'_> {
        self.cluster.config.keys()
    }

    /// Returns the session for a request. A request stays in its session as long as that lasts.
    /// Creates a new session if no other suits the request's TTL.
    ///
    /// An attempt in a session that was given up may still take effect, and would move a key from
    /// its new session to the old one. So this method first ends all such sessions on the server.
    pub(super) async fn session(&self, request: &Request) -> Result<Arc<Session>, StoreError> {
        if let Some(Claim { session, .. }) = self.requests.of(request.id)
            && !session.give_up()
            && !session.lost.is_set()
        {
            return Ok(session);
        }
        if let Ok(session) = self.good_session(request.ttl) {
            return Ok(session);
        }
        let _alone = self.beginning.lock().await;
        loop {
            let new_ttl = match self.good_session(request.ttl) {
                Ok(session) => return Ok(session),
                Err(new_ttl) => new_ttl,
            };
            let mut over = self.sessions.lock().clone();
            over.retain(|session| session.give_up() || session.lost.is_set());
            let over = &over;
            let replace = |link: Arc<Link>| -> Op<'_, _> {
                Box::pin(async move {
                    let begin = async {
                        let Some(ttl) = new_ttl else { return Ok(None) };
                        Session::begin(Arc::clone(&link), ttl).await.map(Some)
                    };
                    let end = async {
                        for session in over {
                            session.end(&link).await?;
                        }
                        Ok(())
                    };
                    tokio::try_join!(begin, end).map(|(session, ())| session.map(Arc::new))
                })
            };
            let begun = self.cluster.run_within(request.ttl, replace).await?.value;
            let mut sessions = self.sessions.lock();
            sessions.retain(|session| !over.iter().any(|over| Arc::ptr_eq(over, session)));
            if let Some(session) = begun {
                sessions.push(Arc::clone(&session));
                return Ok(session);
            }
        }
    }

    /// Returns a session for this TTL, if there is one and no session has to be ended first.
    /// Otherwise returns the TTL of the session to create, if one is needed.
    fn good_session(&self, ttl: Duration) -> Result<Arc<Session>, Option<Duration>> {
        let sessions = self.sessions.lock();
        let good: Vec<_> = sessions.iter().filter(|session| session.is_good()).collect();
        let ttl = session_ttl(ttl, &good.iter().map(|session| session.ttl).collect::<Vec<_>>());
        let session = good.into_iter().find(|session| session.ttl == ttl).ok_or(Some(ttl))?;
        if sessions.iter().any(|session| session.lost.is_set()) {
            return Err(None);
        }
        Ok(Arc::clone(session))
    }

    /// Registers an attempt before it is sent, and starts its session's maintenance task if needed.
    /// Returns the request's claim. The claim's `in_doubt` says whether an earlier attempt may
    /// still take effect.
    pub(super) fn claim(
        self: &Arc<Self>,
        request: &Request,
        session: &Arc<Session>,
    ) -> Result<Claim, StoreError> {
        let (claim, upkeep) = self.requests.attempt(self.keys(), request, session)?;
        if upkeep == Upkeep::Start {
            tokio::spawn(Arc::clone(self).maintain(Arc::clone(session)));
        }
        Ok(claim)
    }

    /// Maintains a session until it has no claims left.
    async fn maintain(self: Arc<Self>, session: Arc<Session>) {
        tokio::select! {
            () = self.keep(&session) => {}
            () = loss::notice(&self, &session) => {}
        }
    }

    /// Keeps a session alive while any request needs it, and removes the keys of expired claims.
    /// Ends when the session has no claims left.
    async fn keep(&self, session: &Arc<Session>) {
        // This interval between keep-alives is longer than the interval at which a lock's lease is
        // renewed, and each renewal also keeps the session alive. So as long as a lease is being
        // renewed, this task sends no keep-alives.
        let pace = session.ttl * 2 / 5;
        let retry = (session.ttl / 20).clamp(Duration::from_millis(5), Duration::from_secs(1));
        while let Some(due) = self.requests.next_due(session, session.proven() + pace) {
            sleep_until(due.max(now()).into()).await;
            for (id, claim) in self.requests.end_expired(session) {
                let removing = self.remove(id, &claim);
                drop(timeout(session.ttl / 4, removing).await);
            }
            if session.lost.is_set() || !self.requests.is_needed(session) {
                // All that is left are claims that will expire and keys that could not be removed
                // yet.
                sleep(retry).await;
            } else if session.proven() + pace <= now() {
                let kept = timeout(session.ttl / 4, self.keep_alive(session)).await;
                if !matches!(kept, Ok(Ok(()))) {
                    sleep(retry).await;
                }
            }
        }
    }

    async fn keep_alive(&self, session: &Arc<Session>) -> Result<(), StoreError> {
        let recalls = &self.keys().recalls(session.id);
        let kept = self.cluster.run(|link| {
            session.with_keep_alive(Arc::clone(&link), async move {
                let answer = link.client.range(Range::key(recalls).count_only()).await?;
                Ok(((), term(answer.header)))
            })
        });
        match kept.await {
            // The session has ended, so there is nothing to keep alive.
            Err(error) if session.is_lost_after(&error) => Ok(()),
            kept => kept.map(drop),
        }
    }

    /// Removes the key of an expired claim, unless another session has taken the key over.
    async fn remove(&self, id: RequestId, claim: &Claim) -> Result<(), StoreError> {
        if claim.session.lost.is_set() {
            self.requests.forget(id);
            return Ok(());
        }
        let key = claim.key.as_str();
        let removed = self.cluster.run(|link| {
            Box::pin(async move {
                let client = &link.client;
                let mut recalled = Ok(());
                if claim.in_doubt {
                    let recall = Txn::always([recall(self.keys(), &claim.session)]);
                    match client.txn(recall).await {
                        // The key need not wait until the database has room for the recall.
                        Err(error) if is_full(&error) => recalled = Err(error),
                        answer => drop(answer?),
                    }
                }
                let read = client.range(Range::with_session(key)).await?;
                let Some(own) = read.kvs.iter().find(|kv| kv.lease == claim.session.id) else {
                    return recalled;
                };
                // The request may queue again. A late copy must not delete its new key.
                let unchanged = Compare::modified_at(key, own.mod_revision);
                let txn = Txn::when([unchanged], [Delete::key(key).into()]);
                match client.txn(txn).await {
                    // If its database is full, an old etcd such as 3.4.16 accepts a deletion only
                    // outside of a transaction, and so without the condition.
                    Err(error) if is_full(&error) => {
                        client.delete(Delete::key(key)).await.and(recalled)
                    }
                    answer => answer.and(recalled),
                }
            })
        });
        match removed.await {
            // The claim stays, so the removal is tried again, even if the server refused it because
            // it is full or overloaded. The key may never expire by itself, since other requests
            // may keep its session alive.
            Err(error) if !claim.session.is_lost_after(&error) => Err(error),
            _ => {
                self.requests.forget(id);
                Ok(())
            }
        }
    }
}

/// Returns the operation that *recalls* (cancels) a session's unanswered attempts. If the server
/// handles this operation before an attempt that was sent earlier, the attempt has no effect.
pub(super) fn recall(keys: Keys<'_>, session: &Session) -> TxnOp {
    Put::new(keys.recalls(session.id), "").in_session(session.id).into()
}

/// The requests that may have a key on the server, by their ids. A request is added before its key
/// is sent, and stays until the key is known to be gone.
#[derive(Default)]
pub(super) struct Requests(Mutex<State>);

impl Requests {
    /// Registers an attempt that is about to be sent. Returns the claim as [`Inner::claim`] does.
    fn attempt(
        &self,
        keys: Keys<'_>,
        request: &Request,
        session: &Arc<Session>,
    ) -> Result<(Claim, Upkeep), StoreError> {
        let state = &mut *self.0.lock();
        let claim = state.claims.entry(request.id).or_insert_with(|| Claim {
            session: Arc::clone(session),
            key: keys.request(request),
            began: SystemTime::now(),
            revision: None,
            in_doubt: false,
            queue: None,
            life: Life::Waits,
            gone: Arc::default(),
        });
        if claim.life == Life::Ends {
            let why = "the request has expired, and its key is being removed";
            return Err(StoreError::not_now(why));
        }
        let is_moved = !Arc::ptr_eq(&claim.session, session);
        if claim.gone.is_set() || is_moved {
            // The attempt creates a new key, or moves the key to this session.
            claim.gone = Arc::default();
            claim.revision = None;
        }
        // The earlier session has ended on the server, so its attempts cannot take effect.
        claim.in_doubt &= !is_moved;
        claim.session = Arc::clone(session);
        claim.life = Life::Until(now() + request.ttl);
        let before = claim.clone();
        claim.in_doubt = true;
        let is_new = state.maintained.insert(session.id);
        Ok((before, if is_new { Upkeep::Start } else { Upkeep::Running }))
    }

    /// Records the answer to an attempt: the revision at which the key was created, and the
    /// requests ahead of this request in the queue.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(super) fn answered(
        &self,
        id: RequestId,
        revision: i64,
        queue: Option<Queue>,
        in_doubt: bool,
    ) {
        if let Some(claim) = self.0.lock().claims.get_mut(&id) {
            claim.revision = Some(revision);
            claim.queue = queue;
            claim.in_doubt = in_doubt;
        }
    }

    pub(super) fn renewed(&self, id: RequestId, until: Instant) {
        if let Some(claim) = self.0.lock().claims.get_mut(&id)
            && claim.life != Life::Ends
        {
            claim.life = Life::Until(until);
        }
    }

    pub(super) fn of(&self, id: RequestId) -> Option<Claim> {
        self.0.lock().claims.get(&id).cloned()
    }

    /// If the request is queued, marks it as waiting, and returns its claim, queue and revision.
    pub(super) fn wait(&self, id: RequestId) -> Option<(Claim, Queue, i64, Waiting<'_>)> {
        let mut state = self.0.lock();
        let claim = state.claims.get_mut(&id).filter(|claim| claim.life != Life::Ends)?;
        let queue = claim.queue.take()?;
        let revision = claim.revision?;
        claim.life = Life::Waits;
        Some((claim.clone(), queue, revision, Waiting(self, id)))
    }

    /// Returns the keys of a session's requests.
    pub(super) fn keys(&self, session: &Arc<Session>) -> Vec<OwnKey> {
        let state = self.0.lock();
        let alive = state.claims.values().filter(|claim| claim.is_alive_in(session));
        let own = alive.filter_map(|claim| {
            let created = claim.revision?;
            Some(OwnKey { key: claim.key.clone(), created, gone: Arc::clone(&claim.gone) })
        });
        own.collect()
    }

    /// Records that no attempt is in transit, and that the latest attempt has changed nothing. The
    /// request keeps the key that it already has.
    pub(super) fn unchanged(&self, id: RequestId) {
        if let Some(claim) = self.0.lock().claims.get_mut(&id)
            && claim.revision.is_some()
        {
            claim.in_doubt = false;
            return;
        }
        self.forget(id);
    }

    /// Removes a request that has nothing left on the server.
    pub(super) fn forget(&self, id: RequestId) {
        let claim = self.0.lock().claims.remove(&id);
        if let Some(claim) = claim {
            claim.gone.set();
        }
    }

    /// Leaves a request to its session's maintenance. The request's key is gone, but an attempt
    /// may still create the key again.
    pub(super) fn end(&self, id: RequestId) {
        if let Some(claim) = self.0.lock().claims.get_mut(&id) {
            claim.life = Life::Ends;
            claim.gone.set();
        }
    }

    /// Marks a session's expired claims, so that they cannot be renewed any more, and returns them.
    fn end_expired(&self, session: &Arc<Session>) -> Vec<(RequestId, Claim)> {
        let now = now();
        let mut state = self.0.lock();
        let of_session =
            state.claims.iter_mut().filter(|(_, claim)| Arc::ptr_eq(&claim.session, session));
        let due = of_session.filter(|(_, claim)| match claim.life {
            Life::Until(end) => end <= now,
            Life::Waits => false,
            Life::Ends => true,
        });
        let ended = due.map(|(id, claim)| {
            claim.life = Life::Ends;
            (*id, claim.clone())
        });
        ended.collect()
    }

    /// Whether any request holds or waits for a lock through this session.
    fn is_needed(&self, session: &Arc<Session>) -> bool {
        let state = self.0.lock();
        state.claims.values().any(|claim| claim.is_alive_in(session))
    }

    /// Returns the time at which a session next needs maintenance. That is the next expiry of a
    /// claim, but no later than `later`. Returns `None` if no claims are left, which ends the
    /// maintenance.
    pub(super) fn next_due(&self, session: &Arc<Session>, later: Instant) -> Option<Instant> {
        let state = &mut *self.0.lock();
        if !state.claims.values().any(|claim| claim.is_alive_in(session)) && session.give_up() {
            // Keys that could not be removed end with the session.
            state.claims.retain(|_, claim| !Arc::ptr_eq(&claim.session, session));
        }
        let of_session = state.claims.values().filter(|claim| Arc::ptr_eq(&claim.session, session));
        let dues = of_session.map(|claim| match claim.life {
            Life::Until(end) => end.min(later),
            Life::Waits | Life::Ends => later,
        });
        let next = dues.min();
        if next.is_none() {
            state.maintained.remove(&session.id);
        }
        next
    }
}

/// The key of one of this process's requests.
pub(super) struct OwnKey {
    pub(super) key: String,
    /// The revision at which the key was created.
    pub(super) created: i64,
    /// The flag to set when the key is gone.
    pub(super) gone: Arc<Flag>,
}

#[derive(Default)]
struct State {
    claims: HashMap<RequestId, Claim>,
    /// The sessions that have a maintenance task.
    maintained: HashSet<i64>,
}

/// Whether the caller has to start the maintenance task of a session.
#[derive(PartialEq, Eq)]
enum Upkeep {
    Start,
    Running,
}

/// The record of a request's key, and of the key's session. The key exists on the server, or an
/// attempt may still create it.
#[derive(Clone)]
pub(super) struct Claim {
    pub(super) session: Arc<Session>,
    pub(super) key: String,
    /// When the request made its first attempt, by the system clock. Only used for display.
    pub(super) began: SystemTime,
    /// The revision at which the key was created; `None` until an answer has reported it.
    pub(super) revision: Option<i64>,
    /// Whether an attempt may still be in transit, and take effect at any time.
    pub(super) in_doubt: bool,
    /// The earlier requests in the queue, while this request waits.
    queue: Option<Queue>,
    life: Life,
    /// Set when the key is gone: the request was released, or a user has deleted the key.
    pub(super) gone: Arc<Flag>,
}

impl Claim {
    /// Whether the request's key exists, as far as this process knows.
    pub(super) fn has_key(&self) -> bool {
        self.revision.is_some() && !self.is_over() && !self.gone.is_set()
    }

    fn is_alive_in(&self, session: &Arc<Session>) -> bool {
        self.life != Life::Ends && Arc::ptr_eq(&self.session, session)
    }

    /// Whether the claim has expired, or its session is lost.
    pub(super) fn is_over(&self) -> bool {
        self.life == Life::Ends || self.session.lost.is_set()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Life {
    /// The claim expires at this time, unless it is renewed first.
    Until(Instant),
    /// A waiter needs the claim, so the claim does not expire during the wait.
    Waits,
    /// The claim has expired or was released, and its key is being removed.
    Ends,
}

/// Marks a request as waiting until this value is dropped.
pub(super) struct Waiting<'a>(&'a Requests, RequestId);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        // The waiter will soon attempt again, renew the lease, or release it.
        if let Some(claim) = self.0.0.lock().claims.get_mut(&self.1)
            && claim.life == Life::Waits
        {
            claim.life = Life::Until(now() + claim.session.ttl);
        }
    }
}
