//! Code that the test programs `all` and `servers` share. It contains the tests that run with every
//! store, and the locks for the conformance suites. A store keeps locks on one kind of server, or
//! in a file.

pub(crate) mod crowd;
pub(crate) mod list;
#[cfg(all(feature = "metrics", feature = "tracing"))]
pub(crate) mod notes;
pub(crate) mod process;
pub(crate) mod queue;
pub(crate) mod store;

use std::error::Error as _;
use std::time::Duration;

use lockset_api::{Blocking, Deadline, Error, ErrorKind, Loss};
use lockset_checked::Checked;
use lockset_conformance::{LeaseSubject, ProcessSubject, Subject};
use lockset_remote::{Locks, RemoteLock, Renewal};

/// A long duration with two uses. As a TTL, it outlasts the tests that use it. As a time limit, it
/// is reached only by a failing test.
pub(crate) const LONG: Duration = Duration::from_secs(60);

/// A TTL that no test can outlast, however slowly it runs.
pub(crate) const HOUR: Duration = Duration::from_secs(60 * 60);

/// Returns a deadline that only a failing test reaches. A lease with the TTL [`LONG`] lasts twice
/// as long. So if a waiter gets the lock before this deadline, the lease was released, and did not
/// merely expire.
pub(crate) fn soon() -> Deadline {
    Deadline::after(LONG / 2)
}

/// Returns how many names a test of growth uses: `full` if the variable `LOCKSET_FULL_SIZE` is set,
/// which takes many minutes, and otherwise a twentieth.
pub(crate) fn many_names(full: u32) -> u32 {
    if std::env::var_os("LOCKSET_FULL_SIZE").is_some() { full } else { full / 20 }
}

/// The TTL in the conformance suites where a check may wait for a lease to expire: after it has
/// killed the holder's process, or after a fault. Other leases last for [`LONG`], so they need no
/// renewal, and the suites fail if a release does not work.
pub(crate) const TTL: Duration = Duration::from_secs(8);

/// Defines a slow [suite](lockset_conformance::suite). `cargo test` skips it, and
/// `cargo xtask prove` runs it.
macro_rules! slow {
    ($($suite:tt)+) => {
        lockset_conformance::suite!(#[ignore = "slow: cargo xtask prove"] $($suite)+);
    };
}
pub(crate) use slow;

/// A lock in a store, and how to reach it from another process.
pub(crate) trait Store: Send + Sync + 'static {
    /// The test that the other process runs: see [`ProcessSubject::PEER`].
    const PEER: &'static str;

    /// Returns the store's address, a `#`, and the lock's name.
    fn address(&self) -> String;
    /// Opens the store. `address` is only the part before the `#`.
    fn locks(address: &str) -> Locks;
}

/// The lock of a [`Store`], for the conformance suites. Each handle has its own connection, as if
/// each handle were in a separate process.
pub(crate) struct Kept<S>(pub(crate) S);

impl<S: Store> Subject for Kept<S> {
    type Lock = RemoteLock;
    /// There are fewer rounds than by default, because each round needs several exchanges with the
    /// store, and a waiter may pause between two attempts.
    const ROUNDS: usize = 10;

    fn open(&self) -> RemoteLock {
        Self::connect(&self.address()).with_ttl(LONG).expect("a TTL")
    }
}

impl<S: Store> ProcessSubject for Kept<S> {
    const PEER: &'static str = S::PEER;

    fn address(&self) -> String {
        self.0.address()
    }

    fn connect(address: &str) -> RemoteLock {
        let (store, name) = address.rsplit_once('#').expect("an address names its lock");
        S::locks(store).mutex(name).and_then(|lock| lock.with_ttl(TTL)).expect("a lock")
    }
}

impl<S: Store> LeaseSubject for Kept<S> {
    fn open_brief(&self, ttl: Duration) -> RemoteLock {
        self.open().with_renewal(Renewal::Never).with_ttl(ttl).expect("a TTL")
    }
}

/// The lock of a `Kept`, used through its async methods.
pub(crate) struct Tasks<S>(pub(crate) Kept<S>);

impl<S: Store> Subject for Tasks<S> {
    type Lock = Blocking<RemoteLock>;
    const ROUNDS: usize = Kept::<S>::ROUNDS;

    fn open(&self) -> Self::Lock {
        Blocking::new(self.0.open())
    }
}

/// The lock of a `Kept`, used through its async methods and watched for deadlocks.
pub(crate) struct WatchedTasks<S>(pub(crate) Kept<S>);

impl<S: Store> Subject for WatchedTasks<S> {
    type Lock = Blocking<Checked<RemoteLock>>;
    const ROUNDS: usize = Kept::<S>::ROUNDS;

    fn open(&self) -> Self::Lock {
        Blocking::new(Checked::new(self.0.open()))
    }
}

/// Returns why a lease was lost, from the result of `release` or `run`.
#[track_caller]
pub(crate) fn loss_of(released: Result<(), Error>) -> Loss {
    let error = released.expect_err("the lease should be lost");
    assert_eq!(error.kind(), ErrorKind::Lost, "{error}");
    *error.source().and_then(|loss| loss.downcast_ref()).expect("the source is the loss")
}
