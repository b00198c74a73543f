//! What a lease in SQLite costs: a pair of `lock` and `release`, and a hand-over to another process.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Lines, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};
use std::{env, thread};

use lockset_api::Released;
use lockset_remote::sqlite::Sqlite;
use lockset_remote::{Locks, RemoteLease, RemoteLock};
use rusqlite::Connection;

use crate::measure::{Figure, Result, interleaved, median};

pub(crate) const HAND_OVER: &str = "hand-over to a process, SQLite";

/// The pairs in a round. They are enough for each round to pay for its share of the checkpoints, the
/// sweeps and the reservations of fences.
const PAIRS: u32 = 2000;

/// Compares a pair with two prepared transactions of one row each, which are not synced. The
/// argument is the number of rounds.
pub(crate) fn pair(arguments: &[String]) -> Result<Vec<Figure>> {
    let rounds = arguments.first().map_or(Ok(25), |rounds| rounds.parse())?;
    let dir = tempfile::tempdir()?;
    let mut ours = Leased::open(dir.path())?;
    let bare = Connection::open(dir.path().join("bare.db"))?;
    bare.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
         CREATE TABLE lease (held INTEGER); INSERT INTO lease VALUES (0)",
    )?;
    let write =
        |held: u8| match bare.prepare_cached("UPDATE lease SET held = ?1")?.execute([held])? {
            1 => Result::Ok(()),
            rows => Err(format!("{rows} rows were updated").into()),
        };
    let rounds = interleaved(rounds, |contestant| {
        let began = Instant::now();
        for _ in 0..PAIRS {
            if contestant == 0 {
                ours.lock()?;
                ours.unlock()?;
            } else {
                write(1)?;
                write(0)?;
            }
        }
        Ok(began.elapsed().as_secs_f64() * 1e6 / f64::from(PAIRS))
    })?;
    let figure = |what: &str, of: fn([f64; 2]) -> f64| {
        Figure::new(format!("SQLite: {what}"), median(rounds.iter().copied().map(of)))
    };
    Ok(vec![
        figure("a pair, time of two bare transactions", |[ours, bare]| ours / bare),
        figure("a pair, µs", |[ours, _]| ours),
        figure("two bare transactions, µs", |[_, bare]| bare),
    ])
}

/// For how many milliseconds the holder sleeps while the other process waits, and the number of
/// rounds. After the long pause, the caches are cold and the processors sleep deeply.
const PAUSES: [(u64, usize); 2] = [(1, 600), (30, 60)];

/// Measures the time from the start of a release until another process has the lock, beside `flock`.
pub(crate) fn hand_over(arguments: &[String]) -> Result<Vec<Figure>> {
    if let [dir] = arguments {
        return wait(dir.as_ref()).map(|()| Vec::new());
    }
    let dir = tempfile::tempdir()?;
    let mut locks = both_locks(dir.path())?;
    let mut waiter = Waiter::start(dir.path())?;
    let mut figures = Vec::new();
    for (pause, rounds) in PAUSES {
        let rounds = interleaved::<2>(rounds, |contestant| {
            locks[contestant].lock()?;
            waiter.order(contestant)?;
            #[expect(clippy::disallowed_methods, reason = "the pause is part of what is measured")]
            thread::sleep(Duration::from_millis(pause));
            let released = now()?;
            locks[contestant].unlock()?;
            let waited = waiter.answer()?.checked_sub(released);
            Ok(waited.ok_or("the lock was granted while it was held")?.as_secs_f64() * 1e6)
        })?;
        for (contestant, lock) in ["SQLite", "flock"].into_iter().enumerate() {
            let what = format!("{lock}: hand-over to a process after {pause} ms, µs");
            figures.push(Figure::new(what, median(rounds.iter().map(|round| round[contestant]))));
        }
    }
    Ok(figures)
}

/// Runs in the other process. Each byte names a lock, and the answer is the time of its grant.
fn wait(dir: &Path) -> Result<()> {
    let mut locks = both_locks(dir)?;
    for order in io::stdin().lock().bytes() {
        let lock = &mut locks[usize::from(order?)];
        lock.lock()?;
        let granted = now()?;
        lock.unlock()?;
        println!("{}", granted.as_nanos());
    }
    Ok(())
}

/// Reads the only clock of std that two processes can compare.
fn now() -> Result<Duration> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?)
}

/// The other process. Dropping this value kills it.
struct Waiter {
    process: Child,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Waiter {
    fn start(dir: &Path) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.args(["once", HAND_OVER]).arg(dir).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn()?;
        let answers = process.stdout.take().ok_or("the waiter has no stdout")?;
        Ok(Self { process, answers: BufReader::new(answers).lines() })
    }

    fn order(&mut self, lock: usize) -> Result<()> {
        let orders = self.process.stdin.as_mut().ok_or("the waiter has no stdin")?;
        Ok(orders.write_all(&[lock.try_into()?])?)
    }

    fn answer(&mut self) -> Result<Duration> {
        Ok(Duration::from_nanos(self.answers.next().ok_or("the waiter ended early")??.parse()?))
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

trait Contestant {
    fn lock(&mut self) -> Result<()>;
    fn unlock(&mut self) -> Result<()>;
}

fn both_locks(dir: &Path) -> Result<[Box<dyn Contestant>; 2]> {
    Ok([Box::new(Leased::open(dir)?), Box::new(File::create(dir.join("flock"))?)])
}

impl Contestant for File {
    fn lock(&mut self) -> Result<()> {
        Ok(Self::lock(self)?)
    }

    fn unlock(&mut self) -> Result<()> {
        Ok(Self::unlock(self)?)
    }
}

/// A lock in SQLite, whose fences have to rise.
struct Leased {
    lock: RemoteLock,
    lease: Option<RemoteLease>,
    fence: u64,
}

impl Leased {
    fn open(dir: &Path) -> Result<Self> {
        let lock = Locks::new(Sqlite::open(dir.join("locks.db"))?).mutex("job")?;
        Ok(Self { lock, lease: None, fence: 0 })
    }
}

impl Contestant for Leased {
    fn lock(&mut self) -> Result<()> {
        let fence = self.lease.insert(self.lock.lock()?).fence().value();
        if fence <= self.fence {
            return Err(format!("the fence {fence} came after {}", self.fence).into());
        }
        self.fence = fence;
        Ok(())
    }

    fn unlock(&mut self) -> Result<()> {
        let released = self.lease.take().ok_or("the lock is not held")?.release()?;
        if released == Released::InTime { Ok(()) } else { Err(format!("{released:?}").into()) }
    }
}
