//! Records slots. A slot is the number of one run of a scheduled job.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use zookeeper_client::{CreateMode, Error};

use super::connection::{Session, failed};
use super::{ZooKeeper, parents};
use crate::store::{SlotState, StoreError};
use crate::{RequestId, SlotNotes, Slots};

/// The most old slots that one call removes. This keeps the transaction small.
const MOST_REMOVED: usize = 100;

/// The characters of a note that its node's name has to encode.
const ENCODED: &AsciiSet = &CONTROLS.add(b'/').add(b'%').add(b'.');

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

pub(super) async fn read(store: &ZooKeeper, job: &str) -> Result<Slots, StoreError> {
    let session = store.sessions.any().await?;
    let client = &session.client;
    let children = |path: String| async move {
        match client.list_children(&path).await {
            Err(Error::NoNode) => Ok(Vec::new()),
            children => children,
        }
    };
    let read = || async {
        // A follower may lag behind its leader.
        client.sync("/").await?;
        Ok((children(job.into()).await?, children(notes_of(job)).await?))
    };
    let (recorded, notes) = session.retried(read).await.map_err(failed)?;
    Ok(Slots::new(
        recorded.iter().filter_map(|slot| slot.parse().ok()),
        notes.iter().map(|note| percent_decode_str(note).decode_utf8_lossy().into()),
    ))
}

pub(super) async fn note(
    store: &ZooKeeper,
    job: &str,
    notes: &SlotNotes,
) -> Result<(), StoreError> {
    let session = store.sessions.any().await?;
    let client = &session.client;
    let path = |note| format!("{}/{}", notes_of(job), utf8_percent_encode(note, ENCODED));
    let change = || async {
        parents::create(&session, &path(notes.added()), CreateMode::Persistent).await?;
        for note in notes.removed() {
            match client.delete(&path(note), None).await {
                Ok(()) | Err(Error::NoNode) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    };
    session.retried(change).await.map_err(failed)
}

/// Returns the node that has the notes. It is no job's node, because a `%` in an encoded name
/// stands before two hexadecimal digits.
fn notes_of(job: &str) -> String {
    format!("{job}%notes")
}

async fn add(session: &Session, job: &str, slot: &str, call: &str) -> Result<SlotState, Error> {
    let client = &session.client;
    let options = CreateMode::Persistent.with_acls(session.acls);
    let path = format!("{job}/{slot}");
    loop {
        let mut slots = match client.list_children(job).await {
            Err(Error::NoNode) => {
                parents::create(session, job, CreateMode::Persistent).await?;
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
