//! Locks in a Redis cluster. A cluster divides its keys into slots, and each slot belongs to one
//! node. A lock is kept on the node that has the slot of the lock's keys.
//!
//! This module has one connection for each node, and does not use the `redis` crate's cluster
//! client. That client subscribes on any node, and may move a subscription to another node. But a
//! waiter has to subscribe on the node that keeps the requested lock. The scripts that run there
//! publish a grant on the waiter's channel, and see only the listeners on their own node. If a
//! channel has no listener there, the scripts assume that the waiter's connection is lost, and skip
//! the waiter.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crc::{CRC_16_XMODEM, Crc};
use lockset_api::{Error, ErrorKind, Name};
use redis::{ConnectionInfo, FromRedisValue, Value, from_redis_value, from_redis_value_ref};
use tokio::sync::Mutex as AsyncMutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::acquire::{Call, Manner, key};
use super::config::{self, Target};
use super::connection::{Answer, Server};
use super::error::{Redirection, redirection};
use super::wait::Waiting;
use crate::mutex::Mutex;
use crate::servers::net::Tries;
use crate::store::StoreError;

/// The maximum number of tries for a call. More than two tries are needed only while slots move
/// between nodes.
const MAX_CALLS: usize = 16;

/// How long to wait for keys that are being migrated. A lock has only a few keys, so the missing
/// keys usually arrive soon.
const MIGRATION_PAUSE: Duration = Duration::from_millis(20);

/// The time limit for a node to list the slots. A node gets two tries, each with this limit. All
/// nodes are asked at the same time, so the limit matters only if no node answers.
const PATIENCE: Duration = Duration::from_millis(500);

pub(super) struct Cluster {
    /// The nodes that were given by URL. There is at least one. The settings of the first node also
    /// apply to all nodes that are not listed.
    seeds: Vec<ConnectionInfo>,
    allows_eviction: bool,
    waiting: Arc<Waiting>,
    known: Mutex<Known>,
    /// Held while the nodes are asked for their slots, so that concurrent calls ask only once.
    asking: AsyncMutex<()>,
    /// Whether a node has failed to answer, and may have been replaced.
    may_be_outdated: AtomicBool,
}

impl Cluster {
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(super) fn new(
        seeds: Vec<ConnectionInfo>,
        allows_eviction: bool,
        waiting: &Arc<Waiting>,
    ) -> Self {
        let (waiting, known, asking) =
            (Arc::clone(waiting), Mutex::default(), AsyncMutex::default());
        let may_be_outdated = AtomicBool::new(false);
        Self { seeds, allows_eviction, waiting, known, asking, may_be_outdated }
    }

    /// Runs a script on the node that has this slot, and follows redirections.
    pub(super) async fn run<'s, T: FromRedisValue>(
        &self,
        slot: u16,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let mut node = self.owner_of(slot).await?;
        let (mut manner, mut tries) = (Manner::Plain, Tries::default());
        for _ in 0..MAX_CALLS {
            let error = match self.run_on(&node, manner, call).await {
                Ok(answer) => {
                    let repeated = answer.repeated || tries.may_have_run();
                    return Ok(Answer { repeated, ..answer });
                }
                Err(error) => error,
            };
            let Some(next) = self.next(slot, &node, &error).await else {
                return Err(tries.error(error));
            };
            tries.failed(error);
            (node, manner) = next;
        }
        let why = format!("slot {slot} is being migrated");
        Err(tries.error(StoreError::not_now(why)))
    }

    async fn run_on<'s, T: FromRedisValue>(
        &self,
        node: &Arc<str>,
        manner: Manner,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let mut unfinished = Unfinished { of: self, has_ended: false };
        let answer = self.server(node).run(manner, call).await;
        unfinished.has_ended = true;
        answer
    }

    /// Returns where and how to repeat a call after this error of `node`, or `None` to give up.
    async fn next(
        &self,
        slot: u16,
        node: &Arc<str>,
        error: &StoreError,
    ) -> Option<(Arc<str>, Manner)> {
        match redirection(error) {
            Some(Redirection::Moved(to)) => {
                let to = full(node, &to);
                self.moved(slot, node, &to).await;
                Some((to, Manner::Plain))
            }
            Some(Redirection::Ask(to)) => Some((full(node, &to), Manner::Asking)),
            Some(Redirection::TryAgain) => {
                sleep(MIGRATION_PAUSE).await;
                Some((Arc::clone(node), Manner::Plain))
            }
            None => {
                // Another node may have taken over the slot.
                self.refresh_slots().await.ok()?;
                let owner = self.known_owner_of(slot).filter(|owner| owner != node)?;
                Some((owner, Manner::Plain))
            }
        }
    }

    /// Returns the node that has this slot. If the list of slots is unknown, or if a node has
    /// failed to answer, first asks the cluster for that list.
    async fn owner_of(&self, slot: u16) -> Result<Arc<str>, StoreError> {
        // Relaxed: the flag guards no other data.
        if self.may_be_outdated.load(Ordering::Relaxed) || self.slots().is_none() {
            self.refresh_slots().await?;
            // Relaxed: as above.
            self.may_be_outdated.store(false, Ordering::Relaxed);
        }
        let no_owner = || StoreError::not_now(format!("no node of the cluster has slot {slot}"));
        self.known_owner_of(slot).ok_or_else(no_owner)
    }

    fn known_owner_of(&self, slot: u16) -> Option<Arc<str>> {
        self.slots()?.owner_of(slot).cloned()
    }

    fn slots(&self) -> Option<Arc<Slots>> {
        self.known.lock().slots.clone()
    }

    fn server(&self, node: &Arc<str>) -> Arc<Server> {
        let mut known = self.known.lock();
        let server = known.servers.entry(Arc::clone(node)).or_insert_with(|| {
            let server = match (self.seed(node), config::split(node)) {
                (None, Some((host, port))) => config::at(&self.seeds[0], host, port),
                (seed, _) => seed.unwrap_or(&self.seeds[0]).clone(),
            };
            Arc::new(Server::new(Target::Address(server), self.allows_eviction, &self.waiting))
        });
        Arc::clone(server)
    }

    fn seed(&self, node: &str) -> Option<&ConnectionInfo> {
        self.seeds.iter().find(|seed| seed.addr().to_string() == node)
    }

    /// Records that a slot has moved from one node to another. Usually other slots have moved, too,
    /// so this asks the cluster for the whole list of slots.
    async fn moved(&self, slot: u16, from: &Arc<str>, to: &Arc<str>) {
        if self.known_owner_of(slot).as_ref() == Some(to) {
            return;
        }
        // If no node answers, the call itself will fail.
        let _ = self.refresh_slots().await;
        if self.known_owner_of(slot).as_ref() != Some(to) {
            // The node that answered first does not know of the move yet, or no node answered.
            let mut slots = self.slots().as_deref().cloned().unwrap_or_default();
            slots.assign(slot, to);
            self.known.lock().slots = Some(Arc::new(slots));
            self.server(from).wake_waiters();
        }
    }

    /// Asks all nodes for the list of slots, and uses the first answer.
    async fn refresh_slots(&self) -> Result<(), StoreError> {
        let before = self.slots();
        let _asking = self.asking.lock().await;
        let is_same =
            |now: &Arc<Slots>| before.as_ref().is_some_and(|slots| Arc::ptr_eq(slots, now));
        if self.slots().is_some_and(|now| !is_same(&now)) {
            // A concurrent call has asked meanwhile.
            return Ok(());
        }
        let mut asked = JoinSet::new();
        for node in self.nodes(before.as_deref()) {
            asked.spawn(slots_of(self.server(&node), node));
        }
        let mut failure = None;
        while let Some(answer) = asked.join_next().await {
            match answer.map_err(StoreError::unreachable).and_then(|answer| answer) {
                Ok(slots) => {
                    self.learn(slots);
                    return Ok(());
                }
                Err(error) => failure = Some(error),
            }
        }
        Err(failure.unwrap_or_else(|| StoreError::unreachable("no node of the cluster is known")))
    }

    /// Returns the addresses of all known nodes.
    fn nodes(&self, slots: Option<&Slots>) -> Vec<Arc<str>> {
        let seeds = self.seeds.iter().map(|seed| seed.addr().to_string().into());
        let owners = slots.into_iter().flat_map(Slots::owners).cloned();
        let mut nodes: Vec<Arc<str>> = seeds.chain(owners).collect();
        nodes.sort();
        nodes.dedup();
        nodes
    }

    /// Stores the slots. If a node's slots have changed, wakes the requests that wait on that node.
    /// They have to make another attempt, because their lock may have moved.
    fn learn(&self, slots: Slots) {
        let mut known = self.known.lock();
        let before = known.slots.take().unwrap_or_default();
        let changed = known.servers.iter().filter(|(node, _)| {
            // No lock can have moved away from a node that had no slots.
            before.of(node).next().is_some() && before.of(node).ne(slots.of(node))
        });
        let changed: Vec<_> = changed.map(|(_, server)| Arc::clone(server)).collect();
        known
            .servers
            .retain(|node, _| slots.of(node).next().is_some() || self.seed(node).is_some());
        known.slots = Some(Arc::new(slots));
        drop(known);
        changed.iter().for_each(|server| server.wake_waiters());
    }
}

#[derive(Default)]
struct Known {
    /// `None` until the first answer.
    slots: Option<Arc<Slots>>,
    servers: HashMap<Arc<str>, Arc<Server>>,
}

/// Refuses a set of names unless all of them are in the same slot, and so on the same node.
pub(super) fn check(names: &[Name]) -> Result<(), Error> {
    if names.iter().any(|name| slot(name) != slot(&names[0])) {
        let why = "in a cluster, the names of one lock must have the same beginning in braces, \
                   such as {orders}/1 and {orders}/2: only then are they on one server";
        return Err(Error::new(ErrorKind::InvalidName, why));
    }
    Ok(())
}

/// Completes the address in a redirection. If the address has no host, uses the host of the node
/// that sent the redirection.
fn full(sender: &str, node: &str) -> Arc<str> {
    match (node.strip_prefix(':'), config::split(sender)) {
        (Some(port), Some((host, _))) => format!("{host}:{port}").into(),
        _ => node.into(),
    }
}

/// Asks one node for the slots of all nodes.
async fn slots_of(server: Arc<Server>, node: Arc<str>) -> Result<Slots, StoreError> {
    let mut question = redis::cmd("CLUSTER");
    question.arg("SLOTS");
    let ask = || timeout(PATIENCE, server.ask::<Value>(&question));
    let mut answer = ask().await;
    if answer.is_err() {
        // A router may have forgotten the connection. The timeout of the first try has closed that
        // connection, so the second try opens a new one.
        answer = ask().await;
    }
    let answer = answer.map_err(StoreError::unreachable)??;
    let host = config::split(&node).map_or("", |(host, _)| host);
    let slots = Slots::parse(&answer, host);
    slots.ok_or_else(|| StoreError::refused(format!("not a list of cluster slots: {answer:?}")))
}

/// A call in progress. If the call is dropped before it is answered, the next call first asks for
/// the list of slots again.
struct Unfinished<'a> {
    of: &'a Cluster,
    has_ended: bool,
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            // Relaxed: see `Cluster::owner_of`.
            self.of.may_be_outdated.store(true, Ordering::Relaxed);
        }
    }
}

const CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

const SLOTS: u16 = 16384;

/// Returns the slot of a lock's keys.
///
/// A key's slot depends on the text between its first `{` and the next `}`. In a lock's keys, that
/// text is the lock's name. If the name contains a `}`, only the part before the first `}` counts.
pub(super) fn slot(name: &Name) -> u16 {
    let key = key(name);
    let tag = key.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    CRC.checksum(tag.map_or(&*key, |(tag, _)| tag).as_bytes()) % SLOTS
}

/// The master node of each range of slots. If ranges overlap after [`assign`](Self::assign), the
/// first range applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Slots(Vec<(RangeInclusive<u16>, Arc<str>)>);

impl Slots {
    /// Parses the answer to `CLUSTER SLOTS`. `asked` is the host of the node that answered. Where
    /// the answer omits a host, `asked` is used.
    fn parse(answer: &Value, asked: &str) -> Option<Self> {
        let parts: Vec<Vec<Value>> = from_redis_value_ref(answer).ok()?;
        let parts = parts.into_iter().map(|part| {
            let [first, last, master, ..] = <[Value; 3]>::try_from(part.get(..3)?.to_vec()).ok()?;
            let (first, last) = (from_redis_value(first).ok()?, from_redis_value(last).ok()?);
            let master: Vec<Value> = from_redis_value(master).ok()?;
            let host: Option<String> = from_redis_value_ref(master.first()?).ok()?;
            let port: u16 = from_redis_value_ref(master.get(1)?).ok()?;
            let host = host.filter(|host| !host.is_empty()).unwrap_or_else(|| asked.to_owned());
            Some((first..=last, format!("{host}:{port}").into()))
        });
        parts.collect::<Option<_>>().map(Self)
    }

    fn owner_of(&self, slot: u16) -> Option<&Arc<str>> {
        self.0.iter().find(|(part, _)| part.contains(&slot)).map(|(_, node)| node)
    }

    /// Assigns one slot to another node. This is for a move that the cluster's own list does not
    /// show yet.
    fn assign(&mut self, slot: u16, node: &Arc<str>) {
        self.0.insert(0, (slot..=slot, Arc::clone(node)));
    }

    /// Returns all nodes that have slots, some of them more than once.
    fn owners(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.iter().map(|(_, node)| node)
    }

    fn of<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a RangeInclusive<u16>> {
        self.0.iter().filter(move |(_, owner)| **owner == *node).map(|(part, _)| part)
    }
}
