//! Renews many leases with one call to each node. Each lease is decided as if it were alone.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::oneshot;
use tokio::time::timeout_at;

use super::held::{Held, Renewal};
use super::node::{Exchange, Node, limit};
use super::quorum::Quorum;
use crate::clock::now;
use crate::request::Request;
use crate::store::{Renewed, StoreError};

type Answer = Result<Renewed, StoreError>;

pub(super) async fn renew(quorum: &Arc<Quorum>, requests: &[&Request]) -> Vec<Answer> {
    let mut replies: Vec<_> = quorum.nodes.iter().map(|_| Vec::new()).collect();
    let mut batch = Vec::new();
    let mut decisions = Vec::new();
    for request in requests {
        let held = Held::of(quorum, request);
        batch.push(Arc::clone(&held.request));
        let renewal = Renewal::start(quorum, held, |node, _| expect(&mut replies[node]));
        decisions.push(tokio::spawn(renewal.decide()));
    }
    let Some(ttl) = requests.iter().map(|request| request.ttl).min() else { return Vec::new() };
    // The calls begin after the renewals, which count the votes from their own start.
    for (node, replies) in quorum.nodes.iter().zip(replies) {
        tokio::spawn(ask(Arc::clone(node), batch.clone(), now() + limit(ttl), replies));
    }
    // A lease that lacks votes may take longer than the caller waits, which is a quarter of the
    // TTL. That must not fail the other leases.
    let until = now() + limit(ttl) * 9 / 8;
    let mut answers = Vec::new();
    for decision in decisions {
        let decided = timeout_at(until.into(), decision).await.map_err(StoreError::interrupted);
        answers.push(decided.and_then(|task| task.map_err(StoreError::interrupted)?));
    }
    answers
}

/// Returns a node's answer about one lease, and adds its sender to `replies`.
fn expect(replies: &mut Vec<oneshot::Sender<Answer>>) -> Exchange<Answer> {
    let (reply, answer) = oneshot::channel();
    replies.push(reply);
    Box::pin(async { answer.await.map_err(StoreError::interrupted)? })
}

async fn ask(
    node: Arc<Node>,
    batch: Vec<Arc<Request>>,
    until: Instant,
    replies: Vec<oneshot::Sender<Answer>>,
) {
    let requests: Vec<&Request> = batch.iter().map(Arc::as_ref).collect();
    let answers = node.call(until, |store| store.renew_many(&requests)).await;
    let answers = answers.unwrap_or_else(|error| batch.iter().map(|_| Err(error.copy())).collect());
    for (reply, answer) in replies.into_iter().zip(answers) {
        drop(reply.send(answer));
    }
}
