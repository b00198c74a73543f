//! Acquires, renews and releases locks. An attempt gives its request a place in the lock's queue.
//! The request holds the lock if the requests ahead of it in the queue leave room for it.
//!
//! An attempt is one transaction, which creates the request's key and reads the queue. The key may
//! already exist, because the answer to an earlier attempt was lost. The request then keeps its
//! place.
//!
//! The server may handle an unanswered attempt at any later time, even after the operation that
//! should undo it. The attempt's key would then live as long as its session (an etcd lease), and
//! other locks in the same session keep that session alive. So each operation that undoes such an
//! attempt also *recalls* all unanswered attempts of the session: it increments a count that the
//! server keeps for the session. Each attempt contains the count that its sender knows. If the
//! server has a different count, the attempt has no effect. Before the client replaces a session,
//! it ends that session on the server. After that, none of the session's attempts can succeed.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use etcd_client::{
    Compare, CompareOp, DeleteOptions, GetOptions, GetResponse, KeyValue, PutOptions, Txn, TxnOp,
    TxnOpResponse, TxnResponse,
};
use lockset_api::{Fence, Name};

use super::connection::{Session, term};
use super::error::failed;
use super::requests::{Claim, Inner, parse_key, queue_prefix, recall, recalls_key, request_key};
use super::wait::{Earlier, Queue};
use crate::Request;
use crate::servers::net::withdrawn;
use crate::store::{Attempt, Renewed, SlotState, StoreError, Withdrawn};

/// Makes one attempt, with as many exchanges as it takes to get an answer.
pub(super) async fn attempt(
    store: &Arc<Inner>,
    request: &Request,
    patience: Duration,
) -> Result<Attempt, StoreError> {
    let session = store.session(request.ttl).await?;
    match attempt_in(store, &session, request, patience).await {
        // The session had ended unnoticed, or was given up meanwhile.
        Err(error) if session.is_lost_after(&error) => {
            let session = store.session(request.ttl).await?;
            attempt_in(store, &session, request, patience).await
        }
        answer => answer,
    }
}

async fn attempt_in(
    store: &Arc<Inner>,
    session: &Arc<Session>,
    request: &Request,
    patience: Duration,
) -> Result<Attempt, StoreError> {
    let claim = store.claim(request, session)?;
    let mut allowed = if patience.is_zero() { Allowed::Since(0) } else { Allowed::Any };
    let mut in_doubt = claim.in_doubt;
    loop {
        let recalls = session.recalls();
        let taken = store.cluster.run(|link| {
            let txn = transaction(request, &claim, session, recalls, allowed);
            let mut client = link.client.kv_client();
            session.with_keep_alive(link, async move {
                let answer = client.txn(txn).await.map_err(failed)?;
                Ok((taken(request, recalls, &answer)?, term(answer.header())))
            })
        });
        let taken = taken.await.inspect_err(|error| {
            if (error.is_unreachable() || error.is_not_now()) && !in_doubt {
                store.requests.unchanged(request.id);
            }
        })?;
        in_doubt |= taken.repeated;
        match taken.value.0 {
            Taken::Recalled(recalls) => session.were_recalled(recalls),
            Taken::There(revision, queue) => {
                let is_its_turn = queue.is_its_turn();
                let queue = (!is_its_turn).then_some(queue);
                store.requests.answered(request.id, revision, queue, in_doubt);
                return Ok(if is_its_turn {
                    Attempt::Granted(fence(revision))
                } else {
                    // The remaining time of the holder's lease is unknown, but a watch reports when
                    // the lease ends.
                    Attempt::Queued { held: request.ttl }
                });
            }
            Taken::NotThere(queue) if queue.is_its_turn() => allowed = Allowed::Since(queue.seen),
            Taken::NotThere(_) => {
                if !in_doubt {
                    store.requests.forget(request.id);
                }
                return Ok(Attempt::Busy { held: request.ttl });
            }
        }
    }
}

/// Which earlier requests in the queue an attempt accepts. If the queue contains any other request,
/// the attempt has no effect.
#[derive(Clone, Copy)]
enum Allowed {
    /// All earlier requests are accepted, and the request waits behind them.
    Any,
    /// Only the requests that were created up to this revision. A read of the queue has shown that
    /// they leave room for the new request. With revision 0, no earlier request is accepted.
    Since(i64),
}

/// The outcome of an attempt's transaction.
enum Taken {
    /// The request is in the queue. The fields are the revision at which it joined, and the
    /// requests ahead of it.
    There(i64, Queue),
    /// The request was not added, because of other requests in the queue. The field lists them.
    NotThere(Queue),
    /// The session's attempts were recalled. The field is the current count of recalls.
    Recalled(i64),
}

fn transaction(
    request: &Request,
    claim: &Claim,
    session: &Session,
    recalls: i64,
    allowed: Allowed,
) -> Txn {
    let queue = queue_prefix(&request.names[0]);
    let count = recalls_key(session.id);
    let mut when = vec![Compare::version(count.as_str(), CompareOp::Equal, recalls)];
    if let Allowed::Since(revision) = allowed {
        // This condition is also true if the queue is empty.
        let newest = Compare::create_revision(queue.as_str(), CompareOp::Less, revision + 1);
        when.push(newest.with_prefix());
    }
    let put = TxnOp::put(
        claim.key.as_str(),
        note(request, claim),
        Some(PutOptions::new().with_lease(session.id)),
    );
    let read = TxnOp::get(queue, Some(GetOptions::new().with_prefix().with_keys_only()));
    let recalled = TxnOp::get(count, None);
    Txn::new().when(when).and_then([put, read.clone()]).or_else([recalled, read])
}

/// Returns the value of a key, for display: the holder, the note, and the time of the first
/// attempt.
fn note(request: &Request, claim: &Claim) -> String {
    let began = claim.began.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let note = request.note.as_deref().unwrap_or_default();
    format!("{}\n{note}\n{began}", request.holder)
}

fn taken(request: &Request, recalls: i64, answer: &TxnResponse) -> Result<Taken, StoreError> {
    let mut parts = answer.op_responses().into_iter();
    let (Some(first), Some(TxnOpResponse::Get(read))) = (parts.next(), parts.next()) else {
        return Err(StoreError::refused("etcd sent an unexpected answer"));
    };
    if let TxnOpResponse::Get(count) = first {
        let recalled = count.kvs().first().map_or(0, KeyValue::version);
        if recalled != recalls {
            return Ok(Taken::Recalled(recalled));
        }
    }
    let seen = answer.header().map_or(0, |header| header.revision());
    let (own, queue) = read_queue(request, &read, seen)?;
    Ok(match own {
        Some(revision) => Taken::There(revision, queue),
        None => Taken::NotThere(queue),
    })
}

/// Returns the revision at which the request's key was created, and the requests that are ahead of
/// this request. If the key does not exist, returns `None` and all requests.
pub(super) fn read_queue(
    request: &Request,
    read: &GetResponse,
    seen: i64,
) -> Result<(Option<i64>, Queue), StoreError> {
    let prefix = queue_prefix(&request.names[0]);
    let mut all = read.kvs().iter().map(|kv| {
        let (id, mode) = parse_key(kv.key(), &prefix).ok_or_else(|| foreign_key(kv))?;
        let key = String::from_utf8_lossy(kv.key()).into_owned();
        Ok((kv.create_revision(), id, Earlier { key, mode }))
    });
    let mut all: Vec<_> = all.by_ref().collect::<Result<_, StoreError>>()?;
    all.sort_by_key(|(revision, ..)| *revision);
    let own = all.iter().find(|(_, id, _)| *id == request.id).map(|(revision, ..)| *revision);
    let earlier = all.into_iter().filter(|(revision, ..)| own.is_none_or(|own| *revision < own));
    let earlier = earlier.map(|(.., earlier)| earlier).collect();
    Ok((own, Queue::new(request.mode, earlier, seen)))
}

fn foreign_key(kv: &KeyValue) -> StoreError {
    let key = String::from_utf8_lossy(kv.key());
    StoreError::refused(format!("the key {key:?} in a lock's queue was not created by Lockset"))
}

/// Converts a revision to a fence. Revisions start at 1, and rise with each change in the store.
pub(super) fn fence(revision: i64) -> Fence {
    Fence::new(revision.cast_unsigned())
}

/// Sends a keep-alive for the session, and checks that the key still exists and belongs to that
/// session.
pub(super) async fn renew(store: &Arc<Inner>, request: &Request) -> Result<Renewed, StoreError> {
    let Some(claim) = store.requests.of(request.id) else { return take_over(store, request).await };
    // If the claim has no revision, no answer has confirmed its key yet. In a renewal, that has
    // only one cause: another process has passed the lease to this process in a ticket, and an
    // earlier try to take the lease over has failed.
    let Some(revision) = claim.revision else { return take_over(store, request).await };
    if claim.is_over() {
        return Ok(Renewed::Gone);
    }
    let session = &claim.session;
    let key = claim.key.as_str();
    let kept = store.cluster.run(|link| {
        let mut client = link.client.kv_client();
        session.with_keep_alive(link, async move {
            let keys_only = GetOptions::new().with_keys_only();
            let read = client.get(key, Some(keys_only)).await.map_err(failed)?;
            let own = read.kvs().first().filter(|kv| kv.create_revision() == revision);
            Ok((own.map(KeyValue::lease), term(read.header())))
        })
    });
    match kept.await {
        Ok(answer) => match answer.value {
            (Some(id), since) if id == session.id => {
                store.requests.renewed(request.id, since + request.ttl);
                Ok(Renewed::Yes)
            }
            // The key belongs to another session: this process passed the lease to another process
            // in a ticket, and has received it back in a ticket.
            (Some(_), _) => take_over(store, request).await,
            (None, _) => Ok(Renewed::Gone),
        },
        Err(error) if session.is_lost_after(&error) => Ok(Renewed::Gone),
        Err(error) => Err(error),
    }
}

/// Renews a lease from another process's ticket, by moving its key to this process's session.
async fn take_over(store: &Arc<Inner>, request: &Request) -> Result<Renewed, StoreError> {
    let session = store.session(request.ttl).await?;
    match take_over_in(store, &session, request).await {
        // The session had ended unnoticed, or was given up meanwhile.
        Err(error) if session.is_lost_after(&error) => {
            let session = store.session(request.ttl).await?;
            take_over_in(store, &session, request).await
        }
        answer => answer,
    }
}

async fn take_over_in(
    store: &Arc<Inner>,
    session: &Arc<Session>,
    request: &Request,
) -> Result<Renewed, StoreError> {
    let claim = store.claim(request, session)?;
    let key = claim.key.as_str();
    let ours = PutOptions::new().with_lease(session.id).with_ignore_value();
    let is_there = Compare::create_revision(key, CompareOp::Greater, 0);
    let keys_only = GetOptions::new().with_keys_only();
    let txn = Txn::new()
        .when([is_there])
        .and_then([TxnOp::put(key, "", Some(ours)), TxnOp::get(key, Some(keys_only))]);
    let taken = store.cluster.run(|link| {
        let (mut client, txn) = (link.client.kv_client(), txn.clone());
        session.with_keep_alive(link, async move {
            let answer = client.txn(txn).await.map_err(failed)?;
            let revision = answer.op_responses().into_iter().find_map(|part| match part {
                TxnOpResponse::Get(read) => read.kvs().first().map(|kv| kv.create_revision()),
                _ => None,
            });
            Ok((revision, term(answer.header())))
        })
    });
    match taken.await?.value.0 {
        Some(revision) => {
            store.requests.answered(request.id, revision, None, false);
            Ok(Renewed::Yes)
        }
        None => {
            store.requests.forget(request.id);
            Ok(Renewed::Gone)
        }
    }
}

/// Removes the request's key, and makes sure that it cannot appear again.
pub(super) async fn release(store: &Inner, request: &Request) -> Result<Withdrawn, StoreError> {
    let claim = store.requests.of(request.id);
    let had_key = claim.as_ref().is_some_and(Claim::has_key);
    let txn = removal(request, claim.as_ref());
    let removed = store.cluster.run(|link| {
        let (mut client, txn) = (link.client.kv_client(), txn.clone());
        Box::pin(async move {
            let answer = client.txn(txn).await.map_err(failed)?;
            let deleted = answer.op_responses().into_iter().find_map(|part| match part {
                TxnOpResponse::Delete(delete) => Some(delete.deleted()),
                _ => None,
            });
            Ok(deleted.unwrap_or(0) > 0)
        })
    });
    let removed = match removed.await {
        Ok(removed) => removed,
        Err(error) => {
            if claim.is_none_or(|claim| !claim.session.is_lost_after(&error)) {
                return Err(error);
            }
            // The key has ended with its session.
            store.requests.forget(request.id);
            return Ok(Withdrawn::NotHeld);
        }
    };
    store.requests.forget(request.id);
    // If a repeated transaction finds no key although the request had one, then the first
    // transaction has removed the key. Only a removal by hand in the last second may have gone
    // unnoticed.
    withdrawn(removed.value || (removed.repeated && had_key), removed.repeated)
}

/// Returns the transaction that removes a request's key.
///
/// Normally, it removes the key only if the key still has the known revision. In three cases, it
/// removes the key whatever its revision: the revision is unknown, the session is lost, or an
/// attempt may still take effect. In the last case, it also recalls the session's attempts.
fn removal(request: &Request, claim: Option<&Claim>) -> Txn {
    let key = request_key(request);
    let delete = TxnOp::delete(key.as_str(), None);
    match claim {
        Some(claim) if claim.session.lost.is_set() => Txn::new().and_then([delete]),
        Some(claim) if claim.in_doubt => Txn::new().and_then([recall(&claim.session), delete]),
        Some(Claim { revision: Some(revision), .. }) => {
            let known = Compare::create_revision(key, CompareOp::Equal, *revision);
            Txn::new().when([known]).and_then([delete])
        }
        _ => Txn::new().and_then([delete]),
    }
}

/// Records a slot, which is the number of one run of a scheduled job. If too many slots are
/// recorded for `name`, removes the lowest ones.
pub(super) async fn record_slot(
    store: &Inner,
    name: &Name,
    slot: u64,
) -> Result<SlotState, StoreError> {
    let prefix = &queue_prefix(name).replacen("/lock/", "/slot/", 1);
    // With leading zeros, etcd sorts the keys by their numbers.
    let key = &format!("{prefix}{slot:020}");
    let recorded = store.cluster.run(|link| {
        Box::pin(async move {
            let mut client = link.client.kv_client();
            let is_missing = Compare::version(key.as_str(), CompareOp::Equal, 0);
            let add = Txn::new().when([is_missing]).and_then([TxnOp::put(key.as_str(), "", None)]);
            let is_added = client.txn(add).await.map_err(failed)?.succeeded();
            let keys = GetOptions::new().with_prefix().with_keys_only();
            let all = client.get(prefix.as_str(), Some(keys)).await.map_err(failed)?;
            let Some(least) = all.kvs().iter().nth_back(SlotState::KEPT - 1) else {
                return Ok(is_added);
            };
            let less = DeleteOptions::new().with_range(least.key());
            client.delete(prefix.as_str(), Some(less)).await.map_err(failed)?;
            Ok(is_added && key.as_bytes() >= least.key())
        })
    });
    Ok(SlotState::new_if(recorded.await?.value))
}
