//! Two threads check a flag and then set it, and both enter.

use super::{broken, repair, work};
use crate::program::{Line, Memory, explore, step, threads};
use crate::{Graph, Level};

pub(super) fn level() -> Level {
    Level {
        name: "flag",
        title: "A flag is not a lock",
        chapter: "02-a-flag-is-not-a-lock",
        story: "A flag says whether a thread is inside. A thread waits until the flag is false, \
                sets it, does its work and clears it.",
        goal: "Get both threads inside at the same time.",
        broken: broken(
            "Checking the flag and setting it are two steps. Both threads checked before either \
             set it.",
            graph(&["locked"], |_| vec![check("locked", 0), set("locked", 0)]),
        ),
        repairs: vec![
            repair(
                "twice",
                "Check the flag twice",
                "However often a thread checks, a gap is left between its last check and its store.",
                graph(&["locked"], |_| {
                    vec![check("locked", 0), check("locked", 0), set("locked", 0)]
                }),
            ),
            repair(
                "two-flags",
                "Give each thread a flag, and set it before checking the other's",
                "The threads are never inside together. But if both set their flags first, each \
                 waits for the other forever.",
                graph(&WANTS, |me| vec![set(WANTS[me], me), check(WANTS[1 - me], 1 - me)]),
            ),
            repair(
                "swap",
                "Check and set the flag in one step, by a swap",
                "A swap stores true and returns the old value in one step. Only one thread can be \
                 the one that finds false.",
                graph(&["locked"], |_| vec![swap()]),
            ),
        ],
    }
}

const WANTS: [&str; 2] = ["wants_1", "wants_2"];

#[derive(Clone, PartialEq, Eq, Hash)]
struct Shared {
    names: &'static [&'static str],
    flags: [bool; 2],
}

impl Memory for Shared {
    fn show(&self) -> Vec<(&'static str, String)> {
        self.names.iter().zip(self.flags).map(|(name, flag)| (*name, flag.to_string())).collect()
    }
}

/// `enter` returns the lines that come before the work.
fn graph(names: &'static [&'static str], enter: fn(usize) -> Vec<Line<Shared>>) -> Graph {
    let code = |me: usize| {
        let mine = me % names.len();
        let clear = step::<Shared, _>(format!("{}.store(false);", names[mine]), move |t| {
            t.shared.flags[mine] = false;
            "clears the flag"
        });
        enter(me).into_iter().chain([work(), clear.inside()]).collect()
    };
    explore(Shared { names, flags: [false; 2] }, &threads(2, code))
}

fn check(name: &str, flag: usize) -> Line<Shared> {
    step::<Shared, _>(format!("while {name}.load() {{}}"), move |t| {
        if t.shared.flags[flag] {
            return t.repeat("reads true, and has to check again");
        }
        "reads false, and goes on".to_owned()
    })
}

fn set(name: &str, flag: usize) -> Line<Shared> {
    step::<Shared, _>(format!("{name}.store(true);"), move |t| {
        t.shared.flags[flag] = true;
        "sets the flag"
    })
}

fn swap() -> Line<Shared> {
    step::<Shared, _>("while locked.swap(true) {}", |t| {
        if std::mem::replace(&mut t.shared.flags[0], true) {
            return t.repeat("finds true, and has to try again");
        }
        "finds false and sets the flag, in one step".to_owned()
    })
}
