//! Models how a lease passes from one waiter of a process to the next, without the server's queue.
//!
//! The requests of one process for one lock form a *line*. Some of them are at the server, where
//! they are queued or hold the lock. The others are *local*: the server does not know them. The line
//! *spills* when it sends all its local waiters to the server.
//!
//! A holder that is done counts the local waiters, and calls the server. If the server's queue is
//! empty, the server keeps the lease and reserves a fence for each counted waiter. These waiters then
//! hold the lease in turn, under the id of its first holder. Otherwise the server releases the lease.
//! Other processes know nothing of all this: they attempt, wait in the queue, and release.
//!
//! In this model, messages arrive in any order and after any delay, and some arrive twice. A lost
//! message is one that arrives after everything else. Calls time out, leases expire, holders pause or
//! never return, and waiters give up. A holder learns of a grant or renewal at once, and counts on
//! all of its time. A real holder counts on less: `redis_queue` and `renewal_batch` model that.
//!
//! Each test named `mutant_...` breaks one rule, and the checker must find what goes wrong. The
//! engine of `lockset_remote`, and the stores that implement its trait `Relay`, follow the same rules.

use std::fmt::{self, Debug, Formatter};
use std::mem;

use protocols::{Extent, always_ends, explore, is_deep, refute};
use stateright::{Model, Property};

/// How long a lease lasts, in ticks.
const TTL: u8 = 2;

/// The protocol, and the faults to explore.
#[derive(Clone, Debug)]
struct Relay {
    /// How many clients belong to the process with the line. Each asks for the lock once.
    members: u8,
    /// How many clients belong to other processes.
    outsiders: u8,
    /// The most mishaps in a run. A mishap is a waiter that gives up, a holder that never returns, a
    /// call that times out, a message that arrives twice, or a renewal, which may arrive late.
    mishaps: u8,
    broken: Option<Broken>,
}

/// A rule of the protocol that a test breaks on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    LatestIsNotCompared,
    QueueIsIgnored,
    ServerReservesOneFence,
    KeptLeaseIsNotRenewed,
    /// A release by a call does not make the server refuse late copies of the attempt.
    CallDoesNotVoidTheId,
    LatecomersTakeFences,
    TimeRestartsAtAPass,
    TimeCountsFromTheAnswer,
    SuccessorsShareAFence,
    LostLeaseIsPassedOn,
    /// The second client asks for a longer TTL than the others, and joins their line.
    LongerTtlJoinsTheLine,
    /// A lease that the server grants takes over the fences of the line's earlier lease.
    FencesBelongToTheLine,
    UnwantedLeaseIsKept,
    TimeoutDoesNotRelease,
    EmptyLineDoesNotSpill,
    StalledLineDoesNotSpill,
}

/// The number of a client, and the id of its request.
type Id = u8;

/// A set of clients.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Set(u8);

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct State {
    server: Server,
    clients: Vec<Client>,
    /// The messages in flight. They are sorted, because their order means nothing.
    network: Vec<Message>,
    /// Whether the line has learned that another process waits.
    is_contested: bool,
    mishaps: u8,
    /// The fence of the latest section.
    latest_fence: u8,
    fence_did_not_rise: bool,
    overtaken: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Client {
    phase: Phase,
    /// The requests that have been in the server's queue since before this client began to wait.
    ahead: Set,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Idle,
    /// The client waits in the line. Members begin in the order of their numbers, so that is also
    /// the order of the line.
    Local,
    /// The client's attempt is in flight, or its request is in the server's queue.
    AtServer,
    Holding(Lease),
    /// The client has called the server. This is the lease that it has if the server keeps it.
    Calling(Lease),
    /// The client never releases its lease.
    Stuck(Lease),
    Done,
}

/// A lease, as its holder sees it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Lease {
    id: Id,
    /// The holder believes that it has the lock for this many ticks.
    left: u8,
    fence: u8,
    /// The fence of the lease on the server. The fences above `fence`, up to this one, are reserved.
    top: u8,
    /// The local waiters for which these fences were reserved.
    counted: Set,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Server {
    holder: Option<Grant>,
    queue: Vec<Id>,
    fence: u8,
    /// The released ids, whose attempts the server refuses.
    void: Set,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Grant {
    id: Id,
    left: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Message {
    Attempt(Id),
    Release(Id),
    Renew { by: Id, id: Id },
    PassOn { by: Id, id: Id, latest: u8, successors: u8 },
    Answer { to: Id, answer: Relayed },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Relayed {
    Kept { top: u8 },
    Released { waiters: u8 },
    Outdated,
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    /// Time passes, equally fast on all clocks.
    Tick,
    Begin(Id),
    GiveUp(Id),
    Renew(Id),
    Release(Id),
    /// The holder releases a lease that it finds too old to pass on without a call.
    ReleaseStale(Id),
    GetStuck(Id),
    /// The call fails, or its answer comes too late.
    TimeOut(Id),
    /// The line has not moved for a while, or a request that cannot join it has come.
    Spill,
    Arrive(Message),
    /// The message arrives, and a copy stays in flight.
    ArriveTwice(Message),
}

const SOLE_HOLDER: &str = "a holder that believes in its lease is the only one, and has the lock";
const FENCES_RISE: &str = "each section has a greater fence than all earlier sections";
const IN_ORDER: &str = "no waiter overtakes one that was in the server's queue before it began";
const NOTHING_LEFT: &str =
    "the server holds the lock only for a client, or until a release arrives";
const LED: &str = "local waiters have a request of their line at the server";
const SERVED: &str = "no client waits forever";

impl Model for Relay {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let clients = vec![Client::default(); (self.members + self.outsiders).into()];
        vec![State { clients, mishaps: self.mishaps, ..State::default() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        // The idle clients of a kind are alike, so the model lets only the first of them begin.
        for mut kind in [0..self.members, self.members..self.members + self.outsiders] {
            steps.extend(kind.find(|&id| state.phase(id) == Phase::Idle).map(Step::Begin));
        }
        for (id, phase) in state.phases() {
            if let Phase::Holding(lease) = phase {
                steps.push(Step::Release(id));
                if lease.left < TTL && self.successor(state, lease).is_some() {
                    steps.push(Step::ReleaseStale(id));
                }
            }
        }
        steps.extend(state.network.iter().copied().map(Step::Arrive));
        if state.local().len() > 0 && !self.breaks(Broken::StalledLineDoesNotSpill) {
            steps.push(Step::Spill);
        }
        if state.has_clocks() {
            steps.push(Step::Tick);
        }
        if state.mishaps > 0 {
            state.list_mishaps(steps);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Tick => next.tick(),
            Step::Begin(client) => self.begin(&mut next, client),
            Step::GiveUp(client) if state.phase(client) == Phase::Local => {
                next.set(client, Phase::Done);
            }
            Step::GiveUp(client) => next.withdraw(client, client),
            Step::Renew(by) => next.send(Message::Renew { by, id: state.lease(by)?.id }),
            Step::Release(client) => self.release(&mut next, client, state.lease(client)?),
            Step::ReleaseStale(client) => self.call(&mut next, client, state.lease(client)?),
            Step::GetStuck(client) => next.set(client, Phase::Stuck(state.lease(client)?)),
            Step::TimeOut(client) if self.breaks(Broken::TimeoutDoesNotRelease) => {
                next.set(client, Phase::Done);
            }
            Step::TimeOut(client) => {
                next.withdraw(client, state.lease(client)?.id);
                next.spill();
            }
            Step::Spill => next.spill(),
            Step::Arrive(message) => {
                next.network.retain(|other| *other != message);
                self.deliver(&mut next, message);
            }
            Step::ArriveTwice(message) => self.deliver(&mut next, message),
        }
        next.mishaps -= u8::from(step.is_mishap());
        self.serve(&mut next);
        if self.at_server(&next) == 0 && !self.breaks(Broken::EmptyLineDoesNotSpill) {
            next.spill();
            next.is_contested = false;
        }
        next.tidy();
        // A mutant may use a fence that this would forget.
        if self.broken.is_none() {
            next.lower_fences();
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SOLE_HOLDER, |_, state: &State| {
                let mut valid = state.sections().filter(|lease| lease.left > 0);
                let is_backed = valid.next().is_none_or(|lease| state.server.backs(lease));
                is_backed && valid.next().is_none()
            }),
            Property::always(FENCES_RISE, |_, state: &State| !state.fence_did_not_rise),
            Property::always(IN_ORDER, |_, state: &State| !state.overtaken),
            Property::always(NOTHING_LEFT, |_, state: &State| {
                state.server.holder.is_none_or(|Grant { id, .. }| {
                    let mut leases = state.phases().filter_map(|(client, _)| state.lease(client));
                    leases.any(|lease| lease.id == id)
                        || state.network.contains(&Message::Release(id))
                })
            }),
            Property::always(LED, |model: &Self, state: &State| {
                state.local().len() == 0 || model.at_server(state) > 0
            }),
            // Checks only the states from which nothing but a mishap leads on. Every run reaches
            // such a state, as the test `every_run_ends` shows.
            Property::always(SERVED, |model: &Self, state: &State| {
                let is_over = |(_, phase)| matches!(phase, Phase::Done | Phase::Stuck(_));
                if !state.network.is_empty() || state.phases().all(is_over) {
                    return true;
                }
                let mut steps = Vec::new();
                model.actions(state, &mut steps);
                !steps.into_iter().all(Step::is_mishap)
            }),
            Property::sometimes("a lease is passed on twice for one call", |_, state: &State| {
                state.sections().any(|lease| lease.counted.len() == 2 && lease.fence == lease.top)
            }),
            Property::sometimes(
                "a successor holds while another client is queued",
                |_, state: &State| {
                    let is_passed_on = |lease: Lease| lease.counted.len() > 0 && lease.left > 0;
                    state.sections().any(is_passed_on) && !state.server.queue.is_empty()
                },
            ),
            Property::sometimes("the line is contested", |_, state: &State| state.is_contested),
            // Only a mishap can outdate a call.
            Property::sometimes("a call is outdated", |model: &Self, state: &State| {
                let mut messages = state.network.iter();
                model.mishaps == 0
                    || messages.any(|sent| {
                        matches!(sent, Message::Answer { answer: Relayed::Outdated, .. })
                    })
            }),
        ]
    }
}

// What the clients do.
impl Relay {
    fn begin(&self, state: &mut State, client: Id) {
        state.clients[usize::from(client)].ahead = state.server.queue.iter().copied().collect();
        if client < self.members && self.at_server(state) > 0 && !state.is_contested {
            state.set(client, Phase::Local);
        } else {
            state.attempt(client);
        }
    }

    fn release(&self, state: &mut State, client: Id, lease: Lease) {
        if client >= self.members || self.is_lost(lease) {
            state.withdraw(client, lease.id);
        } else if let Some(successor) = self.successor(state, lease) {
            self.pass(state, client, successor, lease);
        } else if state.local().len() > 0 || self.at_server(state) > 1 {
            self.call(state, client, lease);
        } else {
            state.withdraw(client, lease.id);
        }
    }

    /// Returns the waiter that may have the lease without a call.
    fn successor(&self, state: &State, lease: Lease) -> Option<Id> {
        let (first, _) = state.phases().find(|(_, phase)| *phase == Phase::Local)?;
        let is_counted = lease.counted.contains(first) || self.breaks(Broken::LatecomersTakeFences);
        (is_counted && lease.fence < lease.top && !self.is_lost(lease)).then_some(first)
    }

    fn pass(&self, state: &mut State, from: Id, to: Id, mut lease: Lease) {
        if !self.breaks(Broken::SuccessorsShareAFence) || lease.fence != state.latest_fence {
            lease.fence += 1;
        }
        if self.breaks(Broken::TimeRestartsAtAPass) {
            lease.left = TTL;
        }
        // The lease keeps its start, and the successor adds its own TTL to that.
        lease.left = (lease.left + self.ttl(to)).saturating_sub(self.ttl(from));
        state.set(from, Phase::Done);
        state.enter(to, lease);
    }

    fn call(&self, state: &mut State, by: Id, lease: Lease) {
        let counted = state.local();
        let successors = counted.len();
        state.send(Message::PassOn { by, id: lease.id, latest: lease.top, successors });
        state.set(by, Phase::Calling(Lease { left: self.ttl(by), counted, ..lease }));
    }

    fn read_answer(&self, state: &mut State, client: Id, answer: Relayed) {
        let Phase::Calling(mut lease) = state.phase(client) else { return };
        match answer {
            Relayed::Kept { top } => {
                lease.top = top;
                lease.fence = top.saturating_sub(lease.counted.len());
                if self.breaks(Broken::TimeCountsFromTheAnswer) {
                    lease.left = TTL;
                }
                match self.successor(state, lease) {
                    Some(successor) => self.pass(state, client, successor, lease),
                    None if self.breaks(Broken::UnwantedLeaseIsKept) => {
                        state.set(client, Phase::Done);
                    }
                    None => state.withdraw(client, lease.id),
                }
            }
            Relayed::Released { waiters } => {
                state.set(client, Phase::Done);
                state.is_contested = waiters > self.at_server(state);
                if state.is_contested {
                    state.spill();
                }
            }
            Relayed::Outdated => {
                state.withdraw(client, lease.id);
                state.spill();
            }
        }
    }

    /// Returns how many requests of the line are at the server, as far as the line knows.
    fn at_server(&self, state: &State) -> u8 {
        let is_there =
            |&id: &Id| !matches!(state.phase(id), Phase::Idle | Phase::Local | Phase::Done);
        (0..self.members).filter(is_there).collect::<Set>().len()
    }

    fn is_lost(&self, lease: Lease) -> bool {
        lease.left == 0 && !self.breaks(Broken::LostLeaseIsPassedOn)
    }

    fn ttl(&self, client: Id) -> u8 {
        TTL + u8::from(client == 1 && self.breaks(Broken::LongerTtlJoinsTheLine))
    }

    fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }
}

// What the server does, each in one atomic step.
impl Relay {
    fn deliver(&self, state: &mut State, message: Message) {
        let server = &mut state.server;
        match message {
            Message::Attempt(id) if server.holds(id) => server.grant(id, self.ttl(id)),
            Message::Attempt(id) if server.void.contains(id) || server.queue.contains(&id) => {}
            Message::Attempt(id) => server.queue.push(id),
            Message::Release(id) => server.release(id),
            Message::Renew { by, id } if server.holds(id) => {
                server.grant(id, self.ttl(by));
                if let Phase::Holding(lease) = state.phase(by)
                    && lease.left > 0
                {
                    state.set(by, Phase::Holding(Lease { left: self.ttl(by), ..lease }));
                }
            }
            Message::Renew { .. } => {}
            Message::PassOn { by, id, latest, successors } => {
                let answer =
                    self.pass_on(server, Grant { id, left: self.ttl(by) }, latest, successors);
                state.send(Message::Answer { to: by, answer });
            }
            Message::Answer { to, answer } => self.read_answer(state, to, answer),
        }
    }

    fn pass_on(&self, server: &mut Server, asked: Grant, latest: u8, successors: u8) -> Relayed {
        let holds = server.holds(asked.id);
        if holds && server.fence != latest && !self.breaks(Broken::LatestIsNotCompared) {
            return Relayed::Outdated;
        }
        let is_wanted = !server.queue.is_empty() && !self.breaks(Broken::QueueIsIgnored);
        if !holds || is_wanted || successors == 0 {
            let waiters = server.queue.iter().copied().collect::<Set>().len();
            let void = server.void;
            server.release(asked.id);
            if self.breaks(Broken::CallDoesNotVoidTheId) {
                server.void = void;
            }
            return Relayed::Released { waiters };
        }
        server.fence += if self.breaks(Broken::ServerReservesOneFence) { 1 } else { successors };
        if !self.breaks(Broken::KeptLeaseIsNotRenewed) {
            server.holder = Some(asked);
        }
        Relayed::Kept { top: server.fence }
    }

    /// Grants a free lock to the first request in the queue.
    fn serve(&self, state: &mut State) {
        if state.server.holder.is_some() || state.server.queue.is_empty() {
            return;
        }
        let id = state.server.queue.remove(0);
        let left = self.ttl(id);
        state.server.grant(id, left);
        state.server.fence += 1;
        // No client takes the grant if the waiter has gone, or if the attempt was a late copy.
        if state.phase(id) != Phase::AtServer {
            return;
        }
        let earlier = state.sections().find(|lease| lease.fence < lease.top);
        let fence = state.server.fence;
        state.enter(id, Lease { id, left, fence, top: fence, counted: Set::default() });
        if let Some(earlier) = earlier.filter(|_| self.breaks(Broken::FencesBelongToTheLine)) {
            state.set(id, Phase::Holding(Lease { id, left, ..earlier }));
        }
    }
}

impl Server {
    fn grant(&mut self, id: Id, left: u8) {
        self.holder = Some(Grant { id, left });
    }

    fn release(&mut self, id: Id) {
        self.holder.take_if(|grant| grant.id == id);
        self.queue.retain(|&other| other != id);
        self.void.insert(id);
    }

    fn holds(&self, id: Id) -> bool {
        self.holder.is_some_and(|grant| grant.id == id)
    }

    /// Whether the lease lasts here for at least as long as its holder believes.
    fn backs(&self, lease: Lease) -> bool {
        self.holder.is_some_and(|grant| grant.id == lease.id && grant.left >= lease.left)
    }
}

impl State {
    fn attempt(&mut self, client: Id) {
        self.set(client, Phase::AtServer);
        self.send(Message::Attempt(client));
    }

    /// Releases `id`. A real client repeats the release until it succeeds, so it does arrive.
    fn withdraw(&mut self, client: Id, id: Id) {
        self.set(client, Phase::Done);
        self.send(Message::Release(id));
    }

    fn spill(&mut self) {
        let local = self.local();
        (0..Set::ROOM).filter(|&id| local.contains(id)).for_each(|id| self.attempt(id));
    }

    /// Begins a client's section.
    fn enter(&mut self, client: Id, lease: Lease) {
        let ahead = mem::take(&mut self.clients[usize::from(client)].ahead);
        self.overtaken |= self.server.queue.iter().any(|&id| ahead.contains(id));
        self.fence_did_not_rise |= lease.fence <= self.latest_fence;
        self.latest_fence = lease.fence;
        self.set(client, Phase::Holding(lease));
    }

    fn send(&mut self, message: Message) {
        if let Err(place) = self.network.binary_search(&message) {
            self.network.insert(place, message);
        }
    }

    fn tick(&mut self) {
        if let Some(grant) = &mut self.server.holder {
            grant.left -= 1;
        }
        self.server.holder.take_if(|grant| grant.left == 0);
        for lease in self.clients.iter_mut().filter_map(Client::lease_mut) {
            lease.left = lease.left.saturating_sub(1);
        }
    }

    fn has_clocks(&self) -> bool {
        let mut leases = self.phases().filter_map(|(client, _)| self.lease(client));
        self.server.holder.is_some() || leases.any(|lease| lease.left > 0)
    }

    fn list_mishaps(&self, steps: &mut Vec<Step>) {
        for (id, phase) in self.phases() {
            match phase {
                Phase::Local | Phase::AtServer => steps.push(Step::GiveUp(id)),
                Phase::Holding(lease) if lease.left > 0 => {
                    steps.extend([Step::Renew(id), Step::GetStuck(id)]);
                }
                Phase::Calling(_) => steps.push(Step::TimeOut(id)),
                _ => {}
            }
        }
        // A second release changes nothing, and a client reads only one answer.
        let matters =
            |sent: &Message| !matches!(sent, Message::Release(_) | Message::Answer { .. });
        steps.extend(self.network.iter().copied().filter(matters).map(Step::ArriveTwice));
    }

    /// Forgets what can have no effect, so that states that differ only in this count as one.
    fn tidy(&mut self) {
        let queued: Set = self.server.queue.iter().copied().collect();
        for client in &mut self.clients {
            let waits = matches!(client.phase, Phase::Local | Phase::AtServer);
            client.ahead.0 &= if waits { queued.0 } else { 0 };
        }
        let Self { network, clients, server, .. } = self;
        network.retain(|message| match *message {
            Message::Answer { to, .. } => {
                matches!(clients[usize::from(to)].phase, Phase::Calling(_))
            }
            Message::Attempt(id) | Message::Release(id) | Message::Renew { id, .. } => {
                !server.void.contains(id)
            }
            Message::PassOn { .. } => true,
        });
    }

    /// Lowers all fences so that the latest section has the fence 1. Earlier fences become 0, and
    /// an expired lease loses its fences. This too makes equivalent states equal.
    fn lower_fences(&mut self) {
        let by = self.latest_fence.saturating_sub(1);
        let lower = |fence: &mut u8| *fence = fence.saturating_sub(by);
        lower(&mut self.latest_fence);
        lower(&mut self.server.fence);
        for lease in self.clients.iter_mut().filter_map(Client::lease_mut) {
            lower(&mut lease.fence);
            lower(&mut lease.top);
            if lease.left == 0 {
                *lease = Lease { fence: 0, top: 0, counted: Set::default(), ..*lease };
            }
        }
        for message in &mut self.network {
            match message {
                Message::PassOn { latest, .. } => lower(latest),
                Message::Answer { answer: Relayed::Kept { top }, .. } => lower(top),
                _ => {}
            }
        }
        self.network.dedup();
    }

    fn local(&self) -> Set {
        self.phases().filter(|(_, phase)| *phase == Phase::Local).map(|(id, _)| id).collect()
    }

    /// Returns the leases of the clients that are in their sections.
    fn sections(&self) -> impl Iterator<Item = Lease> {
        self.clients.iter().filter_map(|client| match client.phase {
            Phase::Holding(lease) | Phase::Stuck(lease) => Some(lease),
            _ => None,
        })
    }

    fn lease(&self, client: Id) -> Option<Lease> {
        match self.phase(client) {
            Phase::Holding(lease) | Phase::Calling(lease) | Phase::Stuck(lease) => Some(lease),
            _ => None,
        }
    }

    fn phases(&self) -> impl Iterator<Item = (Id, Phase)> {
        (0..).zip(self.clients.iter().map(|client| client.phase))
    }

    fn phase(&self, client: Id) -> Phase {
        self.clients[usize::from(client)].phase
    }

    fn set(&mut self, client: Id, phase: Phase) {
        self.clients[usize::from(client)].phase = phase;
    }
}

impl Client {
    fn lease_mut(&mut self) -> Option<&mut Lease> {
        match &mut self.phase {
            Phase::Holding(lease) | Phase::Calling(lease) | Phase::Stuck(lease) => Some(lease),
            _ => None,
        }
    }
}

impl Set {
    const ROOM: Id = 8;

    fn insert(&mut self, id: Id) {
        self.0 |= 1 << id;
    }

    fn contains(self, id: Id) -> bool {
        self.0 & 1 << id != 0
    }

    fn len(self) -> u8 {
        self.0.count_ones() as u8
    }
}

impl FromIterator<Id> for Set {
    fn from_iter<I: IntoIterator<Item = Id>>(ids: I) -> Self {
        Self(ids.into_iter().fold(0, |set, id| set | 1 << id))
    }
}

impl Step {
    fn is_mishap(self) -> bool {
        matches!(
            self,
            Self::GiveUp(_)
                | Self::Renew(_)
                | Self::GetStuck(_)
                | Self::TimeOut(_)
                | Self::ArriveTwice(_)
        )
    }
}

impl Debug for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Tick => f.write_str("time passes"),
            Self::Begin(client) => write!(f, "{} begins to wait", name(client)),
            Self::GiveUp(client) => write!(f, "{} gives up", name(client)),
            Self::Renew(client) => write!(f, "{} sends a renewal", name(client)),
            Self::Release(client) => write!(f, "{} is done", name(client)),
            Self::ReleaseStale(client) => write!(f, "{} is done, with a stale lease", name(client)),
            Self::GetStuck(client) => write!(f, "{} gets stuck", name(client)),
            Self::TimeOut(client) => write!(f, "the call of {} times out", name(client)),
            Self::Spill => f.write_str("the line spills"),
            Self::Arrive(message) => write!(f, "{message:?} arrives"),
            Self::ArriveTwice(message) => write!(f, "{message:?} arrives, and will arrive again"),
        }
    }
}

impl Debug for Message {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Attempt(id) => write!(f, "the attempt of {}", name(id)),
            Self::Release(id) => write!(f, "the release of {}'s id", name(id)),
            Self::Renew { by, .. } => write!(f, "the renewal of {}", name(by)),
            Self::PassOn { by, successors, .. } => {
                write!(f, "the call of {} for {successors} successors", name(by))
            }
            Self::Answer { to, answer } => write!(f, "the answer {answer:?} for {}", name(to)),
        }
    }
}

/// Returns a client's letter. The members of the line have the first letters.
fn name(client: Id) -> char {
    char::from(b'A' + client)
}

const PROTOCOL: Relay = Relay { members: 3, outsiders: 1, mishaps: 1, broken: None };

/// Larger models for `cargo xtask prove --deep`. One model has more mishaps, and the other has one
/// more member.
const DEEP: &[Relay] =
    &[Relay { mishaps: 2, ..PROTOCOL }, Relay { members: 4, mishaps: 0, ..PROTOCOL }];

fn models() -> &'static [Relay] {
    if is_deep() { DEEP } else { &[PROTOCOL] }
}

#[test]
fn a_lease_is_passed_on_safely_and_in_order() {
    for model in models() {
        let explored = explore(model, Extent::Exhaustive);
        println!("a line of {}, {} mishaps: {explored}", model.members, model.mishaps);
        explored.expect_all_hold();
    }
}

/// `SERVED` is checked only at the end of a run, so every run must end. The check is slow, and
/// leaves out the other processes, whose clients only move forward.
#[test]
fn every_run_ends() {
    assert!(always_ends(&ONE_MISHAP));
}

/// Three members, no other process, and no mishaps.
const QUIET: Relay = Relay { members: 3, outsiders: 0, mishaps: 0, broken: None };
const ONE_MISHAP: Relay = Relay { mishaps: 1, ..QUIET };

fn mutant(broken: Broken, model: &Relay, property: &'static str) {
    let found = refute(&Relay { broken: Some(broken), ..model.clone() }, property);
    println!("{broken:?}: {found}");
}

/// A late copy of a call finds a waiter in the queue, and releases the lease of a successor.
#[test]
fn mutant_the_latest_fence_is_not_compared() {
    mutant(Broken::LatestIsNotCompared, &ONE_MISHAP, SOLE_HOLDER);
}

#[test]
fn mutant_the_queue_is_ignored() {
    mutant(Broken::QueueIsIgnored, &Relay { outsiders: 1, ..QUIET }, IN_ORDER);
}

#[test]
fn mutant_the_server_reserves_one_fence_for_all() {
    mutant(Broken::ServerReservesOneFence, &QUIET, FENCES_RISE);
}

#[test]
fn mutant_a_kept_lease_is_not_renewed() {
    mutant(Broken::KeptLeaseIsNotRenewed, &QUIET, SOLE_HOLDER);
}

#[test]
fn mutant_a_call_releases_without_voiding_the_id() {
    mutant(Broken::CallDoesNotVoidTheId, &ONE_MISHAP, NOTHING_LEFT);
}

#[test]
fn mutant_latecomers_take_reserved_fences() {
    mutant(Broken::LatecomersTakeFences, &Relay { outsiders: 1, ..ONE_MISHAP }, IN_ORDER);
}

#[test]
fn mutant_the_time_restarts_at_a_pass() {
    mutant(Broken::TimeRestartsAtAPass, &QUIET, SOLE_HOLDER);
}

#[test]
fn mutant_the_time_counts_from_the_answer() {
    mutant(Broken::TimeCountsFromTheAnswer, &QUIET, SOLE_HOLDER);
}

#[test]
fn mutant_successors_share_a_fence() {
    mutant(Broken::SuccessorsShareAFence, &QUIET, FENCES_RISE);
}

#[test]
fn mutant_a_lost_lease_is_passed_on() {
    mutant(Broken::LostLeaseIsPassedOn, &Relay { outsiders: 1, ..QUIET }, FENCES_RISE);
}

#[test]
fn mutant_a_waiter_with_a_longer_ttl_joins_the_line() {
    mutant(Broken::LongerTtlJoinsTheLine, &QUIET, SOLE_HOLDER);
}

/// A line can have two holders: one whose lease has expired, and one that the server has served since.
#[test]
fn mutant_reserved_fences_belong_to_the_line() {
    mutant(Broken::FencesBelongToTheLine, &Relay { members: 5, ..QUIET }, FENCES_RISE);
}

#[test]
fn mutant_a_lease_is_kept_for_waiters_that_have_gone() {
    mutant(Broken::UnwantedLeaseIsKept, &ONE_MISHAP, NOTHING_LEFT);
}

#[test]
fn mutant_a_call_that_times_out_is_not_undone() {
    mutant(Broken::TimeoutDoesNotRelease, &ONE_MISHAP, NOTHING_LEFT);
}

#[test]
fn mutant_a_line_without_a_request_at_the_server_does_not_spill() {
    mutant(Broken::EmptyLineDoesNotSpill, &QUIET, LED);
}

/// The server frees the lock of a stuck holder, but cannot tell the local waiters.
#[test]
fn mutant_a_stalled_line_does_not_spill() {
    mutant(Broken::StalledLineDoesNotSpill, &ONE_MISHAP, SERVED);
}
