//! What a server knows about the slots of a job: which ones were recorded, and notes about them.

use std::collections::BTreeSet;

use lockset_api::{Error, ErrorKind};

use crate::store::SlotState;

/// The recorded slots of a name, and the notes on them.
///
/// [`Locks::slots`](crate::Locks::slots) returns it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Slots {
    /// The slots that [`record_slot`](crate::Locks::record_slot) has recorded, and that the server
    /// still keeps.
    pub recorded: BTreeSet<u64>,
    /// The notes that `lockset once` keeps on its runs.
    pub notes: BTreeSet<String>,
}

impl Slots {
    /// Creates the answer of a store.
    pub fn new(
        recorded: impl IntoIterator<Item = u64>,
        notes: impl IntoIterator<Item = String>,
    ) -> Self {
        Self { recorded: recorded.into_iter().collect(), notes: notes.into_iter().collect() }
    }

    /// Returns whether `slot` is too old for the server to know whether it was recorded.
    /// [`record_slot`](crate::Locks::record_slot) counts such a slot as recorded.
    #[must_use]
    pub fn is_too_old(&self, slot: u64) -> bool {
        !self.recorded.contains(&slot) && self.recorded.range(slot..).count() >= SlotState::KEPT
    }
}

/// A change to the notes on a name's slots, for [`Locks::note_slots`](crate::Locks::note_slots).
///
/// A note is a text of 1 to 400 printable ASCII characters, such as who has run a slot and how the
/// run has ended. The notes of a name are a set, so it does no harm to make a change twice.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotNotes {
    added: String,
    removed: BTreeSet<String>,
}

impl SlotNotes {
    /// The most notes that one change removes. A transaction of etcd has at most 128 steps.
    pub const MOST_REMOVED: usize = 100;

    /// The most characters of a note. MySQL keeps a note in a column of 512 bytes, after a hash of
    /// the name.
    const LONGEST: usize = 400;

    /// Creates a change that adds one note, and then removes the notes that this note replaces.
    ///
    /// # Errors
    ///
    /// [`Config`](ErrorKind::Config) if a text is not a valid note, or if there are more than
    /// [`MOST_REMOVED`](Self::MOST_REMOVED) to remove.
    pub fn new(added: &str, removed: &[&str]) -> Result<Self, Error> {
        let is_valid = |note: &&str| {
            (1..=Self::LONGEST).contains(&note.len())
                && note.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        };
        if !removed.iter().chain([&added]).all(is_valid) {
            let why = format!("a note has 1 to {} printable ASCII characters", Self::LONGEST);
            return Err(Error::new(ErrorKind::Config, why));
        }
        if removed.len() > Self::MOST_REMOVED {
            let why = format!("one change removes at most {} notes", Self::MOST_REMOVED);
            return Err(Error::new(ErrorKind::Config, why));
        }
        let others = removed.iter().filter(|note| **note != added);
        Ok(Self { added: added.into(), removed: others.map(|note| (*note).into()).collect() })
    }

    /// Returns the note to add.
    #[must_use]
    pub fn added(&self) -> &str {
        &self.added
    }

    /// Returns the notes to remove. Each occurs once, and differs from the added note.
    pub fn removed(&self) -> impl Iterator<Item = &str> {
        self.removed.iter().map(String::as_str)
    }

    /// Makes the change in a set of notes.
    pub fn apply(&self, notes: &mut BTreeSet<String>) {
        notes.insert(self.added.clone());
        notes.retain(|note| !self.removed.contains(note));
    }
}
