//! A holder that starts with a bare majority, and adds the votes that it lacks when it renews.
//!
//! Time passes in ticks. A rival bids for the lock as a client of any version does, and knows
//! nothing of added votes. Its grant would have a greater fence, so the holder's lease must never
//! last beyond that grant. The request for a missing vote may arrive at any later time.

use protocols::{Extent, explore, refute};
use stateright::{Model, Property};

use crate::{MAJORITY, MASTERS, count};

/// The ticks for which a vote lasts, and for which a restarted master does not vote.
const TTL: u8 = 2;

#[derive(Clone, Copy, PartialEq)]
enum Rule {
    /// The holder adds votes after a majority has renewed, or while its lease is certain.
    WhileCertain,
    /// Mutant: the holder adds no votes.
    Never,
    /// Mutant: the holder adds votes only after a majority has renewed.
    AfterMajority,
    /// Mutant: an added vote counts although the lease has expired meanwhile.
    AfterExpiry,
    /// Mutant: the lease stays certain although a vote has vanished.
    DespiteVanishedVote,
    /// Mutant: a restarted master votes for the holder at once.
    WhileRejoining,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Faults {
    /// Any message may be late or lost, and the first master may restart without its vote.
    Any,
    /// Any message may be late, and an operator may revoke the lease on all masters.
    Revocation,
    /// In each tick, one master is down or rejoining, and the others answer one renewal.
    Minority,
}

#[derive(Clone, Copy)]
struct Lease(Rule, Faults);

#[derive(Clone, Copy, PartialEq, Hash)]
enum Owner {
    Holder,
    Rival,
}

/// Each number is the ticks that are left.
#[derive(Clone, Copy, Default, PartialEq, Hash)]
struct Master {
    vote: Option<(Owner, u8)>,
    abstains: u8,
    /// For how long the holder expects to have this vote.
    expected: u8,
    /// For how long the rival relies on this vote.
    promised: u8,
    /// Whether a request for the missing vote is on its way.
    is_asked: bool,
}

#[derive(Clone, Copy, PartialEq, Hash)]
enum Answer {
    Awaited,
    Failed,
    Present,
    Missing,
    Requested,
    Added,
}

#[derive(Clone, Copy, PartialEq, Hash)]
struct Renewal {
    answers: [Answer; MASTERS],
    /// The ticks for which the lease lasts if the renewal succeeds.
    left: u8,
    has_succeeded: bool,
    follows_revocation: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Hash)]
struct State {
    masters: [Master; MASTERS],
    down: Option<usize>,
    /// The ticks for which the holder relies on its lease.
    left: u8,
    has_vanished_vote: bool,
    renewal: Option<Renewal>,
    is_revoked: bool,
    has_rival_won: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Tick,
    BeginRenewal,
    Renew(usize),
    TimeOut(usize),
    Add(usize),
    VoteForRival(usize),
    RivalReturns(usize),
    GoDown(usize),
    Restart(usize),
    Revoke,
}

const ONE_HOLDER: &str = "the lease does not last beyond a later grant";
const KEPT: &str = "a lease outlives any minority";
const STAYS_REVOKED: &str = "no renewal succeeds after a revocation";

impl Model for Lease {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let voted = Master { vote: Some((Owner::Holder, TTL)), expected: TTL, ..Master::default() };
        let lacking = |master: usize| {
            let mut masters = [voted; MASTERS];
            masters[master] = Master::default();
            State { masters, left: TTL, ..State::default() }
        };
        (0..MASTERS).map(lacking).collect()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        // Whether the holder waits for a master that is up.
        let mut is_busy = false;
        for at in (0..MASTERS).filter(|at| state.down != Some(*at)) {
            let master = state.masters[at];
            let owner = master.vote.map(|(owner, _)| owner);
            let is_awaited = state.renewal.is_some_and(|it| it.answers[at] == Answer::Awaited);
            is_busy |= is_awaited || master.is_asked;
            steps.extend(is_awaited.then_some(Step::Renew(at)));
            steps.extend((is_awaited && self.1 == Faults::Any).then_some(Step::TimeOut(at)));
            match owner {
                Some(Owner::Rival) => steps.push(Step::RivalReturns(at)),
                _ if master.is_asked => steps.push(Step::Add(at)),
                _ => {}
            }
            if owner.is_none() && master.abstains == 0 && self.1 != Faults::Revocation {
                steps.push(Step::VoteForRival(at));
            }
        }
        match self.1 {
            Faults::Any => steps.extend([Step::Tick, Step::BeginRenewal, Step::Restart(0)]),
            Faults::Revocation => steps.extend([Step::Tick, Step::BeginRenewal, Step::Revoke]),
            Faults::Minority if state.renewal.is_some() => {
                steps.extend((!is_busy).then_some(Step::Tick));
            }
            Faults::Minority => {
                steps.push(Step::BeginRenewal);
                if state.down.is_none() && state.masters.iter().all(|it| it.abstains == 0) {
                    steps.extend((0..MASTERS).flat_map(|at| [Step::GoDown(at), Step::Restart(at)]));
                }
            }
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = *state;
        match step {
            Step::Tick => {
                next.tick();
                next.renewal.take_if(|renewal| renewal.left == 0 || self.1 == Faults::Minority);
            }
            Step::BeginRenewal if state.left == 0 => return None,
            Step::BeginRenewal => {
                let mut answers = [Answer::Awaited; MASTERS];
                state.down.into_iter().for_each(|at| answers[at] = Answer::Failed);
                next.renewal = Some(Renewal {
                    answers,
                    left: TTL,
                    has_succeeded: false,
                    follows_revocation: state.is_revoked,
                });
            }
            Step::Renew(at) => next.renew(at)?,
            Step::TimeOut(at) => next.renewal.as_mut()?.answers[at] = Answer::Failed,
            Step::Add(at) if state.masters[at].abstains > 0 && self.0 != Rule::WhileRejoining => {
                next.masters[at].is_asked = false;
            }
            Step::Add(at) => next.add(at),
            Step::VoteForRival(at) => {
                next.masters[at].vote = Some((Owner::Rival, TTL));
                next.masters[at].promised = TTL;
                let votes = next.masters.iter().filter(|master| master.promised > 0);
                next.has_rival_won |= votes.count() >= MAJORITY;
            }
            Step::RivalReturns(at) => {
                next.masters[at].vote = None;
                next.masters[at].promised = 0;
            }
            Step::GoDown(at) => next.down = Some(at),
            Step::Restart(at) => {
                next.masters[at].vote = None;
                next.masters[at].abstains = TTL;
            }
            // Requests for missing votes that arrive after a revocation may undo it.
            Step::Revoke if state.masters.iter().any(|master| master.is_asked) => return None,
            Step::Revoke if state.is_revoked => return None,
            Step::Revoke => {
                next.masters.iter_mut().for_each(|master| master.vote = None);
                next.is_revoked = true;
            }
        }
        next.count_answers(self.0);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_HOLDER, |_, state: &State| {
                state.left == 0 || !state.has_rival_won
            }),
            Property::always(KEPT, |model: &Self, state: &State| {
                model.1 != Faults::Minority || state.left > 0
            }),
            Property::always(STAYS_REVOKED, |_, state: &State| {
                !state.renewal.is_some_and(|it| it.follows_revocation && it.has_succeeded)
            }),
            Property::sometimes("a vote is added", |_, state: &State| {
                state.renewal.is_some_and(|renewal| renewal.answers.contains(&Answer::Added))
            }),
        ]
    }
}

impl State {
    fn tick(&mut self) {
        let pass = |left: &mut u8| *left = left.saturating_sub(1);
        for Master { vote, abstains, expected, promised, .. } in &mut self.masters {
            *vote = vote.filter(|(_, left)| *left > 1).map(|(owner, left)| (owner, left - 1));
            [abstains, expected, promised].into_iter().for_each(pass);
        }
        self.renewal.iter_mut().for_each(|renewal| pass(&mut renewal.left));
        pass(&mut self.left);
        self.down = None;
    }

    fn renew(&mut self, at: usize) -> Option<()> {
        let renewal = self.renewal.as_mut()?;
        let master = &mut self.masters[at];
        if let Some((Owner::Holder, left)) = &mut master.vote {
            *left = TTL;
            master.expected = renewal.left;
            renewal.answers[at] = Answer::Present;
        } else {
            self.has_vanished_vote |= master.expected > 0 && master.abstains == 0;
            renewal.answers[at] = Answer::Missing;
        }
        Some(())
    }

    fn add(&mut self, at: usize) {
        let master = &mut self.masters[at];
        master.is_asked = false;
        master.vote = Some((Owner::Holder, TTL));
        if let Some(renewal) = &mut self.renewal
            && renewal.answers[at] == Answer::Requested
        {
            master.expected = renewal.left;
            renewal.answers[at] = Answer::Added;
        }
    }

    /// Asks for the missing votes and extends the lease, as far as the answers allow that.
    fn count_answers(&mut self, rule: Rule) {
        let Some(renewal) = &mut self.renewal else { return };
        let present = count(&renewal.answers, &Answer::Present);
        let is_answered = !renewal.answers.contains(&Answer::Awaited)
            && count(&renewal.answers, &Answer::Failed) < MAJORITY;
        let is_certain = match rule {
            Rule::Never | Rule::AfterMajority => false,
            Rule::WhileCertain | Rule::WhileRejoining => self.left > 0 && !self.has_vanished_vote,
            Rule::AfterExpiry => !self.has_vanished_vote,
            Rule::DespiteVanishedVote => self.left > 0,
        };
        if present < MAJORITY && !(is_answered && present > 0 && is_certain) {
            return;
        }
        for (answer, master) in renewal.answers.iter_mut().zip(&mut self.masters) {
            if *answer == Answer::Missing && rule != Rule::Never {
                *answer = Answer::Requested;
                master.is_asked = true;
            }
        }
        let has_majority = present + count(&renewal.answers, &Answer::Added) >= MAJORITY;
        if has_majority && !renewal.has_succeeded && (self.left > 0 || is_certain) {
            renewal.has_succeeded = true;
            self.left = self.left.max(renewal.left);
            self.has_vanished_vote = false;
        }
    }
}

#[test]
fn lease_is_kept_and_stays_the_only_one() {
    for faults in [Faults::Minority, Faults::Revocation, Faults::Any] {
        let explored = explore(&Lease(Rule::WhileCertain, faults), Extent::Exhaustive);
        println!("Redlock's lease, {faults:?}: {explored}");
        explored.expect_all_hold();
    }
}

#[test]
fn mutant_a_holder_that_adds_no_votes() {
    println!("{}", refute(&Lease(Rule::Never, Faults::Minority), KEPT));
}

#[test]
fn mutant_votes_that_are_added_only_after_a_majority() {
    println!("{}", refute(&Lease(Rule::AfterMajority, Faults::Minority), KEPT));
}

#[test]
fn mutant_votes_that_count_after_the_expiry() {
    println!("{}", refute(&Lease(Rule::AfterExpiry, Faults::Any), ONE_HOLDER));
}

#[test]
fn mutant_a_vanished_vote_that_is_ignored() {
    println!("{}", refute(&Lease(Rule::DespiteVanishedVote, Faults::Revocation), STAYS_REVOKED));
}

/// The master has forgotten a vote for the rival, whose bid is still in progress.
#[test]
fn mutant_a_restarted_master_that_votes_for_the_holder() {
    println!("{}", refute(&Lease(Rule::WhileRejoining, Faults::Any), ONE_HOLDER));
}
