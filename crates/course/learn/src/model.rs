//! Runs a few threads in all their interleavings, and finds what goes wrong between them.
//!
//! Loom chooses the interleavings and the values that loads see, and finds data races. This module
//! keeps track of what each thread waits for and holds, so that it can explain a failure.
//!
//! Loom runs one thread at a time, and switches only at the start of its own operations. So all code
//! between two of them is one step, and the bookkeeping needs no lock. It must not be borrowed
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

use std::cell::RefCell;
use std::panic::Location;
use std::rc::Rc;
use std::sync::atomic::Ordering::{self, AcqRel, Acquire, Relaxed, Release, SeqCst};

use loom::sync::atomic::AtomicU64;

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
    };
}

/// Which sleeper a wake-up reaches. The system promises no order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wakes {
    Oldest,
    Newest,
    /// Like `Oldest`, but each thread's first sleep ends at once, for no reason.
    Spuriously,
}

/// One test stops after this many interleavings, so that a long answer is judged in time too.
pub(crate) const MOST_RUNS: usize = 10_000;

/// A thread that repeats a read this often, while the value stays the same, would do so forever.
/// Locks that spin for a while and then sleep give up much earlier.
const ENDLESS: usize = 20_000;

/// The stack of a thread, in words. Loom's default is too small for code without optimization.
const STACK: usize = 0x4000;

/// Runs `test` in each interleaving, and returns how many there were.
pub(crate) fn explore(what: &str, rules: Rules, test: impl Fn() + Send + Sync + 'static) -> usize {
    explore_boxed(what, rules, Box::new(test))
}

fn explore_boxed(what: &str, rules: Rules, test: Box<dyn Fn() + Send + Sync>) -> usize {
    story::with(|story| (story.test, story.runs) = (what.to_owned(), 0));
    let mut loom = loom::model::Builder::new();
    // Each setting is made here, so that loom's environment variables change no verdict.
    (loom.preemption_bound, loom.max_branches) = (rules.preemptions, 10 * rules.steps);
    (loom.max_permutations, loom.checkpoint_interval) = (Some(MOST_RUNS + 1), MOST_RUNS + 1);
    (loom.max_duration, loom.checkpoint_file) = (None, None);
    loom.check(move || {
        story::with(|story| {
            story.runs += 1;
            story.begin(&["Test"]);
        });
        WORLD.set(Some(World::new(rules)));
        test();
        WORLD.take();
    });
    story::with(|story| story.runs)
}

/// Runs `body` in `count` threads, and returns when all have ended. `body` gets the thread's
/// number, counted from 1.
pub(crate) fn threads(count: usize, body: &dyn Fn(usize)) {
    if me() != 0 || world(|world| world.threads.len()) + count > loom::MAX_THREADS {
        fail("A test can start at most four threads in all, and they cannot start others.");
    }
    // SAFETY: this function returns only after all threads have stopped using `body`. A failure
    // does not unwind: it stops all threads forever.
    let body = unsafe { std::mem::transmute::<&dyn Fn(usize), &'static dyn Fn(usize)>(body) };
    let body = Shared(body);
    for number in 1..=count {
        let id = world(|world| world.threads.len());
        story::with(|story| story.add_actor(format!("Thread {id}")));
        let thread = loom::thread::Builder::new().stack_size(STACK).spawn(move || {
            story::with(|story| story.current = id);
            body.call(number);
            world(|world| world.threads[id].state = State::Done);
            finish();
        });
        let handle = thread.expect("loom starts a thread").thread().clone();
        world(|world| world.threads.push(Thread::new(handle)));
    }
    if count > 0 {
        block(State::Joining);
    }
}

#[derive(Clone, Copy)]
struct Shared(&'static dyn Fn(usize));

// SAFETY: all threads of a model run on one thread of the system.
unsafe impl Send for Shared {}

impl Shared {
    fn call(self, number: usize) {
        (self.0)(number);
    }
}

fn finish() {
    world(|world| {
        if world.threads[1..].iter().all(|thread| thread.state == State::Done) {
            world.threads[0].state = State::Ready;
        }
        // Each thread does this, so that the test sees what all of them wrote.
        world.threads[0].handle.unpark();
    });
    fail_if_stuck();
}

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    /// The reads that are known to be in endless loops. This lasts from one run to the next.
    static SPINS: RefCell<Vec<At>> = const { RefCell::new(Vec::new()) };
}

/// The state of one run.
struct World {
    rules: Rules,
    threads: Vec<Thread>,
    /// The newest value of each word.
    values: Vec<u64>,
    /// Sleeps, wake-ups and deadlines of condition variables all touch this atomic.
    kernel: Rc<AtomicU64>,
    has_expired: bool,
    /// The wake-ups so far: the word, the step, and a thread that was woken.
    wakes: Vec<(usize, usize, Option<usize>)>,
    /// The atomic operations so far, each with its word and its step.
    operations: Vec<(usize, usize, Operation)>,
    /// The steps with `Release`, and the steps with `Acquire`.
    releases: Vec<usize>,
    acquires: Vec<usize>,
    /// The accesses to plain data: the step, and whether it was a write.
    accesses: Vec<(usize, bool)>,
}

struct Thread {
    handle: loom::thread::Thread,
    state: State,
    /// The step at which the thread last stopped being ready.
    since: usize,
    /// The reads since this thread last changed or saw a change: place, word and value.
    reads: Vec<(At, usize, u64)>,
    repeats: usize,
    has_slept: bool,
    has_timed_out: bool,
    request: Option<Request>,
    holds: u32,
}

#[derive(Clone, Copy)]
struct Request {
    wants: u32,
    /// How many steps there were when the thread asked, and when it began to wait.
    asked: usize,
    waits: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Ready,
    Spinning,
    Asleep { word: usize, has_deadline: bool },
    Locking { word: usize, holder: usize },
    Joining,
    Done,
}

impl World {
    fn new(rules: Rules) -> Self {
        Self {
            rules,
            threads: vec![Thread::new(loom::thread::current())],
            values: Vec::new(),
            kernel: Rc::new(AtomicU64::new(0)),
            has_expired: false,
            wakes: Vec::new(),
            operations: Vec::new(),
            releases: Vec::new(),
            acquires: Vec::new(),
            accesses: Vec::new(),
        }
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
            has_slept: false,
            has_timed_out: false,
            request: None,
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
        fail("The types of `learn::sync` work only in the judge's threads. Start no thread yourself.")
    })
}

fn me() -> usize {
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
    let result = operation();
    story::with(|story| story.current = me);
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
    switch(|| newest(&kernel, Relaxed));
}

/// Suspends this thread until another one resumes it.
fn block(state: State) {
    let (me, now) = story::with(|story| (story.current, story.steps.len()));
    world(|world| {
        let thread = &mut world.threads[me];
        (thread.state, thread.since) = (state, now);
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

fn fail_if_stuck() {
    let sentence = world(|world| {
        if world.threads.iter().any(|thread| thread.state == State::Ready) {
            return None;
        }
        // A thread that waits for a mutex is the cause only if no other thread is stuck.
        let mut stuck: Vec<_> = world.threads.iter().enumerate().collect();
        stuck.sort_by_key(|(id, thread)| match thread.state {
            State::Locking { holder, .. } => (usize::from(holder != *id) * 2, thread.since),
            _ => (1, thread.since),
        });
        stuck.into_iter().find_map(|(id, thread)| why_stuck(world, id, thread))
    });
    if let Some(sentence) = sentence {
        fail(sentence + &gap());
    }
}

/// Returns a remark if a thread has loaded and stored a word, and another wrote to it in between.
fn gap() -> String {
    let actor = |step: usize| story::with(|story| story.steps[step - 1].actor);
    world(|world| {
        world.operations.iter().enumerate().find_map(|(index, &(word, store, operation))| {
            let earlier = world.operations[..index].iter().rev().filter(|(on, ..)| *on == word);
            let &(_, load, first) =
                earlier.clone().find(|(_, at, _)| actor(*at) == actor(store))?;
            let &(_, between, _) = earlier
                .take_while(|(_, at, _)| *at > load)
                .find(|(.., other)| !matches!(other, Operation::Load))?;
            matches!((first, operation), (Operation::Load, Operation::Store(_))).then(|| {
                format!(
                    " The load of step {load} and the store of step {store} are two steps, and {} \
                     came in between, at step {between}.",
                    name(actor(between))
                )
            })
        })
    })
    .unwrap_or_default()
}

fn why_stuck(world: &World, id: usize, thread: &Thread) -> Option<String> {
    let (who, since) = (name(id), thread.since);
    Some(match thread.state {
        State::Ready | State::Joining | State::Done => return None,
        State::Spinning => format!(
            "{who} spins from step {since} on, and no thread will ever change the value that it \
             reads."
        ),
        State::Locking { holder, .. } if holder == id => format!(
            "{who} locks a mutex at step {since} that it holds already, and waits for itself \
             forever. A guard lives until it is dropped."
        ),
        State::Locking { holder, .. } => format!(
            "{who} waits for a mutex from step {since} on, and {} will never unlock it.",
            name(holder)
        ),
        State::Asleep { word, .. } => {
            let last = world.wakes.iter().rfind(|(on, ..)| *on == word);
            let cause = match last {
                Some((_, step, Some(other))) if *step > since => {
                    format!("The wake-up of step {step} went to {} instead.", name(*other))
                }
                Some((_, step, _)) => format!("The last wake-up came before that, at step {step}."),
                None => "No thread sends a wake-up to where it sleeps.".to_owned(),
            };
            format!("{who} fell asleep at step {since} and nobody will wake it. {cause}")
        }
    })
}

/// An operation on a [`Word`].
#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Load,
    Store(u64),
    Swap(u64),
    Exchange { expected: u64, new: u64, failure: Ordering },
    Add(u64),
    Or(u64),
    And(u64),
}

impl Operation {
    fn result(self, old: u64) -> u64 {
        match self {
            Self::Store(new) | Self::Swap(new) => new,
            Self::Exchange { expected, new, .. } if old == expected => new,
            Self::Load | Self::Exchange { .. } => old,
            Self::Add(value) => old.wrapping_add(value),
            Self::Or(value) => old | value,
            Self::And(value) => old & value,
        }
    }
}

/// A place in shared memory: an atomic, or what a mutex or a condition variable waits on.
pub(crate) struct Word {
    id: usize,
    atomic: AtomicU64,
}

impl Word {
    pub(crate) fn new(value: u64) -> Self {
        let id = world(|world| {
            world.values.push(value);
            world.values.len() - 1
        });
        Self { id, atomic: AtomicU64::new(value) }
    }

    /// Returns the newest value. This is not a step.
    pub(crate) fn value(&self) -> u64 {
        world(|world| world.values[self.id])
    }

    /// Lets other threads run first. Loom tries all orders of the steps that touch this word.
    pub(crate) fn touch(&self) {
        switch(|| newest(&self.atomic, Relaxed));
    }

    /// Does an atomic operation, and returns the value that it saw. `describe` gets that value and
    /// the value that the operation left.
    pub(crate) fn apply(
        &self,
        operation: Operation,
        order: Ordering,
        at: At,
        describe: &dyn Fn(u64, u64) -> String,
    ) -> u64 {
        let me = me();
        let is_repeat = world(|world| {
            world.threads[me].reads.iter().any(|(place, id, _)| *id == self.id && *place == at)
        });
        if is_repeat && let Some(value) = self.repeat(operation, at) {
            return value;
        }
        // Loom lets even a `SeqCst` load see old values, and so would reject some correct locks.
        let may_be_old = world(|world| world.rules.orderings) && order != SeqCst && !is_repeat;
        let atomic = &self.atomic;
        let seen = switch(|| match operation {
            Operation::Load if may_be_old => atomic.load(order),
            Operation::Load => newest(atomic, order),
            Operation::Store(new) | Operation::Swap(new) => atomic.swap(new, order),
            Operation::Exchange { expected, new, failure } => {
                atomic.compare_exchange(expected, new, order, failure).unwrap_or_else(|seen| seen)
            }
            Operation::Add(value) => atomic.fetch_add(value, order),
            Operation::Or(value) => atomic.fetch_or(value, order),
            Operation::And(value) => atomic.fetch_and(value, order),
        });
        let (old, new) = (self.value(), operation.result(self.value()));
        let remark = if seen == old { "" } else { ", an old value" };
        let step = story::step(describe(seen, new) + remark, Some(at));
        world(|world| world.operations.push((self.id, step, operation)));
        match operation {
            Operation::Exchange { expected, failure, .. } if seen != expected => note(failure),
            _ => note(order),
        }
        world(|world| {
            if new == old {
                let reads = &mut world.threads[me].reads;
                reads.retain(|(place, id, _)| *id != self.id || *place != at);
                return reads.push((at, self.id, seen));
            }
            world.values[self.id] = new;
            for (id, thread) in world.threads.iter_mut().enumerate() {
                let reads_it = thread.reads.iter().any(|(_, word, _)| *word == self.id);
                if reads_it && thread.state == State::Spinning {
                    thread.resume(id);
                } else if reads_it || id == me {
                    thread.forget_reads();
                }
            }
        });
        seen
    }

    /// Answers a repeated read without a step, if nothing has changed. If the loop is endless, this
    /// waits for a change instead, and returns `None`.
    fn repeat(&self, operation: Operation, at: At) -> Option<u64> {
        let (me, value) = (me(), self.value());
        let (repeats, is_all_new) = world(|world| {
            let thread = &mut world.threads[me];
            if operation.result(value) != value || !thread.reads.contains(&(at, self.id, value)) {
                return None;
            }
            thread.repeats += 1;
            let is_new = |(_, id, seen): &(At, usize, u64)| world.values[*id] == *seen;
            Some((thread.repeats, thread.reads.iter().all(is_new)))
        })?;
        if repeats >= ENDLESS {
            SPINS.with_borrow_mut(|spins| spins.push(at));
        } else if !is_all_new || !SPINS.with_borrow(|spins| spins.contains(&at)) {
            return Some(value);
        }
        story::with(|story| story.set_phase(me, Phase::Spinning));
        let step = story::step("spins: it repeats that until the value changes".into(), Some(at));
        if !world(|world| world.rules.may_spin) {
            fail(format!(
                "{} spins from step {step} on, and keeps a processor busy for as long as it has to \
                 wait. In this exercise, a waiter has to sleep.",
                name(me)
            ));
        }
        block(State::Spinning);
        None
    }

    /// Sleeps until a wake-up for this word, or until the deadline if there is one. Returns whether
    /// the deadline ended the sleep.
    #[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
    pub(crate) fn sleep(&self, text: &str, has_deadline: bool, at: At) -> bool {
        let me = me();
        if has_deadline && has_expired() {
            story::step(format!("{text} times out at once"), Some(at));
            return true;
        }
        let is_spurious = world(|world| {
            let has_slept = std::mem::replace(&mut world.threads[me].has_slept, true);
            world.rules.wakes == Wakes::Spuriously && !has_slept
        });
        if is_spurious {
            story::step(format!("{text} returns without a wake-up, which it may"), Some(at));
            return false;
        }
        story::with(|story| story.set_phase(me, Phase::Asleep));
        story::step(format!("{text} falls asleep"), Some(at));
        block(State::Asleep { word: self.id, has_deadline });
        world(|world| std::mem::take(&mut world.threads[me].has_timed_out))
    }

    /// Wakes up to `count` threads that sleep on this word.
    pub(crate) fn wake(&self, text: &str, count: usize, at: At) {
        world(|world| {
            let sleeps_here =
                |state| matches!(state, State::Asleep { word, .. } if word == self.id);
            let mut woken: Vec<_> = (0..world.threads.len())
                .filter(|id| sleeps_here(world.threads[*id].state))
                .collect();
            woken.sort_by_key(|id| world.threads[*id].since);
            if world.rules.wakes == Wakes::Newest {
                woken.reverse();
            }
            woken.truncate(count);
            woken.iter().for_each(|id| world.threads[*id].resume(*id));
            let names: Vec<_> = woken.iter().map(|id| name(*id)).collect();
            let whom = if names.is_empty() { "no thread".to_owned() } else { names.join(" and ") };
            let step = story::step(format!("{text} wakes {whom}"), Some(at));
            world.wakes.push((self.id, step, woken.first().copied()));
        });
    }

    /// Uses the word as a mutex. Its value is the holder's number plus one, or 0.
    pub(crate) fn lock(&self, name: &str, at: At) {
        let me = me();
        loop {
            self.touch();
            let Some(holder) = (self.value() as usize).checked_sub(1) else { break };
            story::step(format!("waits for {name}"), Some(at));
            block(State::Locking { word: self.id, holder });
        }
        loom::sync::atomic::fence(SeqCst);
        world(|world| {
            world.values[self.id] = me as u64 + 1;
            world.threads[me].forget_reads();
        });
    }

    pub(crate) fn unlock(&self) {
        loom::sync::atomic::fence(SeqCst);
        world(|world| {
            world.values[self.id] = 0;
            for (id, thread) in world.threads.iter_mut().enumerate() {
                if matches!(thread.state, State::Locking { word, .. } if word == self.id) {
                    thread.resume(id);
                }
            }
        });
    }
}

/// Records the ordering of the latest step, for [`explain_race`].
pub(crate) fn note(order: Ordering) {
    let step = story::with(|story| story.steps.len());
    world(|world| {
        world.releases.extend(matches!(order, Release | AcqRel | SeqCst).then_some(step));
        world.acquires.extend(matches!(order, Acquire | AcqRel | SeqCst).then_some(step));
    });
}

/// Returns how many wake-ups were sent in this run. Each would be a system call.
pub(crate) fn wake_ups() -> usize {
    world(|world| world.wakes.len())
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

/// Records that this thread is about to ask for permits.
pub(crate) fn ask(wants: u32) {
    let (me, asked) = story::with(|story| (story.current, story.steps.len()));
    world(|world| world.threads[me].request = Some(Request { wants, asked, waits: None }));
    story::with(|story| story.set_phase(me, Phase::Asking));
}

/// Records that this thread has got what it asked for, and checks that against the rules.
pub(crate) fn enter() {
    let me = me();
    let (rules, request, held) = world(|world| {
        let request = world.threads[me].request.take().expect("the thread has asked");
        world.threads[me].holds += request.wants;
        (world.rules, request, world.threads.iter().map(|thread| thread.holds).sum::<u32>())
    });
    let what = if rules.permits == 1 { "the lock".to_owned() } else { permits(request.wants) };
    let (who, step) = (name(me), story::act(me, Phase::Holding, format!("has {what}")));
    let other = |is_it: &dyn Fn(&Thread) -> bool| {
        world(|world| (0..world.threads.len()).find(|id| *id != me && is_it(&world.threads[*id])))
    };
    if held > rules.permits {
        fail(match other(&|thread| thread.holds > 0) {
            Some(other) if rules.permits == 1 => format!(
                "{who} gets the lock at step {step} while {} still has it: two threads are \
                 inside.{}",
                name(other),
                gap()
            ),
            _ => format!(
                "At step {step}, {held} permits are held, but only {} exist.",
                rules.permits
            ),
        });
    }
    // Two requests that fit together may be granted in order, and still return in any order.
    let is_passed = |earlier: Request| {
        earlier.waits.is_some_and(|since| since <= request.asked)
            && earlier.wants + request.wants > rules.permits
    };
    if rules.in_order
        && let Some(other) = other(&|thread| thread.request.is_some_and(is_passed))
    {
        let other = name(other);
        fail(format!(
            "{who} passes {other} at step {step}, although {other} was already waiting when {who} \
             asked. That can happen again and again, so {other} may starve."
        ));
    }
}

/// Records that this thread no longer asks for anything.
pub(crate) fn give_up() {
    let me = me();
    world(|world| world.threads[me].request = None);
    story::act(me, Phase::Outside, "has given up");
}

/// Records that this thread is about to release permits, which `holder` has acquired.
pub(crate) fn leave(holder: Option<usize>, count: u32) {
    let holder = holder.unwrap_or_else(me);
    let (phase, has_one) = world(|world| {
        world.threads[holder].holds -= count;
        (world.threads[holder].phase(), world.rules.permits == 1)
    });
    story::with(|story| story.set_phase(holder, phase));
    let what = if has_one { "the lock".to_owned() } else { permits(count) };
    story::step(format!("is done, and will release {what}"), None);
}

pub(crate) fn permits(count: u32) -> String {
    if count == 1 { "1 permit".to_owned() } else { format!("{count} permits") }
}

/// Records an access to plain data, and returns whether loom has to check it.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
pub(crate) fn access(is_write: bool, text: String, at: At) -> bool {
    let step = story::step(text, Some(at));
    world(|world| {
        world.accesses.push((step, is_write));
        world.rules.orderings
    })
}

/// Explains why the latest access to plain data is a data race.
pub(crate) fn explain_race() -> String {
    let actor = |step: usize| story::with(|story| story.steps[step - 1].actor);
    world(|world| {
        let &(now, is_write) = world.accesses.last()?;
        let conflicts = |(step, wrote): &&(usize, bool)| {
            actor(*step) != actor(now) && (*wrote || is_write)
        };
        let &(then, _) = world.accesses.iter().rfind(conflicts)?;
        let (first, second) = (name(actor(then)), name(actor(now)));
        let after = |steps: &[usize], start: usize, thread: usize| {
            steps.iter().copied().find(|step| *step > start && actor(*step) == thread)
        };
        let cause = match after(&world.releases, then, actor(then)) {
            None => format!("{first} has used no `Release` since then"),
            Some(release) if after(&world.acquires, release, actor(now)).is_none() => {
                format!("{second} has used no `Acquire` since the `Release` of step {release}")
            }
            Some(_) => format!("No `Acquire` of {second} saw what a `Release` of {first} stored"),
        };
        Some(format!(
            "{second} may see stale data at step {now}: nothing makes step {then} of {first} happen \
             before it. {cause}."
        ))
    })
    .unwrap_or_else(|| "A thread uses a value whose creation it may not have seen.".to_owned())
}
