//! Locks in a Redis cluster. A cluster divides its keys into slots, and each slot belongs to one
//! node. A lock is kept on the node that has the slot of the lock's keys.
//!
//! This module has one connection for each node, and does not use the `redis` crate's cluster
//! client. That client subscribes on any node, and may move a subscription to another node. But a
//! waiter has to subscribe on the node that keeps the requested lock. The scripts that run there
//! publish a grant on the waiter's channel, and see only the listeners on their own node. If a
//! channel has no listener there, the scripts assume that the waiter's connection is lost, and skip
//! the waiter.
//!
//! A master that was paused may have been replaced. When it comes back, it runs the scripts that it
//! has received before it learns of its successor. So the first answer of a node after a quiet time
//! counts only if another node still lists it as a master.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use redis::{Cmd, FromRedisValue, Value};
use tokio::sync::{Mutex as AsyncMutex, mpsc};
use tokio::time::{sleep, timeout};

use super::FOLLOW;
use crate::clock::now;
use crate::mutex::Mutex;
use crate::servers::net::Tries;
use crate::servers::redis::config;
use crate::servers::redis::config::parameters::Options;
use crate::servers::redis::connection::{Address, Answer, Lister, SendMode, Server};
use crate::servers::redis::error::{Redirection, redirection};
use crate::servers::redis::ops::wait::Waiting;
use crate::servers::redis::protocol::call::Call;
use crate::servers::redis::protocol::hash_slots::Slots;
use crate::store::{StoreError, Wake};

/// How often in a row a call follows a redirection. More than one is needed only while slots move
/// between nodes.
const MOST_REDIRECTIONS: usize = 16;

/// How long to wait for keys that are being migrated. A lock has only a few keys, so the missing
/// keys usually arrive soon.
const MIGRATION_PAUSE: Duration = Duration::from_millis(20);

/// How long a call waits for the end of a migration. This is less than the engine's time limit, so
/// that the error names the cause.
const LONGEST_MIGRATION: Duration = Duration::from_secs(4);

/// The time limit for a node to list the slots on an open connection. A node gets two tries. All
/// nodes are asked at the same time, so the limit matters only if no node answers.
const TIME_LIMIT: Duration = Duration::from_millis(500);

/// A node that was silent for less than this cannot have been replaced: after its failure is agreed
/// on, a replica waits at least this long before it asks for votes.
const QUIET: Duration = Duration::from_millis(500);

/// How long one node may take to give a second opinion, before all nodes are asked.
const HEDGE: Duration = Duration::from_millis(100);

/// The cluster counts as alive for this long after a node has listed the slots.
const ALIVE: Duration = Duration::from_secs(2);

pub(crate) struct Cluster {
    /// The nodes that were given by URL. There is at least one. The settings of the first node also
    /// apply to all nodes that are not listed.
    seeds: Vec<Address>,
    options: Options,
    waiting: Arc<Waiting>,
    known: Mutex<Known>,
    /// Held while the nodes are asked for their slots, so that concurrent calls ask only once.
    asking: AsyncMutex<()>,
    /// The same for a [second opinion](Self::second_opinion).
    consulting: AsyncMutex<()>,
    /// Whether a node has failed to answer, and may have been replaced.
    may_be_outdated: AtomicBool,
}

impl Cluster {
    pub(crate) fn new(seeds: Vec<Address>, options: &Options, waiting: &Arc<Waiting>) -> Self {
        Self {
            seeds,
            options: options.clone(),
            waiting: Arc::clone(waiting),
            known: Mutex::default(),
            asking: AsyncMutex::default(),
            consulting: AsyncMutex::default(),
            may_be_outdated: AtomicBool::new(false),
        }
    }

    /// Runs a script on the node that has this slot, and follows redirections.
    pub(crate) async fn run<'s, T: FromRedisValue>(
        &self,
        slot: u16,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let mut node = self.owner_of(slot).await?;
        let mut mode = SendMode::Plain;
        let mut tries = Tries::default();
        let mut redirections = 0;
        let mut migrating_since = None;
        while redirections < MOST_REDIRECTIONS
            && migrating_since.is_none_or(|since| now() < since + LONGEST_MIGRATION)
        {
            let error = match self.run_on(slot, &node, mode, call).await {
                Ok(answer) => {
                    let repeated = answer.repeated || tries.may_have_run();
                    return Ok(Answer { repeated, ..answer });
                }
                Err(error) => error,
            };
            let Some(next) = self.next(slot, &node, &error).await else {
                return Err(tries.error(error));
            };
            if redirection(&error) == Some(Redirection::TryAgain) {
                migrating_since.get_or_insert_with(now);
                redirections = 0;
            } else {
                redirections += 1;
            }
            tries.failed(error);
            (node, mode) = next;
        }
        let why = format!("slot {slot} is being migrated");
        Err(tries.error(StoreError::not_now(why)))
    }

    /// Waits for the `news` of a waiter in this slot. Rejects a grant by a deposed master.
    pub(crate) async fn wait(
        &self,
        slot: u16,
        news: impl Future<Output = Result<Wake, StoreError>>,
    ) -> Result<Wake, StoreError> {
        let Some(node) = self.known_owner_of(slot) else { return Ok(Wake::Retry) };
        let wake = tokio::select! {
            biased;
            wake = news => wake?,
            () = self.moved_away(slot, &node, FOLLOW) => return Ok(Wake::Retry),
        };
        if matches!(wake, Wake::Granted(_)) && self.confirm(&node, now()).await.is_err() {
            return Ok(Wake::Retry);
        }
        Ok(wake)
    }

    /// Learns the slots from another node than the one that has this slot.
    pub(crate) async fn check(&self, slot: u16) {
        if let Some(node) = self.known_owner_of(slot)
            && let Ok(Some(opinion)) = self.second_opinion(&node, now(), FOLLOW).await
        {
            self.learn(opinion.slots.clone());
        }
    }

    /// Whether a node has answered lately, so that a master that has failed may be replaced.
    pub(crate) fn is_alive(&self) -> bool {
        self.known.lock().opinion.as_ref().is_some_and(|opinion| opinion.asked + ALIVE > now())
    }

    /// Asks the cluster which node has each slot.
    pub(crate) async fn current_slots(&self) -> Result<Arc<Slots>, StoreError> {
        self.refresh_slots().await?;
        Ok(self.slots().unwrap_or_default())
    }

    /// Runs a command without keys that changes nothing, on the node that has this slot.
    pub(crate) async fn ask_owner<T: FromRedisValue>(
        &self,
        slot: u16,
        command: &Cmd,
    ) -> Result<T, StoreError> {
        self.server(&self.owner_of(slot).await?).ask(command).await
    }

    async fn run_on<'s, T: FromRedisValue>(
        &self,
        slot: u16,
        node: &Arc<str>,
        mode: SendMode,
        call: &(impl Fn(&Arc<str>) -> Call<'s> + Send + Sync),
    ) -> Result<Answer<T>, StoreError> {
        let server = self.server(node);
        let run = async {
            let mut unfinished = Unfinished { of: self, has_ended: false };
            let answer = server.run(mode, call).await;
            unfinished.has_ended = true;
            (answer, now())
        };
        if mode == SendMode::Asking {
            // The node may have no slots yet. The slot's owner has just named it.
            return run.await.0;
        }
        // The other node answers while the script runs, so the call takes one round trip.
        let both = async { tokio::join!(self.confirm(node, now()), run).1 };
        let (answer, at) = tokio::select! {
            biased;
            answered = both => answered,
            () = self.moved_away(slot, node, QUIET) => {
                return Err(StoreError::interrupted("the node has been replaced"));
            }
        };
        let answer = answer?;
        self.confirm(node, at).await?;
        self.known.lock().heard.insert(Arc::clone(node), at);
        Ok(answer)
    }

    /// Checks that `node`, which has answered at `at`, had not been replaced by then.
    async fn confirm(&self, node: &Arc<str>, at: Instant) -> Result<(), StoreError> {
        if self.known.lock().heard.get(node).is_some_and(|heard| *heard + QUIET > at) {
            return Ok(());
        }
        let unconfirmed = |error: StoreError| {
            let why = "no other node confirms that it is still a master";
            StoreError::interrupted(format!("{why} ({})", error.text())).caused_by([&error])
        };
        // An earlier list may lack a node that has just become a master, so only a new list counts
        // against it.
        for age in [QUIET, Duration::ZERO] {
            match self.second_opinion(node, at, age).await.map_err(unconfirmed)? {
                Some(opinion) if opinion.slots.of(node).next().is_none() => {
                    if age.is_zero() {
                        self.learn(opinion.slots.clone());
                    }
                }
                _ => return Ok(()),
            }
        }
        // If the other node is the one that is behind, it catches up before the next try.
        sleep(MIGRATION_PAUSE).await;
        Err(StoreError::interrupted("the node has been replaced"))
    }

    /// Returns the slots as another master than `node` has listed them, at most `age` before `at`.
    /// Returns `None` if there is no other master, and so no vote on a successor.
    async fn second_opinion(
        &self,
        node: &Arc<str>,
        at: Instant,
        age: Duration,
    ) -> Result<Option<Arc<Opinion>>, StoreError> {
        let recent = || self.known.lock().opinion_on(node).filter(|it| it.asked + age >= at);
        if let Some(opinion) = recent() {
            return Ok(Some(opinion));
        }
        let _alone = self.consulting.lock().await;
        if let Some(opinion) = recent() {
            return Ok(Some(opinion));
        }
        let slots = self.slots().unwrap_or_default();
        let mut others: Vec<_> = slots.owners().filter(|it| *it != node).cloned().collect();
        others.sort();
        others.dedup();
        let latest = self.known.lock().opinion_on(node).map(|it| Arc::clone(&it.of));
        let Some(first) = latest.or_else(|| others.first().cloned()) else { return Ok(None) };
        match timeout(HEDGE, self.ask(vec![first])).await {
            Ok(Ok(opinion)) => Ok(Some(opinion)),
            _ if others.is_empty() => Ok(None),
            _ => self.ask(others).await.map(Some),
        }
    }

    /// Resolves when the slot belongs to another node than `node`. Asks after each `pause`.
    async fn moved_away(&self, slot: u16, node: &Arc<str>, pause: Duration) {
        loop {
            sleep(pause).await;
            if let Ok(Some(opinion)) = self.second_opinion(node, now(), pause).await
                && opinion.slots.owner_of(slot).is_some_and(|owner| owner != node)
            {
                return self.learn(opinion.slots.clone());
            }
        }
    }

    /// Returns where and how to repeat a call after this error of `node`, or `None` to give up.
    async fn next(
        &self,
        slot: u16,
        node: &Arc<str>,
        error: &StoreError,
    ) -> Option<(Arc<str>, SendMode)> {
        match redirection(error) {
            Some(Redirection::Moved(to)) => {
                let to = full(node, &to);
                self.moved(slot, node, &to).await;
                Some((to, SendMode::Plain))
            }
            Some(Redirection::Ask(to)) => Some((full(node, &to), SendMode::Asking)),
            Some(Redirection::TryAgain) => {
                sleep(MIGRATION_PAUSE).await;
                Some((self.known_owner_of(slot)?, SendMode::Plain))
            }
            None => {
                // Another node may have taken over the slot.
                let successor = || self.known_owner_of(slot).filter(|owner| owner != node);
                if successor().is_none() {
                    self.refresh_slots().await.ok()?;
                }
                Some((successor()?, SendMode::Plain))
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

    pub(crate) fn known_owner_of(&self, slot: u16) -> Option<Arc<str>> {
        self.slots()?.owner_of(slot).cloned()
    }

    fn slots(&self) -> Option<Arc<Slots>> {
        self.known.lock().slots.clone()
    }

    fn server(&self, node: &Arc<str>) -> Arc<Server> {
        let mut known = self.known.lock();
        let server = known.servers.entry(Arc::clone(node)).or_insert_with(|| {
            let server = match (self.seed(node), config::split(node)) {
                (None, Some((host, port))) => {
                    self.seeds[0].listed(host, port, Lister::Cluster, &self.seeds)
                }
                (seed, _) => seed.unwrap_or(&self.seeds[0]).clone().among_others(),
            };
            Arc::new(Server::new(server, &self.options, &self.waiting))
        });
        Arc::clone(server)
    }

    fn seed(&self, node: &str) -> Option<&Address> {
        self.seeds.iter().find(|seed| seed.settings.addr().to_string() == node)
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
        let opinion = self.ask(self.nodes(before.as_deref())).await?;
        self.learn(opinion.slots.clone());
        Ok(())
    }

    /// Asks these nodes for the list of slots at the same time, and returns the first answer.
    async fn ask(&self, nodes: Vec<Arc<str>>) -> Result<Arc<Opinion>, StoreError> {
        let asked = now();
        let (answer, mut answers) = mpsc::unbounded_channel();
        for node in nodes {
            let slots = slots_of(self.server(&node), Arc::clone(&node));
            let answer = answer.clone();
            // The slower questions run to their end, or their connections would count as silent.
            tokio::spawn(async move { drop(answer.send((node, slots.await))) });
        }
        drop(answer);
        let mut errors = Vec::new();
        while let Some((of, answer)) = answers.recv().await {
            match answer {
                Ok(slots) => {
                    let opinion = Arc::new(Opinion { of, asked, slots });
                    self.known.lock().note(&opinion);
                    return Ok(opinion);
                }
                Err(error) => errors.push(error.for_another().at(of)),
            }
        }
        Err(StoreError::of_many(&errors, 1))
    }

    /// Returns the addresses of all known nodes.
    fn nodes(&self, slots: Option<&Slots>) -> Vec<Arc<str>> {
        let seeds = self.seeds.iter().map(|seed| seed.settings.addr().to_string().into());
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
        known.heard.retain(|node, _| slots.of(node).next().is_some());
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
    /// When each node last gave an answer that counted.
    heard: HashMap<Arc<str>, Instant>,
    /// The latest list of slots.
    opinion: Option<Arc<Opinion>>,
    /// The latest list of another node than that of `opinion`.
    other_opinion: Option<Arc<Opinion>>,
}

impl Known {
    fn note(&mut self, opinion: &Arc<Opinion>) {
        if let Some(before) = self.opinion.replace(Arc::clone(opinion))
            && before.of != opinion.of
        {
            self.other_opinion = Some(before);
        }
    }

    /// Returns the latest list of a master other than `node`. A seed does not count unless it is
    /// listed as a master, because it may be `node` under another name.
    fn opinion_on(&self, node: &str) -> Option<Arc<Opinion>> {
        let mut opinions = self.opinion.iter().chain(&self.other_opinion);
        opinions.find(|it| *it.of != *node && it.slots.of(&it.of).next().is_some()).cloned()
    }
}

/// The slots as one node has listed them.
struct Opinion {
    of: Arc<str>,
    /// A point in time before the node answered.
    asked: Instant,
    slots: Slots,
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
    let ask = || timeout(TIME_LIMIT, server.ask::<Value>(&question));
    server.reach().await?;
    let mut answer = ask().await;
    if answer.is_err() {
        // A router may have forgotten the connection. The timeout of the first try has closed that
        // connection, so the second try opens a new one.
        server.reach().await?;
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
