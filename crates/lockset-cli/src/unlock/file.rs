//! Frees a lock file on Linux, by ending the processes that have it locked.
//!
//! All copies of a locked descriptor name the same *locker*, the pid that took the lock. That tells
//! the heirs of a holder from the next holder, which must be left alone.

use std::time::Duration;

use lockset::file::{Descriptor, Descriptors};
use lockset::{Error, ErrorKind, FileLock};

use super::job::{self, Job, named};
use super::{Fate, Outcome, Unlock, settled};
use crate::label;
use crate::process::Process;
use crate::state::{State, User};

/// The default time from TERM to KILL.
const GRACE: Duration = Duration::from_secs(3);

/// Ends the `chosen` holders of `before`, their heirs, and the jobs of those that are wrappers.
/// `earlier` is from just before that state was read.
pub(super) fn free(
    lock: &FileLock,
    chosen: &[&User],
    before: &State,
    earlier: &Descriptors,
    options: &Unlock,
) -> Result<Vec<Outcome>, Error> {
    let mut holders = Holders::find(lock, chosen, earlier, options)?;
    let left = job::end(options.wait.unwrap_or(GRACE), || holders.look(lock));
    let why = if left.is_empty() {
        let Some(why) = holders.doubt(lock, chosen, before)? else {
            let freed = |holder: &&User| Outcome::freed(holder, Fate::Ended, "its job has ended");
            return Ok(chosen.iter().map(freed).collect());
        };
        why
    } else {
        format!("cannot end {}", named(&left))
    };
    let outcome = |holder: &&User| {
        if holders.has_seen_any {
            Outcome::kept(holder, Fate::Running, &format!("has left the file locked: {why}"))
        } else {
            let why = "cannot see which process has the file locked; try as root, and outside of \
                       containers";
            Outcome::failed(holder, Fate::Unknown, &Error::new(ErrorKind::Denied, why))
        }
    };
    Ok(chosen.iter().map(outcome).collect())
}

/// The processes to end.
struct Holders {
    /// The lockers of the chosen holders, as far as they are known.
    lockers: Vec<u32>,
    /// The processes that have been seen with one of their locks.
    known: Vec<Process>,
    job: Job,
    has_seen_any: bool,
}

impl Holders {
    fn find(
        lock: &FileLock,
        chosen: &[&User],
        earlier: &Descriptors,
        options: &Unlock,
    ) -> Result<Self, Error> {
        let all = Process::others();
        let Descriptors { visible, lockers: listed, .. } = Descriptors::of(lock)?;
        let is_chosen = |pid| chosen.iter().any(|holder| holder.pid == Some(pid));
        let seen = || visible.iter().chain(&earlier.visible);
        let mut lockers: Vec<_> =
            seen().filter(|it| is_chosen(it.pid)).map(|it| it.locker).collect();
        // The kernel also lists the locks whose holders are hidden, or were missed because they
        // forked and ended during a search.
        let is_hidden = |locker: u32| visible.iter().all(|it| it.locker != locker);
        lockers.extend(listed.into_iter().filter(|&locker| {
            (options.holder.is_none() && earlier.lockers.contains(&locker))
                || (is_hidden(locker) && is_chosen(locker))
        }));
        lockers.retain(|locker| *locker != 0);
        let own: Vec<_> =
            seen().filter(|it| is_chosen(it.pid) || lockers.contains(&it.locker)).collect();
        let known = all.into_iter().filter(|process| own.iter().any(|it| it.pid == process.pid));
        Ok(Self { lockers, known: known.collect(), job: Job::default(), has_seen_any: false })
    }

    /// Returns the processes that have one of the locks now, and the jobs of wrappers among them.
    fn look(&mut self, lock: &FileLock) -> Vec<Process> {
        // The processes are read first. If one of them still runs when it gets a signal, then the
        // descriptor that was seen under its pid was its own.
        let all = Process::others();
        let visible = Descriptors::of(lock).map(|found| found.visible).unwrap_or_default();
        self.known.retain(|known| all.iter().any(|process| process.is(known)));
        // In a container, the locker becomes 0 when that process ends. Only the family tells then.
        let is_related = |process: &Process| {
            self.known.iter().any(|known| known.pid == process.pid || known.pid == process.parent)
        };
        let holds = |process: &&Process| match visible.iter().find(|it| it.pid == process.pid) {
            Some(Descriptor { locker: 0, .. }) => is_related(process),
            Some(Descriptor { locker, .. }) => self.lockers.contains(locker),
            None => false,
        };
        let mut found: Vec<_> = all.iter().filter(holds).copied().collect();
        self.has_seen_any |= !found.is_empty();
        let variable = format!("LOCKSET_LOCK={}", label::of_file(lock.path()));
        for holder in &found {
            if !self.known.iter().any(|known| known.is(holder)) {
                self.known.push(*holder);
            }
            // With `-F`, or after the wrapper's death, the command is the top of its job.
            if holder.is_wrapper() || holder.has_variable(&variable) {
                self.job.add_wrapper(*holder);
            }
        }
        let mut members = self.job.members(&all, |_| false);
        members.retain(|member| !found.iter().any(|holder| holder.is(member)));
        found.append(&mut members);
        found
    }

    /// Returns why the old locks may still be held, although no process is left to end.
    fn doubt(
        &self,
        lock: &FileLock,
        chosen: &[&User],
        before: &State,
    ) -> Result<Option<String>, Error> {
        /// A process closes its files a moment after it has stopped showing them.
        const CLOSING: Duration = Duration::from_secs(1);

        let mut doubt = Ok(None);
        job::within(CLOSING, || {
            doubt = self.remaining(lock, chosen, before);
            !matches!(doubt, Ok(Some(_)))
        });
        Ok(doubt?.map(|state| format!("it is still {state}, which may have inherited the lock")))
    }

    /// Returns the state of the file if one of the old locks may be left.
    fn remaining(
        &self,
        lock: &FileLock,
        chosen: &[&User],
        before: &State,
    ) -> Result<Option<State>, Error> {
        let Descriptors { visible, lockers: listed, .. } = Descriptors::of(lock)?;
        let after = settled(lock, State::of_file(&lock.status()?))?;
        // This process may have inherited the lock, too, but it is about to end.
        let own = Some(std::process::id());
        let is_old_locker = listed.iter().any(|locker| self.lockers.contains(locker));
        // A lock without a known locker is a new one if a waiter has been served.
        let is_served = |waiter: &User| after.waiters.iter().all(|other| other.pid != waiter.pid);
        let is_spared = |holder: &User| {
            let is_same = |other: &User| other.pid == holder.pid;
            before.holders.iter().any(is_same) && !chosen.iter().copied().any(is_same)
        };
        let is_nameless = |holder: &User| match holder.pid {
            None => listed.is_empty(),
            Some(pid) => visible.iter().any(|it| (it.pid, it.locker) == (pid, 0)),
        };
        let is_chosen = |holder: &User| chosen.iter().any(|other| other.pid == holder.pid);
        let may_be_old = |holder: &User| {
            is_old_locker
                || is_chosen(holder)
                || (is_nameless(holder)
                    && !is_spared(holder)
                    && !before.waiters.iter().any(is_served))
        };
        let remains = after.holders.iter().filter(|holder| holder.pid != own).any(may_be_old);
        Ok(remains.then_some(after))
    }
}
