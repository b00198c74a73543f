//! The judges of a semaphore that serves its requests in order, and of one whose waiters give up.

use super::{ALL_WAKES, MANY_TURNS, Runs, SAMPLES, arrival, lists};
use crate::model::{self, Rules, explore, pick, scope, threads};
use crate::story::{self, fail};
use crate::sync::Deadline;

const FEW: Rules = Rules { preemptions: Some(2), in_order: true, ..Rules::PLAIN };

/// The most permits that a semaphore has.
const MOST: u32 = 1_000_000;

const LOST: &str = "A permit is lost: no thread holds one, but a request for all of them waits.";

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
        if !is_granted && (deadline == Deadline::NEVER || !model::has_expired()) {
            fail("A request gives up although its deadline has not passed.");
        }
        is_granted
    }

    fn take(&self, count: u32) {
        self.take_until(count, Deadline::NEVER);
    }

    /// Checks that both permits are free, and no more. `cause` says how one can get lost.
    fn count_both(&self, cause: &'static str) {
        model::unless_stuck(cause, || self.take(2));
        self.take_until(1, Deadline::SOON);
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
        it.count_both(
            "A permit is lost: no thread holds one, but a request for both waits. The waiter \
                 that gave up has stayed in the queue, and was granted a permit later.",
        );
    }),
    ("a thread waits for both permits until a deadline, while another releases them", |it| {
        it.take(2);
        threads(3, &|number| match number {
            1 if it.take_until(2, Deadline::SOON) => it.work(2),
            1 => {}
            2 => model::expire_deadlines(),
            _ => it.give_for_test(2),
        });
        it.count_both(
            "A permit is lost: no thread holds one, but a request for both waits. The permit \
                 was granted after the waiter had timed out and before it had the mutex again. \
                 The waiter has to keep that grant or give all of it back.",
        );
    }),
    (
        "one of two permits stays taken, a thread waits for both until a deadline, and one wants \
         one",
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
        "a thread waits for both permits until a deadline, one wants one, and a third releases \
         both after the deadline",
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
            it.count_both(
                "A permit is lost: no thread holds one, but a request for both waits. A waiter \
                     that gives up has to remove its own request, which need not be the oldest.",
            );
        },
    ),
];

/// Requests that line up one after the other, and are then served.
#[derive(Clone)]
struct Line {
    permits: u32,
    /// How many permits the test holds while the line forms.
    taken: u32,
    /// How many permits each request wants, and its deadline. All deadlines pass when the line is
    /// complete.
    requests: Vec<(u32, Deadline)>,
    /// The most permits that one release gives back.
    portion: u32,
}

impl Line {
    /// Returns lines of three and four requests, of equal and of different sizes.
    fn all(deadlines: &[Deadline]) -> Vec<Self> {
        let mut lines = Vec::new();
        for (sizes, length) in [(&[1, 2, 3][..], 3), (&[1, 2], 4)] {
            for wants in lists(sizes, length) {
                for deadlines in lists(deadlines, length) {
                    let requests: Vec<_> = wants.iter().copied().zip(deadlines).collect();
                    for (taken, portion) in [(3, 1), (3, 3), (2, 1), (1, 3)] {
                        lines.push(Self { permits: 3, taken, requests: requests.clone(), portion });
                    }
                }
            }
        }
        for deadline in deadlines {
            let requests = vec![(300, *deadline), (44, Deadline::NEVER), (256, Deadline::NEVER)];
            lines.push(Self { permits: 300, taken: 200, requests, portion: 100 });
            let requests = vec![(MOST, *deadline), (65_536, Deadline::NEVER), (1, Deadline::NEVER)];
            lines.push(Self { permits: MOST, taken: 1, requests, portion: MOST });
        }
        let requests = vec![(1, Deadline::NEVER); 4];
        lines.push(Self { permits: 4, taken: 4, requests, portion: 4 });
        lines
    }

    fn describe(&self) -> String {
        let request = |&(wants, deadline): &(u32, Deadline)| match deadline {
            Deadline::NEVER => wants.to_string(),
            _ => format!("{wants} until a deadline"),
        };
        let requests: Vec<_> = self.requests.iter().map(request).collect();
        format!(
            "{} of {} permits are taken, and threads ask, one after the other, for {}; then the \
             test releases all permits that are held, up to {} at a time",
            self.taken,
            self.permits,
            requests.join(", for "),
            self.portion
        )
    }

    fn play(&self, it: &Watched) {
        it.take(self.taken);
        scope(|scope| {
            let settle = || {
                scope.settle();
                model::check_line();
            };
            for &(wants, deadline) in &self.requests {
                scope.spawn(move || _ = it.take_until(wants, deadline));
                settle();
            }
            if self.requests.iter().any(|(_, deadline)| *deadline != Deadline::NEVER) {
                model::expire_deadlines();
                settle();
                let mut requests = (1..).zip(&self.requests);
                let late =
                    requests.find(|(id, it)| it.1 != Deadline::NEVER && model::is_asking(*id));
                if let Some((id, _)) = late {
                    fail(format!("Thread {id} still waits, although its deadline has passed."));
                }
            }
            // The newcomer finds a line that has moved.
            let mut newcomer = self.requests.last().filter(|_| self.requests.len() < 4);
            while let Some((holder, holds)) = model::holder() {
                let count = holds.min(self.portion);
                model::leave(Some(holder), count);
                (it.release)(count);
                settle();
                if let Some(&(wants, _)) = newcomer.take() {
                    scope.spawn(move || it.take(wants));
                    settle();
                }
            }
        });
        model::unless_stuck(LOST, || it.take(self.permits));
    }
}

/// Creates a semaphore with this many permits, and runs a test on it.
type With = &'static (dyn Fn(u32, &dyn Fn(&Watched)) + Sync);

fn with<S: 'static>(
    new: fn(u32) -> S,
    acquire: impl Fn(&S, u32, Deadline) -> bool + Sync + 'static,
    release: fn(&S, u32),
) -> With {
    Box::leak(Box::new(move |permits: u32, test: &dyn Fn(&Watched)| {
        let semaphore = new(permits);
        test(&Watched {
            acquire: &|count, deadline| acquire(&semaphore, count, deadline),
            release: &|count| release(&semaphore, count),
        });
    }))
}

fn run_tests(with: With, tests: &[Test], runs: &mut Runs) {
    for wakes in ALL_WAKES {
        for &(what, test) in tests {
            runs.add(explore(what, Rules { permits: 2, wakes, ..FEW }, move || with(2, &test)));
        }
    }
}

fn run_lines(with: With, deadlines: &'static [Deadline], runs: &mut Runs) {
    // With deadlines, there are eight times as many lines.
    let samples = if deadlines.len() == 1 { 4 } else { 1 };
    // Three kinds of wake-up take turns over four kinds of release, so all combinations occur.
    for (line, wakes) in Line::all(deadlines).into_iter().zip(ALL_WAKES.into_iter().cycle()) {
        let rules = Rules { permits: line.permits, wakes, ..FEW.by_chance(samples) };
        runs.add(explore(&line.describe(), rules, move || with(line.permits, &|it| line.play(it))));
    }
    for wakes in ALL_WAKES {
        let what = "four threads ask three times each, for up to three of three permits";
        let rules = Rules { permits: 3, wakes, ..FEW.by_chance(SAMPLES) };
        runs.add(explore(what, rules, move || with(3, &|it| busy(it, deadlines))));
    }
    for wakes in ALL_WAKES {
        let what = "four threads wait for both permits; the test releases them, and asks again";
        let rules = Rules { permits: 2, wakes, ..FEW.by_chance(20) };
        runs.add(explore(what, rules, move || with(2, &come_back)));
    }
    for count in [1, 2] {
        let rules = Rules { permits: 2, ..FEW };
        runs.add(arrival::check(rules, move |test| with(2, &|it| test(&|| it.section(count)))));
    }
    // The permits of all turns add up to more than 32 bits can count.
    let count = MOST / 10;
    let rules = Rules { permits: MOST, ..FEW };
    model::alone(rules, move || {
        with(MOST, &|it| {
            for turn in 1..=MANY_TURNS {
                model::next_turn(format!(
                    "one thread takes {count} of {MOST} permits; this is turn {turn}"
                ));
                it.section(count);
            }
        });
    });
}

fn come_back(it: &Watched) {
    it.take(2);
    scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| it.section(2));
            scope.settle();
        }
        it.work(2);
        it.section(2);
    });
}

fn busy(it: &Watched, deadlines: &[Deadline]) {
    scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for count in [(); 3].map(|()| pick(&[1, 1, 2, 3])) {
                    if it.take_until(count, pick(deadlines)) {
                        it.work(count);
                    }
                }
            });
        }
        if deadlines.contains(&Deadline::SOON) {
            (0..pick(&[5, 15, 30])).for_each(|_| model::interruption());
            model::expire_deadlines();
        }
    });
    model::unless_stuck(LOST, || it.take(3));
}

/// Judges a semaphore that has to serve its requests in order.
pub fn semaphore<S: Sync + 'static>(
    new: fn(u32) -> S,
    acquire: fn(&S, u32),
    release: fn(&S, u32),
) -> String {
    let acquire = move |semaphore: &S, count, _| {
        acquire(semaphore, count);
        true
    };
    let with = with(new, acquire, release);
    let mut runs = Runs::default();
    run_tests(with, &IN_ORDER, &mut runs);
    run_lines(with, &[Deadline::NEVER], &mut runs);
    runs.praise(
        "no more permits are held than exist, and no request passes one that is in your queue. \
         The order begins there: threads that still wait for your `Mutex` get it in any order.",
    )
}

/// Judges a semaphore whose waiters give up at a deadline.
pub fn timeout<S: Sync + 'static>(
    new: fn(u32) -> S,
    acquire: fn(&S, u32, Deadline) -> bool,
    release: fn(&S, u32),
) -> String {
    let with = with(new, acquire, release);
    let mut runs = Runs::default();
    run_tests(with, &IN_ORDER[..3], &mut runs);
    run_tests(with, &WITH_DEADLINES, &mut runs);
    run_tests(with, &IN_ORDER[3..], &mut runs);
    run_lines(with, &[Deadline::NEVER, Deadline::SOON], &mut runs);
    runs.praise("a waiter that gives up loses no permit, and holds up no other waiter.")
}
