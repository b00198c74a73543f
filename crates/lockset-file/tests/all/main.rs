//! Tests of the file lock, between threads, tasks and processes.
//!
//! The other processes run this program, too. A test starts a copy of the program and sends orders
//! to that copy, which is called a *peer*: see [`Peer`].
#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "some tests need Linux"))]

mod conformance;
mod elsewhere;
mod fenced;
mod file;
mod order;
mod process;
mod range;
mod record;
mod status;
mod tasks;

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{env, hint, thread};

use lockset_api::{Deadline, Fence, Optional};
use lockset_file::{FencedFile, FileGuard, FileLock, Options};
#[cfg(target_os = "linux")]
use lockset_file::{Mode, RangeLock};
use tempfile::TempDir;

/// The environment variable with the path of a peer's lock file.
const ADDRESS: &str = "LOCKSET_FILE_PEER";
/// The environment variable with a peer's options, for [`options`].
const OPTIONS: &str = "LOCKSET_FILE_OPTIONS";
/// Distinguishes a peer's answers from the output of the test runner.
const ANSWER: &str = "peer> ";

/// Returns a new directory, and the path of a lock file in it.
fn lock_file() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("lock");
    (dir, path)
}

/// Opens a lock on a new file, and returns it with the file's directory and path.
fn new_lock() -> (TempDir, PathBuf, FileLock) {
    let (dir, path) = lock_file();
    let lock = FileLock::open(&path).expect("opens");
    (dir, path, lock)
}

/// Parses options from the words `remove`, `record` and `strict`.
fn options(words: &str) -> Options {
    words.split_whitespace().fold(Options::new(), |options, word| match word {
        "remove" => options.remove_on_release(),
        "record" => options.record("a peer"),
        "strict" => options.hand_overs(0),
        _ => panic!("unknown option {word:?}"),
    })
}

/// A separate process that executes orders. Dropping the `Peer` kills the process.
struct Peer {
    child: Child,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Peer {
    fn start(path: &Path, options: &str) -> Self {
        let mut child = Command::new(env::current_exe().expect("the test has a program"))
            .args(["--exact", "peer_entry_point", "--ignored", "--nocapture", "--test-threads=1"])
            .env(ADDRESS, path)
            .env(OPTIONS, options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the test's program starts");
        let orders = child.stdin.take().expect("a pipe");
        let answers = BufReader::new(child.stdout.take().expect("a pipe"));
        let mut peer = Self { child, orders, answers };
        assert_eq!(peer.answer(), "ready");
        peer
    }

    /// Starts a peer and sends it `order`, which must make the peer take the lock.
    fn holding(path: &Path, order: &str) -> Self {
        let mut peer = Self::start(path, "");
        assert_eq!(peer.ask(order), "held");
        peer
    }

    fn id(&self) -> u32 {
        self.child.id()
    }

    fn ask(&mut self, order: &str) -> String {
        self.send(order);
        self.answer()
    }

    fn send(&mut self, order: &str) {
        writeln!(self.orders, "{order}").expect("the peer reads");
    }

    fn answer(&mut self) -> String {
        let mut line = String::new();
        loop {
            line.clear();
            let length = self.answers.read_line(&mut line).expect("a readable pipe");
            assert_ne!(length, 0, "the peer has ended");
            if let Some(answer) = line.strip_prefix(ANSWER) {
                return answer.trim().to_owned();
            }
        }
    }

    fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The code that a peer runs. In any other process, this test does nothing.
#[test]
#[ignore = "the entry point of a child process"]
fn peer_entry_point() {
    let Ok(path) = env::var(ADDRESS) else { return };
    let lock = options(&env::var(OPTIONS).unwrap_or_default()).open(&path).expect("opens");
    let mut guard = None;
    #[cfg(target_os = "linux")]
    let ranges = RangeLock::open(&path).expect("opens");
    #[cfg(target_os = "linux")]
    let mut range = None;
    say("ready");
    for order in io::stdin().lines() {
        let order = order.expect("the test still writes");
        // The third word may be a path with spaces.
        match order.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["lock"] => hold(&mut guard, Some(lock.lock().expect("locks"))),
            ["read"] => hold(&mut guard, Some(lock.read().expect("locks"))),
            ["try"] => hold(&mut guard, lock.try_lock().optional().expect("locks")),
            ["try_read"] => hold(&mut guard, lock.try_read().optional().expect("locks")),
            #[cfg(target_os = "linux")]
            ["lock_range" | "try_range", start, end] => {
                let bound = |word: &str| word.parse::<u64>().expect("a number");
                let bytes = bound(start)..bound(end);
                range = if order.starts_with("try") {
                    ranges.try_lock(bytes, Mode::Exclusive).optional().expect("no error")
                } else {
                    Some(ranges.lock(bytes, Mode::Exclusive).expect("locks"))
                };
                say(if range.is_some() { "held" } else { "busy" });
            }
            ["release"] => {
                guard = None;
                #[cfg(target_os = "linux")]
                drop(range.take());
                say("released");
            }
            ["sections", times, marker] => {
                let times = times.parse().expect("a number");
                say(&sections(&lock, times, Path::new(marker)).to_string());
            }
            ["naive_sections", times, marker] => {
                let times = times.parse().expect("a number");
                let lock = || Naive::lock(Path::new(&path));
                say(&sections_of(lock, times, Path::new(marker)).to_string());
            }
            ["create_new"] => {
                File::create_new(&path).expect("the file must not exist yet");
                say("held");
            }
            ["write_fenced", first, file] => {
                let file = FencedFile::open(file).expect("opens");
                for fence in first.parse().expect("a number").. {
                    file.write(Fence::new(fence), fenced::content(fence)).expect("accepted");
                    say(&fence.to_string());
                }
            }
            ["cycle"] => {
                say("cycling");
                loop {
                    drop(lock.lock().expect("locks"));
                }
            }
            _ => panic!("unknown order {order:?}"),
        }
    }
}

fn hold(guard: &mut Option<FileGuard>, granted: Option<FileGuard>) {
    say(if granted.is_some() { "held" } else { "busy" });
    *guard = granted.or(guard.take());
}

fn say(answer: &str) {
    let mut out = io::stdout();
    writeln!(out, "\n{ANSWER}{answer}").and_then(|()| out.flush()).expect("the test still reads");
}

/// Returns whether a try of std has found another holder. Panics for any other error.
#[track_caller]
fn is_busy(tried: Result<(), fs::TryLockError>) -> bool {
    match tried {
        Ok(()) => false,
        Err(fs::TryLockError::WouldBlock) => true,
        Err(error) => panic!("cannot try the lock: {error:?}"),
    }
}

/// Runs `times` critical sections. Each section creates the file `marker` and removes it. Returns
/// how often the file existed already, because another process was in its critical section.
fn sections(lock: &FileLock, times: usize, marker: &Path) -> usize {
    sections_of(|| lock.lock().expect("locks"), times, marker)
}

/// Like [`sections`], for any lock.
fn sections_of<G>(lock: impl Fn() -> G, times: usize, marker: &Path) -> usize {
    let second_holders = (0..times).filter(|_| {
        let _guard = lock();
        let is_second = match File::create_new(marker) {
            Ok(_) => false,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => true,
            Err(error) => panic!("cannot create {}: {error}", marker.display()),
        };
        // Lets other processes run, so that they can find the file.
        thread::yield_now();
        let _ = fs::remove_file(marker);
        is_second
    });
    second_holders.count()
}

/// A naive lock that removes its file at each unlock. After locking, it does not check whether the
/// path still leads to the locked file.
struct Naive {
    path: PathBuf,
    file: File,
}

impl Naive {
    fn lock(path: &Path) -> Self {
        let mut options = File::options();
        let file = options.write(true).create(true).truncate(false).open(path).expect("opens");
        file.lock().expect("locks");
        Self { path: path.into(), file }
    }
}

impl Drop for Naive {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
        self.file.unlock().expect("unlocks");
    }
}

/// Waits until another thread or process has made `is_so` true.
fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed().as_secs() < 60, "timed out: {what}");
        thread::yield_now();
    }
}

/// Runs `work` while `threads` other threads repeat `disturb`.
fn meanwhile<D, T>(threads: usize, disturb: impl Fn() -> D + Sync, work: impl FnOnce() -> T) -> T {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                // Relaxed: a stop flag, which carries no data.
                while !is_over.load(Relaxed) {
                    disturb();
                }
            });
        }
        let done = work();
        is_over.store(true, Relaxed); // Relaxed: as above.
        done
    })
}

/// Spins for a random number of steps, at most `most`. The caller's next action thus happens at a
/// random point in the work of another process.
fn spin_at_random(most: u32) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    (0..now.subsec_nanos() % most).for_each(|_| hint::spin_loop());
}

/// Polls a future with a waker that does nothing.
fn poll_once<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Polls a task's request once, and returns the request. Call this only while the lock is held, so
/// that the request joins the queue.
fn queued<F: Future>(request: F) -> Pin<Box<F>> {
    let mut request = Box::pin(request);
    assert!(poll_once(request.as_mut()).is_pending(), "granted too early");
    request
}

fn soon() -> Deadline {
    Deadline::after(Duration::from_millis(20))
}

fn late() -> Deadline {
    Deadline::after(Duration::from_secs(3600))
}

/// Returns how many waiters the lock has, in this process and in others.
fn waiting(lock: &FileLock) -> usize {
    lock.status().expect("a readable status").waiting.len()
}

/// Returns whether a thread of this process is blocked in the kernel, waiting for an exclusive lock
/// on this file.
///
/// While other locks come and go, `/proc/locks` may omit a line. So call this function repeatedly,
/// with [`until`].
#[cfg(target_os = "linux")]
fn asks_the_kernel(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let inode = fs::metadata(path).expect("the file must exist").ino();
    let asks = format!("-> FLOCK  ADVISORY  WRITE {} ", std::process::id());
    let file = format!(":{inode} ");
    let all = fs::read_to_string("/proc/locks").expect("a readable status");
    all.lines().any(|line| line.contains(&asks) && line.contains(&file))
}

/// Counts the helper threads of this process. A helper sleeps in the kernel on behalf of a task, or
/// on behalf of a thread that waits with a deadline.
fn helpers() -> usize {
    threads("lockset-file")
}

fn threads(name: &str) -> usize {
    let tasks = fs::read_dir("/proc/self/task").expect("this process has threads");
    let names = tasks.flatten().map(|task| fs::read_to_string(task.path().join("comm")));
    names.flatten().filter(|found| found.trim_end() == name).count()
}
