//! The judge of a bounded queue, whose threads wait on condition variables or on semaphores.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use self::Call::{Pop, Push};
use super::history::History;
use super::{ALL_WAKES, MANY_TURNS, Runs, SAMPLES, expect_wait_for_permit, explore_or_advise};
use crate::model::{self, Rules, Wakes, explore, scope, threads};
use crate::story::{self, fail};

const FEW: Rules = Rules { preemptions: Some(2), ..Rules::PLAIN };

const HAS_ROOM: &str = "`push` waits, although the queue has room.";

/// The reader's `new`, `push` and `pop`.
type Functions<Q> = (fn(usize) -> Q, fn(&Q, u32), fn(&Q) -> u32);

/// Judges a bounded queue.
pub fn queue<Q: Sync + 'static>(
    new: fn(usize) -> Q,
    push: fn(&Q, u32),
    pop: fn(&Q) -> u32,
) -> String {
    judge((new, push, pop), &CONDVARS)
}

/// Judges a bounded queue whose threads have to wait on semaphores.
pub fn buffer<Q: Sync + 'static>(
    new: fn(usize) -> Q,
    push: fn(&Q, u32),
    pop: fn(&Q) -> u32,
) -> String {
    let praise = judge((new, push, pop), &SEMAPHORES);
    explore("one thread pops from an empty buffer", FEW.by_chance(1), move || {
        let buffer = new(1);
        scope(|scope| {
            scope.spawn(|| _ = pop(&buffer));
            expect_wait_for_permit(scope);
            push(&buffer, 1);
        });
    });
    explore("one thread pushes into a full buffer", FEW.by_chance(1), move || {
        let buffer = new(1);
        push(&buffer, 1);
        scope(|scope| {
            scope.spawn(|| push(&buffer, 2));
            expect_wait_for_permit(scope);
            pop(&buffer);
        });
    });
    praise
}

/// What depends on the way in which the queue's threads wait.
struct Waiting {
    wakes: &'static [Wakes],
    /// More tests in room for one: what each is, and the calls of each thread.
    scripts: &'static [(&'static str, &'static [&'static [Call]])],
    /// The advice for an answer that panics.
    if_empty: &'static str,
    /// The advice for an answer whose results no queue gives.
    if_impossible: &'static str,
}

const CONDVARS: Waiting = Waiting {
    wakes: &ALL_WAKES,
    scripts: &[],
    if_empty: "If it has found the queue empty: `pop` has to wait for an item, and look again \
               after each wake-up.",
    if_impossible: "Look again after each wake-up, and change the queue under the same guard.",
};

const SEMAPHORES: Waiting = Waiting {
    // All waiters of a semaphore compete for a permit, so the kind of wake-up does not matter.
    wakes: &[Wakes::Oldest],
    // These find a permit that is released too early or acquired too late, in few steps.
    scripts: &[
        ("one thread pops, and one pushes twice and then pops", &[&[Pop], &[Push, Push, Pop]]),
        ("one thread pushes, one pushes and pops, and one pops", &[&[Push], &[Push, Pop], &[Pop]]),
    ],
    if_empty: "If it has found the buffer empty: `pop` has to acquire a permit that stands for an \
               item, and `push` may release one only when the item is there.",
    if_impossible: "Each method has to acquire first, then make its whole change under one guard, \
                    and release last.",
};

fn judge<Q: 'static>(functions: Functions<Q>, waiting: &'static Waiting) -> String {
    let (new, push, pop) = functions;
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
    let advice = ("panics in line", waiting.if_empty);
    let mut runs = Runs::default();
    for &wakes in waiting.wakes {
        for (what, capacity, stock, work) in tests {
            // A choice of sleepers takes three threads, and a spurious wake-up only two.
            if matches!((wakes, work.len()), (Wakes::Newest, ..3) | (Wakes::Spuriously, 3..)) {
                continue;
            }
            runs.add(explore_or_advise(what, Rules { wakes, ..FEW }, advice, move || {
                let queue = new(capacity);
                let stock = Vec::from_iter(1..=stock);
                stock.iter().for_each(|item| push(&queue, *item));
                let pushed = Cell::new(stock.len());
                let popping = Cell::new(0);
                let offered = RefCell::new(stock);
                let popped = RefCell::new(Vec::new());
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
    for &(what, calls) in waiting.scripts {
        runs.add(explore_or_advise(what, FEW, advice, move || play(functions, 1, calls, waiting)));
    }
    let what = "one thread pushes and pops items in no order of size, in room for four";
    runs.add(explore(what, FEW, move || {
        let mut queue = Watched::new(functions, 4);
        [30, 10, u32::MAX, 0].into_iter().for_each(|item| queue.push(item));
        (0..3).for_each(|_| queue.pop());
        [7, 7, 5].into_iter().for_each(|item| queue.push(item));
        (0..4).for_each(|_| queue.pop());
    }));
    for capacity in [1, 2, 3, 5, 200] {
        for &wakes in waiting.wakes {
            for burst in 1..=capacity.min(3) {
                let rules = Rules { wakes, ..FEW }.by_chance(4);
                let what = format!(
                    "four threads wait to push into room for {capacity}, and the test pops {burst} \
                     at a time; or they wait to pop, and the test pushes"
                );
                runs.add(explore(&what, rules, move || full(functions, capacity, burst)));
                runs.add(explore_or_advise(&what, rules, advice, move || {
                    empty(functions, capacity, burst)
                }));
            }
        }
    }
    for &wakes in waiting.wakes {
        let what = "two threads push six items each, and two threads pop them";
        let rules = Rules { wakes, ..FEW }.by_chance(SAMPLES);
        runs.add(explore_or_advise(what, rules, advice, move || busy(functions, waiting)));
    }
    for capacity in [3, 300, 100_000] {
        model::alone(Rules::PLAIN, move || for_long(functions, capacity));
    }
    runs.praise("each item arrives once and in order, and no thread sleeps forever.")
}

/// A queue that one thread uses, and the items that it should have.
struct Watched<Q> {
    queue: Q,
    functions: Functions<Q>,
    items: VecDeque<u32>,
}

impl<Q> Watched<Q> {
    fn new(functions: Functions<Q>, capacity: usize) -> Self {
        Self { queue: functions.0(capacity), functions, items: VecDeque::new() }
    }

    fn push(&mut self, item: u32) {
        model::unless_stuck(HAS_ROOM, || self.functions.1(&self.queue, item));
        story::step(format!("has pushed {item}"), None);
        self.items.push_back(item);
    }

    fn pop(&mut self) {
        let oldest = self.items.pop_front().unwrap_or_default();
        model::unless_stuck("`pop` waits, although the queue should have an item.", || {
            let item = self.functions.2(&self.queue);
            let step = story::step(format!("has popped {item}"), None);
            if item != oldest {
                fail(format!("Step {step} pops {item}, but the oldest item is {oldest}."));
            }
        });
    }
}

/// Lets four threads wait at a full queue. Each item that is popped has to admit one of them.
fn full<Q>((new, push, pop): Functions<Q>, capacity: usize, burst: usize) {
    let queue = new(capacity);
    model::unless_stuck(HAS_ROOM, || (1..=capacity).for_each(|item| push(&queue, item as u32)));
    let pushed = Cell::new(0);
    scope(|scope| {
        for item in 11..15 {
            let queue = &queue;
            let pushed = &pushed;
            scope.spawn(move || {
                push(queue, item);
                story::step(format!("has pushed {item}"), None);
                pushed.set(pushed.get() + 1);
            });
            scope.settle();
        }
        let mut popped = 0;
        loop {
            if pushed.get() > popped {
                fail(format!(
                    "The queue has more items than its capacity of {capacity}. `push` has to wait \
                     for as long as the queue is full."
                ));
            } else if pushed.get() < popped.min(4) {
                fail(
                    "The queue has room, and a thread still waits to push. Each `pop` has to wake \
                     one.",
                );
            } else if pushed.get() == 4 {
                break;
            }
            for _ in 0..burst {
                story::step(format!("has popped {}", pop(&queue)), None);
            }
            popped += burst;
            scope.settle();
        }
    });
}

/// Lets four threads wait at an empty queue. Each item that is pushed has to reach one of them.
fn empty<Q>((new, push, pop): Functions<Q>, capacity: usize, burst: usize) {
    let queue = new(capacity);
    let popped = RefCell::new(Vec::new());
    scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let item = pop(&queue);
                story::step(format!("has popped {item}"), None);
                popped.borrow_mut().push(item);
            });
            scope.settle();
        }
        let items = [1, 2, 3, 4];
        let mut pushed = Vec::new();
        for items in items.chunks(burst) {
            for item in items {
                push(&queue, *item);
                story::step(format!("has pushed {item}"), None);
            }
            pushed.extend_from_slice(items);
            scope.settle();
            let mut popped = popped.borrow().clone();
            popped.sort_unstable();
            if popped.len() < pushed.len() {
                fail(
                    "The queue has an item, and a thread still waits to pop. Each `push` has to \
                     wake one.",
                );
            } else if popped != pushed {
                fail(format!("The threads have popped {popped:?}, but {pushed:?} were pushed."));
            }
        }
    });
}

#[derive(Clone, Copy, PartialEq)]
enum Call {
    Push,
    Pop,
}

/// A call that has returned.
#[derive(Clone, Copy)]
enum Outcome {
    Pushed(u32),
    Popped(u32),
}

fn busy<Q>(functions: Functions<Q>, waiting: &Waiting) {
    let capacity = model::pick(&[1, 2, 3]);
    // The unlucky thread is one that pushes, or one that pops.
    let [first, second] = &model::pick(&[[Push, Pop], [Pop, Push]]).map(|call| [call; 6]);
    play(functions, capacity, &[first, first, second, second], waiting);
}

/// Lets each thread make its calls, and fails unless a queue can give their results.
fn play<Q>((new, push, pop): Functions<Q>, capacity: usize, calls: &[&[Call]], waiting: &Waiting) {
    let queue = new(capacity);
    let history = History::new();
    threads(calls.len(), &|number| {
        for (item, call) in (10 * number as u32 + 1..).zip(calls[number - 1]) {
            history.record(|| {
                if *call == Push {
                    push(&queue, item);
                    story::step(format!("has pushed {item}"), None);
                    return Outcome::Pushed(item);
                }
                let item = pop(&queue);
                story::step(format!("has popped {item}"), None);
                Outcome::Popped(item)
            });
        }
    });
    let replay = |items: &Vec<u32>, outcome: Outcome| match outcome {
        Outcome::Pushed(item) => (items.len() < capacity).then(|| [items, &[item][..]].concat()),
        Outcome::Popped(item) => items.strip_prefix(&[item]).map(<[_]>::to_vec),
    };
    if !history.is_possible(Vec::new(), replay) {
        fail(format!(
            "No queue with room for {capacity} gives these results: it had too many items, or an \
             item came twice or out of order. {}",
            waiting.if_impossible
        ));
    }
}

/// Fills the queue and empties it, again and again. Each other time, one item stays.
fn for_long<Q>(functions: Functions<Q>, capacity: usize) {
    let mut queue = Watched::new(functions, capacity);
    queue.push(0);
    queue.pop();
    let mut stay = [1, 0].into_iter().cycle();
    for turn in 1..=MANY_TURNS {
        model::next_turn(format!(
            "one thread uses room for {capacity} for long; this is item {turn}"
        ));
        queue.push(turn.reverse_bits());
        if queue.items.len() == capacity {
            (stay.next().unwrap_or_default()..capacity).for_each(|_| queue.pop());
        }
    }
}
