//! Planted slow holders. With `LOCKSET_PROFILE`, the table has to begin with the marked lines.

use std::sync::LazyLock;
use std::{fs, thread};

use lockset::{AsyncMutex, Keyed, Mutex, RwLock, Semaphore, block_on};

use crate::child::{marked, named, running, stderr_of};
use crate::{nap, until};

/// Repeats `slow` on one thread and `quick` on three, until the first row has enough samples.
fn blames(slow: fn(), quick: fn()) {
    let mut command = running(|| {
        for step in [slow, quick, quick, quick] {
            thread::spawn(move || {
                loop {
                    step();
                    nap(2);
                }
            });
        }
        until(|| {
            let table = fs::read_to_string("locks").ok()?;
            let samples: u32 = table.lines().nth(3)?.split_whitespace().nth(2)?.parse().ok()?;
            (samples >= 40 && fs::metadata("locks.folded").ok()?.len() > 0).then_some(())
        });
    });
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(stderr_of(command.current_dir(&folder).env("LOCKSET_PROFILE", "locks")), "");
    let read = |name| fs::read_to_string(folder.path().join(name)).unwrap();
    let [holder, waiter] = ["holds", "waits"].map(|mark| marked(include_str!("profiles.rs"), mark));

    let table = read("locks");
    let rows: Vec<_> = table.lines().skip(3).collect();
    assert_eq!(named(rows[0], "taken at ", file!()), holder, "{table}");
    assert_eq!(named(rows[1], "wanted at ", file!()), waiter, "{table}");

    let folded = read("locks.folded");
    let stacks = folded.lines().map(|line| line.rsplit_once(' ').unwrap());
    let (widest, _) = stacks.max_by_key(|(_, micros)| micros.parse::<u64>().unwrap()).unwrap();
    let (root, rest) = widest.split_once(';').unwrap();
    assert_eq!(named(root, "taken at ", file!()), holder, "{folded}");
    assert_eq!(named(rest, "wanted at ", file!()), waiter, "{folded}");
}

fn keep<G>(_guard: G) {
    nap(200);
}

#[test]
fn a_rare_slow_holder_of_a_mutex() {
    static CACHE: Mutex<()> = Mutex::new(());
    let slow = || {
        nap(400);
        keep(CACHE.lock()); // holds
    };
    blames(slow, || drop(CACHE.lock())); // waits
}

#[test]
fn a_slow_writer() {
    static BOOK: RwLock<()> = RwLock::new(());
    let slow = || keep(BOOK.write()); // holds
    blames(slow, || drop(BOOK.read())); // waits
}

#[test]
fn a_slow_reader() {
    static BOOK: RwLock<()> = RwLock::new(());
    let slow = || keep(BOOK.read()); // holds
    blames(slow, || drop(BOOK.write())); // waits
}

#[test]
fn the_holder_of_most_permits() {
    static POOL: Semaphore = Semaphore::new(8);
    let slow = || {
        let _one = POOL.acquire(1);
        keep(POOL.acquire(7)); // holds
    };
    blames(slow, || drop(POOL.acquire(1))); // waits
}

#[test]
fn a_slow_task() {
    static LOG: AsyncMutex<()> = AsyncMutex::new(());
    let slow = || block_on(async { keep(LOG.lock().await) }); // holds
    blames(slow, || drop(block_on(LOG.lock()))); // waits
}

#[test]
fn a_slow_holder_of_the_wanted_key() {
    static USERS: LazyLock<Keyed<&str>> = LazyLock::new(Keyed::new);
    let slow = || {
        let _unwanted = USERS.lock("bob");
        keep(USERS.lock("ada")); // holds
    };
    blames(slow, || drop(USERS.lock("ada"))); // waits
}

#[test]
fn a_slow_holder_behind_a_holder_that_waits() {
    static OUTER: Mutex<()> = Mutex::new(());
    static INNER: Mutex<()> = Mutex::new(());
    let slow = || keep(INNER.lock()); // holds
    blames(slow, || {
        let _outer = OUTER.lock(); // waits
        let _inner = INNER.lock();
    });
}
