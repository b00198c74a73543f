//! One server of a quorum, and the exchanges with several servers at once.

use core::future::poll_fn;
use core::pin::Pin;
use core::task::Poll;
use std::collections::VecDeque;
use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::READ_TIME_LIMIT;
use super::health::Health;
use crate::clock::{limited, now};
use crate::mutex::Mutex;
use crate::process::spawn_unfinished;
use crate::request::Request;
use crate::store::{Attempt, LeaseStore, NotForQuorums, Op, StoreError, Withdrawn};

/// The greatest number of unconfirmed releases that are kept for a node. This bounds the memory if
/// the node is down for long. If a release is dropped from the list, other requests may have to
/// wait until the vote expires. So the list has room for all leases of a large process, and for the
/// requests that many callers give up while a node hangs.
const MOST_PENDING: usize = 100_000;

/// How long to wait for the last answers, as a multiple of the time that a majority took to answer.
pub(super) const GRACE: u32 = 3;

/// The pause before a release is repeated.
const AGAIN: Duration = Duration::from_millis(100);

/// One server, and the releases that it has not confirmed.
pub(super) struct Node {
    pub(super) store: Arc<dyn LeaseStore>,
    health: Health,
    pending: Mutex<PendingReleases>,
    /// When the first request was sent.
    first_asked: OnceLock<Instant>,
}

impl Node {
    /// Returns the nodes of the quorum with this label.
    pub(super) fn all(label: &str, stores: Vec<Arc<dyn LeaseStore>>) -> Vec<Arc<Self>> {
        let node = |(health, store)| {
            Arc::new(Self {
                store,
                health,
                pending: Mutex::default(),
                first_asked: OnceLock::new(),
            })
        };
        Health::of_all(label, stores.len()).zip(stores).map(node).collect()
    }

    /// Runs an exchange with this node, once its health [admits](Health::admit) that.
    pub(super) async fn call<'a, T>(
        &'a self,
        until: Instant,
        exchange: impl FnOnce(&'a dyn LeaseStore) -> Op<'a, T>,
    ) -> Result<T, StoreError> {
        self.health.admit(until).await?;
        let asked = now();
        let answer = limited(until, exchange(&*self.store)).await;
        self.health.record_call(asked, answer.as_ref().err());
        answer
    }

    /// Records that the node can vote, or why it cannot.
    pub(super) fn record_vote(&self, error: Option<&StoreError>) {
        self.health.record_vote(&*self.store, error);
    }

    /// Asks for the node's vote.
    pub(super) async fn attempt(
        self: &Arc<Self>,
        request: &Arc<Request>,
        time_left: Duration,
    ) -> Result<Attempt, StoreError> {
        let answer =
            self.ask(request, move |store, request| store.attempt(request, time_left)).await;
        // Only its enrolment shows whether a stranger has restarted, or belongs to a new quorum.
        if !matches!(answer, Ok(Attempt::Stranger)) {
            self.record_vote(answer.as_ref().err());
        }
        answer
    }

    /// Runs an exchange with this node on behalf of a request. The time limit depends on the
    /// request's TTL.
    pub(super) fn ask<T: Send + 'static>(
        self: &Arc<Self>,
        request: &Arc<Request>,
        exchange: impl Asked<T>,
    ) -> Exchange<Result<T, StoreError>> {
        let node = Arc::clone(self);
        let request = Arc::clone(request);
        // The first exchanges also have to connect.
        let connected = *self.first_asked.get_or_init(now) + (request.ttl / 2).min(READ_TIME_LIMIT);
        Box::pin(async move {
            node.call(until(&request).max(connected), |store| exchange(store, &request)).await
        })
    }

    /// Asks whether the node is a member of the quorum.
    pub(super) async fn is_member(&self) -> Result<bool, StoreError> {
        let answer = self.call(now() + READ_TIME_LIMIT, |store| {
            Box::pin(async move {
                match store.recall().await {
                    Ok(memory) => Ok(memory.is_some_and(|memory| !memory.is_outdated)),
                    // A node that cannot lose its data has no membership.
                    Err(error) if error.source().is_some_and(<dyn Error>::is::<NotForQuorums>) => {
                        Ok(true)
                    }
                    Err(error) => Err(error),
                }
            })
        });
        // A refusal comes again, as the answer to the caller's next exchange.
        answer.await.or_else(|error| if error.is_refusal() { Ok(true) } else { Err(error) })
    }

    /// Releases what a request has been granted. If the release fails, repeats the release in the
    /// background, unless the node has rejected the login.
    pub(super) fn release(self: &Arc<Self>, request: &Arc<Request>) -> Exchange<Released> {
        let node = Arc::clone(self);
        let request = Arc::clone(request);
        Box::pin(async move {
            let released = node.call(until(&request), |store| store.release(&request)).await;
            if needs_repeating(&released) {
                node.release_later(&request);
            }
            released
        })
    }

    /// Repeats a failed release in the background until it succeeds or the vote has expired.
    fn release_later(self: &Arc<Self>, request: &Arc<Request>) {
        let until = now() + request.ttl * 2;
        let mut pending = self.pending.lock();
        if pending.list.len() == MOST_PENDING {
            pending.list.pop_front();
        }
        pending.list.push_back(PendingRelease { request: Arc::clone(request), until });
        if !pending.is_running {
            pending.is_running = true;
            drop(pending);
            let node = Arc::clone(self);
            tokio::spawn(async move { node.release_pending().await });
        }
    }

    async fn release_pending(&self) {
        while let Some(request) = self.next_pending() {
            // Not by `call`: a release that is always refused would keep a healthy node at rest.
            let freed = limited(until(&request), self.store.release(&request)).await;
            if needs_repeating(&freed) {
                sleep(AGAIN).await;
            } else if freed.is_ok() {
                self.pending.lock().list.pop_front_if(|release| release.request.id == request.id);
            } else {
                // Each of the other releases would be another rejected login.
                self.pending.lock().list.clear();
            }
        }
    }

    fn next_pending(&self) -> Option<Arc<Request>> {
        let mut pending = self.pending.lock();
        let now = now();
        while pending.list.front().is_some_and(|release| release.until <= now) {
            pending.list.pop_front();
        }
        let next = pending.list.front().map(|release| Arc::clone(&release.request));
        pending.is_running = next.is_some();
        next
    }
}

/// A function that takes a node's store and a request, and runs one exchange with that store.
pub(super) trait Asked<T>:
    for<'a> FnOnce(&'a dyn LeaseStore, &'a Request) -> Op<'a, T> + Send + 'static
{
}

impl<T, F> Asked<T> for F where
    F: for<'a> FnOnce(&'a dyn LeaseStore, &'a Request) -> Op<'a, T> + Send + 'static
{
}

#[derive(Default)]
struct PendingReleases {
    list: VecDeque<PendingRelease>,
    /// Whether a task is repeating the releases.
    is_running: bool,
}

struct PendingRelease {
    request: Arc<Request>,
    /// When the vote has certainly expired.
    until: Instant,
}

pub(super) type Released = Result<Withdrawn, StoreError>;

fn needs_repeating(released: &Released) -> bool {
    released.as_ref().is_err_and(|error| !error.is_of_login())
}

/// Returns the time limit for an exchange with one node. It is a small part of the TTL, so that
/// most of the lease's time is left after two exchanges in a row. It is also short enough to report
/// a failure soon.
pub(super) fn limit(ttl: Duration) -> Duration {
    (ttl / 5).min(Duration::from_secs(2))
}

fn until(request: &Request) -> Instant {
    now() + limit(request.ttl)
}

/// An exchange with one node. It owns all its data, so it can run in the background.
pub(super) type Exchange<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The exchanges in progress, each with the index of its node.
pub(super) struct Round<T>(pub(super) Vec<(usize, Exchange<T>)>);

impl<T> Round<T> {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn push(&mut self, node: usize, exchange: Exchange<T>) {
        self.0.push((node, exchange));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the next answer, or `None` if no exchange is in progress. Cancel-safe.
    ///
    /// Each wake-up polls all exchanges. They are few: at most one for each node.
    pub(super) async fn next(&mut self) -> Option<(usize, T)> {
        poll_fn(|context| {
            for at in 0..self.0.len() {
                if let Poll::Ready(answer) = self.0[at].1.as_mut().poll(context) {
                    return Poll::Ready(Some((self.0.swap_remove(at).0, answer)));
                }
            }
            if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
        })
        .await
    }

    pub(super) async fn all(mut self) {
        while self.next().await.is_some() {}
    }

    pub(super) fn finish_in_background(self)
    where
        T: Send + 'static,
    {
        if !self.is_empty() {
            spawn_unfinished(self.all());
        }
    }
}
