//! A mutex whose waiters sleep forgets one of them. The repair is the three-state mutex.

use std::collections::VecDeque;
use std::mem::replace;

use super::{broken, list, repair, work};
use crate::program::{Line, Memory, explore, step, text, thread_name, threads};
use crate::{Graph, Level};

pub(super) fn level() -> Level {
    Level {
        name: "sleeping",
        title: "A forgotten waiter",
        chapter: "05-sleeping",
        story: "The lock's state is UNLOCKED, LOCKED, or CONTENDED: locked, and a thread may be \
                asleep. Only an unlock from CONTENDED wakes a sleeper. try_take() changes UNLOCKED \
                to LOCKED in one step, or fails. wait() sleeps only if the state is CONTENDED.",
        goal: "Leave a thread asleep after all others have finished.",
        broken: broken(
            "The woken thread took the lock as LOCKED, which erased the only sign of the other \
             sleeper. That takes a holder and two sleepers, so no test with two threads finds it.",
            graph(3, Woken::TriesToTake, unlock),
        ),
        repairs: vec![
            repair(
                "enter",
                "Let a woken thread enter at once",
                "A wake-up does not hand over the lock. The woken thread works without it, so \
                 another thread can enter, too, or a sleeper is forgotten.",
                graph(3, Woken::Enters, unlock),
            ),
            repair(
                "wake-first",
                "Always wake a sleeper, and unlock afterwards",
                "A thread can fall asleep between the wake-up and the unlock, and no later \
                 wake-up comes.",
                graph(3, Woken::TriesToTake, wake_then_unlock),
            ),
            repair(
                "three-state",
                "Let a woken thread take the lock as CONTENDED",
                "A woken thread cannot know whether others still sleep, so it assumes that they \
                 do. Its unlock then wakes the next. This is the three-state mutex.",
                graph(3, Woken::Swaps, unlock),
            ),
            repair(
                "always-wake",
                "Unlock, and then always wake a sleeper",
                "No sleeper is forgotten. The price is a system call in every unlock, even if no \
                 thread waits. The three-state mutex avoids that.",
                graph(3, Woken::TriesToTake, unlock_then_wake),
            ),
        ],
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Word {
    Unlocked,
    Locked,
    Contended,
}

impl Word {
    fn show(self) -> String {
        format!("{self:?}").to_uppercase()
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Shared {
    state: Word,
    sleepers: VecDeque<usize>,
}

impl Memory for Shared {
    fn show(&self) -> Vec<(&'static str, String)> {
        let sleepers = list(self.sleepers.iter().copied().map(thread_name));
        vec![("state", self.state.show()), ("asleep", sleepers)]
    }
}

/// What a thread does when `wait` returns.
#[derive(Clone, Copy)]
enum Woken {
    TriesToTake,
    Enters,
    Swaps,
}

fn graph(count: usize, woken: Woken, unlock: fn() -> Vec<Line<Shared>>) -> Graph {
    let code = |_| {
        let mut lines = vec![try_take("if !try_take() {"), swap().label("swap")];
        match woken {
            Woken::TriesToTake => {
                lines.extend([wait(), try_take("    if try_take() { break }").then("swap")]);
            }
            Woken::Enters => lines.extend([wait(), text("    break;")]),
            Woken::Swaps => lines.push(wait().then("swap")),
        }
        lines.extend([text("  }"), text("}"), work()]);
        lines.extend(unlock());
        lines
    };
    explore(Shared { state: Word::Unlocked, sleepers: VecDeque::new() }, &threads(count, code))
}

fn try_take(code: &str) -> Line<Shared> {
    step::<Shared, _>(code, |t| {
        if t.shared.state != Word::Unlocked {
            return format!("finds {}, and fails to take the lock", t.shared.state.show());
        }
        t.shared.state = Word::Locked;
        t.jump("work", "takes the lock as LOCKED")
    })
}

fn swap() -> Line<Shared> {
    step::<Shared, _>("  while swap(CONTENDED) != UNLOCKED {", |t| {
        match replace(&mut t.shared.state, Word::Contended) {
            Word::Unlocked => t.jump("work", "takes the lock as CONTENDED"),
            old => format!("finds {}, and swaps in CONTENDED", old.show()),
        }
    })
}

fn wait() -> Line<Shared> {
    step::<Shared, _>("    wait(CONTENDED);", |t| {
        if t.shared.state != Word::Contended {
            return format!("finds {}, and stays awake", t.shared.state.show());
        }
        t.shared.sleepers.push_back(t.me);
        t.sleep();
        "falls asleep".to_owned()
    })
}

fn wake(code: &str) -> Line<Shared> {
    step::<Shared, _>(code, |t| match t.shared.sleepers.pop_front() {
        Some(sleeper) => {
            t.wake(sleeper);
            format!("wakes {}", thread_name(sleeper))
        }
        None => "finds no sleeper to wake".to_owned(),
    })
}

fn unlock() -> Vec<Line<Shared>> {
    let swap = step::<Shared, _>("if swap(UNLOCKED) == CONTENDED {", |t| {
        match replace(&mut t.shared.state, Word::Unlocked) {
            Word::Contended => "unlocks from CONTENDED, and has to wake a sleeper".to_owned(),
            old => t.jump("end", format!("unlocks from {}, and wakes no thread", old.show())),
        }
    });
    vec![swap.inside(), wake("  wake_one();"), text("}").label("end")]
}

fn store() -> Line<Shared> {
    step::<Shared, _>("store(UNLOCKED);", |t| {
        t.shared.state = Word::Unlocked;
        "unlocks"
    })
    .inside()
}

fn wake_then_unlock() -> Vec<Line<Shared>> {
    vec![wake("wake_one();").inside(), store()]
}

fn unlock_then_wake() -> Vec<Line<Shared>> {
    vec![store(), wake("wake_one();")]
}

#[cfg(test)]
mod tests {
    use super::{Woken, graph, unlock};

    #[test]
    fn the_bug_needs_three_threads() {
        assert_eq!(graph(2, Woken::TriesToTake, unlock).bad_states(), 0);
        assert_ne!(graph(3, Woken::TriesToTake, unlock).bad_states(), 0);
    }
}
