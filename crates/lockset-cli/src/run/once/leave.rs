//! What a call says and notes when it leaves its job out.
//!
//! A slot that is taken is usually no news. If the call differs from the one that has taken the
//! slot, it fails and says how. Only the user knows whether another job or the next slot was meant.

use lockset::remote::holder::host;
use serde_json::json;

use super::Call;
use super::verdict::{Settled, Wish};
use crate::exit::{LEFT_OUT, USAGE};
use crate::history::History;
use crate::history::note::{Note, Run, Skip, Stage, abridged};
use crate::state::roughly;

/// Shorter slots, in seconds, are polled by a loop, because cron cannot start them.
const SHORTEST_SCHEDULED: i64 = 60;

impl Call<'_> {
    /// Reports why the job is left out, and returns the exit code.
    pub(super) fn leave(&self, history: &History, why: &Settled) -> u32 {
        let start = self.slot.start;
        let fields = json!({ "slot": start.to_string() });
        if matches!(why, Settled::Begun(run) if self.is_part_of(run)) {
            let text = "this call is skipped, because its own wrapper has taken the slot; call \
                        `lockset once` in only one of the two places";
            self.wrapper.warn("error", text, fields);
            return USAGE.into();
        }
        let earliness = self.earliness(history);
        self.note_skip(history, earliness.is_some());
        let skipped = |reason| format!("skipped the slot of {start}, because {reason}");
        let options = &self.options.run;
        // The last attempt has reported the failure, and cron may call many more times.
        let is_excused = matches!(why, Settled::Exhausted(_))
            && options.skip_ok
            && !options.has_timeout()
            && earliness.is_none();
        let reason = refusal(why).filter(|_| !is_excused).or_else(|| self.other_job(why));
        if let Some(reason) = reason.or(earliness).or_else(|| self.missing_result(why)) {
            self.wrapper.warn("error", &skipped(reason), fields);
            return LEFT_OUT.into();
        }
        let mut text = format!("skipped, because the job has already run in the slot of {start}");
        if let Settled::Begun(run) | Settled::Exhausted(run) = why {
            text += &outcome(run);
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

    /// Returns how the run of this slot differs from this call.
    pub(super) fn other_job(&self, why: &Settled) -> Option<String> {
        let run = match why {
            Settled::Begun(run) | Settled::Exhausted(run) => run,
            Settled::Ambiguous => {
                return Some(
                    "an older version of lockset has run it, perhaps for another job".into(),
                );
            }
            _ => return None,
        };
        let how = match &self.site {
            _ if run.digest != self.wish.digest => "with another command or --zone",
            Some(site) if site.has_other_program(run) => "with another file of that name",
            Some(site) if site.has_other_folder(run) => "in another working folder",
            _ => return None,
        };
        Some(format!(
            "{} on {} has run it {how}{}; from the next slot on, give each job its own --job NAME \
             on all machines, but not sooner, or it runs twice",
            run.program,
            run.host,
            outcome(run)
        ))
    }

    /// Returns why the job has no result, if this call has waited for one.
    fn missing_result(&self, why: &Settled) -> Option<String> {
        if !self.wish.waits || self.options.run.never_waits() {
            return None;
        }
        match why {
            Settled::Begun(run) if run.stage != Stage::Exited(0) => {
                Some(format!("the job has begun in it on {}{}", run.host, outcome(run)))
            }
            Settled::Foreign => Some(
                "a program that records no result has begun it, so it is unknown whether the job \
                 has succeeded; to accept that, leave out -w and --retry"
                    .into(),
            ),
            _ => None,
        }
    }

    /// Returns how near the next slot is, if this call seems to be meant for it.
    ///
    /// Such a call comes just before the next slot, and long after the last call. A skip in this slot
    /// or the one before shows that the job is simply called often. That is no excuse on the day when
    /// the clocks go forward.
    fn earliness(&self, history: &History) -> Option<String> {
        let Wish { job, slot, .. } = &self.wish;
        let left = self.slot.end - self.time.as_second();
        let allowance = self.slot.allowance();
        if left >= allowance * 3 / 2 || self.slot.length < SHORTEST_SCHEDULED {
            return None;
        }
        let skips = || history.skips_of(job);
        let is_after_a_pause = self.pause(history).is_none_or(|pause| pause > allowance * 2);
        let is_usual = skips().any(|skip| skip.slot.saturating_add(job.every.longest()) >= *slot)
            && !self.options.schedule.has_fallen_behind(&self.slot, self.time);
        // The other machines of a fleet fail as the first one has, and so does a repeated call.
        let follows_another = skips().any(|skip| skip.slot == *slot && skip.early);
        (is_after_a_pause && !is_usual || follows_another).then(|| {
            format!(
                "the job has run in it, and the next slot begins in {}; if this call is meant for \
                 that slot, set --at and --zone to the scheduler's time and zone",
                roughly(left as f64)
            )
        })
    }

    /// Returns the seconds since the job's last noted call in this slot.
    fn pause(&self, history: &History) -> Option<i64> {
        let last = history.calls(&self.wish.job, self.wish.slot).max();
        last.map(|last| self.time.as_second() - last)
    }

    /// Notes this call, so that later ones know that the job is called often. A few such notes in a
    /// slot are enough.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    fn note_skip(&self, history: &History, early: bool) {
        let is_due = self.pause(history).is_none_or(|pause| pause > self.slot.allowance() / 2);
        if is_due && self.slot.length >= SHORTEST_SCHEDULED && self.store.is_own() {
            let skipped = self.time.as_second();
            let skip = Skip { job: self.wish.job.clone(), slot: self.wish.slot, skipped, early };
            let note = Note::Skip(skip);
            // Without the note, a later call may fail.
            drop(self.store.note(&note.to_text(), &history.outdated_by(&note)));
        }
    }
}

/// Returns why the call has to fail, if it has to.
fn refusal(why: &Settled) -> Option<String> {
    match why {
        Settled::Doubtful(run) => Some(format!(
            "{} on {} has claimed it, and it is unknown whether its command has started; check \
             that, since --retry 1 runs the job even if it has",
            run.pid, run.host
        )),
        Settled::Exhausted(run) => Some(format!(
            "the retries are used up: the job has had {} attempts{}",
            run.attempt,
            outcome(run)
        )),
        Settled::OtherFailure(run) => Some(format!(
            "{} on {} has failed in it with another command or --zone, and --retry repeats only the \
             same command; to run this one, use `lockset run`",
            run.program, run.host
        )),
        Settled::Forgotten => Some("it is older than the history; check the clock".into()),
        Settled::Begun(_) | Settled::Foreign | Settled::Ambiguous => None,
    }
}

/// Returns the end of a sentence about a run, which is empty if the run has succeeded.
fn outcome(run: &Run) -> String {
    match run.stage {
        Stage::Exited(code @ 1..) => {
            format!(
                ", and has failed with exit code {code}; --retry {} repeats that command",
                run.attempt
            )
        }
        Stage::Lost => ", and has lost its lease".into(),
        Stage::Started | Stage::Claimed => ", and has no known end".into(),
        _ => String::new(),
    }
}
