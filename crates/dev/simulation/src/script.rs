//! The behaviour of a simulated task: it acquires locks, writes to the storage, and releases the
//! locks. It chooses at random among several ways to acquire and to release.

pub(crate) mod fleet;

use std::time::{Duration, Instant};

use fastrand::Rng;
use lockset_api::{Deadline, Error, Optional};
use lockset_remote::backend::LossNotice;
use lockset_remote::{Locks, RemoteLease, RemoteLock, Renewal};
use tokio::time::timeout;

use crate::history::What;
use crate::network::{Question, Tray, line};
use crate::process::{Held, Holding, Shared};
use crate::servers::Storage;
use crate::world::{STEP, duration, now, pass};

pub(crate) struct Script {
    pub(crate) name: String,
    pub(crate) rng: Rng,
    pub(crate) locks: Locks,
    pub(crate) tray: Tray,
    pub(crate) held: Held,
    pub(crate) shared: Shared,
}

/// What a task does while faults happen. The tasks of a process that have a `period` all set to work
/// at its multiples.
#[derive(Clone, Copy)]
pub(crate) enum Role {
    /// The task is the only one of its process.
    Loner,
    /// The task takes a common lock several times in a row, so that leases are passed on.
    Contender { period: Duration },
    /// The task keeps a lock while other tasks keep theirs, so that leases are renewed in batches.
    Keeper { period: Duration },
}

/// How a task gets rid of its lease.
#[derive(Clone, Copy)]
enum Ending {
    Release,
    Drop,
    /// The lease goes into a ticket, is resumed, and is then dropped.
    Ticket,
}

/// The TTL of the requests that are made after the simulated faults have ended. The TTL is long, so
/// that a lease that is left behind still exists when the simulation looks for such leases.
pub(crate) const LONG: Duration = Duration::from_secs(10);
/// Ends the name of a lock that its only user drops and retakes.
pub(crate) const RETAKEN: &str = "/retaken";
/// By how much a method may exceed its time limit. Timers fire a few simulation steps late.
const LATE: Duration = Duration::from_millis(4);
/// The share of its TTL that a fresh lease has left: three quarters, less the allowance for drift.
const FRESH: f64 = 0.7;

impl Script {
    pub(crate) async fn run(mut self, role: Role) {
        if let Some(fleet) = self.shared.fleet.clone() {
            self.work_in(&fleet).await;
        }
        while !self.is_calm() {
            match role {
                Role::Loner => {
                    pass(self.within(self.shared.ttl / 6)).await;
                    let name = if self.rng.u8(..5) == 0 { "b" } else { "a" };
                    self.long_turn(name).await;
                }
                Role::Contender { period } => {
                    self.await_multiple(period).await;
                    for _ in 0..self.rng.u8(..12) {
                        self.short_turn().await;
                    }
                }
                Role::Keeper { period } => {
                    self.await_multiple(period).await;
                    let name = if self.rng.u8(..5) == 0 { "b".into() } else { self.name.clone() };
                    self.long_turn(&name).await;
                    self.try_own_lock().await;
                    self.retake_own_lock().await;
                }
            }
        }
        self.last_turns().await;
    }

    async fn await_multiple(&self, period: Duration) {
        let period = period.div_duration_f64(STEP) as u64;
        pass(duration(period - self.step() % period)).await;
    }

    /// Checks that a try overtakes no release. No other task uses the lock.
    async fn try_own_lock(&self) {
        if !self.shared.is_faultless || self.shared.masters.len() > 1 {
            return;
        }
        let lock = self.locks.mutex(&self.name).and_then(|lock| lock.with_ttl(self.shared.ttl));
        let lock = lock.expect("a good name and a good TTL");
        for _ in 0..2 {
            if matches!(lock.try_lock_async().await.optional(), Ok(None)) {
                self.violate("the only user of a lock has found it taken".into());
            }
        }
    }

    /// Drops and retakes a lock that no other task uses. If the waiter overtakes the release, that
    /// release has to wake it, long before the dropped lease would expire.
    async fn retake_own_lock(&self) {
        if !self.shared.crowd.is_some_and(|crowd| crowd.pipelines_waiters) {
            return;
        }
        let ttl = self.shared.ttl;
        let lock = self.locks.mutex(&format!("{}{RETAKEN}", self.name));
        let lock = lock.and_then(|lock| lock.with_ttl(ttl)).expect("a good name and a good TTL");
        for _ in 0..3 {
            let answer = timeout(ttl / 2, lock.lock_async()).await;
            if self.shared.is_faultless && !matches!(answer, Ok(Ok(_))) {
                self.violate("the only user of a lock has waited for its own dropped lease".into());
            }
        }
    }

    async fn long_turn(&mut self, name: &str) {
        let (lock, renewal) = self.lock(name);
        let Some((lease, began)) = self.acquire(&lock).await else { return };
        self.take(lease, began);
        self.hold().await;
        let how = self.rng.u8(..10);
        if how <= 1 {
            // Keep the lease until it is lost or the faults have ended.
            while !self.is_lost() && !self.is_calm() {
                pass(self.shared.ttl / 10).await;
            }
        }
        if self.shared.is_faultless && renewal == Renewal::WhileHeld && self.is_lost() {
            self.violate("a lease was lost without a fault".into());
        }
        let how = match how {
            2..=3 => Ending::Drop,
            4 => Ending::Ticket,
            _ => Ending::Release,
        };
        self.end(how).await;
    }

    /// Takes the common lock, usually for a section that is about as long as the engine lets the
    /// other tasks of the process wait outside the server's queue.
    async fn short_turn(&mut self) {
        let ttl = if self.rng.u8(..30) == 0 { self.shared.ttl / 2 } else { self.shared.ttl };
        let Some((lease, began)) = self.contend(ttl).await else { return };
        self.take(lease, began);
        match self.rng.u8(..100) {
            0 => self.hold().await,
            1..=3 => self.write().await,
            4..=7 => {
                // The renewal is still in flight when the lease passes to the next holder.
                let renewal = self.held.lock().as_ref().map(|held| held.lease.renew_async());
                drop(renewal.map(tokio::spawn));
                pass(STEP).await;
            }
            8..=14 => pass(self.within(STEP * 6)).await,
            15..=22 if self.shared.has_faults() => {
                // The store reports a loss, although the master still has the lease.
                let notice = self.shared.notices().remove("a");
                notice.into_iter().for_each(LossNotice::tell);
            }
            15..=69 => pass(STEP).await,
            _ => {}
        }
        let how = match self.rng.u8(..40) {
            0 => Ending::Ticket,
            1..=19 => Ending::Drop,
            _ => Ending::Release,
        };
        self.end(how).await;
    }

    /// Whether the faults have ended.
    fn is_calm(&self) -> bool {
        self.shared.calm.count() > 0
    }

    fn within(&mut self, most: Duration) -> Duration {
        most.mul_f64(self.rng.f64())
    }

    fn step(&self) -> u64 {
        self.shared.history.steps.count()
    }

    fn note(&self, what: What) {
        self.shared.history.add(&self.name, what);
    }

    fn violate(&self, what: String) {
        self.shared.violate(&self.name, what);
    }

    fn lock(&mut self, name: &str) -> (RemoteLock, Renewal) {
        let ttl = self.shared.ttl;
        let ttl = if self.rng.u8(..6) == 0 { ttl / 2 } else { ttl };
        let lock = self.locks.mutex(name).and_then(|lock| lock.with_ttl(ttl));
        let lock = lock.expect("a good name and a good TTL");
        let renewal = match self.rng.u8(..6) {
            0..=1 => Renewal::Never,
            2 => Renewal::UpTo(ttl * 2),
            _ => Renewal::WhileHeld,
        };
        (lock.with_renewal(renewal), renewal)
    }

    /// Like [`acquire`](Self::acquire), but usually waits, and sometimes gives up within a few steps.
    async fn contend(&mut self, ttl: Duration) -> Option<(RemoteLease, u64)> {
        let lock = self.locks.mutex("a").and_then(|lock| lock.with_ttl(ttl));
        let lock = &lock.expect("a good name and a good TTL");
        let began = self.step();
        let missed = self.shared.missed.count();
        let answer = match self.rng.u8(..100) {
            0..=2 => return self.acquire(lock).await,
            3..=13 => {
                let time_limit = self.within(STEP * 12);
                timeout(time_limit, lock.request(Deadline::NEVER))
                    .await
                    .map_or(Ok(None), Optional::optional)
            }
            14..=17 => {
                let asked = now();
                let time_limit = self.within(STEP * 40);
                let answer = lock.request(Deadline::at(asked + time_limit)).await.optional();
                self.check_duration("a wait", asked, missed, time_limit);
                answer
            }
            18 if self.shared.has_faults() => {
                // The task comes late for its lease.
                let request = lock.request(Deadline::NEVER);
                pass(self.within(self.shared.ttl * 3 / 2)).await;
                request.await.optional()
            }
            _ => {
                let answer = lock.request(Deadline::NEVER).await.optional();
                if let Ok(Some(lease)) = &answer
                    && missed == self.shared.missed.count()
                    && lease.remaining() < ttl.mul_f64(FRESH)
                {
                    self.note(What::Stale { lock: "a".into(), fence: lease.fence().value() });
                }
                answer
            }
        };
        self.note_result(answer).map(|lease| (lease, began))
    }

    /// Tries to get the lock in one of several ways. Returns the lease, and the simulation step in
    /// which the lease was requested.
    async fn acquire(&mut self, lock: &RemoteLock) -> Option<(RemoteLease, u64)> {
        let (began, asked, missed) = (self.step(), now(), self.shared.missed.count());
        let time_limit = self.within(self.shared.ttl * 3);
        // A single attempt may be followed by a renewal.
        let one_try = self.shared.ttl * 3 / 2;
        // A try first waits for the earlier calls of its process about the lock.
        let behind_release = self.shared.ttl.min(Duration::from_millis(500));
        let (limit, answer) = match self.rng.u8(..10) {
            0..=1 => (behind_release + one_try, lock.try_lock_async().await.optional()),
            2..=5 => {
                let deadline = Deadline::at(asked + time_limit);
                (time_limit.max(one_try), lock.lock_until_async(deadline).await.optional())
            }
            6 => {
                // The future is dropped if the lock is not granted in time.
                let answer = timeout(time_limit, lock.request(Deadline::NEVER)).await;
                (time_limit, answer.map_or(Ok(None), Optional::optional))
            }
            // This wait has no time limit, but it cannot last long once the faults have ended.
            _ => (Duration::MAX, lock.request(Deadline::NEVER).await.optional()),
        };
        self.check_duration("an acquisition", asked, missed, limit);
        self.note_result(answer).map(|lease| (lease, began))
    }

    /// Checks that a method has returned within its time limit. Time during which the process was
    /// stopped does not count.
    fn check_duration(&self, what: &str, asked: Instant, missed: u64, limit: Duration) {
        let stopped = duration(self.shared.missed.count() - missed);
        let took = (now() - asked).saturating_sub(stopped);
        if took > limit.saturating_add(LATE) {
            self.violate(format!("{what} took {took:?}, but may take only {limit:?}"));
        }
    }

    fn note_result<T>(&self, answer: Result<Option<T>, Error>) -> Option<T> {
        match &answer {
            Ok(Some(_)) => {}
            Ok(None) => self.note(What::GaveUp),
            Err(error) => self.note(What::Note(format!("{:?}: {error}", error.kind()))),
        }
        answer.ok().flatten()
    }

    fn take(&self, lease: RemoteLease, began: u64) {
        let (lock, fence) = (lease.name().to_string(), lease.fence().value());
        let left = lease.remaining();
        self.note(What::Granted { lock, fence, began, left });
        // The shortest TTL of a script is half of the usual one.
        if left < self.shared.ttl / 5 {
            self.violate(format!("a lease has arrived with only {left:?} left"));
        }
        *self.held.lock() = Some(Holding { lease, began, granted: self.step() });
    }

    /// Writes to the storage with the lease's fence. Like a careful user, first checks that the
    /// lease has not expired.
    async fn write(&mut self) {
        let Some(question) = self.question() else { return };
        // The process may be stopped between the check and the write.
        pass(self.within(STEP * 2)).await;
        let written = self.tray.ask(Storage::NAME.into(), line(&question));
        // The write may get no answer, because the network may be broken. That violates no rule.
        drop(timeout(self.shared.ttl / 4, written).await);
    }

    fn question(&self) -> Option<Question> {
        let held = self.held.lock();
        let lease = &held.as_ref()?.lease;
        let (lock, fence) = (lease.name().to_string(), lease.fence().value());
        (!lease.remaining().is_zero()).then_some(Question::Write { lock, fence })
    }

    fn is_lost(&self) -> bool {
        self.held.lock().as_ref().is_none_or(|holding| holding.lease.lost().is_lost())
    }

    async fn hold(&mut self) {
        let until = now() + self.within(self.shared.ttl);
        while now() < until && !self.is_calm() && !self.is_lost() {
            pass(self.within(self.shared.ttl / 4)).await;
            match self.rng.u8(..4) {
                0..=1 => self.write().await,
                2 => {
                    let renewal = self.held.lock().as_ref().map(|held| held.lease.renew_async());
                    if let Some(Err(error)) = async { Some(renewal?.await) }.await {
                        self.note(What::Note(format!("not renewed: {error}")));
                    }
                }
                _ => {}
            }
        }
        if self.is_lost() {
            self.note(What::Lost);
        }
    }

    async fn end(&mut self, how: Ending) {
        let held = self.held.lock().take();
        let Some(Holding { lease, began, granted }) = held else { return };
        match how {
            Ending::Drop => drop(lease),
            Ending::Ticket => {
                let resumed = self.locks.resume_async(lease.into_ticket()).await;
                self.note(What::Note(format!("resumed: {:?}", resumed.as_ref().map(drop))));
                if let Ok(lease) = resumed {
                    *self.held.lock() = Some(Holding { lease, began, granted });
                    self.write().await;
                    drop(self.held.lock().take());
                }
            }
            Ending::Release => drop(self.release(lease).await),
        }
    }

    async fn release(&self, lease: RemoteLease) -> Result<(), Error> {
        let (asked, missed) = (now(), self.shared.missed.count());
        let was_lost = lease.lost().is_lost();
        let released = lease.release_async().await;
        if was_lost && released.is_ok() {
            self.violate("the release of a lost lease was in time".into());
        }
        self.check_duration("a release", asked, missed, self.shared.ttl);
        let said = match &released {
            Ok(()) => "released".into(),
            Err(error) => format!("not released: {error}"),
        };
        self.note(What::Note(said));
        released
    }

    /// After the faults have ended, every task must get the lock, and nothing may stay locked.
    async fn last_turns(&mut self) {
        let lock = self.locks.mutex("a").and_then(|lock| lock.with_ttl(LONG));
        let lock = lock.expect("a good name and a good TTL");
        // The first request may time out. In that case it must leave nothing behind.
        let time_limit = self.within(Duration::from_millis(50));
        if let Ok(Ok(lease)) = timeout(time_limit, lock.request(Deadline::NEVER)).await {
            drop(lease);
        }
        loop {
            let began = self.step();
            let answer = lock.request(Deadline::NEVER).await.optional();
            if let Some(lease) = self.note_result(answer) {
                self.take(lease, began);
                break;
            }
            // The request may have failed because a fault had broken the connections that it used.
            pass(self.shared.ttl / 10).await;
        }
        self.write().await;
        let held = self.held.lock().take();
        let released = match held {
            Some(holding) => Some(self.release(holding.lease).await),
            None => None,
        };
        if !matches!(released, Some(Ok(()))) {
            self.violate(format!("the last release, after the faults: {released:?}"));
        }
    }
}
