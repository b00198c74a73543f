//! Decides whether a request waits in this process, or goes to the server.
//!
//! Each exclusive lock that the process uses has a *line*. A request that goes to the server has a
//! [`Seat`] there, until it has ended and its lease is released. While the lock changes hands
//! quickly and no other process waits for it, further requests wait in the line, and get the lease
//! from its holder ([`relay`](super::handoff)).
//!
//! The server knows nothing of these waiters. So as soon as one of them has no reason to stay, the
//! line *spills*: all its waiters go to the server, in order.

use core::mem;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use lockset_api::Name;
use tokio::time::sleep;

use super::acquire::Waiter;
use super::driver::Caller;
use super::{Engine, Inner};
use crate::mutex::Mutex;
use crate::process::ProcessState;
use crate::{Mode, Request};

/// How long a line waits for one holder. Beside a longer section, an exchange hardly counts, and the
/// waiters should have their places in the server's queue.
const LONGEST_TURN: Duration = Duration::from_millis(2);

/// How long a line waits for the server to say whether the lease may be passed on.
const LONGEST_QUESTION: Duration = Duration::from_millis(500);

/// A waiter whose deadline is nearer than this goes to the server, where its task watches the
/// deadline.
const NEAREST_DEADLINE: Duration = Duration::from_millis(10);

/// The lines of a store's locks.
#[derive(Default)]
pub(crate) struct Lines(Mutex<BTreeMap<Name, Line>>);

impl Engine {
    /// Puts a new request into the line of its lock, or returns it if it has to go to the server. It
    /// then has a seat, unless its lease cannot be passed on.
    pub(super) fn enter(&self, waiter: Waiter) -> Option<(Waiter, Option<Seat>)> {
        if self.store.relay().is_none() {
            return Some((waiter, None));
        }
        let Request { names, mode, .. } = &waiter.request;
        if names.len() > 1 || *mode != Mode::Exclusive {
            // The waiters in these lines came first.
            names.iter().for_each(|name| self.spill(name));
            return Some((waiter, None));
        }
        let name = names[0].clone();
        let mut lines = self.lines.0.lock();
        let line = lines.entry(name.clone()).or_default();
        let stays = line.keeps(&waiter, waiter.began);
        if !stays && line.waiters.is_empty() && !line.is_spilling {
            line.seats += 1;
            return Some((waiter, Some(Seat::new(self, name))));
        }
        line.waiters.push_back(waiter);
        let needs_watch = stays && !mem::replace(&mut line.is_watched, true);
        drop(lines);
        if !stays {
            self.spill(&name);
        } else if needs_watch {
            self.watch(name);
        }
        None
    }

    /// Starts a task that spills a line when its waiters have no reason to stay.
    fn watch(&self, name: Name) {
        let mut watch = Watch { inner: Arc::downgrade(&self.inner), name };
        if let Ok(driver) = self.driver.handle() {
            driver.spawn(async move {
                while watch.is_needed() {
                    sleep(LONGEST_TURN).await;
                    watch.check();
                }
            });
        }
    }

    /// Sends the waiters of a line to the server.
    fn spill(&self, name: &Name) {
        let mut lines = self.lines.0.lock();
        if lines.get(name).is_none_or(|line| line.is_spilling) {
            return;
        }
        // The mutex is unlocked while waiters start. Meanwhile, new requests queue behind them.
        while let Some(line) = lines.get_mut(name) {
            let waiters = mem::take(&mut line.waiters);
            line.is_spilling = !waiters.is_empty();
            line.seats += waiters.len();
            line.invited = 0;
            if line.seats == 0 {
                lines.remove(name);
            }
            if waiters.is_empty() {
                return;
            }
            drop(lines);
            for waiter in waiters {
                let seat = Seat::new(self, name.clone());
                if !waiter.is_gone() {
                    // If the driver has stopped, the waiter learns that from its closed answer.
                    drop(waiter.start(Caller::GoesOn, Some(seat)));
                }
            }
            lines = self.lines.0.lock();
        }
    }
}

/// A request's claim on its line, while the request is at the server. The seat passes on with the
/// lease.
pub(super) struct Seat {
    engine: Engine,
    name: Name,
    /// Whether the line waits for the server's answer to this holder.
    is_asking: bool,
    /// The number of the latest invitation for this lease. After a revocation, the line may have a
    /// later one, whose waiters must not get this lease.
    invitation: u64,
}

/// Who else in this process wants the lock, as a holder counts them before it asks the server.
#[derive(Clone, Copy)]
pub(super) struct Rivals {
    /// The first waiters of the line, which may get the lease.
    pub(super) successors: u32,
    /// The other requests with a seat.
    pub(super) at_server: usize,
}

impl Seat {
    fn new(engine: &Engine, name: Name) -> Self {
        Self { engine: engine.clone(), name, is_asking: false, invitation: 0 }
    }

    /// Records that the server has granted the lock.
    pub(super) fn granted(&self) {
        let now = self.now();
        self.with_line(|line| line.moved = Some(now));
    }

    /// Counts the rivals of a holder that is done, and invites the successors. Returns `None` if the
    /// process has no other request for the lock. Otherwise, the holder has to ask the server.
    pub(super) fn invite(&mut self, lease: &Request) -> Option<Rivals> {
        let engine = &self.engine;
        let mut lines = engine.lines.0.lock();
        let line = lines.get_mut(&self.name)?;
        if line.seats == 1 && line.waiters.iter().all(Waiter::is_gone) {
            return None;
        }
        // The other requests with a seat came first, even if they have not reached the server yet.
        let is_alone = line.seats == 1;
        let invited =
            line.waiters.iter().take_while(|waiter| is_alone && may_succeed(waiter, lease));
        let successors = invited.clone().filter(|waiter| !waiter.is_gone()).count();
        line.invited = invited.count();
        line.moved = Some(engine.driver.clock()());
        line.questions += 1;
        line.invitations += 1;
        self.is_asking = true;
        self.invitation = line.invitations;
        let successors = u32::try_from(successors).unwrap_or(u32::MAX);
        Some(Rivals { successors, at_server: line.seats - 1 })
    }

    /// Takes the next invited waiter out of the line. Returns `None` if there is none, or if the line
    /// should have spilled by now.
    pub(super) fn take_successor(&mut self) -> Option<Waiter> {
        let now = self.now();
        let was_asking = self.is_asking;
        let mut gone = Vec::new();
        let successor = self.with_line(|line| {
            while line.invitations == self.invitation && line.invited > 0 && line.is_moving(now) {
                line.invited -= 1;
                let waiter = line.waiters.pop_front()?;
                if waiter.is_gone() {
                    gone.push(waiter);
                    continue;
                }
                line.moved = Some(now);
                line.questions -= u32::from(was_asking);
                return Some(waiter);
            }
            None
        });
        self.is_asking &= successor.is_none();
        successor
    }

    /// Records whether another process waits for the lock.
    pub(super) fn note_others(&self, others: Others) {
        let now = self.now();
        self.with_line(|line| {
            line.others = others;
            line.moved = Some(now);
        });
    }

    fn now(&self) -> Instant {
        self.engine.driver.clock()()
    }

    fn with_line<T>(&self, change: impl FnOnce(&mut Line) -> T) -> T {
        let mut lines = self.engine.lines.0.lock();
        change(lines.get_mut(&self.name).expect("a line lasts as long as its seats"))
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        // In a forked child, the mutex may be locked for ever.
        if self.engine.process.is_gone() {
            return;
        }
        let mut lines = self.engine.lines.0.lock();
        let Some(line) = lines.get_mut(&self.name) else { return };
        line.seats -= 1;
        line.questions -= u32::from(self.is_asking);
        if line.seats == 0 && line.waiters.is_empty() && !line.is_spilling {
            lines.remove(&self.name);
        } else if line.seats == 0 || (self.is_asking && line.must_spill(self.now())) {
            drop(lines);
            self.engine.spill(&self.name);
        }
    }
}

/// Whether other processes wait for a lock, according to the server's latest answer.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Others {
    #[default]
    Absent,
    Waiting,
}

#[derive(Default)]
struct Line {
    seats: usize,
    waiters: VecDeque<Waiter>,
    /// How many of the first waiters were in the line when a holder last asked the server. Only they
    /// are certain to have come before the waiters of other processes.
    invited: usize,
    /// How often a holder has invited waiters.
    invitations: u64,
    /// When the lock last changed hands, or a holder last asked the server.
    moved: Option<Instant>,
    /// How many holders wait for the server's answer. Only a lease that was revoked makes that two.
    questions: u32,
    others: Others,
    is_spilling: bool,
    /// Whether a [`Watch`] runs.
    is_watched: bool,
}

impl Line {
    /// Returns whether a waiter has a reason to stay in this process.
    fn keeps(&self, waiter: &Waiter, now: Instant) -> bool {
        // A try must not overtake the release that may follow the server's answer.
        self.is_moving(now)
            && (self.questions > 0 || !waiter.wait_mode.is_try())
            && waiter.wait_mode.deadline().is_none_or(|at| at > now + NEAREST_DEADLINE)
    }

    fn is_moving(&self, now: Instant) -> bool {
        let limit = if self.questions > 0 { LONGEST_QUESTION } else { LONGEST_TURN };
        self.seats > 0
            && self.others == Others::Absent
            && self.moved.is_some_and(|moved| now <= moved + limit)
            // While the process ends, the driver undoes requests instead of granting them.
            && !ProcessState::current().is_ending()
    }

    fn must_spill(&self, now: Instant) -> bool {
        !self.waiters.iter().all(|waiter| self.keeps(waiter, now))
    }
}

/// Returns whether the server's record of `lease` would also describe this waiter.
fn may_succeed(waiter: &Waiter, lease: &Request) -> bool {
    let Request { ttl, holder, note, .. } = &waiter.request;
    !waiter.wait_mode.is_try() && (ttl, holder, note) == (&lease.ttl, &lease.holder, &lease.note)
}

/// Watches a line until it is empty.
struct Watch {
    /// Weak, so that a watch keeps no store open. Cleared when the line is empty.
    inner: Weak<Inner>,
    name: Name,
}

impl Watch {
    fn engine(&self) -> Option<Engine> {
        Some(Engine { inner: self.inner.upgrade()?, _owner: None })
    }

    fn is_needed(&self) -> bool {
        self.inner.strong_count() > 0
    }

    fn check(&mut self) {
        let Some(engine) = self.engine() else { return };
        let now = engine.driver.clock()();
        let mut lines = engine.lines.0.lock();
        let Some(line) = lines.get_mut(&self.name) else {
            self.inner = Weak::new();
            return;
        };
        if line.waiters.is_empty() {
            line.is_watched = false;
            self.inner = Weak::new();
        } else if line.must_spill(now) {
            drop(lines);
            engine.spill(&self.name);
        }
    }
}

impl Drop for Watch {
    /// Lets no waiter hang if the driver's runtime is shut down.
    fn drop(&mut self) {
        let Some(engine) = self.engine() else { return };
        if let Some(line) = engine.lines.0.lock().get_mut(&self.name) {
            line.is_watched = false;
        }
        engine.spill(&self.name);
    }
}
