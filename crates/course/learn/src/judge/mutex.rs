//! The judge of a `Mutex<T>`: its auto traits by the compiler, and all else by loom. A mutex that
//! passes goes on to [`race`](crate::race).

use std::cell::{Cell, RefCell};
use std::marker::PhantomData;
use std::ops::DerefMut;
use std::sync::Arc;

use lockset_api::Optional;

use super::locks::{New, Subject, acquire, expect_only_atomics, release, sleeping_lock};
use super::{ALL_WAKES, Runs, SAMPLES, explore_or_advise, lists, nested, retell};
use crate::model::{self, Rules, Wakes, explore, scope};
use crate::story::{self, fail};
use crate::sync::{Deadline, Lock};

/// The value in the mutex.
#[derive(Default)]
pub struct Content {
    turns: u32,
    /// Shows whether the value has been dropped.
    alive: Arc<()>,
}

/// A type that threads may share, but that has to be dropped in its own thread.
pub struct StaysHere(PhantomData<std::sync::MutexGuard<'static, ()>>);

/// Whether a type implements a trait, whether it should, and the sentence for a difference.
pub type Impl = (bool, bool, &'static str);

/// Returns whether a type implements a trait. An inherent constant hides that of a trait, but only
/// if its bound holds.
#[macro_export]
macro_rules! implements {
    ($type:ty: $bound:path) => {{
        trait Otherwise {
            const HOLDS: bool = false;
        }
        impl<T> Otherwise for T {}
        struct Probe<T>(T);
        impl<T: $bound> Probe<T> {
            const HOLDS: bool = true;
        }
        <Probe<$type>>::HOLDS
    }};
}

/// Returns each [`Impl`] that matters for a mutex and its guard. Only the
/// reader's program can ask the compiler about these types.
#[macro_export]
macro_rules! impls {
    ($mutex:ident, $guard:ident) => {{
        use std::cell::Cell;
        use std::rc::Rc;
        use $crate::{implements, judge::StaysHere};
        &[
            (implements!($mutex<u32>: Sync), true,
                "`Mutex<u32>` is not `Sync`, so no two threads can share it. An `UnsafeCell` is \
                 never `Sync`: you have to promise the compiler that your mutex is, with `unsafe \
                 impl`."),
            (implements!($mutex<Cell<u32>>: Sync), true,
                "`Mutex<Cell<u32>>` is not `Sync`, but it can be. Only one thread at a time uses \
                 the value, so `Sync` is the wrong bound for `T`. The value only moves between \
                 threads."),
            (implements!($mutex<Rc<u32>>: Sync), false,
                "`Mutex<Rc<u32>>` is `Sync`. So two threads can each take a clone of the `Rc` out \
                 of it, and then race on its count. A mutex moves its value from thread to thread: \
                 which bound allows that?"),
            (implements!($mutex<StaysHere>: Sync), false,
                "`Mutex<T>` is `Sync` for a `T` that is not `Send`. So another thread can take the \
                 value out, with `mem::swap`."),
            (implements!($mutex<Cell<u32>>: Send), true,
                "`Mutex<T>` is not `Send` although `T` is, so an `Arc` cannot take it to another \
                 thread."),
            (implements!($mutex<StaysHere>: Send), false,
                "`Mutex<T>` is `Send` for a `T` that is not, and takes its value to another \
                 thread."),
            (implements!($guard<'static, Cell<u32>>: Sync), false,
                "`MutexGuard<Cell<u32>>` is `Sync`. So two threads can share one guard, and race \
                 on the `Cell`. The guard acts like a `&mut T`, and the compiler has to be \
                 told."),
            (implements!($guard<'static, StaysHere>: Send), false,
                "`MutexGuard<T>` is `Send` for a `T` that is not. So another thread can take the \
                 value out, with `mem::swap`."),
            (implements!($guard<'static, u32>: Clone), false,
                "The guard is `Clone`. Two guards give two `&mut T`, and unlock twice."),
        ]
    }};
}

/// The reader's mutex, with a value of the judge.
pub trait Guarded: for<'a> Lock<Guard<'a>: DerefMut<Target = Content>> + 'static {}

impl<M: for<'a> Lock<Guard<'a>: DerefMut<Target = Content>> + 'static> Guarded for M {}

/// A method that takes the lock.
#[derive(Clone, Copy, PartialEq)]
enum Way {
    Lock,
    Try,
    Until(Deadline),
}

const TIMED: Way = Way::Until(Deadline::SOON);

impl Way {
    fn name(self) -> &'static str {
        match self {
            Self::Lock => "`lock`",
            Self::Try => "`try_lock`",
            Self::Until(_) => "`lock_until`",
        }
    }
}

/// A `try_lock` that reads a held lock more often than this waits for it.
const MOST_TRIES: usize = 10;

/// A part of the verdict on a sleeper that is never woken.
const FORGOTTEN: &str = "no thread will wake";
const HANDS_OFF: &str = "`try_lock` must leave the state of a held lock as it is.";

const WAKE_UP_USED: (&str, &str) = (
    "used the wake-up",
    "A waiter that gives up has to leave the state `CONTENDED`, so that the holder wakes another \
     sleeper in its place.",
);

/// Judges a mutex with a value and a guard.
pub fn mutex<M: Guarded>(new: fn(Content) -> M, impls: &[Impl]) -> String {
    let mut runs = Runs::default();
    let spuriously = Rules { wakes: Wakes::Spuriously, ..Rules::PLAIN };
    runs.add(explore(
        "one thread calls `try_lock` twice, and drops the mutex",
        Rules::PLAIN,
        move || alone(new),
    ));
    for rules in [Rules::PLAIN, spuriously] {
        runs.add(explore("one thread calls `try_lock`", rules, move || try_alone(new)));
    }
    for way in [Way::Lock, Way::Try, Way::Until(Deadline::NEVER), TIMED] {
        let subject: New =
            Box::leak(Box::new(move || Box::new(Watched::new(new, way)) as Box<dyn Subject>));
        let tests = nested(move || {
            let mut runs = Runs::default();
            sleeping_lock(subject, &mut runs);
            expect_only_atomics(subject, "Your mutex is built on another `Mutex`.");
            runs.all
        });
        match tests {
            Ok(count) => runs.all += count,
            Err(story) if way == Way::Try && story.sentence.contains(FORGOTTEN) => retell(
                story,
                &format!("The threads of this test call `try_lock` first. {HANDS_OFF}"),
            ),
            Err(story) => retell(story, &format!("The threads of this test call {}.", way.name())),
        }
    }
    let what = "the test holds the lock while a deadline passes";
    for wakes in ALL_WAKES {
        let rules = Rules { wakes, ..Rules::PLAIN }.by_chance(SAMPLES);
        runs.add(explore(what, rules, move || past_the_deadline(new)));
    }
    for ways in lists(&[Way::Lock, Way::Try, TIMED], 2) {
        let what = format!(
            "the test holds the lock, two threads call {} and {}, and the test unlocks and locks \
             again while the deadline passes",
            ways[0].name(),
            ways[1].name()
        );
        let rules = Rules { preemptions: Some(2), ..Rules::PLAIN };
        let advice = if ways.contains(&TIMED) { WAKE_UP_USED } else { (FORGOTTEN, HANDS_OFF) };
        runs.add(explore_or_advise(&what, rules, advice, move || beside_a_sleeper(new, &ways)));
    }
    for wakes in ALL_WAKES {
        let what = "four threads call all three methods many times, and the deadline passes";
        let rules = Rules { wakes, ..Rules::PLAIN }.by_chance(SAMPLES);
        runs.add(explore_or_advise(what, rules, WAKE_UP_USED, move || busy(new)));
    }
    if let Some((.., sentence)) = impls.iter().find(|(is, should, _)| is != should) {
        story::with(|story| *story = story::Story::default());
        fail(*sentence);
    }
    runs.praise("one guard at most exists, and no waiter is forgotten.")
}

/// A mutex under test, and its guards.
struct Watched<M: Guarded> {
    /// The guards borrow the mutex, so it is never dropped.
    mutex: &'static M,
    guards: RefCell<Vec<M::Guard<'static>>>,
    turns: Cell<u32>,
    /// How [`Subject::lock`] begins.
    way: Way,
}

impl<M: Guarded> Watched<M> {
    fn new(new: fn(Content) -> M, way: Way) -> Self {
        let mutex = Box::leak(Box::new(new(Content::default())));
        Self { mutex, guards: RefCell::default(), turns: Cell::new(0), way }
    }

    /// Returns whether the call has taken the lock.
    fn call(&self, way: Way) -> bool {
        let waits = model::waits();
        let repeats = model::repeats();
        let guard = match way {
            Way::Lock => self.mutex.lock().map(Some),
            Way::Try => self.mutex.try_lock().optional(),
            Way::Until(deadline) => self.mutex.lock_until(deadline).optional(),
        };
        let guard = guard.unwrap_or_else(|error| fail(format!("{} fails: {error}.", way.name())));
        if way == Way::Try && (model::waits() > waits || model::repeats() > repeats + MOST_TRIES) {
            fail("`try_lock` waits. It has to return at once.");
        }
        let may_give_up = way == Way::Try || (way == TIMED && model::has_expired());
        if guard.is_none() && !may_give_up {
            fail("`lock_until` gives up although its deadline has not passed.");
        }
        let is_granted = guard.is_some();
        self.guards.borrow_mut().extend(guard);
        is_granted
    }

    /// Like [`call`](Self::call), and checks that no other thread is inside.
    fn attempt(&self, way: Way) -> bool {
        model::ask(1);
        story::step(format!("calls {}", way.name()), None);
        let is_granted = self.call(way);
        if is_granted {
            model::enter();
            model::interruption();
        } else {
            model::give_up();
        }
        is_granted
    }
}

impl<M: Guarded> Subject for Watched<M> {
    fn lock(&self) {
        if !self.call(self.way) {
            self.call(Way::Lock);
        }
    }

    fn unlock(&self) {
        let mut guard = self.guards.borrow_mut().pop().expect("the holder has a guard");
        if guard.turns != self.turns.get() {
            fail(
                "A guard does not show what the last holder wrote. It has to lead to the value in \
                 the mutex.",
            );
        }
        guard.turns += 1;
        self.turns.set(guard.turns);
    }
}

fn alone<M: Guarded>(new: fn(Content) -> M) {
    let alive = Arc::new(());
    let mutex = new(Content { turns: 7, alive: Arc::clone(&alive) });
    for turns in [7, 8] {
        let guard = mutex.try_lock().optional();
        let guard = guard.unwrap_or_else(|error| fail(format!("`try_lock` fails: {error}.")));
        let mut guard = match guard {
            Some(guard) => guard,
            None if turns == 7 => fail("`try_lock` fails although the lock is free."),
            None => fail(
                "The mutex is still locked after its guard was dropped. The guard's `Drop` has to \
                 unlock it.",
            ),
        };
        story::step(format!("has a guard, which shows {}", guard.turns), None);
        if guard.turns != turns || !Arc::ptr_eq(&guard.alive, &alive) {
            fail(format!(
                "The guard should show {turns}. It has to lead to the value in the mutex."
            ));
        }
        guard.turns += 1;
        story::step("adds 1, and drops the guard".to_owned(), None);
    }
    drop(mutex);
    if Arc::strong_count(&alive) != 1 {
        fail("The mutex is dropped, but its value is not.");
    }
}

fn try_alone<M: Guarded>(new: fn(Content) -> M) {
    let mutex = Watched::new(new, Way::Lock);
    for _ in 0..2 {
        if !mutex.attempt(Way::Try) {
            fail("`try_lock` fails although the lock is free.");
        }
        for earlier in 0..2 {
            let is_granted =
                model::unless_stuck("`try_lock` waits. It has to return at once.", || {
                    story::step("calls `try_lock`".to_owned(), None);
                    mutex.call(Way::Try)
                });
            if is_granted && earlier == 0 {
                fail("`try_lock` returns a guard although the lock is held.");
            } else if is_granted {
                fail(
                    "A `try_lock` that failed has unlocked the mutex. Does it create a guard and \
                     drop it, as `then_some` does? Create a guard only when you have the lock.",
                );
            }
        }
        release(&mutex);
    }
}

fn past_the_deadline<M: Guarded>(new: fn(Content) -> M) {
    let mutex = Watched::new(new, Way::Lock);
    acquire(&mutex);
    scope(|scope| {
        scope.spawn(|| {
            if mutex.attempt(TIMED) {
                release(&mutex);
            }
        });
        scope.settle();
        // The waiter is woken, and mostly loses the race.
        for _ in 0..model::pick(&[0, 1, 2, 5]) {
            release(&mutex);
            acquire(&mutex);
            scope.settle();
        }
        model::expire_deadlines();
        scope.settle();
        if model::is_asking(1) {
            fail("Thread 1 still waits, although its deadline has passed.");
        }
    });
    if mutex.call(Way::Try) {
        fail(
            "The waiter that gave up has unlocked the mutex. Create a guard only when you have the \
             lock.",
        );
    }
    release(&mutex);
    if !mutex.attempt(TIMED) {
        fail(
            "The lock is free, and `lock_until` gives up. Even after its deadline, it has to try \
             once.",
        );
    }
    release(&mutex);
}

fn beside_a_sleeper<M: Guarded>(new: fn(Content) -> M, ways: &[Way]) {
    let mutex = &Watched::new(new, Way::Lock);
    acquire(mutex);
    scope(|scope| {
        for way in ways.iter().copied() {
            scope.spawn(move || {
                if mutex.attempt(way) {
                    release(mutex);
                }
            });
            if way != Way::Try {
                scope.settle();
            }
        }
        if ways.contains(&TIMED) {
            scope.spawn(model::expire_deadlines);
        }
        release(mutex);
        acquire(mutex);
        release(mutex);
    });
    acquire(mutex);
    release(mutex);
}

fn busy<M: Guarded>(new: fn(Content) -> M) {
    let mutex = Watched::new(new, Way::Lock);
    scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..model::pick(&[1, 4]) {
                    if mutex.attempt(model::pick(&[Way::Lock, Way::Try, TIMED])) {
                        release(&mutex);
                    }
                }
            });
        }
        (0..model::pick(&[2, 6, 12])).for_each(|_| model::interruption());
        model::expire_deadlines();
    });
    acquire(&mutex);
    release(&mutex);
}
