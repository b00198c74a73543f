//! Takes snapshots at random times, and writes their sum into two files.

use core::fmt::Display;
use core::hash::BuildHasher;
use core::mem;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::fs::{self, File};
use std::hash::RandomState;
use std::io::{self, Write};
use std::path::{self, Path, PathBuf};
use std::process;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::blame::Blame;
use crate::{snapshot, system};

/// Samples all waits until the result is dropped, as `LOCKSET_PROFILE` does for a whole run.
///
/// The file `path` gets a table of the lines that cause the most waiting, each with the lines that
/// waited. A second file, with `.folded` added to the name, gets the same as folded stacks, in
/// microseconds. Both are replaced every second and at the end, so a program that is killed leaves
/// a profile too. If they cannot be written, one message on stderr says why.
///
/// Several holders share the blame for a wait, by their permits. If the only holder of a mutex or an
/// `RwLock` of threads waits for another lock, the blame passes to the holders of that lock.
///
/// There are up to 200 samples a second. With many waiters there are fewer, so that sampling takes
/// about 2 % of one processor at most.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&dir).unwrap();
/// let _profile = lockset::diagnostics::profile("locks.txt");
/// ```
pub fn profile(path: impl AsRef<Path>) -> Profiler {
    let path = path.as_ref();
    let is_over = Arc::new(AtomicBool::new(false));
    let thread = start(path, Arc::clone(&is_over)).inspect_err(|error| complain(path, error)).ok();
    Profiler { thread, is_over, process: process::id() }
}

/// The guard of [`profile`]. Dropping it ends the sampling, and writes the files.
#[derive(Debug)]
#[must_use = "dropping the guard ends the profile"]
pub struct Profiler {
    thread: Option<JoinHandle<()>>,
    is_over: Arc<AtomicBool>,
    process: u32,
}

impl Drop for Profiler {
    fn drop(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        // In a forked child, the thread and the files belong to the parent.
        if self.process != process::id() || system::module::was_killed(&thread) {
            return mem::forget(thread);
        }
        // Relaxed: the flag carries no data, and `unpark` makes the thread see it.
        self.is_over.store(true, Relaxed);
        thread.thread().unpark();
        // If the thread has panicked, the panic hook has shown that.
        let _ = thread.join();
    }
}

/// The mean pause between two samples. It gives a run of one second a useful number of them.
const PAUSE: Duration = Duration::from_millis(5);
/// The mean pause is at least this many times as long as a sample takes.
const PAUSE_PER_COST: u32 = 50;
/// A sample that is later than this does not stand for all that time: the process was stopped.
const LATEST: Duration = Duration::from_millis(100);
const SAVE_EVERY: Duration = Duration::from_secs(1);

fn start(path: &Path, is_over: Arc<AtomicBool>) -> io::Result<JoinHandle<()>> {
    // The program may change its directory.
    let path = path::absolute(path)?;
    save(&path, &Blame::default())?;
    system::spawn("lockset-profile", move || sample(&path, &is_over))
}

fn sample(path: &Path, is_over: &AtomicBool) {
    let mut has_complained = false;
    let mut save = |blame: &Blame| {
        if let Err(error) = save(path, blame)
            && !mem::replace(&mut has_complained, true)
        {
            complain(path, &error);
        }
    };
    let mut blame = Blame::default();
    let mut sampled = Instant::now();
    let mut saved = sampled;
    // The lower of two costs counts, because a sample may have been preempted.
    let mut costs = [Duration::ZERO; 2];
    loop {
        // A fixed pause could keep step with a periodic holder, and always miss it.
        let percent = 50 + (random() % 101) as u32;
        let pause = PAUSE.max(costs[0].min(costs[1]) * PAUSE_PER_COST) * percent / 100;
        #[allow(clippy::disallowed_methods, reason = "a sample is due at a time")]
        thread::park_timeout(pause);
        // Relaxed: see `drop`.
        if is_over.load(Relaxed) {
            return save(&blame);
        }
        let before = mem::replace(&mut sampled, Instant::now());
        blame.add(&snapshot(), (sampled - before).min(pause + LATEST));
        costs = [costs[1], sampled.elapsed()];
        if sampled - saved >= SAVE_EVERY {
            save(&blame);
            saved = sampled;
        }
    }
}

fn save(path: &Path, blame: &Blame) -> io::Result<()> {
    replace(path, blame)?;
    replace(&with_suffix(path, ".folded"), blame.folded())
}

/// Replaces a file in one step, so that a reader never finds half of it.
fn replace(path: &Path, text: impl Display) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other(format!("{path:?} is a folder, a link or a special file")));
    }
    let temporary = with_suffix(path, &format!(".{:x}.tmp", random()));
    let written = File::create_new(&temporary)?.write_all(text.to_string().as_bytes());
    written.and_then(|()| rename(&temporary, path)).inspect_err(|_| {
        let _ = fs::remove_file(&temporary);
    })
}

/// Renames a file. Windows may refuse that while a reader has `to` open, so it gets about a second.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let retries = if cfg!(windows) { 100 } else { 0 };
    for _ in 0..retries {
        match fs::rename(from, to) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                system::pause(Duration::from_millis(10));
            }
            done => return done,
        }
    }
    fs::rename(from, to)
}

fn complain(path: &Path, error: &io::Error) {
    let advice = "name a plain file in a folder that this program may write to";
    system::say(format_args!("cannot write the profile {path:?}: {error}; {advice}"));
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn random() -> u64 {
    RandomState::new().hash_one(())
}
