//! Records slots. A slot is the number of one run of a scheduled job.

use etcd_client::{
    Compare, CompareOp, DeleteOptions, GetOptions, KeyValue, Txn, TxnOp, TxnOpResponse,
};
use lockset_api::Name;

use super::connection::Link;
use super::error::failed;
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
    let mut client = link.client.kv_client();
    let keys_only = GetOptions::new().with_prefix().with_keys_only();
    let recorded = client.get(prefix, Some(keys_only)).await.map_err(failed)?;
    let mut keys: Vec<_> = recorded.kvs().iter().map(KeyValue::key).collect();
    if let Err(at) = keys.binary_search(&key.as_bytes()) {
        keys.insert(at, key.as_bytes());
    }
    let least = keys[keys.len().saturating_sub(SlotState::KEPT)];
    if key.as_bytes() < least {
        return Ok(SlotState::Old);
    }
    let mut add = vec![TxnOp::put(key, call, None)];
    if keys.len() > SlotState::KEPT {
        add.push(TxnOp::delete(prefix, Some(DeleteOptions::new().with_range(least))));
    }
    // Since the read, other calls may have recorded this slot, and removed it as too old. So count
    // the slots from this one on. A colon is the character after the digits.
    let from_here = GetOptions::new().with_range(format!("{prefix}:")).with_count_only();
    let reads = vec![TxnOp::get(key, None), TxnOp::get(key, Some(from_here))];
    let is_missing = Compare::version(key, CompareOp::Equal, 0);
    let txn = Txn::new().when([is_missing]).and_then([add, reads.clone()].concat()).or_else(reads);
    let answers = client.txn(txn).await.map_err(failed)?.op_responses();
    let [.., TxnOpResponse::Get(record), TxnOpResponse::Get(from_here)] = &answers[..] else {
        return Err(StoreError::refused("etcd sent an unexpected answer"));
    };
    let is_ours = record.kvs().iter().any(|kv| kv.value() == call.as_bytes());
    let is_kept = usize::try_from(from_here.count()).is_ok_and(|count| count <= SlotState::KEPT);
    Ok(SlotState::new_if(is_ours && is_kept))
}
