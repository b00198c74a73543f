//! Delays or loses one message at a time, of every exchange and in both directions. The client then
//! repeats its request, so the server may get the request twice, and a copy after the release.

use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Error, ErrorKind, Optional, block_on};
use lockset_remote::{Locks, SlotState};
use testbed::Direction::{self, Replies, Requests};

use crate::server::{Server, behind, locks, release, soon};

macro_rules! repeats {
    ($($(#[$only:meta])? $name:ident: $server:ident;)+) => { $(
        $(#[$only])?
        mod $name {
            use super::*;

            #[test]
            #[ignore = "slow: cargo xtask prove"]
            fn late_messages_do_no_harm() {
                disturb_each_message::<crate::server::kinds::$server>(Fate::Late);
            }

            #[test]
            fn lost_messages_do_no_harm() {
                disturb_each_message::<crate::server::kinds::$server>(Fate::Lost);
            }
        }
    )+ };
}

repeats! {
    #[cfg(feature = "etcd")]
    etcd: Etcd;
    #[cfg(feature = "mysql")]
    mysql: MariaDb;
    #[cfg(feature = "postgres")]
    postgres: Postgres;
    #[cfg(feature = "postgres")]
    rows: Rows;
    #[cfg(feature = "redis")]
    redis: Redis;
    #[cfg(feature = "zookeeper")]
    zookeeper: ZooKeeper;
}

#[cfg(feature = "redis")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn late_and_lost_messages_leave_no_plain_key() {
    disturb_each_message::<crate::redis::plain::Plain>(Fate::Late);
    disturb_each_message::<crate::redis::plain::Plain>(Fate::Lost);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The message arrives when the client has done everything else.
    Late,
    /// The connection breaks instead.
    Lost,
}

/// How many rounds run side by side. Most of them wait for a time limit.
const SIDE_BY_SIDE: u64 = 8;

/// A lease that is left behind outlasts its round. ZooKeeper allows no longer TTL.
const TTL: Duration = Duration::from_secs(90);

/// Longer than the time limit of an exchange.
const GIVEN_UP: Duration = Duration::from_secs(6);

fn disturb_each_message<S: Server>(fate: Fate) {
    let server = S::own();
    let direct = locks(&S::url_at(&server.addrs()));
    direct.record_slot("first", 0).unwrap();
    release(direct.mutex("first").unwrap().lock().unwrap());
    for direction in [Requests, Replies] {
        let mut disturbed = 0;
        for first in (0..).step_by(SIDE_BY_SIDE as usize) {
            let round = |message| round(&server, &direct, fate, direction, message);
            let hits = thread::scope(|scope| {
                let messages = first..first + SIDE_BY_SIDE;
                let rounds: Vec<_> = messages.map(|n| scope.spawn(move || round(n))).collect();
                rounds.into_iter().map(|round| u64::from(round.join().unwrap())).sum::<u64>()
            });
            disturbed += hits;
            if hits < SIDE_BY_SIDE {
                break;
            }
        }
        assert!(disturbed >= 5, "a round had only {disturbed} messages");
    }
}

/// Makes every kind of exchange, and disturbs one message. Returns false if there were not that
/// many messages.
fn round<S: Server>(
    server: &S,
    direct: &Locks,
    fate: Fate,
    direction: Direction,
    message: u64,
) -> bool {
    let name = format!("{fate:?}-{direction:?}-{message}");
    let (wire, url) = behind(server);
    let client = locks(&url);
    let lock = client.mutex(&name).unwrap().with_ttl(TTL).unwrap();
    let other = direct.mutex(&name).unwrap().with_ttl(TTL).unwrap();
    release(lock.lock().unwrap());
    match fate {
        Fate::Late => wire.hold_message(message, direction),
        Fate::Lost => wire.lose_message(message, direction),
    }

    let slot = unless_disturbed(client.record_slot(&name, 1));
    assert_ne!(slot, Some(SlotState::Old), "{name}: a new slot counts as run");
    if let Some(lease) =
        unless_disturbed(lock.lock_until(Deadline::after(GIVEN_UP)).optional()).flatten()
    {
        unless_disturbed(lease.renew());
        unless_disturbed(lease.release());
    }
    // A late release keeps the lock taken.
    if let Some(held) = other.lock_until(Deadline::after(GIVEN_UP)).optional().unwrap() {
        let tried = unless_disturbed(lock.try_lock().optional()).flatten();
        assert!(tried.is_none(), "{name}: two holders");
        let waiting = lock.request(Deadline::after(GIVEN_UP * 2));
        unless_disturbed(client.inspect(&name));
        let fence = held.fence();
        release(held);
        if let Some(next) = unless_disturbed(block_on(waiting).optional()).flatten() {
            assert!(next.fence() > fence, "{name}: the fence fell");
            unless_disturbed(next.release());
        }
    }
    // Let the client finish its releases, if it can do that without the late message.
    if let Some(held) = other.lock_until(Deadline::after(GIVEN_UP)).optional().unwrap() {
        release(held);
    }

    let was_disturbed = wire.let_go();
    let free = other.lock_until(soon()).optional().unwrap();
    release(free.unwrap_or_else(|| panic!("{name}: the lock stays taken")));
    if slot.is_some() {
        assert_eq!(direct.record_slot(&name, 1).unwrap(), SlotState::Old, "{name}");
    }
    was_disturbed
}

/// Returns the result, or `None` for an error that a late or lost message may cause.
fn unless_disturbed<T>(outcome: Result<T, Error>) -> Option<T> {
    let expected = [ErrorKind::Unknown, ErrorKind::Unavailable, ErrorKind::Lost];
    outcome.inspect_err(|error| assert!(expected.contains(&error.kind()), "{error}")).ok()
}
