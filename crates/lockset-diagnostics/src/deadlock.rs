//! Finds the cycles of waiting threads that prove a deadlock.
//!
//! A snapshot reads each thread's wait, then all holds, and then each wait again. A wait that has
//! not changed is *steady*. A waiting thread takes and drops no guard. So there was one moment at
//! which all steady waits and the holds of their threads existed together. Only these count here.
//!
//! A waiter depends on a thread
//! 1. that holds the lock in a mode which excludes the waiter, by a guard that cannot move; or
//! 2. that waits to write and bars readers, if the waiter is a blocked reader.
//!
//! Either way, the waiter had not acquired at that moment, and cannot before that thread's wait ends.

use std::collections::{BTreeMap, HashMap};

use crate::record::entry::{BARS_READERS, BLOCKED, BOUND, ENDLESS, HOLDS};
use crate::record::pages::Seen;
use crate::{LockId, Mode};

/// Returns the waits and holds of each cycle. No thread is in two of them.
pub(crate) fn cycles(all: &[Seen]) -> Vec<Vec<&Seen>> {
    let endless = all.iter().filter(|seen| seen.is_steady && seen.contents.has(ENDLESS));
    let mut unvisited: BTreeMap<_, _> = endless.map(|wait| (wait.thread.number, wait)).collect();
    let obstacles = obstacles(all);
    let begin = |wait| Step::new(wait, &obstacles);
    let mut cycles = Vec::new();
    // A depth-first search. Each step of `path` depends on the thread of the next step.
    while let Some((_, root)) = unvisited.pop_first() {
        let mut path = vec![begin(root)];
        while let Some(step) = path.last_mut() {
            step.followed = step.untried.pop();
            let Some(thread) = step.followed.map(|obstacle| obstacle.thread.number) else {
                path.pop();
                continue;
            };
            if let Some(wait) = unvisited.remove(&thread) {
                path.push(begin(wait));
            } else if let Some(start) = path.iter().position(|it| it.wait.thread.number == thread) {
                cycles.push(path.drain(start..).flat_map(Step::into_entries).collect());
            }
        }
    }
    cycles
}

/// For each lock, its holds and the wait that bars its readers.
type Obstacles<'a> = HashMap<LockId, Vec<&'a Seen>>;

fn obstacles(all: &[Seen]) -> Obstacles<'_> {
    let mut obstacles = Obstacles::new();
    for seen in all.iter().filter(|it| it.contents.has(BOUND) || it.contents.has(BARS_READERS)) {
        obstacles.entry(seen.lock()).or_default().push(seen);
    }
    // If holds contradict each other, one of them may be a leaked guard of an earlier lock.
    obstacles.retain(|_, entries| {
        let holds = || entries.iter().filter(|seen| seen.contents.has(HOLDS));
        holds().count() == 1 || holds().all(|hold| hold.contents.call.mode != Mode::Exclusive)
    });
    obstacles
}

struct Step<'a> {
    wait: &'a Seen,
    followed: Option<&'a Seen>,
    untried: Vec<&'a Seen>,
}

impl<'a> Step<'a> {
    fn new(wait: &'a Seen, obstacles: &Obstacles<'a>) -> Self {
        let wanted = wait.contents.call.mode;
        let is_in_the_way = |obstacle: &&Seen| {
            if obstacle.contents.has(HOLDS) {
                wanted.waits_for(obstacle.contents.call.mode)
            } else {
                matches!(wanted, Mode::Shared | Mode::Upgradable) && wait.contents.has(BLOCKED)
            }
        };
        let of_lock = obstacles.get(&wait.lock()).into_iter().flatten().copied();
        Self { wait, followed: None, untried: of_lock.filter(is_in_the_way).collect() }
    }

    fn into_entries(self) -> impl Iterator<Item = &'a Seen> {
        // A wait that bars readers is a step of its own.
        self.followed.filter(|it| it.contents.has(HOLDS)).into_iter().chain([self.wait])
    }
}
