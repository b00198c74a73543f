//! How a waiter learns of its grant: the server pushes a message.

use core::hash::{BuildHasherDefault, Hasher};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use lockset_api::Fence;
use redis::{PushInfo, Value, from_redis_value_ref};
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

use super::acquire::LONGEST_WAIT;
use super::group_poller::{Duty, Groups, Key};
use crate::mutex::Mutex;
use crate::request::{Request, RequestId};
use crate::store::{Grant, Pauses, StoreError, Wake};

/// Waits until the server pushes the grant of a queued request, until an attempt is due, or until
/// the connection is closed.
pub(crate) async fn wait(
    waiting: &Waiting,
    request: &Request,
    round: u32,
    held: Duration,
) -> Result<Wake, StoreError> {
    // A request without an entry in `waiting` gets no push: it is not queued, it has no channel, or
    // it was disconnected or skipped since the attempt.
    let Some((news, channel, arrival)) = waiting.listen(request.id) else {
        return Pauses::COMMON.wait(round, held).await;
    };
    let held = held.min(LONGEST_WAIT);
    let due = async {
        let [name] = &*request.names else { return sleep(held).await };
        let group = (Arc::clone(&channel), name.clone());
        if waiting.groups.until_due(&group, arrival, held).await == Duty::ForGroup {
            waiting.appoint(request.id, group);
        }
    };
    let news = tokio::select! {
        biased;
        news = news => news.ok(),
        () = due => None,
    };
    match news {
        Some(News::Granted(grant)) => {
            waiting.forget(request.id);
            // If this lease expires, the other waiters must have shown that their process lives.
            let due = grant.since + request.ttl / 2;
            for name in &*request.names {
                waiting.groups.hasten(&(Arc::clone(&channel), name.clone()), due);
            }
            Ok(Wake::Granted(grant))
        }
        Some(News::Disconnected) | None => Ok(Wake::Retry),
    }
}

/// The requests that may get a push, by their ids.
///
/// A request is added before it is sent, because a push can overtake the answer. The request stays
/// until it is granted, refused, skipped or released, or `disconnect` removes it. A push for an
/// unknown request can be ignored: a waiter that gives up also releases any lock that its request
/// has acquired.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    waiters: Mutex<IdMap<Waiter>>,
    /// How many attempts have expected a push.
    arrivals: AtomicU64,
    pub(super) groups: Groups,
    /// Counts the events after which a server may have lost leases: see `reporter.rs`.
    pub(crate) alarms: watch::Sender<u64>,
}

impl Waiting {
    pub(crate) fn expect(&self, id: RequestId, channel: &Arc<str>) {
        let channel = Arc::clone(channel);
        // Relaxed: the numbers only have to be unique and to rise.
        let next = self.arrivals.fetch_add(1, Ordering::Relaxed);
        let mut waiters = self.waiters.lock();
        let arrival = waiters.get(&id).map_or(next, |waiter| waiter.arrival);
        let waiter = Waiter { channel, arrival, group: None, mark: None, push: None, news: None };
        waiters.insert(id, waiter);
    }

    /// Records that the next attempt of request `id` is made for its whole group.
    fn appoint(&self, id: RequestId, group: Key) {
        if let Some(waiter) = self.waiters.lock().get_mut(&id) {
            waiter.group = Some(group);
        }
    }

    /// Returns the group for which request `id` makes its next attempt, if there is one.
    pub(crate) fn take_group(&self, id: RequestId) -> Option<Key> {
        self.waiters.lock().get_mut(&id)?.group.take()
    }

    /// Records that the server's clock showed `micros` at some moment after `asked`. With these two
    /// values, the time in a later push can be converted to this process's clock.
    pub(crate) fn mark(&self, id: RequestId, asked: Instant, micros: u64) {
        if let Some(waiter) = self.waiters.lock().get_mut(&id) {
            waiter.mark = Some((asked, micros));
        }
    }

    /// Returns a receiver for the news of request `id`, if a push for it is expected. Also returns
    /// the waiter's channel and arrival.
    fn listen(&self, id: RequestId) -> Option<(oneshot::Receiver<News>, Arc<str>, u64)> {
        let (news, listener) = oneshot::channel();
        let mut waiters = self.waiters.lock();
        let waiter = waiters.get_mut(&id)?;
        waiter.news = Some(news);
        waiter.tell();
        Some((listener, Arc::clone(&waiter.channel), waiter.arrival))
    }

    pub(crate) fn forget(&self, id: RequestId) {
        let waiter = self.waiters.lock().remove(&id);
        if let Some(group) = waiter.and_then(|waiter| waiter.group) {
            self.groups.relieve(&group);
        }
    }

    /// Handles a push for `id` that arrived on `channel`.
    ///
    /// Ignores the push if the waiter has another channel. The push then came on a connection that
    /// was given up, and the granted lease may have expired long ago. Since then, the waiter has
    /// made a new attempt, and it relies on the answer to that attempt.
    pub(crate) fn hand_over(&self, id: RequestId, channel: &str, push: Push, now: Instant) {
        if let Some(waiter) = self.waiters.lock().get_mut(&id)
            && *waiter.channel == *channel
        {
            waiter.push = Some((push, now));
            waiter.tell();
        }
    }

    /// Removes a channel's waiters, and tells them to make a new attempt. Called when the channel's
    /// connection is closed, or when the waiters' locks may have moved to another cluster node.
    pub(crate) fn disconnect(&self, channel: &str) {
        let mut waiters = self.waiters.lock();
        let gone: Vec<_> = waiters
            .extract_if(|_, waiter| *waiter.channel == *channel)
            .filter_map(|(_, waiter)| waiter.news)
            .collect();
        drop(waiters);
        for news in gone {
            drop(news.send(News::Disconnected));
        }
        self.raise_alarm();
    }

    /// Has the store report its leases.
    pub(crate) fn raise_alarm(&self) {
        self.alarms.send_modify(|count| *count += 1);
    }
}

pub(super) type IdMap<T> = HashMap<RequestId, T, BuildHasherDefault<IdHasher>>;

#[derive(Debug)]
struct Waiter {
    /// The channel on which the push arrives. If the channel's connection breaks, the waiter is
    /// removed.
    channel: Arc<str>,
    /// Orders the waiters by their first attempts.
    arrival: u64,
    /// The group for which the waiter makes its next attempt: see `group_poller.rs`.
    group: Option<Key>,
    /// A point in time before the server ran the latest attempt, and the time on the server's clock
    /// during that attempt, in microseconds. `None` until the attempt is answered.
    mark: Option<(Instant, u64)>,
    /// A push that the waiter has not been told of yet, and when it arrived.
    push: Option<(Push, Instant)>,
    /// Where to send the news, while the waiter listens.
    news: Option<oneshot::Sender<News>>,
}

impl Waiter {
    /// Delivers the push if three conditions hold: the push has arrived, the server has answered
    /// the attempt, and the waiter is listening.
    fn tell(&mut self) {
        let (Some((asked, then)), Some((push, now)), true) =
            (self.mark, self.push, self.news.is_some())
        else {
            return;
        };
        // If the push is older than the answer to the latest attempt, the pushed lease has already
        // ended: otherwise that answer would have reported the grant.
        let Some(after) = push.micros.checked_sub(then) else {
            self.push = None;
            return;
        };
        let since = no_later_than(asked, after).min(now);
        if let Some(news) = self.news.take() {
            drop(news.send(News::Granted(Grant::new(push.fence, since))));
        }
    }
}

/// A grant that the server has pushed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Push {
    pub(crate) fence: Fence,
    /// The time of the grant on the server's clock, in microseconds.
    pub(crate) micros: u64,
}

impl Push {
    /// Parses a message that a Lua script has published. It contains the request's id, the fence,
    /// and the time of the grant.
    pub(crate) fn parse(info: &PushInfo) -> Option<(RequestId, Self)> {
        let text: String = from_redis_value_ref(info.data.get(1)?).ok()?;
        let mut words = text.split(' ');
        let id = words.next()?.parse().ok()?;
        let fence = words.next()?.parse().ok()?;
        let micros = words.next()?.parse().ok()?;
        Some((id, Self { fence: Fence::new(fence), micros }))
    }

    /// Returns whether this is the message with which `server.lua` asks all holders to report.
    pub(crate) fn asks_for_reports(info: &PushInfo) -> bool {
        matches!(info.data.get(1), Some(Value::BulkString(text)) if text == b"report")
    }

    /// Parses the message for a waiter that the server has skipped. It contains only the id.
    pub(crate) fn parse_skipped(info: &PushInfo) -> Option<RequestId> {
        from_redis_value_ref::<String>(info.data.get(1)?).ok()?.parse().ok()
    }
}

#[derive(Debug)]
enum News {
    Granted(Grant),
    /// The push may never arrive: see `Waiting::disconnect`.
    Disconnected,
}

/// Returns the instant at which the server's clock has advanced by `micros` microseconds since
/// `asked`. The result may be too early, but never too late, even if that clock runs up to 1 %
/// fast. One millisecond is subtracted to allow for the clock's resolution.
fn no_later_than(asked: Instant, micros: u64) -> Instant {
    asked + Duration::from_micros((micros - micros / 100).saturating_sub(1000))
}

/// Uses half of a request id's bits as its hash. The ids are random, so a real hash function would
/// only slow attempts down.
#[derive(Default)]
pub(super) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write_u128(&mut self, id: u128) {
        let [half @ .., _, _, _, _, _, _, _, _] = id.to_ne_bytes();
        self.0 = u64::from_ne_bytes(half);
    }

    fn write(&mut self, bytes: &[u8]) {
        // Not used for ids.
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
