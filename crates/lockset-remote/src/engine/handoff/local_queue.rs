//! The requests of this process for one exclusive lock, as plain data.
//!
//! A request that goes to the server is a *member* of the queue, until it has ended and its lease is
//! released. While the lock changes hands quickly and no other process waits for it, further
//! requests wait here, and get the lease from its holder.
//!
//! The server knows nothing of these waiters. So as soon as one of them has no reason to stay, the
//! queue is *flushed*: all its waiters go to the server, in order.
//!
//! Nothing here reads a clock, locks a mutex or starts a task. Each event returns an [`Action`].

use core::mem;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::engine::wait_mode::WaitMode;
use crate::request::Request;

/// How long the queue waits for one holder. Beside a longer section, an exchange hardly counts, and
/// the waiters should have their places in the server's queue.
pub(super) const LONGEST_TURN: Duration = Duration::from_millis(2);

/// How long the queue waits for the server to say whether the lease may be passed on.
const LONGEST_HANDOFF: Duration = Duration::from_millis(500);

/// A waiter whose deadline is nearer than this goes to the server, where its task watches the
/// deadline.
const NEAREST_DEADLINE: Duration = Duration::from_millis(10);

/// What the queue has to know of a waiter.
pub(in crate::engine) trait Waiting {
    fn request(&self) -> &Request;
    fn wait_mode(&self) -> WaitMode;
    /// Returns whether the caller has given up.
    fn is_gone(&self) -> bool;
}

/// What has to be done after an event.
#[must_use]
pub(super) enum Action<W> {
    None,
    /// Send these waiters to the server, in order. They are members now.
    Send(VecDeque<W>),
    /// Call [`LocalQueue::tick`] after [`LONGEST_TURN`].
    StartTimer,
}

pub(super) struct LocalQueue<W> {
    members: usize,
    waiters: VecDeque<W>,
    /// How many of the first waiters were here when a holder last asked the server. Only they are
    /// certain to have come before the waiters of other processes.
    invited: usize,
    /// How often a holder has invited waiters.
    invitations: u64,
    /// When the lock last changed hands, or a holder last asked the server.
    moved: Option<Instant>,
    /// How many holders wait for the server's answer. Only a lease that was revoked makes that two.
    asking: u32,
    others: Others,
    has_timer: bool,
}

/// The latest invitation for one lease.
#[derive(Default)]
pub(super) struct Invitation {
    /// After a revocation, the queue may have a later invitation, whose waiters must not get this
    /// lease.
    number: u64,
    /// Whether the queue waits for the server's answer to this lease's holder.
    is_asking: bool,
}

/// Who else in this process wants the lock, as a holder counts them before it asks the server.
#[derive(Clone, Copy)]
pub(super) struct Rivals {
    /// The first waiters of the queue, which may get the lease.
    pub(super) successors: u32,
    /// The other members.
    pub(super) at_server: usize,
}

/// Whether other processes wait for a lock, according to the server's latest answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Others {
    Absent,
    Waiting,
}

impl<W: Waiting> LocalQueue<W> {
    pub(super) const fn new() -> Self {
        Self {
            members: 0,
            waiters: VecDeque::new(),
            invited: 0,
            invitations: 0,
            moved: None,
            asking: 0,
            others: Others::Absent,
            has_timer: false,
        }
    }

    /// Returns whether the queue can be forgotten. Without a member, it keeps no waiters.
    pub(super) const fn is_unused(&self) -> bool {
        self.members == 0
    }

    /// Adds a new request. Returns it as a member if it has to go to the server, after the action.
    pub(super) fn arrive(&mut self, waiter: W, now: Instant) -> (Action<W>, Option<W>) {
        if self.keeps(&waiter, now) {
            self.waiters.push_back(waiter);
            return (self.start_timer(), None);
        }
        self.members += 1;
        (self.flush(), Some(waiter))
    }

    /// Records that the server has granted the lock to a member.
    pub(super) const fn granted(&mut self, now: Instant) {
        self.moved = Some(now);
    }

    /// Takes from the waiters their reason to stay, until the lock changes hands again.
    pub(super) const fn stall(&mut self) {
        self.moved = None;
    }

    /// Counts the rivals of a holder that is done, and invites the successors. Returns `None` if the
    /// process has no other request for the lock. Otherwise, the holder has to ask the server.
    pub(super) fn invite(
        &mut self,
        invitation: &mut Invitation,
        lease: &Request,
        now: Instant,
    ) -> Option<Rivals> {
        // The other members came first, even if they have not reached the server yet.
        let is_alone = self.members == 1;
        if is_alone && self.waiters.iter().all(W::is_gone) {
            return None;
        }
        let is_invited = |waiter: &&W| is_alone && may_succeed(waiter.request(), lease);
        let invited = self.waiters.iter().take_while(is_invited);
        let successors = invited.clone().filter(|waiter| !waiter.is_gone()).count();
        self.invited = invited.count();
        self.moved = Some(now);
        self.asking += 1;
        self.invitations += 1;
        *invitation = Invitation { number: self.invitations, is_asking: true };
        let successors = u32::try_from(successors).unwrap_or(u32::MAX);
        Some(Rivals { successors, at_server: self.members - 1 })
    }

    /// Removes the next invited waiter, and moves those that have given up to `gone`. Returns `None`
    /// if there is none, or if the queue should have been flushed by now.
    pub(super) fn take_successor(
        &mut self,
        invitation: &mut Invitation,
        gone: &mut Vec<W>,
        now: Instant,
    ) -> Option<W> {
        while self.invitations == invitation.number && self.invited > 0 && self.is_moving(now) {
            self.invited -= 1;
            let waiter = self.waiters.pop_front()?;
            if waiter.is_gone() {
                gone.push(waiter);
                continue;
            }
            self.moved = Some(now);
            self.asking -= u32::from(mem::take(&mut invitation.is_asking));
            return Some(waiter);
        }
        None
    }

    /// Records that the server has released a lease instead of keeping it.
    pub(super) const fn released(&mut self, others: Others, now: Instant) {
        self.others = others;
        self.moved = Some(now);
    }

    /// Removes a member.
    pub(super) fn leave(&mut self, invitation: &Invitation, now: Instant) -> Action<W> {
        self.members -= 1;
        self.asking -= u32::from(invitation.is_asking);
        if self.members == 0 || (invitation.is_asking && self.must_flush(now)) {
            return self.flush();
        }
        Action::None
    }

    /// Handles the end of the timer.
    pub(super) fn tick(&mut self, now: Instant) -> Action<W> {
        self.has_timer = false;
        if self.must_flush(now) { self.flush() } else { self.start_timer() }
    }

    pub(super) fn flush(&mut self) -> Action<W> {
        self.invited = 0;
        self.members += self.waiters.len();
        Action::Send(mem::take(&mut self.waiters))
    }

    fn start_timer(&mut self) -> Action<W> {
        if self.waiters.is_empty() || mem::replace(&mut self.has_timer, true) {
            return Action::None;
        }
        Action::StartTimer
    }

    /// Returns whether a waiter has a reason to stay in this process.
    fn keeps(&self, waiter: &W, now: Instant) -> bool {
        self.is_moving(now)
            && !waiter.wait_mode().is_try()
            && waiter.wait_mode().deadline().is_none_or(|at| at > now + NEAREST_DEADLINE)
    }

    fn is_moving(&self, now: Instant) -> bool {
        let limit = if self.asking > 0 { LONGEST_HANDOFF } else { LONGEST_TURN };
        self.others == Others::Absent && self.moved.is_some_and(|moved| now <= moved + limit)
    }

    fn must_flush(&self, now: Instant) -> bool {
        !self.waiters.iter().all(|waiter| self.keeps(waiter, now))
    }
}

/// Returns whether the server's record of `lease` would also describe this waiter.
fn may_succeed(waiter: &Request, lease: &Request) -> bool {
    waiter.ttl == lease.ttl && waiter.holder == lease.holder && waiter.note == lease.note
}
