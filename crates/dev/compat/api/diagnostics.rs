//! The feature `diagnostics`, since 0.1.4. Reports and idle waiters came with 0.1.5.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::Location;
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{env, fs, io, thread};

use lockset::diagnostics::{
    self, Activity, Deadlock, Finding, Holder, Kind, LockId, LockState, Mode, Profiler, Report,
    Request, Snapshot, Stall, Thread, Waiter,
};
use lockset::{AsyncMutex, AsyncRwLock, Keyed, Mutex, RwLock, Semaphore};

use crate::Result;

const LIMIT: Duration = Duration::from_millis(20);
/// Ends a wait that would otherwise hang.
const PATIENCE: Duration = Duration::from_secs(120);

/// The argument with which the program runs [`hang`] alone.
pub const HANG: &str = "hang";

pub fn run() -> Result {
    holders();
    stuck_lock()?;
    deadlock()?;
    profile()?;
    variables()?;
    traits();
    diagnostics::report_stalls(PATIENCE);
    Ok(())
}

/// Deadlocks a thread, and returns when stdin ends.
pub fn hang() -> Result {
    thread::spawn(lock_twice);
    io::read_to_string(io::stdin())?;
    Ok(())
}

fn lock_twice() {
    let mutex = Mutex::new(());
    let _first = mutex.lock();
    let _second = mutex.lock();
}

fn holders() {
    let mutex = Mutex::new(());
    let lock = RwLock::new(());
    let semaphore = Semaphore::new(3);
    let of_tasks = AsyncMutex::new(());
    let shared = AsyncRwLock::new(());
    let keyed = Keyed::new();

    let first_line = line!() + 1;
    let _mutex = mutex.lock();
    let _reader = lock.read();
    let _upgradable = lock.upgradable_read();
    let _permits = semaphore.acquire(2);
    let _of_tasks = of_tasks.try_lock();
    let _shared = shared.try_read();
    let _key = keyed.lock("ada");

    // The three paths lead to one module.
    let _: lockset_semaphore::diagnostics::Snapshot = lockset_mutex::diagnostics::snapshot();
    let snapshot: Snapshot = diagnostics::snapshot();
    let _: &[Waiter] = &snapshot.idle;
    let _: u64 = snapshot.unrecorded;

    let mut seen = Vec::new();
    for LockState { id, holders, waiters, .. } in &snapshot.locks {
        let LockId { kind, address, .. } = *id;
        let _: (usize, &[Waiter]) = (address, waiters);
        for Holder { request, activity, may_have_moved, .. } in holders {
            let Request { location, thread, task, mode, permits, .. } = request;
            let Thread { number, name, .. } = thread;
            let _: (&u64, &Option<Arc<str>>, &Option<usize>) = (number, name, task);
            let _: (&Activity, &bool) = (activity, may_have_moved);
            if location.file() == file!() {
                seen.push((location.line() - first_line, kind, *mode, *permits));
            }
        }
    }
    seen.sort_by_key(|holder| holder.0);
    let expected = [
        (0, Kind::Mutex, Mode::Exclusive, None),
        (1, Kind::RwLock, Mode::Shared, None),
        (2, Kind::RwLock, Mode::Upgradable, None),
        (3, Kind::Semaphore, Mode::Shared, Some(2)),
        (4, Kind::AsyncMutex, Mode::Exclusive, None),
        (5, Kind::AsyncRwLock, Mode::Shared, None),
        (6, Kind::Keyed, Mode::Exclusive, None),
    ];
    assert_eq!(seen, expected);
}

fn stuck_lock() -> Result {
    let (send, reports) = mpsc::channel();
    diagnostics::on_report(LIMIT, move |report: &Report| drop(send.send(report.clone())));
    let mutex = Arc::new(Mutex::new(()));
    let guard = mutex.lock_arc();
    let waiter = thread::spawn(move || drop(mutex.lock()));

    let Report { finding, cause, alike, behind, idle, limit, unrecorded, .. } =
        reports.recv_timeout(PATIENCE)?;
    let Finding::Stuck { unchanged, .. } = finding else { panic!("{finding:?}") };
    assert!(unchanged >= LIMIT);
    assert_eq!(limit, LIMIT);
    let _: (Vec<LockState>, Vec<LockState>, Vec<Waiter>, u64) = (alike, behind, idle, unrecorded);
    let Waiter { request, waited, has_given_up, .. } = &cause[0].waiters[0];
    let _: &Duration = waited;
    assert_eq!(request.location.file(), file!());
    assert!(!has_given_up);

    drop(guard);
    waiter.join().map_err(|_| "the waiter has panicked".into())
}

/// Leaves one thread deadlocked until the program ends.
fn deadlock() -> Result {
    let (send, stalls) = mpsc::channel();
    diagnostics::on_stall(LIMIT, move |stall: &Stall| drop(send.send(stall.clone())));
    thread::spawn(lock_twice);

    let Stall { is_deadlock, locks, limit, unrecorded, .. } = stalls.recv_timeout(PATIENCE)?;
    assert!(is_deadlock);
    let _: (Duration, u64) = (limit, unrecorded);
    let Activity::Waits(wanted, place) = locks[0].holders[0].activity else { panic!("{locks:?}") };
    let _: &'static Location<'static> = place;
    assert_eq!(wanted, locks[0].id);

    let Deadlock { locks, .. } = &diagnostics::snapshot().deadlocks[0];
    assert_eq!(locks[0].id, wanted);
    Ok(())
}

fn profile() -> Result {
    let dir = tempfile::tempdir()?;
    let profiler: Profiler = diagnostics::profile(dir.path().join("locks.txt"));
    drop(profiler);
    assert!(dir.path().join("locks.txt").exists());
    assert!(dir.path().join("locks.txt.folded").exists());
    Ok(())
}

fn variables() -> Result {
    let dir = tempfile::tempdir()?;
    let mut child = Command::new(env::current_exe()?)
        .arg(HANG)
        .env("LOCKSET_STALL", "20ms")
        .env("LOCKSET_STACKS", "1")
        .env("LOCKSET_PROFILE", dir.path().join("locks-%p.txt"))
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let stderr = io::BufReader::new(child.stderr.take().ok_or("no stderr")?);
    let (send, lines) = mpsc::channel();
    thread::spawn(move || io::BufRead::lines(stderr).try_for_each(|line| send.send(line)));

    assert!(lines.recv_timeout(PATIENCE)??.starts_with("lockset: deadlock"));
    // Only a stack names the function.
    while !lines.recv_timeout(PATIENCE)??.contains("lock_twice") {}
    assert!(child.wait()?.success());
    fs::metadata(dir.path().join(format!("locks-{}.txt", child.id())))?;
    Ok(())
}

fn traits() {
    fn text<T: Clone + Debug + Display + Send + Sync>() {}
    text::<Snapshot>();
    text::<Report>();
    text::<Stall>();

    fn key<T: Clone + Debug + Eq + Hash>() {}
    key::<Request>();
    key::<Thread>();
    key::<Activity>();
    key::<Mode>();

    fn ordered<T: Copy + Debug + Ord + Hash>() {}
    ordered::<LockId>();
    ordered::<Kind>();

    // The variants that the programs above do not meet.
    let _ = [Activity::Unknown, Activity::Idle, Activity::NotResumed, Activity::Ended];
    let _ = [Finding::Deadlock, Finding::Busy, Finding::Idle];
    let _ = Mode::Upgrade;
}
