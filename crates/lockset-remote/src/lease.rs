//! A lease, and the ticket with which another process can take it over.

use core::fmt;
use core::future::poll_fn;
use core::mem;
use core::pin::pin;
use core::str::FromStr;
use core::task::Poll;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use lockset_api::{End, Error, ErrorKind, Fence, Loss, Lost, Name};

use crate::engine::driver::{Caller, Outcome, Work, answer};
use crate::engine::release;
use crate::engine::renewal::Held;
use crate::request::{Mode, Request, RequestId};

/// A lock that a server has granted for a time. While this value lives, the lease is renewed in the
/// background. [`Renewal`](crate::Renewal) can limit how long renewals continue.
///
/// The owner is this value, not a thread: you can send it to another thread, and to another process
/// as a [`Ticket`]. Dropping it releases the lock in the background, without blocking and without a
/// runtime. [`release`](Self::release) waits for the server's answer instead.
///
/// When `main` returns or the program calls [`exit`](std::process::exit), the process first waits
/// up to half a second for releases that are in progress. A lease that has not been dropped by then
/// keeps the lock for its TTL, because other threads may still rely on it. With PostgreSQL's
/// advisory locks, and with SQLite on Linux and Windows, the lease ends with the process instead.
///
/// The lease belongs to one process. A forked child has a copy of this value, but the copy can
/// neither renew nor release the lease. Dropping the copy does nothing.
///
/// ```
/// use lockset::{Fenced, Locks};
///
/// let account = Fenced::new(100);
/// let lease = Locks::in_memory().mutex("account")?.lock()?;
/// // The account refuses this write if the lease has expired and a later holder has used it.
/// account.write(lease.fence(), |cents| *cents += 5)?;
/// lease.release()?;
/// # Ok::<(), lockset::Error>(())
/// ```
#[must_use = "a lease that is dropped is released at once"]
pub struct RemoteLease {
    held: Arc<Held>,
    /// Whether the lease is being released, or is in a ticket.
    is_given_up: bool,
}

impl RemoteLease {
    pub(crate) fn of(held: Arc<Held>) -> Self {
        held.engine.add_user();
        Self { held, is_given_up: false }
    }

    /// Records that the caller has received the lease, and starts the renewals. If the lease has
    /// ended already, releases the lock and returns an error.
    pub(crate) fn received(self) -> Result<Self, Arc<Held>> {
        if self.held.term.ended().is_some() {
            return Err(Arc::clone(&self.held));
        }
        self.held.keep();
        Ok(self)
    }

    pub(crate) fn held(&self) -> &Held {
        &self.held
    }

    #[cfg(feature = "etcd-client")]
    pub(crate) fn request(&self) -> &Request {
        &self.held.request
    }

    #[cfg(feature = "etcd-client")]
    pub(crate) fn key_prefix(&self) -> &str {
        self.held.engine.store.key_prefix()
    }

    /// Returns the lock's name. If the lock has several names, returns the first.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.held.request.names[0]
    }

    /// Returns the lease's fence: a number that is greater than the fence of every earlier holder
    /// of this lock.
    #[must_use]
    pub fn fence(&self) -> Fence {
        self.held.fence
    }

    /// Returns how long the lease is certain to last; zero once it is lost. Only a fence protects a
    /// write: see [`Lease::remaining`](lockset_api::Lease::remaining).
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.held.term.remaining()
    }

    /// Returns a notice that reports the lease's loss. The caller can check the notice, block on
    /// it, or await it.
    pub fn lost(&self) -> Lost {
        self.held.term.lost()
    }

    /// Returns why the renewals in the background fail, for example because the server refuses the
    /// login. Returns `None` if none has failed since the lease was last renewed.
    ///
    /// The error stays when the lease is lost, so it gives the cause of [`Loss::Expired`].
    ///
    /// ```
    /// let lease = lockset::Locks::in_memory().mutex("report")?.lock()?;
    /// if let Some(cause) = lease.renewal_error() {
    ///     eprintln!("the lease ends in {:?}: {cause}", lease.remaining());
    /// }
    /// # Ok::<(), lockset::Error>(())
    /// ```
    #[must_use]
    pub fn renewal_error(&self) -> Option<Error> {
        self.held.renewal_error()
    }

    /// Renews the lease, so that it lasts for its TTL from now. Needed only if the background
    /// renewal is off or has reached its limit: see [`Renewal`](crate::Renewal).
    ///
    /// # Errors
    ///
    /// [`Lost`](lockset_api::ErrorKind::Lost) if the lease has been lost. After any other error the
    /// lease still lasts for as long as [`remaining`](Self::remaining) says: a failed
    /// renewal does not shorten it.
    pub fn renew(&self) -> Result<(), Error> {
        self.held.engine.driver.block_on(self.renew_async())
    }

    /// Like [`renew`](Self::renew), for async code. Cancel-safe: the renewal is made even if the
    /// future is dropped.
    ///
    /// # Errors
    ///
    /// As [`renew`](Self::renew).
    pub fn renew_async(&self) -> impl Future<Output = Result<(), Error>> + Send + 'static {
        let held = Arc::clone(&self.held);
        let engine = self.held.engine.own();
        let renewal = engine.map(|engine| engine.on_driver(async move { held.renew().await }));
        async move { renewal?.await }
    }

    /// Runs `work` as long as the lease lasts. If the lease is lost, drops the work.
    ///
    /// This method cannot undo requests that the work has already sent, and does not help while the
    /// whole process is paused. A resource is safe in both cases if it checks the lease's fence, a
    /// number that rises with each grant of the lock. This method is cancel-safe if `work` is
    /// cancel-safe.
    ///
    /// ```
    /// async fn report(locks: &lockset::Locks) -> Result<u32, lockset::Error> {
    ///     let lock = locks.mutex("report")?;
    ///     # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
    ///     let lease = lock.lock_async().await?;
    ///     let rows = lease.run(async { 42 }).await?;
    ///     lease.release_async().await?;
    ///     Ok(rows)
    /// }
    /// # assert_eq!(lockset::block_on(report(&lockset::Locks::in_memory())).unwrap(), 42);
    /// ```
    ///
    /// # Errors
    ///
    /// [`Lost`](ErrorKind::Lost) if the lease was lost before the work ended. The error names the
    /// lock, and its source is the [`Loss`].
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        let mut work = pin!(work);
        let mut lost = pin!(self.held.term.lost());
        poll_fn(|context| match lost.as_mut().poll(context) {
            Poll::Ready(End::Lost(loss)) => Poll::Ready(Err(self.held.lost_error(loss))),
            // The lease is borrowed here, so it cannot be released.
            _ => work.as_mut().poll(context).map(Ok),
        })
        .await
    }

    /// Calls `told` if the lease is lost. `told` must not block, because it runs on the thread that
    /// renews leases.
    pub fn on_lost(&self, told: impl FnOnce(Loss) + Send + 'static) {
        let lost = self.held.term.lost();
        let task = async move {
            if let End::Lost(loss) = lost.await {
                told(loss);
            }
        };
        // The driver runs, because it started this lease.
        if let Ok(driver) = self.held.engine.driver.handle() {
            driver.spawn(task);
        }
    }

    /// Stops renewing the lease without releasing it, so that another process can
    /// [resume](crate::Locks::resume) it. The other process has to do so within the
    /// [`remaining`](lockset_api::Lease::remaining) time, since the ticket is not renewed.
    ///
    /// This process may exit before the ticket is resumed. A lease in SQLite normally ends with its
    /// process. So with SQLite, this method first detaches the lease from the process, and waits
    /// until the database has recorded the change.
    #[must_use = "if the ticket is dropped, the lock stays taken for its TTL"]
    pub fn into_ticket(mut self) -> Ticket {
        self.is_given_up = true;
        // In a forked child, the lease still belongs to the parent. The store's thread does not run
        // there, and mutexes may be locked forever.
        if let Ok(engine) = self.held.engine.own() {
            self.held.stop_renewal();
            engine.store.detach(&self.held.request);
            // This also resolves the futures that `lost` has returned.
            self.held.term.end(End::Released);
        }
        let Request { id, names, mode, ttl, .. } = self.held.request.clone();
        Ticket { id, names, mode, ttl, fence: self.held.fence }
    }

    /// Releases the lock, and waits for the server's answer. `Ok` means that the lock was held
    /// until now.
    ///
    /// # Errors
    ///
    /// - [`Lost`](ErrorKind::Lost) if the lease was lost before, so that another holder may have
    ///   had the lock. The error names the lock, and its source is the [`Loss`].
    /// - Another kind if the server has not confirmed the release. The release is then repeated in
    ///   the background, and the lease ends when it expires, at the latest.
    pub fn release(mut self) -> Result<(), Error> {
        let release = self.release_for(Caller::Blocking);
        let released = self.held.engine.driver.block_on(release);
        self.held.engine.wind_down_if_last();
        released
    }

    /// Releases the lock, like [`release`](Self::release), for async code.
    ///
    /// Cancel-safe: once this method is called, the lock is released, even if the future is
    /// dropped.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release).
    pub fn release_async(mut self) -> impl Future<Output = Result<(), Error>> + Send + 'static {
        self.release_for(Caller::Async)
    }

    fn release_for(&mut self, caller: Caller) -> impl Future<Output = Result<(), Error>> + use<> {
        let outcome = self.held.engine.own().map(drop).map(|()| {
            let (reply, answer) = answer();
            let work = self.start_release(caller, move |outcome| drop(reply.send(outcome)));
            Outcome::of(work, answer)
        });
        async move { outcome?.await.flatten() }
    }

    /// See [`release::start`].
    pub(crate) fn start_release(
        &mut self,
        caller: Caller,
        report: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Work {
        self.is_given_up = true;
        release::start(&self.held, caller, report)
    }
}

impl Drop for RemoteLease {
    fn drop(&mut self) {
        self.held.engine.remove_user();
        if self.held.engine.process.is_gone() {
            // This is a forked child, and the lease still belongs to the parent.
            return mem::forget(Arc::clone(&self.held));
        }
        if !self.is_given_up {
            let ignore_outcome = |_| {};
            self.start_release(Caller::Async, ignore_outcome);
        }
    }
}

impl lockset_api::Lease for RemoteLease {
    type Error = Error;

    fn fence(&self) -> Fence {
        Self::fence(self)
    }

    fn remaining(&self) -> Duration {
        Self::remaining(self)
    }

    fn lost(&self) -> Lost {
        Self::lost(self)
    }

    fn release(self) -> Result<(), Error> {
        Self::release(self)
    }
}

impl fmt::Debug for RemoteLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lease = f.debug_struct("RemoteLease");
        lease.field("name", &self.name().as_str()).field("fence", &self.held.fence.value());
        lease.field("remaining", &self.held.term.remaining()).finish()
    }
}

/// A lease on its way from one holder to the next. A ticket can be sent as text.
/// [`RemoteLease::into_ticket`] creates the ticket, and [`Locks::resume`](crate::Locks::resume)
/// turns it into a lease again.
///
/// A ticket is not renewed, so it is valid only for the time that was
/// [`remaining`](lockset_api::Lease::remaining) when the ticket was created. Anyone who has the
/// text can resume the lease, so keep the text secret. Use a ticket only **once**: if two processes
/// resume one ticket, both believe that they hold the lock, with the same fence.
///
/// ```
/// # use lockset::remote::Ticket;
/// # let locks = lockset::Locks::in_memory();
/// let lock = locks.mutex("billing")?;
/// # let lock = lock.with_ttl(std::time::Duration::from_secs(600))?;
/// let lease = lock.lock()?;
/// let fence = lease.fence();
/// let text = lease.into_ticket().to_string();
///
/// // In another thread or process:
/// let ticket: Ticket = text.parse()?;
/// let resumed = locks.resume(ticket)?;
/// assert_eq!(resumed.fence(), fence);
/// # Ok::<(), lockset::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Ticket {
    pub(crate) id: RequestId,
    pub(crate) names: Arc<[Name]>,
    pub(crate) mode: Mode,
    pub(crate) ttl: Duration,
    pub(crate) fence: Fence,
}

impl Ticket {
    /// Returns the lease's fence, which stays the same when the ticket is resumed.
    #[must_use]
    pub fn fence(&self) -> Fence {
        self.fence
    }
}

/// The first word of a ticket's text: the format and its version.
const FORM: &str = "lockset-lease-1";

/// The first line has all fields except the names. Each name follows on its own line, which is safe
/// because no name contains a line break.
impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, fence, ttl, .. } = self;
        let mode = match self.mode {
            Mode::Exclusive => "exclusive".into(),
            Mode::Shared => "shared".into(),
            Mode::Permits { n, of } => format!("{n}/{of}"),
        };
        write!(f, "{FORM} {id} {fence} {} {mode}", ttl.as_millis())?;
        self.names.iter().try_for_each(|name| write!(f, "\n{name}"))
    }
}

impl FromStr for Ticket {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        parse(text).ok_or_else(|| {
            Error::new(ErrorKind::Config, "not a lease ticket, or an incomplete one")
        })
    }
}

/// Writes the ticket's text as a string, which has to be kept secret.
#[cfg(feature = "serde")]
impl serde::Serialize for Ticket {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Refuses the same texts as [`FromStr`].
#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Ticket {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Refuses names and permits that no lease can have, because a store relies on the invariants of a
/// [`Request`](crate::backend::Request).
fn parse(text: &str) -> Option<Ticket> {
    let mut lines = text.lines();
    let mut words = lines.next()?.split(' ');
    if words.next()? != FORM {
        return None;
    }
    let id = words.next()?.parse().ok()?;
    let fence = Fence::new(words.next()?.parse().ok()?);
    let ttl = Duration::from_millis(words.next()?.parse().ok()?);
    let mode = match words.next()? {
        "exclusive" => Mode::Exclusive,
        "shared" => Mode::Shared,
        permits => {
            let (n, of) = permits.split_once('/')?;
            let of = of.parse().ok().filter(|of| *of <= Mode::MOST)?;
            let n = n.parse().ok().filter(|n| (1..=of).contains(n))?;
            Mode::Permits { n, of }
        }
    };
    let names: Arc<[Name]> = lines.map(|line| Name::new(line).ok()).collect::<Option<_>>()?;
    let distinct: BTreeSet<_> = names.iter().collect();
    if words.next().is_some() || names.is_empty() || distinct.len() < names.len() {
        return None;
    }
    Some(Ticket { id, names, mode, ttl, fence })
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the id, because a reader of the log could use it to resume the lease.
        let mut ticket = f.debug_struct("Ticket");
        ticket.field("names", &self.names).field("fence", &self.fence).finish_non_exhaustive()
    }
}
