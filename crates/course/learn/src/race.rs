//! Runs the reader's `Mutex<T>` on real threads: first through the conformance suite, and then in a
//! race against three other mutexes. The times have no part in the verdict.

use std::fmt::Write as _;
use std::hint::black_box;
use std::ops::DerefMut;
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Barrier, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{fs, thread};

use explorer::picture::{Bar, Chart, Group};
use lockset_api::{ByRef, Lock};
use lockset_conformance::{Check, PATIENCE, Subject};

use crate::judge;
use crate::story::Story;

/// The reader's mutex around a number.
pub trait Counter: for<'a> Lock<Guard<'a>: DerefMut<Target = u64>> + Send + Sync + 'static {}

impl<M: for<'a> Lock<Guard<'a>: DerefMut<Target = u64>> + Send + Sync + 'static> Counter for M {}

/// Compiles only if threads can share `M` as a lock.
pub fn is_shared_lock<M: Lock + Send + Sync>() {}

/// Judges and races a mutex, prints the verdict, and draws the race beside the reader's `file`.
/// `new_empty` creates the same mutex around nothing.
pub fn run<M: Counter, E: Lock + Send + Sync + 'static>(
    new: fn(u64) -> M,
    new_empty: fn(()) -> E,
    file: &str,
) -> ExitCode {
    let checks = conform(|| new(0), "").and_then(|_| conform(|| new_empty(()), " around `()`"));
    let (chart, checks) = match checks.and_then(|checks| Ok((race(new)?, checks))) {
        Ok(results) => results,
        Err(sentence) => {
            print!("{}", judge::show(&Err(Story::of(sentence))).0);
            return ExitCode::FAILURE;
        }
    };
    let praise = format!("All {checks} checks of the conformance suite pass, on a real futex.");
    println!("{}\n{}", judge::show(&Ok(praise)).0, as_text(&chart));
    let picture = Path::new(file).with_extension("svg");
    match fs::write(&picture, chart.to_svg()) {
        Ok(()) => println!("The picture: {}", picture.display()),
        Err(error) => println!("There is no picture: cannot write {}: {error}", picture.display()),
    }
    ExitCode::SUCCESS
}

struct Shared<M>(Arc<M>);

impl<M: Lock + Send + Sync + 'static> Subject for Shared<M> {
    type Lock = ByRef<Arc<M>>;

    fn open(&self) -> Self::Lock {
        ByRef::new(Arc::clone(&self.0))
    }
}

/// Returns the number of checks, if all of them pass.
fn conform<M: Lock + Send + Sync + 'static>(
    new: impl Fn() -> M,
    which: &str,
) -> Result<usize, String> {
    let checks = lockset_conformance::lock::checks();
    let count = checks.len();
    for check in
        checks.into_iter().chain([Check::new("a_panic_wakes_a_sleeper", a_panic_wakes_a_sleeper)])
    {
        lockset_conformance::run(check, Shared(Arc::new(new())), PATIENCE).map_err(|failure| {
            format!(
                "On real threads, the mutex{which} breaks a promise: {}. What happened: {}.",
                failure.check.replace('_', " "),
                failure.seen
            )
        })?;
    }
    Ok(count)
}

fn a_panic_wakes_a_sleeper<M: Lock + Send + Sync + 'static>(
    mutex: &Shared<M>,
) -> Result<(), String> {
    /// A woken thread gets the lock long before this, on however busy a machine.
    const FORGOTTEN: Duration = Duration::from_secs(10);
    let guard = mutex.0.lock().map_err(|error| error.to_string())?;
    let (enters, entered) = mpsc::channel();
    let sleeper = Arc::clone(&mutex.0);
    thread::spawn(move || enters.send(sleeper.lock().is_ok()));
    // Nothing tells that the thread sleeps. If it does not yet, even a wrong mutex passes.
    if entered.recv_timeout(Duration::from_millis(200)).is_ok() {
        return Err("a second thread got the lock".to_owned());
    }
    _ = panic::catch_unwind(AssertUnwindSafe(move || {
        let _guard = guard;
        panic::resume_unwind(Box::new("on purpose"));
    }));
    entered.recv_timeout(FORGOTTEN).map(drop).map_err(|_| "the sleeper sleeps on".to_owned())
}

/// How many threads there are, and how many steps of work each does inside the lock and outside.
#[derive(Clone, Copy)]
struct Scenario {
    title: &'static str,
    threads: usize,
    inside: u32,
    outside: u32,
}

const SCENARIOS: [Scenario; 3] = [
    Scenario { title: "1 thread", threads: 1, inside: 0, outside: 0 },
    Scenario { title: "2 threads, short sections", threads: 2, inside: 10, outside: 50 },
    Scenario { title: "8 threads, long sections", threads: 8, inside: 500, outside: 500 },
];

/// The mutexes take turns, so that a disturbance hits all of them. The median round counts.
const ROUNDS: usize = 7;
const ROUND: Duration = Duration::from_millis(30);

/// Runs a round, and returns the time of one turn in nanoseconds.
type Runner<'a> = &'a dyn Fn(Scenario) -> Result<f64, String>;

fn race<M: Counter>(new: fn(u64) -> M) -> Result<Chart, String> {
    let runners: [(&str, Runner); 4] = [
        ("yours", &|scenario| {
            round(scenario, new(0), |mutex, steps| mutex.lock().map_or(0, |it| add(it, steps)))
        }),
        ("std", &|scenario| {
            round(scenario, std::sync::Mutex::new(0), |mutex, steps| {
                add(mutex.lock().unwrap_or_else(PoisonError::into_inner), steps)
            })
        }),
        ("parking_lot", &|scenario| {
            round(scenario, parking_lot::Mutex::new(0), |mutex, steps| add(mutex.lock(), steps))
        }),
        ("Lockset", &|scenario| {
            round(scenario, lockset_mutex::Mutex::new(0), |mutex, steps| add(mutex.lock(), steps))
        }),
    ];
    let mut groups = Vec::new();
    for scenario in SCENARIOS {
        let mut times = runners.map(|_| Vec::new());
        for _ in 0..ROUNDS {
            for ((_, runner), times) in runners.iter().zip(&mut times) {
                times.push(runner(scenario)?);
            }
        }
        let bar = |((name, _), mut times): (&(&str, Runner), Vec<f64>)| {
            times.sort_by(f64::total_cmp);
            Bar { is_highlighted: *name == "yours", ..Bar::new(*name, times[ROUNDS / 2]) }
        };
        let bars = runners.iter().zip(times).map(bar).collect();
        groups.push(Group { title: scenario.title.to_owned(), unit: "ns".to_owned(), bars });
    }
    Ok(Chart { title: "Time for one turn; less is better".to_owned(), groups })
}

#[inline(always)]
fn add(mut guard: impl DerefMut<Target = u64>, steps: u32) -> u64 {
    work(steps);
    *guard += 1;
    *guard
}

/// All mutexes share this one loop, because the place of a loop in memory changes its speed.
#[inline(never)]
fn steps_of_work(steps: u32) {
    (0..steps).for_each(|step| _ = black_box(step));
}

#[inline(always)]
fn work(steps: u32) {
    if steps > 0 {
        steps_of_work(steps);
    }
}

/// Keeps a mutex from sharing its cache line with anything else.
#[repr(align(128))]
struct Apart<M>(M);

/// Lets threads add to the number in a mutex for one round. `turn` does that, and returns the sum.
fn round<M: Sync>(
    scenario: Scenario,
    mutex: M,
    turn: impl Fn(&M, u32) -> u64 + Sync,
) -> Result<f64, String> {
    /// How many turns a thread takes between two looks at the clock.
    const BATCH: u64 = 256;
    let mutex = Apart(mutex);
    let barrier = Barrier::new(scenario.threads);
    let start = Instant::now();
    let take_turns = || {
        barrier.wait();
        let mut turns = 0;
        while turns == 0 || start.elapsed() < ROUND {
            for _ in 0..BATCH {
                turn(black_box(&mutex.0), scenario.inside);
                work(scenario.outside);
            }
            turns += BATCH;
        }
        turns
    };
    let turns = thread::scope(|scope| {
        let threads: Vec<_> = (0..scenario.threads).map(|_| scope.spawn(take_turns)).collect();
        let turns: Vec<_> = threads.into_iter().map(|thread| thread.join().ok()).collect();
        turns.into_iter().sum::<Option<u64>>()
    });
    let elapsed = start.elapsed();
    let turns = turns.ok_or("On real threads, the mutex panics.")?;
    let counted = turn(&mutex.0, 0).saturating_sub(1);
    if counted != turns {
        return Err(format!(
            "Real threads add 1 in each of {turns} turns, and the sum is {counted}."
        ));
    }
    Ok(elapsed.as_secs_f64() * 1e9 / turns as f64)
}

/// Draws a chart for a terminal.
fn as_text(chart: &Chart) -> String {
    const WIDTH: f64 = 48.0;
    let mut text = format!("{}:\n", chart.title);
    for Group { title, unit, bars } in &chart.groups {
        _ = writeln!(text, "\n  {title}");
        let longest = bars.iter().map(|bar| bar.value).fold(f64::MIN_POSITIVE, f64::max);
        for Bar { label, value, is_highlighted } in bars {
            let symbol = if *is_highlighted { "#" } else { "=" };
            let bar = symbol.repeat((value / longest * WIDTH).ceil() as usize);
            _ = writeln!(text, "    {label:<11} {value:>7.1} {unit}  {bar}");
        }
    }
    text
}
