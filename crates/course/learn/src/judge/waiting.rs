//! The judges of what is built from a mutex and condition variables.

use std::cell::{Cell, RefCell};

use super::Runs;
use super::locks::explore_or_advise;
use crate::model::{self, Rules, Wakes, explore, threads};
use crate::story::{self, fail};
use crate::sync::Deadline;

const FEW: Rules = Rules { preemptions: Some(2), ..Rules::PLAIN };

/// Judges a bounded queue.
pub fn queue<Q: Sync + 'static>(
    new: fn(usize) -> Q,
    push: fn(&Q, u32),
    pop: fn(&Q) -> u32,
) -> String {
    // The capacity, the items that are there at first, and how many each thread pushes. A negative
    // number pops.
    let tests: [(&str, usize, u32, &[i32]); 8] = [
        ("one thread fills a queue with room for two items", 2, 0, &[2]),
        ("one thread pops an item, and one pushes it", 1, 0, &[-1, 1]),
        ("one thread pushes two items into room for one, and one pops them", 1, 0, &[2, -2]),
        ("one thread pushes three items into room for two, and one pops them", 2, 0, &[3, -3]),
        ("two threads pop an item each, and one pushes both into room for two", 2, 0, &[-1, -1, 2]),
        ("two threads pop an item each, and one pushes both into room for one", 1, 0, &[-1, -1, 2]),
        ("two threads push an item each into room for one, and one pops both", 1, 0, &[1, 1, -2]),
        ("two threads push an item each into a full queue, and one pops two", 2, 2, &[1, 1, -2]),
    ];
    let advice = (
        "panics in line",
        "If it has found the queue empty: `pop` has to wait for an item, and look again after each \
         wake-up.",
    );
    let mut runs = Runs::default();
    for wakes in [Wakes::Oldest, Wakes::Newest, Wakes::Spuriously] {
        for (what, capacity, stock, work) in tests {
            // A choice of sleepers takes three threads, and a spurious wake-up only two.
            if matches!((wakes, work.len()), (Wakes::Newest, ..3) | (Wakes::Spuriously, 3..)) {
                continue;
            }
            runs.add(explore_or_advise(what, Rules { wakes, ..FEW }, advice, move || {
                let (queue, stock) = (new(capacity), Vec::from_iter(1..=stock));
                stock.iter().for_each(|item| push(&queue, *item));
                let (pushed, popping) = (Cell::new(stock.len()), Cell::new(0));
                let (offered, popped) = (RefCell::new(stock), RefCell::new(Vec::new()));
                threads(work.len(), &|number| {
                    let count = work[number - 1];
                    for item in (1..=count).map(|item| 10 * number as u32 + item as u32) {
                        offered.borrow_mut().push(item);
                        push(&queue, item);
                        let step = story::step(format!("has pushed {item}"), None);
                        pushed.set(pushed.get() + 1);
                        if pushed.get() > capacity + popping.get() {
                            fail(format!(
                                "After step {step}, the queue has more items than its capacity of \
                                 {capacity}. `push` has to wait for as long as the queue is full."
                            ));
                        }
                    }
                    let mut last = 0;
                    for _ in count..0 {
                        popping.set(popping.get() + 1);
                        let item = pop(&queue);
                        let step = story::step(format!("has popped {item}"), None);
                        if !offered.borrow().contains(&item) || popped.borrow().contains(&item) {
                            fail(format!("Step {step} pops {item}, which is not in the queue."));
                        }
                        if item / 10 == last / 10 && item < last {
                            fail(format!("{last} is popped before {item}, which is older."));
                        }
                        popped.borrow_mut().push(item);
                        last = item;
                    }
                });
            }));
        }
    }
    runs.praise("each item arrives once and in order, and no thread sleeps forever.")
}

/// A semaphore under test, whose calls are recorded and checked.
struct Watched<'a> {
    acquire: &'a dyn Fn(u32, Deadline) -> bool,
    release: &'a dyn Fn(u32),
}

impl Watched<'_> {
    fn take_until(&self, count: u32, deadline: Deadline) -> bool {
        model::ask(count);
        story::step(format!("asks for {}", model::permits(count)), None);
        let is_granted = (self.acquire)(count, deadline);
        if is_granted {
            model::enter();
        } else {
            model::give_up();
        }
        is_granted
    }

    fn take(&self, count: u32) {
        if !self.take_until(count, Deadline::NEVER) {
            fail("A request gives up although its deadline has not passed.");
        }
    }

    /// Releases permits that the test itself took before it started the threads.
    fn give_for_test(&self, count: u32) {
        model::leave(Some(0), count);
        (self.release)(count);
    }

    fn work(&self, count: u32) {
        model::interruption();
        model::leave(None, count);
        (self.release)(count);
    }

    fn section(&self, count: u32) {
        self.take(count);
        self.work(count);
    }
}

type Test = (&'static str, fn(&Watched));

const IN_ORDER: [Test; 6] = [
    ("one thread takes both permits, one by one and then at once", |it| {
        threads(1, &|_| {
            it.take(1);
            it.section(1);
            it.work(1);
            it.section(2);
        });
    }),
    ("two threads want both permits", |it| threads(2, &|_| it.section(2))),
    ("one thread wants one of two permits twice, and one wants both", |it| {
        threads(2, &|number| (number..3).for_each(|_| it.section(number as u32)));
    }),
    ("two threads want both permits, one of them twice", |it| {
        threads(2, &|number| (number..3).for_each(|_| it.section(2)));
    }),
    ("both permits are taken, two threads want one to keep, and a third releases both", |it| {
        it.take(2);
        threads(3, &|number| if number == 3 { it.give_for_test(2) } else { it.take(1) });
    }),
    (
        "one of two permits is taken, one thread wants both, one wants one, and a third releases",
        |it| {
            it.take(1);
            threads(3, &|number| match number {
                1 => it.section(2),
                2 => it.section(1),
                _ => it.give_for_test(1),
            });
        },
    ),
];

const WITH_DEADLINES: [Test; 4] = [
    ("both permits stay taken, and a thread waits for one until a deadline", |it| {
        it.take(2);
        threads(2, &|number| match number {
            1 => _ = it.take_until(1, Deadline::SOON),
            _ => model::expire_deadlines(),
        });
        it.give_for_test(2);
        if !it.take_until(2, Deadline::SOON) {
            fail(
                "A permit is lost: no thread holds one, but a request for both fails. The waiter \
                 that gave up has stayed in the queue, and was granted a permit later.",
            );
        }
    }),
    ("a thread waits for both permits until a deadline, while another releases them", |it| {
        it.take(2);
        threads(3, &|number| match number {
            1 if it.take_until(2, Deadline::SOON) => it.work(2),
            1 => {}
            2 => model::expire_deadlines(),
            _ => it.give_for_test(2),
        });
        if !it.take_until(2, Deadline::SOON) {
            fail(
                "A permit is lost: no thread holds one, but a request for both fails. The permit \
                 was granted after the waiter had timed out and before it had the mutex again. \
                 The waiter has to keep that grant or give all of it back.",
            );
        }
        it.take_until(1, Deadline::SOON);
    }),
    (
        "one of two permits stays taken, a thread waits for both until a deadline, and one wants one",
        |it| {
            it.take(1);
            threads(3, &|number| match number {
                1 => _ = it.take_until(2, Deadline::SOON),
                2 => it.section(1),
                _ => model::expire_deadlines(),
            });
        },
    ),
    (
        "a thread waits for both permits until a deadline, one wants one, and a third releases both \
         after the deadline",
        |it| {
            it.take(2);
            threads(3, &|number| match number {
                1 if it.take_until(2, Deadline::SOON) => it.work(2),
                1 => {}
                2 => it.section(1),
                _ => {
                    model::expire_deadlines();
                    it.give_for_test(2);
                }
            });
            if !it.take_until(2, Deadline::SOON) {
                fail(
                    "A permit is lost: no thread holds one, but a request for both fails. A waiter \
                     that gives up has to remove its own request, which need not be the oldest.",
                );
            }
        },
    ),
];

fn run_all<S: 'static>(
    tests: &[Test],
    new: fn(u32) -> S,
    acquire: impl Fn(&S, u32, Deadline) -> bool + Copy + Send + Sync + 'static,
    release: fn(&S, u32),
    runs: &mut Runs,
) {
    for wakes in [Wakes::Oldest, Wakes::Newest, Wakes::Spuriously] {
        for &(what, test) in tests {
            runs.add(explore(
                what,
                Rules { permits: 2, in_order: true, wakes, ..FEW },
                move || {
                    let semaphore = new(2);
                    test(&Watched {
                        acquire: &|count, deadline| acquire(&semaphore, count, deadline),
                        release: &|count| release(&semaphore, count),
                    });
                },
            ));
        }
    }
}

/// Judges a semaphore that has to serve its requests in order.
pub fn semaphore<S: Sync + 'static>(
    new: fn(u32) -> S,
    acquire: fn(&S, u32),
    release: fn(&S, u32),
) -> String {
    let mut runs = Runs::default();
    let acquire = move |semaphore: &S, count, _| {
        acquire(semaphore, count);
        true
    };
    run_all(&IN_ORDER, new, acquire, release, &mut runs);
    runs.praise("no more permits are held than exist, and a waiting request is passed 0 times.")
}

/// Judges a semaphore whose waiters give up at a deadline.
pub fn timeout<S: Sync + 'static>(
    new: fn(u32) -> S,
    acquire: fn(&S, u32, Deadline) -> bool,
    release: fn(&S, u32),
) -> String {
    let mut runs = Runs::default();
    run_all(&IN_ORDER[..3], new, acquire, release, &mut runs);
    run_all(&WITH_DEADLINES, new, acquire, release, &mut runs);
    runs.praise("a waiter that gives up loses no permit, and holds up no other waiter.")
}
