//! Frees a lease, and finds out what becomes of its holder's job.

use std::thread;
use std::time::Duration;

use lockset::remote::Withdrawn;
use lockset::{Error, RemoteLock};

use super::job::{self, Claim, Job, is_marked_by, named};
use super::{Fate, Outcome, Unlock};
use crate::error::tell;
use crate::exit::BUSY;
use crate::holder::{AfterLoss, Details};
use crate::process::{Life, Process, has_own_pids};
use crate::state::{User, roughly};

/// The default of `--wait`. It is longer than the default TTL.
const WAIT: Duration = Duration::from_secs(15);

/// How long a wrapper may take to start its command, and a guard to kill it.
const MOMENT: Duration = Duration::from_secs(1);

/// Frees the leases of these holders. They are handled together, so that their waits overlap.
pub(super) fn free(lock: &RemoteLock, holders: &[&User], options: &Unlock) -> Vec<Outcome> {
    /// Limits the number of threads.
    const TOGETHER: usize = 256;

    let mut outcomes = Vec::new();
    for holders in holders.chunks(TOGETHER) {
        thread::scope(|scope| {
            let start = |holder| scope.spawn(move || Case { lock, holder, options }.free());
            let threads: Vec<_> = holders.iter().copied().map(start).collect();
            outcomes.extend(threads.into_iter().map(|thread| thread.join().expect("no panic")));
        });
    }
    outcomes
}

/// The work for one holder.
struct Case<'a> {
    lock: &'a RemoteLock,
    holder: &'a User,
    options: &'a Unlock,
}

impl Case<'_> {
    fn free(&self) -> Outcome {
        let Self { holder, options, .. } = *self;
        let details = &holder.details;
        match (details.life(), details.here) {
            (Life::Dead, Some((pid, start))) => self.free_dead(pid, start),
            (Life::Alive(_), _) if !options.force => {
                Outcome::kept(holder, Fate::Running, "is alive; stop it, or use --force")
            }
            (Life::Alive(wrapper), _) => self.free_living(wrapper),
            _ if options.force => self.free_unseen(),
            _ => {
                let why = "may be alive; if not, its lease expires by itself; or use --force";
                Outcome::kept(holder, Fate::Unknown, why)
            }
        }
    }

    /// The holder's process is dead, but a wrapper's job may have survived it.
    fn free_dead(&self, pid: u32, start: u64) -> Outcome {
        let Details { after_loss, session, .. } = self.holder.details;
        let is_marked = is_marked_by(pid, start);
        let is_unguarded = matches!(after_loss, AfterLoss::GoesOn);
        if matches!(after_loss, AfterLoss::Unknown) {
            return self.revoke(Fate::Ended, "its process is dead");
        }
        // Without a guard, a job that is hidden from this user may run for ever.
        if is_unguarded && !(has_own_pids() && Process::of(1).is_some()) {
            if self.options.force {
                return self.revoke(Fate::Unknown, "it is not known whether its job has ended");
            }
            let why = "is dead, but its job may still run; check that, and use --force";
            return Outcome::kept(self.holder, Fate::Unknown, why);
        }
        let survivors = || {
            let all = Process::others();
            // A job may clear its environment, or belong to another user.
            let is_suspect = |it: &Process| {
                is_unguarded
                    && Some(it.session) == session
                    && it.start >= start
                    && is_orphan(it, &all)
            };
            all.iter().filter(|it| is_marked(it) || is_suspect(it)).copied().collect::<Vec<_>>()
        };
        if job::within(MOMENT, || survivors().is_empty()) {
            return self.revoke(Fate::Ended, "its process is dead, and its job has ended");
        }
        let running = named(&survivors());
        if !survivors().iter().any(&is_marked) {
            let doubt = format!("its session has a process that may be of its job: {running}");
            if self.options.force {
                return self.revoke(Fate::Unknown, &doubt);
            }
            let why = format!("is dead, but {doubt}; check that, and use --force");
            return Outcome::kept(self.holder, Fate::Unknown, &why);
        }
        if !self.options.force {
            let why = format!("is dead, but its job still runs: {running}; end it, or use --force");
            return Outcome::kept(self.holder, Fate::Running, &why);
        }
        let AfterLoss::Ends { grace, .. } = after_loss else {
            return self.revoke(Fate::Running, &format!("its job goes on: {running}"));
        };
        let mut job = Job::without(self.holder.details.daemons);
        let belongs = |process: &Process| Some(process.session) == session && is_marked(process);
        let left = self.end(grace, || job.members(&Process::others(), belongs));
        match &survivors()[..] {
            daemons @ [_, ..] if left.is_empty() => {
                let more = format!("its job has left a daemon behind: {}", named(daemons));
                self.revoke(Fate::Unknown, &more)
            }
            _ => self.revoke_after(&left),
        }
    }

    fn free_living(&self, wrapper: Process) -> Outcome {
        let AfterLoss::Ends { grace, .. } = self.holder.details.after_loss else {
            return self.free_unseen();
        };
        let Some(_claim) = Claim::on(&wrapper) else { return self.free_unseen() };
        let mut job = Job::without(self.holder.details.daemons);
        job.add_wrapper(wrapper);
        let is_marked = is_marked_by(wrapper.pid, wrapper.start);
        // As for the wrapper itself, a daemon with a session of its own is no part of the job.
        let belongs = |process: &Process| process.session == wrapper.session && is_marked(process);
        let mut look = || job.members(&Process::others(), belongs);
        job::within(MOMENT, || !look().is_empty());
        self.revoke_after(&self.end(grace, look))
    }

    /// Ends a job of this machine before its lease, so that the next job cannot overlap with it.
    /// Returns the processes that are left.
    fn end(&self, grace: Duration, look: impl FnMut() -> Vec<Process>) -> Vec<Process> {
        let grace = grace.min(self.options.wait.unwrap_or(WAIT));
        if grace > MOMENT {
            let time = roughly(grace.as_secs_f64());
            tell(&format!("ending the job of {}: TERM now, and KILL after {time}", self.holder));
        }
        job::end(grace, look)
    }

    /// Revokes the lease of a job that was told to end, and of which these processes are left.
    fn revoke_after(&self, left: &[Process]) -> Outcome {
        if left.is_empty() {
            return self.revoke(Fate::Ended, "its job has ended");
        }
        let outcome = self.revoke(Fate::Running, &format!("cannot end {}", named(left)));
        Outcome { code: if outcome.freed { BUSY } else { outcome.code }, ..outcome }
    }

    /// Frees a holder whose job this process cannot end. Waits for its guard, if that is soon enough.
    fn free_unseen(&self) -> Outcome {
        let ttl = match self.holder.details.after_loss {
            AfterLoss::Ends { ttl, .. } => ttl,
            AfterLoss::GoesOn => {
                let job = if self.holder.alive.is_some() { Fate::Running } else { Fate::Unknown };
                return self.revoke(job, "its job is not ended, because of --on-lost ignore");
            }
            AfterLoss::Unknown => {
                let more = "it is not known whether its job has ended; it learns of the loss at \
                            its next renewal";
                return self.revoke(Fate::Unknown, more);
            }
        };
        let time = roughly(ttl.as_secs_f64());
        if ttl > self.options.wait.unwrap_or(WAIT) {
            let more =
                format!("it is not known whether its job has ended; that takes up to {time}");
            return self.revoke(Fate::Unknown, &more);
        }
        let outcome = self.revoke(Fate::Ended, "its watchdog must have ended its job");
        if !outcome.freed {
            return Outcome { job: Fate::Unknown, ..outcome };
        }
        tell(&format!(
            "the lease of {} is revoked; waiting {time} for its job to end",
            self.holder
        ));
        // The latest renewal was before the revocation.
        thread::sleep(ttl);
        outcome
    }

    /// Revokes the lease, and reports the server's answer. `more` describes the job.
    fn revoke(&self, job: Fate, more: &str) -> Outcome {
        match self.ask_to_revoke() {
            Ok(Withdrawn::Freed) => Outcome::freed(self.holder, job, more),
            Ok(_) => Outcome {
                message: format!("the lease of {} had already ended; {more}", self.holder),
                ..Outcome::freed(self.holder, job, more)
            },
            Err(error) => Outcome::failed(self.holder, job, &error),
        }
    }

    fn ask_to_revoke(&self) -> Result<Withdrawn, Error> {
        match self.holder.request {
            Some(request) => self.lock.locks().revoke(self.lock.name().as_str(), request),
            None => Ok(Withdrawn::NotHeld),
        }
    }
}

/// Returns whether the process has outlived its parent, judging by `all` running processes.
fn is_orphan(process: &Process, all: &[Process]) -> bool {
    let parent = all.iter().find(|other| other.pid == process.parent);
    let is_adopted = parent.is_none_or(|it| it.session != process.session || it.pid == 1);
    is_adopted && process.pid != process.session
}
