//! Acquires and releases locks.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use lockset_api::Fence;

use super::connection::{Answer, column};
use super::{RowLeases, array, interval, literal};
use crate::clock::now;
use crate::mutex::Mutex;
use crate::request::{Request, RequestId};
use crate::servers::net::withdrawn;
use crate::servers::pool::Need;
use crate::servers::postgres::hold_back::HeldBack;
use crate::store::{Attempt, Passed, StoreError, Withdrawn};

/// How long a waiter keeps its place after an attempt.
const STAY: Duration = Duration::from_secs(20);

/// A waiter repeats its attempt at least this often. So it keeps its place if two attempts fail.
const REFRESH: Duration = Duration::from_secs(5);

/// A waiter has its TTL, within these limits, to claim a lock that was handed over to it. That is
/// enough for several polls, and is all that the waiters of a dead store cost those behind them.
const SHORTEST_CLAIM: Duration = Duration::from_secs(1);
const LONGEST_CLAIM: Duration = Duration::from_secs(5);

/// A store sweeps with its first release, and then with each release of this number.
const SWEEP_EVERY: u32 = 32;

/// How long a doubt is kept if its request is neither repeated nor released.
const LONGEST_UNACKED: Duration = Duration::from_secs(600);

pub(super) async fn attempt(
    store: &RowLeases,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    let server = &store.server;
    // The waiter is known before the server can call it.
    let waiter = server.waiters.add(request.id)?;
    let stay = time_left.min(STAY);
    let arguments = [
        subject(request),
        format!("{}, {}", request.mode.weight(), request.mode.limit()),
        interval(request.ttl),
        interval(stay),
        interval(request.ttl.clamp(SHORTEST_CLAIM, LONGEST_CLAIM)),
        literal(&request.holder),
        request.note.as_deref().map_or_else(|| "NULL".into(), literal),
        literal(&waiter.channel),
    ];
    let arguments = arguments.join(", ");
    let mut reply = ask(store, request, &arguments).await?;
    if matches!(reply, Reply::OtherServer) {
        reply = ask(store, request, &arguments).await?;
    }
    let answer = match reply {
        Reply::Attempted(answer) => answer,
        Reply::HeldBack(held_back) if stay.is_zero() => return Err(held_back.error()),
        Reply::HeldBack(held_back) => {
            waiter.keep();
            return Ok(Attempt::Queued { held: held_back.left().min(REFRESH) });
        }
        Reply::OtherServer => return Err(StoreError::not_now("it has just restarted")),
    };
    let row = answer.row()?;
    if let Some(fence) = column(row, 0)? {
        return Ok(Attempt::Granted(Fence::new(fence)));
    }
    let held = column(row, 1)?.map_or(REFRESH, Duration::from_millis).min(REFRESH);
    if stay.is_zero() {
        return Ok(Attempt::Busy { held });
    }
    waiter.keep();
    Ok(Attempt::Queued { held })
}

enum Reply {
    Attempted(Answer),
    HeldBack(HeldBack),
    /// The connection leads to another server than before. A new one finds out about it.
    OtherServer,
}

/// Calls `lease_attempt`, unless the lock may be held back.
async fn ask(store: &RowLeases, request: &Request, arguments: &str) -> Result<Reply, StoreError> {
    let server = &store.server;
    let tables = &server.tables;
    let mut was_in_doubt = None;
    let mut held_back = None;
    let statement = || {
        let (serial, voids_earlier) = store.unacked.send(request.id);
        was_in_doubt.get_or_insert(voids_earlier);
        let condition;
        (condition, held_back) = server.known.condition(request);
        // The server evaluates such a condition first, and then does not call the function.
        format!(
            "SELECT * FROM {tables}lease_attempt({arguments}, {serial}, {voids_earlier})
            WHERE {condition}"
        )
    };
    let answer = server.ask(Need::Ordinary, request.ttl, statement).await;
    let is_settled = match &answer {
        Ok(answer) if answer.rows.is_empty() => !answer.is_repeated && was_in_doubt == Some(false),
        Ok(_) => true,
        Err(error) => !error.may_have_acted() && was_in_doubt == Some(false),
    };
    if is_settled {
        store.unacked.settle(request.id);
    }
    match (answer, held_back) {
        (Err(error), _) if was_in_doubt.is_none() => Err(error.before_requests()),
        (Err(error), _) => Err(error),
        (Ok(_), Some(held_back)) => Ok(Reply::HeldBack(held_back)),
        (Ok(answer), None) if answer.rows.is_empty() => {
            server.pool.clear();
            Ok(Reply::OtherServer)
        }
        (Ok(answer), None) => Ok(Reply::Attempted(answer)),
    }
}

pub(super) async fn let_pass(store: &RowLeases, request: &Request) -> Result<Passed, StoreError> {
    let call = format!("SELECT {}lease_let_pass({})", store.server.tables, subject(request));
    let answer = store.server.ask(Need::Ordinary, request.ttl, || call.clone()).await?;
    Ok(if answer.is_true()? { Passed::Some } else { Passed::None })
}

pub(super) async fn release(store: &RowLeases, request: &Request) -> Result<Withdrawn, StoreError> {
    let server = &store.server;
    server.waiters.remove(request.id);
    let tables = &server.tables;
    let serial = store.unacked.bound(request.id).map_or("NULL".into(), |it| it.to_string());
    let mut call = format!("SELECT {tables}lease_release({}, {serial})", subject(request));
    // Relaxed: the count guards no other data.
    if store.releases.fetch_add(1, Ordering::Relaxed).is_multiple_of(SWEEP_EVERY) {
        call += &format!("; SELECT {tables}lease_sweep('{}')", request.id);
        store.unacked.sweep();
    }
    let answer = server.ask(Need::Urgent, request.ttl, || call.clone()).await?;
    store.unacked.settle(request.id);
    withdrawn(answer.is_true()?, answer.is_repeated)
}

/// The requests with an attempt that has not been answered, and so may still reach the server.
///
/// Each attempt has a serial number. The next attempt or the release of such a request tells the
/// server that the attempts with lower numbers are void.
#[derive(Default)]
pub(super) struct Unacked(Mutex<Unanswered>);

#[derive(Default)]
struct Unanswered {
    sent: HashMap<RequestId, Instant>,
    serial: u64,
}

impl Unacked {
    /// Records an attempt. Returns its serial number, and whether an earlier one is unanswered.
    fn send(&self, id: RequestId) -> (u64, bool) {
        let mut unanswered = self.0.lock();
        unanswered.serial += 1;
        (unanswered.serial, unanswered.sent.insert(id, now()).is_some())
    }

    /// Returns a number above those of all attempts so far, if one of the request is unanswered.
    fn bound(&self, id: RequestId) -> Option<u64> {
        let unanswered = self.0.lock();
        unanswered.sent.contains_key(&id).then_some(unanswered.serial + 1)
    }

    fn settle(&self, id: RequestId) {
        self.0.lock().sent.remove(&id);
    }

    fn sweep(&self) {
        let now = now();
        self.0.lock().sent.retain(|_, sent| *sent + LONGEST_UNACKED > now);
    }
}

/// Returns the first two arguments of each function: the request's id and its names.
fn subject(request: &Request) -> String {
    format!("'{}', {}", request.id, array(request.names.iter().map(|name| literal(name.as_str()))))
}
