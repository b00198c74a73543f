//! Runs a few threads in all their interleavings, and finds what goes wrong between them.
//!
//! Loom chooses the interleavings and the values that loads see, and finds data races. This module
//! keeps track of what each thread waits for and holds, so that it can explain a failure. For a long
//! test, `chance` chooses the interleavings instead.
//!
//! Loom runs one thread at a time, and switches only at the start of its own operations. So all
//! code between two of them is one step, and the bookkeeping needs no lock. It must not be borrowed
//! across such an operation.
//!
//! Two things work around limits of loom, as in `lockset-sync`: a store is done by a swap, and a
//! thread that spins is suspended until a value that it reads changes.
//!
//! # Notes about memory ordering
//!
//! The orderings here are those of the reader's code, or `Relaxed`, so that the judge's own
//! operations add no order that the code lacks. A mutex orders its sections by fences: unlike an
//! atomic operation, a fence adds no interleavings.

mod causes;
mod chance;
mod requests;
mod word;

use std::cell::RefCell;
use std::marker::PhantomData;
use std::mem::transmute;
use std::panic::Location;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::{self, Relaxed};
use std::time::Instant;

use loom::sync::atomic::AtomicU64;

use causes::Log;
pub(crate) use causes::{access, explain_gap, explain_race, lost_exchanges, note};
use chance::Chance;
pub(crate) use chance::{UNLUCKY, pick, spoil};
use requests::Request;
pub(crate) use requests::{
    admit, ask, check_line, enter, give_up, holder, is_asking, leave, permits,
};
pub(crate) use word::{Operation, Word};
use word::{Spin, Whim};

use crate::story::{self, Phase, fail};

pub(crate) type At = &'static Location<'static>;

/// How a test is run, and what counts as a failure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// Whether loads may see old values, and shared data needs `Release` and `Acquire`.
    pub(crate) orderings: bool,
    pub(crate) wakes: Wakes,
    /// How often a thread that could go on may be interrupted. `None` is no limit.
    pub(crate) preemptions: Option<usize>,
    /// How many permits the lock has.
    pub(crate) permits: u32,
    /// Whether it is a failure that a request is served before one that was already waiting.
    pub(crate) in_order: bool,
    pub(crate) may_spin: bool,
    /// After this many steps, a run counts as endless.
    pub(crate) steps: usize,
    /// How many interleavings chance chooses. With `None`, loom tries all of them.
    pub(crate) samples: Option<usize>,
}

impl Rules {
    pub(crate) const PLAIN: Self = Self {
        orderings: false,
        wakes: Wakes::Oldest,
        preemptions: Some(3),
        permits: 1,
        in_order: false,
        may_spin: false,
        steps: 300,
        samples: None,
    };

    /// Returns the rules for a long test, which runs in this many interleavings.
    pub(crate) const fn by_chance(self, samples: usize) -> Self {
        Self { preemptions: None, steps: 5000, samples: Some(samples), ..self }
    }
}

/// Which sleeper a wake-up reaches. The system promises no order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wakes {
    Oldest,
    Newest,
    /// Like `Oldest`, but each thread's first sleep ends at once, for no reason. So does its first
    /// `compare_exchange_weak` that would succeed. In a test by chance, any of them may.
    Spuriously,
}

/// One test stops after this many interleavings, so that a long answer is judged in time too.
pub(crate) const MOST_RUNS: usize = 10_000;

/// The stack of a thread, in words. Loom's default is too small for code without optimization.
const STACK: usize = 0x4000;

/// Runs `test` in each interleaving, and returns how many there were.
pub(crate) fn explore(what: &str, rules: Rules, test: impl Fn() + Send + Sync + 'static) -> usize {
    explore_shared(what, rules, Arc::new(test))
}

fn explore_shared(what: &str, rules: Rules, test: Arc<dyn Fn() + Send + Sync>) -> usize {
    story::with(|story| {
        what.clone_into(&mut story.test);
        story.runs = 0;
    });
    let most = if rules.samples.is_some() { 1 } else { MOST_RUNS };
    let mut loom = loom::model::Builder::new();
    // Each setting is made here, so that loom's environment variables change no verdict.
    loom.preemption_bound = rules.preemptions;
    loom.max_branches = 20 * rules.steps;
    loom.max_permutations = Some(most + 1);
    loom.checkpoint_interval = most + 1;
    loom.max_duration = None;
    loom.checkpoint_file = None;
    for _ in 0..rules.samples.unwrap_or(1) {
        let test = Arc::clone(&test);
        loom.check(move || {
            let chance = story::with(|story| {
                story.runs += 1;
                story.begin(&["Test"]);
                rules.samples.map(|_| Chance::new(&story.test, story.runs))
            });
            WORLD.set(Some(World::new(rules, chance)));
            test();
            WORLD.take();
        });
    }
    story::with(|story| story.runs)
}

/// Runs `body` in `count` threads, and returns when all have ended. `body` gets the thread's
/// number, counted from 1.
pub(crate) fn threads(count: usize, body: &dyn Fn(usize)) {
    scope(|scope| (1..=count).for_each(|number| scope.spawn(move || body(number))));
}

/// Runs `test`, which may start threads, and returns when all of them have ended.
pub(crate) fn scope<'env>(test: impl FnOnce(&Scope<'env>)) {
    test(&Scope(PhantomData));
    if !world(|world| world.have_all_ended()) {
        block(State::Joining);
    }
}

/// Starts threads that may borrow what lives for `'env`.
pub(crate) struct Scope<'env>(PhantomData<&'env mut &'env ()>);

impl<'env> Scope<'env> {
    /// Starts a thread.
    pub(crate) fn spawn(&self, body: impl FnOnce() + 'env) {
        let id = world(|world| world.threads.len());
        if me() != 0 || id == loom::MAX_THREADS {
            fail("A test can start at most four threads in all, and they cannot start others.");
        }
        // SAFETY: `scope` returns only after this thread has ended. A failure does not unwind: it
        // stops all threads forever.
        let body =
            unsafe { transmute::<Box<dyn FnOnce() + 'env>, Box<dyn FnOnce()>>(Box::new(body)) };
        let body = Body(body);
        story::with(|story| story.add_actor(format!("Thread {id}")));
        let thread = loom::thread::Builder::new().stack_size(STACK).spawn(move || {
            story::with(|story| story.current = id);
            body.call();
            finish(id);
        });
        let handle = thread.expect("loom starts a thread").thread().clone();
        world(|world| world.threads.push(Thread::new(handle)));
    }

    /// Waits until each other thread waits or has ended.
    pub(crate) fn settle(&self) {
        block(State::Settling);
    }
}

struct Body(Box<dyn FnOnce()>);

// SAFETY: all threads of a model run on one thread of the system.
unsafe impl Send for Body {}

impl Body {
    fn call(self) {
        (self.0)();
    }
}

fn finish(id: usize) {
    world(|world| {
        world.threads[id].state = State::Done;
        if world.have_all_ended() && world.threads[0].state == State::Joining {
            world.threads[0].state = State::Ready;
        }
        // Each thread does this, so that the test sees what all of them wrote.
        world.threads[0].handle.unpark();
    });
    fail_if_stuck();
}

/// Runs a test in one thread, without loom, so that it can be long. The story has the steps since
/// the latest call of [`next_turn`].
pub(crate) fn alone(rules: Rules, test: impl Fn() + Send + Sync + 'static) {
    explore("", Rules { may_spin: true, ..rules }.by_chance(1), move || {
        world(|world| world.is_alone = true);
        test();
    });
}

/// Forgets the steps of a test that runs [`alone`], and says what it does next.
pub(crate) fn next_turn(what: String) {
    story::with(|story| {
        story.steps.clear();
        story.test = what;
    });
    world(|world| {
        world.log = Log::default();
        world.threads[0].forget_reads();
    });
}

/// Returns the values of all atomics, or `None` if a mutex hides a part of the state.
pub(crate) fn values() -> Option<Vec<u64>> {
    world(|world| (!world.has_mutex).then(|| world.values.clone()))
}

/// Returns whether a thread has locked a mutex in this run.
pub(crate) fn has_mutex() -> bool {
    world(|world| world.has_mutex)
}

/// Makes the next atomics start with these [`values`], whatever their creator says.
pub(crate) fn start_with(values: &[u64]) {
    world(|world| world.initial = values.to_vec());
}

/// Runs `work` in the test's own thread. If that thread then waits forever, `cause` says why.
pub(crate) fn unless_stuck<R>(cause: &'static str, work: impl FnOnce() -> R) -> R {
    world(|world| world.cause = Some(cause));
    let result = work();
    world(|world| world.cause = None);
    result
}

/// Returns whether the caller runs in a model.
pub(crate) fn is_running() -> bool {
    WORLD.with_borrow(Option::is_some)
}

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

/// The state of one run.
struct World {
    rules: Rules,
    chance: Option<Chance>,
    threads: Vec<Thread>,
    /// The newest value of each word.
    values: Vec<u64>,
    /// Sleeps, wake-ups and deadlines of condition variables all touch this atomic.
    kernel: Rc<AtomicU64>,
    has_expired: bool,
    /// The values with which the first words start.
    initial: Vec<u64>,
    has_mutex: bool,
    is_alone: bool,
    /// Why the test's own thread would wait forever at this point.
    cause: Option<&'static str>,
    log: Log,
}

struct Thread {
    handle: loom::thread::Thread,
    state: State,
    /// The step at which the thread last stopped being ready.
    since: usize,
    /// The reads since this thread last changed or saw a change: place, word and value.
    reads: Vec<(At, usize, u64)>,
    repeats: usize,
    /// Which of `reads` the thread has repeated last, since its latest step.
    last_repeated: Option<usize>,
    spin: Spin,
    /// The places of its fences since its last other step.
    fences: Vec<At>,
    /// When the thread first repeated one of these reads.
    repeats_since: Option<Instant>,
    /// How often the thread has called the `wait` of a futex.
    waits: usize,
    /// The operations that have ended for no reason.
    whims: Vec<Whim>,
    has_timed_out: bool,
    request: Option<Request>,
    /// The latest request that was granted.
    granted: Option<Request>,
    holds: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Ready,
    Spinning,
    /// The word had `value` when the thread fell asleep.
    Asleep {
        word: usize,
        value: u64,
        has_deadline: bool,
    },
    Locking {
        word: usize,
        holder: usize,
    },
    /// The thread waits for a permit of the semaphore with this name.
    Acquiring {
        word: usize,
        name: &'static str,
    },
    Settling,
    Joining,
    Done,
}

impl World {
    fn new(rules: Rules, chance: Option<Chance>) -> Self {
        Self {
            rules,
            chance,
            threads: vec![Thread::new(loom::thread::current())],
            values: Vec::new(),
            kernel: Rc::new(AtomicU64::new(0)),
            has_expired: false,
            initial: Vec::new(),
            has_mutex: false,
            is_alone: false,
            cause: None,
            log: Log::default(),
        }
    }

    fn have_all_ended(&self) -> bool {
        self.threads[1..].iter().all(|thread| thread.state == State::Done)
    }
}

impl Thread {
    fn new(handle: loom::thread::Thread) -> Self {
        Self {
            handle,
            state: State::Ready,
            since: 0,
            reads: Vec::new(),
            repeats: 0,
            last_repeated: None,
            spin: Spin::Certain,
            fences: Vec::new(),
            repeats_since: None,
            waits: 0,
            whims: Vec::new(),
            has_timed_out: false,
            request: None,
            granted: None,
            holds: 0,
        }
    }

    /// Returns what the thread's lane shows while it runs.
    fn phase(&self) -> Phase {
        match self.request {
            Some(_) => Phase::Asking,
            None if self.holds > 0 => Phase::Holding,
            None => Phase::Outside,
        }
    }

    fn forget_reads(&mut self) {
        self.reads.clear();
        self.repeats = 0;
        self.last_repeated = None;
        self.spin = Spin::Certain;
        self.repeats_since = None;
    }

    fn resume(&mut self, id: usize) {
        self.state = State::Ready;
        self.forget_reads();
        story::with(|story| story.set_phase(id, self.phase()));
        self.handle.unpark();
    }
}

fn world<R>(access: impl FnOnce(&mut World) -> R) -> R {
    let result = WORLD.with_borrow_mut(|world| world.as_mut().map(access));
    result.unwrap_or_else(|| {
        fail("The types of `learn::sync` work only in the judge's threads. Start none yourself.")
    })
}

pub(crate) fn me() -> usize {
    story::with(|story| story.current)
}

pub(crate) fn name(thread: usize) -> String {
    story::with(|story| story.name(thread))
}

/// Runs an operation of loom, before which other threads may run.
fn switch<R>(operation: impl FnOnce() -> R) -> R {
    story::make_progress();
    let (me, steps) = story::with(|story| (story.current, story.steps.len()));
    if steps > world(|world| world.rules.steps) {
        story::with(|story| story.steps.truncate(story::SHOWN / 2));
        fail(format!(
            "{} goes round in a loop, and is not done after {steps} steps. It neither gets what it \
             waits for nor falls asleep. The table shows the first steps.",
            name(me)
        ));
    }
    chance::wait_for_turn(me);
    let result = operation();
    story::with(|story| story.current = me);
    world(|world| world.threads[me].fences.clear());
    result
}

/// Reads the newest value, as each exchange does, even one that fails.
fn newest(atomic: &AtomicU64, order: Ordering) -> u64 {
    const UNLIKELY: u64 = 0x5EED_5EED_5EED_5EED;
    let (Ok(value) | Err(value)) = atomic.compare_exchange(UNLIKELY, UNLIKELY, order, order);
    value
}

/// Lets other threads run first. Loom tries all orders of the calls of this function.
pub(crate) fn interruption() {
    let kernel = world(|world| Rc::clone(&world.kernel));
    touch(&kernel);
}

/// Lets other threads run first. Loom tries all orders of the steps that touch an atomic.
fn touch(atomic: &AtomicU64) {
    switch(|| (!is_alone()).then(|| newest(atomic, Relaxed)));
}

/// Returns whether this thread has done the fence at this place, and taken no step since but
/// fences. The fence then adds nothing, and a spinning thread may repeat it without end.
pub(crate) fn is_repeated_fence(at: At) -> bool {
    let me = me();
    world(|world| {
        let fences = &mut world.threads[me].fences;
        let is_repeated = fences.contains(&at);
        fences.extend((!is_repeated).then_some(at));
        is_repeated
    })
}

pub(crate) fn fence(order: Ordering) {
    if !is_alone() {
        loom::sync::atomic::fence(order);
    }
}

fn is_alone() -> bool {
    world(|world| world.is_alone)
}

/// Suspends this thread until another one resumes it.
fn block(state: State) {
    let (me, now) = story::with(|story| (story.current, story.steps.len()));
    world(|world| {
        let thread = &mut world.threads[me];
        thread.state = state;
        if thread.spin != Spin::Doubted {
            thread.since = now;
        }
        // A thread that waits for an inner mutex has not taken its place in line yet.
        if let Some(request) = &mut thread.request
            && !matches!(state, State::Locking { .. })
        {
            request.waits.get_or_insert(now);
        }
    });
    fail_if_stuck();
    while world(|world| world.threads[me].state != State::Ready) {
        switch(loom::thread::park);
    }
}

/// If no thread can go on, resumes a test that waits for that, or a thread that only seems to spin.
/// Otherwise fails.
fn fail_if_stuck() {
    let sentence = world(|world| {
        if world.threads.iter().any(|thread| thread.state == State::Ready) {
            return None;
        }
        if world.threads[0].state == State::Settling {
            world.threads[0].resume(0);
            return None;
        }
        if let Some(thread) = world.threads.iter_mut().find(|it| it.spin == Spin::Guessed) {
            thread.spin = Spin::Doubted;
            thread.state = State::Ready;
            thread.handle.unpark();
            return None;
        }
        Some(world.cause.map_or_else(|| causes::of_deadlock(world), str::to_owned))
    });
    if let Some(sentence) = sentence {
        fail(sentence);
    }
}

/// Returns whether a thread waits for a permit of a semaphore.
pub(crate) fn waits_for_permit(thread: usize) -> bool {
    world(|world| matches!(world.threads[thread].state, State::Acquiring { .. }))
}

/// Returns how often this run has called the kernel, to wait on a futex or to wake a thread.
pub(crate) fn system_calls() -> usize {
    world(|world| world.threads.iter().map(|it| it.waits).sum::<usize>() + world.log.wakes.len())
}

/// Returns how often this thread has called the `wait` of a futex.
pub(crate) fn waits() -> usize {
    let me = me();
    world(|world| world.threads[me].waits)
}

/// Returns how often this thread has read values again that have not changed since.
pub(crate) fn repeats() -> usize {
    let me = me();
    world(|world| world.threads[me].repeats)
}

/// Counts a call of a futex's `wait`.
pub(crate) fn note_wait() {
    let me = me();
    world(|world| world.threads[me].waits += 1);
}

pub(crate) fn has_expired() -> bool {
    world(|world| world.has_expired)
}

/// Makes all deadlines pass. A thread that does this is the clock, and may strike at any moment.
pub(crate) fn expire_deadlines() {
    interruption();
    world(|world| {
        world.has_expired = true;
        for (id, thread) in world.threads.iter_mut().enumerate() {
            if matches!(thread.state, State::Asleep { has_deadline: true, .. }) {
                thread.has_timed_out = true;
                thread.resume(id);
            }
        }
    });
    story::step("acts as the clock: the deadline passes".to_owned(), None);
}
