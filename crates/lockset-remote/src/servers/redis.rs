//! Leases kept by Redis, 6.2 or later: a single server, a server that sentinels monitor, or a
//! cluster.
//!
//! Each lock has three keys in one cluster slot:
//!
//! | key | type | content |
//! |---|---|---|
//! | `lockset:{NAME}` | hash | the latest `fence`, and an entry for each holder, under its request id |
//! | `lockset:{NAME}:queue` | sorted set | each waiting request's id, in queue order |
//! | `lockset:{NAME}:waiters` | hash | each waiter's request as JSON, under its request id |
//!
//! A holder's entry contains the lease's expiry, the holder's share of the lock ([`Mode`]), the
//! time of the grant, the fence, and a description of the holder. With eight holders or more, the
//! hash also has their sum, so that a turn costs the same however many readers there are.
//!
//! The server keeps only the locks that are in use, and 1,000 recent free ones, which take about
//! 0.3 MB. The sorted set `lockset:recent` lists these with their fences, and does not expire. In a
//! cluster, each of the 16,384 slots has a set `lockset:{NUMBER}:recent` and one free lock, which
//! take at most about 6 MB in all. A lock's keys expire ten minutes after its last lease could have
//! ended, or after the last attempt of a waiter. That also removes what dead processes leave.
//!
//! Four more kinds of key are rare, and expire within ten minutes:
//!
//! | key | purpose |
//! |---|---|
//! | `lockset:{NAME}:void:ID` | refuses a late copy of an attempt that was repeated or given up |
//! | `lockset:{NAME}:alive:CHANNEL` | keeps the places of a connection's waiters |
//! | `lockset:{NAME}:lapse:CLIENT` | records that a lease expired after a hand-over to a client |
//! | `lockset:{NAME}:slots:SLOT` | lets a repeated call recognise its own record of a slot |
//!
//! The [slots](crate::Locks::record_slot) of a scheduled job (its time slots, not cluster slots)
//! are in the sorted set `lockset:{NAME}:slots`, and the [notes](crate::Locks::note_slots) on them
//! are in `lockset:{NAME}:slots:notes`. These two do not expire.
//!
//! All times are the server's, in milliseconds. An expired holder no longer has the lock, even if
//! its entry still exists.
//!
//! # Fences
//!
//! A fence (fencing token) is a number with which a resource can refuse a late write of an earlier
//! holder. It is the lock's last fence plus one, or the server's time in microseconds if that is
//! greater. So it rises with every grant. If the server has forgotten the lock, the greatest fence
//! in `lockset:recent` counts as the lock's last fence. After a restart that lost all data, the
//! fence still rises, unless the server's clock was set back by more than the downtime. Lockset
//! 0.1.1 does not read `lockset:recent`, and relies on that clock for every forgotten lock.
//!
//! # Waiting
//!
//! Each connection subscribes to a channel of its own, whose name is `lockset:push:` followed by a
//! random number. A request that has to wait joins the queue, and leaves the name of that channel
//! there. The script of a release grants the lock to the first waiter, and publishes the grant on
//! that waiter's channel alone. So a hand-over takes one message, and no waiter has to poll for it.
//! The script first checks that the channel has a listener, and skips a waiter whose connection is
//! gone.
//!
//! If a holder dies, no release hands the lock over. So a waiter repeats its attempt when the
//! holder's lease could have expired, and after 10 s at the latest. If a store has several waiters
//! for one lock, only the earliest does that, for all of them. That is one command for each store
//! and lock every 10 s, or about every TTL if that is shorter.
//!
//! These attempts also keep the waiters' places in the queue. A waiter loses its place if no such
//! attempt comes for 30 s, or if its turn comes while it is disconnected.
//!
//! A frozen process stays connected, so it is granted the lock. If that lease expires, and no such
//! attempt has come since the hand-over, the server skips the connection's other waiters for the
//! lock. So the process costs one TTL, however many waiters it has. A living store makes an attempt
//! within half a TTL of a hand-over, except for waiters with several names. A skipped waiter is
//! told so, and joins the end of the queue. Waiters of Lockset 0.1.2 and earlier each get a turn.
//!
//! A client counts its lease from the moment at which it sent the request, or from the hand-over.
//! It never counts from the moment at which it learnt of the grant, because the server started to
//! count earlier than that. If the news of a grant is lost or late, the client repeats its request.
//! The server then answers that the lock is granted, and renews the lease.
//!
//! The repository's crate `protocols` has a model of these rules. The model has three clients: one
//! may die, one may give up, and one may lose its connection. The model's tests explore every order
//! of these events, messages and clock ticks, and show that:
//!
//! - no client relies on its lease for longer than the server keeps it,
//! - no client waits forever,
//! - a release hands the lock to a waiter at once, but never to a connection that is known to be
//!   closed,
//! - no waiter that listens is skipped.
//!
//! Further tests remove one rule at a time. Each time, one of these guarantees fails. In the model,
//! each waiter has a connection of its own, and asks for one name.
//!
//! A store that uses your connection manager has no channel, and the model does not include it. Its
//! waiters join the same queue, but poll. A release grants the lock to such a waiter only until the
//! waiter would have lost its place. The waiter's next attempt renews that lease for the whole TTL.
//!
//! # Plain keys
//!
//! With [`keys=plain`](Redis::with_plain_keys), a lock is the key that `SET NAME ID NX PX TTL`
//! sets. So Lockset excludes redis-py's lock, the Redlock clients and hand-written locks, and they
//! exclude Lockset. Only the request whose id is in the key renews or deletes it. Any other key of
//! that name counts as a holder, whatever its type, and even if it never expires.
//!
//! | key | type | content |
//! |---|---|---|
//! | `NAME` | string | the holder's request id |
//! | `lockset:plain:{TAG}:NAME:holder` | string | the fence, the holder and the note; it ends with the lease |
//! | `lockset:plain:fence` | string | the greatest fence of any plain key; it does not expire |
//!
//! TAG puts the second key into the cluster slot of the first. In a cluster, each slot has its own
//! `lockset:plain:{NUMBER}:fence`. Notes on late attempts and the slots of jobs are as above.
//!
//! Leases keep their renewal, loss notice, fence, ticket and note. The differences are:
//!
//! - **There is no queue.** Waiters poll, after 5 ms at first and after 100 ms at most. They are
//!   not served in order, and `inspect` does not show them. A release does not wake them, so they
//!   have no advantage over the waiters of other programs. It does publish the message for which
//!   Redisson's waiters listen, if the user may use the channel `redisson_lock__channel:{NAME}`.
//! - **There are no readers, no permits, and no locks on several names.**
//! - **Only Lockset's grants have a fence.** A free lock shows none.
//! - `inspect` shows a foreign key as a holder named `another program`, without the key's value. If
//!   the key never expires, its remaining time is [`Duration::MAX`]. `revoke` refuses that holder.
//! - A name cannot begin with `lockset:`, or contain the beginning of one of Lockset's keys. In a
//!   cluster, a name with `}` needs a hash tag, as in `{orders}/1`.
//!
//! # A prefix
//!
//! [`prefix=shop:`](Redis::with_prefix) puts that text in front of every key and channel on this
//! page: `shop:lockset:{NAME}`, or `shop:NAME` with plain keys. So a user with `~shop:* &shop:*`
//! needs no other keys or channels. A prefix with a hash tag, such as `{shop}:`, puts all locks
//! into one slot of a cluster.
//!
//! Lockset 0.1.0 and 0.1.1 ignore `prefix` and `keys` in a URL. So they do not exclude a store that
//! has either, even with the same URL.
//!
//! # Listing
//!
//! [`Locks::list`](crate::Locks::list) uses `SCAN`, on each master of a cluster in turn. A page is
//! one round trip, and looks at about 500 keys. So the time follows the number of all keys in the
//! database. A listing fails if the server is replaced meanwhile, or if slots have moved by its
//! end. It may lack the locks of a slot whose migration is still running then.
//!
//! With plain keys, a listing has only the locks that Lockset holds. Nothing tells another
//! program's lock from its data, so a foreign key shows only if you `inspect` it by name.
//!
//! # Connections
//!
//! A store has one connection to each server. After 32 attempts and releases that are less than half
//! a second apart, a store for a single server or for sentinels opens a second connection. The store
//! closes it after such a pause. If the server refuses the connection, the store works without it.
//! There is no second connection with TLS, on Windows, or for a user who may not call `INFO`.
//!
//! The second connection saves time in two ways:
//!
//! - **The calling thread or task sends the script and reads the answer itself**, which saves two
//!   thread switches. A task needs nothing of its runtime. If the server has lately answered within
//!   about 150 µs, the caller polls for that long, which takes processor time. A task first lets
//!   the other tasks run, and does so again for as long as they make calls. After the polling, a
//!   thread blocks on the socket, and a task is woken by the driver's thread.
//! - **Up to 32 attempts and releases share one script call**, if they come together and are for
//!   exclusive locks with one name. They keep their order, and each gets its own answer or error.
//!   There are no such batches with plain keys, on a server that divides its keys into slots, or for
//!   a user who may use only some of the keys of locks.
//!
//! A store starts no thread, and the number of its connections does not depend on names, waiters or
//! TTLs:
//!
//! | servers | connections |
//! |---|---|
//! | one server | 2 |
//! | sentinels | 2 to the master, and 1 to each listed address and to each sentinel that is found |
//! | a cluster | 1 to each master and to each listed node |
//! | a connection manager | none |
//!
//! One more connection is open for a moment while the store replaces a silent connection, and one
//! while it checks where an address leads.
//!
//! # Failovers
//!
//! A replica never grants or renews a lock, even if it is writable. Leases and waiters follow a new
//! master. A store with waiters checks once a second whether their server is still the master.
//!
//! **Sentinels.** A deposed master runs on as a master for about ten seconds. So its answers count
//! only if the sentinels still name it, and none of them is promoting a replica. The store asks all
//! sentinels while the script runs, at most 40 times a second, and also those that the URL does not
//! list. So a call takes as long as the slowest sentinel needs; a sentinel that hangs is left out. If
//! a round trip to the master takes more than 50 ms, the sentinels are asked once more after it.
//!
//! During a promotion, which takes a little over a second, calls wait. A lease with a TTL of 3 s or
//! more outlasts that. If fewer than half of the sentinels vouch for the master, its answers count
//! only if all replicas have acknowledged them (`WAIT`). Otherwise the locks are unavailable,
//! because the store may be cut off together with a deposed master.
//!
//! **A cluster.** `CLUSTER FAILOVER` and the migration of a slot lose nothing. A master that has hung
//! may have been replaced. So if a node has not answered for half a second, its next answer counts
//! only if another master still lists it. The store asks that master while the script runs.
//!
//! **One address**, such as that of a managed service, may come to lead to another server. The store
//! connects again if its server becomes a replica or stops answering. It also watches how many
//! replicas the master has, at most 20 times a second, or once a minute if there are none. While one
//! is missing, the store checks whether the address leads elsewhere. But it cannot know of a
//! promotion before the address moves. So make the old master stop accepting writes first, as the
//! command `FAILOVER` does.
//!
//! # In a quorum
//!
//! In a quorum (`redlock`), several independent servers grant a lock by majority. Each of these
//! servers has one more key, `lockset:member`, which does not expire. The key shows that the server
//! is a member. It holds the greatest fence and the longest TTL that the server has granted. It
//! also names the server process, by the `run_id` in `INFO server`. After a restart, the server has
//! a new `run_id`. It then grants no locks at first, because its snapshot or log may lack the
//! latest grants. To become a member again, it needs the greatest fence and the longest TTL from
//! the other members. In a quorum, fences do not depend on the server's clock. A cluster cannot be
//! a member, because `lockset:member` and the keys of the locks are in different slots.
//!
//! # What a server may forget
//!
//! A master answers before its replicas have the write. So a replica that lags, or is cut off from
//! its master, lacks the latest grants and renewals when it is promoted. `CLUSTER FAILOVER` with
//! `FORCE` or `TAKEOVER` does not wait for them either. So use Redis without a quorum only if the
//! resource checks the fence, or if it is acceptable that work is occasionally done twice.
//!
//! Set `maxmemory-policy` to `noeviction`. Under any other policy, a server whose memory is full
//! may evict a held lock, because all keys of locks have an expiry. So Lockset refuses a server
//! that has a memory limit and another policy, unless you [allow](Redis::allow_eviction) that.
//! Lockset checks these settings whenever it connects, and does not notice later changes.
//!
//! By default, a server that cannot save its data refuses all writes. Waiters then wait until the
//! server recovers. Leases cannot be renewed meanwhile, so they expire.
//!
//! If the server has forgotten a lease, the holder finds out at the next renewal, which is due
//! after a third of the TTL. Until then, the lock may have two holders. Redis cannot tell the
//! holder sooner at a reasonable cost: keyspace notifications are off by default, and with client
//! tracking, each hand-over would send a message to every client that uses the lock.
//!
//! Redis measures leases by the time of day. If the server's clock is set forward by a TTL, every
//! lease ends before its holder can know. The same happens after a fail-over if the new master's
//! clock is a TTL ahead.
//!
//! # Permissions
//!
//! A user of an access control list needs the keys `~lockset:*`, the channels `&lockset:push:*`,
//! and the commands `+evalsha +script|load +subscribe`. In a cluster, the user also needs
//! `+cluster|slots`. The scripts need
//! `+time +hgetall +hget +hset +hdel +pexpire +exists +zrange +zrevrange +zrank +zadd
//! +zrem +pubsub|numsub +publish`.
//!
//! In special cases the user needs more: `+sentinel|get-master-addr-by-name` on sentinels;
//! `+hmget +hsetnx` on members of a quorum; `+select` for databases other than 0; `+asking` while
//! slots of a cluster are migrated; `+scan` to list the locks. Plain keys need `+get +set +del
//! +pttl`, and the key of each lock. With a prefix, the patterns begin with that prefix.
//!
//! If the server lacks the command `SCRIPT`, the store uses `EVAL`, and needs `+eval`.
//!
//! On sentinels, also allow `+sentinel|master +sentinel|sentinels +sentinel|myid`. Without them,
//! Lockset learns of a failover up to a second after the promotion, and a lock that is granted in
//! that second may have two holders. `+subscribe &+switch-master` there saves a call to the old
//! master. With `+wait` on the master, locks stay available while most sentinels are not.
//!
//! Three more commands only save resources. Without `+pttl`, the key of a lock whose holder has died
//! may stay for two days. Without `+hlen`, each call reads all holders of a lock. Without
//! `+hrandfield`, a batch saves the server little.
//!
//! Give the user `+info`, too. Without that command, Lockset does not notice that a server may
//! evict locks, or that a member of a quorum has restarted with an old snapshot. Either event may
//! lead to two holders.

mod acquire;
mod batch;
mod cluster;
mod config;
mod connection;
mod direct;
mod endpoint;
mod error;
mod group_poller;
mod handoff;
mod hash_slots;
mod keys;
mod list;
#[cfg(feature = "redis-connection-manager")]
mod manager;
mod master;
mod member;
mod parameters;
mod pipe;
mod polling;
mod recent;
mod renew;
mod resp;
mod role;
mod script;
mod sentinel;
mod slots;
mod status;
mod step;
mod unacked;
mod wait;

use core::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

#[cfg(any(doc, feature = "redis-connection-manager"))]
use lockset_api::ErrorKind;
use lockset_api::{Error, Fence, Name};

use crate::list::{Cursor, Page};
use crate::mutex::Mutex;
#[cfg(feature = "redis-tls")]
use crate::servers::credentials::Identity;
use crate::store::{
    Attempt, Direct, Enrolled, LeaseStore, Memory, Op, Passed, Raised, Relay, Renewed, SlotState,
    SlotVote, Status, StoreError, Wake, Withdrawn,
};
use crate::{Mode, Request, SlotNotes, Slots};
use acquire::{Scripts, SendMode};
use config::{Config, Servers};
use connection::Connections;
use keys::Keys;
use member::Moment;
use recent::Recent;
use unacked::Unacked;
use wait::Waiting;

/// A store that keeps leases in Redis: on one server, on the current master behind sentinels, or in
/// a cluster.
pub struct Redis {
    /// The servers' URL without secrets, with the parameters that decide which keys are meant.
    label: String,
    config: Config,
    connections: Connections,
    /// The requests, from all connections, that wait for the server to publish their grant.
    waiting: Arc<Waiting>,
    scripts: Scripts,
    unacked: Unacked,
    recent: Recent,
    /// When the server last told its memory of a quorum, until an enrolment uses that.
    recalled: Mutex<Option<Moment>>,
}

impl Redis {
    /// Creates a store for the server or servers at `url`. Nothing is sent yet.
    ///
    /// | URL | server |
    /// |---|---|
    /// | `redis://USER:PASSWORD@HOST:PORT/DB` | one server; only the host is required |
    /// | `redis+cluster://USER:PASSWORD@HOST:PORT,HOST:PORT` | the [`cluster`](Self::cluster) |
    /// | `redis+sentinel://USER:PASSWORD@HOST,HOST/MASTER/DB` | the [master](Self::sentinel) |
    /// | `redis+unix:///SOCKET?db=DB&user=USER&password=PASSWORD` | one server, by its socket |
    ///
    /// `valkey` means the same as `redis`. If the sentinels need a password, add
    /// `?sentinel_password=PASSWORD`, and perhaps `&sentinel_username=USER`.
    ///
    /// With `rediss` in place of `redis`, the connection uses TLS (feature `redis-tls`). It trusts
    /// the system's root certificates, unless `with_root_certificates` sets others.
    ///
    /// | parameter | meaning |
    /// |---|---|
    /// | `keys=plain` | [the keys of other programs' locks](Self::with_plain_keys) |
    /// | `prefix=PREFIX` | [a prefix](Self::with_prefix) for all keys and channels |
    /// | `eviction=allow` | [accepts servers](Self::allow_eviction) that may evict held locks |
    /// | `password_file=FILE`, `sentinel_password_file=FILE` | [a password in a file](Self::with_password_file) |
    /// | `sslrootcert=FILE`, or `ssl_ca_certs`, `cacert` | the only authorities to trust |
    /// | `sslcert=FILE`, or `ssl_certfile`, `cert` | the client's certificate |
    /// | `sslkey=FILE`, or `ssl_keyfile`, `key` | its key, unless the certificate's file has it |
    ///
    /// Files are read once, by this function. Parameters with which other clients tune their
    /// timeouts, pools, retries and the like are ignored. Any other parameter is refused, because
    /// it may change which lock is meant.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] for an invalid URL or a file that cannot be used,
    /// [`ErrorKind::Unsupported`] for TLS without the feature.
    pub fn new(url: &str) -> Result<Self, Error> {
        Config::parse(url).map(Self::of)
    }

    /// Creates a store for the cluster to which the nodes at `urls` belong. One node that answers
    /// is enough. The first URL's user, password and TLS setting also apply to nodes that are not
    /// listed. Keys, a prefix and certificates in any URL apply to all nodes. Nothing is sent yet.
    ///
    /// All names of one lock must be in the same slot. Names share a slot if they are equal up to
    /// their first `}`, such as `{orders}/1` and `{orders}/2`.
    ///
    /// While a slot is being migrated, its locks may be [unavailable](ErrorKind::Unavailable) for
    /// some moments. A release on the new node skips waiters that are still connected to the old
    /// node. These waiters attempt again on the new node within about a second.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if `urls` is empty, and the errors of [`new`](Self::new).
    pub fn cluster(urls: &[impl AsRef<str>]) -> Result<Self, Error> {
        Config::cluster(urls).map(Self::of)
    }

    /// Creates a store for the master that the sentinels at `urls` know as `master`. If the
    /// sentinels disagree, the latest failover decides, and then the majority: see
    /// [Failovers](self#failovers). Nothing is sent yet.
    ///
    /// If the master needs a user, a password, a database or TLS, `master` is a URL with the
    /// master's name in place of the host: `redis://USER:PASSWORD@NAME/DB`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if `urls` is empty, and the errors of [`new`](Self::new).
    pub fn sentinel(urls: &[impl AsRef<str>], master: &str) -> Result<Self, Error> {
        Config::sentinel(urls, master).map(Self::of)
    }

    /// Creates a store for the server of your `client`, with the client's TLS settings, login and
    /// database. Nothing is sent yet.
    ///
    /// The store is the same as one from a [URL](Self::new). It opens a connection of its own,
    /// which always uses RESP3 and sends without delay. The client is not changed.
    ///
    /// ```no_run
    /// use lockset::remote::redis::Redis;
    /// use lockset::{Lock, Locks};
    ///
    /// let client = redis::Client::open("redis://app:password@127.0.0.1/3")?;
    /// let locks = Locks::new(Redis::from_client(&client));
    /// let lease = locks.mutex("billing/nightly")?.lock()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn from_client(client: &redis::Client) -> Self {
        Self::of(Config::of_client(client))
    }

    /// Creates a store that sends its commands through your `manager`, and opens no connection of
    /// its own. Nothing is sent yet.
    ///
    /// The store has the same keys, queues and fences as one from a [URL](Self::new), so both
    /// exclude each other, and their waiters are served in one order. It never blocks the
    /// connection, and subscribes to nothing.
    ///
    /// ```no_run
    /// use lockset::remote::redis::Redis;
    /// use lockset::{AsyncLock, Locks};
    ///
    /// # async fn run(client: redis::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let manager = client.get_connection_manager().await?;
    /// let locks = Locks::new(Redis::from_connection_manager(manager.clone()));
    /// let nightly = locks.mutex("billing/nightly")?;
    /// let lease = nightly.lock_async().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Limits
    ///
    /// A manager reveals neither its settings nor the messages that it receives. So prefer
    /// [`from_client`](Self::from_client), which has none of these limits:
    ///
    /// - **Waiters poll**, up to ten times a second, so a hand-over takes up to 100 ms longer. The
    ///   server cannot see that such a waiter has died. It keeps the waiter's place, or the lock
    ///   itself, until 10 s after the last poll. The next waiter may take another 10 s to notice.
    /// - **The manager's runtime has to keep running**, or leases are not renewed and are lost. Do
    ///   not call a blocking method of a lock on that runtime.
    /// - **The manager's timeouts and reconnections apply.** If an answer takes longer than its
    ///   response timeout, 500 ms by default, the exchange fails. A connection that has become
    ///   silent stays in use until the manager replaces it. A blocking command of yours, such as
    ///   `BLPOP`, delays renewals.
    /// - The server's [eviction policy](self#what-a-server-may-forget) is checked before the first
    ///   command and after a connection error, but not after every reconnection.
    /// - If the server has become a replica, the store closes the manager's connection, so that the
    ///   manager finds the new master. A command of yours may fail at that moment. The store does not
    ///   notice a deposed master that runs on as a master.
    /// - A forked child cannot use the store.
    /// - Messages and metrics do not name the server's address. A quorum accepts only one such
    ///   store, because it cannot tell their servers apart.
    #[cfg(feature = "redis-connection-manager")]
    #[must_use]
    pub fn from_connection_manager(manager: redis::aio::ConnectionManager) -> Self {
        Self::of(Config::of_manager(manager))
    }

    /// Sets the root certificates (PEM, one or more) for TLS, in place of the system's. In a store
    /// from a client, they replace all certificates of that client. In a URL, `?sslrootcert=FILE`
    /// does the same.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if a URL does not use TLS, if the store uses a connection manager, or
    /// if `roots` contains no valid certificates.
    #[cfg(feature = "redis-tls")]
    pub fn with_root_certificates(self, roots: &[u8]) -> Result<Self, Error> {
        self.config.with_certificates(|all| all.roots = Some(roots.to_owned())).map(Self::of)
    }

    /// Sets the certificate and its key (both PEM) that the store shows to servers and sentinels.
    /// In a URL, `?sslcert=FILE&sslkey=FILE` does the same. A store from a client loses that
    /// client's root certificates, so [set them again](Self::with_root_certificates).
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if a URL does not use TLS, if the store uses a connection manager, or
    /// if `key` is not the unencrypted key of `certificate`.
    #[cfg(feature = "redis-tls")]
    pub fn with_client_certificate(self, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let identity = Identity { certificate: certificate.to_owned(), key: key.to_owned() };
        self.config.with_certificates(|all| all.identity = Some(identity)).map(Self::of)
    }

    /// Logs in with the password in this file, in place of any other. The file is read once, now.
    /// Line ends after the password do not count. In a URL, `?password_file=FILE` does the same.
    /// The password is not for sentinels, which have `?sentinel_password_file=FILE`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if the file cannot be read, if it has no line or several, or if the
    /// store uses a connection manager.
    pub fn with_password_file(self, path: impl AsRef<Path>) -> Result<Self, Error> {
        self.config.with_password_file(path.as_ref()).map(Self::of)
    }

    /// Makes each lock the string key of its name, as in `SET NAME ID NX PX TTL`, so that it
    /// excludes the locks of other programs: see [Plain keys](self#plain-keys). In a URL,
    /// `?keys=plain` does the same. Stores with and without plain keys do not exclude each other.
    ///
    /// ```no_run
    /// use lockset::remote::redis::Redis;
    /// use lockset::Locks;
    ///
    /// let locks = Locks::new(Redis::new("redis://127.0.0.1")?.with_plain_keys());
    /// // In Python, `redis.Redis().lock("lock:report")` now waits.
    /// let lease = locks.mutex("lock:report")?.lock()?;
    /// # Ok::<(), lockset::Error>(())
    /// ```
    #[must_use]
    pub fn with_plain_keys(mut self) -> Self {
        self.config.options.keys.are_plain = true;
        Self::of(self.config)
    }

    /// Puts `prefix` in front of every key and channel, in place of any other prefix: see
    /// [A prefix](self#a-prefix). In a URL, `?prefix=PREFIX` does the same. Stores with different
    /// prefixes do not exclude each other.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Config`] if `prefix` is empty, has more than 128 bytes, or has a control
    /// character, or if it has a brace but no whole hash tag such as `{shop}`.
    pub fn with_prefix(mut self, prefix: &str) -> Result<Self, Error> {
        self.config.options.keys.set_prefix(prefix)?;
        Ok(Self::of(self.config))
    }

    /// Accepts servers that may evict held locks. After an eviction, a lock may have two holders.
    /// By default, such a server is refused: see [What a server may
    /// forget](self#what-a-server-may-forget). In a URL, `?eviction=allow` does the same.
    #[must_use]
    pub fn allow_eviction(mut self) -> Self {
        self.config.options.allows_eviction = true;
        Self::of(self.config)
    }

    fn of(config: Config) -> Self {
        let waiting = Arc::default();
        let keys = &config.options.keys;
        Self {
            label: config.label(),
            connections: Connections::new(&config, &waiting),
            waiting,
            scripts: Scripts::new(keys),
            unacked: Unacked::default(),
            recent: Recent::new(keys),
            recalled: Mutex::default(),
            config,
        }
    }

    const fn keys(&self) -> &Keys {
        &self.config.options.keys
    }
}

impl fmt::Debug for Redis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit the servers, because their settings contain the password.
        f.debug_struct("Redis").field("label", &self.label).finish_non_exhaustive()
    }
}

impl LeaseStore for Redis {
    fn label(&self) -> &str {
        &self.label
    }

    fn key_prefix(&self) -> &str {
        self.keys().prefix()
    }

    fn redact(&self, text: &mut String) {
        self.config.secrets().redact(text);
    }

    fn may_fail_over(&self) -> bool {
        self.connections.may_fail_over()
    }

    fn check(&self, names: &[Name], mode: Mode) -> Result<(), Error> {
        self.keys().check(names, mode)?;
        match self.config.servers {
            Servers::One(_) => Ok(()),
            #[cfg(feature = "redis-connection-manager")]
            Servers::Managed(_) => Ok(()),
            Servers::Cluster(_) => self.keys().check_in_cluster(names),
        }
    }

    fn attempt<'a>(&'a self, request: &'a Request, time_left: Duration) -> Op<'a, Attempt> {
        Box::pin(acquire::attempt(self, request, time_left, SendMode::Plain))
    }

    fn wait<'a>(&'a self, request: &'a Request, round: u32, held: Duration) -> Op<'a, Wake> {
        let news = wait::wait(&self.waiting, request, round, held);
        Box::pin(self.connections.wait(|| self.keys().slot(&request.names[0]), news))
    }

    fn let_pass<'a>(&'a self, request: &'a Request) -> Op<'a, Passed> {
        Box::pin(acquire::let_pass(self, request))
    }

    fn renew<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(acquire::renew(self, request))
    }

    fn renew_many<'a>(
        &'a self,
        requests: &'a [&'a Request],
    ) -> Op<'a, Vec<Result<Renewed, StoreError>>> {
        Box::pin(renew::many(self, requests))
    }

    fn renewals_per_call(&self) -> usize {
        renew::per_call(self)
    }

    fn resume<'a>(&'a self, request: &'a Request) -> Op<'a, Renewed> {
        Box::pin(acquire::resume(self, request))
    }

    fn release<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(acquire::release(self, request, SendMode::Plain))
    }

    fn direct(&self) -> Option<&dyn Direct> {
        matches!(self.config.servers, Servers::One(_)).then_some(self)
    }

    fn relay(&self) -> Option<&dyn Relay> {
        (!self.keys().are_plain).then_some(self)
    }

    fn reopen(&self) -> Result<Option<Arc<dyn LeaseStore>>, Error> {
        #[cfg(feature = "redis-connection-manager")]
        if matches!(self.config.servers, Servers::Managed(_)) {
            let why = "the connection manager belongs to the parent of this forked child; create a \
                       manager and a store here";
            return Err(Error::new(ErrorKind::Unsupported, why));
        }
        Ok(Some(Arc::new(Self::of(self.config.clone()))))
    }

    fn record_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotState> {
        Box::pin(slots::record(self, name, slot))
    }

    fn slots<'a>(&'a self, name: &'a Name) -> Op<'a, Slots> {
        Box::pin(slots::read(self, name))
    }

    fn note_slots<'a>(&'a self, name: &'a Name, notes: &'a SlotNotes) -> Op<'a, ()> {
        Box::pin(slots::note(self, name, notes))
    }

    fn vote_on_slot<'a>(&'a self, name: &'a Name, slot: u64) -> Op<'a, SlotVote> {
        Box::pin(slots::vote(self, name, slot))
    }

    fn inspect<'a>(&'a self, name: &'a Name) -> Op<'a, Status> {
        Box::pin(status::inspect(self, name))
    }

    fn list<'a>(&'a self, prefix: &'a str, cursor: Option<&'a Cursor>) -> Op<'a, Page> {
        Box::pin(list::page(self, prefix, cursor))
    }

    fn raise<'a>(&'a self, request: &'a Request, fence: Fence) -> Op<'a, Raised> {
        Box::pin(member::raise(self, request, fence))
    }

    fn recall(&self) -> Op<'_, Option<Memory>> {
        Box::pin(member::recall(self))
    }

    fn enroll(&self, abstinence: Duration, memory: Memory) -> Op<'_, Enrolled> {
        Box::pin(member::enroll(self, abstinence, memory))
    }
}

impl Direct for Redis {
    fn attempt_blocking<'a>(
        &'a self,
        request: &'a Request,
        time_left: Duration,
    ) -> Op<'a, Attempt> {
        let has_time = time_left.is_zero() || time_left >= direct::NEAREST_DEADLINE;
        let mode = if has_time { SendMode::Direct } else { SendMode::Plain };
        Box::pin(acquire::attempt(self, request, time_left, mode))
    }

    fn release_blocking<'a>(&'a self, request: &'a Request) -> Op<'a, Withdrawn> {
        Box::pin(acquire::release(self, request, SendMode::Direct))
    }

    fn is_open_to_tasks(&self) -> bool {
        self.connections.has_pipe()
    }
}
