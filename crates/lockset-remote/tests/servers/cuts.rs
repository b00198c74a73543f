//! Cuts the connection at every step of an acquire, a renewal, a release and a hand-over, in both
//! directions. The results that callers get must be correct, fences must rise, and the lock must be
//! free in the end.

use lockset_api::{Deadline, End, Error, ErrorKind, Fence, Loss, Optional, block_on};
use lockset_remote::{RemoteLease, RemoteLock};
use testbed::Direction::{self, Replies, Requests};

use crate::common::loss_of;
use crate::server::{self, LONG, Server, behind, named, soon, unique};

/// Defines three tests for each server. Each test runs many rounds. Each round cuts the connection
/// once, one step later than the previous round did. In the two slow tests, a step is `$requests`
/// bytes of the requests, or `$replies` bytes of the replies. These steps are small enough to hit
/// each message. The step sizes are prime numbers, so that the cuts fall at varying places in the
/// messages. The steps of the third, quick test are 13 times as long. For `$least`, see
/// [`cut_every`].
macro_rules! cut {
    ($($(#[$only:meta])? $name:ident: $server:ident, every $requests:literal or $replies:literal of
        $least:literal bytes;)+) => { $(
        $(#[$only])?
        mod $name {
            use super::*;

            #[test]
            fn sampled_cuts_leave_nothing_locked() {
                cut_every::<crate::server::kinds::$server>(13 * $requests, Requests, $least);
                cut_every::<crate::server::kinds::$server>(13 * $replies, Replies, $least);
            }

            #[test]
            #[ignore = "slow: cargo xtask prove"]
            fn cut_requests_leave_nothing_locked() {
                cut_every::<crate::server::kinds::$server>($requests, Requests, $least);
            }

            #[test]
            #[ignore = "slow: cargo xtask prove"]
            fn cut_replies_leave_nothing_locked() {
                cut_every::<crate::server::kinds::$server>($replies, Replies, $least);
            }
        }
    )+ };
}

cut! {
    #[cfg(feature = "etcd")]
    etcd: Etcd, every 7 or 7 of 500 bytes;
    #[cfg(feature = "mysql")]
    mysql: MariaDb, every 97 or 29 of 500 bytes;
    #[cfg(feature = "postgres")]
    postgres: Postgres, every 61 or 61 of 200 bytes;
    #[cfg(feature = "postgres")]
    rows: Rows, every 61 or 61 of 200 bytes;
    #[cfg(feature = "redis")]
    redis: Redis, every 5 or 5 of 200 bytes;
    #[cfg(feature = "zookeeper")]
    zookeeper: ZooKeeper, every 5 or 5 of 200 bytes;
}

#[cfg(feature = "redis")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn cuts_leave_no_plain_key() {
    cut_every::<crate::redis::plain::Plain>(5, Requests, 200);
    cut_every::<crate::redis::plain::Plain>(5, Replies, 100);
}

/// Runs one [`round`] after another, and cuts the connection `step` bytes later in each. Stops when
/// a round finishes before its cut is due. That complete round must have sent more than `least`
/// bytes in `direction`.
fn cut_every<S: Server>(step: usize, direction: Direction, least: u64) {
    let (name, (wire, url)) = (unique(), behind(S::shared()));
    // If a cut leaves a lease behind, the test fails before the lease expires.
    let job = |url: &str| named(url, &name, LONG);
    let (one, other, direct) = (job(&url), job(&url), job(&S::shared_url()));
    // The first round creates everything that is created only once, so that all later rounds are
    // alike.
    round::<S>(&one, &other);
    let mut before = None;
    for byte in (0..).step_by(step) {
        wire.cut_once_after(byte, direction);
        let fences = round::<S>(&one, &other);
        if wire.is_cut_pending() {
            assert!(byte > least, "the round ended before byte {byte}, so it was not complete");
            return;
        }
        let lease = direct.lock_until(soon()).optional().unwrap();
        let lease =
            lease.unwrap_or_else(|| panic!("the lock is still taken after a cut at {byte}"));
        let all = before.into_iter().chain(fences).chain([lease.fence()]);
        assert!(all.is_sorted_by(|before, after| before < after), "fences fell at {byte}");
        before = Some(lease.fence());
        server::release(lease);
    }
}

/// Acquires, renews and releases a lease, and hands the lock over to a waiter. Each step may fail
/// because of a cut. Returns the fences in the order of the grants.
fn round<S: Server>(one: &RemoteLock, other: &RemoteLock) -> Vec<Fence> {
    let mut fences = Vec::new();
    let Some(first) = unless_cut::<S, _>(one.lock()) else { return fences };
    fences.push(first.fence());
    unless_cut::<S, _>(first.renew());
    let waiting = other.request(Deadline::NEVER);
    if unless_cut::<S, _>(one.try_lock().optional()).flatten().is_some() {
        assert!(S::ENDS_WITH_CONNECTION, "two clients hold the lock");
        let told = first.lost().wait(soon());
        assert_eq!(told, Some(End::Lost(Loss::Revoked)), "two clients hold the lock");
    }
    release::<S>(first);
    // After a cut, the client may still be trying to release the first lease. The waiter waits
    // until that release succeeds.
    if let Some(second) = unless_cut::<S, _>(block_on(waiting).optional()) {
        let second = second.expect("a wait without a deadline ended without a lease");
        fences.push(second.fence());
        release::<S>(second);
    }
    fences
}

fn release<S: Server>(lease: RemoteLease) {
    match lease.release() {
        // Either the server released the lock, but its answer was lost, and a second try found
        // nothing to release. Or the lease ended with its connection.
        Err(error) if error.kind() == ErrorKind::Lost => {
            assert_eq!(loss_of(Err(error)), Loss::Revoked)
        }
        released => drop(unless_cut::<S, _>(released)),
    }
}

/// Returns the result, or `None` for an error that a cut may cause. Panics for any other error.
fn unless_cut<S: Server, T>(outcome: Result<T, Error>) -> Option<T> {
    match outcome {
        Ok(value) => Some(value),
        Err(error) => match error.kind() {
            ErrorKind::Unknown | ErrorKind::Unavailable => None,
            ErrorKind::Lost if S::ENDS_WITH_CONNECTION => None,
            _ => panic!("{error:?}"),
        },
    }
}
