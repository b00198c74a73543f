//! A lock that is granted by a majority of independent servers. A minority of the servers may fail.
//!
//! [`Redlock`] is a [`LeaseStore`] that combines several stores of one kind, such as Redis stores
//! or SQLite stores. A server is called a *node* here, all nodes together are the *quorum*, and a
//! lease that a node grants is a *vote*. A request that has the votes of a majority of all nodes
//! holds the lock. Any two majorities share a node, so there is only one holder.
//!
//! # What the servers have to do
//!
//! Each grant of a lock has a *fence*, a number that is greater than the fences of all earlier
//! grants. The nodes have to agree on the fence. So in addition to what every store does, a node
//! must not grant a fence below [`Request::floor`], and must be able to
//! [`raise`](LeaseStore::raise) a fence. Nodes that can lose data also need
//! [`recall`](LeaseStore::recall) and [`enroll`](LeaseStore::enroll), to become members of the
//! quorum again after a restart.
//!
//! All servers must be of one kind. They should fail independently of each other. They must have no
//! replicas: while a replica takes over, some clients may still reach the old server, and one node
//! would have two votes. If the quorum keeps a lock, do not also take that lock directly on one of
//! the servers.
//!
//! # Sources
//!
//! The algorithm comes from Redis's documentation ("Distributed locks with Redis"). Kleppmann's
//! answer ("How to do distributed locking", 2016) says what the algorithm lacks: a fence, and
//! independence of clocks. [`Redlock`] has a fence, but still depends on clocks.
//! The repository's crate `protocols` has a model of how the nodes agree on a fence, and explores
//! all states of that model (`tests/redlock_fence/`).

mod ballot;
mod list;
mod quorum;
mod slots;

use core::fmt;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lockset_api::{Error, ErrorKind, Name};
use tokio::time::sleep;

use crate::clock::{limited, now};
use crate::list::{Cursor, Page};
use crate::store::{
    Attempt, LeaseStore, Op, Party, Passed, Renewed, SlotState, Status, StoreError, Wake, Withdrawn,
};
use crate::{Mode, Request, RequestId, SlotNotes, Slots};
use ballot::{Ballot, Bid, Outlook};
use quorum::{Asked, Node, Quorum, Round, Verdict, rejoining};

/// A store that keeps locks in a quorum of servers.
///
/// # Invariants
///
/// 1. *A vote is for a bid*, which is one try to win a majority. Each bid has an id that no other
///    bid has ever had. So a late or repeated release cannot remove a vote for a later bid.
/// 2. *The time of a lease starts before the first message* of the bid that won it, even if the bid
///    needed a second round of messages. If the bid had to wait in the nodes' queues, the nodes
///    grant their votes later. The lease then lasts as long as the votes of a majority last. So
///    with five nodes, the time of such a lease starts at the third-latest vote.
/// 3. *A majority is more than half of all nodes*, not of those that answer. A majority is needed
///    to grant the lock, to renew it, or to report its loss. A node that fails says neither yes nor
///    no.
/// 4. *Every vote is returned.* When a bid fails, it is released at once on all nodes that may have
///    voted for it. A late vote is released on arrival. If a node does not answer, the release is
///    repeated until the vote must have expired.
/// 5. *Fences rise.* Each node has a counter for the fences of a lock, and replies with the
///    counter's next value. Let `t` be the greatest fence in the replies of a majority. The lock is
///    granted when each node of a majority has replied `t` or has raised its counter to `t`. A node
///    raises its counter only if the bid still has the node's vote *and* the counter is not greater
///    than `t`. So for each node of a majority, there was a moment at which the bid had the node's
///    vote and the node's counter was exactly `t`. Any other majority contains one of these nodes.
///    If that node votes for another bid later, the fence of that vote is greater than `t`. If that
///    node voted for another bid earlier, the fence of that vote was less than `t`.
/// 6. *No clock has to be right for invariant 5.* Each bid has a floor: the time on the client's
///    clock in microseconds, or the greatest fence that the client has received plus one, whichever
///    is greater. A node replies with the floor or with its last fence plus one, whichever is
///    greater. So the nodes usually send the same reply. Even if a clock is wrong, the nodes'
///    counters rise with each vote, which is all that invariant 5 needs. If a node has forgotten
///    an unused lock, the counter continues above the greatest fence of any lock on that node.
/// 7. *A node that has restarted does not vote* while a holder may still rely on a vote that the
///    node has forgotten. This applies even if the node has data, because it may have loaded an old
///    snapshot. When the node votes again, its fences continue above the greatest fence that any
///    node remembers. To find that fence, a majority of the nodes must answer. A node that has lost
///    all data does not count towards this majority.
///
/// # How long it takes
///
/// All nodes are asked at once. The attempt ends as soon as a majority has voted for the bid, or
/// cannot do so any more. So a slow or missing minority usually costs nothing. If the votes are
/// split, the attempt waits for the slow nodes, but only for a small multiple of the time that the
/// majority took to answer. If no majority answers, the attempt ends after a fifth of the TTL, or
/// after 2 s if that is shorter. If the fences of the votes differ, for example after a failure, a
/// second round of messages raises the lower fences.
///
/// # Waiting
///
/// If the nodes have queues, a waiter joins all these queues. When the waiter's turn comes on a
/// node, that node sends its vote to the waiter. The waiter holds the lock as soon as the votes of
/// a majority have arrived. After a release, the hand-over takes one message from each node.
///
/// If many requests come at once, the votes may be split, so that no waiter has a majority. Then
/// the waiter with the fewest votes is the first to return its votes. It leaves all queues, and
/// comes back after a random pause. So the order of arrival is kept only roughly.
///
/// If a majority is missing but any node answers, the refusal is temporary, so a waiter continues
/// to wait. The error says whether nodes have failed, or are rejoining after a restart.
///
/// If the nodes have no queues, a waiter asks again after random pauses.
///
/// # Listing
///
/// A [listing](crate::Locks::list) collects the names from a majority of the nodes, and inspects
/// each lock on all nodes. To show each lock once, it keeps up to 60 bytes for each name. It leaves
/// out a node that has failed once, and fails if no majority is left.
///
/// # Ways to fail
///
/// - *A pause of the holder*, or a node's clock that runs fast by more than 1 % or is set forward:
///   there may be two holders, as with every lease. Their fences differ, so a resource that checks
///   fences can refuse the earlier holder.
/// - *A majority is down*: nothing is granted or renewed. Holders are told of the loss before their
///   locks can be granted to others.
/// - *A minority restarts*: these nodes do not vote during a waiting time. That time is the longest
///   TTL that the quorum has granted, measured by their own clocks. It begins with the restart, or
///   with the next request if a node has no data. Then they vote again, without any action by an
///   operator. Meanwhile, they renew the votes that they remember. Votes that they have forgotten
///   stay lost. So if the nodes of a majority forget their votes during a lease, one after the
///   other, the lease ends, and its holder is told.
/// - *A majority restarts* within that waiting time, or a minority restarts while another node is
///   down: nothing is granted until enough nodes vote again. The nodes that answer may not know the
///   latest fence. Then fences are sure to rise only if the clients' clocks are right. The
///   restarted nodes wait for the longest TTL that they know of, including the TTL of the next
///   request. If they have forgotten a lease with a still longer TTL, there may be two holders.
/// - *Only nodes without any data answer* after such a restart: they form a new quorum. There may
///   be two holders, and fences rise only if the clients' clocks are right. The same may happen if
///   a node loses its data again, and then receives a delayed message that was sent when a new
///   quorum was formed. That message makes the node vote at once. To prevent both failures, let the
///   nodes save their data. Redis's default snapshots are enough, once each node has saved its
///   first snapshot.
/// - *A job's slot* is recorded only while a majority of the nodes vote. It stays recorded as long
///   as one node that remembers it answers within 4 s. If all those nodes are down or have
///   forgotten the slot, the job may run again.
/// - *Shared locks and permits* are refused. The errors give the reasons.
///
/// # Examples
///
/// ```
/// # #[cfg(feature = "sqlite")] {
/// use std::sync::Arc;
/// use lockset::remote::LeaseStore;
/// use lockset::remote::redlock::Redlock;
/// use lockset::remote::sqlite::Sqlite;
/// use lockset::Locks;
///
/// # let dir = tempfile::tempdir().unwrap();
/// // Each file is on its own disk. The nodes could also be Redis servers on machines of their own.
/// let disks = ["a", "b", "c"].map(|disk| dir.path().join(disk));
/// let mut stores: Vec<Arc<dyn LeaseStore>> = Vec::new();
/// for path in disks {
///     stores.push(Arc::new(Sqlite::open(path)?));
/// }
/// let quorum = Redlock::new(stores)?;
/// let lease = Locks::new(quorum).mutex("billing")?.lock()?;
/// # drop(lease);
/// # }
/// # Ok::<(), lockset::Error>(())
/// ```
pub struct Redlock {
    label: String,
    quorum: Arc<Quorum>,
}

impl Redlock {
    /// Creates a quorum of these servers, which must be of one kind. Of this crate's stores, only
    /// Redis and SQLite can [agree on a fence](self#what-the-servers-have-to-do). All users of the
    /// quorum's locks must list the same servers. Nothing is sent yet.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] in these cases:
    /// - fewer than three servers, because such a quorum survives no failure;
    /// - an even number of servers, because a quorum with one server fewer survives the same number
    ///   of failures;
    /// - two servers with the same label, or two databases of one Redis, because one server would
    ///   have two votes;
    /// - servers whose labels differ in the parameters `keys` or `prefix`, because a name would
    ///   mean different locks on them.
    pub fn new(stores: Vec<Arc<dyn LeaseStore>>) -> Result<Self, Error> {
        let refuse = |why: String| Err(Error::new(ErrorKind::Config, why));
        let count = stores.len();
        if count < 3 {
            return refuse(format!("a quorum of {count} survives no failure: use at least three"));
        }
        if count.is_multiple_of(2) {
            let fewer = count - 1;
            return refuse(format!(
                "a quorum of {count} servers survives no more failures than one of {fewer}"
            ));
        }
        let labels: Vec<_> = stores.iter().map(|store| store.label()).collect();
        let servers: Vec<_> = labels.iter().map(|label| without_database(label)).collect();
        if let Some(twice) = (1..count).find(|&at| servers[..at].contains(&servers[at])) {
            return refuse(format!("{} is in the quorum twice", servers[twice]));
        }
        if let Some(other) = labels.iter().find(|label| keys_of(label) != keys_of(labels[0])) {
            return refuse(format!(
                "all servers of a quorum need the same `keys` and `prefix`, but {} and {other} \
                 differ",
                labels[0]
            ));
        }
        let label = format!("redlock:{}", labels.join(","));
        let nodes = stores.into_iter().map(|store| Arc::new(Node::new(store))).collect();
        Ok(Self { label, quorum: Arc::new(Quorum::new(nodes, Arc::new(System))) })
    }

    /// Replaces the sources of random numbers and of the time of day, for a simulation. All other
    /// times come from the runtime's clock: see [`Locks::on`](crate::Locks::on).
    #[must_use]
    pub fn within(self, surroundings: impl Surroundings) -> Self {
        let quorum = Quorum::new(self.quorum.nodes.clone(), Arc::new(surroundings));
        Self { quorum: Arc::new(quorum), ..self }
    }

    /// Renews a lease by an exchange with each node.
    async fn renew_by(
        &self,
        request: &Request,
        exchange: impl Asked<Renewed> + Copy,
    ) -> Result<Renewed, StoreError> {
        let request = Arc::new(request.clone());
        let round = self.quorum.nodes.iter().map(|node| node.ask(&request, exchange));
        let round = Round(round.enumerate().collect());
        let renewed = self.quorum.decide(round, |answer| *answer == Renewed::Yes);
        Ok(match renewed.await? {
            Verdict::Yes => Renewed::Yes,
            Verdict::No => Renewed::Gone,
        })
    }

    async fn attempt_once(
        &self,
        wanted: &Request,
        time_left: Duration,
    ) -> Result<(Outlook, Ballot), StoreError> {
        let quorum = &self.quorum;
        let mut ballot = Ballot::start(quorum, wanted, time_left).map_err(StoreError::refused)?;
        quorum.remember(wanted.id, &ballot.bid);
        let outlook = ballot.poll_all().await;
        Ok((outlook, ballot))
    }

    /// Makes one attempt. If it fails because nodes are not members of the quorum, enrolls these
    /// nodes and makes a second attempt.
    async fn attempt(&self, wanted: &Request, time_left: Duration) -> Result<Attempt, StoreError> {
        let quorum = &self.quorum;
        // If an earlier attempt was dropped before its end, return its votes.
        if let Some(bid) = quorum.forget(wanted.id) {
            quorum.release(&bid, |_| true).finish_in_background();
        }
        let (mut outlook, mut ballot) = self.attempt_once(wanted, time_left).await?;
        let mut admitted = None;
        if matches!(outlook, Outlook::Lost) && ballot.lacks_members() {
            ballot.release();
            admitted = quorum.admit(wanted.ttl).await;
            (outlook, ballot) = self.attempt_once(wanted, time_left).await?;
        }
        match outlook {
            Outlook::Won(grant) => {
                drop(quorum.forget(wanted.id));
                let id = ballot.bid.request.id;
                ballot.close();
                Ok(Attempt::GrantedAs(grant.fence, id))
            }
            Outlook::Queued | Outlook::Open => {
                let held = ballot.held();
                quorum.suspend(wanted.id, ballot);
                Ok(Attempt::Queued { held })
            }
            Outlook::Lost => {
                drop(quorum.forget(wanted.id));
                let defeat = match admitted {
                    // The nodes will vote later. A waiter without a deadline outlasts any TTL.
                    Some(held) if ballot.lacks_members() && time_left == Duration::MAX => {
                        Ok(Attempt::Busy { held })
                    }
                    Some(_) if ballot.lacks_members() => Err(rejoining(admitted)),
                    _ => ballot.defeat(),
                };
                ballot.release();
                defeat
            }
        }
    }

    /// Pauses for a random time, which grows with each round, so that requests that have failed
    /// together do not collide again.
    async fn back_off(&self, request: &Request, round: u32, held: Duration) {
        let first = self.quorum.round_trip().max(Duration::from_millis(1));
        let longest = (first * 2_u32.pow(round.clamp(1, 7))).min(LONGEST_PAUSE);
        let fraction = self.quorum.draw().unwrap_or(request.id).fraction();
        let pause = longest.mul_f64(0.25 + 0.75 * fraction);
        // After `held`, the votes of other requests will have expired. But if the votes are split,
        // these requests return them much earlier. So `held` is only an upper limit for the pause.
        sleep(pause.min(held.max(first))).await;
    }
}

const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// How long to wait for each node's answer to a question that changes nothing.
const READ_TIME_LIMIT: Duration = Duration::from_secs(1);

impl LeaseStore for Redlock {
    fn label(&self) -> &str {
        &self.label
    }

    fn redact(&self, text: &mut String) {
        self.quorum.nodes.iter().for_each(|node| node.store.redact(text));
    }

    fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        let refuse = |why| Err(Error::new(ErrorKind::Unsupported, why));
        match mode {
            Mode::Exclusive => {
                let mut nodes = self.quorum.nodes.iter();
                nodes.try_for_each(|node| node.store.check(names, mode))
            }
            Mode::Shared => refuse(
                "a quorum has no shared locks: two readers at the same time could get the same \
                 fence",
            ),
            Mode::Permits { .. } => refuse(
                "a quorum has no permits: with two permits and three servers, three holders \
                 could each get the votes of two servers",
            ),
        }
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        Box::pin(self.attempt(request, time_left))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(async move {
            let Some(mut ballot) = self.quorum.resume(request.id) else {
                self.back_off(request, round, held).await;
                return Ok(Wake::Retry);
            };
            let grant = ballot.wait_in_queues().await;
            drop(self.quorum.forget(request.id));
            if let Some(grant) = grant {
                ballot.close();
                return Ok(Wake::Granted(grant));
            }
            ballot.release();
            self.back_off(request, 1, held).await;
            Ok(Wake::Retry)
        })
    }

    fn let_pass<'a>(&'a self, request: &'a Request) -> Op<'a, Passed> {
        Box::pin(async move {
            let Some(bid) = self.quorum.bid_of(request.id) else { return Ok(Passed::None) };
            let nodes = self.quorum.nodes.iter();
            let round = nodes.map(|node| node.ask(&bid.request, |store, bid| store.let_pass(bid)));
            let round = Round(round.enumerate().collect());
            // The request waits on, even if the nodes do not agree or fail.
            Ok(match self.quorum.decide(round, |answer| *answer == Passed::Some).await {
                Ok(Verdict::Yes) => Passed::Some,
                Ok(Verdict::No) | Err(_) => Passed::None,
            })
        })
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(self.renew_by(request, |store, request| store.renew(request)))
    }

    fn detach(&self, request: &Request) {
        self.quorum.nodes.iter().for_each(|node| node.store.detach(request));
    }

    fn wind_down(&self) {
        self.quorum.nodes.iter().for_each(|node| node.store.wind_down());
    }

    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(self.renew_by(request, |store, request| store.resume(request)))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(async move {
            let bid = self.quorum.forget(request.id).unwrap_or_else(|| {
                // No attempt is in progress. This bid only names the request to release.
                Arc::new(Bid::new(request.clone(), self.quorum.nodes.len()))
            });
            let round = self.quorum.release(&bid, |_| true);
            let freed = self.quorum.decide(round, |answer| *answer == Withdrawn::Freed);
            Ok(match freed.await? {
                Verdict::Yes => Withdrawn::Freed,
                Verdict::No => Withdrawn::NotHeld,
            })
        })
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        let Some(quorum) = self.quorum.reopen()? else { return Ok(None) };
        Ok(Some(Arc::new(Self { label: self.label.clone(), quorum: Arc::new(quorum) })))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(slots::record(&self.quorum, name, slot))
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        Box::pin(slots::read(&self.quorum, name))
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        Box::pin(slots::note(&self.quorum, name, notes))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(async move {
            let nodes = &self.quorum.nodes;
            let mut asking = Round::new();
            for (number, node) in nodes.iter().enumerate() {
                let store = Arc::clone(&node.store);
                let name = name.clone();
                let until = now() + READ_TIME_LIMIT;
                let inspect = async move { limited(until, store.inspect(&name)).await };
                asking.push(number, Box::pin(inspect));
            }
            let mut answers = Vec::new();
            let mut errors = Vec::new();
            while let Some((_, answer)) = asking.next().await {
                match answer {
                    Ok(status) => answers.push(status),
                    Err(error) => errors.push(error),
                }
            }
            if answers.len() < self.quorum.majority() {
                return Err(self.quorum.fault(errors));
            }
            Ok(merge(answers, nodes.len()))
        })
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        Box::pin(list::page(&self.quorum, prefix, cursor))
    }
}

impl fmt::Debug for Redlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redlock").field("label", &self.label).finish_non_exhaustive()
    }
}

/// The sources of random numbers and of the time of day for a quorum.
///
/// A [simulation](Redlock::within) derives the random numbers and the time of day from a seed, so
/// that the simulation can be repeated.
pub trait Surroundings: Send + Sync + 'static {
    /// Returns 128 random bits that cannot be guessed and have never been returned before, in any
    /// process. They are used for the ids of bids, and for the pauses between bids.
    ///
    /// # Errors
    ///
    /// If no random numbers are available.
    fn random(&self) -> Result<u128, Error>;

    /// Returns the time since the start of 1970 in UTC. The result may be wrong: see the sixth
    /// invariant of [`Redlock`].
    fn time_of_day(&self) -> Duration;
}

/// The system's own sources.
struct System;

impl Surroundings for System {
    fn random(&self) -> Result<u128, Error> {
        RequestId::random().map(RequestId::bits)
    }

    fn time_of_day(&self) -> Duration {
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
    }
}

/// Returns the end of a label that says which keys its store uses, or an empty text.
fn keys_of(label: &str) -> &str {
    let start = label.find("?keys=").or_else(|| label.find("?prefix="));
    let keys = start.map_or("", |start| &label[start..]);
    // These parameters come last, and say where the server is.
    let end = ["&db=", "&hostaddr=", "&socket="].iter().find_map(|key| keys.find(key));
    &keys[..end.unwrap_or(keys.len())]
}

/// Removes the number of the database from the label of a Redis. Returns other labels as they are.
fn without_database(label: &str) -> String {
    let (address, _) = label.split_once('?').unwrap_or((label, ""));
    let parts = match label.split_once("://").unwrap_or_default().0 {
        "redis" | "rediss" => 3,
        "redis+sentinel" | "rediss+sentinel" => 4,
        "redis+unix" => usize::MAX,
        _ => return label.to_owned(),
    };
    address.split('/').take(parts).collect::<Vec<_>>().join("/") + keys_of(label)
}

/// Combines the answers of nodes into the status of a lock. `all` is the number of nodes, including
/// those that have not answered.
fn merge(answers: Vec<Status>, all: usize) -> Status {
    let silent = all - answers.len();
    let mut status = Status::default();
    let mut votes: HashMap<RequestId, (usize, Party)> = HashMap::new();
    for answer in answers {
        status.fence = status.fence.max(answer.fence);
        let holders = answer.holders.into_iter().map(|party| (1, party));
        let waiters = answer.waiters.into_iter().map(|party| (0, party));
        for (vote, party) in holders.chain(waiters) {
            let entry = votes.entry(party.id).or_insert_with(|| (0, party.clone()));
            entry.0 += vote;
            entry.1.remaining = entry.1.remaining.max(party.remaining);
        }
    }
    for (count, party) in votes.into_values() {
        // Nodes that have not answered may have voted for this request.
        let holds = count > 0 && count + silent > all / 2;
        let list = if holds { &mut status.holders } else { &mut status.waiters };
        list.push(party);
    }
    // Sorted by waiting time, because the queues of the nodes may differ.
    status.waiters.sort_by(|a, b| b.since.cmp(&a.since).then(a.id.cmp(&b.id)));
    status
}
