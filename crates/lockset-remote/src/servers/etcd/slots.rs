//! Records slots. A slot is the number of one run of a scheduled job.

use lockset_api::Name;

use super::connection::Link;
use super::error::{after_write, is_full};
use super::messages::{Compare, Delete, OpResponse, Put, Range, RangeResponse, Txn, TxnOp};
use super::requests::Inner;
use crate::store::{SlotState, StoreError};
use crate::{RequestId, SlotNotes, Slots};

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

pub(super) async fn read(store: &Inner, name: &Name) -> Result<Slots, StoreError> {
    let prefixes = &[store.keys().slots(name), store.keys().slot_notes(name)];
    let reads = || prefixes.each_ref().map(|prefix| Range::prefix(prefix).keys_only().into());
    let answer = store
        .cluster
        .run(|link| Box::pin(async move { link.client.txn(Txn::always(reads())).await }));
    let answers = answer.await?.value.responses;
    let [OpResponse { range: Some(recorded), .. }, OpResponse { range: Some(notes), .. }] =
        &answers[..]
    else {
        return Err(StoreError::refused("etcd sent an unexpected answer"));
    };
    let recorded = ends_of_keys(recorded, &prefixes[0]).filter_map(|slot| slot.parse().ok());
    Ok(Slots::new(recorded, ends_of_keys(notes, &prefixes[1]).map(String::from)))
}

pub(super) async fn note(store: &Inner, name: &Name, notes: &SlotNotes) -> Result<(), StoreError> {
    let prefix = store.keys().slot_notes(name);
    let mut steps = vec![TxnOp::from(Put::new([&prefix, notes.added()].concat(), ""))];
    steps.extend(notes.removed().map(|note| Delete::key([&prefix, note].concat()).into()));
    let steps = &steps;
    let answer = store
        .cluster
        .run(|link| Box::pin(async move { link.client.txn(Txn::always(steps.clone())).await }));
    answer.await.map(drop)
}

fn ends_of_keys<'a>(found: &'a RangeResponse, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    found.kvs.iter().filter_map(move |kv| str::from_utf8(&kv.key).ok()?.strip_prefix(prefix))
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
    let reads = vec![Range::key(key).into(), from_here.clone().into()];
    let is_missing = Compare::has_version(key, 0);
    let txn = Txn::when([is_missing], [add, reads.clone()].concat()).or_else(reads);
    let answers = match link.client.txn(txn).await {
        Ok(answer) => answer.responses,
        // The slot may be recorded all the same, and no later call would recognise the record.
        Err(full) if is_full(&full) => {
            let record = link.client.range(Range::key(key)).await.map_err(after_write)?;
            if record.kvs.is_empty() {
                return Err(full);
            }
            let from_here = link.client.range(from_here).await.map_err(after_write)?;
            return Ok(state(call, &record, &from_here));
        }
        Err(error) => return Err(error),
    };
    let [.., OpResponse { range: Some(record), .. }, OpResponse { range: Some(from_here), .. }] =
        &answers[..]
    else {
        return Err(StoreError::refused("etcd sent an unexpected answer"));
    };
    Ok(state(call, record, from_here))
}

/// Returns a call's result, given the slot's record and the count of the slots from that slot on.
fn state(call: &str, record: &RangeResponse, from_here: &RangeResponse) -> SlotState {
    let is_ours = record.kvs.iter().any(|kv| kv.value == call.as_bytes());
    let is_kept = usize::try_from(from_here.count).is_ok_and(|count| count <= SlotState::KEPT);
    SlotState::new_if(is_ours && is_kept)
}
