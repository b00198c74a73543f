//! Models the attempts and releases that a Redis client sends in one call (`batch.lua`).
//!
//! The server runs the entries of a *batch* in their order, as one atomic step. A *run* is a sequence
//! of entries on the fast path, whose grants all have the server's time as their fence. An entry that
//! the fast path declines ends the run, and goes to the script of a single call. The server forgets
//! free locks, and keeps a bound for their fences in its list of recent locks.
//!
//! In this model, a batch may arrive late or never, and the server's clock may stand still or go
//! back. Leases and keys expire, and callers give up. Every attempt is a try: the fast path declines
//! a lock with a queue, and `redis_queue` models what happens then.
//!
//! Each test named `mutant_...` breaks one rule, and the checker must find what goes wrong.

use std::mem;

use protocols::{Extent, explore, refute};
use stateright::{Model, Property};

const LOCKS: usize = 2;
/// The times that the server's clock may show, in any order.
const TIMES: [u8; 2] = [1, 2];

#[derive(Clone, Debug)]
struct Batches {
    requests: usize,
    broken: Option<Broken>,
}

/// A rule of the protocol that a test breaks on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    ReleasesRunFirst,
    VoidNotesAreIgnored,
    HoldersAreIgnored,
    FenceIsNotCompared,
    BoundIsNotCompared,
    LocksAreForgottenDuringARun,
    OnlyNewLocksAreRecorded,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    /// A request's id is its index.
    requests: Vec<Request>,
    /// The entries that the client has not sent yet.
    outbox: Vec<Entry>,
    /// The batches in flight. They are sorted, because their order means nothing.
    network: Vec<Vec<Entry>>,
    /// The key of each lock; `None` if the server has forgotten the lock.
    keys: [Option<Key>; LOCKS],
    /// The list of recent locks, which has room for one lock here.
    recent: Option<Recent>,
    /// The fence of each lock's latest grant. The model compares each new fence with it.
    granted: [u8; LOCKS],
    fence_did_not_rise: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Request {
    lock: usize,
    phase: Phase,
    /// Whether the server has a note that voids this request's attempt.
    is_void: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Asking,
    Holding,
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Entry {
    Release(usize),
    Attempt(usize),
    /// A release that also voids an attempt which may still be in flight. It is always sent alone.
    Void(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Key {
    fence: u8,
    /// The record of a lease, which stays when the lease expires.
    holder: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Recent {
    fence: u8,
    lock: usize,
}

/// What a run has put off until its end.
#[derive(Default)]
struct Run {
    /// The bound for the fences of forgotten locks, which a run reads only once.
    bound: Option<u8>,
    has_granted: bool,
    recent: Vec<Recent>,
    freed: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Ask { lock: usize },
    Release { id: usize },
    GiveUp { id: usize },
    Send,
    Arrive { batch: usize, time: u8 },
    LeaseExpires { id: usize },
    KeyExpires { lock: usize },
}

const SOLE_HOLDER: &str = "a holder whose lease has not expired has the lock";
const FENCES_RISE: &str = "each grant of a lock has a greater fence than the earlier ones";
const NOTHING_LEFT: &str =
    "once all messages have arrived, no lock is held for a caller that gave up";

impl Model for Batches {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.requests.len() < self.requests {
            steps.extend((0..LOCKS).map(|lock| Step::Ask { lock }));
        }
        for (id, request) in state.requests.iter().enumerate() {
            match request.phase {
                Phase::Asking => steps.push(Step::GiveUp { id }),
                Phase::Holding => steps.extend([Step::Release { id }, Step::LeaseExpires { id }]),
                Phase::Done => {}
            }
        }
        if !state.outbox.is_empty() {
            steps.push(Step::Send);
        }
        for batch in 0..state.network.len() {
            steps.extend(TIMES.map(|time| Step::Arrive { batch, time }));
        }
        let is_idle = |lock: &usize| state.keys[*lock].is_some() && !state.is_held(*lock);
        steps.extend((0..LOCKS).filter(is_idle).map(|lock| Step::KeyExpires { lock }));
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Ask { lock } => {
                next.outbox.push(Entry::Attempt(state.requests.len()));
                next.requests.push(Request { lock, phase: Phase::Asking, is_void: false });
            }
            Step::GiveUp { id } if !state.outbox.contains(&Entry::Attempt(id)) => {
                next.requests[id].phase = Phase::Done;
                next.network.push(vec![Entry::Void(id)]);
            }
            Step::GiveUp { id } | Step::Release { id } => {
                next.requests[id].phase = Phase::Done;
                next.outbox.push(Entry::Release(id));
            }
            // The caller releases an expired lease too, and that release may arrive at any time.
            Step::LeaseExpires { id } => {
                next.requests[id].phase = Phase::Done;
                next.network.push(vec![Entry::Release(id)]);
            }
            Step::Send => next.network.push(mem::take(&mut next.outbox)),
            Step::Arrive { batch, time } => {
                let batch = next.network.remove(batch);
                self.run_batch(&mut next, batch, time);
            }
            Step::KeyExpires { lock } => next.keys[lock] = None,
        }
        next.network.sort();
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SOLE_HOLDER, |_, state: &State| {
                let mut requests = state.requests.iter().enumerate();
                requests.all(|(id, request)| {
                    request.phase != Phase::Holding || state.holder(request.lock) == Some(id)
                })
            }),
            Property::always(FENCES_RISE, |_, state: &State| !state.fence_did_not_rise),
            Property::always(NOTHING_LEFT, |_, state: &State| {
                let is_quiet = state.network.is_empty() && state.outbox.is_empty();
                !is_quiet
                    || (0..LOCKS).all(|lock| state.holder(lock).is_none() || state.is_held(lock))
            }),
            Property::sometimes("two locks have one fence", |_, state: &State| {
                state.granted == [TIMES[0]; LOCKS]
            }),
            Property::sometimes("a fence is ahead of the clock", |_, state: &State| {
                state.granted[0] > TIMES[1]
            }),
        ]
    }
}

// The scripts.
impl Batches {
    fn run_batch(&self, state: &mut State, mut batch: Vec<Entry>, time: u8) {
        if self.breaks(Broken::ReleasesRunFirst) {
            batch.sort();
        }
        let mut run = Run::default();
        for entry in batch {
            match entry {
                Entry::Attempt(id) if self.take(state, &mut run, id, time) => {}
                Entry::Attempt(id) => {
                    state.finish(mem::take(&mut run));
                    state.attempt_alone(id, time);
                }
                Entry::Release(id) | Entry::Void(id) => {
                    let request = &mut state.requests[id];
                    request.is_void |= entry == Entry::Void(id);
                    if let Some(key) = &mut state.keys[request.lock] {
                        key.holder.take_if(|holder| *holder == id);
                    }
                    run.freed.push(request.lock);
                    if self.breaks(Broken::LocksAreForgottenDuringARun) {
                        state.finish(Run { freed: mem::take(&mut run.freed), ..Run::default() });
                    }
                }
            }
        }
        state.finish(run);
    }

    /// The fast path of an attempt. Returns false if it declines.
    fn take(&self, state: &mut State, run: &mut Run, id: usize, time: u8) -> bool {
        let Request { lock, is_void, .. } = state.requests[id];
        if is_void && !self.breaks(Broken::VoidNotesAreIgnored) {
            return false;
        }
        if state.holder(lock).is_some() && !self.breaks(Broken::HoldersAreIgnored) {
            return false;
        }
        let rises = match state.keys[lock] {
            Some(key) => time > key.fence || self.breaks(Broken::FenceIsNotCompared),
            None => {
                let bound = *run.bound.get_or_insert(state.bound());
                time > bound || self.breaks(Broken::BoundIsNotCompared)
            }
        };
        if !rises {
            return false;
        }
        // The list needs each new lock, and one lock with the fence of this run.
        let is_first = !mem::replace(&mut run.has_granted, true);
        if state.keys[lock].is_none() || is_first && !self.breaks(Broken::OnlyNewLocksAreRecorded) {
            run.recent.push(Recent { fence: time, lock });
        }
        state.grant(id, time);
        true
    }

    fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }
}

impl State {
    /// Records the grants of a run, and only then forgets the free locks that are not recent.
    fn finish(&mut self, mut run: Run) {
        run.recent.extend(self.recent);
        self.recent = run.recent.iter().copied().max();
        for lock in run.recent.iter().map(|recent| recent.lock).chain(run.freed) {
            if self.recent.is_none_or(|recent| recent.lock != lock) {
                self.keys[lock].take_if(|key| key.holder.is_none());
            }
        }
    }

    /// `attempt.lua`. It may remove the record of a lease whose holder is done, as if it had expired.
    fn attempt_alone(&mut self, id: usize, time: u8) {
        let Request { lock, is_void, .. } = self.requests[id];
        if is_void || self.is_held(lock) {
            self.requests[id].phase = Phase::Done;
            return;
        }
        let fence = time.max(self.keys[lock].map_or(self.bound(), |key| key.fence) + 1);
        self.grant(id, fence);
        self.finish(Run { recent: vec![Recent { fence, lock }], ..Run::default() });
    }

    fn grant(&mut self, id: usize, fence: u8) {
        let request = &mut self.requests[id];
        self.keys[request.lock] = Some(Key { fence, holder: Some(id) });
        self.fence_did_not_rise |= fence <= mem::replace(&mut self.granted[request.lock], fence);
        if request.phase == Phase::Asking {
            request.phase = Phase::Holding;
        }
    }

    fn bound(&self) -> u8 {
        self.recent.map_or(0, |recent| recent.fence)
    }

    fn holder(&self, lock: usize) -> Option<usize> {
        self.keys[lock]?.holder
    }

    /// Whether a caller relies on a lease of this lock.
    fn is_held(&self, lock: usize) -> bool {
        self.holder(lock).is_some_and(|id| self.requests[id].phase == Phase::Holding)
    }
}

const PROTOCOL: Batches = Batches { requests: 3, broken: None };

#[test]
fn a_batch_does_what_single_calls_do() {
    let explored = explore(&PROTOCOL, Extent::Exhaustive);
    println!("Redis's batches: {explored}");
    explored.expect_all_hold();
}

fn mutant(broken: Broken, property: &'static str) {
    let found = refute(&Batches { broken: Some(broken), ..PROTOCOL }, property);
    println!("{broken:?}: {found}");
}

#[test]
fn mutant_the_releases_of_a_batch_run_first() {
    mutant(Broken::ReleasesRunFirst, NOTHING_LEFT);
}

#[test]
fn mutant_a_late_batch_ignores_void_notes() {
    mutant(Broken::VoidNotesAreIgnored, NOTHING_LEFT);
}

#[test]
fn mutant_the_fast_path_ignores_holders() {
    mutant(Broken::HoldersAreIgnored, SOLE_HOLDER);
}

#[test]
fn mutant_the_time_is_not_compared_with_the_fence() {
    mutant(Broken::FenceIsNotCompared, FENCES_RISE);
}

#[test]
fn mutant_the_time_is_not_compared_with_the_bound() {
    mutant(Broken::BoundIsNotCompared, FENCES_RISE);
}

#[test]
fn mutant_locks_are_forgotten_during_a_run() {
    mutant(Broken::LocksAreForgottenDuringARun, FENCES_RISE);
}

#[test]
fn mutant_only_new_locks_are_recorded() {
    mutant(Broken::OnlyNewLocksAreRecorded, FENCES_RISE);
}
