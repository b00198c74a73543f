//! Simultaneous tries of one lock.
//!
//! A try makes up to [`BIDS`] bids. Each master answers a bid with the id of the bid that has its
//! vote, and the answers come in any order. A bid that loses returns its votes. A winner keeps
//! them. After its last bid, a try reads the votes once more, and takes none.

use protocols::{Extent, explore, refute};
use stateright::{Model, Property};

use crate::{MAJORITY, MASTERS, count};

const CLIENTS: usize = 3;
const BIDS: usize = 2;

#[derive(Clone, Copy, PartialEq)]
enum Rule {
    /// The lock is taken if one rival has a majority. In the final reading, a master that is down
    /// counts for any rival.
    OneRivalHasMajority,
    /// Mutant: a bid stops reading answers when it cannot win.
    StopWhenLost,
    /// Mutant: every lost bid means that the lock is taken.
    LostMeansTaken,
    /// Mutant: a master that is down counts for any rival in each bid, too.
    DownMeansTaken,
}

#[derive(Clone, Copy, PartialEq, Hash)]
enum Id {
    /// A lease from before the tries.
    Holder,
    Bid {
        client: usize,
        number: usize,
    },
}

#[derive(Clone, Copy, Default, PartialEq, Hash)]
enum Answer {
    #[default]
    Awaited,
    Failure,
    Free,
    VoteFor(Id),
}

#[derive(Clone, Copy, PartialEq, Hash)]
enum Outcome {
    Granted,
    Taken,
    Error,
}

#[derive(Clone, Copy, Default, PartialEq, Hash)]
struct Client {
    lost_bids: usize,
    answers: [Answer; MASTERS],
    outcome: Option<Outcome>,
}

#[derive(Clone, Copy, PartialEq, Hash)]
struct State {
    votes: [Option<Id>; MASTERS],
    down: Option<usize>,
    clients: [Client; CLIENTS],
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Asks {
    client: usize,
    master: usize,
}

const NOT_SKIPPED: &str = "a free lock is not reported as taken to all";
const NO_ERROR: &str = "a held lock is reported as taken";
const ALONE: &str = "a lone try gets a free lock with its first bid";

impl Model for Rule {
    type State = State;
    type Action = Asks;

    fn init_states(&self) -> Vec<State> {
        let held = Some(Id::Holder);
        let votes = [[None; MASTERS], [held, held, None], [None, held, held], [held; MASTERS]];
        let clients = Default::default();
        let states = |votes| [None, Some(0)].map(|down| State { votes, down, clients });
        votes.into_iter().flat_map(states).collect()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Asks>) {
        for (client, own) in state.clients.iter().enumerate() {
            let awaited = (0..MASTERS).filter(|master| own.answers[*master] == Answer::Awaited);
            if own.outcome.is_none() {
                steps.extend(awaited.map(|master| Asks { client, master }));
            }
        }
    }

    fn next_state(&self, state: &State, Asks { client, master }: Asks) -> Option<State> {
        let mut next = *state;
        let own = &mut next.clients[client];
        let id = Id::Bid { client, number: own.lost_bids };
        own.answers[master] = if state.down == Some(master) {
            Answer::Failure
        } else if own.lost_bids == BIDS {
            state.votes[master].map_or(Answer::Free, Answer::VoteFor)
        } else {
            Answer::VoteFor(*next.votes[master].get_or_insert(id))
        };
        let outcome = self.outcome(own, id);
        if outcome.is_some() {
            *own = Client { outcome, ..Client::default() };
        } else if own.answers.contains(&Answer::Awaited) {
            return Some(next);
        } else {
            *own = Client { lost_bids: own.lost_bids + 1, ..Client::default() };
        }
        if outcome != Some(Outcome::Granted) {
            next.votes = next.votes.map(|vote| vote.filter(|vote| *vote != id));
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NOT_SKIPPED, |_, state: &State| {
                state.was_held() || state.told(Outcome::Taken) < CLIENTS
            }),
            Property::always(NO_ERROR, |_, state: &State| {
                !state.was_held() || state.told(Outcome::Error) + state.told(Outcome::Granted) == 0
            }),
            Property::always(ALONE, |_, state: &State| {
                let [first, others @ ..] = state.clients;
                let is_alone = !state.was_held() && others == [Client::default(); CLIENTS - 1];
                let has_failed = first.outcome.is_some_and(|outcome| outcome != Outcome::Granted);
                !is_alone || (first.lost_bids == 0 && !has_failed)
            }),
            Property::sometimes("a try stays undecided", |_, state: &State| {
                state.told(Outcome::Error) > 0
            }),
        ]
    }
}

impl Rule {
    /// Returns what the caller is told, or `None` if the try goes on.
    fn outcome(self, client: &Client, id: Id) -> Option<Outcome> {
        let number = |answer| count(&client.answers, &answer);
        let own = Answer::VoteFor(id);
        let awaited = number(Answer::Awaited);
        let failures = number(Answer::Failure);
        let is_rival = |answer: &Answer| matches!(answer, Answer::VoteFor(other) if *other != id);
        let winners_with = |more| {
            let rivals = client.answers.into_iter().filter(is_rival);
            rivals.filter(move |rival| number(*rival) + more >= MAJORITY)
        };
        let is_lost = number(own) + awaited < MAJORITY;
        Some(match self {
            _ if number(own) >= MAJORITY => Outcome::Granted,
            _ if winners_with(0).count() > 0 => Outcome::Taken,
            Self::StopWhenLost if is_lost && failures + awaited >= MAJORITY => Outcome::Error,
            Self::LostMeansTaken if is_lost => Outcome::Taken,
            Self::DownMeansTaken if winners_with(failures).count() > 0 => Outcome::Taken,
            _ if awaited > 0 || client.lost_bids < BIDS => return None,
            _ if winners_with(failures).count() > 0 => Outcome::Taken,
            _ => Outcome::Error,
        })
    }
}

impl State {
    fn was_held(&self) -> bool {
        self.votes.contains(&Some(Id::Holder))
    }

    fn told(&self, outcome: Outcome) -> usize {
        count(&self.clients.map(|client| client.outcome), &Some(outcome))
    }
}

#[test]
fn free_lock_is_granted_and_held_lock_is_taken() {
    let explored = explore(&Rule::OneRivalHasMajority, Extent::Exhaustive);
    println!("Redlock's tries: {explored}");
    explored.expect_all_hold();
}

#[test]
fn mutant_a_bid_that_stops_reading_when_it_is_lost() {
    println!("{}", refute(&Rule::StopWhenLost, NO_ERROR));
}

#[test]
fn mutant_split_votes_that_count_as_taken() {
    println!("{}", refute(&Rule::LostMeansTaken, NOT_SKIPPED));
}

#[test]
fn mutant_a_dead_master_that_counts_for_any_rival() {
    println!("{}", refute(&Rule::DownMeansTaken, NOT_SKIPPED));
}
