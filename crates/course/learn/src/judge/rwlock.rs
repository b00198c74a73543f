//! The judge of a reader-writer lock. It accepts any order among waiting readers and writers.

use std::cell::RefCell;

use super::locks::{bare, when_old};
use super::{ALL_WAKES, MANY_TURNS, Runs, SAMPLES, lists, nested};
use crate::model::{self, Rules, Scope, Wakes, explore, pick, scope, threads};
use crate::planted::Data;
use crate::story::{self, fail};
use Role::{Reader, Writer};

/// The methods that acquire and release a lock in one mode.
pub type Mode<L> = (fn(&L), fn(&L));

/// Judges a reader-writer lock whose waiters sleep.
pub fn rwlock<L: Sync + 'static>(new: fn() -> L, read: Mode<L>, write: Mode<L>) -> String {
    let watched = move || Watched {
        lock: new(),
        read,
        write,
        holders: RefCell::default(),
        data: Data::new(0),
    };
    let mut runs = Runs::default();
    let mut test = |what: &str, rules, body: Test<L>| {
        runs.add(explore(what, rules, move || body(&watched())));
    };
    for rules in [FEW, Rules { wakes: Wakes::Spuriously, ..FEW }, ORDERED] {
        for (what, turns) in SHORT {
            test(what, rules, Box::new(|it| it.take_turns(turns)));
        }
        test("two readers come, and stay inside", rules, Box::new(|it| it.share(2)));
        let what = "a writer leaves while two readers come, which stay inside";
        test(what, rules, Box::new(|it| it.share_after_writer(2)));
    }
    for wakes in ALL_WAKES {
        let rules = Rules { wakes, ..ORDERED };
        let what = "four readers come, and stay inside";
        test(what, rules.by_chance(20), Box::new(|it| it.share(4)));
        for roles in (2..=5).flat_map(|length| lists(&[Reader, Writer], length)) {
            let names: Vec<_> = roles.iter().map(|role| role.name()).collect();
            let what = format!(
                "the test holds the lock as a {} until these have come: {}",
                names[0],
                names[1..].join(", ")
            );
            test(&what, rules.by_chance(4), Box::new(move |it| it.line_up(&roles)));
        }
        let what = "four readers wait for a writer, and then stay inside";
        test(what, rules.by_chance(20), Box::new(Watched::share_after_sleep));
        let what = "three threads read and write many times; then two readers stay inside";
        test(what, rules.by_chance(SAMPLES), Box::new(Watched::share_after_long_use));
    }
    model::alone(Rules::PLAIN, move || {
        let it = watched();
        for turn in 1..=MANY_TURNS {
            model::next_turn(format!("one thread reads again and again; this is turn {turn}"));
            it.take_a_turn(Reader);
        }
        it.take_a_turn(Writer);
    });
    when_old(bare((new, write.0, write.1)), Rules::PLAIN, &mut runs);

    let policy = match nested(move || explore("", FEW.by_chance(1), move || watched().overtake())) {
        Ok(_) => {
            "In one more test, a new reader waits behind a waiting writer. That does not show that \
             no thread can starve."
        }
        Err(_) => "A new reader passes a waiting writer, which can starve: stage 2 prevents that.",
    };
    runs.praise(&format!(
        "readers share the lock, a writer is alone, and no sleeper is forgotten. {policy}"
    ))
}

type Test<L> = Box<dyn Fn(&Watched<L>) + Send + Sync>;

const FEW: Rules = Rules { preemptions: Some(2), ..Rules::PLAIN };
const ORDERED: Rules = Rules { orderings: true, ..FEW };

/// The tests that run in all interleavings, with the turns of each thread.
const SHORT: [(&str, &[&[Role]]); 8] = [
    ("one thread reads, writes, and does both again", &[&[Reader, Writer, Reader, Writer]]),
    ("two threads write", &[&[Writer], &[Writer]]),
    ("one thread writes, and one reads", &[&[Writer], &[Reader]]),
    ("one thread reads, and one writes", &[&[Reader], &[Writer]]),
    ("two threads read, and then write", &[&[Reader, Writer], &[Reader, Writer]]),
    ("two threads read, and one writes", &[&[Reader], &[Reader], &[Writer]]),
    ("two threads write, and one reads", &[&[Writer], &[Writer], &[Reader]]),
    ("three threads write", &[&[Writer], &[Writer], &[Writer]]),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Reader,
    Writer,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Reader => "reader",
            Writer => "writer",
        }
    }
}

/// A lock under test, whose calls are recorded and checked.
struct Watched<L> {
    lock: L,
    read: Mode<L>,
    write: Mode<L>,
    /// The threads that are inside.
    holders: RefCell<Vec<(usize, Role)>>,
    data: Data,
}

impl<L> Watched<L> {
    fn take_turns(&self, turns: &[&[Role]]) {
        threads(turns.len(), &|number| {
            turns[number - 1].iter().for_each(|role| self.take_a_turn(*role));
        });
    }

    /// Holds the lock in the first role, while a thread for each other role arrives.
    fn line_up(&self, roles: &[Role]) {
        self.acquire(roles[0]);
        scope(|scope| {
            for role in &roles[1..] {
                scope.spawn(|| self.take_a_turn(*role));
                scope.settle();
            }
            self.release(roles[0]);
        });
        self.take_a_turn(Reader);
        self.take_a_turn(Writer);
    }

    fn share(&self, readers: usize) {
        scope(|scope| {
            (0..readers).for_each(|_| scope.spawn(|| self.acquire(Reader)));
            expect_inside(scope, readers, "Readers must not exclude each other.");
        });
    }

    fn share_after_writer(&self, readers: usize) {
        self.acquire(Writer);
        scope(|scope| {
            (0..readers).for_each(|_| scope.spawn(|| self.acquire(Reader)));
            self.release(Writer);
            expect_inside(scope, readers, WAKE_ALL);
        });
    }

    fn share_after_sleep(&self) {
        self.acquire(Writer);
        scope(|scope| {
            (0..4).for_each(|_| scope.spawn(|| self.acquire(Reader)));
            scope.settle();
            self.release(Writer);
            expect_inside(scope, 4, WAKE_ALL);
        });
    }

    fn share_after_long_use(&self) {
        threads(3, &|number| {
            for _ in 0..3 * number {
                self.take_a_turn(pick(&[Reader, Writer]));
            }
        });
        self.acquire(Reader);
        scope(|scope| {
            scope.spawn(|| self.acquire(Reader));
            expect_inside(scope, 4, "Has an earlier waiter left a mark in the state?");
        });
    }

    /// Fails if a new reader passes a waiting writer. That changes only the praise.
    fn overtake(&self) {
        self.acquire(Reader);
        scope(|scope| {
            for role in [Writer, Reader] {
                scope.spawn(move || self.take_a_turn(role));
                scope.settle();
            }
            if !model::is_asking(2) {
                fail("The reader has passed the writer.");
            }
            self.release(Reader);
        });
    }

    fn take_a_turn(&self, role: Role) {
        self.acquire(role);
        model::interruption();
        self.release(role);
    }

    fn acquire(&self, role: Role) {
        let (lock, _) = self.mode(role);
        model::ask(1);
        story::step(format!("asks as a {}", role.name()), None);
        lock(&self.lock);
        let step = model::admit(&format!("the lock as a {}", role.name()));
        let mut holders = self.holders.borrow_mut();
        let conflict = holders.iter().find(|(_, held)| role == Writer || *held == Writer);
        if let Some(&(other, held)) = conflict {
            fail(format!(
                "{} gets the lock as a {} at step {step} while {} still has it as a {}: {}.{}",
                model::name(model::me()),
                role.name(),
                model::name(other),
                held.name(),
                if role == held { "two writers are inside" } else { "a reader is beside a writer" },
                model::explain_gap()
            ));
        }
        holders.push((model::me(), role));
        match role {
            Reader => _ = self.data.get(),
            Writer => self.data.set(1),
        }
    }

    fn release(&self, role: Role) {
        let (_, unlock) = self.mode(role);
        self.holders.borrow_mut().retain(|(thread, _)| *thread != model::me());
        model::leave(None, 1);
        unlock(&self.lock);
    }

    fn mode(&self, role: Role) -> Mode<L> {
        match role {
            Reader => self.read,
            Writer => self.write,
        }
    }
}

const WAKE_ALL: &str = "When a writer leaves, a wake-up has to reach every sleeping reader.";

/// Lets the threads run until they rest, and fails if one of the first `count` still waits.
fn expect_inside(scope: &Scope, count: usize, advice: &str) {
    scope.settle();
    if let Some(waiter) = (1..=count).find(|thread| model::is_asking(*thread)) {
        fail(format!(
            "Thread {waiter} still waits to read, although no writer holds the lock or waits for \
             it. {advice}"
        ));
    }
}
