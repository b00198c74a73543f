//! The graph of all states of a program, and the paths through it.

use crate::Error;

/// All states that a program can reach, under any schedule.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Graph {
    /// The actors. The digit `1` in a schedule stands for the first.
    pub actors: Vec<Actor>,
    /// The states. The program starts in the first.
    pub states: Vec<State>,
}

/// A part of a program that takes steps: a thread, a client, a server, a clock or a pause.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Actor {
    /// Its name, such as `Thread 1`.
    pub name: String,
    /// Its lines of code, with their indentation.
    pub code: Vec<String>,
}

/// The shared memory, and the place of each actor in its code.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct State {
    /// The name and value of each shared variable.
    pub memory: Vec<(&'static str, String)>,
    /// One entry for each actor.
    pub places: Vec<Place>,
    /// Whether the program has finished or failed. No step leaves such a state.
    pub verdict: Verdict,
    /// The least number of steps to a bad state, or `None` if no bad state can be reached.
    pub distance: Option<usize>,
}

/// Where an actor is, and what it does next.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Place {
    /// The index of the line that it runs next or sleeps in, or `None` if it has finished.
    pub line: Option<usize>,
    /// Whether it is in the part of its code that the lock should protect.
    pub is_inside: bool,
    /// Its own variable, such as `seen = 0`, or an empty string.
    pub local: String,
    /// Its next step, or what keeps it from taking one: `is asleep`. That text is empty if
    /// only the end of the run does.
    pub next: Result<Move, String>,
}

/// An edge of the graph.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Move {
    /// The index of the state after the step.
    pub to: usize,
    /// What the actor does, as a sentence without its subject: `reads 0`.
    pub effect: String,
}

/// The judgement on a state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "a run has not ended, has ended well or has failed")]
pub enum Verdict {
    /// The program can go on.
    Running,
    /// The program has done its work.
    Finished,
    /// The program has failed. The text says how, in whole sentences.
    Bad(String),
}

/// The result of a schedule.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Run {
    /// One entry for each digit of the schedule.
    pub steps: Vec<Step>,
    /// The judgement on the last state.
    pub verdict: Verdict,
    /// The least number of further steps to a bad state, or `None` if none can be reached.
    pub distance: Option<usize>,
}

/// One step of a [`Run`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Step {
    /// The actor's digit in the schedule, from 1.
    pub number: usize,
    /// The actor's name.
    pub actor: String,
    /// The line that the actor ran, without indentation.
    pub code: String,
    /// What the actor did, as a sentence without its subject: `reads 0`.
    pub effect: String,
    /// The shared variables after the step.
    pub memory: Vec<(&'static str, String)>,
}

impl Graph {
    /// Runs a schedule: one digit a step. White space and commas between the digits are ignored.
    ///
    /// # Errors
    ///
    /// Fails at the first step that names no actor, names an actor that cannot move, or follows the
    /// end of the run.
    pub fn replay(&self, schedule: &str) -> Result<Run, Error> {
        let mut state = &self.states[0];
        let mut steps = Vec::new();
        for digit in schedule.chars().filter(|c| !c.is_whitespace() && *c != ',') {
            let refuse = |why: String| Error(format!("step {}: {why}", steps.len() + 1));
            let count = self.actors.len();
            let number = digit.to_digit(10).map(|number| number as usize);
            let Some(number) = number.filter(|number| (1..=count).contains(number)) else {
                return Err(refuse(format!("{digit:?} is not a digit from 1 to {count}")));
            };
            if state.verdict != Verdict::Running {
                return Err(refuse("the run has ended before this step; leave it out".to_owned()));
            }
            let (actor, place) = (&self.actors[number - 1], &state.places[number - 1]);
            let next = place.next.as_ref().map_err(|why| {
                refuse(format!("{} {why}, so it cannot take a step; choose another", actor.name))
            })?;
            state = &self.states[next.to];
            steps.push(Step {
                number,
                actor: actor.name.clone(),
                code: place.line.map_or("", |line| actor.code[line].trim()).to_owned(),
                effect: next.effect.clone(),
                memory: state.memory.clone(),
            });
        }
        Ok(Run { steps, verdict: state.verdict.clone(), distance: state.distance })
    }

    /// Returns the number of states in which the program has failed.
    #[must_use]
    pub fn bad_states(&self) -> usize {
        self.states.iter().filter(|state| matches!(state.verdict, Verdict::Bad(_))).count()
    }

    /// Returns a shortest schedule that ends in a bad state, or `None` if there is no bad state.
    #[must_use]
    pub fn shortest_failure(&self) -> Option<String> {
        let mut state = &self.states[0];
        let mut schedule = String::new();
        for left in (0..state.distance?).rev() {
            let (digit, next) = ('1'..).zip(&state.places).find_map(|(digit, place)| {
                let next = &self.states[place.next.as_ref().ok()?.to];
                (next.distance == Some(left)).then_some((digit, next))
            })?;
            schedule.push(digit);
            state = next;
        }
        Some(schedule)
    }

    /// Creates a graph, and computes the distance of each state by a search from the bad states.
    pub(crate) fn new(actors: Vec<Actor>, mut states: Vec<State>) -> Self {
        let mut before = vec![Vec::new(); states.len()];
        let mut queue = std::collections::VecDeque::new();
        for (index, state) in states.iter().enumerate() {
            for next in state.places.iter().flat_map(|place| &place.next) {
                before[next.to].push(index);
            }
            if matches!(state.verdict, Verdict::Bad(_)) {
                queue.push_back((index, 0));
            }
        }
        while let Some((index, distance)) = queue.pop_front() {
            if states[index].distance.is_none() {
                states[index].distance = Some(distance);
                queue.extend(before[index].iter().map(|&earlier| (earlier, distance + 1)));
            }
        }
        Self { actors, states }
    }
}
