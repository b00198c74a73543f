//! Explores the protocols of the remote locks with the model checker [stateright], which can visit
//! every reachable state.
//!
//! ```console
//! $ cargo test -p protocols -- --nocapture
//! ```
//!
//! This prints how many states of each protocol were explored. It also prints the shortest
//! counterexample for each *mutant*, which is a protocol with one rule broken.
//!
//! # What is explored
//!
//! Each protocol is a program in `tests/`. The program defines what the parties know, what can
//! happen next, and what must never happen. Each protocol also has mutants, for which the checker
//! must find a counterexample.
//!
//! `cargo xtask prove --deep` explores larger instances of the same protocols: see [`is_deep`].
//!
//! # Limits
//!
//! A model is not the code that ships. The model shows that the protocol's rules suffice. Tests
//! against real servers show that the code follows these rules.

#![warn(clippy::print_stdout, clippy::print_stderr)]

use core::fmt;
use core::hash::{BuildHasher as _, Hash};
use std::collections::HashSet;
use std::hash::RandomState;
use std::time::{Duration, Instant};

use stateright::{Checker, Expectation, HasDiscoveries, Model, Property};

/// How many threads explore a model: as many as CI has processors.
const THREADS: usize = 2;

/// Returns whether to run the longer proofs, as `cargo xtask prove --deep` does.
#[must_use]
pub fn is_deep() -> bool {
    std::env::var("LOCKSET_DEEPER").is_ok_and(|deeper| deeper != "0")
}

/// A model that can be explored and printed. Implemented for all suitable models.
pub trait Protocol:
    Model<State: Clone + PartialEq + Hash + Send + Sync, Action: Clone + PartialEq + fmt::Debug>
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<M> Protocol for M
where
    M: Model + Clone + Send + Sync + 'static,
    M::State: Clone + PartialEq + Hash + Send + Sync,
    M::Action: Clone + PartialEq + fmt::Debug,
{
}

/// How far an exploration goes.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Extent {
    /// All reachable states.
    Exhaustive,
    /// Only the states that take the fewest steps to reach. The checker stops after about this many
    /// states. A state is counted again each time that a step leads to it.
    Nearest(usize),
}

/// The result of an exploration.
#[derive(Debug)]
pub struct Exploration {
    states: usize,
    depth: usize,
    took: Duration,
    refuted: Vec<String>,
    unreached: Vec<&'static str>,
}

/// Explores the states of a protocol.
pub fn explore(model: &impl Protocol, extent: Extent) -> Exploration {
    let start = Instant::now();
    let checker = model.clone().checker().threads(THREADS);
    match extent {
        // Depth first, because that needs the least memory.
        Extent::Exhaustive => conclude(&checker.spawn_dfs().join(), start),
        Extent::Nearest(states) => {
            conclude(&checker.target_state_count(states).spawn_bfs().join(), start)
        }
    }
}

fn conclude<M: Protocol>(checker: &impl Checker<M>, start: Instant) -> Exploration {
    let discoveries = checker.discoveries();
    let model = checker.model();
    let (mut refuted, mut unreached) = (Vec::new(), Vec::new());
    for Property { expectation, name, .. } in model.properties() {
        match (expectation, discoveries.get(name)) {
            (Expectation::Sometimes, None) => unreached.push(name),
            (Expectation::Sometimes, Some(_)) | (_, None) => {}
            (_, Some(path)) => {
                let steps = path.clone().into_actions();
                refuted.push(Counterexample::new(model, name, &steps).to_string());
            }
        }
    }
    let (states, depth) = (checker.unique_state_count(), checker.max_depth());
    Exploration { states, depth, took: start.elapsed(), refuted, unreached }
}

impl Exploration {
    /// Returns how many different states were found.
    #[must_use]
    pub fn states(&self) -> usize {
        self.states
    }

    /// Checks that no invariant was violated, and that each state that should be possible was
    /// reached. The second check is needed because a model in which nothing happens would prove
    /// nothing.
    ///
    /// # Panics
    ///
    /// If a check fails. The message contains a counterexample to each violated invariant, step by
    /// step, or names the states that were not reached.
    pub fn expect_all_hold(&self) {
        assert!(self.refuted.is_empty(), "{}", self.refuted.join("\n"));
        assert!(self.unreached.is_empty(), "never reached: {:?}", self.unreached);
    }
}

impl fmt::Display for Exploration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { states, depth, took, .. } = self;
        write!(f, "{states} states, {depth} steps deep, in {:.1} s", took.as_secs_f64())
    }
}

/// The steps by which a protocol violates a property.
#[derive(Debug)]
pub struct Counterexample {
    property: &'static str,
    steps: Vec<String>,
}

/// Finds the shortest counterexample to a property of a protocol.
///
/// # Panics
///
/// If there is no counterexample.
pub fn refute(model: &impl Protocol, property: &'static str) -> Counterexample {
    // The checker continues for a while after it has found a counterexample, and may report a
    // longer counterexample. So the depth is limited at first, and then increased step by step: the
    // first counterexample found is the shortest.
    for depth in 1.. {
        let checker = model.clone().checker().target_max_depth(depth + 1);
        let is_found = HasDiscoveries::AnyOf([property].into());
        let checker = checker.finish_when(is_found).spawn_bfs().join();
        if let Some(path) = checker.discovery(property) {
            return Counterexample::new(checker.model(), property, &path.into_actions());
        }
        let states = checker.unique_state_count();
        assert!(
            checker.max_depth() >= depth,
            "no counterexample to `{property}` in {states} states"
        );
    }
    unreachable!("the depth is not limited")
}

impl Counterexample {
    fn new<M: Protocol>(model: &M, property: &'static str, steps: &[M::Action]) -> Self {
        Self { property, steps: steps.iter().map(|step| model.format_action(step)).collect() }
    }
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "violated: {}", self.property)?;
        for (number, step) in (1..).zip(&self.steps) {
            write!(f, "\n{number:>4}. {step}")?;
        }
        Ok(())
    }
}

/// Returns whether every run of a protocol ends, that is, whether no state can be reached from
/// itself. If so, a check of the final states covers the end of every run.
pub fn always_ends<M>(model: &M) -> bool
where
    M: Model<State: Clone + Eq + Hash>,
{
    // A state is done when all states after it have been visited. For a state that is done, only
    // the hash is kept, because large models have many such states.
    let (hashes, mut done) = (RandomState::new(), HashSet::new());
    let mut under_way = HashSet::new();
    let mut path: Vec<(M::State, Vec<M::State>)> =
        model.init_states().into_iter().map(|state| visit(model, state)).collect();
    while let Some((state, rest)) = path.last_mut() {
        under_way.insert(state.clone());
        match rest.pop() {
            Some(next) if under_way.contains(&next) => return false,
            Some(next) if done.contains(&hashes.hash_one(&next)) => {}
            Some(next) => path.push(visit(model, next)),
            None => {
                under_way.remove(state);
                done.insert(hashes.hash_one(&*state));
                path.pop();
            }
        }
    }
    true
}

fn visit<M: Model>(model: &M, state: M::State) -> (M::State, Vec<M::State>) {
    let next = model.next_states(&state);
    (state, next)
}
