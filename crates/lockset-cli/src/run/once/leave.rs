//! What a call says and notes when it leaves its job out.
//!
//! A slot that is taken is usually no news. But the call may be meant for the next slot, and come
//! early because of a wrong clock, zone or `--at`. Only the job's earlier calls tell the two apart:
//! a scheduler that calls several times in a slot does not mind such a call.

use lockset::remote::holder::host;
use lockset_cli::error::{LEFT_OUT, USAGE};
use serde_json::json;

use super::Call;
use super::verdict::{Settled, Wish};
use crate::history::History;
use crate::history::note::{Note, Run, Skip, Stage, abridged};
use crate::state::roughly;

/// Shorter slots, in seconds, are polled by a loop, because cron cannot start them.
const SHORTEST_SCHEDULED: i64 = 60;

const ADVICE: &str = "make --at, --on and --zone match the scheduler, and check the clock";

impl Call<'_> {
    /// Reports why the job is left out, and returns the exit code.
    pub(super) fn leave(&self, history: &History, why: &Settled) -> u32 {
        let start = self.slot.start;
        let fields = json!({ "slot": start.to_string() });
        if matches!(why, Settled::Begun(run) if self.is_part_of(run)) {
            let text = "the job has not run: its own wrapper has taken the slot; call `lockset \
                        once` in only one of the two places";
            self.wrapper.warn("error", text, fields);
            return USAGE.into();
        }
        self.note_skip(history);
        if let Some(text) = self.refusal(history, why) {
            self.wrapper.warn("error", &format!("the job has not run: {text}"), fields);
            return LEFT_OUT.into();
        }
        if let Some(doubt) = self.doubt(history, why) {
            let text = format!("skipped the slot of {start}, because {doubt}");
            self.wrapper.warn("skipped", &text, fields);
            return 0;
        }
        let mut text = format!("skipped, because the job has already run in the slot of {start}");
        if let Settled::Begun(run) = why {
            text += &failure(run).unwrap_or_default();
        }
        // A person who types the command would take silence for a run.
        self.wrapper.inform("skipped", &text, fields);
        0
    }

    /// Returns whether the command of `run` has made this call.
    fn is_part_of(&self, run: &Run) -> bool {
        run.stage == Stage::Started
            && run.host == abridged(&host(), Run::LONGEST_HOST)
            && self.wrapper.is_inside(run.pid)
    }

    /// Returns why the call has to fail, if it has to.
    fn refusal(&self, history: &History, why: &Settled) -> Option<String> {
        let start = self.slot.start;
        match why {
            Settled::Doubtful(run) => Some(format!(
                "{} on {} has claimed the slot of {start}, but it is unknown whether its command \
                 has started; to run it anyway, add --retry 1",
                run.pid, run.host
            )),
            Settled::Forgotten => {
                Some(format!("the slot of {start} is older than the history; check the clock"))
            }
            Settled::Begun(_) | Settled::Foreign | Settled::Ambiguous => {
                let whole_slot = self.slot.length - self.slot.allowance();
                let first = history.calls(&self.wish.job, self.wish.slot).min()?;
                let passed = self.time.as_second() - first;
                (passed >= whole_slot && self.is_unexpected(history)).then(|| {
                    format!(
                        "this call comes {} after the first one in the slot of {start}, which is \
                         taken; {ADVICE}",
                        roughly(passed as f64)
                    )
                })
            }
        }
    }

    /// Returns why the run of this slot may not be the one that the call is meant for.
    fn doubt(&self, history: &History, why: &Settled) -> Option<String> {
        let other_job = |run: &Run, how: &str| {
            Some(format!(
                "{} on {} has run it {how}; give each job its own --job NAME, the same on all \
                 machines",
                run.program, run.host
            ))
        };
        match why {
            Settled::Begun(run) if run.digest != self.wish.digest => {
                other_job(run, "with another command or --zone")
            }
            Settled::Begun(run) if self.wish.has_other_program(run) => {
                other_job(run, "with another file of that name")
            }
            Settled::Begun(run) if self.wish.has_other_folder(run) => {
                other_job(run, "in another working folder")
            }
            Settled::Ambiguous => {
                Some("an older version of lockset has run it, perhaps for another job".into())
            }
            // A trial by hand may have taken the slot of a schedule that does not fit.
            _ => {
                let left = self.slot.end - self.time.as_second();
                let is_first_skip = history.skips_of(&self.wish.job).next().is_none();
                let is_late = left < self.slot.allowance() * 3 / 2;
                (is_late && self.is_unexpected(history) && is_first_skip).then(|| {
                    let left = roughly(left as f64);
                    format!("the job has run in it; if the slot in {left} is meant, {ADVICE}")
                })
            }
        }
    }

    /// Returns whether the call is no poll: it ends a long pause that differs from the one before,
    /// and the job has not begun the next slot either.
    fn is_unexpected(&self, history: &History) -> bool {
        let Wish { job, slot, .. } = &self.wish;
        let next = slot + self.slot.length.cast_unsigned();
        let is_next_begun = history.runs_in(job, next).any(|run| run.stage.has_started());
        let allowance = self.slot.allowance();
        let pause = self.pause(history).unwrap_or(self.slot.length);
        let is_like = |skip: &Skip| {
            skip.slot == *slot
                && skip.pause.is_some_and(|before| (pause - before).abs() <= allowance)
        };
        let is_regular = pause <= allowance * 2 || history.skips_of(job).any(is_like);
        self.slot.length >= SHORTEST_SCHEDULED && !is_regular && !is_next_begun
    }

    /// Returns the seconds since the job's last noted call in this slot.
    fn pause(&self, history: &History) -> Option<i64> {
        let last = history.calls(&self.wish.job, self.wish.slot).max();
        last.map(|last| self.time.as_second() - last)
    }

    /// Notes this call, so that later ones know that the job is called often. A few such notes in a
    /// slot are enough.
    fn note_skip(&self, history: &History) {
        let pause = self.pause(history);
        let is_due = pause.is_none_or(|pause| pause > self.slot.allowance() / 2);
        if is_due && self.slot.length >= SHORTEST_SCHEDULED && self.store.is_own() {
            let skipped = self.time.as_second();
            let skip = Skip { job: self.wish.job.clone(), slot: self.wish.slot, skipped, pause };
            let note = Note::Skip(skip);
            // Without the note, a later call complains.
            drop(self.store.note(&note.to_text(), &history.outdated_by(&note)));
        }
    }
}

/// Returns the end of a sentence about a run that has failed.
fn failure(run: &Run) -> Option<String> {
    let how = match run.stage {
        Stage::Exited(code @ 1..) => format!("has failed with exit code {code}"),
        Stage::Lost => "has lost its lease".into(),
        Stage::Started | Stage::Claimed => "has no known end yet".into(),
        _ => return None,
    };
    Some(format!(", and {how}; --retry {} repeats a failed run", run.attempt))
}
