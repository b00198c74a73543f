//! `old-and-new OLD NEW` lets two versions of the command `lockset` share each kind of lock, as
//! they do while a fleet is updated one machine at a time.
//!
//! Each version must keep the other out and hand the lock over to it. Fences must rise across both,
//! and a job must run once in a slot.

#![allow(clippy::disallowed_methods, reason = "other processes send no notification")]

use std::error::Error;
use std::io::{BufRead, BufReader, Read};
use std::panic::catch_unwind;
use std::path::{self, Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant, SystemTime};
use std::{env, fs, thread};

use serde_json::Value;
use servers::Server;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// How long any wait may take. This only guards against hanging.
const PATIENCE: Duration = Duration::from_secs(60);
/// The exit code if the lock is busy.
const BUSY: i32 = 75;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    File,
    Sqlite,
    Redis,
    Quorum,
    MariaDb,
    Postgres,
    Etcd,
    ZooKeeper,
}

/// The name of each check, its kind of lock, and the end of the lock's URL.
const KINDS: &[(&str, Kind, &str)] = &[
    ("a lock file", Kind::File, "job.lock"),
    ("SQLite", Kind::Sqlite, "#job"),
    ("Redis", Kind::Redis, "#job"),
    ("a quorum of Redis servers", Kind::Quorum, "#job"),
    ("MariaDB", Kind::MariaDb, "#job"),
    ("PostgreSQL", Kind::Postgres, "#job"),
    ("etcd", Kind::Etcd, "#job"),
    ("ZooKeeper", Kind::ZooKeeper, "#job"),
    ("plain keys in Redis", Kind::Redis, PLAIN_KEYS),
    ("plain keys in a quorum", Kind::Quorum, PLAIN_KEYS),
    ("a prefix in Redis", Kind::Redis, "?prefix=app:#job"),
    ("a prefix in etcd", Kind::Etcd, "?prefix=app/#job"),
    ("rows in PostgreSQL", Kind::Postgres, "?leases=rows#job"),
    // The last release refuses an encoded name on most other servers.
    ("an encoded name in SQLite", Kind::Sqlite, "#order%2317"),
    ("an encoded name in Redis", Kind::Redis, "#Gr%C3%B6%C3%9Fe"),
];

const PLAIN_KEYS: &str = "?keys=plain#job";

fn main() -> ExitCode {
    let programs: Vec<_> = env::args_os().skip(1).map(path::absolute).collect();
    let [Ok(old), Ok(new)] = &programs[..] else {
        eprintln!("usage: old-and-new OLD NEW, the paths of two versions of the command lockset");
        return ExitCode::from(2);
    };
    let version = Command::new(old).arg("--version").output().expect("OLD should start").stdout;
    let version = String::from_utf8_lossy(version.trim_ascii());
    let mut failed = 0;
    for &(name, kind, ending) in KINDS {
        // If one kind of lock fails, the others are still checked.
        let done = catch_unwind(|| {
            // Each version has to use the tables and keys that the other one has created.
            let done = check(kind, ending, old, new).and_then(|()| check(kind, ending, new, old));
            done.map_err(|error| eprintln!("{error:?}"))
        });
        let is_done = matches!(done, Ok(Ok(())));
        println!(
            "{} {version} and the new version share {name}",
            if is_done { "ok    " } else { "FAILED" }
        );
        failed += u8::from(!is_done);
    }
    ExitCode::from(failed)
}

/// Checks one kind of lock on a fresh server, which `first` sets up.
fn check(kind: Kind, ending: &str, first: &Path, second: &Path) -> Result {
    let dir = tempfile::tempdir()?;
    let servers = start(kind)?;
    let urls: Vec<_> = servers.iter().map(|server| &*server.url).collect();
    let url = match kind {
        Kind::File => ending.to_owned(),
        Kind::Sqlite => format!("sqlite:locks.db{ending}"),
        Kind::Quorum => format!("redlock:{}{ending}", urls.join(",")),
        _ => format!("{}{ending}", urls[0]),
    };
    let has_queue = kind != Kind::Quorum && ending != PLAIN_KEYS;
    let lock = Lock { has_queue, url, dir: dir.path().to_owned() };

    lock.hand_over(first, second)?;
    lock.hand_over(second, first)?;
    if kind != Kind::File {
        let fences = fs::read_to_string(lock.dir.join("fences"))?;
        let fences = fences.lines().map(|line| Ok(line.parse()?)).collect::<Result<Vec<u64>>>()?;
        assert_eq!(fences.len(), 4);
        assert!(fences.is_sorted_by(|earlier, later| earlier < later), "fences: {fences:?}");
    }
    lock.run_once("a", first, second)?;
    lock.run_once("b", second, first)
}

fn start(kind: Kind) -> Result<Vec<Server>> {
    Ok(match kind {
        Kind::File | Kind::Sqlite => Vec::new(),
        Kind::Redis => vec![servers::redis()?],
        Kind::Quorum => vec![servers::redis()?, servers::redis()?, servers::redis()?],
        Kind::MariaDb => vec![servers::mariadb()?],
        Kind::Postgres => vec![servers::postgres()?],
        Kind::Etcd => vec![servers::etcd()?],
        Kind::ZooKeeper => vec![servers::zookeeper()?],
    })
}

/// A lock, and the directory in which its commands run.
struct Lock {
    /// Without a queue, waiters poll, and `status` does not show them.
    has_queue: bool,
    url: String,
    dir: PathBuf,
}

impl Lock {
    /// Checks that `first` keeps `second` out, and that `second` gets the lock afterwards.
    fn hand_over(&self, first: &Path, second: &Path) -> Result {
        const HOLD: &str = "echo $LOCKSET_FENCE >>fences; : >inside; echo in; read end; rm inside";
        const FOLLOW: &str = "echo $LOCKSET_FENCE >>fences; ! test -e inside";

        let mut hold = self.command(first, "run");
        hold.args([&self.url, "-c", HOLD]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = Process(hold.spawn()?);
        let said = first_line(holder.0.stdout.as_mut())?;
        assert_eq!(said, "in\n", "the first version gets no lock");

        let tried = self.command(second, "run").args(["-n", &self.url, "true"]).output()?;
        assert_eq!(tried.status.code(), Some(BUSY), "the second is not kept out: {tried:?}");
        assert_eq!(self.status(second)?["held"], true, "the second does not see the holder");

        let mut follow = self.command(second, "run");
        follow.args(["--json", &self.url, "-c", FOLLOW]).stderr(Stdio::piped());
        let mut waiter = Process(follow.spawn()?);
        let event: Value = serde_json::from_str(&first_line(waiter.0.stderr.as_mut())?)?;
        assert_eq!(event["event"], "waiting", "{event}");
        if self.has_queue {
            self.wait_for_a_waiter(first)?;
        }

        // The holder's command ends with its input.
        drop(holder.0.stdin.take());
        assert!(holder.0.wait()?.success(), "the first version has lost its lock");
        assert!(waiter.0.wait()?.success(), "the lock was not handed over, or too early");
        Ok(())
    }

    /// Checks that `second` skips a job that `first` has run in this slot.
    fn run_once(&self, job: &str, first: &Path, second: &Path) -> Result {
        // The slot began six hours ago, so it does not end between the two calls.
        let hour = (SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 3600 - 6) % 24;
        for (program, expected) in [(first, "ran\n"), (second, "")] {
            let mut once = self.command(program, "once");
            once.args(["--every", "1d", "--at", &format!("{hour:02}:00")]);
            let output = once.args([&format!("{}-{job}", self.url), "echo", "ran"]).output()?;
            assert!(output.status.success(), "{output:?}");
            assert_eq!(String::from_utf8(output.stdout)?, expected, "{}", program.display());
        }
        Ok(())
    }

    fn wait_for_a_waiter(&self, program: &Path) -> Result {
        let began = Instant::now();
        while self.status(program)?["waiters"][0].is_null() {
            assert!(began.elapsed() < PATIENCE, "the first version does not see the waiter");
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn status(&self, program: &Path) -> Result<Value> {
        let mut status = Command::new(program);
        let output =
            status.current_dir(&self.dir).args(["status", "--json", &self.url]).output()?;
        assert!(output.status.success(), "{output:?}");
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Returns a call of `run` or `once`, whose lease outlasts the stalls of a busy machine.
    fn command(&self, program: &Path, verb: &str) -> Command {
        let seconds = PATIENCE.as_secs().to_string();
        let mut command = Command::new(program);
        command.current_dir(&self.dir).env("SHELL", "/bin/sh");
        command.args([verb, "--wait", &seconds, "--ttl", "30"]);
        command
    }
}

/// A process that is killed if a check fails.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Blocks until a process has written a line to the pipe, or has ended.
fn first_line(pipe: Option<impl Read>) -> Result<String> {
    let mut line = String::new();
    BufReader::new(pipe.ok_or("there is no pipe")?).read_line(&mut line)?;
    Ok(line)
}
