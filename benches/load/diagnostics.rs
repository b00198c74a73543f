//! What the feature `diagnostics` costs: in the small programs, for a pair, a stack and a snapshot.
//!
//! `diagnostics PLAIN DIR` is built with the feature, and compares itself with its build `PLAIN`,
//! which lacks it. Each measurement is a process of its own, and the two builds take turns. The
//! build with the feature writes a profile and watches for stalls meanwhile. It takes a further
//! turn with `LOCKSET_STACKS`.

#[allow(dead_code, reason = "this program has no rivals")]
mod programs {
    pub(crate) mod locks;
    pub(crate) mod race;
    pub(crate) mod condvar {
        pub(crate) mod judging;
        mod monitor;
    }
    pub(crate) mod mutex {
        pub(crate) mod judging;
    }
    pub(crate) mod rwlock {
        pub(crate) mod judging;
    }
}

use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{Command, Stdio};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use lockset_compare::internal::{
    Machine, Ratio, Result, Table, block, digits, geometric_mean, median,
};
use lockset_mutex::{Bounded, FairMutex, Mutex, MutexWith, ReentrantMutex, RwLock, Sendable};
use lockset_semaphore::{Keyed, Semaphore, tasks};
use programs::locks::Lockset;
use programs::race::Race;

const ROUNDS: usize = 15;
const THREADS: [usize; 3] = [2, 4, 16];
/// A race covers about twenty samples, and many time slices of the scheduler.
const SPAN: Duration = Duration::from_millis(120);
/// A first race is discarded. In a new process, even a thread that only sleeps changes where the
/// system puts the next threads.
const WARM_UP: Duration = Duration::from_millis(40);

/// Returns the nanoseconds for which one thread locks and unlocks.
type Pair = fn() -> f64;

const PAIRS: &[(&str, Pair)] = &[
    ("`Mutex`", || time(Mutex::new(()), |it| drop(it.lock()))),
    ("`FairMutex`", || time(FairMutex::new(()), |it| drop(it.lock()))),
    ("`ReentrantMutex`", || time(ReentrantMutex::new(()), |it| drop(it.lock()))),
    ("`Sendable`", || time(MutexWith::<Sendable<Bounded>, _>::new(()), |it| drop(it.lock()))),
    ("`RwLock`, read", || time(RwLock::new(()), |it| drop(it.read()))),
    ("`RwLock`, write", || time(RwLock::new(()), |it| drop(it.write()))),
    ("`Semaphore`", || time(Semaphore::new(1), |it| drop(it.acquire(1)))),
    ("`tasks::Semaphore`", || time(tasks::Semaphore::new(1), |it| ready(it.acquire()))),
    ("`AsyncMutex`", || time(tasks::Mutex::new(()), |it| ready(it.lock()))),
    ("`AsyncRwLock`, read", || time(tasks::RwLock::new(()), |it| ready(it.read()))),
    ("`AsyncRwLock`, write", || time(tasks::RwLock::new(()), |it| ready(it.write()))),
    ("`Keyed`", || time(Keyed::new(), |it| drop(it.lock(7)))),
];

/// Waits that give up at once, so that their time is that of recording them.
const WAITS: &[(&str, Pair)] = &[
    ("a thread, for a `Mutex`", || {
        let mutex = Mutex::new(());
        let _held = mutex.lock();
        time_of(WAIT_TIMES, || assert!(mutex.try_lock_for(Duration::ZERO).is_none()))
    }),
    ("a task of tokio, for an `AsyncMutex`", || {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime can start");
        let task = runtime.spawn(async {
            let mutex = tasks::Mutex::new(());
            let _held = mutex.try_lock();
            time_of(WAIT_TIMES, || pending(mutex.lock()))
        });
        runtime.block_on(task).expect("the task does not panic")
    }),
];
const WAIT_TIMES: u32 = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Build {
    Plain,
    Recording,
    WithStacks,
}

fn main() -> Result<()> {
    let words: Vec<String> = env::args().skip(1).collect();
    let numbers: Vec<usize> = words.iter().skip(1).flat_map(|word| word.parse()).collect();
    let figure = match (words.first().map(String::as_str), &numbers[..]) {
        (Some("pair"), &[nth]) => PAIRS[nth].1(),
        (Some("wait"), &[nth]) => WAITS[nth].1(),
        (Some("race"), &[subject, nth, threads, busy]) => {
            let (_, race) = subjects()[subject].1[nth];
            let run = |span| race(threads.try_into()?, busy.try_into()?, span);
            run(WARM_UP)?;
            run(SPAN)?.rate()
        }
        (Some(plain), _) if words.len() == 2 => return compare(plain.into(), words[1].as_ref()),
        _ => return Err("usage: diagnostics PLAIN DIR".into()),
    };
    println!("{figure}");
    Ok(())
}

fn subjects() -> [(&'static str, Vec<(&'static str, Race)>); 3] {
    [
        ("`Mutex`", programs::mutex::judging::programs::<Lockset>().into()),
        ("`RwLock`", programs::rwlock::judging::programs::<Lockset>().into()),
        ("`Condvar`", programs::condvar::judging::programs::<Lockset>().into()),
    ]
}

fn compare(plain: PathBuf, out: &Path) -> Result<()> {
    fs::create_dir_all(out)?;
    let builds = Builds { plain, profile: out.join("profile.txt") };
    let mut text = format!("The machine had {}.\n", Machine::this());
    for table in [
        builds.programs()?,
        builds.pairs()?,
        builds.waits()?,
        #[cfg(feature = "diagnostics")]
        snapshots(),
    ] {
        print!("\n{}", table.aligned());
        text += &format!("\n{}", table.markdown());
    }
    Ok(fs::write(out.join("diagnostics.md"), block("diagnostics", &text))?)
}

struct Builds {
    plain: PathBuf,
    profile: PathBuf,
}

impl Builds {
    fn programs(&self) -> Result<Table> {
        let head = [
            "Speed, as a multiple of that without the feature. Higher is better.",
            "Mean of all programs",
            "Worst program",
            "Mean, with stacks",
        ];
        let mut table = Table::new(&head);
        for (subject, (name, programs)) in subjects().iter().enumerate() {
            for (machine, busy) in [("idle", 0), ("busy", thread::available_parallelism()?.get())] {
                eprintln!("measuring {name}, {machine}");
                // For each program, the ratio of each round.
                let mut recording = vec![Vec::new(); programs.len()];
                let mut with_stacks = recording.clone();
                for round in 0..ROUNDS {
                    for nth in 0..programs.len() {
                        let ratios = self.ratios(round, subject, nth, busy)?;
                        recording[nth].push(ratios[0]);
                        with_stacks[nth].push(ratios[1]);
                    }
                }
                let mean = |all: &[Vec<f64>]| {
                    let of_round =
                        |round: usize| all.iter().map(|it| it[round]).collect::<Vec<_>>();
                    Ratio::of_rounds((0..ROUNDS).map(|it| geometric_mean(&of_round(it))))
                        .to_string()
                };
                let worst = recording.iter().cloned().map(median).fold(f64::INFINITY, f64::min);
                let worst = format!("{worst:.2}");
                table.push([
                    format!("{name}, {machine} machine"),
                    mean(&recording),
                    worst,
                    mean(&with_stacks),
                ]);
            }
        }
        Ok(table)
    }

    /// Returns the speed of a program with the feature, and with stacks, over all numbers of
    /// threads.
    fn ratios(&self, round: usize, subject: usize, nth: usize, busy: usize) -> Result<[f64; 2]> {
        let rates =
            THREADS.map(|threads| self.measure(round, "race", &[subject, nth, threads, busy]));
        let rates = rates.into_iter().collect::<Result<Vec<_>>>()?;
        Ok([Build::Recording, Build::WithStacks].map(|build| {
            let ratios =
                rates.iter().map(|rate| rate[build as usize] / rate[Build::Plain as usize]);
            geometric_mean(&ratios.collect::<Vec<_>>())
        }))
    }

    fn pairs(&self) -> Result<Table> {
        let mut table = Table::new(&[
            "Added time per lock and unlock, in ns. Lower is better.",
            "1 thread, no waiting",
        ]);
        for (nth, (name, _)) in PAIRS.iter().enumerate() {
            let [recording, _] = self.added("pair", nth)?;
            table.push([(*name).to_owned(), recording]);
        }
        Ok(table)
    }

    fn waits(&self) -> Result<Table> {
        let mut table = Table::new(&[
            "Added time per wait, in ns. Lower is better.",
            "Without stacks",
            "With stacks",
        ]);
        for (nth, (name, _)) in WAITS.iter().enumerate() {
            let [recording, with_stacks] = self.added("wait", nth)?;
            table.push([(*name).to_owned(), recording, with_stacks]);
        }
        Ok(table)
    }

    /// Returns the time that the feature adds, without stacks and with them.
    fn added(&self, what: &str, nth: usize) -> Result<[String; 2]> {
        let rounds = (0..ROUNDS).map(|round| self.measure(round, what, &[nth]));
        let rounds = rounds.collect::<Result<Vec<_>>>()?;
        Ok([Build::Recording, Build::WithStacks].map(|build| {
            digits(median(rounds.iter().map(|it| it[build as usize] - it[Build::Plain as usize])))
        }))
    }

    /// Returns a figure for each [`Build`]. `round` decides their order.
    fn measure(&self, round: usize, what: &str, numbers: &[usize]) -> Result<[f64; 3]> {
        let mut builds = [Build::Plain, Build::Recording, Build::WithStacks];
        builds.rotate_left(round % 3);
        if round % 2 == 1 {
            builds.reverse();
        }
        let mut figures = [0.0; 3];
        for build in builds {
            let has_feature = build != Build::Plain;
            let program = if has_feature { env::current_exe()? } else { self.plain.clone() };
            let mut command = Command::new(program);
            command.arg(what).args(numbers.iter().map(usize::to_string)).stderr(Stdio::inherit());
            let output = command
                .env("LOCKSET_PROFILE", &self.profile)
                .env("LOCKSET_STALL", "5s")
                .env("LOCKSET_STACKS", if build == Build::WithStacks { "1" } else { "0" })
                .output()?;
            if !output.status.success() {
                return Err(format!("{command:?} has failed: {}", output.status).into());
            }
            if fs::remove_file(&self.profile).is_ok() != has_feature {
                return Err("this program needs the feature, and PLAIN must lack it".into());
            }
            figures[build as usize] = String::from_utf8(output.stdout)?.trim().parse()?;
        }
        Ok(figures)
    }
}

#[cfg(feature = "diagnostics")]
fn snapshots() -> Table {
    let mut table =
        Table::new(&["Time for a snapshot, in ms. Lower is better.", "With the feature"]);
    for count in [1_000, 10_000] {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime can start");
        let mutex = std::sync::Arc::new(tasks::Mutex::new(()));
        let _held = mutex.blocking_lock();
        (0..count).for_each(|_| drop(runtime.spawn(mutex.clone().lock_owned())));
        let waiters = || lockset_mutex::diagnostics::snapshot().locks[0].waiters.len();
        while waiters() < count {
            thread::yield_now();
        }
        let times = (0..100).map(|_| {
            let start = Instant::now();
            assert_eq!(waiters(), count);
            start.elapsed().as_secs_f64() * 1e3
        });
        table.push([format!("{count} waiting tasks"), digits(median(times))]);
    }
    table
}

fn time<L>(lock: L, pair: impl Fn(&L)) -> f64 {
    time_of(1_000_000, || pair(black_box(&lock)))
}

/// Returns the nanoseconds that one of `times` steps takes.
fn time_of(times: u32, step: impl Fn()) -> f64 {
    let start = Instant::now();
    (0..times).for_each(|_| step());
    start.elapsed().as_secs_f64() * 1e9 / f64::from(times)
}

fn ready(future: impl Future) {
    let polled = pin!(future).poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_ready(), "the lock is free");
}

fn pending(future: impl Future) {
    let polled = pin!(future).poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending(), "the lock is held");
}
