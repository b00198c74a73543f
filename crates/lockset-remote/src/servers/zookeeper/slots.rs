//! Records slots. A slot is the number of one run of a scheduled job.

use zookeeper_client::{CreateMode, Error};

use super::ZooKeeper;
use super::connection::{Session, failed};
use crate::RequestId;
use crate::store::{SlotState, StoreError};

/// The most old slots that one call removes. This keeps the transaction small.
const MOST_REMOVED: usize = 100;

/// Records a slot, by adding a node below the node `job`. If there are too many slots, removes the
/// lowest ones.
///
/// The node contains a random id of this call, so a repeated exchange recognises its own record.
pub(super) async fn record(
    store: &ZooKeeper,
    job: &str,
    slot: u64,
) -> Result<SlotState, StoreError> {
    let slot = format!("{slot:020}");
    let call = RequestId::random().map_err(StoreError::refused)?.to_string();
    let mut session = store.sessions.any().await?;
    loop {
        match session.retried(|| add(&session, job, &slot, &call)).await {
            Ok(state) => return Ok(state),
            // The slot's node outlives the session, so look for it in a new session.
            Err(Error::SessionExpired) => {
                session = store.sessions.any().await.map_err(StoreError::interrupted)?;
            }
            Err(error) => {
                let error = failed(error);
                // An earlier try may have recorded the slot.
                return Err(if error.is_refusal() {
                    error
                } else {
                    StoreError::interrupted(error)
                });
            }
        }
    }
}

async fn add(session: &Session, job: &str, slot: &str, call: &str) -> Result<SlotState, Error> {
    let client = &session.client;
    let options = CreateMode::Persistent.with_acls(session.acls);
    let path = format!("{job}/{slot}");
    loop {
        let mut slots = match client.list_children(job).await {
            Err(Error::NoNode) => {
                client.mkdir(job, &options).await?;
                continue;
            }
            slots => slots?,
        };
        if !is_kept(slot, &slots) {
            return Ok(SlotState::Old);
        }
        // One transaction, so that a slot is not recorded if the removal is refused.
        let mut writer = client.new_multi_writer();
        writer.add_create(&path, call.as_bytes(), &options)?;
        slots.sort_unstable();
        let surplus = (slots.len() + 1).saturating_sub(SlotState::KEPT);
        for old in slots.iter().take(surplus.min(MOST_REMOVED)) {
            writer.add_delete(&format!("{job}/{old}"), None)?;
        }
        let is_ours = match writer.commit().await.map_err(Error::from) {
            Ok(_) => true,
            Err(Error::NodeExists) => match client.get_data(&path).await {
                // The record of another user, or a record that was just removed as too old.
                Err(Error::NoAuth | Error::NoNode) => false,
                record => record?.0 == call.as_bytes(),
            },
            // Another call has removed the old slots first.
            Err(Error::NoNode) => continue,
            Err(error) => return Err(error),
        };
        // Since the first list, other calls may have recorded this slot, and removed it as too old.
        return Ok(SlotState::new_if(is_ours && is_kept(slot, &client.list_children(job).await?)));
    }
}

/// Whether `slot` is among the greatest slots, which the store keeps.
fn is_kept(slot: &str, slots: &[String]) -> bool {
    slots.iter().filter(|other| other.as_str() > slot).count() < SlotState::KEPT
}
