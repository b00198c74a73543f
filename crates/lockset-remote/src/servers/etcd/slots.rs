//! Records slots. A slot is the number of one run of a scheduled job.

use lockset_api::Name;

use super::connection::Link;
use super::messages::{Compare, Delete, OpResponse, Put, Range, Txn, TxnOp};
use super::requests::Inner;
use crate::RequestId;
use crate::store::{SlotState, StoreError};

/// Records a slot. If too many slots are recorded for `name`, removes the lowest ones.
///
/// The key's value is a random id of this call, so a repeated exchange recognises its own record.
pub(super) async fn record(store: &Inner, name: &Name, slot: u64) -> Result<SlotState, StoreError> {
    let prefix = &store.keys().slots(name);
    // With leading zeros, etcd sorts the keys by their numbers.
    let key = &format!("{prefix}{slot:020}");
    let call = &RequestId::random().map_err(StoreError::refused)?.to_string();
    let recorded =
        store.cluster.run(|link| Box::pin(async move { add(&link, prefix, key, call).await }));
    Ok(recorded.await?.value)
}

async fn add(link: &Link, prefix: &str, key: &str, call: &str) -> Result<SlotState, StoreError> {
    let recorded = link.client.range(Range::prefix(prefix).keys_only()).await?;
    let mut keys: Vec<_> = recorded.kvs.iter().map(|kv| kv.key.as_slice()).collect();
    if let Err(at) = keys.binary_search(&key.as_bytes()) {
        keys.insert(at, key.as_bytes());
    }
    let least = keys[keys.len().saturating_sub(SlotState::KEPT)];
    if key.as_bytes() < least {
        return Ok(SlotState::Old);
    }
    let mut add = vec![TxnOp::from(Put::new(key, call))];
    if keys.len() > SlotState::KEPT {
        add.push(Delete::between(prefix, least).into());
    }
    // Since the read, other calls may have recorded this slot, and removed it as too old. So count
    // the slots from this one on. A colon is the character after the digits.
    let from_here = Range::between(key, format!("{prefix}:")).count_only();
    let reads = vec![Range::key(key).into(), from_here.into()];
    let is_missing = Compare::has_version(key, 0);
    let txn = Txn::when([is_missing], [add, reads.clone()].concat()).or_else(reads);
    let answers = link.client.txn(txn).await?.responses;
    let [.., OpResponse { range: Some(record), .. }, OpResponse { range: Some(from_here), .. }] =
        &answers[..]
    else {
        return Err(StoreError::refused("etcd sent an unexpected answer"));
    };
    let is_ours = record.kvs.iter().any(|kv| kv.value == call.as_bytes());
    let is_kept = usize::try_from(from_here.count).is_ok_and(|count| count <= SlotState::KEPT);
    Ok(SlotState::new_if(is_ours && is_kept))
}
