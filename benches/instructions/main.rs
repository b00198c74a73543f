//! Runs one *path* a given number of times. A path is an operation on a lock that no other thread
//! uses. Callgrind, a Valgrind tool, counts the instructions that the process executes.
//!
//! `cargo xtask bench --only instructions` runs a path N times and 2N times. The difference of the
//! two counts, divided by N, is the cost of one run. That cost excludes the start of the process
//! and the creation of the lock. The cost of the loop itself is subtracted, too.
//!
//! # Limits of these numbers
//!
//! - These numbers do not say how fast a lock is. Every instruction counts as one, but an atomic
//!   exchange takes as long as many ordinary instructions, and a system call takes as long as
//!   hundreds of them. So exchanges and system calls have columns of their own in the table of
//!   results. Fetching a cache line from another processor also costs time, but that cost does not
//!   show in these numbers at all.
//! - Only executed instructions count, so the size of the code does not show.

#![cfg_attr(not(unix), allow(dead_code, reason = "the paths of files need Unix"))]

#[cfg(unix)]
mod files;
mod mutexes;
mod path;
mod rwlocks;
mod semaphores;
mod tasks;

use std::env;
use std::process::ExitCode;
use std::time::Duration;

use path::{Group, NOTHING, Path};

const GROUPS: &[&[Group]] = &[
    mutexes::GROUPS,
    rwlocks::GROUPS,
    semaphores::GROUPS,
    tasks::GROUPS,
    #[cfg(unix)]
    files::GROUPS,
];

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let groups = [&NOTHING].into_iter().chain(GROUPS.iter().copied().flatten());
    let name = |group: &Group, path: &Path| format!("{}: {}", group.what, path.who);
    let mut paths =
        groups.flat_map(|group| group.paths.iter().map(move |path| (name(group, path), path)));
    match words[..] {
        ["list"] => {
            paths.for_each(|(name, _)| println!("{name}"));
            ExitCode::SUCCESS
        }
        ["wait"] => {
            // A sleep with a deadline reads the system's clock, which no uncontended path does.
            let mutex = lockset_mutex::Mutex::new(());
            let _guard = mutex.lock();
            assert!(mutex.try_lock_for(Duration::from_millis(200)).is_none());
            ExitCode::SUCCESS
        }
        [what, times] => {
            let path = paths.find(|(name, _)| name == what);
            let (Some((_, path)), Ok(times)) = (path, times.parse()) else {
                eprintln!("instructions: no path `{what}`, or `{times}` is not a number");
                return ExitCode::from(2);
            };
            (path.run)(times);
            ExitCode::SUCCESS
        }
        _ => {
            eprintln!("usage: instructions list | instructions wait | instructions PATH TIMES");
            ExitCode::from(2)
        }
    }
}
