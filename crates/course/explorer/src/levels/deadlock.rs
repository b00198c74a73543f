//! Three threads each hold one mutex and wait for the next.

use super::{Mutex, broken, repair};
use crate::program::{Line, Memory, explore, step, threads};
use crate::{Graph, Level};

pub(super) fn level() -> Level {
    Level {
        name: "deadlock",
        title: "A circle of waiters",
        chapter: "07-deadlock",
        story: "Three threads move money between the accounts a, b and c. Each account has a \
                mutex. A thread locks the account that pays, and then the account that is paid.",
        goal: "Make every thread wait for another.",
        broken: broken(
            "Each thread holds one mutex and waits for the next thread's. The waits form a circle: \
             a deadlock.",
            graph(|from, to| vec![lock(from), lock(to)]),
        ),
        repairs: vec![
            repair(
                "look-first",
                "Start only when the second mutex is free",
                "The second mutex was free when the thread looked. It need not be free when the \
                 thread gets to it.",
                graph(|from, to| vec![look(to), lock(from), lock(to)]),
            ),
            repair(
                "order",
                "Lock the accounts in alphabetical order",
                "A thread waits only for a mutex that comes later in the alphabet than the one it \
                 holds. Such waits cannot form a circle.",
                graph(|from, to| vec![lock(from.min(to)), lock(from.max(to))]),
            ),
            repair(
                "paid-first",
                "Lock the account that is paid first",
                "All threads follow one rule, but the rule does not put the mutexes in one order. \
                 The circle runs the other way round.",
                graph(|from, to| vec![lock(to), lock(from)]),
            ),
        ],
    }
}

const ACCOUNTS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Shared([Mutex; 3]);

impl Memory for Shared {
    fn show(&self) -> Vec<(&'static str, String)> {
        ACCOUNTS.into_iter().zip(self.0.map(Mutex::show)).collect()
    }
}

/// `enter` returns the lines that lock the two accounts.
fn graph(enter: fn(usize, usize) -> Vec<Line<Shared>>) -> Graph {
    let code = |from: usize| {
        let to = (from + 1) % ACCOUNTS.len();
        let (payer, paid) = (ACCOUNTS[from], ACCOUNTS[to]);
        let transfer = step(format!("transfer({payer}, {paid});"), move |_| {
            format!("moves money from {payer} to {paid}")
        });
        enter(from, to).into_iter().chain([transfer, unlock(to), unlock(from)]).collect()
    };
    explore(Shared::default(), &threads(ACCOUNTS.len(), code))
}

fn look(account: usize) -> Line<Shared> {
    let name = ACCOUNTS[account];
    step::<Shared, _>(format!("while {name}.is_locked() {{}}"), move |t| {
        if t.shared.0[account].holder.is_some() {
            return t.repeat(format!("finds {name} held, and has to look again"));
        }
        format!("finds {name} free")
    })
}

fn lock(account: usize) -> Line<Shared> {
    super::lock("", ACCOUNTS[account], move |shared: &mut Shared| &mut shared.0[account])
}

fn unlock(account: usize) -> Line<Shared> {
    super::unlock("", ACCOUNTS[account], move |shared: &mut Shared| &mut shared.0[account])
}
