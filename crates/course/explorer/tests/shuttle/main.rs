//! Runs the library's locks under shuttle, and checks that each run is a path through its graph.
//!
//! The two locks of the ladder are compiled here from their own source files, on a [`sync::Word`]
//! that logs each atomic operation. `Mutex` and `Condvar` are used as they are, and their calls are
//! logged. The seed is fixed, so every test sees the same schedules each time.
//!
//! `RUSTFLAGS="--cfg lockset_shuttle" cargo test --release -p explorer --test shuttle`

#![cfg(lockset_shuttle)]

mod sync;
#[allow(unreachable_pub, reason = "the library exports it")]
#[path = "../../../../lockset-mutex/src/ladder/test_and_set.rs"]
mod test_and_set;
#[allow(unreachable_pub, reason = "the library exports it")]
#[path = "../../../../lockset-mutex/src/ladder/three_state.rs"]
mod three_state;

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use explorer::{Graph, Verdict, level};
use lock_api::RawMutex;
use lockset_mutex::{Condvar, Mutex};
use shuttle::scheduler::{RandomScheduler, Schedule, Scheduler, Task, TaskId};
use shuttle::thread;
use sync::preempt;

const SEED: u64 = 1;
const SCHEDULES: usize = 30_000;

#[test]
fn the_swap_lock_runs_in_its_graph() {
    let runs = runs(visit::<test_and_set::TestAndSet, 2>);
    compare(&runs, "flag", "swap", |event| (event.code, event.value.map(|n| (n == 1).to_string())));
}

#[test]
fn the_three_state_mutex_runs_in_its_graph() {
    let runs = runs(visit::<three_state::ThreeState, 3>).iter().map(|run| unspun(run)).collect();
    compare(&runs, "sleeping", "three-state", |event| {
        let code = if event.code == "compare_exchange" { "try_take" } else { event.code };
        let name = |value: u32| ["UNLOCKED", "LOCKED", "CONTENDED"][value as usize].to_owned();
        (code, event.value.map(name))
    });
}

#[test]
fn a_counter_in_a_mutex_runs_in_its_graph() {
    let runs = runs(|| {
        side_by_side(2, mutex(0), |counter, _| {
            let mut counter = counter.lock();
            log("mutex.lock", None);
            let seen = *counter;
            step("counter.load", Some(seen));
            *counter = seen + 1;
            step("counter.store", Some(*counter));
            step("mutex.unlock", None);
        });
    });
    compare(&runs, "counter", "mutex", |event| (event.code, event.value.map(|n| n.to_string())));
}

#[test]
fn a_queue_with_a_condvar_runs_in_its_graph() {
    let runs = runs(|| {
        let not_empty = Condvar::new();
        // Printing creates the checker's atomics, which must exist before they are shared.
        let _ = format!("{:?}", not_empty.raw());
        side_by_side(2, (mutex(0), not_empty), |(queue, not_empty), me| {
            let mut items = queue.lock();
            log("mutex.lock", None);
            if me == 1 {
                *items += 1;
                step("push", Some(*items));
                step("mutex.unlock", None);
                drop(items);
                step("notify_one", None);
                not_empty.notify_one();
                return;
            }
            step("is_empty", Some(*items));
            while *items == 0 {
                step("not_empty.wait", None);
                not_empty.wait(&mut items);
                log("locks the mutex again", None);
                step("is_empty", Some(*items));
            }
            *items -= 1;
            step("pop", Some(*items));
            step("mutex.unlock", None);
        });
    });
    compare(&runs, "condvar", "wait", |event| {
        (event.code, event.value.map(|items| ["empty", "1 item"][items as usize].to_owned()))
    });
}

#[test]
fn mutexes_locked_in_order_run_in_their_graph() {
    let runs = runs(|| {
        side_by_side(3, [(); 3].map(mutex), |accounts, from| {
            let to = (from + 1) % 3;
            let mut guards = [None, None, None];
            for account in [from.min(to), from.max(to)] {
                guards[account] = Some(accounts[account].lock());
                log(["a.lock", "b.lock", "c.lock"][account], None);
            }
            step("transfer", None);
            for account in [to, from] {
                step(["a.unlock", "b.unlock", "c.unlock"][account], None);
                guards[account] = None;
            }
        });
    });
    compare(&runs, "deadlock", "order", |event| (event.code, None));
}

/// One step of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Event {
    /// The thread's index, from 0.
    thread: usize,
    /// A part of the line of code that this step stands for.
    code: &'static str,
    /// The value of the first shared variable after the step, if the step has seen it.
    value: Option<u32>,
}

thread_local! {
    /// The runs so far. Shuttle runs all threads of a test on one thread of the system.
    static RUNS: RefCell<Vec<Vec<Event>>> = const { RefCell::new(Vec::new()) };
}

/// Logs a step that has just happened.
fn log(code: &'static str, value: Option<u32>) {
    // Shuttle numbers the threads in the order of their start, after the main thread.
    let thread = usize::from(shuttle::current::me()) - 1;
    RUNS.with_borrow_mut(|runs| runs.last_mut().unwrap().push(Event { thread, code, value }));
}

/// Lets other threads run, and then logs a step.
fn step(code: &'static str, value: Option<u32>) {
    preempt();
    log(code, value);
}

/// Returns the distinct runs of a program.
fn runs(program: fn()) -> BTreeSet<Vec<Event>> {
    let mut config = shuttle::Config::new();
    config.silence_warnings = true;
    let scheduler = Bursts(RandomScheduler::new_from_seed(SEED, SCHEDULES));
    shuttle::Runner::new(scheduler, config).run(move || {
        RUNS.with_borrow_mut(|runs| runs.push(Vec::new()));
        program();
    });
    RUNS.take().into_iter().collect()
}

/// A random scheduler that mostly lets the running thread go on. With a fair choice at each step,
/// hardly any run has one thread finished before another has begun.
struct Bursts(RandomScheduler);

impl Scheduler for Bursts {
    fn new_execution(&mut self) -> Option<Schedule> {
        self.0.new_execution()
    }

    fn next_task(&mut self, ready: &[&Task], last: Option<TaskId>, yields: bool) -> Option<TaskId> {
        let goes_on = ready.iter().any(|task| Some(task.id()) == last) && self.next_u64() % 5 < 3;
        if goes_on { last } else { self.0.next_task(ready, last, yields) }
    }

    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }
}

fn side_by_side<T: Send + Sync + 'static>(threads: usize, shared: T, code: fn(&T, usize)) {
    let shared = Arc::new(shared);
    let start = |me| {
        let shared = Arc::clone(&shared);
        thread::spawn(move || code(&shared, me))
    };
    let threads: Vec<_> = (0..threads).map(start).collect();
    threads.into_iter().for_each(|thread| thread.join().unwrap());
}

/// Returns a mutex that has been used once, as `lockset-sync` requires under a model checker.
fn mutex<T>(value: T) -> Mutex<T> {
    let mutex = Mutex::new(value);
    drop(mutex.lock());
    mutex
}

fn visit<R: RawMutex + Send + Sync + 'static, const THREADS: usize>() {
    side_by_side(THREADS, lock_api::Mutex::<R, ()>::new(()), |lock, _| {
        let _guard = lock.lock();
        step("work", None);
    });
}

/// The mutex spins before it sleeps, and the graph has one attempt in place of that. So this leaves
/// out the loads, and each attempt that its thread repeats at once. None of them changes the word.
fn unspun(run: &[Event]) -> Vec<Event> {
    let run: Vec<_> = run.iter().filter(|event| event.code != "load").collect();
    let is_repeated = |at: usize| {
        let next = run[at + 1..].iter().find(|next| next.thread == run[at].thread);
        run[at].code == "compare_exchange" && next.is_some_and(|next| next.code == run[at].code)
    };
    (0..run.len()).filter(|&at| !is_repeated(at)).map(|at| run[at].clone()).collect()
}

/// Turns an event into a part of the graph's line, and the graph's text for the value.
type Translate = fn(&Event) -> (&'static str, Option<String>);

/// Checks that each run is a path through the graph of this repair, that the runs together use nine
/// tenths of its edges, and that no other graph of the level has all these paths.
fn compare(runs: &BTreeSet<Vec<Event>>, name: &str, repair: &str, translate: Translate) {
    let level = level(name).unwrap();
    let graph = &level.repair(repair).unwrap().graph;
    let mut used = HashSet::new();
    for run in runs {
        used.extend(path(graph, run, translate).unwrap_or_else(|why| panic!("{why}: {run:#?}")));
    }
    let edges = graph.states.iter().flat_map(|state| &state.places).flat_map(|place| &place.next);
    let (used, edges) = (used.len(), edges.count());
    println!("{name}:{repair}: {} distinct runs use {used} of {edges} edges", runs.len());
    assert!(used * 10 >= edges * 9, "the runs are too much alike to test the graph");
    for other in level.versions().filter(|other| other.name != repair) {
        let has_all = runs.iter().all(|run| path(&other.graph, run, translate).is_ok());
        assert!(!has_all, "the comparison cannot tell {repair:?} from {:?}", other.name);
    }
}

/// Returns the edges of a run, each as a state and a thread, or says where it leaves the graph.
fn path(graph: &Graph, run: &[Event], translate: Translate) -> Result<Vec<(usize, usize)>, String> {
    let (mut at, mut edges) = (0, Vec::new());
    for (nth, event) in run.iter().enumerate() {
        let (code, value) = translate(event);
        let place = &graph.states[at].places[event.thread];
        let next = place.next.as_ref().map_err(|why| format!("event {nth}: the thread {why}"))?;
        let line = &graph.actors[event.thread].code[place.line.unwrap()];
        let (_, shown) = &graph.states[next.to].memory[0];
        if !line.contains(code) || value.is_some_and(|value| value != *shown) {
            return Err(format!("event {nth}: the graph runs `{}` and has {shown}", line.trim()));
        }
        edges.push((at, event.thread));
        at = next.to;
    }
    let has_finished = graph.states[at].verdict == Verdict::Finished;
    if has_finished { Ok(edges) } else { Err("the graph has not finished".to_owned()) }
}
