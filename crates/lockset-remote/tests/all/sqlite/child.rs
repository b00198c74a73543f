//! A child process that uses the same database as the test. It reads the test's orders from its
//! standard input, and writes the answers to its standard output.

use std::env;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child as Process, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use lockset_api::{Deadline, Error, Optional};
use lockset_remote::{Locks, RemoteLease, sqlite::Sqlite};

/// The environment variable with the path of the database. If it is set, the process acts as a
/// child.
const DATABASE: &str = "LOCKSET_SQLITE_CHILD";

/// The prefix of each answer. It distinguishes the answers from the output of the test harness.
const ANSWER: &str = "answer: ";

pub(crate) struct Child {
    process: Process,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Child {
    pub(crate) fn start(database: &Path) -> Self {
        Self::start_by(&[], database)
    }

    /// Starts a child through another program, such as `unshare`.
    pub(crate) fn start_by(by: &[&str], database: &Path) -> Self {
        let child = env::current_exe().unwrap();
        let child = child.to_str().unwrap();
        let rest = [
            "--exact",
            "sqlite::child::child_entry_point",
            "--ignored",
            "--nocapture",
            "--test-threads=1",
        ];
        let mut words = by.iter().copied().chain([child]).chain(rest);
        let mut process = Command::new(words.next().unwrap())
            .args(words)
            .env(DATABASE, database)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{by:?} (package util-linux): {error}"));
        let (orders, answers) = (process.stdin.take().unwrap(), process.stdout.take().unwrap());
        let mut child = Self { process, orders, answers: BufReader::new(answers) };
        assert_eq!(child.answer().as_deref(), Some("ready"), "started by {by:?}");
        child
    }

    /// Starts a child that runs `mount` first, with these arguments. Only the child sees the mount.
    pub(crate) fn start_after_mount(arguments: &str, database: &Path) -> Self {
        let mount = format!("mount {arguments} && exec \"$0\" \"$@\"");
        Self::start_by(&["unshare", "--map-root-user", "--mount", "sh", "-c", &mount], database)
    }

    pub(crate) fn tell(&mut self, order: &str) {
        writeln!(self.orders, "{order}").unwrap();
    }

    /// Returns the child's next answer, or `None` if the child has ended.
    pub(crate) fn answer(&mut self) -> Option<String> {
        let mut line = String::new();
        loop {
            line.clear();
            if self.answers.read_line(&mut line).unwrap() == 0 {
                return None;
            }
            // A killed child may have left an incomplete answer.
            if let Some(answer) = line.strip_prefix(ANSWER).and_then(|line| line.strip_suffix('\n'))
            {
                return Some(answer.to_owned());
            }
        }
    }

    pub(crate) fn ask(&mut self, order: &str) -> String {
        self.tell(order);
        self.answer().expect("an answer")
    }

    /// Waits for a grant, and returns its fence.
    pub(crate) fn granted(&mut self) -> u64 {
        let answer = self.answer().expect("an answer");
        answer.strip_prefix("held ").unwrap_or_else(|| panic!("{answer}")).parse().unwrap()
    }

    #[cfg(unix)]
    pub(crate) fn pid(&self) -> rustix::process::Pid {
        rustix::process::Pid::from_child(&self.process)
    }

    /// Kills the child with SIGKILL. Returns once the child has ended.
    pub(crate) fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn say(answer: &str) {
    let mut out = io::stdout().lock();
    writeln!(out, "\n{ANSWER}{answer}")
        .and_then(|()| out.flush())
        .expect("the test reads the answers");
}

/// This is not a real test, but the main function of a child process. In any other process, it does
/// nothing.
#[test]
#[ignore = "the entry point of a child process"]
fn child_entry_point() {
    let Ok(database) = env::var(DATABASE) else { return };
    let (mut opened, mut held) = (None, Vec::new());
    say("ready");
    for order in io::stdin().lines() {
        let order = order.unwrap();
        let mut answer = || {
            if opened.is_none() {
                opened = Some(Locks::new(Sqlite::open(&database)?));
            }
            obey(&order, opened.as_ref().unwrap(), &mut held)
        };
        say(&answer().unwrap_or_else(|error| format!("{error:?}")));
    }
}

/// Carries out an order, and returns the answer. `held` contains the leases that earlier orders
/// have acquired.
fn obey(order: &str, locks: &Locks, held: &mut Vec<RemoteLease>) -> Result<String, Error> {
    let words: Vec<_> = order.split(' ').collect();
    let millis = |ttl: &str| Duration::from_millis(ttl.parse().unwrap());
    let lease = match words[..] {
        ["lock", name, ttl] => locks.mutex(name)?.with_ttl(millis(ttl))?.lock()?,
        ["read", name, ttl] => locks.rw_lock(name)?.with_ttl(millis(ttl))?.read()?,
        ["try", name] => match locks.mutex(name)?.try_lock().optional()? {
            Some(lease) => lease,
            None => return Ok("busy".into()),
        },
        ["resume", ..] => locks.resume(words[1..].join(" ").replace('|', "\n").parse()?)?,
        // An answer must be one line, so the lines of the ticket are joined.
        ["ticket"] => return Ok(held.pop().unwrap().into_ticket().to_string().replace('\n', "|")),
        ["release"] => return held.pop().unwrap().release().map(|()| "released".into()),
        ["churn", seed] => churn(locks, seed.parse().unwrap()),
        _ => panic!("unknown order {order:?}"),
    };
    let fence = lease.fence();
    held.push(lease);
    Ok(format!("held {fence}"))
}

/// The TTL in [`churn`]: how long a lease lasts at most after its holder was killed.
const CHURN_TTL: Duration = Duration::from_millis(300);

/// Acquires and releases locks in several ways until the process is killed, and reports each grant.
fn churn(locks: &Locks, seed: u64) -> ! {
    let lock = locks.mutex("a").unwrap().with_ttl(CHURN_TTL).unwrap();
    let both = locks.mutex_of_all(&["b", "a"]).unwrap().with_ttl(CHURN_TTL).unwrap();
    let readers = locks.rw_lock("a").unwrap().with_ttl(CHURN_TTL).unwrap();
    let mut random = fastrand::Rng::with_seed(seed);
    loop {
        let soon = Deadline::after(Duration::from_millis(random.u64(..16)));
        let (names, acquire) = match random.u8(..4) {
            0 => ("ab", both.request(Deadline::NEVER)),
            1 => ("a", readers.request_shared(Deadline::NEVER)),
            2 => ("a", lock.request(soon)),
            _ => ("a", lock.request(Deadline::NEVER)),
        };
        // Some requests fail: on a busy machine, the short lease may expire before the answer
        // arrives.
        if let Ok(lease) = lockset_api::block_on(acquire) {
            say(&format!("{names} {}", lease.fence()));
            drop(lease.release());
        }
    }
}
