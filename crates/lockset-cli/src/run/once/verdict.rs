//! Decides from the history of a lock whether a call has to run its slot.

use crate::history::History;
use crate::history::note::{Job, Run, Stage};

/// What a call asks for.
pub(super) struct Wish {
    pub(super) job: Job,
    pub(super) slot: u64,
    /// How often a slot may be repeated after a failure.
    pub(super) retries: u32,
    /// See [`Run::digest`].
    pub(super) digest: u32,
    /// Whether the call waits for the end of a run that is at work.
    pub(super) waits: bool,
}

/// What the caller knows about the runs that have no noted end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Others {
    MayBeAtWork,
    /// The caller holds the lock.
    HaveEnded,
}

#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    /// The call has to run this attempt.
    Due(u32),
    /// Another call is about to start the command, which may yet fail.
    Claimed,
    /// The command may be at work, and this call waits for its end.
    Running(Settled),
    Settled(Settled),
}

/// Why a call does not run its slot.
#[derive(Debug, PartialEq)]
pub(super) enum Settled {
    /// This job has begun the slot.
    Begun(Run),
    /// This job has failed in the slot, and has been repeated as often as the call allows.
    Exhausted(Run),
    /// Another command has failed in the slot, and a retry with this one would hide that.
    OtherFailure(Run),
    /// A program that leaves no notes has begun the slot.
    Foreign,
    /// Like `Foreign`, but the lock has several jobs, so that program may have run another one.
    Ambiguous,
    /// A call has claimed the slot, and has not said whether its command has started.
    Doubtful(Run),
    /// The slot is so old that its notes are gone.
    Forgotten,
}

impl Wish {
    pub(super) fn verdict(&self, history: &History, others: Others) -> Verdict {
        let runs = || history.runs_in(&self.job, self.slot);
        // Two runs have the same attempt only if both have claimed it, and one is giving up.
        let counting = runs().filter(|run| !run.stage.is_given_up());
        if let Some(run) = counting.max_by_key(|run| (run.attempt, run.stage.has_started())) {
            return self.after(run, others);
        }
        if !history.is_recorded(self.slot) {
            return Verdict::Due(1);
        }
        if runs().next().is_none() && history.has_forgotten(&self.job, self.slot) {
            return Verdict::Settled(Settled::Forgotten);
        }
        if history.explains(self.slot) {
            return Verdict::Due(1);
        }
        // A call that has lost the server's answer may have made the entry, and started nothing.
        match runs().last() {
            Some(_) if self.retries > 0 => Verdict::Due(2),
            Some(run) => Verdict::Settled(Settled::Doubtful(run.clone())),
            None if self.waits && others == Others::MayBeAtWork => {
                Verdict::Running(self.foreign(history))
            }
            None => Verdict::Settled(self.foreign(history)),
        }
    }

    /// Returns what a foreign entry of the record means for this job.
    pub(super) fn foreign(&self, history: &History) -> Settled {
        if !history.recorded.is_empty() && history.recorded.first() > Some(&self.slot) {
            return Settled::Forgotten;
        }
        let every = self.job.every;
        // A month may be three days shorter than the longest one.
        let reach = every.longest() * 8 / 10;
        let mut near = history.recorded.range(self.slot.saturating_sub(reach)..=self.slot + reach);
        let has_other_jobs = self.job.name.is_some()
            || history.jobs().into_iter().any(|job| *job != self.job)
            || near.any(|slot| *slot != self.slot);
        if has_other_jobs { Settled::Ambiguous } else { Settled::Foreign }
    }

    fn after(&self, run: &Run, others: Others) -> Verdict {
        match (run.stage, others) {
            (Stage::Claimed, Others::MayBeAtWork) => Verdict::Claimed,
            (Stage::Started, Others::MayBeAtWork) if self.waits => {
                Verdict::Running(Settled::Begun(run.clone()))
            }
            (Stage::Exited(0), _) => Verdict::Settled(Settled::Begun(run.clone())),
            _ if self.retries > 0 && run.stage.has_started() && run.digest != self.digest => {
                Verdict::Settled(Settled::OtherFailure(run.clone()))
            }
            _ if run.attempt <= self.retries => Verdict::Due(run.attempt + 1),
            _ if self.retries > 0 => Verdict::Settled(Settled::Exhausted(run.clone())),
            (Stage::Claimed, _) if run.attempt == 1 => {
                Verdict::Settled(Settled::Doubtful(run.clone()))
            }
            _ => Verdict::Settled(Settled::Begun(run.clone())),
        }
    }
}
