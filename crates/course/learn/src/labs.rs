//! The experiments of the chapters: `cargo learn --lab CHAPTER`. Each shows a failure as a number,
//! and measures the fix. Counts of a model are the same everywhere; other figures are of one run.
//!
//! # Notes about memory ordering
//!
//! The orderings of the locks, and of chapter 1's counter, are those that the chapters show. All
//! other atomics are counters and flags that guard no data, and are `Relaxed`.

use std::fs::{self, File};
use std::hint::{black_box, spin_loop};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::atomic::Ordering::{self, Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Barrier, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::{Duration, Instant};
use std::{env, process, thread};

use lockset_checked::Checked;

use crate::judge::locks::{SPINNING, THREE, TWO, bare, contend};
use crate::judge::nested;
use crate::model::Rules;
use crate::planted::{Bug, Lock};

/// The solutions, so that they are built and linted with the workspace.
#[allow(dead_code, unreachable_pub, unused_imports, reason = "these are the reader's files")]
#[allow(clippy::needless_update, reason = "the reader adds fields")]
#[path = "../solutions"]
mod solutions {
    #[path = "01-account.rs"]
    mod account;
    #[path = "11-barrier.rs"]
    mod barrier;
    #[path = "11-buffer.rs"]
    mod buffer;
    #[path = "14-flock.rs"]
    mod flock;
    #[path = "16-lease.rs"]
    pub(super) mod lease;
    #[path = "19-majority.rs"]
    pub(super) mod majority;
    #[path = "08-mutex.rs"]
    mod mutex;
    #[path = "07-order.rs"]
    mod order;
    #[path = "03-orderings.rs"]
    mod orderings;
    #[path = "06-queue.rs"]
    mod queue;
    #[path = "11-rendezvous.rs"]
    mod rendezvous;
    #[path = "10-rwlock.rs"]
    mod rwlock;
    #[path = "12-semaphore.rs"]
    mod semaphore;
    #[path = "18-store.rs"]
    mod store;
    #[path = "02-swap.rs"]
    mod swap;
    #[path = "05-write-the-test.rs"]
    mod test;
    #[path = "05-three-states.rs"]
    mod three_states;
    #[path = "04-ticket.rs"]
    mod ticket;
    #[path = "13-timeout.rs"]
    mod timeout;
}

/// Returns the experiment of a chapter, which returns its report.
pub fn lab(chapter: usize) -> Option<fn() -> io::Result<String>> {
    Some(match chapter {
        1 => counter,
        2 => flag,
        3 => orderings,
        4 => spinning,
        5 => sleeping,
        6 => condvar,
        7 => deadlock,
        10 => readers,
        12 => semaphore,
        14 => files,
        16 => leases,
        18 => fencing,
        19 => quorums,
        21 => costs,
        _ => return None,
    })
}

/// Lays out rows of a label and a figure.
fn report(rows: &[(&str, String)]) -> io::Result<String> {
    let width = rows.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    Ok(rows.iter().map(|(label, figure)| format!("{label:width$}  {figure}\n")).collect())
}

/// Runs `work` in threads that start together. It gets the thread's index.
fn together(count: usize, work: impl Fn(usize) + Sync) {
    let (start, work) = (&Barrier::new(count), &work);
    thread::scope(|scope| {
        for index in 0..count {
            scope.spawn(move || {
                start.wait();
                work(index);
            });
        }
    });
}

/// Returns the time of one call: the best of five rounds, since other programs only add time.
fn time(calls: u32, mut call: impl FnMut()) -> String {
    let mut round = || {
        let start = Instant::now();
        (0..calls).for_each(|_| call());
        start.elapsed().as_secs_f64() * 1e9 / f64::from(calls)
    };
    with_unit((0..5).map(|_| round()).fold(f64::INFINITY, f64::min))
}

fn with_unit(nanoseconds: f64) -> String {
    if nanoseconds < 1000.0 {
        format!("{nanoseconds:.1} ns")
    } else {
        format!("{:.1} µs", nanoseconds / 1000.0)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a test of a mutex with a planted bug, or without one, under loom.
fn model(new: fn() -> Lock, test: (&'static str, &'static [usize]), rules: Rules) -> String {
    let lock = bare((new, Lock::lock, Lock::unlock));
    match nested(move || contend(lock, test, rules)) {
        Ok(runs) => format!("all {runs} interleavings pass"),
        Err(story) => {
            format!("fails in interleaving {}, at step {}", story.runs, story.steps.len())
        }
    }
}

/// Counts the states of a level of the explorer, or of one of its repairs.
fn states(level: &str, repair: Option<&str>) -> io::Result<String> {
    let level = explorer::level(level).map_err(io::Error::other)?;
    let version = repair.map_or(Ok(&level.broken), |name| level.repair(name));
    let graph = &version.map_err(io::Error::other)?.graph;
    Ok(format!("{} bad of {} states", graph.bad_states(), graph.states.len()))
}

const MILLION: u32 = 1_000_000;

/// The `add_one` of chapter 1.
fn add_one(counter: &AtomicU64) {
    let seen = counter.load(SeqCst);
    counter.store(seen + 1, SeqCst);
}

/// The body of the loop with a mutex in chapter 1.
fn add_one_locked(counter: &lockset_mutex::Mutex<u64>) {
    let mut guard = counter.lock();
    let seen = *guard;
    *guard = seen + 1;
}

fn counter() -> io::Result<String> {
    fn lost(add: impl Fn() + Sync, sum: impl Fn() -> u64) -> String {
        together(2, |_| (0..10 * MILLION).for_each(|_| add()));
        format!("{} of 20000000 lost; {} alone", 20_000_000 - sum(), time(MILLION, add))
    }
    let plain = AtomicU64::new(0);
    let atomic = AtomicU64::new(0);
    let locked = lockset_mutex::Mutex::new(0);
    report(&[
        ("load, then store", lost(|| add_one(&plain), || plain.load(SeqCst))),
        ("fetch_add", lost(|| _ = atomic.fetch_add(1, SeqCst), || atomic.load(SeqCst))),
        ("mutex", lost(|| add_one_locked(&locked), || *locked.lock())),
    ])
}

fn flag() -> io::Result<String> {
    let failures = (0..2000).filter(|_| {
        let (locked, counter) = (AtomicBool::new(false), AtomicU64::new(0));
        thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    while locked.load(SeqCst) {
                        spin_loop();
                    }
                    locked.store(true, SeqCst);
                    counter.store(counter.load(SeqCst) + 1, SeqCst);
                    locked.store(false, SeqCst);
                });
            }
        });
        counter.into_inner() != 2
    });
    report(&[
        ("flag, an ordinary test", format!("fails in {} of 2000 runs", failures.count())),
        ("flag, loom", model(|| Lock::new(Some(Bug::CheckThenSet)), TWO, SPINNING)),
        ("one step, loom", model(|| Lock::new(None), TWO, SPINNING)),
        ("swap, lock and unlock", time_of_spin_lock(SeqCst, SeqCst)),
    ])
}

#[inline(always)]
fn with_spin_lock(locked: &AtomicBool, take: Ordering, free: Ordering, section: impl FnOnce()) {
    while locked.swap(true, take) {
        spin_loop();
    }
    section();
    locked.store(false, free);
}

#[inline(always)]
fn time_of_spin_lock(take: Ordering, free: Ordering) -> String {
    let locked = AtomicBool::new(false);
    time(MILLION, || with_spin_lock(black_box(&locked), take, free, || ()))
}

fn orderings() -> io::Result<String> {
    let (locked, counter) = (AtomicBool::new(false), AtomicU64::new(0));
    let add = || counter.store(counter.load(Relaxed) + 1, Relaxed);
    together(2, |_| (0..MILLION).for_each(|_| with_spin_lock(&locked, Relaxed, Relaxed, add)));
    let rules = Rules { orderings: true, ..SPINNING };
    let lost = 2_000_000 - counter.into_inner();
    report(&[
        ("Relaxed, on this processor", format!("{lost} of 2000000 lost ({})", env::consts::ARCH)),
        ("Relaxed, loom", model(|| Lock::new(Some(Bug::UnlockRelaxed)), TWO, rules)),
        ("Acquire and Release, loom", model(|| Lock::new(None), TWO, rules)),
        ("Relaxed, lock and unlock", time_of_spin_lock(Relaxed, Relaxed)),
        ("Acquire and Release", time_of_spin_lock(Acquire, Release)),
        ("SeqCst", time_of_spin_lock(SeqCst, SeqCst)),
    ])
}

fn spinning() -> io::Result<String> {
    let crowd = 4 * thread::available_parallelism()?.get();
    // A wait is counted from the first failed attempt, in turns of other threads.
    let run = |threads: usize, has_tickets: bool| {
        let [next, serving, turns, longest] = [0; 4].map(AtomicU64::new);
        let (locked, end) = (AtomicBool::new(false), Instant::now() + Duration::from_millis(500));
        together(threads, |_| {
            while Instant::now() < end {
                let ticket = if has_tickets { next.fetch_add(1, Relaxed) } else { 0 };
                let mut since = None;
                while if has_tickets {
                    serving.load(Acquire) != ticket
                } else {
                    locked.swap(true, Acquire)
                } {
                    since.get_or_insert_with(|| turns.load(Relaxed));
                    spin_loop();
                }
                let turn = turns.fetch_add(1, Relaxed);
                longest.fetch_max(turn - since.unwrap_or(turn), Relaxed);
                match has_tickets {
                    true => _ = serving.fetch_add(1, Release),
                    false => locked.store(false, Release),
                }
            }
        });
        format!("longest wait {}; {} turns in 0.5 s", longest.into_inner(), turns.into_inner())
    };
    report(&[
        ("swap, 2 threads", run(2, false)),
        ("ticket, 2 threads", run(2, true)),
        (&format!("swap, {crowd} threads"), run(crowd, false)),
        (&format!("ticket, {crowd} threads"), run(crowd, true)),
    ])
}

fn sleeping() -> io::Result<String> {
    use lock_api::Mutex;
    use lockset_mutex::ladder::{ThreeState, TwoState};

    let forgets = || Lock::new(Some(Bug::ForgottenWaiter));
    let (two, three) = (Mutex::<TwoState, _>::new(()), Mutex::<ThreeState, _>::new(()));
    report(&[
        ("forgetful lock, 2 threads", model(forgets, TWO, Rules::PLAIN)),
        ("forgetful lock, 3 threads", model(forgets, THREE, Rules::PLAIN)),
        ("three states, 3 threads", model(|| Lock::new(None), THREE, Rules::PLAIN)),
        ("two states, lock and unlock", time(100_000, || drop(two.lock()))),
        ("three states", time(100_000, || drop(three.lock()))),
    ])
}

fn condvar() -> io::Result<String> {
    const WAITERS: usize = 16;
    const ITEMS: usize = 100;
    #[derive(Default)]
    struct State {
        items: usize,
        asleep: usize,
        wake_ups: usize,
        is_over: bool,
    }
    let run = |notify: fn(&Condvar), expected: usize| {
        let (state, not_empty) = (Mutex::new(State::default()), Condvar::new());
        together(WAITERS + 1, |index| {
            if index < WAITERS {
                let mut state = lock(&state);
                while !state.is_over {
                    state.items = 0;
                    state.asleep += 1;
                    state = not_empty.wait(state).unwrap_or_else(PoisonError::into_inner);
                    state.asleep -= 1;
                    state.wake_ups += usize::from(!state.is_over);
                }
                return;
            }
            // The next item comes when the threads that the last one woke sleep again.
            let mut due = 0;
            for item in 0..=ITEMS {
                let mut state = loop {
                    let state = lock(&state);
                    if state.asleep == WAITERS && state.items == 0 && state.wake_ups >= due {
                        break state;
                    }
                    drop(state);
                    thread::yield_now();
                };
                (state.items, state.is_over, due) = (1, item == ITEMS, state.wake_ups + expected);
                if state.is_over { not_empty.notify_all() } else { notify(&not_empty) }
            }
        });
        format!("{} wake-ups for {ITEMS} items", lock(&state).wake_ups)
    };
    report(&[
        ("unlock, then sleep", states("condvar", None)?),
        ("both in one step", states("condvar", Some("wait"))?),
        ("16 waiters, notify_all", run(Condvar::notify_all, WAITERS)),
        ("16 waiters, notify_one", run(Condvar::notify_one, 1)),
    ])
}

fn readers() -> io::Result<String> {
    use lockset_mutex::ladder::{InTurn, ReadersFirst, WritersFirst};

    /// Lets each reader enter before the last one leaves, while a writer waits.
    fn overlap<R: lock_api::RawRwLock + Sync>() -> String {
        let lock = lock_api::RwLock::<R, _>::new(());
        let start = Barrier::new(2);
        thread::scope(|scope| {
            let mut reader = lock.read();
            scope.spawn(|| {
                start.wait();
                drop(lock.write());
            });
            start.wait();
            let end = Instant::now() + Duration::from_secs(1);
            while Instant::now() < end {
                let Some(next) = lock.try_read() else { return "the writer gets in".to_owned() };
                drop(std::mem::replace(&mut reader, next));
            }
            "the writer still waits after 1 s".to_owned()
        })
    }

    /// Returns the time per read, while two threads read this often each.
    fn two_readers(reads: u32, read: impl Fn() -> u64 + Sync) -> String {
        let start = Instant::now();
        together(2, |_| (0..reads).for_each(|_| _ = black_box(read())));
        with_unit(start.elapsed().as_secs_f64() * 1e9 / f64::from(2 * reads))
    }

    let mutex = Mutex::new(vec![1_u64; 100_000]);
    let rwlock = RwLock::new(vec![1_u64; 100_000]);
    let read = || rwlock.read().unwrap_or_else(PoisonError::into_inner);
    report(&[
        ("readers first", overlap::<ReadersFirst>()),
        ("writers first", overlap::<WritersFirst>()),
        ("in turn", overlap::<InTurn>()),
        ("Mutex, long reads", two_readers(5000, || lock(&mutex).iter().sum())),
        ("RwLock, long reads", two_readers(5000, || read().iter().sum())),
        ("Mutex, short reads", two_readers(3 * MILLION, || lock(&mutex)[0])),
        ("RwLock, short reads", two_readers(3 * MILLION, || read()[0])),
    ])
}

fn semaphore() -> io::Result<String> {
    use lockset_semaphore::ladder::{Calls, FifoQueue, MutexCondvar, RawSemaphore};

    /// Counts the small requests that are served while a large one waits.
    fn passes<S: RawSemaphore>() -> String {
        let (semaphore, large) = (S::new(2), OnceLock::new());
        thread::scope(|scope| {
            let (mut held, mut passes) = (semaphore.acquire(1), 0);
            scope.spawn(|| {
                large.get_or_init(Calls::of_this_thread);
                drop(semaphore.acquire(2));
            });
            while large.wait().sleeps() == 0 {
                thread::yield_now();
            }
            while passes < 10_000
                && let Some(next) = semaphore.try_acquire(1)
            {
                drop(std::mem::replace(&mut held, next));
                passes += 1;
            }
            format!("{passes} of 10000 small requests pass the large one")
        })
    }
    report(&[
        ("without a queue", passes::<MutexCondvar>()),
        ("with a queue", passes::<FifoQueue>()),
    ])
}

fn deadlock() -> io::Result<String> {
    static REPORTS: AtomicU64 = AtomicU64::new(0);
    lockset_checked::on_cycle(|_| _ = REPORTS.fetch_add(1, Relaxed));
    let [a, b] = [(); 2].map(|()| Checked::new(lockset_mutex::Mutex::new(())));
    drop((a.lock(), b.lock()));
    drop((b.lock(), a.lock()));
    report(&[
        ("payer first", states("deadlock", None)?),
        ("one order", states("deadlock", Some("order"))?),
        ("Checked, both orders in 1 thread", format!("{} report", REPORTS.load(Relaxed))),
    ])
}

/// Runs `work` with the path of a new file, and removes the file.
fn with_file<T>(work: impl FnOnce(&std::path::Path) -> io::Result<T>) -> io::Result<T> {
    let path = env::temp_dir().join(format!("lockset-lab-{}", process::id()));
    File::create_new(&path)?;
    let result = work(&path);
    fs::remove_file(&path).and(result)
}

fn time_of_file_lock() -> io::Result<String> {
    with_file(|path| {
        let (file, mut result) = (File::open(path)?, Ok(()));
        let time = time(10_000, || result = file.lock().and_then(|()| file.unlock()));
        result.map(|()| time)
    })
}

/// Tells a process of the experiment on file locks which file to count in, and how.
const COUNTER: &str = "LOCKSET_LEARN_COUNTER";

fn files() -> io::Result<String> {
    use std::io::{Seek, SeekFrom};
    const EACH: u64 = 20_000;

    if let Some(path) = env::var_os(COUNTER) {
        let mut file = File::options().read(true).write(true).open(path)?;
        let (mutex, mut how, mut number) = (Mutex::new(()), String::new(), [0; 8]);
        io::stdin().read_to_string(&mut how)?;
        for _ in 0..EACH {
            let _guard = lock(&mutex);
            if how == "flock" {
                file.lock()?;
            }
            file.seek(SeekFrom::Start(0)).and_then(|_| file.read_exact(&mut number))?;
            let next = (u64::from_le_bytes(number) + 1).to_le_bytes();
            file.seek(SeekFrom::Start(0)).and_then(|_| file.write_all(&next))?;
            if how == "flock" {
                file.unlock()?;
            }
        }
        return Ok(String::new());
    }
    let run = |how: &str| {
        with_file(|path| {
            fs::write(path, [0; 8])?;
            let mut command = process::Command::new(env::current_exe()?);
            command.args(["--lab", "14"]).env(COUNTER, path).stdin(process::Stdio::piped());
            let mut children = [command.spawn()?, command.spawn()?];
            for mut input in children.iter_mut().filter_map(|child| child.stdin.take()) {
                input.write_all(how.as_bytes())?;
            }
            for child in &mut children {
                if !child.wait()?.success() {
                    return Err(io::Error::other("a counting process failed"));
                }
            }
            let mut number = [0; 8];
            File::open(path)?.read_exact(&mut number)?;
            Ok(format!("{} of {} lost", 2 * EACH - u64::from_le_bytes(number), 2 * EACH))
        })
    };
    report(&[
        ("2 processes, a mutex in each", run("mutex")?),
        ("2 processes, flock", run("flock")?),
        ("flock, lock and unlock", time_of_file_lock()?),
    ])
}

/// Plays the solution's server in simulated time. Client 1 holds the lock, renews it every 3 s and
/// is silent for a while from 30 s on. Client 2 asks every second.
fn leases() -> io::Result<String> {
    let run = |silence: u64| {
        let mut server = solutions::lease::Server::new();
        server.acquire(1, 0);
        let taken = (1..3600).find(|&now| {
            if now % 3 == 0 && !(31..31 + silence).contains(&now) {
                server.renew(1, now);
            }
            server.acquire(2, now)
        });
        taken.map_or("keeps the lock for the whole hour".to_owned(), |now| {
            format!("loses the lock after {} s", now - 30)
        })
    };
    report(&[
        ("no expiry", states("lease", None)?),
        ("expiry and renewal", states("lease", Some("renewal"))?),
        ("TTL 10 s, holder pauses for 5 s", run(5)),
        ("TTL 10 s, holder pauses for 15 s", run(15)),
        ("TTL 10 s, holder dies", run(3600)),
    ])
}

fn fencing() -> io::Result<String> {
    report(&[
        ("a lease", states("fencing", None)?),
        ("a longer lease", states("fencing", Some("longer"))?),
        ("the holder checks its lease", states("fencing", Some("check"))?),
        ("the storage checks the fence", states("fencing", Some("fence"))?),
    ])
}

fn quorums() -> io::Result<String> {
    // Client 1 has the votes of a set of servers. One server loses its memory, or none does. Then
    // Client 2 asks all servers.
    let two_holders = |servers: usize, forgets: bool| {
        let holds = |votes: u32| {
            let answers: Vec<_> =
                (0..servers).map(|server| Some(votes >> server & 1 == 1)).collect();
            solutions::majority::holds(&answers, 1)
        };
        let losses =
            if forgets { (0..servers).map(|server| 1 << server).collect() } else { vec![0] };
        let cases: Vec<_> = (0..1 << servers)
            .filter(|first| holds(*first))
            .flat_map(|first| losses.iter().map(move |lost| !first | lost))
            .collect();
        format!(
            "two holders in {} of {} cases",
            cases.iter().filter(|second| holds(**second)).count(),
            cases.len()
        )
    };
    let available = |servers: usize| {
        let works = |down: &usize| {
            let answers: Vec<_> =
                (0..servers).map(|server| (server >= *down).then_some(true)).collect();
            solutions::majority::holds(&answers, 1)
        };
        format!("works with {} down", (0..servers).rfind(works).unwrap_or(0))
    };
    report(&[
        ("1 server, which forgets", two_holders(1, true)),
        ("5 servers", two_holders(5, false)),
        ("5 servers, of which 1 forgets", two_holders(5, true)),
        ("3 servers", available(3)),
        ("4 servers", available(4)),
        ("5 servers", available(5)),
    ])
}

fn costs() -> io::Result<String> {
    let (atomic, mutex) = (AtomicU64::new(0), Mutex::new(0_u64));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    thread::spawn(move || io::copy(&mut &server, &mut &server));
    let mut result = Ok(());
    let mut round_trip = || client.write_all(&[0]).and_then(|()| client.read_exact(&mut [0]));
    let lease = time(500, || result = round_trip().and_then(|()| round_trip()));
    result?;
    report(&[
        ("2 round trips", lease),
        ("file lock", time_of_file_lock()?),
        ("mutex", time(MILLION, || *lock(black_box(&mutex)) += 1)),
        ("atomic", time(MILLION, || _ = black_box(&atomic).fetch_add(1, Relaxed))),
    ])
}
