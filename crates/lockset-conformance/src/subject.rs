//! What the suite needs to know about a lock.

use std::time::Duration;

use lockset_api::{Error, Fence, Lease, LeaseLock, Lock, Permits};
use lockset_checked::Checked;

/// The lock to be tested, which is free when a check starts.
///
/// A check opens one handle for each contender. Make the handles as independent as if they belonged
/// to different users: give each handle its own connection or open file.
pub trait Subject: Send + Sync + 'static {
    /// A contender's handle.
    type Lock: Lock;

    /// How often each contender takes the lock, at most, in checks with contention. Use a lower
    /// number if the lock is slow, for example because it is on a server.
    const ROUNDS: usize = 300;

    /// Opens another handle on the same lock.
    fn open(&self) -> Self::Lock;
}

/// A lock between processes.
///
/// A check starts the running test program again, as a peer. The peer runs only the test
/// [`PEER`](Self::PEER), which must call `process::serve::<Self>()` and do nothing else. For the
/// group `process_shared`, the test must call `process_shared::serve::<Self>()` instead. That
/// function also works for the group `process`. Mark the test `#[ignore]`, so that it does not count
/// as a passed test.
pub trait ProcessSubject: Subject {
    /// The name of the peer's test, as the test runner prints it.
    const PEER: &'static str;

    /// Returns what a peer needs to find the lock, such as a path or a URL.
    fn address(&self) -> String;

    /// Opens a handle on the lock at this address. The suite calls this only in the peer.
    fn connect(address: &str) -> Self::Lock;
}

/// A lock whose guards are leases.
pub trait LeaseSubject: Subject<Lock: LeaseLock> {
    /// Opens another handle on the same lock. The handle's leases last for `ttl` and are not
    /// renewed.
    fn open_brief(&self, ttl: Duration) -> Self::Lock;
}

/// A lock that is tested with faults in its store, the server or database that keeps the lock. The
/// suite cuts the store's connections, and pauses or restarts its server.
///
/// The faults must affect the connections of all handles. Give each subject its own store, because
/// the faults would also disturb other checks that use the same store.
pub trait FaultSubject: LeaseSubject {
    /// Whether a lease ends when its connection breaks. If so, the lease's holder must be told of
    /// the loss at once. If not, the lease must survive the broken connection.
    const ENDS_WITH_CONNECTION: bool = false;

    /// Opens another handle on the same lock. The handle's leases last for `ttl` and are renewed
    /// while they are held.
    fn open_renewed(&self, ttl: Duration) -> Self::Lock;

    /// Breaks all current connections; new connections still work.
    fn cut(&self);

    /// Breaks all connections, and refuses new ones until [`heal`](Self::heal).
    fn sever(&self);

    /// Allows new connections again.
    fn heal(&self);

    /// Pauses the server until [`resume`](Self::resume) is called. The server's connections stay
    /// open.
    fn pause(&self);

    /// Lets the server continue. It then handles everything that was sent to it during the pause.
    fn resume(&self);

    /// Kills the server and starts it again. The server may keep its data, or lose some or all of
    /// it.
    fn restart(&self);
}

/// A lock that serves its waiters in the order of their arrival.
pub trait QueueSubject: Subject {
    /// Returns how many requests wait for the lock.
    fn waiting(&self) -> usize;
}

/// A semaphore to be tested.
pub trait PermitsSubject: Send + Sync + 'static {
    /// The semaphore that the contenders share.
    type Permits: Permits + Sync;

    /// How often each contender takes permits, at most, in checks with contention. Use a lower
    /// number if the semaphore is slow, for example because it is on a server.
    const ROUNDS: usize = 200;

    /// Creates a fresh semaphore with this many permits.
    fn with_permits(&self, permits: usize) -> Self::Permits;
}

/// A semaphore to be tested, whose permits can be lost.
pub trait PermitsLeaseSubject: PermitsSubject {
    /// Opens two handles on one fresh semaphore with this many permits. The first handle's leases
    /// last longer than a check. The second handle's leases last for `ttl` and are not renewed.
    fn long_and_brief(&self, permits: usize, ttl: Duration) -> (Self::Permits, Self::Permits);
}

/// A resource to be tested, which checks fences. A fence is a number that rises with each new
/// holder of a lock. The resource stores one value. When a check starts, no holder has written that
/// value yet.
pub trait FencedSubject: Send + Sync + 'static {
    /// The highest fence that the resource can store.
    const MOST: u64 = u64::MAX;

    /// How many random writes one check makes. Use a lower number if each write waits for a disk.
    const ROUNDS: usize = 300;

    /// Writes `value`, as the holder of `fence`. This is called from several threads at once; each
    /// call should open its own connection, as separate processes would.
    ///
    /// # Errors
    ///
    /// Fails if a holder with a higher fence has already read or written. The error must be created
    /// from a [`StaleFence`](lockset_api::StaleFence).
    fn write(&self, fence: Fence, value: u64) -> Result<(), Error>;

    /// Stores `fence`, and returns the value. Before the first write, that is `None`, or the value
    /// with which the resource begins.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write).
    fn read(&self, fence: Fence) -> Result<Option<u64>, Error>;

    /// Returns the value of the last accepted write, and stores no fence.
    fn read_unfenced(&self) -> u64;
}

/// Runs the checks of a subject with a deadlock detector, which must not report anything.
///
/// The handles from [`open`](Subject::open) are [`Checked`], and the detector treats all of them as
/// one lock. The detector reports a problem by panicking, which makes the check fail.
///
/// ```
/// # use lockset_api::ByRef;
/// # use std::sync::Arc;
/// # struct Parking(Arc<parking_lot::Mutex<()>>);
/// # impl lockset_conformance::Subject for Parking {
/// #     type Lock = ByRef<Arc<parking_lot::Mutex<()>>>;
/// #     fn open(&self) -> Self::Lock {
/// #         ByRef::new(Arc::clone(&self.0))
/// #     }
/// # }
/// # let parking = || Parking(Arc::default());
/// use lockset_conformance::Watched;
///
/// lockset_conformance::suite!(watched: Watched::new(parking()) => lock);
/// # drop(Watched::new(parking()).open());
/// # use lockset_conformance::Subject;
/// ```
#[derive(Debug)]
pub struct Watched<S> {
    subject: S,
    /// For the detector, all handles from `open` refer to this one lock.
    lock: Checked<()>,
}

impl<S> Watched<S> {
    /// Wraps a subject.
    #[track_caller]
    pub const fn new(subject: S) -> Self {
        Self { subject, lock: Checked::new(()) }
    }
}

impl<S: Subject> Subject for Watched<S> {
    type Lock = Checked<S::Lock>;
    const ROUNDS: usize = S::ROUNDS;

    fn open(&self) -> Self::Lock {
        self.lock.again(self.subject.open())
    }
}

/// This detector does not see a peer's handle, which is in another process. The peer has a detector
/// of its own only if its test calls `serve` with a `Watched` subject.
impl<S: ProcessSubject> ProcessSubject for Watched<S> {
    const PEER: &'static str = S::PEER;

    fn address(&self) -> String {
        self.subject.address()
    }

    fn connect(address: &str) -> Self::Lock {
        Checked::new(S::connect(address))
    }
}

impl<S> LeaseSubject for Watched<S>
where
    S: LeaseSubject<Lock: Lock<Error = Error> + 'static>,
    for<'a> <S::Lock as Lock>::Guard<'a>: Lease<Error = Error>,
{
    /// The detector treats this handle as a separate lock. A check may hold this handle's lease
    /// while it waits for the same lock through another handle. The detector would report that as a
    /// deadlock, but the wait ends when the lease expires.
    fn open_brief(&self, ttl: Duration) -> Self::Lock {
        Checked::new(self.subject.open_brief(ttl))
    }
}

impl<S: PermitsSubject> PermitsSubject for Watched<S> {
    type Permits = Checked<S::Permits>;
    const ROUNDS: usize = S::ROUNDS;

    fn with_permits(&self, permits: usize) -> Self::Permits {
        Checked::new(self.subject.with_permits(permits)).permits(permits)
    }
}
