//! A model of the fence for a lock that is kept by several Redis servers. These servers, the
//! *masters*, know nothing of each other. A *fence* is a number that the client gets with the lock.
//! The fence must be higher than the fence of every earlier grant, so that storage can refuse the
//! writes of earlier holders.
//!
//! A client that wants the lock asks every master for it. Each master has a *key* for the lock,
//! which belongs to one client at most. If the key is free, the master gives it to the asking
//! client, increases its own counter by some positive step, and answers with the counter. The
//! client's fence `t` is the largest of the answers that it gets from a majority of the masters.
//!
//! - If every master of a majority answered `t`, the lock is granted.
//! - If not, the client *writes back*: it asks every master to set its counter to `t` **if the key
//!   is still the client's and the counter is at most `t`**. A majority must confirm.
//!
//! As long as no master loses its counter, the protocol assumes nothing about time. A key may
//! expire at any moment, whatever its holder is doing. A message may arrive at any time and in any
//! order, or never. A refused message may be sent again.
//!
//! # Why it holds
//!
//! Each grant needs a majority of the masters. For each master of that majority, there was a moment
//! at which its counter was exactly `t` and its key was the client's. The majorities of two grants
//! share a master. That master's key belonged to one client first, and to the other client later.
//! In between, the master's counter was increased, and a counter never falls. So two grants never
//! share a fence, and a client that starts after a grant gets a higher fence.
//!
//! Each *client* of the model takes the lock once. A real client that takes the lock again counts
//! as another client in the model.
//!
//! A holder may *add* a key that it lacks. The master's counter rises, but the holder keeps its
//! fence. No holder has to add a key, so the model includes holders that never do.
//!
//! Each test named `mutant_...` breaks one rule of the protocol, and the checker must find two
//! grants with one fence, or a fence that is too low.

use std::fmt::{self, Debug, Formatter};

use protocols::{Extent, explore, is_deep, refute};
use stateright::{Model, Property};

/// What the masters do when a client writes back. A client writes back if the masters of its
/// majority gave different answers. The first variant is the protocol's rule. Each *mutant* breaks
/// this rule on purpose, to show that the rule is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteBack {
    /// Each master sets its counter to `t`, the largest answer, if its key is still the client's
    /// and its counter is at most `t`.
    IfMineAndNotHigher,
    /// Mutant: each master sets its counter to `t` if its key is still the client's, even if the
    /// counter is higher.
    IfMine,
    /// Mutant: each master sets its counter to `t`, whatever its key and counter are.
    Unconditional,
    /// Mutant: the client does not write back. The largest answer is its fence at once.
    None,
}

/// What is left of a master's counter when it restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Memory {
    /// The whole counter is left. No master restarts in this model.
    Durable,
    /// Nothing is left. One master restarts, once. It answers no requests until the leases that it
    /// granted before the restart have ended. Then it copies the largest counter of the other
    /// masters.
    TakenAfterALease,
    /// An earlier value is left, as from a snapshot. The master then acts as in `TakenAfterALease`,
    /// but keeps its own counter if that is larger than the other masters' counters.
    OldAfterALease,
    /// Mutant: the master starts from an earlier value at once.
    Old,
    /// Mutant: the master takes the largest counter of the others, but serves at once.
    Taken,
    /// Mutant: the master waits until its earlier leases have ended, but then starts from zero.
    LostAfterALease,
    /// Mutant: the master starts from zero at once.
    Lost,
}

/// Which states are considered equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Symmetry {
    /// States are equal if they differ only in the numbering of masters and clients.
    Reduced,
    /// Only identical states are equal, so that names stay the same throughout a counterexample.
    Kept,
}

#[derive(Clone, Debug)]
struct Redlock<const CLIENTS: usize> {
    write_back: WriteBack,
    memory: Memory,
    symmetry: Symmetry,
    /// The largest amount by which a counter may rise in one step.
    steps: u8,
    /// How many keys the holders may add in all.
    additions: u8,
}

const MASTERS: usize = 3;
const MAJORITY: usize = MASTERS / 2 + 1;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct State<const CLIENTS: usize> {
    masters: [Master<CLIENTS>; MASTERS],
    clients: [Client; CLIENTS],
    /// Whether a client got a fence that is too low: at most as high as a fence that was granted
    /// before the client started.
    went_back: bool,
    restarted: bool,
    added: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Master<const CLIENTS: usize> {
    counter: u8,
    /// Whether the master has restarted, and does not answer requests yet.
    waits: bool,
    /// The client that has this master's key.
    key: Option<u8>,
    /// The master's answer to each client whose request has arrived.
    answers: [Option<u8>; CLIENTS],
    /// Whether the master has carried out each client's write-back.
    confirmed: [bool; CLIENTS],
}

/// What a client is doing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Client {
    /// It has not started.
    Idle,
    /// It has asked all masters; `after` was the highest fence granted until then.
    Asking { after: u8 },
    /// It has asked all masters to write `fence` back.
    WritingBack { after: u8, fence: u8 },
    /// It was granted the lock. Its messages may still be in flight.
    Granted { fence: u8, wrote_back: bool },
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Start { client: usize },
    // The master gives its key to the client, and increases its counter by `by`.
    Count { master: usize, by: u8, client: usize },
    KeyExpires { master: usize },
    // The master gives its key to a client that was granted the lock, however long ago.
    Add { master: usize, client: usize },
    // The client compares the answers of these masters.
    Decide { client: usize, answers: [usize; MAJORITY] },
    // The client's write-back arrives at the master.
    Write { master: usize, client: usize },
    Confirmed { client: usize },
    Restart { master: usize },
    // The master restarts with a counter that it had earlier. A real master may also remember which
    // client had the key then. The model leaves that out, because a key can expire at any moment
    // anyway.
    Reload { master: usize, counter: u8 },
    // The master answers requests again after its restart.
    Return { master: usize },
}

const UNIQUE: &str = "no two grants share a fence";
const RISING: &str = "a client that starts after a grant gets a higher fence";

impl<const CLIENTS: usize> Model for Redlock<CLIENTS> {
    type State = State<CLIENTS>;
    type Action = Step;

    fn init_states(&self) -> Vec<Self::State> {
        let master = Master {
            counter: 0,
            waits: false,
            key: None,
            answers: [None; CLIENTS],
            confirmed: [false; CLIENTS],
        };
        let clients = [Client::Idle; CLIENTS];
        vec![State {
            masters: [master; MASTERS],
            clients,
            went_back: false,
            restarted: false,
            added: 0,
        }]
    }

    fn actions(&self, state: &Self::State, steps: &mut Vec<Step>) {
        for master in 0..MASTERS {
            if state.masters[master].key.is_some() {
                steps.push(Step::KeyExpires { master });
            }
            if !state.restarted {
                match self.memory {
                    Memory::Durable => {}
                    Memory::Old | Memory::OldAfterALease => {
                        let earlier = 0..state.masters[master].counter;
                        steps.extend(earlier.map(|counter| Step::Reload { master, counter }));
                    }
                    _ => steps.push(Step::Restart { master }),
                }
            }
            if state.masters[master].waits {
                steps.push(Step::Return { master });
            }
        }
        for client in 0..CLIENTS {
            if state.clients[client] == Client::Idle {
                steps.push(Step::Start { client });
                // Starting another idle client instead would lead to an equal state.
                if self.symmetry == Symmetry::Reduced {
                    break;
                }
            }
        }
        for client in 0..CLIENTS {
            self.steps_of(client, state, steps);
        }
    }

    fn next_state(&self, state: &Self::State, step: Step) -> Option<Self::State> {
        let mut next = *state;
        match step {
            Step::Start { client } => {
                next.clients[client] = Client::Asking { after: state.latest() }
            }
            Step::Count { master, by, client } => {
                let master = &mut next.masters[master];
                master.counter += by;
                master.key = u8::try_from(client).ok();
                master.answers[client] = Some(master.counter);
            }
            Step::Add { master, client } => {
                next.added += 1;
                next.masters[master].counter += 1;
                next.masters[master].key = u8::try_from(client).ok();
            }
            Step::KeyExpires { master } => next.masters[master].key = None,
            Step::Decide { client, answers } => self.decide(&mut next, client, answers),
            Step::Write { master, client } => {
                let fence = state.clients[client].writes()?;
                let master = &mut next.masters[master];
                if !self.may_write(master, client, fence) {
                    return None;
                }
                master.counter = fence;
                master.confirmed[client] = true;
            }
            Step::Confirmed { client } => next.grant(client, state.clients[client].writes()?),
            Step::Restart { master } => {
                next.restarted = true;
                next.masters[master].key = None;
                if matches!(self.memory, Memory::Lost | Memory::Taken) {
                    self.recover(&mut next, master);
                } else {
                    next.masters[master].waits = true;
                }
            }
            Step::Reload { master, counter } => {
                next.restarted = true;
                let waits = self.memory == Memory::OldAfterALease;
                next.masters[master] = Master { counter, waits, key: None, ..next.masters[master] };
            }
            Step::Return { master } => {
                next.masters[master].waits = false;
                next.end_leases_of(master);
                self.recover(&mut next, master);
            }
        }
        next.forget_values_that_are_never_read();
        let next = if self.symmetry == Symmetry::Reduced { next.representative() } else { next };
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(UNIQUE, |_, state: &State<CLIENTS>| {
                let fences = state.fences();
                let unique = |(index, fence): (usize, &Option<u8>)| {
                    fence.is_none() || !fences[..index].contains(fence)
                };
                fences.iter().enumerate().all(unique)
            }),
            Property::always(RISING, |_, state: &State<CLIENTS>| !state.went_back),
            Property::sometimes("all clients are granted the lock", |_, state: &State<CLIENTS>| {
                state.fences().iter().all(Option::is_some)
            }),
            Property::sometimes("a write-back is confirmed", |_, state: &State<CLIENTS>| {
                let wrote =
                    |client: &Client| matches!(client, Client::Granted { wrote_back: true, .. });
                state.clients.iter().any(wrote)
            }),
        ]
    }
}

impl<const CLIENTS: usize> Redlock<CLIENTS> {
    /// What a client and its messages can do.
    fn steps_of(&self, client: usize, state: &State<CLIENTS>, steps: &mut Vec<Step>) {
        if state.clients[client] == Client::Idle {
            return;
        }
        for (index, master) in state.masters.iter().enumerate() {
            let is_free = master.key.is_none() && !master.waits;
            if is_free && master.answers[client].is_none() {
                let by = 1..=self.steps;
                steps.extend(by.map(|by| Step::Count { master: index, by, client }));
            }
            let was_granted = matches!(state.clients[client], Client::Granted { .. });
            if was_granted && is_free && state.added < self.additions {
                steps.push(Step::Add { master: index, client });
            }
            if state.clients[client].writes().is_some() {
                steps.push(Step::Write { master: index, client });
            }
        }
        let answered = |master: &usize| state.masters[*master].answers[client].is_some();
        match state.clients[client] {
            // It is enough to let the client decide on two of the three answers. The largest of
            // three answers is also the largest of some pair of answers. And two masters that
            // answered `t` are already a majority.
            Client::Asking { .. } => {
                for first in (0..MASTERS).filter(answered) {
                    let others = (first + 1..MASTERS).filter(answered);
                    let pairs = others.map(|second| [first, second]);
                    steps.extend(pairs.map(|answers| Step::Decide { client, answers }));
                }
            }
            // A master that answered the first request with `t` need not confirm the write-back.
            Client::WritingBack { fence, .. } => {
                let agrees = |master: &&Master<CLIENTS>| {
                    master.confirmed[client] || master.answers[client] == Some(fence)
                };
                if state.masters.iter().filter(agrees).count() >= MAJORITY {
                    steps.push(Step::Confirmed { client });
                }
            }
            Client::Idle | Client::Granted { .. } => {}
        }
    }

    fn decide(&self, next: &mut State<CLIENTS>, client: usize, answers: [usize; MAJORITY]) {
        let answers = answers.map(|master| next.masters[master].answers[client].unwrap_or(0));
        let fence = answers.into_iter().max().unwrap_or(0);
        let agreed = answers.iter().all(|answer| *answer == fence);
        if agreed || self.write_back == WriteBack::None {
            next.grant(client, fence);
        } else if let Client::Asking { after } = next.clients[client] {
            next.clients[client] = Client::WritingBack { after, fence };
        }
    }

    /// Sets the counter with which a restarted master continues.
    fn recover(&self, next: &mut State<CLIENTS>, master: usize) {
        let others = (0..MASTERS).filter(|other| *other != master);
        let highest = others.map(|other| next.masters[other].counter).max().unwrap_or(0);
        let counter = &mut next.masters[master].counter;
        *counter = match self.memory {
            Memory::Taken | Memory::TakenAfterALease => highest,
            Memory::OldAfterALease => highest.max(*counter),
            _ => 0,
        };
    }

    fn may_write(&self, master: &Master<CLIENTS>, client: usize, fence: u8) -> bool {
        let is_mine = master.key.is_some_and(|key| usize::from(key) == client);
        match self.write_back {
            WriteBack::IfMineAndNotHigher => is_mine && master.counter <= fence,
            WriteBack::IfMine => is_mine,
            WriteBack::Unconditional => true,
            WriteBack::None => false,
        }
    }
}

impl Client {
    /// Returns the fence that this client asks the masters to write back, if any.
    fn writes(self) -> Option<u8> {
        match self {
            Self::WritingBack { fence, .. } | Self::Granted { fence, wrote_back: true } => {
                Some(fence)
            }
            Self::Idle | Self::Asking { .. } | Self::Granted { .. } => None,
        }
    }
}

impl<const CLIENTS: usize> State<CLIENTS> {
    fn fences(&self) -> [Option<u8>; CLIENTS] {
        self.clients.map(|client| match client {
            Client::Granted { fence, .. } => Some(fence),
            _ => None,
        })
    }

    fn latest(&self) -> u8 {
        self.fences().into_iter().flatten().max().unwrap_or(0)
    }

    fn grant(&mut self, client: usize, fence: u8) {
        let (after, wrote_back) = match self.clients[client] {
            Client::Asking { after } => (after, false),
            Client::WritingBack { after, .. } => (after, true),
            Client::Idle | Client::Granted { .. } => return,
        };
        self.went_back |= fence <= after;
        self.clients[client] = Client::Granted { fence, wrote_back };
    }

    /// Drops the answers that a master gave before its restart, because their leases have ended.
    fn end_leases_of(&mut self, master: usize) {
        let Master { answers, confirmed, .. } = &mut self.masters[master];
        for (index, client) in self.clients.iter().enumerate() {
            if matches!(client, Client::Asking { .. } | Client::WritingBack { .. }) {
                answers[index] = None;
                confirmed[index] = false;
            }
        }
    }

    /// Merges states that differ only in values that no later step reads.
    fn forget_values_that_are_never_read(&mut self) {
        for (index, client) in self.clients.iter().enumerate() {
            for master in &mut self.masters {
                let answer = &mut master.answers[index];
                match client {
                    // Later steps read whether the master has answered, but not the answer.
                    Client::Granted { .. } => {
                        *answer = answer.map(|_| 0);
                        master.confirmed[index] = false;
                    }
                    Client::WritingBack { fence, .. } => {
                        *answer = answer.map(|value| if value == *fence { value } else { 0 });
                    }
                    Client::Idle | Client::Asking { .. } => {}
                }
            }
        }
    }

    /// Returns the smallest of all states that differ from this one only in the numbering of
    /// masters and clients.
    fn representative(self) -> Self {
        let mut smallest: Option<Self> = None;
        let mut names = std::array::from_fn(|index| index);
        self.rename(&mut names, 0, &mut smallest);
        smallest.unwrap_or(self)
    }

    /// Tries every order of the clients from index `fixed` on.
    fn rename(&self, names: &mut [usize; CLIENTS], fixed: usize, smallest: &mut Option<Self>) {
        if fixed == CLIENTS {
            let renamed = self.with_names(names);
            *smallest = Some(smallest.map_or(renamed, |smallest| smallest.min(renamed)));
            return;
        }
        for other in fixed..CLIENTS {
            names.swap(fixed, other);
            self.rename(names, fixed + 1, smallest);
            names.swap(fixed, other);
        }
    }

    /// Returns the state with client `names[i]` renamed to `i`, and the masters sorted.
    fn with_names(&self, names: &[usize; CLIENTS]) -> Self {
        let mut renamed = *self;
        renamed.clients = names.map(|name| self.clients[name]);
        for master in &mut renamed.masters {
            let key =
                master.key.and_then(|key| names.iter().position(|name| *name == usize::from(key)));
            master.key = key.and_then(|key| u8::try_from(key).ok());
            master.answers = names.map(|name| master.answers[name]);
            master.confirmed = names.map(|name| master.confirmed[name]);
        }
        renamed.masters.sort_unstable();
        renamed
    }
}

impl Debug for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let master = |index: usize| ['X', 'Y', 'Z'][index];
        let client = |index: usize| ['A', 'B', 'C', 'D'][index];
        match *self {
            Self::Start { client: of } => write!(f, "{} starts", client(of)),
            Self::Count { master: at, by, client: of } => {
                write!(f, "{} gives its key to {} and counts up by {by}", master(at), client(of))
            }
            Self::Add { master: at, client: of } => {
                write!(f, "{} adds the key of {}", client(of), master(at))
            }
            Self::KeyExpires { master: at } => write!(f, "the key of {} expires", master(at)),
            Self::Decide { client: of, answers: [one, other] } => {
                let (one, other) = (master(one), master(other));
                write!(f, "{} decides by the answers of {one} and {other}", client(of))
            }
            Self::Write { master: at, client: of } => {
                write!(f, "{} does what the write-back of {} asks for", master(at), client(of))
            }
            Self::Confirmed { client: of } => {
                write!(f, "{} learns that its write-back is confirmed", client(of))
            }
            Self::Restart { master: at } => write!(f, "{} restarts", master(at)),
            Self::Reload { master: at, counter } => {
                write!(f, "{} restarts with its earlier counter {counter}", master(at))
            }
            Self::Return { master: at } => write!(f, "{} serves again", master(at)),
        }
    }
}

const fn protocol<const CLIENTS: usize>() -> Redlock<CLIENTS> {
    Redlock {
        write_back: WriteBack::IfMineAndNotHigher,
        memory: Memory::Durable,
        symmetry: Symmetry::Reduced,
        steps: 2,
        additions: 0,
    }
}

fn all_hold<const CLIENTS: usize>(name: &str, model: &Redlock<CLIENTS>, extent: Extent) {
    let explored = explore(model, extent);
    println!("Redlock's fence, {name}: {explored}");
    explored.expect_all_hold();
}

/// Explores every behaviour of two clients, with counters that rise by up to three at a time.
#[test]
fn fences_rise_with_two_clients() {
    all_hold("two clients", &Redlock { steps: 3, ..protocol::<2>() }, Extent::Exhaustive);
}

/// The other models merge states that differ only in the numbering of masters and clients. This
/// model keeps all states separate, to check that the merging hides no violation.
#[test]
fn fences_rise_without_merging_symmetric_states() {
    let model = Redlock { symmetry: Symmetry::Kept, ..protocol::<2>() };
    all_hold("two clients, symmetric states kept", &model, Extent::Exhaustive);
}

#[test]
fn fences_rise_with_three_clients() {
    let model = Redlock { steps: 1, ..protocol::<3>() };
    all_hold("three clients, counters that rise by one", &model, Extent::Exhaustive);
    all_hold("three clients", &protocol::<3>(), large());
}

/// A master that lost its counter must do two things: wait for as long as a lease lasts, and then
/// copy the highest counter of the other masters. Each of the last two mutants in this file omits
/// one of the two steps.
#[test]
fn fences_rise_if_a_restarted_master_waits_and_takes_the_counter_of_the_others() {
    let model = Redlock { memory: Memory::TakenAfterALease, ..protocol::<2>() };
    all_hold("a master restarts and waits, two clients", &model, Extent::Exhaustive);
    let model = Redlock { memory: Memory::TakenAfterALease, steps: 1, ..protocol::<3>() };
    all_hold("a master restarts and waits, three clients", &model, large());
}

/// A master that restarts from an old snapshot must also wait, and take the highest counter of all
/// masters.
#[test]
fn fences_rise_if_a_master_with_an_old_counter_waits() {
    let model = Redlock { memory: Memory::OldAfterALease, ..protocol::<2>() };
    all_hold("a master restarts from a snapshot and waits", &model, Extent::Exhaustive);
}

#[test]
fn fences_rise_if_holders_add_keys() {
    for memory in [Memory::TakenAfterALease, Memory::OldAfterALease] {
        let model = Redlock { memory, additions: 2, steps: 1, ..protocol::<2>() };
        all_hold("holders add keys, and a master restarts", &model, Extent::Exhaustive);
    }
    let model = Redlock { additions: 1, steps: 1, ..protocol::<3>() };
    all_hold("holders add keys, three clients", &model, large());
}

/// How far the largest models are explored.
fn large() -> Extent {
    if is_deep() { Extent::Exhaustive } else { Extent::Nearest(2_000_000) }
}

fn mutant(name: &str, model: Redlock<2>, properties: &[&'static str]) {
    for property in properties {
        let found = refute(&Redlock { symmetry: Symmetry::Kept, ..model.clone() }, property);
        println!("{name}: {found}");
    }
}

#[test]
fn mutant_the_maximum_alone() {
    let model = Redlock { write_back: WriteBack::None, ..protocol() };
    mutant("the maximum alone", model, &[UNIQUE, RISING]);
}

#[test]
fn mutant_a_write_back_without_conditions() {
    let model = Redlock { write_back: WriteBack::Unconditional, ..protocol() };
    mutant("a write-back without conditions", model, &[UNIQUE]);
}

#[test]
fn mutant_a_write_back_on_ownership_alone() {
    let model = Redlock { write_back: WriteBack::IfMine, ..protocol() };
    mutant("a write-back on ownership alone", model, &[UNIQUE]);
}

#[test]
fn mutant_a_master_that_forgets_its_counter() {
    let model = Redlock { memory: Memory::Lost, ..protocol() };
    mutant("a master that forgets its counter", model, &[UNIQUE, RISING]);
}

/// The snapshot lacks the latest increases of the master's counter.
#[test]
fn mutant_a_master_that_goes_on_from_a_snapshot() {
    let model = Redlock { memory: Memory::Old, ..protocol() };
    mutant("a master that goes on from a snapshot", model, &[UNIQUE, RISING]);
}

/// A client may still rely on an answer that the master gave before it lost its counter.
#[test]
fn mutant_a_counter_taken_from_the_others_at_once() {
    let model = Redlock { memory: Memory::Taken, ..protocol() };
    mutant("a counter taken from the others at once", model, &[UNIQUE, RISING]);
}

/// A counter that starts from zero is behind the others, however long the master has waited.
#[test]
fn mutant_a_counter_that_begins_anew_after_a_lease() {
    let model = Redlock { memory: Memory::LostAfterALease, ..protocol() };
    mutant("a counter that begins anew after a lease", model, &[UNIQUE, RISING]);
}
