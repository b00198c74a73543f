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

use lockset_api::Fence;

use super::connection::{Answer, Link};
use super::error::{after_write, ends_in_not_now, is_full};
use super::keys::Keys;
use super::messages::{
    Compare, Delete, OpResponse, Put, Range, ResponseHeader, Txn, TxnOp, TxnResponse, revision,
    term,
};
use super::queue::{Queue, nearest};
use super::requests::{Claim, Inner, recall};
use super::session::Session;
use crate::holder::{MOVED, UNMOVED};
use crate::request::Request;
use crate::servers::net::withdrawn;
use crate::store::{Attempt, Renewed, StoreError, Withdrawn};

/// Makes one attempt, with as many exchanges as it takes to get an answer.
pub(super) async fn attempt(
    store: &Arc<Inner>,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    match attempt_in_any_session(store, request, time_left).await {
        // A try was not answered, and then a server refused temporarily, as when a leader dies.
        // That must not end a wait. The source tells the engine to withdraw the request in the end.
        Err(error) if ends_in_not_now(&error) && !time_left.is_zero() => {
            Err(StoreError::not_now(error))
        }
        answer => answer,
    }
}

async fn attempt_in_any_session(
    store: &Arc<Inner>,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    let session = store.session(request).await.map_err(StoreError::before_requests)?;
    match attempt_in(store, &session, request, time_left).await {
        // The session had ended unnoticed, or was given up meanwhile.
        Err(error) if session.is_lost_after(&error) => {
            let session = store.session(request).await?;
            attempt_in(store, &session, request, time_left).await
        }
        answer => answer,
    }
}

async fn attempt_in(
    store: &Arc<Inner>,
    session: &Arc<Session>,
    request: &Request,
    time_left: Duration,
) -> Result<Attempt, StoreError> {
    let claim = store.claim(request, session)?;
    let mut allowed = if time_left.is_zero() { Allowed::Since(0) } else { Allowed::Any };
    let mut in_doubt = claim.in_doubt;
    loop {
        let recalls = session.recalls();
        let taken = store.cluster.run_within(request.ttl, |link| {
            let txn = transaction(store.keys(), request, &claim, session, recalls, allowed);
            session.with_keep_alive(Arc::clone(&link), async move {
                let (mut taken, header) = match link.client.txn(txn).await {
                    Ok(answer) => (taken(store.keys(), request, recalls, &answer)?, answer.header),
                    Err(full) if is_full(&full) => {
                        let found = find_place(&link, store.keys(), request, session).await;
                        found.map_err(after_write)?.ok_or(full)?
                    }
                    Err(error) => return Err(error),
                };
                if let Taken::There(_, queue) | Taken::NotThere(_, queue) = &mut taken {
                    queue.settle(&link).await.map_err(after_write)?;
                }
                Ok((taken, term(header)))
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
            Taken::NotThere(seen, queue) if queue.is_its_turn() => allowed = Allowed::Since(seen),
            Taken::NotThere(..) => {
                if in_doubt {
                    // The engine does not release a request that was refused, so recall its
                    // unanswered tries here.
                    remove(store, request).await.map_err(StoreError::interrupted)?;
                } else {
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
    /// The request was not added, because of other requests in the queue. The fields are the
    /// store's revision at that time, and these requests.
    NotThere(i64, Queue),
    /// The session's attempts were recalled. The field is the current count of recalls.
    Recalled(i64),
}

fn transaction(
    keys: Keys<'_>,
    request: &Request,
    claim: &Claim,
    session: &Session,
    recalls: i64,
    allowed: Allowed,
) -> Txn {
    let queue = keys.queue(&request.names[0]);
    let count = keys.recalls(session.id);
    let mut when = vec![Compare::has_version(&count, recalls)];
    if let Allowed::Since(revision) = allowed {
        when.push(Compare::all_created_before(&queue, revision + 1));
    }
    let put = Put::new(&claim.key, note(request, claim)).in_session(session.id);
    let own = TxnOp::from(Range::key(&claim.key).keys_only());
    let read = TxnOp::from(nearest(&queue, request.mode));
    let recalled = Range::key(count);
    Txn::when(when, [put.into(), own.clone(), read.clone()]).or_else([recalled.into(), own, read])
}

/// Returns the value of a key, for display: the holder, the note, and the time of the first
/// attempt.
fn note(request: &Request, claim: &Claim) -> String {
    let began = claim.began.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let note = request.note.as_deref().unwrap_or_default();
    format!("{}\n{note}\n{began}", request.holder)
}

fn taken(
    keys: Keys<'_>,
    request: &Request,
    recalls: i64,
    answer: &TxnResponse,
) -> Result<Taken, StoreError> {
    let [first, OpResponse { range: Some(own), .. }, OpResponse { range: Some(read), .. }] =
        &answer.responses[..]
    else {
        return Err(StoreError::refused("etcd sent an unexpected answer"));
    };
    if let Some(count) = &first.range {
        let recalled = count.kvs.first().map_or(0, |kv| kv.version);
        if recalled != recalls {
            return Ok(Taken::Recalled(recalled));
        }
    }
    let own = own.kvs.first().map(|kv| kv.create_revision);
    let queue = Queue::new(keys, request, own, read);
    Ok(match own {
        Some(revision) => Taken::There(revision, queue),
        None => Taken::NotThere(revision(answer.header), queue),
    })
}

/// Reads the request's place, after a full database has refused the attempt. The key may exist all
/// the same, from this attempt or an earlier one. Returns `None` if the request has no key.
async fn find_place(
    link: &Link,
    keys: Keys<'_>,
    request: &Request,
    session: &Session,
) -> Result<Option<(Taken, Option<ResponseHeader>)>, StoreError> {
    let read = link.client.range(Range::with_session(&keys.request(request))).await?;
    let Some(own) = read.kvs.iter().find(|kv| kv.lease == session.id) else { return Ok(None) };
    let created = own.create_revision;
    let ahead = nearest(&keys.queue(&request.names[0]), request.mode).created_before(created);
    let ahead = link.client.range(ahead).await?;
    let queue = Queue::new(keys, request, Some(created), &ahead);
    Ok(Some((Taken::There(created, queue), read.header)))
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
        session.with_keep_alive(Arc::clone(&link), async move {
            let read = link.client.range(Range::with_session(key)).await?;
            let own = read.kvs.first().filter(|kv| kv.create_revision == revision);
            Ok((own.map(|kv| kv.lease), term(read.header)))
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
    let session = store.session(request).await?;
    match take_over_in(store, &session, request).await {
        // The session had ended unnoticed, or was given up meanwhile.
        Err(error) if session.is_lost_after(&error) => {
            let session = store.session(request).await?;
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
    let taken = store.cluster.run(|link| {
        session.with_keep_alive(Arc::clone(&link), async move {
            loop {
                let read = link.client.range(Range::key(key)).await?;
                let Some(kv) = read.kvs.first() else { return Ok((None, term(read.header))) };
                // The lease may be passed on again. A late copy must not take its key back.
                let unchanged = Compare::modified_at(key, kv.mod_revision);
                let value = String::from_utf8_lossy(&kv.value).replacen(UNMOVED, MOVED, 1);
                let ours = Put::new(key, value).in_session(session.id);
                let answer = link.client.txn(Txn::when([unchanged], [ours.into()])).await?;
                if answer.succeeded {
                    return Ok((Some(kv.create_revision), term(answer.header)));
                }
            }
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
    let had_key = store.requests.of(request.id).is_some_and(|claim| claim.has_key());
    let removed = remove(store, request).await?;
    // If a repeated transaction finds no key although the request had one, then the first
    // transaction has removed the key. Only a removal by hand in the last second may have gone
    // unnoticed.
    withdrawn(removed.value || (removed.repeated && had_key), removed.repeated)
}

/// Removes the request's key and its claim. The answer says whether the key existed.
async fn remove(store: &Inner, request: &Request) -> Result<Answer<bool>, StoreError> {
    let claim = store.requests.of(request.id);
    let txn = removal(store.keys(), request, claim.as_ref());
    let key = &store.keys().request(request);
    let had_key = claim.as_ref().is_some_and(Claim::has_key);
    let removed = store.cluster.run(|link| {
        let txn = txn.clone();
        Box::pin(async move {
            match link.client.txn(txn).await {
                Ok(answer) => {
                    let delete = answer.responses.into_iter().find_map(|part| part.delete);
                    let existed = delete.is_some_and(|delete| delete.deleted > 0);
                    Ok(Removed { existed, is_complete: true })
                }
                // A full database accepts a deletion outside of a transaction. If that finds no
                // key, the refused transaction may have removed the key.
                Err(error) if is_full(&error) => {
                    let delete = link.client.delete(Delete::key(key)).await.map_err(after_write)?;
                    Ok(Removed { existed: delete.deleted > 0 || had_key, is_complete: false })
                }
                Err(error) => Err(error),
            }
        })
    });
    let Answer { value: removed, repeated } = match removed.await {
        Ok(removed) => removed,
        Err(error) => {
            if claim.as_ref().is_none_or(|claim| !claim.session.is_lost_after(&error)) {
                return Err(error);
            }
            // The key has ended with its session.
            Answer { value: Removed { existed: false, is_complete: true }, repeated: false }
        }
    };
    if !removed.is_complete && claim.is_some_and(|claim| claim.in_doubt) {
        // The session's maintenance recalls the attempt when the database has room.
        store.requests.end(request.id);
    } else {
        store.requests.forget(request.id);
    }
    Ok(Answer { value: removed.existed, repeated })
}

/// The outcome of the removal of a key.
struct Removed {
    existed: bool,
    /// Whether the whole [`removal`] has run, including its recall if it has one.
    is_complete: bool,
}

/// Returns the transaction that removes a request's key.
///
/// Normally, it removes the key only if the key still has the known revision. In three cases, it
/// removes the key whatever its revision: the revision is unknown, the session is lost, or an
/// attempt may still take effect. In the last case, it also recalls the session's attempts.
fn removal(keys: Keys<'_>, request: &Request, claim: Option<&Claim>) -> Txn {
    let key = keys.request(request);
    let delete = TxnOp::from(Delete::key(&key));
    match claim {
        Some(claim) if claim.session.lost.is_set() => Txn::always([delete]),
        Some(claim) if claim.in_doubt => Txn::always([recall(keys, &claim.session), delete]),
        Some(Claim { revision: Some(revision), .. }) => {
            let known = Compare::created_at(key, *revision);
            Txn::when([known], [delete])
        }
        _ => Txn::always([delete]),
    }
}
