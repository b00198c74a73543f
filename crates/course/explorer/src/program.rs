//! Describes a program as lines of code that each take one step, and finds all its states.
//!
//! Three kinds of state are bad: two actors are in lines that a lock should protect; an actor has
//! work left but no step changes anything; or the level's own [`Memory::fault`] objects.

use std::collections::HashMap;
use std::hash::Hash;
use std::rc::Rc;

use crate::graph::{Actor, Graph, Move, Place, State, Verdict};

/// The shared memory of a level.
pub(crate) trait Memory: Clone + Eq + Hash + 'static {
    /// Returns the name and value of each variable that the reader sees.
    fn show(&self) -> Vec<(&'static str, String)>;

    /// Describes what is wrong with the memory at any time.
    fn fault(&self) -> Option<String> {
        None
    }

    /// Describes what is wrong with the memory after all threads have finished.
    fn fault_at_end(&self) -> Option<String> {
        None
    }

    /// Returns how an actor is halted from outside, if it is.
    fn halt(&self, _actor: usize) -> Option<Halt> {
        None
    }
}

/// Why an actor takes no steps, whatever its next line is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Halt {
    /// It may go on later.
    Paused,
    /// It never goes on, so the program does not have to wait for it.
    Dead,
}

/// An actor and its code.
pub(crate) struct Role<M> {
    name: String,
    lines: Vec<Line<M>>,
    /// Whether the program is unfinished as long as this actor is.
    has_work: bool,
}

impl<M: Memory> Role<M> {
    /// Creates an actor that has to reach the end of its code.
    pub(crate) fn worker(name: impl Into<String>, lines: Vec<Line<M>>) -> Self {
        Self { name: name.into(), lines, has_work: true }
    }

    /// Creates an actor that need not finish, such as a server.
    pub(crate) fn background(name: impl Into<String>, lines: Vec<Line<M>>) -> Self {
        Self { name: name.into(), lines, has_work: false }
    }

    /// Returns the first line from `line` on that takes a step.
    fn first_step(&self, line: usize) -> Option<usize> {
        (line..self.lines.len()).find(|&line| self.lines[line].action.is_some())
    }

    fn find(&self, label: &str) -> usize {
        let found = self.lines.iter().position(|line| line.label == Some(label));
        found.unwrap_or_else(|| panic!("{} has no line with the label {label:?}", self.name))
    }
}

/// Creates `count` threads. `code` gets the index of the thread.
pub(crate) fn threads<M: Memory>(
    count: usize,
    code: impl Fn(usize) -> Vec<Line<M>>,
) -> Vec<Role<M>> {
    (0..count).map(|me| Role::worker(thread_name(me), code(me))).collect()
}

pub(crate) fn thread_name(index: usize) -> String {
    format!("Thread {}", index + 1)
}

/// A line of code, and what it does.
pub(crate) struct Line<M> {
    code: String,
    action: Option<Action<M>>,
    label: Option<&'static str>,
    then: Option<&'static str>,
    is_inside: bool,
}

/// Takes a step and returns its effect, or returns what the actor has to wait for.
type Action<M> = Rc<dyn Fn(&mut Turn<M>) -> Result<String, String>>;

/// Creates a line that takes no step, such as a brace.
pub(crate) fn text<M>(code: impl Into<String>) -> Line<M> {
    Line { code: code.into(), action: None, label: None, then: None, is_inside: false }
}

/// Creates a line that takes one step. `action` returns the step's effect.
pub(crate) fn step<M, S: Into<String>>(
    code: impl Into<String>,
    action: impl Fn(&mut Turn<M>) -> S + 'static,
) -> Line<M> {
    blocking(code, move |turn| Ok(action(turn).into()))
}

/// Like [`step`], but `action` may refuse the step, and then says what the actor waits for.
pub(crate) fn blocking<M>(
    code: impl Into<String>,
    action: impl Fn(&mut Turn<M>) -> Result<String, String> + 'static,
) -> Line<M> {
    Line { action: Some(Rc::new(action)), ..text(code) }
}

impl<M> Line<M> {
    /// Names the line as a target of jumps.
    pub(crate) fn label(self, label: &'static str) -> Self {
        Self { label: Some(label), ..self }
    }

    /// Continues at `label` after this line, unless the step jumps elsewhere.
    pub(crate) fn then(self, label: &'static str) -> Self {
        Self { then: Some(label), ..self }
    }

    /// Marks a line that must not be the next line of two actors at once.
    pub(crate) fn inside(self) -> Self {
        Self { is_inside: true, ..self }
    }
}

/// What one step can read and change.
pub(crate) struct Turn<M> {
    /// The index of the actor that takes the step.
    pub(crate) me: usize,
    pub(crate) shared: M,
    actors: Vec<Progress>,
    jump: Option<&'static str>,
    repeats: bool,
}

impl<M> Turn<M> {
    /// Continues at the line with this label, and passes on the step's effect.
    pub(crate) fn jump(&mut self, label: &'static str, effect: impl Into<String>) -> String {
        self.jump = Some(label);
        effect.into()
    }

    /// Runs this line again in the actor's next step, and passes on the step's effect.
    pub(crate) fn repeat(&mut self, effect: impl Into<String>) -> String {
        self.repeats = true;
        effect.into()
    }

    /// Keeps the actor in its line until another step wakes it.
    pub(crate) fn sleep(&mut self) {
        self.actors[self.me].asleep_in = self.actors[self.me].line;
    }

    pub(crate) fn wake(&mut self, actor: usize) {
        self.actors[actor].asleep_in = None;
    }

    /// Sets an actor's own variable.
    pub(crate) fn assign(&mut self, actor: usize, name: &'static str, value: u8) {
        self.actors[actor].local = Some((name, value));
    }

    /// Returns the value of the actor's own variable.
    pub(crate) fn local(&self) -> u8 {
        self.actors[self.me].local.expect("an earlier line has set the variable").1
    }
}

/// Finds all states that a program can reach, by a breadth-first search.
pub(crate) fn explore<M: Memory>(shared: M, roles: &[Role<M>]) -> Graph {
    let start =
        |role: &Role<M>| Progress { line: role.first_step(0), asleep_in: None, local: None };
    let mut worlds = vec![World { shared, actors: roles.iter().map(start).collect() }];
    let mut indices = HashMap::from([(worlds[0].clone(), 0)]);
    let mut states = Vec::new();
    while let Some(world) = worlds.get(states.len()).cloned() {
        let outcomes: Vec<_> = (0..roles.len()).map(|me| world.step(roles, me)).collect();
        let verdict = world.judge(roles, &outcomes);
        let places = outcomes.into_iter().enumerate().map(|(me, outcome)| {
            let next = outcome.and_then(|(after, effect)| {
                if verdict != Verdict::Running {
                    return Err(String::new());
                }
                let to = *indices.entry(after).or_insert_with_key(|after| {
                    worlds.push(after.clone());
                    worlds.len() - 1
                });
                Ok(Move { to, effect })
            });
            let progress = &world.actors[me];
            let local = progress.local.map(|(name, value)| format!("{name} = {value}"));
            Place {
                line: progress.shown_line(),
                is_inside: world.is_inside(roles, me),
                local: local.unwrap_or_default(),
                next,
            }
        });
        let places = places.collect();
        states.push(State { memory: world.shared.show(), places, verdict, distance: None });
    }
    let actor = |role: &Role<M>| Actor {
        name: role.name.clone(),
        code: role.lines.iter().map(|line| line.code.clone()).collect(),
    };
    Graph::new(roles.iter().map(actor).collect(), states)
}

/// Everything that tells one state from another.
#[derive(Clone, PartialEq, Eq, Hash)]
struct World<M> {
    shared: M,
    actors: Vec<Progress>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Progress {
    /// The line of the next step.
    line: Option<usize>,
    asleep_in: Option<usize>,
    local: Option<(&'static str, u8)>,
}

impl Progress {
    fn shown_line(&self) -> Option<usize> {
        self.asleep_in.or(self.line)
    }
}

/// The world after a step and the step's effect, or what keeps the actor from moving.
type Outcome<M> = Result<(World<M>, String), String>;

impl<M: Memory> World<M> {
    fn step(&self, roles: &[Role<M>], me: usize) -> Outcome<M> {
        let (role, progress) = (&roles[me], &self.actors[me]);
        let index = match (progress.shown_line(), self.shared.halt(me)) {
            (None, _) => return Err("has finished".to_owned()),
            (_, Some(Halt::Paused)) => return Err("is paused".to_owned()),
            (_, Some(Halt::Dead)) => return Err("is stopped for good".to_owned()),
            _ if progress.asleep_in.is_some() => return Err("is asleep".to_owned()),
            (Some(index), None) => index,
        };
        let line = &role.lines[index];
        let Self { shared, actors } = self.clone();
        let mut turn = Turn { me, shared, actors, jump: None, repeats: false };
        let effect = line.action.as_ref().expect("an actor stops only at steps")(&mut turn)?;
        let next = turn.jump.or(line.then).map_or(index + 1, |label| role.find(label));
        turn.actors[me].line = role.first_step(if turn.repeats { index } else { next });
        Ok((Self { shared: turn.shared, actors: turn.actors }, effect))
    }

    fn is_inside(&self, roles: &[Role<M>], me: usize) -> bool {
        self.actors[me].shown_line().is_some_and(|line| roles[me].lines[line].is_inside)
    }

    fn judge(&self, roles: &[Role<M>], outcomes: &[Outcome<M>]) -> Verdict {
        let alive = || (0..roles.len()).filter(|&me| self.shared.halt(me) != Some(Halt::Dead));
        let inside = alive().filter(|&me| self.is_inside(roles, me));
        if let [one, other, ..] = inside.map(|me| &roles[me].name).collect::<Vec<_>>()[..] {
            return Verdict::Bad(format!("{one} and {other} are inside at the same time."));
        }
        if let Some(fault) = self.shared.fault() {
            return Verdict::Bad(fault);
        }
        let is_unfinished =
            |&me: &usize| roles[me].has_work && self.actors[me].shown_line().is_some();
        let unfinished: Vec<_> = alive().filter(is_unfinished).collect();
        if unfinished.is_empty() {
            return self.shared.fault_at_end().map_or(Verdict::Finished, Verdict::Bad);
        }
        if outcomes.iter().flatten().any(|(after, _)| after != self) {
            return Verdict::Running;
        }
        let describe = |&me: &usize| {
            let why = outcomes[me].as_ref().err().map_or("spins", String::as_str);
            format!("{} {why}. ", roles[me].name)
        };
        let waits: String = unfinished.iter().map(describe).collect();
        Verdict::Bad(format!("{waits}No step can change that, so the wait never ends."))
    }
}
