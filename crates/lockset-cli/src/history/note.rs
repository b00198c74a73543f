//! The notes of `lockset once`. Each is one object of JSON, with times in seconds since 1970.

use std::fmt;

use serde::{Deserialize, Serialize};

const DAY: u64 = 24 * 60 * 60;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Note {
    Run(Run),
    Skip(Skip),
}

impl Note {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    pub(crate) fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// One call's attempt to run a slot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    #[serde(flatten)]
    pub(crate) job: Job,
    pub(crate) slot: u64,
    /// The local time at which the slot began.
    pub(crate) start: String,
    /// When the next slot begins.
    pub(crate) next: i64,
    /// 1 for the first command that starts in the slot, and 2 for its first repetition.
    pub(crate) attempt: u32,
    /// A random number that all notes of this run share.
    pub(crate) id: u32,
    pub(crate) stage: Stage,
    pub(crate) called: i64,
    pub(crate) began: i64,
    pub(crate) ended: Option<i64>,
    pub(crate) host: String,
    /// The wrapper's process.
    pub(crate) pid: u32,
    pub(crate) program: String,
    /// A hash of the zone, and of the command if the job has no name. The arguments themselves may
    /// contain a password.
    pub(crate) digest: u32,
    /// Only a job without a name has this. A note has no room for both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

impl Run {
    /// With these limits, every run fits into a note.
    pub(crate) const LONGEST_HOST: usize = 40;
    pub(crate) const LONGEST_PROGRAM: usize = 24;

    /// Returns whether the run was on this host. PostgreSQL may cut a holder's host short with a `~`.
    pub(crate) fn is_on(&self, host: &str) -> bool {
        match host.strip_suffix('~') {
            Some(start) => self.host.starts_with(&abridged(start, Self::LONGEST_HOST)),
            None => self.host == abridged(host, Self::LONGEST_HOST),
        }
    }

    /// Returns whether this note says all that the other one does.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        if self.job != other.job || self.slot != other.slot {
            return false;
        }
        if self.id == other.id {
            return self.stage.rank() > other.stage.rank();
        }
        let is_later = self.attempt > other.attempt
            || self.attempt == other.attempt && other.stage.is_given_up();
        is_later && self.stage.has_started()
    }

    /// Returns whether both runs have given up the same slot in the same way.
    pub(super) fn repeats(&self, other: &Self) -> bool {
        self.stage.is_given_up()
            && self.stage == other.stage
            && self.job == other.job
            && self.slot == other.slot
    }
}

/// Hashes of where a run's command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "[u32; 3]", into = "[u32; 3]")]
pub(crate) struct Origin {
    /// The working folder.
    pub(crate) folder: u32,
    /// The program's absolute path.
    pub(crate) path: u32,
    /// The program's length and its first bytes.
    pub(crate) content: u32,
}

impl Origin {
    /// Each hash is below this number, so that the run fits into a note.
    pub(crate) const HASHES: u32 = 100_000_000;
}

impl From<[u32; 3]> for Origin {
    fn from([folder, path, content]: [u32; 3]) -> Self {
        Self { folder, path, content }
    }
}

impl From<Origin> for [u32; 3] {
    fn from(origin: Origin) -> Self {
        [origin.folder, origin.path, origin.content]
    }
}

/// How far a run has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// The wrapper is about to start the command.
    Claimed,
    /// The wrapper has given up, and does not know that it has added the slot to the record.
    Unrecorded,
    /// The slot is in the record, but the wrapper has not started the command, and never will.
    Unstarted,
    Started,
    Exited(u32),
    /// The wrapper has lost its lease, and the command has ended.
    Lost,
}

impl Stage {
    pub(crate) const fn has_started(self) -> bool {
        matches!(self, Self::Started | Self::Exited(_) | Self::Lost)
    }

    pub(crate) const fn is_given_up(self) -> bool {
        matches!(self, Self::Unrecorded | Self::Unstarted)
    }

    /// Each note of a run has a higher rank than the one before.
    pub(super) const fn rank(self) -> u8 {
        match self {
            Self::Claimed => 0,
            Self::Started => 1,
            Self::Unrecorded | Self::Unstarted | Self::Exited(_) => 2,
            Self::Lost => 3,
        }
    }
}

/// A call that has found its slot taken. It shows that the job is called several times in a slot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Skip {
    #[serde(flatten)]
    pub(crate) job: Job,
    pub(crate) slot: u64,
    pub(crate) skipped: i64,
    /// Whether the call has failed, because it seemed to be meant for the next slot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) early: bool,
}

impl Skip {
    pub(super) fn is_replaced_in(&self, slot: u64) -> bool {
        self.slot == slot || self.job.every.has_ended(self.slot, slot)
    }
}

/// Tells the jobs of one lock apart. The command is no part of it, because it may differ between
/// machines.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Job {
    #[serde(rename = "job")]
    pub(crate) name: Option<String>,
    pub(crate) every: Period,
}

impl Job {
    pub(crate) const LONGEST_NAME: usize = 40;
}

/// The length of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Period {
    Seconds(u32),
    Months(u8),
}

impl Period {
    /// Returns the most seconds that a slot has.
    pub(crate) fn longest(self) -> u64 {
        match self {
            Self::Seconds(seconds) => seconds.into(),
            Self::Months(months) => u64::from(months) * 31 * DAY,
        }
    }

    /// Returns whether a slot of this length has certainly ended when the slot `now` begins.
    ///
    /// The numbers of slots above an hour count local time, and those of shorter slots count UTC.
    /// So the numbers of two jobs can be a day apart. For a short slot, that only makes its notes
    /// seem older than they are, and the latest ones are kept in any case.
    pub(super) fn has_ended(self, slot: u64, now: u64) -> bool {
        slot.saturating_add(self.longest()) <= now
    }

    /// Returns whether one schedule with this period can have both slots.
    pub(crate) fn could_have_both(self, one: u64, other: u64) -> bool {
        let step = if let Self::Seconds(seconds) = self { seconds.into() } else { DAY };
        one.abs_diff(other).is_multiple_of(step)
    }
}

impl fmt::Display for Period {
    /// Writes the period as `--every` takes it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = match self {
            Self::Months(months) => return write!(f, "{months}mo"),
            Self::Seconds(seconds) => u64::from(*seconds),
        };
        let units = [(7 * DAY, "w"), (DAY, "d"), (3600, "h"), (60, "m")];
        let whole = units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length));
        let (length, unit) = whole.unwrap_or((1, "s"));
        write!(f, "{}{unit}", seconds / length)
    }
}

/// Returns the start of a text, in characters that each take one byte in a note.
pub(crate) fn abridged(text: &str, length: usize) -> String {
    let plain = |c: char| if c.is_ascii_graphic() && !"\"\\".contains(c) { c } else { '?' };
    text.chars().take(length).map(plain).collect()
}

#[cfg(test)]
mod tests {
    use lockset::remote::SlotNotes;

    use super::*;

    #[test]
    fn longest_run_fits_into_a_note() {
        // The end of the year 9999.
        let time = 253_402_300_799;
        let text = |length| abridged(&"\"\u{e4}\\\n".repeat(100), length);
        let named = Run {
            job: Job { name: Some(text(Job::LONGEST_NAME)), every: Period::Seconds(31_622_400) },
            slot: time as u64,
            start: "9999-12-31T23:59:59".into(),
            next: time,
            attempt: 1001,
            id: u32::MAX,
            stage: Stage::Exited(u32::MAX),
            called: time,
            began: time,
            ended: Some(time),
            host: text(Run::LONGEST_HOST),
            pid: u32::MAX,
            program: text(Run::LONGEST_PROGRAM),
            digest: u32::MAX,
            origin: None,
        };
        let unnamed = Run {
            job: Job { name: None, ..named.job },
            origin: Some([Origin::HASHES - 1; 3].into()),
            ..named.clone()
        };
        for note in [named, unnamed].map(Note::Run) {
            SlotNotes::new(&note.to_text(), &[]).unwrap();
            assert_eq!(Note::parse(&note.to_text()), Some(note));
        }
    }
}
