//! What is known about the scheduled jobs of a lock: which slots they have run, who has run them,
//! and how the runs have ended.
//!
//! Two things are stored for a lock ([`store`]). The *record* has the number of each slot that any
//! job has begun. The library's `OncePerSlot` knows only the record, so the record keeps it
//! and `lockset once` from running the same slot. The *notes* ([`note`]) say which job has
//! made an entry of the record, and what became of the run. An entry without a note is *foreign*.

pub(crate) mod note;
pub(crate) mod report;
pub(crate) mod store;

use std::collections::{BTreeMap, BTreeSet};

use lockset::remote::{SlotNotes, Slots};

use note::{Job, Note, Run, Skip, Stage};

/// How many ended slots of each job keep their notes.
const KEPT_SLOTS: usize = 10;

/// How long the notes of a job stay after the end of its latest slot, in seconds.
const KEPT_TIME: u64 = 35 * 24 * 60 * 60;

/// How many slots a record keeps. If it is full, all lower slots count as recorded.
const RECORD_SIZE: usize = 1000;

/// The record and the notes of a lock at one moment.
#[derive(Default)]
pub(crate) struct History {
    pub(crate) recorded: BTreeSet<u64>,
    /// The latest stage of each run, in the order of the slots.
    pub(crate) runs: Vec<Run>,
    skips: Vec<Skip>,
    /// All notes, with their stored texts.
    notes: Vec<(String, Note)>,
}

impl History {
    /// Notes that are not those of `lockset once` are left out.
    pub(crate) fn of(slots: Slots) -> Self {
        let parsed = |text: String| Note::parse(&text).map(|note| (text, note));
        let notes: Vec<_> = slots.notes.into_iter().filter_map(parsed).collect();
        let mut runs = Vec::new();
        let mut skips = Vec::new();
        for (_, note) in &notes {
            match note {
                Note::Run(run) => runs.push(run.clone()),
                Note::Skip(skip) => skips.push(skip.clone()),
            }
        }
        // The note of an earlier stage may arrive late, or stay on a server of a quorum.
        runs.sort_by_key(|run| (run.slot, run.id, std::cmp::Reverse(run.stage.rank())));
        runs.dedup_by_key(|run| (run.slot, run.id));
        runs.sort_by_key(|run| (run.slot, run.attempt, run.called));
        Self { recorded: slots.recorded, runs, skips, notes }
    }

    /// Returns the runs of a job in a slot, from the first attempt to the last.
    pub(crate) fn runs_in(&self, job: &Job, slot: u64) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.job == *job && run.slot == slot)
    }

    pub(crate) fn jobs(&self) -> BTreeSet<&Job> {
        self.runs.iter().map(|run| &run.job).collect()
    }

    /// Returns when the job was called in this slot, as far as the notes say.
    pub(crate) fn calls(&self, job: &Job, slot: u64) -> impl Iterator<Item = i64> {
        let skips = self.skips_of(job).filter(move |skip| skip.slot == slot);
        skips.map(|skip| skip.skipped).chain(self.runs_in(job, slot).map(|run| run.called))
    }

    pub(crate) fn skips_of(&self, job: &Job) -> impl Iterator<Item = &Skip> {
        self.skips.iter().filter(move |skip| skip.job == *job)
    }

    /// Returns whether the record would refuse this slot.
    pub(crate) fn is_recorded(&self, slot: u64) -> bool {
        let is_full = self.recorded.len() >= RECORD_SIZE;
        self.recorded.contains(&slot) || is_full && self.recorded.first() > Some(&slot)
    }

    /// Returns whether a job with notes accounts for this slot of the record.
    pub(crate) fn explains(&self, slot: u64) -> bool {
        let has_recorded = |run: &Run| run.slot == slot && run.stage != Stage::Unrecorded;
        self.runs.iter().any(has_recorded)
            || self.jobs().into_iter().any(|job| self.has_forgotten(job, slot))
    }

    /// Returns whether the job's notes on this slot may have been removed. The notes on a job's
    /// first slot stay, so the removed ones lie between its first two slots.
    pub(crate) fn has_forgotten(&self, job: &Job, slot: u64) -> bool {
        let slots = Vec::from_iter(self.slots_of(job));
        let [first, second, ..] = slots[..] else { return false };
        let is_its_own = job.every.could_have_both(slot, second) || !self.recorded.contains(&slot);
        slots.len() > KEPT_SLOTS && first < slot && slot < second && is_its_own
    }

    /// Returns whether the run's note has stayed only to mark its job's first slot.
    fn is_only_a_mark(&self, run: &Run) -> bool {
        let slots = self.slots_of(&run.job);
        slots.len() > KEPT_SLOTS && slots.first() == Some(&run.slot)
    }

    /// Returns the texts of the notes that are needless once `new` is stored.
    pub(crate) fn outdated_by(&self, new: &Note) -> Vec<&str> {
        let slots: BTreeMap<_, _> =
            self.jobs().into_iter().map(|job| (job, self.slots_of(job))).collect();
        let is_outdated = |note: &Note| match (note, new) {
            (Note::Skip(old), Note::Skip(new)) => {
                old.job == new.job && old.skipped <= new.skipped && old.is_replaced_in(new.slot)
            }
            (Note::Skip(old), Note::Run(new)) => {
                old.job.every.has_ended(old.slot.saturating_add(KEPT_TIME), new.slot)
            }
            // A caller that skips does not hold the lock, and leaves the runs alone.
            (Note::Run(_), Note::Skip(_)) => false,
            (Note::Run(old), Note::Run(new)) => {
                self.runs.iter().chain([new]).any(|later| later.replaces(old))
                    || new.repeats(old)
                    || !is_kept(old, &slots[&old.job], new.slot)
            }
        };
        let outdated = self.notes.iter().filter(|(_, note)| is_outdated(note));
        // The caller adds the earlier stages of its own run.
        outdated.map(|(text, _)| text.as_str()).take(SlotNotes::MOST_REMOVED - 2).collect()
    }

    fn slots_of(&self, job: &Job) -> BTreeSet<u64> {
        self.runs.iter().filter(|run| run.job == *job).map(|run| run.slot).collect()
    }
}

/// Returns whether a run's note is still of use in the slot `now`. `slots` are those of its job.
fn is_kept(run: &Run, slots: &BTreeSet<u64>, now: u64) -> bool {
    let every = run.job.every;
    let latest = slots.last().copied().unwrap_or(run.slot);
    if every.has_ended(latest.saturating_add(KEPT_TIME), now) {
        return false;
    }
    let ended_later = slots.range(run.slot..).skip(1).filter(|slot| every.has_ended(**slot, now));
    slots.first() == Some(&run.slot) || ended_later.count() < KEPT_SLOTS
}
