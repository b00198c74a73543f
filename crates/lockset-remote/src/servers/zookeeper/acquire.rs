//! Acquires, renews and releases locks. Each request for a lock has a node in ZooKeeper, in the
//! lock's queue. The request keeps that node until it releases the lock.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockset_api::Fence;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{sleep, sleep_until};
use zookeeper_client::Error;

use super::budget::Reservation;
use super::connection::{Session, failed, is_interrupted};
use super::join::Joined;
use super::queue::{Ahead, Node, in_order};
use super::sessions::{connect_deadline, time_limit};
use super::wait::RETRY_AFTER;
use super::{ZooKeeper, status};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::request::{Mode, Request, RequestId};
use crate::store::{Attempt, LossNotice, Pauses, Renewed, StoreError, Withdrawn};

pub(super) async fn attempt(
    store: &ZooKeeper,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    let began = now();
    let had_place = store.requests.of(request.id).is_some();
    let answer = match attempt_once(store, request, time_left, connect_deadline(request.ttl)).await
    {
        // The connection broke, but the session is still alive. So the second try waits for a new
        // connection, and finds the node that the first try may have created.
        Err(error) if error.may_have_acted() => {
            attempt_once(store, request, time_left, began + time_limit(request.ttl) * 9 / 10).await
        }
        answer => answer,
    };
    match answer {
        // The request may have a node now. The engine must know that, or the node would block the
        // queue as long as its session lives.
        Err(error) if !had_place && store.requests.of(request.id).is_some() => {
            if error.is_not_now() && !time_left.is_zero() {
                Err(StoreError::not_now(StoreError::interrupted(error)))
            } else if error.is_not_now() || error.is_unreachable() {
                Err(StoreError::interrupted(error))
            } else {
                Err(error)
            }
        }
        answer => answer,
    }
}

/// `until` limits the wait for a connection.
async fn attempt_once(
    store: &ZooKeeper,
    request: &Request,
    time_left: Duration,
    until: Instant,
) -> Result<Attempt, StoreError> {
    let asked = now();
    let own = loop {
        let again = match store.requests.of(request.id) {
            Some(place) => current_place(store, request, place, until).await?,
            None => None,
        };
        let own = match again {
            Some(own) => own,
            None => create_place(store, request, until).await?,
        };
        if own.node.has_own_number() {
            store.unnumbered.lock().remove(&request.id);
            break own;
        }
        // The queue has used up the sequence numbers for its nodes. Once the queue is empty, a new
        // queue can replace it. Until then, this request does not join the queue.
        store.requests.put(request.id, Place::Waits(own.clone()));
        store.requests.withdraw(request.id).await?;
        if own.at.session.remove_queue(&own.at.lock).await.map_err(failed)?.is_none() {
            return without_number(store, request, time_left);
        }
    };
    if own.is_its_turn() {
        let fence = Fence::new(own.zxid);
        store.requests.hold(own, asked, request.ttl);
        return Ok(Attempt::Granted(fence));
    }
    store.requests.put(request.id, Place::Waits(own));
    if time_left.is_zero() {
        store.requests.withdraw(request.id).await?;
        return Ok(Attempt::Busy { held: RETRY_AFTER });
    }
    Ok(Attempt::Queued { held: RETRY_AFTER })
}

/// Answers a request that cannot join its queue until the other requests have left.
fn without_number(
    store: &ZooKeeper,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    if request.mode == Mode::Exclusive {
        return Ok(Attempt::Busy { held: RETRY_AFTER });
    }
    if time_left.is_zero() {
        return Err(no_numbers());
    }
    // The engine releases a queued request, which removes this entry.
    store.unnumbered.lock().insert(request.id);
    Ok(Attempt::Queued { held: RETRY_AFTER })
}

pub(super) fn no_numbers() -> StoreError {
    StoreError::not_now(
        "the lock's queue has used up its sequence numbers, and takes no request until it is empty",
    )
}

async fn create_place(
    store: &ZooKeeper,
    request: &Request,
    until: Instant,
) -> Result<OwnNode, StoreError> {
    let lock = store.path(&request.names[0]);
    let (session, reservation) = store.sessions.of(request.ttl, &lock, until).await?;
    let at = Location { session, lock, reservation: Arc::new(reservation) };
    let data = status::record(request, at.session.lasts);
    let prefix = Node::prefix(request.id, request.mode);
    // From here on the node may exist, even if the answer is lost or this future is dropped.
    store.requests.put(request.id, Place::Unknown(at.clone()));
    let asked = now();
    let created = store.queues.join(&at, &prefix, data.as_bytes()).await;
    let created = created.map_err(|error| {
        if !is_interrupted(&error) {
            store.requests.forget(request.id);
        }
        failed(error)
    })?;
    let Joined { node, zxid, ahead } = created;
    let mut own = OwnNode { at, node, zxid, ahead: Ahead::UNKNOWN, confirmed: asked };
    store.requests.put(request.id, Place::Waits(own.clone()));
    own.ahead = ahead;
    own.update().await.map_err(failed)?;
    Ok(own)
}

/// Looks up the node of a request that has made an attempt before, and the nodes ahead of that
/// node. Returns `None` if the request has no node.
async fn current_place(
    store: &ZooKeeper,
    request: &Request,
    place: Place,
    until: Instant,
) -> Result<Option<OwnNode>, StoreError> {
    store.sessions.connected(&place.at().session, until).await?;
    let asked = now();
    let own = find_again(request, place).await.map_err(failed)?;
    if own.is_none() {
        store.requests.forget(request.id);
    }
    Ok(own.map(|own| OwnNode { confirmed: asked, ..own }))
}

async fn find_again(request: &Request, place: Place) -> Result<Option<OwnNode>, Error> {
    let mut own = match place {
        Place::Waits(own) | Place::Holds(own, _) => own,
        Place::Unknown(at) => {
            let mut nodes = find_nodes(&at.session, &at.lock, request.id).await?;
            let Some(node) = nodes.pop() else { return Ok(None) };
            let Some(zxid) = at.session.zxid(&at.path(&node.name)).await? else { return Ok(None) };
            OwnNode { at, node, zxid, ahead: Ahead::UNKNOWN, confirmed: now() }
        }
        // Wait until the old node is gone. Then the caller can create a new one.
        Place::Removing(_, removal) => {
            removal.ended().await?;
            return Ok(None);
        }
    };
    let path = own.path();
    match own.at.session.confirm(&path).await {
        Err(Error::NoNode) => return Ok(None),
        confirmed => confirmed?,
    }
    own.update().await?;
    Ok(Some(own))
}

/// Finds the nodes of a request by the request's id, which is part of each node's name. A request
/// has at most one node.
pub(super) async fn find_nodes(
    session: &Session,
    lock: &str,
    id: RequestId,
) -> Result<Vec<Node>, Error> {
    let names = match session.retried(|| session.synced_queue(lock)).await {
        Err(Error::NoNode) => Vec::new(),
        names => names?,
    };
    let mut nodes = in_order(&names);
    nodes.retain(|node| node.id == id);
    Ok(nodes)
}

pub(super) async fn renew(store: &ZooKeeper, request: &Request) -> Result<Renewed, StoreError> {
    if !store.requests.knows(request.id) {
        return renew_unknown(store, request).await;
    }
    let Some(Place::Holds(own, _)) = store.requests.of(request.id) else {
        return Ok(Renewed::Gone);
    };
    let at = &own.at;
    let asked = now();
    store.sessions.connected(&at.session, connect_deadline(request.ttl)).await?;
    let path = own.path();
    // If the answer is lost, the confirmation is sent again. The lease's time counts from `asked`,
    // which is before the first try.
    match at.session.retried(|| at.session.confirm(&path)).await {
        Ok(()) => Ok(store.requests.extend(request.id, asked + request.ttl)),
        Err(Error::NoNode) => {
            store.requests.forget(request.id);
            Ok(Renewed::Gone)
        }
        Err(_) if at.session.is_over() => Ok(Renewed::Gone),
        Err(error) => Err(failed(error)),
    }
}

/// Handles the renewal of a lease that `store` does not know. The lease was released, or has
/// expired, or belongs to the session of another [`ZooKeeper`] value. In the last case, the renewal
/// is refused, because only that value can renew the lease.
async fn renew_unknown(store: &ZooKeeper, request: &Request) -> Result<Renewed, StoreError> {
    let session = store.sessions.any().await?;
    let lock = store.path(&request.names[0]);
    if find_nodes(&session, &lock, request.id).await.map_err(failed)?.is_empty() {
        return Ok(Renewed::Gone);
    }
    let why = "a lease in ZooKeeper belongs to the session that acquired it: it can be resumed only \
               by the `ZooKeeper` value that acquired it";
    Err(StoreError::refused(why))
}

/// The requests that may have a node. An entry is added before the node is created, and removed
/// when the node is known to be gone.
#[derive(Default)]
pub(super) struct Requests(Mutex<HashMap<RequestId, Place>>);

impl Requests {
    /// Returns the place of a request; `None` if it has none, or if the place has ended with its
    /// session.
    pub(super) fn of(&self, id: RequestId) -> Option<Place> {
        living(&mut self.0.lock(), id).cloned()
    }

    /// Whether the request has an entry, even if its session has ended.
    fn knows(&self, id: RequestId) -> bool {
        self.0.lock().contains_key(&id)
    }

    fn put(&self, id: RequestId, place: Place) {
        let mut places = self.0.lock();
        remove_entry(&mut places, id);
        places.insert(id, place);
    }

    /// Removes the entry of a request whose node does not exist.
    fn forget(&self, id: RequestId) {
        remove_entry(&mut self.0.lock(), id);
    }

    /// Marks a request as a holder, and starts its lease: unless the holder renews the lease, the
    /// node is removed at `since + ttl`. ZooKeeper itself keeps the node as long as the session
    /// lives.
    pub(super) fn hold(self: &Arc<Self>, own: OwnNode, since: Instant, ttl: Duration) {
        own.at.reservation.shrink_to_node();
        let id = own.node.id;
        let until = since + ttl;
        let mut places = self.0.lock();
        remove_entry(&mut places, id);
        let end = tokio::spawn(Arc::clone(self).end_in_time(id)).abort_handle();
        places.insert(id, Place::Holds(own, Term { until, end, telling: None }));
    }

    /// Reports the loss of a holder's node as soon as the server reports it. Without this report,
    /// the holder would learn of the loss only at its next renewal.
    pub(super) fn watch(&self, id: RequestId, notice: LossNotice) {
        let mut places = self.0.lock();
        let Some(Place::Holds(own, term)) = places.get_mut(&id) else {
            drop(places);
            return notice.tell();
        };
        let session = Arc::clone(&own.at.session);
        let path = own.path();
        let telling = tokio::spawn(async move {
            session.lost(&path).await;
            notice.tell();
        });
        // If the lease was resumed from a ticket, an earlier task still watches the node for the
        // previous holder. Stop that task.
        if let Some(before) = term.telling.replace(telling.abort_handle()) {
            before.abort();
        }
    }

    /// Extends a holder's lease, unless the holder's node is being removed.
    fn extend(&self, id: RequestId, until: Instant) -> Renewed {
        match self.0.lock().get_mut(&id) {
            Some(Place::Holds(_, term)) => {
                term.until = until.max(term.until);
                Renewed::Yes
            }
            _ => Renewed::Gone,
        }
    }

    /// Removes a holder's node when the holder's lease expires.
    async fn end_in_time(self: Arc<Self>, id: RequestId) {
        loop {
            let Some(Place::Holds(_, term)) = self.of(id) else { return };
            if term.until <= now() {
                break;
            }
            sleep_until(term.until.into()).await;
        }
        self.start_removal(id);
    }

    /// Removes the request's place. The removal continues if the caller stops waiting.
    pub(super) async fn withdraw(self: &Arc<Self>, id: RequestId) -> Result<Withdrawn, StoreError> {
        match self.start_removal(id) {
            Some(removal) => removal.ended().await.map_err(failed),
            None => Ok(Withdrawn::NotHeld),
        }
    }

    /// Starts to remove the request's place, or returns the removal in progress.
    fn start_removal(self: &Arc<Self>, id: RequestId) -> Option<Removal> {
        let mut places = self.0.lock();
        let place = living(&mut places, id)?.clone();
        if let Place::Removing(_, removal) = place {
            return Some(removal);
        }
        remove_entry(&mut places, id);
        let at = place.at().clone();
        let removal = Removal::begin(self, id, place);
        places.insert(id, Place::Removing(at, removal.clone()));
        Some(removal)
    }

    /// Removes the entry of a completed removal.
    fn removed(&self, id: RequestId) {
        let mut places = self.0.lock();
        if let Some(Place::Removing(..)) = places.get(&id) {
            places.remove(&id);
        }
    }
}

/// Returns the place of a request, unless the place has ended with its session.
fn living(places: &mut HashMap<RequestId, Place>, id: RequestId) -> Option<&Place> {
    // Keep the entry of a removal in progress: the removal itself deletes the entry when it
    // finishes.
    if !matches!(places.get(&id)?, Place::Removing(..)) && places[&id].at().session.is_over() {
        remove_entry(places, id);
    }
    places.get(&id)
}

fn remove_entry(places: &mut HashMap<RequestId, Place>, id: RequestId) {
    if let Some(Place::Holds(_, term)) = places.remove(&id) {
        term.end.abort();
        if let Some(telling) = term.telling {
            telling.abort();
        }
    }
}

#[derive(Clone)]
pub(super) enum Place {
    /// The node may exist: its creation has not been answered.
    Unknown(Location),
    Waits(OwnNode),
    Holds(OwnNode, Term),
    Removing(Location, Removal),
}

impl Place {
    fn at(&self) -> &Location {
        match self {
            Self::Unknown(at) | Self::Removing(at, _) => at,
            Self::Waits(own) | Self::Holds(own, _) => &own.at,
        }
    }
}

/// The session of a request, and the queue that its node is in.
#[derive(Clone)]
pub(super) struct Location {
    pub(super) session: Arc<Session>,
    /// The path of the lock.
    pub(super) lock: String,
    /// The room for the request's node and watches in the session's budget.
    pub(super) reservation: Arc<Reservation>,
}

impl Location {
    pub(super) fn path(&self, node: &str) -> String {
        format!("{}/{node}", self.lock)
    }
}

/// A request's node, and the nodes before it.
#[derive(Clone)]
pub(super) struct OwnNode {
    pub(super) at: Location,
    pub(super) node: Node,
    /// The number of the transaction that created the node. It is also the lease's fence.
    pub(super) zxid: u64,
    pub(super) ahead: Ahead,
    /// The servers have confirmed that the node existed at this instant or later.
    pub(super) confirmed: Instant,
}

impl OwnNode {
    pub(super) fn path(&self) -> String {
        self.at.path(&self.node.name)
    }

    /// Whether the nodes in `ahead` leave room for the request. If so, it holds the lock.
    pub(super) fn is_its_turn(&self) -> bool {
        self.ahead.leave_room_for(&self.node)
    }

    /// Lists the queue, unless the request holds the lock or a known node still blocks it.
    async fn update(&mut self) -> Result<(), Error> {
        let session = &self.at.session;
        let is_current = match self.ahead.blocker(&self.node) {
            Some(blocker) => session.zxid(&self.at.path(&blocker.name)).await?.is_some(),
            None => self.is_its_turn(),
        };
        if !is_current {
            self.ahead = Ahead::of(&self.node, &session.queue(&self.at.lock).await?);
        }
        Ok(())
    }
}

/// The end of a holder's lease.
#[derive(Clone)]
pub(super) struct Term {
    /// When the holder's node is removed. A renewal postpones this.
    until: Instant,
    /// The task that removes the node at that time.
    end: AbortHandle,
    /// The task that tells the holder when the node is lost.
    telling: Option<AbortHandle>,
}

/// A running removal of a request's node. Callers can wait for its result.
#[derive(Clone)]
pub(super) struct Removal(watch::Receiver<Option<Outcome>>);

/// The result of the latest try. After an error, the removal continues.
type Outcome = Result<Withdrawn, Error>;

impl Removal {
    /// Starts to remove a request's place.
    ///
    /// The removal continues until the node is gone or its session has ended. If the removal
    /// stopped earlier, the node would block the queue as long as its session lives.
    fn begin(requests: &Arc<Requests>, id: RequestId, place: Place) -> Self {
        let (told, outcome) = watch::channel(None);
        tokio::spawn(remove_node(Arc::clone(requests), id, place, told));
        Self(outcome)
    }

    /// Returns the result of the latest try, or waits for the first try if that has not finished
    /// yet. After an error, the next try may still succeed.
    async fn ended(mut self) -> Outcome {
        match self.0.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(outcome)) => outcome.clone(),
            // The runtime has ended, so the session has ended too.
            _ => Err(Error::ClientClosed),
        }
    }
}

/// The pauses between tries while the server refuses the removal. Later tries may succeed, because
/// the permissions may change.
const REFUSED: Pauses = Pauses { longest: Duration::from_secs(1), ..Pauses::COMMON };

async fn remove_node(
    requests: Arc<Requests>,
    id: RequestId,
    place: Place,
    told: watch::Sender<Option<Outcome>>,
) {
    for round in 1.. {
        let outcome = match try_to_remove(&place, id).await {
            Err(_) if place.at().session.is_over() => Ok(Withdrawn::NotHeld),
            outcome => outcome,
        };
        let is_done = outcome.is_ok();
        if is_done {
            requests.removed(id);
        }
        told.send_replace(Some(outcome));
        if is_done {
            return;
        }
        sleep(REFUSED.pause(round)).await;
    }
}

/// Removes the node. Returns `Freed` only if the request held the lock.
async fn try_to_remove(place: &Place, id: RequestId) -> Outcome {
    let session = &place.at().session;
    match place {
        Place::Holds(own, _) if own.node.is_writer() => session.remove_first(&own.path()).await,
        Place::Holds(own, _) => session.remove(&own.path()).await,
        Place::Waits(own) => session.remove(&own.path()).await.map(|_| Withdrawn::NotHeld),
        Place::Unknown(at) | Place::Removing(at, _) => {
            // Find the node by the request's id, because the node's name is unknown.
            for node in find_nodes(session, &at.lock, id).await? {
                session.remove(&at.path(&node.name)).await?;
            }
            Ok(Withdrawn::NotHeld)
        }
    }
}
