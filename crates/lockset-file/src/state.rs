//! The state of a file's lock in this process: who holds the lock, who waits for it, and who is
//! served next.
//!
//! The state is plain data behind a mutex. Its methods make only system calls that do not block. A
//! *helper* thread waits in the kernel for the lock. It does so on behalf of async tasks, and on
//! behalf of threads that have a deadline: see `Inode::help`.
//!
//! [`Deferred`] collects the waiters to wake and the orders for the helper. Both are handled after
//! the mutex is unlocked. The reason is that wakers run the user's code, which may use the lock.

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::inode::{By, Files};
use crate::sync::{few, now};
use crate::sys::{Answer, Mode};
use crate::waiter::{Fate, WaitKind, Waiter, Wake};

/// How often running threads may overtake the first waiter while it wakes up.
///
/// Waking a thread takes as long as several short critical sections. Until that thread runs,
/// other threads of the process may take the lock, at most this many times. Under a model checker,
/// `few` lowers the limit.
const PASSES: u32 = few(256);

/// The mode that the kernel has granted, and the requested mode: both are exclusive.
const EXCLUSIVE: (Mode, Mode) = (Mode::Exclusive, Mode::Exclusive);

/// How the guards in this process hold the lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Held {
    #[default]
    Free,
    Readers(usize),
    Writer,
}

/// What the kernel has granted to this process, and through which descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(crate) mode: Mode,
    pub(crate) by: By,
}

/// What the helper thread does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Helper {
    /// There is no helper.
    #[default]
    Absent,
    /// The helper is about to check the state, or waits to be notified.
    Awake,
    /// The helper sleeps in the kernel until it is granted the lock in this mode.
    Asks(Mode),
}

/// How long threads and tasks of this process may hand the lock to each other before other
/// processes get a turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The maximum number of consecutive hand-overs.
    pub(crate) times: u32,
    /// The maximum duration of a series of consecutive hand-overs.
    pub(crate) span: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        // These limits delay a waiter of another process by about a millisecond plus one critical
        // section. A hand-over to another process takes some tens of microseconds, which is a small
        // cost if it happens once per millisecond.
        Self { times: 4096, span: Duration::from_millis(1) }
    }
}

/// A turn of this process: the time from the kernel's grant until the lock goes back to the kernel.
#[derive(Clone, Copy, Debug, Default)]
struct Turn {
    /// How often the lock was granted within the process.
    grants: u32,
    /// The time of the first release at which another thread or task was waiting. The time limit,
    /// [`Limits::span`], counts from then on.
    since: Option<Instant>,
}

/// The state of one file in this process.
///
/// Invariants, true whenever the mutex is free:
/// 1. If guards of this process hold the lock, the kernel has granted it in their mode: `Exclusive`
///    for a writer, `Shared` for readers.
/// 2. If the kernel has granted the lock and no guard holds it, the first waiter has been *called*,
///    which means that it was woken to take the lock ([`Fate::Called`]). That waiter will take the
///    lock or leave the queue.
/// 3. If the kernel has granted nothing and there are waiters, either the first waiter or a
///    helper sleeps in the kernel, or is about to sleep there.
/// 4. Only one thread at a time locks or unlocks through the main descriptor. If `is_asking` is
///    set, that thread is the first waiter or the scout. Otherwise it is the thread that has locked
///    the mutex. The helper has a descriptor of its own.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) held: Held,
    /// While readers hold the lock: the paths at which they have found the file. Several paths may
    /// lead to one file.
    pub(crate) checked_paths: Vec<Arc<Path>>,
    pub(crate) kernel: Option<Grant>,
    /// Whether a thread sleeps in the kernel, in a call that locks the main descriptor: the first
    /// waiter, or the *scout*, a second helper (`Inode::scout`).
    pub(crate) is_asking: bool,
    pub(crate) helper: Helper,
    pub(crate) queue: Queue,
    next_ticket: u64,
    turn: Turn,
    /// How often the first waiter has been overtaken.
    passes: u32,
    limits: Limits,
}

impl State {
    /// Tries to take the lock without waiting, for a request that is not in the queue.
    #[inline]
    pub(crate) fn take(&mut self, files: &Files, mode: Mode) -> io::Result<Answer> {
        match (self.kernel, self.held) {
            (None, _) if self.queue.is_empty() && !self.is_asking => {
                if files.try_lock(By::Main, mode)? == Answer::Busy {
                    return Ok(Answer::Busy);
                }
                self.granted(files, mode, By::Main);
                self.hold(mode);
                Ok(Answer::Granted)
            }
            // The kernel has granted the lock, but no guard holds it. So the first waiter is a
            // writer that was called. Readers are granted the lock without being called.
            (Some(grant), Held::Free) if (grant.mode, mode) == EXCLUSIVE => Ok(self.pass(files)),
            (Some(_), Held::Readers(_)) if mode == Mode::Shared && self.queue.is_empty() => {
                self.hold(mode);
                Ok(Answer::Granted)
            }
            _ => Ok(Answer::Busy),
        }
    }

    /// Takes the lock ahead of the first waiter, which was woken but has not taken the lock yet.
    /// Returns `Busy` if that waiter was overtaken too often, or if this turn has no hand-overs
    /// left.
    fn pass(&mut self, files: &Files) -> Answer {
        if self.passes >= PASSES || self.turn.grants > self.limits.times {
            return Answer::Busy;
        }
        self.passes += 1;
        self.hold(Mode::Exclusive);
        files.hints.set_available(false);
        Answer::Granted
    }

    /// Records that the kernel has granted the lock. No guard holds it yet.
    #[inline]
    pub(crate) fn granted(&mut self, files: &Files, mode: Mode, by: By) {
        files.hints.set_granted(true);
        self.kernel = Some(Grant { mode, by });
        self.turn = Turn::default();
    }

    /// Records that one more guard holds the lock.
    fn hold(&mut self, mode: Mode) {
        self.turn.grants = self.turn.grants.saturating_add(1);
        if self.held == Held::Free {
            self.checked_paths.clear();
        }
        self.held = match (mode, self.held) {
            (Mode::Exclusive, _) => Held::Writer,
            (Mode::Shared, Held::Readers(others)) => Held::Readers(others + 1),
            (Mode::Shared, _) => Held::Readers(1),
        };
    }

    /// Appends a waiter to the queue. The caller has to call [`serve`](Self::serve).
    pub(crate) fn join(&mut self, mode: Mode, kind: WaitKind, wake: Wake) -> Arc<Waiter> {
        self.next_ticket += 1;
        let waiter = Arc::new(Waiter::new(mode, kind, self.next_ticket, wake));
        self.queue.push_back(Arc::clone(&waiter));
        waiter
    }

    /// Removes a waiter that gives up. The caller has to call [`serve`](Self::serve).
    pub(crate) fn leave(&mut self, waiter: &Waiter) {
        if self.queue.front().is_some_and(|first| first.ticket == waiter.ticket) {
            self.passes = 0;
        }
        self.queue.0.remove(&waiter.ticket);
    }

    /// Grants the lock to a waiter that was called. If another thread was faster, the waiter
    /// continues to wait.
    pub(crate) fn take_when_called(&mut self, files: &Files, waiter: &Waiter) {
        let is_granted = self.kernel.is_some_and(|grant| grant.mode == waiter.mode);
        if is_granted && self.held == Held::Free {
            files.hints.set_available(false);
            self.grant_first();
            files.hints.set_first(self.queue.front().map_or(0, |first| first.ticket));
        } else {
            waiter.decide(Fate::Waits);
        }
    }

    /// Records that a guard was dropped, and releases its hold on the lock.
    #[inline]
    pub(crate) fn release(&mut self, files: &Files, limits: Limits, deferred: &mut Deferred) {
        if let Held::Readers(others) = self.held
            && others > 1
        {
            self.held = Held::Readers(others - 1);
            return;
        }
        self.held = Held::Free;
        if self.queue.is_empty() {
            self.let_go(files);
            // The helper ends when it finds the queue empty, so it has to be notified. If the last
            // waiter was called and then took the lock itself, no thread has notified the helper
            // yet.
            deferred.notify_helper |= self.helper == Helper::Awake;
            return;
        }
        self.limits = limits;
        if self.is_called() && self.may_be_passed() && !self.is_turn_over() {
            files.hints.set_available(true);
        } else {
            self.serve(files, deferred);
        }
    }

    /// Whether the first waiter was called, and has not tried to take the lock yet.
    fn is_called(&self) -> bool {
        let is_exclusive = self.kernel.is_some_and(|grant| grant.mode == Mode::Exclusive);
        is_exclusive && self.queue.front().is_some_and(|first| first.fate() == Fate::Called)
    }

    /// Gives the lock back to the kernel.
    pub(crate) fn let_go(&mut self, files: &Files) {
        if let Some(grant) = self.kernel.take() {
            files.hints.set_granted(false);
            // Unlocking an open descriptor cannot fail.
            let _ = files.unlock(grant.by);
        }
    }

    /// Serves all waiters that can be served, and restores the invariants.
    pub(crate) fn serve(&mut self, files: &Files, deferred: &mut Deferred) {
        while let Some(first) = self.queue.front().cloned() {
            let step = match (self.kernel, self.held) {
                (None, _) => self.ask(files, &first, deferred),
                (Some(grant), Held::Free) => self.hand_over(files, grant, &first, deferred),
                (Some(_), Held::Readers(_)) if first.mode == Mode::Shared => {
                    self.grant_first_and_wake(deferred)
                }
                _ => Step::Done,
            };
            if matches!(step, Step::Done) {
                break;
            }
        }
        if self.queue.is_empty() {
            deferred.notify_helper |= self.helper == Helper::Awake;
            if self.held == Held::Free {
                self.let_go(files);
            }
        }
        files.hints.set_available(self.kernel.is_some() && self.held == Held::Free);
        files.hints.set_first(self.queue.front().map_or(0, |first| first.ticket));
    }

    /// Whether the helper has to request the lock from the kernel on behalf of the first waiter.
    pub(crate) fn needs_helper(&self) -> bool {
        let is_asked = self.kernel.is_some() || self.is_asking;
        !is_asked && self.queue.front().is_some_and(|first| first.kind != WaitKind::Endless)
    }

    /// Records that the scout could not wait. A reader that depends on the scout fails with `error`.
    pub(crate) fn scout_failed(&mut self, error: io::Error, deferred: &mut Deferred) {
        self.is_asking = false;
        let is_reader = self.queue.front().is_some_and(|first| first.mode == Mode::Shared);
        if is_reader && self.needs_helper() && self.helper == Helper::Asks(Mode::Exclusive) {
            self.refuse_first(error, deferred);
        }
    }

    /// Makes the first waiter or the helper request the lock from the kernel.
    fn ask(&mut self, files: &Files, first: &Arc<Waiter>, deferred: &mut Deferred) -> Step {
        if self.is_asking {
            return Step::Done;
        }
        if first.kind == WaitKind::Endless {
            if first.fate() != Fate::Asks {
                first.decide(Fate::Asks);
                deferred.wake.push(Arc::clone(first));
            }
            return Step::Done;
        }
        match self.helper {
            Helper::Absent => {
                self.helper = Helper::Awake;
                deferred.start_helper = true;
            }
            Helper::Awake => deferred.notify_helper = true,
            // The helper still sleeps in the kernel on behalf of a writer that has given up. If
            // other processes hold only shared locks, a reader can get the lock without the helper.
            Helper::Asks(Mode::Exclusive) if first.mode == Mode::Shared => {
                match files.try_lock(By::Main, Mode::Shared) {
                    Ok(Answer::Granted) => {
                        self.granted(files, Mode::Shared, By::Main);
                        return Step::Again;
                    }
                    Ok(Answer::Busy) => {
                        self.is_asking = true;
                        deferred.start_scout = true;
                    }
                    Err(error) => return self.fail_first(error, deferred),
                }
            }
            Helper::Asks(_) => {}
        }
        Step::Done
    }

    /// Hands the lock to the first waiter, or gives it back to the kernel. At the time of the call,
    /// the kernel has granted the lock to this process, but no guard holds it.
    fn hand_over(
        &mut self,
        files: &Files,
        grant: Grant,
        first: &Arc<Waiter>,
        deferred: &mut Deferred,
    ) -> Step {
        if self.is_turn_over() {
            self.let_go(files);
            return Step::Again;
        }
        match (grant.mode, first.mode) {
            (Mode::Exclusive, Mode::Exclusive) if self.may_be_passed() => {
                if first.fate() == Fate::Waits {
                    first.decide(Fate::Called);
                    deferred.wake.push(Arc::clone(first));
                }
                Step::Done
            }
            (Mode::Shared, Mode::Exclusive) => {
                self.let_go(files);
                Step::Again
            }
            (Mode::Exclusive, Mode::Shared) => match self.convert(files, Mode::Shared) {
                Ok(Answer::Granted) => self.grant_first_and_wake(deferred),
                Ok(Answer::Busy) => Step::Again,
                Err(error) => self.fail_first(error, deferred),
            },
            _ => self.grant_first_and_wake(deferred),
        }
    }

    fn is_turn_over(&mut self) -> bool {
        // A turn has at least one grant, even if the limits are 0. Otherwise the lock would go back
        // to the kernel unused.
        self.turn.grants > 0
            && (self.turn.grants > self.limits.times || {
                let now = now();
                now - *self.turn.since.get_or_insert(now) >= self.limits.span
            })
    }

    /// Whether running threads may overtake the first waiter. The first grant of a turn always goes
    /// to that waiter.
    const fn may_be_passed(&self) -> bool {
        self.turn.grants > 0 && self.passes < PASSES
    }

    /// Changes the mode of the lock in the kernel. `flock` first releases the lock, so another
    /// process may take the lock in between.
    pub(crate) fn convert(&mut self, files: &Files, mode: Mode) -> io::Result<Answer> {
        let Some(grant) = self.kernel else { return Ok(Answer::Busy) };
        let converted = files.try_lock(grant.by, mode);
        if matches!(converted, Ok(Answer::Granted)) {
            self.kernel = Some(Grant { mode, ..grant });
        } else {
            // After a failed conversion, Linux's `flock` has already released the old lock, but a
            // byte-range lock is still held. Other systems do not document what happens. So the
            // lock is released here in every case.
            self.let_go(files);
        }
        converted
    }

    fn grant_first_and_wake(&mut self, deferred: &mut Deferred) -> Step {
        deferred.wake.extend(self.grant_first());
        Step::Again
    }

    pub(crate) fn grant_first(&mut self) -> Option<Arc<Waiter>> {
        let first = self.queue.pop_front()?;
        self.passes = 0;
        self.hold(first.mode);
        first.decide(Fate::Granted);
        Some(first)
    }

    /// Removes the first waiter from the queue, and fails its request with `error`.
    pub(crate) fn refuse_first(&mut self, error: io::Error, deferred: &mut Deferred) {
        if let Some(first) = self.queue.pop_front() {
            self.passes = 0;
            first.fail(error);
            deferred.wake.push(first);
        }
    }

    fn fail_first(&mut self, error: io::Error, deferred: &mut Deferred) -> Step {
        self.refuse_first(error, deferred);
        Step::Again
    }
}

/// The waiters, by their tickets. A waiter can leave from any place without moving the others.
#[derive(Debug, Default)]
pub(crate) struct Queue(BTreeMap<u64, Arc<Waiter>>);

impl Queue {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn front(&self) -> Option<&Arc<Waiter>> {
        self.0.first_key_value().map(|(_, first)| first)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Waiter>> {
        self.0.values()
    }

    fn push_back(&mut self, waiter: Arc<Waiter>) {
        self.0.insert(waiter.ticket, waiter);
    }

    fn pop_front(&mut self) -> Option<Arc<Waiter>> {
        self.0.pop_first().map(|(_, first)| first)
    }
}

/// Whether [`State::serve`] may have more to do.
enum Step {
    Again,
    Done,
}

/// What to do once the state is unlocked.
#[derive(Debug, Default)]
#[must_use = "waiters sleep until it is done"]
pub(crate) struct Deferred {
    pub(crate) wake: Vec<Arc<Waiter>>,
    pub(crate) start_helper: bool,
    pub(crate) start_scout: bool,
    pub(crate) notify_helper: bool,
}

impl Deferred {
    /// Wakes all waiters, even if some wakers panic. Then it resumes the first of these panics.
    pub(crate) fn wake(self) {
        let wake = |waiter: Arc<Waiter>| catch_unwind(AssertUnwindSafe(|| waiter.wake())).err();
        let panics: Vec<_> = self.wake.into_iter().filter_map(wake).collect();
        if let Some(first) = panics.into_iter().next() {
            resume_unwind(first);
        }
    }
}
