//! A consumer falls asleep just after the wake-up that was meant for it.

use super::{Mutex, broken, list, repair};
use crate::program::{Line, Memory, Turn, blocking, explore, step, text, thread_name, threads};
use crate::{Graph, Level};

pub(super) fn level() -> Level {
    Level {
        name: "condvar",
        title: "A lost wake-up",
        chapter: "06-condition-variables",
        story: "Thread 1 takes an item from a queue, and sleeps while the queue is empty. Thread 2 \
                adds an item and wakes it. A mutex protects the queue.",
        goal: "Leave Thread 1 asleep, with an item in the queue.",
        broken: broken(
            "The wake-up came after Thread 1 had unlocked the mutex, but before it slept. A \
             wake-up that finds no sleeper is not kept for later.",
            graph(|| vec![unlock("  "), sleep("  "), lock("  ").then("check")]),
        ),
        repairs: vec![
            repair(
                "check-again",
                "Check the queue again just before sleeping",
                "The gap is smaller, but it is still there: between the last check and the sleep.",
                graph(|| {
                    let again = check("  if queue.is_empty() {", "relock");
                    let relock = lock("  ").label("relock").then("check");
                    vec![unlock("  "), again, sleep("    "), text("  }"), relock]
                }),
            ),
            repair(
                "keep-mutex",
                "Keep the mutex while sleeping",
                "No wake-up is lost, because none is sent: Thread 2 needs the mutex to add its item.",
                graph(|| vec![sleep("  ").then("check")]),
            ),
            repair(
                "wait",
                "Unlock and fall asleep in one step",
                "Thread 2 can add its item only before Thread 1 checks, or after Thread 1 sleeps. \
                 This one step is what the wait of a condition variable provides.",
                graph(wait),
            ),
        ],
    }
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Shared {
    has_item: bool,
    mutex: Mutex,
    sleeper: Option<usize>,
}

impl Memory for Shared {
    fn show(&self) -> Vec<(&'static str, String)> {
        vec![
            ("queue", if self.has_item { "1 item" } else { "empty" }.to_owned()),
            ("mutex", self.mutex.show()),
            ("asleep", list(self.sleeper.map(thread_name))),
        ]
    }
}

/// `body` returns the lines of the consumer's loop.
fn graph(body: fn() -> Vec<Line<Shared>>) -> Graph {
    explore(
        Shared::default(),
        &threads(2, |me| if me == 0 { consumer(body()) } else { producer() }),
    )
}

fn consumer(body: Vec<Line<Shared>>) -> Vec<Line<Shared>> {
    let pop = step::<Shared, _>("queue.pop();", |t| {
        t.shared.has_item = false;
        "takes the item"
    });
    let mut lines = vec![lock(""), check("while queue.is_empty() {", "pop").label("check")];
    lines.extend(body);
    lines.extend([text("}"), pop.label("pop"), unlock("")]);
    lines
}

fn producer() -> Vec<Line<Shared>> {
    let push = step::<Shared, _>("queue.push(item);", |t| {
        t.shared.has_item = true;
        "adds an item"
    });
    let notify = step::<Shared, _>("not_empty.notify_one();", |t| match t.shared.sleeper.take() {
        Some(sleeper) => {
            t.wake(sleeper);
            format!("wakes {}", thread_name(sleeper))
        }
        None => "finds no sleeper to wake".to_owned(),
    });
    vec![lock(""), push, unlock(""), notify]
}

fn check(code: &str, if_not_empty: &'static str) -> Line<Shared> {
    step::<Shared, _>(code, move |t| {
        if t.shared.has_item {
            return t.jump(if_not_empty, "finds an item");
        }
        "finds the queue empty".to_owned()
    })
}

fn sleep(indent: &str) -> Line<Shared> {
    step(format!("{indent}not_empty.sleep();"), |t| {
        fall_asleep(t);
        "falls asleep"
    })
}

fn wait() -> Vec<Line<Shared>> {
    let wait = step::<Shared, _>("  not_empty.wait(&mutex);", |t| {
        t.shared.mutex.holder = None;
        fall_asleep(t);
        "unlocks mutex and falls asleep, in one step"
    });
    let relock = blocking::<Shared>("  // wait locks the mutex again", |t| {
        t.shared.mutex.lock("mutex", t.me)
    });
    vec![wait, relock.then("check")]
}

fn fall_asleep(t: &mut Turn<Shared>) {
    t.shared.sleeper = Some(t.me);
    t.sleep();
}

fn lock(indent: &str) -> Line<Shared> {
    super::lock(indent, "mutex", |shared: &mut Shared| &mut shared.mutex)
}

fn unlock(indent: &str) -> Line<Shared> {
    super::unlock(indent, "mutex", |shared: &mut Shared| &mut shared.mutex)
}
