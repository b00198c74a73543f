//! Looks up the locks of one server by name, and reports who holds them.

use core::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use lockset_api::{Error, ErrorKind, Fence, Name};
use tokio::runtime::Handle;

use crate::clock::{limited, now};
use crate::engine::Engine;
use crate::engine::driver::{Answer, Driver, answer};
use crate::engine::renewal::{Held, LeaseConfig};
use crate::in_memory::InMemory;
use crate::lease::{RemoteLease, Ticket};
use crate::list::Listing;
use crate::lock::{Claim, RemoteLock, RemoteRwLock, RemoteSemaphore};
use crate::request::{Mode, Request, RequestId};
use crate::store::{LeaseStore, Renewed, SlotState, Status, Withdrawn};
use crate::{SlotNotes, Slots};

/// The locks of one server, by name. Their guards are leases.
///
/// `lockset::open_server` creates it from a URL, such as `redis://locks.example` or
/// `sqlite:locks.db`. It is cheap to clone; all clones share the store and its connection.
///
/// ```
/// let locks = lockset::Locks::in_memory();
/// // This only names the lock. The next line takes it.
/// let nightly = locks.mutex("billing/nightly")?;
/// let lease = nightly.lock()?;
/// println!("send fence {} along with every write", lease.fence());
/// lease.release()?;
/// # Ok::<(), lockset::Error>(())
/// ```
///
/// A forked child can use the locks too: it gets a thread and connections of its own. There are
/// three exceptions, in which its requests return an error:
///
/// - Its parent had the SQLite database open during the fork.
/// - Its parent had used ZooKeeper before the fork.
/// - The locks use a [runtime of the caller](Self::on). The child has to create its own runtime.
///
/// Do not fork while another thread makes the process's first connection. The client libraries
/// initialize themselves then, and the child would wait for that thread.
///
/// # Bursts
///
/// Any number of tasks can ask at once. For each server, a `Locks` has only so many new requests
/// under way, and the others wait in the process:
///
/// | server | new requests under way |
/// |---|---|
/// | Redis | 256 |
/// | each master of a Redis cluster | 64 |
/// | PostgreSQL with `leases=rows` | one or two fewer than `connection_limit`; by default, 7 |
/// | all others; a quorum as a whole | 128 |
///
/// The same number applies to releases, and to the further attempts of waiters. Renewals never wait
/// for these limits, and releases go before new requests. A lease is renewed until its release is
/// sent. A renewal may wait for the calls under way, so the server has to answer those in a small
/// part of the TTL. Requests that are made before a cluster has first listed its slots share one
/// limit.
///
/// A call that is held back, even a try, waits for as long as the server answers other calls. It
/// fails with `Unavailable` at its deadline, or if the server answers nothing for 5 s or one TTL,
/// whichever is shorter.
///
/// While hundreds of renewals are waiting, and arrive with less than half of the TTL left, a try
/// fails with `Unavailable`, and waiters wait. That begins only when renewals are due. So a burst
/// can take more leases with a short TTL than the process can renew, and many of them then expire.
///
/// # The order of calls
///
/// If you drop a lease or give up a wait, your next request for that lock is sent after the release
/// is answered. That also holds for another `Locks` of the process with the same URL, except under
/// `Locks::on`. If the server is silent for the time above, a try fails, and a waiter goes ahead.
///
/// On Redis, a waiter is usually sent right behind the release, so both share a round trip. It still
/// comes after all others in the lock's queue. One waiter in 13 awaits the release, so that tries
/// of other processes can find the lock free.
///
/// The waiters of one `Locks` join a lock's queue in the order of their calls, one round trip
/// apart. A waiter of another process can join between them. Readers, and requests for permits that
/// fit together, are sent together and may swap places. So may tries that are under way at once.
///
/// A server may hand a lock to a waiter whose process is frozen, or has died unnoticed. That costs
/// the next waiter about as much time as a dead holder. The other waiters of that `Locks` for the
/// same lock then lose their places. If the process continues, they queue again.
///
/// # One lock, many threads
///
/// On Redis and SQLite, a busy exclusive lock with one name passes from one waiter of a `Locks` to
/// the next without a round trip, as long as no other process waits. Each holder has a fence of its
/// own. You can notice it in these ways:
///
/// - A waiter has its place only when it reaches the server. While the lock changes hands at least
///   every 2 ms, that may take until the waiters ahead of it in its process have had their turns.
///   Meanwhile, `inspect` does not list it, and a later waiter of another process can get ahead of
///   it.
/// - `inspect` shows the id of the first of these holders, and a fence that is reserved for the
///   last.
/// - `revoke` ends the lease for all of them. The waiters that have a reserved fence still get
///   their turns, as if the revocation had come during their sections. Their fences are below the
///   next grant's.
///
/// Only requests with the same TTL, note and holder text succeed each other. A quorum and plain
/// keys pass no lease on.
#[derive(Clone)]
pub struct Locks {
    pub(crate) engine: Engine,
    /// If set, requests carry this text instead of the default description of this process.
    pub(crate) holder: Option<Arc<str>>,
    /// If set, [`url`](Self::url) returns this text instead of the label.
    url: Option<Arc<str>>,
    /// The settings with which each lock starts.
    pub(crate) config: LeaseConfig,
}

impl Locks {
    /// Creates the locks of `store`. A thread of this crate does the I/O, so leases are renewed and
    /// released whatever happens to the caller's threads and runtimes.
    ///
    /// Leases and deadlines use the system's clock, even if the caller's runtime is paused.
    #[must_use]
    pub fn new(store: impl LeaseStore) -> Self {
        Self::from(Arc::new(store) as Arc<dyn LeaseStore>)
    }

    /// Creates locks that need no server, for tests and for programs with a single process. Each
    /// call creates a separate set of locks, so clone the value to share them. [`InMemory`]
    /// describes the store.
    ///
    /// If it is called in a tokio runtime whose clock is paused, leases and deadlines use that
    /// clock, and that runtime does the work. Only the async methods can be used there, as with
    /// [`on`](Self::on). Everywhere else, this is [`new`](Self::new) with that store.
    ///
    /// ```
    /// use lockset::Locks;
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), lockset::Error> {
    /// // In a `#[tokio::test(start_paused = true)]`:
    /// let lock = Locks::in_memory().mutex("report")?;
    /// let lease = lock.lock_async().await?;
    /// // The lease is renewed for an hour, which takes no real time.
    /// lease.run(tokio::time::sleep(Duration::from_secs(3600))).await?;
    /// assert!(lock.lock_until_async(Duration::from_secs(60).into()).await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn in_memory() -> Self {
        Self::with_driver(Arc::new(InMemory::new()), Driver::for_callers_clock())
    }

    /// Like [`in_memory`](Self::in_memory), but refuses the locks that `production` refuses: readers,
    /// permits, several names at once, or certain names. So a test does not pass with a lock that the
    /// real server lacks. Nothing is sent to that server.
    ///
    /// ```
    /// # #[cfg(feature = "postgres")] {
    /// use lockset::{ErrorKind, Locks};
    ///
    /// let locks = Locks::in_memory_like(&lockset::open_server("postgres://db.example/app")?);
    /// assert!(locks.rw_lock("catalog")?.try_read().is_ok());
    /// assert_eq!(locks.semaphore("exports", 4).unwrap_err().kind(), ErrorKind::Unsupported);
    /// # }
    /// # Ok::<(), lockset::Error>(())
    /// ```
    #[must_use]
    pub fn in_memory_like(production: &Self) -> Self {
        let store = InMemory::new().like(Arc::clone(&production.engine.store));
        Self::with_driver(Arc::new(store), Driver::for_callers_clock())
    }

    /// Like [`new`](Self::new), but uses the caller's tokio runtime, which needs time and I/O
    /// enabled. This saves waking a thread for each exchange with the server.
    ///
    /// The runtime has to keep running. While it is stuck, no lease is renewed. After the runtime
    /// has been shut down, dropping a lease does not panic, but the lock stays taken for its TTL.
    /// Other calls return an error, or panic because tokio's timers are gone. An exiting process
    /// does not wait for that runtime, so call [`release_async`](RemoteLease::release_async) before
    /// the process exits.
    ///
    /// The blocking methods wait for that runtime. Inside a single-threaded runtime, they therefore
    /// return an error of kind [`Config`](ErrorKind::Config), even in `spawn_blocking`.
    ///
    /// Leases use the runtime's clock, even if its time is simulated. While that clock is paused, a
    /// deadline that was created from a duration counts from the start of each wait.
    #[must_use]
    pub fn on(runtime: &Handle, store: impl LeaseStore) -> Self {
        Self::with_driver(Arc::new(store), Driver::Given(runtime.clone()))
    }

    fn with_driver(store: Arc<dyn LeaseStore>, driver: Driver) -> Self {
        let engine = Engine::new(store, driver);
        Self { engine, holder: None, url: None, config: LeaseConfig::default() }
    }

    /// Sets the TTL of the locks that this value returns; 10 s by default. A lock can still get a
    /// TTL of its own, from [`RemoteLock::with_ttl`].
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let locks = lockset::Locks::in_memory().with_ttl(Duration::from_secs(600))?;
    /// assert!(locks.mutex("report")?.lock()?.remaining() > Duration::from_secs(10));
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) if `ttl` is below 20 ms or above a day.
    pub fn with_ttl(self, ttl: Duration) -> Result<Self, Error> {
        Ok(Self { config: self.config.with_ttl(ttl)?, ..self })
    }

    /// Sets the text that [`inspect`](Self::inspect) shows as the [holder](crate::Party::holder) of
    /// the locks that this value returns. By default, the text is `PROGRAM (pid PID) on MACHINE`.
    /// With another text, `lockset unlock` cannot tell whether the holder is dead.
    #[must_use]
    pub fn with_holder(self, holder: &str) -> Self {
        Self { holder: Some(holder.replace(char::is_control, "?").into()), ..self }
    }

    /// Returns the server's name for messages: its URL, without secrets.
    #[must_use]
    pub fn label(&self) -> &str {
        self.engine.store.label()
    }

    /// Returns a URL by which another program can open the same locks, if it knows the password.
    /// This is public only for the crate `lockset-cli`.
    ///
    /// For locks from `lockset::open` and `lockset::open_server`, it has what the
    /// [`label`](Self::label) leaves out: the user of a database, the mode of TLS, and the paths of
    /// certificates and password files. For other locks, it is the label.
    ///
    /// ```
    /// # #[cfg(feature = "postgres")] {
    /// let locks = lockset::open_server("postgres://app:secret@db.example/shop")?;
    /// assert_eq!(locks.label(), "postgres://db.example:5432/shop");
    /// assert_eq!(locks.url(), "postgres://app@db.example:5432/shop");
    /// # }
    /// # Ok::<(), lockset::Error>(())
    /// ```
    #[doc(hidden)]
    #[must_use]
    pub fn url(&self) -> &str {
        self.url.as_deref().unwrap_or_else(|| self.label())
    }

    /// Sets the result of [`url`](Self::url). This is public only for the crate `lockset`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_url(self, url: &str) -> Self {
        Self { url: Some(url.into()), ..self }
    }

    /// Returns the exclusive lock of this name, without taking it. Nothing is sent yet.
    ///
    /// # Errors
    ///
    /// [`InvalidName`](ErrorKind::InvalidName) if the name breaks the rules of [`Name`], or the
    /// server's own rules for names.
    pub fn mutex(&self, name: &str) -> Result<RemoteLock, Error> {
        self.mutex_of_all(&[name])
    }

    /// Returns a lock on several names, which are granted together or not at all. A request never
    /// holds one name while it waits for another name. So two such requests cannot deadlock, in
    /// whatever order the names are given.
    ///
    /// Nor does it deadlock with a caller that takes the same names one by one. While the request
    /// waits, it keeps its place in the queue of each name, so a free name stays free for it. But
    /// after 20 ms, or 0.1 ms for each name if that is longer, it lets the waiters of its free names
    /// pass. Now and then it keeps these names for longer than before, so it does not starve.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) if the server cannot lock several names at once,
    /// [`Config`](ErrorKind::Config) for an empty list, a duplicate name or more than 10,000 names,
    /// and otherwise as [`mutex`](Self::mutex).
    pub fn mutex_of_all(&self, names: &[&str]) -> Result<RemoteLock, Error> {
        if names.len() > MOST_NAMES {
            let count = names.len();
            let why = format!(
                "a lock has at most {MOST_NAMES} names, not {count}; lock them in batches, or lock \
                 one name that stands for them all"
            );
            return Err(Error::new(ErrorKind::Config, why));
        }
        let names = names.iter().map(|&name| Name::new(name)).collect::<Result<_, _>>()?;
        Ok(RemoteLock { claim: Claim::new(self, names, &[Mode::Exclusive])? })
    }

    /// Returns the lock of this name as a readers-writer lock: readers share it, and a writer has
    /// it alone. A [`mutex`](Self::mutex) of the same name is the same lock, and acts as a writer.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) if the server has no shared locks, and otherwise as
    /// [`mutex`](Self::mutex).
    pub fn rw_lock(&self, name: &str) -> Result<RemoteRwLock, Error> {
        let names = Arc::new([Name::new(name)?]);
        Ok(RemoteRwLock { claim: Claim::new(self, names, &[Mode::Exclusive, Mode::Shared])? })
    }

    /// Returns the semaphore of this name, which has `permits` permits.
    ///
    /// A semaphore and an exclusive lock of the same name exclude each other, and each reader takes
    /// up a permit without waiting for one. So use each name either for a semaphore or for a lock.
    /// All users should give the same number of permits. Each request is
    /// checked only against the number that its own user gave.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) if the server has no semaphores,
    /// [`Config`](ErrorKind::Config) if `permits` is zero or more than [`Mode::MOST`], and
    /// otherwise as [`mutex`](Self::mutex).
    pub fn semaphore(&self, name: &str, permits: usize) -> Result<RemoteSemaphore, Error> {
        let names = Arc::new([Name::new(name)?]);
        let Ok(permits @ 1..=Mode::MOST) = u32::try_from(permits) else {
            let why = format!("a semaphore has from 1 to {} permits, not {permits}", Mode::MOST);
            return Err(Error::new(ErrorKind::Config, why).with_lock(&names[0]));
        };
        let mode = Mode::Permits { n: 1, of: permits };
        Ok(RemoteSemaphore { claim: Claim::new(self, names, &[mode])?, permits })
    }

    /// Resumes and renews a lease that another thread or process has [put into a
    /// ticket](RemoteLease::into_ticket). The lease keeps its TTL. Its renewal and margin are reset
    /// to the defaults.
    ///
    /// ZooKeeper ties a lease to a session, and so does PostgreSQL without `leases=rows`. With these
    /// servers, a ticket can be resumed only through the same store, and so only in the same process.
    ///
    /// # Errors
    ///
    /// [`Lost`](ErrorKind::Lost) if the lease has expired meanwhile, or an error from the server.
    pub fn resume(&self, ticket: Ticket) -> Result<RemoteLease, Error> {
        self.engine.driver.block_on(self.resume_async(ticket))
    }

    /// Like [`resume`](Self::resume), for async code. Cancel-safe: if the future is dropped before
    /// it returns the resumed lease, the lease is released.
    ///
    /// # Errors
    ///
    /// As [`resume`](Self::resume).
    pub fn resume_async(
        &self,
        ticket: Ticket,
    ) -> impl Future<Output = Result<RemoteLease, Error>> + Send + 'static {
        let engine = self.engine.for_this_process();
        let resumed = self.engine.on_driver(async move {
            let engine = engine?;
            let suspended = engine.suspended();
            let asked = now();
            let config = LeaseConfig::default().with_ttl(ticket.ttl)?;
            let Ticket { id, names, mode, fence, .. } = ticket;
            let mut request = Request { id, ..Request::of(names, mode, config.ttl)? };
            // A quorum records the fence in the votes that it adds to the lease.
            request.holder = crate::holder::with_fence(&request.holder, fence);
            let until = asked + config.time_limit();
            let lock = request.display_names().to_string();
            match limited(until, engine.store.resume(&request)).await {
                Ok(Renewed::Yes) => {
                    let held = Held::start(engine, request, config, fence, asked, suspended);
                    Ok(RemoteLease::of(held))
                }
                Ok(Renewed::Gone) => Err(ended(&request)),
                Err(error) => {
                    Err(error.explain(&*engine.store, "resume the lease").with_lock(lock))
                }
            }
        });
        async move {
            let lease = resumed.await?;
            if lease.held().is_stale() {
                lease.renew_async().await?;
            }
            lease.received().map_err(|lost| ended(&lost.request))
        }
    }

    /// Returns who holds the lock of this name, and who waits for it.
    ///
    /// # Errors
    ///
    /// [`Denied`](ErrorKind::Denied) if the server keeps no record of holders and waiters,
    /// [`InvalidName`](ErrorKind::InvalidName) as for [`mutex`](Self::mutex), or an error from the
    /// server.
    pub fn inspect(&self, name: &str) -> Result<Status, Error> {
        self.engine.driver.block_on(self.inspect_async(name))
    }

    /// Like [`inspect`](Self::inspect), for async code. Cancel-safe.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Self::inspect).
    pub fn inspect_async(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Status, Error>> + Send + 'static {
        let engine = self.engine.for_this_process();
        let name = Name::new(name);
        self.engine.on_driver(async move { engine?.inspect(&name?).await })
    }

    /// For `lockset status`: see [`LeaseStore::check_servers`].
    #[doc(hidden)]
    pub fn check_servers(&self, name: &Name) -> Result<Vec<Result<(), Error>>, Error> {
        let engine = self.engine.for_this_process()?;
        let name = name.clone();
        self.engine.driver.block_on(self.engine.on_driver(async move {
            engine.ask(&name, "check its servers", engine.store.check_servers(&name)).await
        }))
    }

    /// Returns the held locks whose names begin with `prefix`, with their holders and waiters. An
    /// empty prefix lists all of them. Nothing is sent until the listing is iterated.
    ///
    /// The listing asks for one page at a time, so it needs little memory and does not block the
    /// server. It is not a snapshot: a lock that is held throughout appears, and a lock that is
    /// acquired or released meanwhile may or may not. The order depends on the server. Redis may
    /// show a lock twice if most of its keys are deleted during the listing.
    ///
    /// ```
    /// let locks = lockset::Locks::in_memory();
    /// let lock = locks.mutex("billing/nightly")?;
    /// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
    /// let nightly = lock.lock()?;
    /// let report = locks.mutex("report")?.lock()?;
    ///
    /// let held = locks.list("billing/").collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(held.len(), 1);
    /// assert_eq!(held[0].name.as_str(), "billing/nightly");
    /// println!("held by {}", held[0].status.holders[0].holder);
    /// # drop((nightly, report));
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The listing yields [`Denied`](ErrorKind::Denied) if the store cannot list its locks,
    /// [`InvalidName`](ErrorKind::InvalidName) if no name can begin with `prefix`, or an error from
    /// the server. It ends after an error.
    pub fn list(&self, prefix: &str) -> Listing {
        Listing::new(&self.engine, prefix)
    }

    /// Ends the lease of a holder that [`inspect`](Self::inspect) has listed, to free a stuck lock.
    ///
    /// If the holder still runs, **the lock has two holders** until that holder learns of its loss,
    /// at its next renewal at the latest. In MySQL, and in PostgreSQL without `leases=rows`, this
    /// method ends the holder's session. So the caller must connect as the same database user as the
    /// holder, or have the privilege to end the sessions of other users.
    ///
    /// ```
    /// use lockset::remote::Withdrawn;
    ///
    /// let locks = lockset::Locks::in_memory();
    /// let lock = locks.mutex("nightly")?;
    /// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
    /// let stuck = lock.lock()?;
    /// let holder = locks.inspect("nightly")?.holders[0].id;
    /// assert_eq!(locks.revoke("nightly", holder)?, Withdrawn::Freed);
    /// assert!(stuck.renew().is_err());
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`InvalidName`](ErrorKind::InvalidName) as for [`mutex`](Self::mutex), or an error from the
    /// server.
    pub fn revoke(&self, name: &str, holder: RequestId) -> Result<Withdrawn, Error> {
        self.engine.driver.block_on(self.revoke_async(name, holder))
    }

    /// Like [`revoke`](Self::revoke), for async code. If the future is dropped after its first
    /// poll, the lease is still revoked.
    ///
    /// # Errors
    ///
    /// As [`revoke`](Self::revoke).
    pub async fn revoke_async(&self, name: &str, holder: RequestId) -> Result<Withdrawn, Error> {
        let engine = self.engine.for_this_process()?;
        let name = Name::new(name)?;
        let revoke = async move {
            engine.ask(&name, "revoke the lease", engine.store.revoke(&name, holder)).await
        };
        self.engine.on_driver(revoke).await
    }

    /// Records on the server that the job of this name has begun in a time slot. Of all calls with
    /// the same name and slot, at most one returns [`SlotState::New`], unless the server loses its
    /// data unnoticed. After Redis has lost writes, the call fails for the first slot of each name
    /// that has no record, with the reason [`Forgotten`](lockset_api::ErrorReason::Forgotten).
    ///
    /// Call this while you hold the lock of that name. Otherwise, concurrent callers may
    /// split the votes of a quorum, so that none of them gets `New`.
    ///
    /// For each name, the server keeps the 1,000 highest slot numbers. Once it has that many, a
    /// slot that is lower than all of them counts as already recorded. [`Slots::is_too_old`] tells
    /// such a slot from one that was recorded.
    ///
    /// ```
    /// use lockset::remote::SlotState;
    ///
    /// let locks = lockset::Locks::in_memory();
    /// assert_eq!(locks.record_slot("nightly", 20270328)?, SlotState::New);
    /// assert_eq!(locks.record_slot("nightly", 20270328)?, SlotState::Old);
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) for a slot above `i64::MAX`, and otherwise as
    /// [`revoke`](Self::revoke). The call waits up to 30 s for a server that is slow or refuses
    /// for now. If the answer is lost, the store asks again and recognises its own record. If that
    /// fails too, the error is [`Unknown`](ErrorKind::Unknown), and the slot may be recorded
    /// although no call returns `New`.
    pub fn record_slot(&self, name: &str, slot: u64) -> Result<SlotState, Error> {
        self.record_slot_since(name, slot, None)
    }

    /// Like [`record_slot`](Self::record_slot), for async code. If the future is dropped after its
    /// first poll, the slot may be recorded although no call returns `New`.
    ///
    /// # Errors
    ///
    /// As [`record_slot`](Self::record_slot).
    pub async fn record_slot_async(&self, name: &str, slot: u64) -> Result<SlotState, Error> {
        self.record_slot_since_async(name, slot, None).await
    }

    /// For the recipe `OncePerSlot`: like [`record_slot`](Self::record_slot), with the slot's start.
    #[doc(hidden)]
    pub fn record_slot_since(
        &self,
        name: &str,
        slot: u64,
        start: Option<SystemTime>,
    ) -> Result<SlotState, Error> {
        self.engine.driver.block_on(self.record_slot_since_async(name, slot, start))
    }

    /// For `lockset once`, whose jobs share the record of a slot: fails like
    /// [`record_slot_since`](Self::record_slot_since) if the server has lost writes since `start`.
    #[doc(hidden)]
    pub fn check_writes_since(&self, name: &str, start: SystemTime) -> Result<(), Error> {
        let engine = self.engine.for_this_process()?;
        let name = Name::new(name)?;
        let check = async move { engine.check_writes_since(&name, start).await };
        self.engine.driver.block_on(self.engine.on_driver(check))
    }

    /// Like [`record_slot_since`](Self::record_slot_since), for async code.
    #[doc(hidden)]
    pub async fn record_slot_since_async(
        &self,
        name: &str,
        slot: u64,
        start: Option<SystemTime>,
    ) -> Result<SlotState, Error> {
        if i64::try_from(slot).is_err() {
            let why = format!("a slot's number is at most {}, not {slot}", i64::MAX);
            return Err(Error::new(ErrorKind::Config, why).with_lock(name));
        }
        let engine = self.engine.for_this_process()?;
        let name = Name::new(name)?;
        self.engine.on_driver(async move { engine.record_slot(&name, slot, start).await }).await
    }

    /// Returns the recorded slots of this name, and the notes on them. The caller need not hold
    /// the lock.
    ///
    /// ```
    /// let locks = lockset::Locks::in_memory();
    /// locks.record_slot("nightly", 7)?;
    /// assert!(locks.slots("nightly")?.recorded.contains(&7));
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`inspect`](Self::inspect).
    pub fn slots(&self, name: &str) -> Result<Slots, Error> {
        self.engine.driver.block_on(self.slots_async(name))
    }

    /// Like [`slots`](Self::slots), for async code.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Self::inspect).
    pub async fn slots_async(&self, name: &str) -> Result<Slots, Error> {
        let engine = self.engine.for_this_process()?;
        let name = Name::new(name)?;
        let read =
            async move { engine.ask(&name, "read the slots", engine.store.slots(&name)).await };
        self.engine.on_driver(read).await
    }

    /// Changes the notes on the slots of this name. The server keeps a note until a later call
    /// removes it. This is public only for the crate `lockset-cli`.
    ///
    /// `lockset once` notes its runs here, and leaves other notes alone.
    ///
    /// ```
    /// use lockset::remote::SlotNotes;
    ///
    /// let locks = lockset::Locks::in_memory();
    /// locks.record_slot("nightly", 7)?;
    /// locks.note_slots("nightly", &SlotNotes::new("7 has begun", &[])?)?;
    /// locks.note_slots("nightly", &SlotNotes::new("7 has failed", &["7 has begun"])?)?;
    ///
    /// let slots = locks.slots("nightly")?;
    /// assert!(slots.recorded.contains(&7));
    /// assert_eq!(Vec::from_iter(slots.notes), ["7 has failed"]);
    /// # Ok::<(), lockset::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`revoke`](Self::revoke). After an error, the change may have been made in part. It is
    /// safe to repeat the call. In a quorum, a removed note may come back.
    #[doc(hidden)]
    pub fn note_slots(&self, name: &str, notes: &SlotNotes) -> Result<(), Error> {
        self.engine.driver.block_on(self.note_slots_async(name, notes))
    }

    /// Like [`note_slots`](Self::note_slots), for async code.
    ///
    /// # Errors
    ///
    /// As [`note_slots`](Self::note_slots).
    #[doc(hidden)]
    pub async fn note_slots_async(&self, name: &str, notes: &SlotNotes) -> Result<(), Error> {
        let engine = self.engine.for_this_process()?;
        let name = Name::new(name)?;
        let notes = notes.clone();
        let change = async move {
            engine.ask(&name, "note the slot", engine.store.note_slots(&name, &notes)).await
        };
        self.engine.on_driver(change).await
    }
}

/// The most names of one lock. A server takes them in one step, and serves no other client
/// meanwhile.
const MOST_NAMES: usize = 10_000;

fn ended(request: &Request) -> Error {
    let why = "the lease of this ticket has expired or was released";
    Error::new(ErrorKind::Lost, why).with_lock(request.display_names())
}

/// Like [`Locks::new`], for a store that was chosen at run time.
impl From<Arc<dyn LeaseStore>> for Locks {
    fn from(store: Arc<dyn LeaseStore>) -> Self {
        Self::with_driver(store, Driver::Process)
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks").field("store", &self.engine.store.label()).finish()
    }
}

/// Polls a lock and reports when its holders have changed.
///
/// It polls because not all servers report changes. Each poll is one exchange, and disturbs no
/// holder or waiter. If a holder comes and goes between two polls, the only trace of that holder is
/// a higher fence.
///
/// ```
/// use std::time::Duration;
///
/// let locks = lockset::Locks::in_memory();
/// let lock = locks.mutex("billing/nightly")?;
/// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
/// let mut observer = lock.observe(Duration::from_millis(10));
/// assert!(observer.changed()?.holders.is_empty(), "the first call returns at once");
///
/// let lease = lock.lock()?;
/// assert_eq!(observer.changed()?.fence, Some(lease.fence()));
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "an observer polls only while `changed` is called"]
pub struct Observer {
    engine: Engine,
    name: Name,
    every: Duration,
    /// When to poll next; `None` before the first poll.
    next: Option<Instant>,
    /// A poll in progress, or a finished poll whose answer no call has received yet.
    poll: Option<Answer<Result<Polled, Error>>>,
    /// The holders and the fence at the last poll.
    seen: Option<(Vec<RequestId>, Option<Fence>)>,
}

impl Observer {
    pub(crate) fn new(engine: &Engine, name: &Name, every: Duration) -> Self {
        let engine = engine.clone();
        let name = name.clone();
        Self { engine, name, every, next: None, poll: None, seen: None }
    }

    /// Waits until the holders or the fence differ from what the previous call returned. The first
    /// call returns at once.
    ///
    /// # Errors
    ///
    /// Those of [`inspect`](Locks::inspect). The next call polls again, after the usual interval.
    pub fn changed(&mut self) -> Result<Status, Error> {
        let driver = self.engine.driver.clone();
        driver.block_on(self.changed_async())
    }

    /// Like [`changed`](Self::changed), for async code. Cancel-safe: the next call continues a poll
    /// that is in progress, and reports a change that a cancelled call did not return.
    ///
    /// # Errors
    ///
    /// As [`changed`](Self::changed).
    pub async fn changed_async(&mut self) -> Result<Status, Error> {
        loop {
            let answer = match &mut self.poll {
                Some(poll) => poll.await,
                None => {
                    // Call `for_this_process` before the sleep: a forked child may not have a
                    // runtime to sleep on.
                    let engine = self.engine.for_this_process()?;
                    let name = self.name.clone();
                    if let Some(at) = self.next {
                        self.sleep_until(at).await?;
                    }
                    let poll = async move { Ok((engine.inspect(&name).await, now())) };
                    self.poll.insert(self.engine.start_on_driver(poll)?).await
                }
            };
            self.poll = None;
            let (status, polled_at) = answer.flatten()?;
            self.next = Some(polled_at + self.every);
            let status = status?;
            let mut holders: Vec<_> = status.holders.iter().map(|party| party.id).collect();
            holders.sort_unstable();
            let seen = Some((holders, status.fence));
            if self.seen != seen {
                self.seen = seen;
                return Ok(status);
            }
        }
    }

    /// Waits until `at`, by the driver's clock. Dropping the future stops the timer.
    async fn sleep_until(&self, at: Instant) -> Result<(), Error> {
        let (mut reply, answer) = answer::<Result<(), Error>>();
        self.engine.driver.handle()?.spawn(async move {
            tokio::select! {
                () = reply.closed() => {}
                () = tokio::time::sleep_until(at.into()) => drop(reply.send(Ok(()))),
            }
        });
        answer.await.flatten()
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut observer = f.debug_struct("Observer");
        observer.field("name", &self.name.as_str()).field("every", &self.every).finish()
    }
}

/// The result of a poll, and when it arrived.
type Polled = (Result<Status, Error>, Instant);
