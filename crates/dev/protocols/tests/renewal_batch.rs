//! Models a process that renews several leases in one call.
//!
//! A *batch* is one message. The server answers for each of its leases separately: the lease is
//! renewed, it is gone, or the server has failed to renew it. The answers come back in one message.
//! All renewed leases count from before the batch was sent.
//!
//! In this model, a batch may arrive late, twice or never, and so may its answers. A call that has
//! timed out is repeated. Meanwhile leases expire, are revoked, or are released by their holders.
//!
//! Each test named `mutant_...` breaks one rule, and the checker must find what goes wrong. The
//! engine of `lockset_remote`, and each store's `renew_many`, follow the same rules.

use std::array;

use protocols::{Extent, explore, refute};
use stateright::{Model, Property};

/// How long each lease lasts, in ticks.
const TTLS: [u8; LEASES] = [2, 3];
const LEASES: usize = 2;

#[derive(Clone, Debug)]
struct Batches {
    /// The most batches that a run sends.
    calls: u8,
    broken: Option<Broken>,
}

/// A rule of the protocol that a test breaks on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    LeasesCountFromTheAnswer,
    FirstAnswerCountsForAll,
    FirstTtlCountsForAll,
    /// The answers to a call that has timed out count for the call that repeats it.
    LateAnswersCountForTheNextCall,
    ServerRenewsWithoutChecking,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    holders: [Holder; LEASES],
    records: [Record; LEASES],
    /// The calls whose batch or answers are in flight.
    calls: Vec<Call>,
    sent: u8,
    /// For each lease, whether it has ever ended on the server.
    ended: [bool; LEASES],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Holder {
    /// The holder believes that it has the lock for this many ticks.
    Holding {
        left: u8,
    },
    Expired,
    /// An answer has said that the lease is gone.
    Told,
    /// The holder has sent its release.
    Released,
}

/// A lease on the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Record {
    Lasts {
        left: u8,
    },
    Expired,
    Released,
    /// An operator has ended the lease. The holder cannot know that until an answer says so.
    Revoked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Call {
    /// Which leases are in the batch.
    has: [bool; LEASES],
    /// How many ticks ago the batch was sent.
    age: u8,
    /// Whether the process still waits for the answers.
    is_awaited: bool,
    /// How many more times the batch may arrive.
    copies: u8,
    answers: Option<[Answer; LEASES]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Answer {
    Yes,
    Gone,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Tick,
    /// The process sends a batch with all leases that it still has.
    Send,
    /// The server renews the leases of a batch, but may fail for one of them.
    BatchArrives {
        call: usize,
        fails_for: Option<usize>,
    },
    AnswersArrive {
        call: usize,
    },
    TimeOut {
        call: usize,
    },
    Release {
        lease: usize,
    },
    ReleaseArrives {
        lease: usize,
    },
    Revoke {
        lease: usize,
    },
}

const BACKED: &str = "a lease lasts on the server for as long as its holder believes";
const NO_FALSE_LOSS: &str = "a lease that lasts on the server is lost only by its deadline";
const END_IS_FINAL: &str = "a lease that has ended on the server stays ended";

impl Model for Batches {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let state = State {
            holders: TTLS.map(|left| Holder::Holding { left }),
            records: TTLS.map(|left| Record::Lasts { left }),
            calls: Vec::new(),
            sent: 0,
            ended: [false; LEASES],
        };
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.push(Step::Tick);
        if state.sent < self.calls && !state.calls.iter().any(|call| call.is_awaited) {
            steps.push(Step::Send);
        }
        for (call, Call { is_awaited, copies, answers, .. }) in state.calls.iter().enumerate() {
            if *copies > 0 {
                let failures = (0..LEASES).map(Some).chain([None]);
                steps.extend(failures.map(|fails_for| Step::BatchArrives { call, fails_for }));
            }
            if answers.is_some() {
                steps.push(Step::AnswersArrive { call });
            }
            if *is_awaited {
                steps.push(Step::TimeOut { call });
            }
        }
        for lease in 0..LEASES {
            match (state.holders[lease], state.records[lease]) {
                (Holder::Holding { .. }, Record::Lasts { .. }) => {
                    steps.extend([Step::Release { lease }, Step::Revoke { lease }]);
                }
                (Holder::Released, Record::Lasts { .. }) => {
                    steps.push(Step::ReleaseArrives { lease });
                }
                _ => {}
            }
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Tick => next.tick(),
            Step::Send => {
                let has = state.holders.map(|holder| matches!(holder, Holder::Holding { .. }));
                next.calls.push(Call { has, age: 0, is_awaited: true, copies: 2, answers: None });
                next.sent += 1;
            }
            Step::BatchArrives { call, fails_for } => self.renew(&mut next, call, fails_for),
            Step::AnswersArrive { call } => self.read_answers(&mut next, call),
            Step::TimeOut { call } => next.calls[call].is_awaited = false,
            Step::Release { lease } => next.holders[lease] = Holder::Released,
            Step::ReleaseArrives { lease } => next.records[lease] = Record::Released,
            Step::Revoke { lease } => next.records[lease] = Record::Revoked,
        }
        next.calls.retain(|call| call.is_awaited || call.copies > 0 || call.answers.is_some());
        next.ended = array::from_fn(|lease| state.ended[lease] || !next.records[lease].lasts());
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(BACKED, |_, state: &State| {
                state.holders.iter().zip(state.records).all(|pair| match pair {
                    (Holder::Holding { left }, Record::Lasts { left: kept }) => *left <= kept,
                    (Holder::Holding { .. }, record) => record == Record::Revoked,
                    _ => true,
                })
            }),
            Property::always(NO_FALSE_LOSS, |_, state: &State| {
                let mut leases = state.holders.iter().zip(state.records);
                !leases.any(|(holder, record)| *holder == Holder::Told && record.lasts())
            }),
            Property::always(END_IS_FINAL, |_, state: &State| {
                !state
                    .records
                    .iter()
                    .zip(state.ended)
                    .any(|(record, ended)| ended && record.lasts())
            }),
            Property::sometimes("a batch has mixed answers", |_, state: &State| {
                state.calls.iter().any(|call| call.answers == Some([Answer::Gone, Answer::Yes]))
            }),
            Property::sometimes("a lease outlives a longer one", |_, state: &State| {
                matches!(state.holders[0], Holder::Holding { .. })
                    && state.records[1] == Record::Expired
            }),
        ]
    }
}

impl Batches {
    /// Runs a batch on the server.
    fn renew(&self, state: &mut State, call: usize, fails_for: Option<usize>) {
        let call = &mut state.calls[call];
        call.copies -= 1;
        call.answers = Some(array::from_fn(|lease| {
            let record = &mut state.records[lease];
            if !call.has[lease] || fails_for == Some(lease) {
                return Answer::Failed;
            }
            if !record.lasts() && !self.breaks(Broken::ServerRenewsWithoutChecking) {
                return Answer::Gone;
            }
            let ttl = if self.breaks(Broken::FirstTtlCountsForAll) { TTLS[0] } else { TTLS[lease] };
            *record = Record::Lasts { left: ttl };
            Answer::Yes
        }));
    }

    fn read_answers(&self, state: &mut State, call: usize) {
        let Some(answers) = state.calls[call].answers.take() else { return };
        let awaited = state.calls.iter().position(|call| call.is_awaited);
        let takes_any = self.breaks(Broken::LateAnswersCountForTheNextCall);
        let Some(call) = awaited.filter(|awaited| *awaited == call || takes_any) else { return };
        let call = &mut state.calls[call];
        call.is_awaited = false;
        let age = if self.breaks(Broken::LeasesCountFromTheAnswer) { 0 } else { call.age };
        for lease in (0..LEASES).filter(|&lease| call.has[lease]) {
            let answer =
                answers[if self.breaks(Broken::FirstAnswerCountsForAll) { 0 } else { lease }];
            let renewed = TTLS[lease].saturating_sub(age);
            let holder = &mut state.holders[lease];
            match (*holder, answer) {
                (Holder::Holding { left }, Answer::Yes) => {
                    *holder = Holder::Holding { left: left.max(renewed) };
                }
                (Holder::Holding { .. }, Answer::Gone) => *holder = Holder::Told,
                // A failure is no loss, and no answer changes a lease that has ended.
                _ => {}
            }
        }
    }

    fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }
}

impl State {
    fn tick(&mut self) {
        for holder in &mut self.holders {
            if let Holder::Holding { left } = *holder {
                *holder =
                    if left > 1 { Holder::Holding { left: left - 1 } } else { Holder::Expired };
            }
        }
        for record in &mut self.records {
            if let Record::Lasts { left } = *record {
                *record = if left > 1 { Record::Lasts { left: left - 1 } } else { Record::Expired };
            }
        }
        // Ages beyond the longest TTL are all alike.
        self.calls.iter_mut().for_each(|call| call.age = TTLS[1].min(call.age + 1));
    }
}

impl Record {
    fn lasts(self) -> bool {
        matches!(self, Self::Lasts { .. })
    }
}

const PROTOCOL: Batches = Batches { calls: 2, broken: None };

#[test]
fn each_lease_of_a_batch_is_renewed_as_if_alone() {
    let explored = explore(&PROTOCOL, Extent::Exhaustive);
    println!("renewals in batches: {explored}");
    explored.expect_all_hold();
}

fn mutant(broken: Broken, property: &'static str) {
    let found = refute(&Batches { broken: Some(broken), ..PROTOCOL }, property);
    println!("{broken:?}: {found}");
}

#[test]
fn mutant_a_batch_counts_from_its_answer() {
    mutant(Broken::LeasesCountFromTheAnswer, BACKED);
}

#[test]
fn mutant_the_first_answer_counts_for_all() {
    mutant(Broken::FirstAnswerCountsForAll, BACKED);
    mutant(Broken::FirstAnswerCountsForAll, NO_FALSE_LOSS);
}

#[test]
fn mutant_the_first_ttl_counts_for_all() {
    mutant(Broken::FirstTtlCountsForAll, BACKED);
}

#[test]
fn mutant_late_answers_count_for_the_next_call() {
    mutant(Broken::LateAnswersCountForTheNextCall, BACKED);
}

#[test]
fn mutant_a_late_batch_renews_a_lease_that_has_ended() {
    mutant(Broken::ServerRenewsWithoutChecking, END_IS_FINAL);
}
