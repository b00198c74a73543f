//! A call's turn to run a slot: claims the slot, and notes how the run goes.
//!
//! The caller holds the lock, and takes these steps:
//!
//! 1. It notes its claim, which keeps other calls from running the slot.
//! 2. It reads the history again, and gives up if it finds another claim. The lock nearly always
//!    prevents that, but a server can end a lease early. Of two such callers, at least one sees the
//!    other.
//! 3. It adds the slot to the record, and gives up if a foreign entry was there.
//! 4. It starts the command, and notes that. If the start fails, it gives the slot back.
//! 5. It notes how the command has ended, and only then releases the lock. If only the release shows
//!    that the lease was lost, it notes that too.
//!
//! If the caller vanishes after step 1 and before the note of step 4, no other call can tell
//! whether the command has started. Those calls say so, and leave the slot alone.

use std::cell::{Cell, RefCell};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use lockset::recipes::{Recorded, Slot};
use lockset::{Error, ErrorKind, ErrorReason, block_on};

use crate::history::History;
use crate::history::note::{Note, Run, Stage};
use crate::history::store::{Store, persist};
use crate::run::supervise::{Observer, Outcome};

/// How long each step is repeated while the server does not answer. With the default TTL, the lease
/// is lost by then.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(7);

/// A store removes a note only as it adds another. The history leaves this one out.
const NO_NOTE: &str = "-";

pub(super) struct Turn<'s> {
    store: &'s Store,
    /// The claim.
    run: Run,
    /// The history before the claim.
    history: &'s History,
    has_started: Cell<bool>,
    /// The thread that notes the start.
    noting: Cell<Option<JoinHandle<()>>>,
    /// Why the last note could not be stored.
    pub(super) failure: RefCell<Option<Error>>,
}

impl<'s> Turn<'s> {
    /// Claims the slot, which began at `start`. Returns `None` if the record has a foreign entry for it.
    pub(super) fn claim(
        store: &'s Store,
        history: &'s History,
        run: Run,
        start: SystemTime,
    ) -> Result<Option<Self>, Error> {
        // The record cannot refuse a slot that it has for another job, or for an earlier attempt.
        if history.is_recorded(run.slot) {
            persist(RETRY_TIMEOUT, || store.check_since(start))?;
        }
        let is_explained = history.is_recorded(run.slot) && history.explains(run.slot);
        let turn = Self {
            store,
            run,
            history,
            has_started: Cell::new(false),
            noting: Cell::new(None),
            failure: RefCell::new(None),
        };
        let slot = Slot::new(turn.run.slot).with_start(start);
        let recorded = turn.announce().and_then(|()| store.record(slot));
        let may_repeat = is_explained || turn.run.attempt > 1;
        if recorded.as_ref().is_ok_and(|recorded| *recorded == Recorded::Now || may_repeat) {
            return Ok(Some(turn));
        }
        // The caller reports the first error.
        if recorded.as_ref().is_err_and(|error| error.reason() == Some(ErrorReason::Forgotten)) {
            // A run that has not started would hide that the job may have run.
            drop(store.note(NO_NOTE, &[&turn.text(Stage::Claimed)]));
        } else {
            turn.finish(Stage::Unrecorded);
        }
        recorded.map(|_| None)
    }

    /// Gives the slot back, or notes how the command has ended.
    pub(super) fn finish(&self, stage: Stage) {
        if let Some(noting) = self.noting.take() {
            drop(noting.join());
        }
        let ended = Some(Timestamp::now().as_second());
        let note = Note::Run(Run { stage, ended, ..self.run.clone() });
        let earlier = [Stage::Claimed, Stage::Started].map(|stage| self.text(stage));
        let mut removed = self.history.outdated_by(&note);
        removed.extend(earlier.iter().map(String::as_str));
        // After a loss, the server has been silent for long already.
        let timeout = if stage == Stage::Lost { Duration::ZERO } else { RETRY_TIMEOUT };
        self.failure.replace(persist(timeout, || self.store.note(&note.to_text(), &removed)).err());
    }

    /// Notes the claim, and checks that it is the only one.
    fn announce(&self) -> Result<(), Error> {
        let claim = Note::Run(self.run.clone());
        persist(RETRY_TIMEOUT, || {
            self.store.note(&claim.to_text(), &self.history.outdated_by(&claim))
        })?;
        let history = persist(RETRY_TIMEOUT, || block_on(self.store.read()))?;
        let is_rival = |other: &Run| {
            other.id != self.run.id
                && other.attempt >= self.run.attempt
                && !other.stage.is_given_up()
        };
        if history.runs_in(&self.run.job, self.run.slot).any(is_rival) {
            let why = "skipped, because another call has claimed the slot meanwhile";
            return Err(Error::new(ErrorKind::Lost, why));
        }
        Ok(())
    }

    fn text(&self, stage: Stage) -> String {
        Note::Run(Run { stage, ..self.run.clone() }).to_text()
    }
}

impl Observer for Turn<'_> {
    fn variable(&self) -> Option<(&str, &str)> {
        Some(("LOCKSET_SLOT", &self.run.start))
    }

    fn started(&self) {
        self.has_started.set(true);
        let store = self.store.clone();
        let started = self.text(Stage::Started);
        let claimed = self.text(Stage::Claimed);
        // Without this note, other calls wait for the last one.
        let note = move || drop(persist(RETRY_TIMEOUT, || store.note(&started, &[&claimed])));
        self.noting.set(thread::Builder::new().spawn(note).ok());
    }

    fn ended(&self, outcome: Option<Outcome>) {
        match outcome {
            Some(Outcome::Code(code)) => self.finish(Stage::Exited(code)),
            Some(Outcome::Lost { .. }) => self.finish(Stage::Lost),
            None if self.has_started.get() => {}
            None => self.finish(Stage::Unstarted),
        }
    }
}
