//! Two threads add to a counter, and one update is lost.

use super::{Mutex, broken, repair};
use crate::program::{Line, Memory, explore, step, text, threads};
use crate::{Graph, Level};

pub(super) fn level() -> Level {
    Level {
        name: "counter",
        title: "A counter that forgets",
        chapter: "01-a-counter-that-forgets",
        story: "Two threads each add 1 to a counter that starts at 0. A thread reads the counter \
                in one step, and writes it in another.",
        goal: "Let both threads finish with the counter at 1.",
        broken: broken(
            "Both threads read the counter before either wrote it. So both wrote the same number.",
            graph(None, || vec![read(), write()]),
        ),
        repairs: vec![
            repair(
                "each-line",
                "Lock a mutex around each of the two lines",
                "The mutex is free between the read and the write, so the other thread can still \
                 read the old value there.",
                graph(Some(Mutex::default()), || {
                    vec![lock(), read(), unlock(), lock(), write(), unlock()]
                }),
            ),
            repair(
                "mutex",
                "Lock a mutex around both lines",
                "A thread holds the mutex from its read to its write, so no other thread reads in \
                 between.",
                graph(Some(Mutex::default()), || vec![lock(), read(), write(), unlock()]),
            ),
            repair(
                "check",
                "Check that the counter is unchanged before writing",
                "The check and the write are two steps. Both threads can pass the check before \
                 either writes.",
                graph(None, checked),
            ),
            repair(
                "fetch-add",
                "Read and write in one atomic step",
                "There is no moment between the read and the write. This is enough for one \
                 number; a change to several variables needs a mutex.",
                graph(None, || vec![fetch_add()]),
            ),
        ],
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Shared {
    counter: u8,
    mutex: Option<Mutex>,
}

impl Memory for Shared {
    fn show(&self) -> Vec<(&'static str, String)> {
        let mut shown = vec![("counter", self.counter.to_string())];
        shown.extend(self.mutex.map(|mutex| ("mutex", mutex.show())));
        shown
    }

    fn fault_at_end(&self) -> Option<String> {
        let counter = self.counter;
        (counter != 2).then(|| {
            format!("Two threads added 1, but the counter is {counter}. An update is lost.")
        })
    }
}

fn graph(mutex: Option<Mutex>, code: fn() -> Vec<Line<Shared>>) -> Graph {
    explore(Shared { counter: 0, mutex }, &threads(2, |_| code()))
}

fn read() -> Line<Shared> {
    read_as("let seen = counter.load();")
}

fn read_as(code: &str) -> Line<Shared> {
    step::<Shared, _>(code, |t| {
        t.assign(t.me, "seen", t.shared.counter);
        format!("reads {}", t.shared.counter)
    })
}

fn write() -> Line<Shared> {
    step::<Shared, _>("counter.store(seen + 1);", |t| {
        t.shared.counter = t.local() + 1;
        format!("writes {}", t.shared.counter)
    })
}

fn checked() -> Vec<Line<Shared>> {
    vec![
        read_as("let mut seen = counter.load();"),
        step::<Shared, _>("while counter.load() != seen {", |t| {
            if t.shared.counter == t.local() {
                return t.jump("write", "finds the counter unchanged");
            }
            "finds the counter changed".to_owned()
        })
        .label("check"),
        read_as("  seen = counter.load();").then("check"),
        text("}"),
        write().label("write"),
    ]
}

fn fetch_add() -> Line<Shared> {
    step::<Shared, _>("counter.fetch_add(1);", |t| {
        t.shared.counter += 1;
        format!("reads {} and writes {}", t.shared.counter - 1, t.shared.counter)
    })
}

fn lock() -> Line<Shared> {
    super::lock("", "mutex", |shared: &mut Shared| shared.mutex.get_or_insert_default())
}

fn unlock() -> Line<Shared> {
    super::unlock("", "mutex", |shared: &mut Shared| shared.mutex.get_or_insert_default())
}
