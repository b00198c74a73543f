//! A model of a lease in a PostgreSQL session, whose connection may break.
//!
//! The server frees an advisory lock as soon as its session ends. The holder does not know that, or
//! needs time to stop, and relies on its lease until a TTL after its latest renewal. Three rules
//! keep a second holder out meanwhile:
//!
//! 1. Each grant writes a *record* with the end of its lease, which outlasts the session. A client
//!    that gets the advisory lock is held back while a conflicting record lasts.
//! 2. Each renewal extends the record.
//! 3. A crash loses the records. So the lock is held back for a TTL after a crash.
//!
//! Each *mutant* breaks one rule. Lockset 0.1.6 has none of them.

use protocols::{Extent, explore, refute};
use stateright::{Model, Property};

const CLIENTS: usize = 3;
/// In ticks of the clock.
const TTL: u8 = 3;

#[derive(Clone, Copy, Debug)]
struct Sessions {
    waits_for_records: bool,
    renewals_extend_records: bool,
    waits_after_crash: bool,
}

/// All times are the ticks that are left, so the model has no last tick.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    clients: [Client; CLIENTS],
    /// For how long the lock is held back because of a crash.
    recovery: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Client {
    is_writer: bool,
    session: Session,
    /// For how long the client relies on its lease.
    remaining: u8,
    /// For how long its record on the server lasts.
    record: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Session {
    /// The client has no session with the advisory lock.
    #[default]
    None,
    /// The session has the advisory lock, but no grant yet.
    Locked,
    Granted,
}

/// One step, and the number of its client. A late or lost answer needs no step of its own: it only
/// shortens the time for which the client relies on its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    LockAsWriter(usize),
    LockAsReader(usize),
    Grant(usize),
    Renew(usize),
    /// Also after the end of the session, on another connection.
    Release(usize),
    ConnectionBreaks(usize),
    ServerCrashes,
    Tick,
}

const ONE_HOLDER: &str = "no writer relies on its lease beside another holder";

impl State {
    /// Returns whether another client that `counts` conflicts with the client `index`.
    fn conflicts(&self, index: usize, counts: impl Fn(&Client) -> bool) -> bool {
        let is_writer = self.clients[index].is_writer;
        let mut others = self.clients.iter().enumerate().filter(|(other, _)| *other != index);
        others.any(|(_, other)| counts(other) && (is_writer || other.is_writer))
    }
}

impl Model for Sessions {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for (index, client) in state.clients.iter().enumerate() {
            match client.session {
                Session::None if client.remaining == 0 && client.record == 0 => {
                    steps.extend([Step::LockAsWriter(index), Step::LockAsReader(index)]);
                }
                Session::None => {}
                Session::Locked => steps.push(Step::Grant(index)),
                Session::Granted => steps.push(Step::Renew(index)),
            }
            steps.extend([Step::Release(index), Step::ConnectionBreaks(index)]);
        }
        steps.extend([Step::ServerCrashes, Step::Tick]);
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::LockAsWriter(index) | Step::LockAsReader(index) => {
                next.clients[index].is_writer = matches!(step, Step::LockAsWriter(_));
                next.clients[index].session = Session::Locked;
                if next.conflicts(index, |other| other.session != Session::None) {
                    return None;
                }
            }
            Step::Grant(index) => {
                let has_record = state.conflicts(index, |other| other.record > 0);
                if self.waits_for_records && has_record || state.recovery > 0 {
                    return None;
                }
                let client = &mut next.clients[index];
                *client =
                    Client { session: Session::Granted, remaining: TTL, record: TTL, ..*client };
            }
            Step::Renew(index) => {
                let client = &mut next.clients[index];
                if client.remaining == 0 {
                    return None;
                }
                client.remaining = TTL;
                if self.renewals_extend_records {
                    client.record = TTL;
                }
            }
            Step::Release(index) => next.clients[index] = Client::default(),
            Step::ConnectionBreaks(index) => next.clients[index].session = Session::None,
            Step::ServerCrashes => {
                for client in &mut next.clients {
                    client.session = Session::None;
                    client.record = 0;
                }
                next.recovery = if self.waits_after_crash { TTL } else { 0 };
            }
            Step::Tick => {
                for client in &mut next.clients {
                    client.remaining = client.remaining.saturating_sub(1);
                    client.record = client.record.saturating_sub(1);
                }
                next.recovery = next.recovery.saturating_sub(1);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_HOLDER, |_, state: &State| {
                let relies = |client: &Client| client.remaining > 0;
                (0..CLIENTS).all(|it| !relies(&state.clients[it]) || !state.conflicts(it, relies))
            }),
            Property::always("a record lasts only while its holder relies", |_, state: &State| {
                state.clients.iter().all(|client| client.record <= client.remaining)
            }),
            Property::sometimes("a client is held back", |_, state: &State| {
                let is_locked = |index: usize| state.clients[index].session == Session::Locked;
                (0..CLIENTS)
                    .any(|it| is_locked(it) && state.conflicts(it, |other| other.record > 0))
            }),
            Property::sometimes(
                "a reader holds beside a reader that is cut",
                |_, state: &State| {
                    let holds = |session| {
                        state.clients.iter().any(|it| it.session == session && it.remaining > 0)
                    };
                    holds(Session::None) && holds(Session::Granted)
                },
            ),
        ]
    }
}

const PROTOCOL: Sessions =
    Sessions { waits_for_records: true, renewals_extend_records: true, waits_after_crash: true };

#[test]
fn broken_connection_makes_no_second_holder() {
    let explored = explore(&PROTOCOL, Extent::Exhaustive);
    println!("sessions whose connections break: {explored}");
    explored.expect_all_hold();
}

/// This is the rule of Lockset 0.1.6 for a broken connection.
#[test]
fn mutant_the_advisory_lock_alone_decides() {
    let found = refute(&Sessions { waits_for_records: false, ..PROTOCOL }, ONE_HOLDER);
    println!("no records: {found}");
}

#[test]
fn mutant_a_renewal_that_leaves_the_record() {
    let found = refute(&Sessions { renewals_extend_records: false, ..PROTOCOL }, ONE_HOLDER);
    println!("a renewal that does not extend the record: {found}");
}

/// This is the rule of Lockset 0.1.6 for a crash.
#[test]
fn mutant_a_grant_right_after_a_crash() {
    let found = refute(&Sessions { waits_after_crash: false, ..PROTOCOL }, ONE_HOLDER);
    println!("no wait after a crash: {found}");
}
