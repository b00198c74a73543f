//! Small requests pass a large one again and again.

use std::cmp::Reverse;

use super::{broken, list, repair};
use crate::program::{Line, Memory, Role, Turn, explore, step, text, thread_name};
use crate::{Graph, Level};

pub(super) fn level() -> Level {
    Level {
        name: "semaphore",
        title: "A request that starves",
        chapter: "12-build-a-semaphore",
        story: "A semaphore has two permits. Threads 1 and 2 need one permit, again and again. \
                Thread 3 needs both. A request is granted as soon as enough permits are free.",
        goal: "Keep Thread 3 waiting while three later requests pass it.",
        broken: broken(
            "One free permit is enough for a small request, so two are never free at once. Every \
             step is correct, and Thread 3 starves.",
            graph(Newcomer::TakesFreePermits, Serve::AnyThatFits),
        ),
        repairs: vec![
            repair(
                "largest-first",
                "On a release, serve the largest waiter first",
                "The order of the waiters does not matter to a newcomer, which takes a free permit \
                 without ever waiting.",
                graph(Newcomer::TakesFreePermits, Serve::LargestFirst),
            ),
            repair(
                "head-only",
                "On a release, serve only the head of the queue",
                "The queue is fair to its members, but a newcomer that finds a free permit never \
                 joins it.",
                graph(Newcomer::TakesFreePermits, Serve::HeadOnly),
            ),
            repair(
                "fifo",
                "Let newcomers queue, and serve only the head of the queue",
                "First in, first out: free permits collect until the oldest request fits. The \
                 price is that a permit may lie unused while small requests wait.",
                graph(Newcomer::Queues, Serve::HeadOnly),
            ),
        ],
    }
}

/// The permits that each thread needs.
const NEEDS: [u8; 3] = [1, 1, 2];
const LARGE: usize = 2;

/// A graph has to be finite, so this number of passes stands for starvation.
const PASSES: u8 = 3;

#[derive(Clone, Copy, PartialEq)]
enum Newcomer {
    TakesFreePermits,
    Queues,
}

#[derive(Clone, Copy, PartialEq)]
enum Serve {
    AnyThatFits,
    LargestFirst,
    HeadOnly,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Shared {
    free: u8,
    queue: Vec<usize>,
    passes: u8,
}

impl Shared {
    /// Grants a request that has `earlier` requests ahead of it in the queue.
    fn grant(&mut self, thread: usize, earlier: usize) {
        self.free -= NEEDS[thread];
        self.passes += u8::from(self.queue[..earlier].contains(&LARGE));
    }

    /// Returns the place in the queue of the waiter that gets permits next.
    fn next(&self, serve: Serve) -> Option<usize> {
        let fits = |place: &usize| NEEDS[self.queue[*place]] <= self.free;
        let mut places = 0..self.queue.len();
        match serve {
            Serve::AnyThatFits => places.find(fits),
            Serve::LargestFirst => {
                places.min_by_key(|&place| Reverse(NEEDS[self.queue[place]])).filter(fits)
            }
            Serve::HeadOnly => places.next().filter(fits),
        }
    }
}

impl Memory for Shared {
    fn show(&self) -> Vec<(&'static str, String)> {
        vec![
            ("free permits", self.free.to_string()),
            ("queue", list(self.queue.iter().copied().map(thread_name))),
            ("passes", self.passes.to_string()),
        ]
    }

    fn fault(&self) -> Option<String> {
        (self.passes >= PASSES).then(|| {
            format!("{PASSES} later requests have passed Thread 3, and that can go on forever.")
        })
    }
}

fn graph(newcomer: Newcomer, serve: Serve) -> Graph {
    let small = |me| {
        let body =
            [acquire("  ", me, newcomer).label("loop"), release("  ", me, serve).then("loop")];
        let lines = [text("loop {")].into_iter().chain(body).chain([text("}")]);
        Role::background(thread_name(me), lines.collect())
    };
    let large = vec![acquire("", LARGE, newcomer), release("", LARGE, serve)];
    let roles = [small(0), small(1), Role::worker(thread_name(LARGE), large)];
    explore(Shared { free: 2, queue: Vec::new(), passes: 0 }, &roles)
}

fn acquire(indent: &str, me: usize, newcomer: Newcomer) -> Line<Shared> {
    step::<Shared, _>(format!("{indent}semaphore.acquire({});", NEEDS[me]), move |t| {
        let must_queue = newcomer == Newcomer::Queues && !t.shared.queue.is_empty();
        if must_queue || t.shared.free < NEEDS[me] {
            t.shared.queue.push(me);
            t.sleep();
            return "joins the queue, and falls asleep".to_owned();
        }
        let passing = if t.shared.queue.contains(&LARGE) { ", and passes Thread 3" } else { "" };
        t.shared.grant(me, t.shared.queue.len());
        format!("takes {}{passing}", permits(me))
    })
}

fn release(indent: &str, me: usize, serve: Serve) -> Line<Shared> {
    step(format!("{indent}semaphore.release({});", NEEDS[me]), move |t: &mut Turn<Shared>| {
        t.shared.free += NEEDS[me];
        let mut effect = format!("returns {}", permits(me));
        while let Some(place) = t.shared.next(serve) {
            let waiter = t.shared.queue.remove(place);
            t.shared.grant(waiter, place);
            t.wake(waiter);
            effect += &format!("; {} gets {}", thread_name(waiter), permits(waiter));
        }
        effect
    })
}

fn permits(thread: usize) -> &'static str {
    if NEEDS[thread] == 1 { "a permit" } else { "both permits" }
}
