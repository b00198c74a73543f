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
//! [`raise`](LeaseStore::raise) a fence. A node that loses its data also has to abstain for a while,
//! and then learn the latest fences from the others. Only this crate's Redis store does that, so
//! any other node must keep its data across a restart.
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
//! all states of that model (`tests/redlock_fence/`). A second model has tries and renewals while a
//! node is down (`tests/redlock_progress/`).

mod acquire;
mod ballot;
mod batch;
mod bid;
mod health;
mod held;
mod list;
mod node;
mod quorum;
mod slots;
mod status;

use core::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lockset_api::{Error, ErrorKind, Name};

use crate::request::{Mode, Request, RequestId};
use crate::store::{
    Attempt, Cursor, LeaseStore, Op, Page, Passed, Renewed, SlotState, Status, StoreError, Wake,
    Withdrawn,
};
use crate::{SlotNotes, Slots};
use node::{Node, Round};
use quorum::{Quorum, Verdict};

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
/// 8. *A renewal asks for the votes that the lease lacks*, under the id of the lease. Such a vote
///    has no part in any fence, and completes a majority only while the previous majority still
///    lasts.
/// 9. *A try reports the lock as taken only if one rival has a majority*, or if waiters are queued.
///    If the votes are split, the try bids again after a random pause, up to ten times. It then
///    fails, unless a rival would have a majority with the nodes that do not answer.
///
/// # How long it takes
///
/// All nodes are asked at once. The attempt ends as soon as a majority has voted for the bid, or
/// cannot do so any more. So a slow or missing minority usually costs nothing. If the votes are
/// split, the attempt waits for the slow nodes, but only for a small multiple of the time that the
/// majority took to answer. If no majority answers, the attempt ends after a fifth of the TTL, or
/// after 2 s if that is shorter. The first attempt also has to connect, and gets up to half the TTL
/// within those 2 s. If the fences of the votes differ, for example after a failure, a
/// second round of messages raises the lower fences.
///
/// After three failed calls in a row, a node gets only ten new calls a second, until it answers
/// one. The other calls to that node wait for the next of these, so a node that is back counts for
/// them. That applies only while a majority answers, and not to listings and checks of the status.
/// The features `tracing` and `metrics` report a node that stops voting.
///
/// A node that hangs can delay a listing, the record of a slot, and a store's first request. It
/// delays the end of a process by half a second. To connect and answer takes up to eight round
/// trips, so keep the default TTL of 10 s for a round trip of 200 ms. A quorum of SQLite files needs
/// all its files when it is opened.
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
///   operator. Meanwhile, they renew the votes that they remember. Holders win the other votes back
///   after the waiting time.
/// - *A majority restarts* within that waiting time, or a minority restarts while another node is
///   down: each lock is held back for its own TTL, or for as long as its holder reports. If a holder
///   cannot reach the restarted nodes, and has a longer TTL than the next request, there may be two
///   holders. The nodes that answer may not know the latest fence. Then fences are sure to rise
///   only if the clients' clocks are right.
/// - *Only nodes without any data answer* after such a restart: they form a new quorum. They hold
///   back the locks whose holders report within two seconds. If a holder cannot reach them, there
///   may be two holders. Fences rise only if the clients' clocks are right.
/// - *A job's slot* is recorded only while a majority of the nodes vote. It stays recorded as long
///   as one node that remembers it answers within 4 s. If all those nodes are down or have
///   forgotten the slot, the slot is unknown, and recording it fails. Hold the job's lock while you
///   record its slot, as `OncePerSlot` does. Otherwise simultaneous calls may split the nodes, so
///   that none gets it.
/// - *A node restarts empty*, and the lease had a bare majority: the status shows no holder, and
///   tries fail, until the holder's next renewal.
/// - *A revocation* can miss a lease whose holder is just winning back votes, or reaches other
///   nodes than the caller does. The status then still shows the holder: revoke it again.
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
/// match Locks::new(quorum).mutex("billing")?.lock() {
///     Ok(lease) => println!("a majority has voted, with fencing token {}", lease.fence()),
///     Err(error) => eprintln!("no majority has answered in time: {error}"),
/// }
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
        let nodes = Node::all(&label, stores);
        Ok(Self { label, quorum: Arc::new(Quorum::new(nodes, Arc::new(System))) })
    }

    /// Replaces the sources of random numbers and of the time of day, for a simulation. All other
    /// times come from the runtime's clock: see [`Locks::on`](crate::Locks::on).
    #[doc(hidden)]
    #[must_use]
    pub fn within(self, surroundings: impl Surroundings) -> Self {
        let quorum = Quorum::new(self.quorum.nodes.clone(), Arc::new(surroundings));
        Self { quorum: Arc::new(quorum), ..self }
    }
}

/// How long to wait for each node's answer to a question that changes nothing. The node may first
/// have to connect and to load a script, which takes up to eight round trips in all.
const READ_TIME_LIMIT: Duration = Duration::from_secs(2);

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
        Box::pin(acquire::attempt(&self.quorum, request, time_left))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        Box::pin(async move { Ok(acquire::wait(&self.quorum, request, round, held).await) })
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
        Box::pin(held::renew(&self.quorum, request))
    }

    fn renew_many<'a>(
        &'a self,
        requests: &'a [&'a Request],
    ) -> Op<'a, Vec<Result<Renewed, StoreError>>> {
        Box::pin(async move { Ok(batch::renew(&self.quorum, requests).await) })
    }

    fn renewals_per_call(&self) -> usize {
        self.quorum.nodes.iter().map(|node| node.store.renewals_per_call()).min().unwrap_or(1)
    }

    fn detach(&self, request: &Request) {
        self.quorum.remove_lease(request.id);
        self.quorum.nodes.iter().for_each(|node| node.store.detach(request));
    }

    fn wind_down(&self) {
        self.quorum.nodes.iter().for_each(|node| node.store.wind_down());
    }

    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(held::resume(&self.quorum, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(held::release(&self.quorum, request))
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        let Some(quorum) = self.quorum.reopen(&self.label)? else { return Ok(None) };
        Ok(Some(Arc::new(Self { label: self.label.clone(), quorum: Arc::new(quorum) })))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        self.record_slot_since(name, slot, None)
    }

    fn record_slot_since<'a>(
        &'a self,
        name: &'a Name,
        slot: u64,
        start: Option<SystemTime>,
    ) -> Op<'a, SlotState> {
        Box::pin(slots::record(&self.quorum, name, slot, start))
    }

    fn check_slot<'a>(
        &'a self,
        name: &'a Name,
        slot: u64,
        start: Option<SystemTime>,
    ) -> Op<'a, SlotState> {
        Box::pin(slots::check(&self.quorum, name, slot, start))
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        Box::pin(slots::read(&self.quorum, name))
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        Box::pin(slots::note(&self.quorum, name, notes))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(status::inspect(&self.quorum, name, READ_TIME_LIMIT))
    }

    fn check_servers<'a>(&'a self, name: &'a Name) -> Op<'a, Vec<Result<(), Error>>> {
        Box::pin(async move { Ok(status::check_nodes(&self.quorum, name).await) })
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
#[doc(hidden)]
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
