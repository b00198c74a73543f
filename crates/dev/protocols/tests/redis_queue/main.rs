//! Models the queue of a Redis lock, and how the lock passes from one waiter to the next.
//!
//! A holder releases the lock by a script that runs on the server as one atomic step. The script
//! also hands the lock to the first waiter in the queue, and pushes a message to that waiter's
//! connection. Before the hand-over, the script counts the listeners for the message. If there is
//! no listener, the waiter has disconnected, and the script skips that waiter. If the connection is
//! broken but the server has not noticed that yet, the message is lost. And a holder that dies
//! never releases the lock. So each waiter checks again when the holder's lease ends.
//!
//! In this model, messages may be delayed for any length of time, connections break and lose
//! everything in flight, clients die, and waiters give up. Leases and places in the queue end by
//! the server's clock, in ticks. A client counts its lease from the time of its request. After a
//! hand-over, it counts from the time of the hand-over instead. So the client's lease never ends
//! later than the server's.
//!
//! Each test named `mutant_...` breaks one rule of the protocol, and the checker must find what
//! goes wrong. The real client, `lockset_remote::redis`, follows the same rules as this model.

use std::fmt::{self, Debug, Formatter};

use protocols::{Extent, always_ends, explore, is_deep, refute};
use stateright::{Model, Property};

/// How long a lease lasts, in ticks.
const TTL: u8 = 2;
/// How long the server keeps a waiter's place after the waiter's latest request, in ticks. This is
/// longer than any lease, since a waiter may be silent until the holder's lease ends.
const PLACE: u8 = 4;

/// The protocol, and the faults to explore.
#[derive(Clone, Debug)]
struct Queue {
    clients: usize,
    /// The maximum number of connections that break in a run.
    cuts: u8,
    /// The maximum number of clients that die.
    deaths: u8,
    /// The maximum number of waiters that give up.
    give_ups: u8,
    broken: Option<Broken>,
}

/// A rule of the protocol that a test breaks on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    ReleaseDoesNotServe,
    ListenersAreNotCounted,
    NewcomerPassesTheQueue,
    WaiterNeverChecksAgain,
    CheckingAgainLosesThePlace,
    LeaseCountsFromReceipt,
    /// When the holder's request is repeated, the server confirms the lease without renewing it.
    RepeatedRequestDoesNotRenew,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    server: Server,
    clients: Vec<Client>,
    cuts: u8,
    deaths: u8,
    give_ups: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Client {
    phase: Phase,
    /// How many ticks ago the server sent a *push*, which tells this client that it was handed the
    /// lock. `None` if no push is in flight.
    push: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Idle,
    // The client's request was sent this many ticks ago.
    Asking { since: u8 },
    // The answer to the request that was sent `since` ticks ago is in flight.
    Answered { since: u8, answer: Answer },
    // The client is in the queue, and checks again after this many ticks.
    Waiting { until_check: u8 },
    // The client believes that it has the lock for this many ticks.
    Holding { left: u8 },
    // The client has given up. Its request and its release are both in flight.
    Leaving,
    // The client has given up. Its release used a new connection, and has arrived. Its request is
    // still in flight.
    Late,
    // The client's release is in flight.
    Releasing,
    Done,
    Dead,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Answer {
    Granted,
    // The client is in the queue; the holder's lease ends after this many ticks.
    Queued { held: u8 },
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Server {
    /// The latest lease, unless it was released. It may have expired.
    holder: Option<Lease>,
    queue: Vec<Place>,
    /// The waiters in their true order of arrival. The model compares the server's order with this
    /// list.
    arrivals: Vec<usize>,
    /// Whether a client was granted the lock before an earlier waiter that listens for its push.
    overtaken: bool,
    /// Whether the lock was handed to a connection that the server knew to be closed.
    granted_to_closed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Lease {
    client: usize,
    /// For how many more ticks the client has the lock.
    left: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Place {
    client: usize,
    connection: Connection,
    /// For how many more ticks the place is kept.
    kept: u8,
}

/// The connection on which a waiter listens for its push. The server counts the listeners before it
/// hands over the lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Connection {
    Open,
    /// The connection is broken, but the server does not know that yet, and still counts a
    /// listener.
    HalfOpen,
    /// The connection is broken, and the server counts no listener.
    Closed,
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    /// Time passes, equally fast on all clocks. Real clocks differ a little, and the shipped client
    /// allows for that.
    Tick,
    Ask(usize),
    RequestArrives(usize),
    AnswerArrives(usize),
    PushArrives(usize),
    CheckAgain(usize),
    GiveUp(usize),
    Release(usize),
    ReleaseArrives(usize),
    /// The connection breaks and loses everything in flight. The client notices and asks again.
    Cut(usize),
    Die(usize),
    /// The server notices that a waiter's connection is closed.
    Notice(usize),
}

const SOLE_HOLDER: &str =
    "while a client believes that it holds the lock, its lease on the server has not ended";
const SERVED: &str = "no client waits forever";
const AT_ONCE: &str = "a released lock goes to a waiter in the same step";
const NOT_TO_THE_DEAD: &str = "the lock is never handed to a connection known to be closed";
const IN_ORDER: &str = "no client is granted the lock before an earlier one that listens";

impl Model for Queue {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let idle = Client { phase: Phase::Idle, push: None };
        vec![State {
            server: Server::default(),
            clients: vec![idle; self.clients],
            cuts: self.cuts,
            deaths: self.deaths,
            give_ups: self.give_ups,
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        // All idle clients are alike, so the model lets only the first of them start.
        let next = state.clients.iter().position(|client| client.phase == Phase::Idle);
        steps.extend(next.map(Step::Ask));
        for (index, client) in state.clients.iter().enumerate() {
            self.steps_of(index, client, state, steps);
        }
        let unnoticed =
            state.server.queue.iter().filter(|place| place.connection == Connection::HalfOpen);
        steps.extend(unnoticed.map(|place| Step::Notice(place.client)));
        if state.has_clocks() {
            steps.push(Step::Tick);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Tick => next.tick(),
            Step::RequestArrives(client) => {
                let answer = next.server.attempt(client, self.broken, &mut next.clients);
                next.clients[client].phase = match state.clients[client].phase {
                    Phase::Asking { since } => Phase::Answered { since, answer },
                    Phase::Leaving => Phase::Releasing,
                    _ => Phase::Done,
                };
                if state.clients[client].phase == Phase::Late {
                    next.clients[client].push = None;
                    next.server.lose(client, Connection::HalfOpen);
                }
            }
            Step::ReleaseArrives(client) => {
                next.server.release(client, self.broken, &mut next.clients);
                let overtakes = state.clients[client].phase == Phase::Leaving;
                let phase = if overtakes { Phase::Late } else { Phase::Done };
                next.clients[client] = Client { phase, push: None };
            }
            Step::Notice(client) => next.server.lose(client, Connection::Closed),
            Step::Cut(client) => {
                next.cuts -= 1;
                next.clients[client].cut();
                next.server.lose(client, Connection::HalfOpen);
            }
            Step::Die(client) => {
                next.deaths -= 1;
                next.clients[client] = Client { phase: Phase::Dead, push: None };
                next.server.lose(client, Connection::HalfOpen);
            }
            Step::GiveUp(client) => {
                next.give_ups -= 1;
                next.clients[client].give_up();
            }
            Step::PushArrives(client) => next.clients[client].hear(self.broken),
            Step::AnswerArrives(client) => next.clients[client].read_answer(),
            Step::Ask(client) | Step::CheckAgain(client) => {
                next.clients[client].phase = Phase::Asking { since: 0 };
            }
            Step::Release(client) => next.clients[client].phase = Phase::Releasing,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SOLE_HOLDER, |_, state: &State| {
                let mut clients = state.clients.iter().enumerate();
                clients.all(|(index, client)| match client.phase {
                    Phase::Holding { left } => state.server.has_for(index, left),
                    _ => true,
                })
            }),
            // Checks only the states with no next step. Every run reaches such a state, as the test
            // `every_run_ends` shows.
            Property::always(SERVED, |model: &Self, state: &State| {
                let mut steps = Vec::new();
                model.actions(state, &mut steps);
                let is_over = |client: &Client| matches!(client.phase, Phase::Done | Phase::Dead);
                !steps.is_empty() || state.clients.iter().all(is_over)
            }),
            Property::always(AT_ONCE, |_, state: &State| {
                state.server.holder.is_some() || state.server.queue.is_empty()
            }),
            Property::always(NOT_TO_THE_DEAD, |_, state: &State| !state.server.granted_to_closed),
            Property::always(IN_ORDER, |_, state: &State| !state.server.overtaken),
            Property::sometimes("a hand-over is on its way", |_, state: &State| {
                state.clients.iter().any(|client| client.push == Some(0))
            }),
            Property::sometimes("the lock was handed to a dead waiter", |_, state: &State| {
                let holder = state.server.holder;
                holder.is_some_and(|lease| state.clients[lease.client].phase == Phase::Dead)
            }),
            Property::sometimes("all others are in the queue", |model: &Self, state: &State| {
                state.server.queue.len() + 1 == model.clients
            }),
        ]
    }
}

impl Queue {
    fn steps_of(&self, index: usize, client: &Client, state: &State, steps: &mut Vec<Step>) {
        let (mut can_give_up, mut can_be_cut, mut can_die) = (false, false, true);
        match client.phase {
            Phase::Idle | Phase::Done | Phase::Dead => can_die = false,
            Phase::Asking { .. } => {
                steps.push(Step::RequestArrives(index));
                (can_give_up, can_be_cut) = (true, true);
            }
            Phase::Answered { .. } => {
                steps.push(Step::AnswerArrives(index));
                (can_give_up, can_be_cut) = (true, true);
            }
            Phase::Waiting { until_check } => {
                // If a push arrived before the client read the answer, the client has kept the
                // push, and handles the push here.
                if client.push.is_some() {
                    steps.push(Step::PushArrives(index));
                }
                if until_check == 0 && self.broken != Some(Broken::WaiterNeverChecksAgain) {
                    steps.push(Step::CheckAgain(index));
                }
                (can_give_up, can_be_cut) = (true, true);
            }
            Phase::Holding { .. } => steps.push(Step::Release(index)),
            Phase::Leaving => {
                steps.extend([Step::RequestArrives(index), Step::ReleaseArrives(index)]);
            }
            Phase::Late => steps.push(Step::RequestArrives(index)),
            Phase::Releasing => steps.push(Step::ReleaseArrives(index)),
        }
        if can_give_up && state.give_ups > 0 {
            steps.push(Step::GiveUp(index));
        }
        if can_be_cut && state.cuts > 0 {
            steps.push(Step::Cut(index));
        }
        if can_die && state.deaths > 0 {
            steps.push(Step::Die(index));
        }
    }
}

impl Client {
    /// Receives the push of a hand-over. The time that the push was in flight is deducted from the
    /// lease.
    fn hear(&mut self, broken: Option<Broken>) {
        let Some(age) = self.push.take() else { return };
        let age = if broken == Some(Broken::LeaseCountsFromReceipt) { 0 } else { age };
        self.hold_since(age);
    }

    /// Receives the answer to a request. A lease counts from when the request was sent.
    fn read_answer(&mut self) {
        let Phase::Answered { since, answer } = self.phase else { return };
        match answer {
            // A push that is `TTL` ticks old was sent before the answer, and the lease that the
            // push announces has ended. Messages arrive in order, so the client handles the push
            // first.
            Answer::Queued { .. } if self.push == Some(TTL) => self.hear(None),
            Answer::Granted => {
                self.push = None;
                self.hold_since(since);
            }
            Answer::Queued { held } => self.phase = Phase::Waiting { until_check: held },
        }
    }

    /// Holds the lock for the rest of the lease, or releases the lock if the lease has ended. After
    /// such a release, a real client would ask again. The model leaves that out, because the server
    /// would treat the new request as if it came from another client.
    fn hold_since(&mut self, age: u8) {
        let left = TTL - age;
        self.phase = if left > 0 { Phase::Holding { left } } else { Phase::Releasing };
    }

    /// Breaks the connection. If a request or its answer was in flight, the client repeats the
    /// request. A waiting client checks again.
    fn cut(&mut self) {
        self.push = None;
        self.phase = match self.phase {
            Phase::Asking { since } | Phase::Answered { since, .. } => Phase::Asking { since },
            _ => Phase::Asking { since: 0 },
        };
    }

    /// Stops waiting. A request in flight still arrives, so the client also sends a release, which
    /// undoes the request.
    fn give_up(&mut self) {
        let is_asking = matches!(self.phase, Phase::Asking { .. });
        self.phase = if is_asking { Phase::Leaving } else { Phase::Releasing };
    }

    fn tick(&mut self) {
        self.push = self.push.map(|age| TTL.min(age + 1));
        self.phase = match self.phase {
            // The client gives up if the answer takes as long to arrive as a lease lasts.
            Phase::Asking { since } if since + 1 == TTL => Phase::Leaving,
            Phase::Answered { since, .. } if since + 1 == TTL => Phase::Releasing,
            Phase::Asking { since } => Phase::Asking { since: since + 1 },
            Phase::Answered { since, answer } => Phase::Answered { since: since + 1, answer },
            Phase::Waiting { until_check } => {
                Phase::Waiting { until_check: until_check.saturating_sub(1) }
            }
            // The client's lease has ended. It sends a release all the same, because the server's
            // lease may end later.
            Phase::Holding { left: 1 } => Phase::Releasing,
            Phase::Holding { left } => Phase::Holding { left: left - 1 },
            other => other,
        };
    }

    /// Whether the passing of time changes the client's state.
    fn has_clock(&self) -> bool {
        let on_its_way = self.push.is_some_and(|age| age < TTL);
        on_its_way
            || match self.phase {
                Phase::Asking { .. } | Phase::Answered { .. } | Phase::Holding { .. } => true,
                Phase::Waiting { until_check } => until_check > 0,
                _ => false,
            }
    }
}

impl State {
    fn tick(&mut self) {
        self.server.tick();
        self.clients.iter_mut().for_each(Client::tick);
    }

    fn has_clocks(&self) -> bool {
        self.server.has_clock() || self.clients.iter().any(Client::has_clock)
    }
}

// The scripts that run on the server, each as one step.
impl Server {
    /// `attempt.lua`: grants the lock if it is free and no client waits. If the holder repeats its
    /// request, it gets the same answer. Any other client joins the queue, and the script then
    /// serves the queue.
    fn attempt(&mut self, client: usize, broken: Option<Broken>, clients: &mut [Client]) -> Answer {
        if self.holds(client) {
            if broken != Some(Broken::RepeatedRequestDoesNotRenew) {
                self.holder = Some(Lease { client, left: TTL });
            }
            return Answer::Granted;
        }
        let may_pass = broken == Some(Broken::NewcomerPassesTheQueue);
        if self.is_free() && (may_pass || self.queue.is_empty()) {
            self.leave(client);
            self.grant(client, clients);
            return Answer::Granted;
        }
        self.join(client, broken);
        self.serve(broken, clients);
        match self.holder {
            Some(Lease { client: holder, .. }) if holder == client => Answer::Granted,
            holder => Answer::Queued { held: holder.map_or(1, |lease| lease.left) },
        }
    }

    /// `release.lua`: releases the client's lock or place in the queue, and serves the queue.
    fn release(&mut self, client: usize, broken: Option<Broken>, clients: &mut [Client]) {
        if self.holder.is_some_and(|lease| lease.client == client) {
            self.holder = None;
        }
        self.leave(client);
        if broken != Some(Broken::ReleaseDoesNotServe) {
            self.serve(broken, clients);
        }
    }

    /// `serve` in `queue.lua`: hands the lock to the first waiter whose place has not expired and
    /// whose connection has a listener.
    fn serve(&mut self, broken: Option<Broken>, clients: &mut [Client]) {
        while let Some(&first) = self.queue.first()
            && self.is_free()
        {
            let in_time = first.kept > 0;
            let counts = first.connection != Connection::Closed
                || broken == Some(Broken::ListenersAreNotCounted);
            self.leave(first.client);
            if in_time && counts {
                self.granted_to_closed |= first.connection == Connection::Closed;
                self.grant(first.client, clients);
                if first.connection == Connection::Open {
                    clients[first.client].push = Some(0);
                }
            }
        }
    }

    /// Adds a client to the queue. A client that is already in the queue keeps its place, and only
    /// the place's connection and expiry are updated.
    fn join(&mut self, client: usize, broken: Option<Broken>) {
        let place = Place { client, connection: Connection::Open, kept: PLACE };
        match self.queue.iter().position(|place| place.client == client) {
            Some(index) if broken == Some(Broken::CheckingAgainLosesThePlace) => {
                self.queue.remove(index);
                self.queue.push(place);
            }
            Some(index) => self.queue[index] = place,
            None => {
                self.queue.push(place);
                self.arrivals.push(client);
            }
        }
    }

    fn leave(&mut self, client: usize) {
        self.queue.retain(|place| place.client != client);
    }

    fn grant(&mut self, client: usize, clients: &[Client]) {
        self.holder = Some(Lease { client, left: TTL });
        let earlier = self.arrivals.iter().take_while(|other| **other != client);
        let listens = |place: &&Place| place.connection == Connection::Open && place.kept > 0;
        let waits = |other: usize| {
            let phase = clients[other].phase;
            matches!(phase, Phase::Asking { .. } | Phase::Answered { .. } | Phase::Waiting { .. })
        };
        self.overtaken |= earlier.copied().any(|other| {
            waits(other) && self.queue.iter().filter(listens).any(|place| place.client == other)
        });
        let queue = &self.queue;
        self.arrivals.retain(|other| queue.iter().any(|place| place.client == *other));
    }

    fn is_free(&self) -> bool {
        self.holder.is_none_or(|lease| lease.left == 0)
    }

    fn holds(&self, client: usize) -> bool {
        self.has_for(client, 1)
    }

    /// Whether a client has the lock for at least this many more ticks.
    fn has_for(&self, client: usize, ticks: u8) -> bool {
        self.holder.is_some_and(|lease| lease.client == client && lease.left >= ticks)
    }

    /// Changes the state of the connection on which a waiter listens. A closed connection stays
    /// closed.
    fn lose(&mut self, client: usize, connection: Connection) {
        let named = self.queue.iter_mut().filter(|place| place.client == client);
        named
            .filter(|place| place.connection != Connection::Closed)
            .for_each(|place| place.connection = connection);
    }

    fn tick(&mut self) {
        if let Some(lease) = &mut self.holder {
            lease.left = lease.left.saturating_sub(1);
        }
        for place in &mut self.queue {
            place.kept = place.kept.saturating_sub(1);
        }
    }

    fn has_clock(&self) -> bool {
        self.holder.is_some_and(|lease| lease.left > 0)
            || self.queue.iter().any(|place| place.kept > 0)
    }
}

impl Debug for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = |index: usize| ['A', 'B', 'C', 'D', 'E'][index];
        match *self {
            Self::Tick => f.write_str("time passes"),
            Self::Ask(client) => write!(f, "{} asks for the lock", name(client)),
            Self::RequestArrives(client) => write!(f, "the request of {} arrives", name(client)),
            Self::AnswerArrives(client) => write!(f, "{} reads the answer", name(client)),
            Self::PushArrives(client) => write!(f, "{} hears of the hand-over", name(client)),
            Self::CheckAgain(client) => write!(f, "{} checks again", name(client)),
            Self::GiveUp(client) => write!(f, "{} gives up", name(client)),
            Self::Release(client) => write!(f, "{} releases the lock", name(client)),
            Self::ReleaseArrives(client) => write!(f, "the release of {} arrives", name(client)),
            Self::Cut(client) => write!(f, "the connection of {} breaks", name(client)),
            Self::Die(client) => write!(f, "{} dies", name(client)),
            Self::Notice(client) => write!(f, "the server notices that {} is gone", name(client)),
        }
    }
}

const PROTOCOL: Queue = Queue { clients: 3, cuts: 1, deaths: 1, give_ups: 1, broken: None };

/// Larger models for `cargo xtask prove --deep`. One model has more faults, and the other has one
/// more client.
const DEEP: &[Queue] = &[
    Queue { clients: 3, cuts: 2, deaths: 2, give_ups: 2, broken: None },
    Queue { clients: 4, cuts: 0, deaths: 1, give_ups: 0, broken: None },
];

fn models() -> &'static [Queue] {
    if is_deep() { DEEP } else { &[PROTOCOL] }
}

#[test]
fn the_queue_is_served_in_order_and_to_its_end() {
    for model in models() {
        let explored = explore(model, Extent::Exhaustive);
        println!("Redis's queue, {} clients: {explored}", model.clients);
        explored.expect_all_hold();
    }
}

/// `SERVED` (no client waits forever) is checked only in states with no next step. So every run
/// must reach such a state.
#[test]
fn every_run_ends() {
    assert!(models().iter().all(always_ends));
}

/// Two clients, and no faults.
const QUIET: Queue = Queue { clients: 2, cuts: 0, deaths: 0, give_ups: 0, broken: None };

fn mutant(broken: Broken, model: &Queue, property: &'static str) {
    let found = refute(&Queue { broken: Some(broken), ..model.clone() }, property);
    println!("{broken:?}: {found}");
}

#[test]
fn mutant_a_release_does_not_serve_the_queue() {
    mutant(Broken::ReleaseDoesNotServe, &QUIET, AT_ONCE);
}

#[test]
fn mutant_listeners_are_not_counted() {
    mutant(Broken::ListenersAreNotCounted, &Queue { deaths: 1, ..QUIET }, NOT_TO_THE_DEAD);
}

#[test]
fn mutant_a_newcomer_passes_the_queue() {
    let three = Queue { clients: 3, deaths: 1, ..QUIET };
    mutant(Broken::NewcomerPassesTheQueue, &three, IN_ORDER);
}

/// A holder that dies never hands the lock over. So a waiter that does not check again waits
/// forever.
#[test]
fn mutant_a_waiter_never_checks_again() {
    mutant(Broken::WaiterNeverChecksAgain, &Queue { deaths: 1, ..QUIET }, SERVED);
}

#[test]
fn mutant_checking_again_loses_the_place() {
    let three = Queue { clients: 3, cuts: 1, ..QUIET };
    mutant(Broken::CheckingAgainLosesThePlace, &three, IN_ORDER);
}

#[test]
fn mutant_a_lease_counts_from_the_receipt_of_the_push() {
    mutant(Broken::LeaseCountsFromReceipt, &QUIET, SOLE_HOLDER);
}

/// The message of a hand-over may be lost with its connection. The client then repeats its request,
/// and counts its lease from the repetition. So the server has to renew the lease.
#[test]
fn mutant_a_repeated_request_does_not_renew_the_lease() {
    mutant(Broken::RepeatedRequestDoesNotRenew, &Queue { cuts: 1, ..QUIET }, SOLE_HOLDER);
}
