//! Three processes share a counter, and one of them is killed while it holds the lock.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

use lockset::remote::url::encode;
use lockset::{Lock, Opened};

#[test]
fn processes_count_exactly_by_a_file_lock() {
    count_by(|folder| format!("file:{folder}/lock"));
}

#[test]
fn processes_count_exactly_by_a_sqlite_lease() {
    count_by(|folder| format!("sqlite:{folder}/locks.db#counter"));
}

/// How often a process adds one for each order.
const TIMES: u32 = 40;

fn count_by(url: fn(&str) -> String) {
    let folder = tempfile::tempdir().unwrap();
    let (url, counter) = (url(&encode(folder.path().to_str().unwrap())), folder.path().join("n"));
    let count = || fs::read_to_string(&counter).unwrap().parse::<u32>().unwrap();
    fs::write(&counter, "0").unwrap();
    let mut all = [(); 3].map(|()| Counter::start(&url, counter.to_str().unwrap()));
    all.iter_mut().for_each(|one| one.tell("count"));
    all.iter_mut().for_each(Counter::until_done);
    assert_eq!(count(), 3 * TIMES);

    let [killed, others @ ..] = &mut all;
    killed.tell("hold");
    killed.until_done();
    for other in &mut *others {
        other.tell("fail to lock");
        other.until_done();
        other.tell("count");
    }
    killed.0.kill().unwrap();
    others.iter_mut().for_each(Counter::until_done);
    assert_eq!(count(), 5 * TIMES);
}

/// This is not a real test, but the main function of the three processes.
#[test]
#[ignore = "the entry point of a child process"]
fn counter_entry_point() {
    let (Ok(url), Ok(file)) = (env::var(URL), env::var(FILE)) else { return };
    match lockset::open(&url).unwrap() {
        Opened::File(lock) => obey(&lock, &file),
        other => {
            // The test would hang if it had to wait for an hour. Only macOS has to wait for the
            // lease.
            let ttl = Duration::from_secs(if cfg!(target_os = "macos") { 10 } else { 3600 });
            obey(&other.into_lease_lock().unwrap().with_ttl(ttl).unwrap(), &file);
        }
    }
}

fn obey(lock: &impl Lock<Error = lockset::Error>, file: &str) {
    let mut held = Vec::new();
    println!("\n{DONE}");
    for order in io::stdin().lines() {
        match &*order.unwrap() {
            "hold" => held.push(lock.lock().unwrap()),
            "fail to lock" => {
                assert!(lock.try_lock().is_err_and(|error| error.is_busy()), "two holders")
            }
            _ => (0..TIMES).for_each(|_| {
                let _guard = lock.lock().unwrap();
                let count: u32 = fs::read_to_string(file).unwrap().parse().unwrap();
                thread::yield_now();
                fs::write(file, (count + 1).to_string()).unwrap();
            }),
        }
        println!("\n{DONE}");
    }
}

const URL: &str = "LOCKSET_COUNTER_URL";
const FILE: &str = "LOCKSET_COUNTER_FILE";
const DONE: &str = "the order is done";

struct Counter(Child, BufReader<ChildStdout>);

impl Counter {
    /// Returns once the process has opened its lock.
    fn start(url: &str, file: &str) -> Self {
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args(["--exact", "counter::counter_entry_point", "--ignored", "--nocapture"])
            .envs([(URL, url), (FILE, file)]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(child.stdout.take().unwrap());
        let mut counter = Self(child, answers);
        counter.until_done();
        counter
    }

    fn tell(&mut self, order: &str) {
        writeln!(self.0.stdin.as_ref().unwrap(), "{order}").unwrap();
    }

    fn until_done(&mut self) {
        assert!((&mut self.1).lines().any(|line| line.unwrap() == DONE), "the process has ended");
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
