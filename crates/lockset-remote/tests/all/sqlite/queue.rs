//! Tests of a lock's queue, within a process and between processes: which waiters are woken, and
//! which are skipped.

use std::time::{Duration, Instant};

use lockset_api::Deadline;
use lockset_remote::backend::{Attempt, Request, Wake};
use lockset_remote::{LeaseStore as _, Locks, Withdrawn, sqlite::Sqlite};
#[cfg(target_os = "linux")]
use rustix::process::{Signal, kill_process};
use testbed::eventually;
use tokio::time::timeout;

use super::child::Child;
use super::{File, job};
use crate::common::queue::{self, granted, in_line, release, waiters};
use crate::common::store::{request, runtime};
use crate::common::{HOUR, LONG};

queue::tests!(File::new(), File::locks);

/// The command prefix that runs a program in a network namespace of its own.
pub(super) const APART: [&str; 3] = ["unshare", "--map-root-user", "--net"];

#[test]
fn processes_are_served_in_order() {
    let file = File::new();
    let locks = file.locks();
    let held = locks.mutex("job").unwrap().lock().unwrap();
    let mut children: Vec<_> = (0..5).map(|_| Child::start(&file.path())).collect();
    for (place, child) in children.iter_mut().enumerate() {
        queue_child(&locks, child, place, 60_000);
    }
    let mut fence = held.fence().value();
    release(held);
    for child in &mut children {
        fence += 1;
        assert_eq!(child.granted(), fence);
        assert_eq!(child.ask("release"), "released");
    }
}

/// Each waiter's process has a socket on which it is woken. The socket disappears with the process,
/// so a killed waiter is detected before the lock is granted to it.
#[test]
#[cfg_attr(target_vendor = "apple", ignore = "macOS does not show that a process has ended")]
fn killed_waiter_is_skipped_at_once() {
    let file = File::new();
    let locks = file.locks();
    let held = locks.mutex("job").unwrap().lock().unwrap();
    let [mut dead, mut next] = [(); 2].map(|()| Child::start(&file.path()));
    queue_child(&locks, &mut dead, 0, 60_000);
    queue_child(&locks, &mut next, 1, 60_000);
    dead.kill();
    let fence = held.fence().value();
    release(held);
    assert_eq!(waiters(&locks, "job"), 0, "the release itself must skip the killed waiter");
    assert_eq!(next.granted(), fence + 1, "the killed waiter was granted the lock first");
}

/// A process that is stopped by SIGSTOP still has its socket. So it is granted the lock in its
/// turn, and keeps the lock until the lease's TTL is over.
// Not on Windows: it sends SIGSTOP.
#[cfg(target_os = "linux")]
#[test]
fn stopped_waiter_delays_others_for_its_ttl() {
    let file = File::new();
    let locks = file.locks();
    let held = locks.mutex("job").unwrap().lock().unwrap();
    let ttl = Duration::from_secs(2);
    let mut stopped = Child::start(&file.path());
    queue_child(&locks, &mut stopped, 0, 2_000);
    let next = PassiveWaiter::queue(&file);
    testbed::stop(stopped.pid()).unwrap();
    let fence = held.fence().value();
    let released = Instant::now();
    release(held);
    let holders = locks.inspect("job").unwrap().holders;
    for holder in holders.iter().filter(|holder| holder.id != next.request.id) {
        assert!(holder.remaining <= ttl, "{holder:?}");
    }
    assert_eq!(next.granted(), fence + 2);
    assert!(released.elapsed() >= ttl, "{:?}", released.elapsed());
    kill_process(stopped.pid(), Signal::CONT).unwrap();
    // The stopped process's lease has expired by now, so the process waits again.
    next.release();
    let granted = stopped.granted();
    assert!(granted > fence + 2, "the resumed process relies on its expired lease");
}

/// When the waiter arrives, the holder has a TTL of an hour. The next holder has a short TTL, and
/// is killed. That second holder is in another network namespace, so its death is not detected. The
/// waiter must get the lock when the short TTL is over.
// Not on Windows: it needs a network namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn waiter_waits_only_for_current_holder() {
    let file = File::new();
    let lock = job(&file).with_ttl(HOUR).unwrap();
    let held = lock.lock().unwrap();
    let mut dead = Child::start_by(&APART, &file.path());
    let locks = file.locks();
    queue_child(&locks, &mut dead, 0, 2_000);
    let next = PassiveWaiter::queue(&file);
    release(held);
    dead.granted();
    dead.kill();
    next.granted();
    next.release();
}

/// A waiter gets no signal if the releasing process dies after its commit, or is in another network
/// namespace. Then the waiter finds the grant by polling.
// Not on Windows: it needs a network namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn unreachable_waiter_polls() {
    let file = File::new();
    let locks = file.locks();
    let held = locks.mutex("job").unwrap().lock().unwrap();
    let mut apart = Child::start_by(&APART, &file.path());
    queue_child(&locks, &mut apart, 0, 60_000);
    let fence = held.fence().value();
    release(held);
    assert_eq!(apart.granted(), fence + 1);
    // Now the other process releases the lock, and this process waits.
    let ours = PassiveWaiter::queue(&file);
    runtime().block_on(async {
        let mut wait = ours.store.wait(&ours.request, 1, HOUR);
        // If the wait began after the release, it would find the grant without polling.
        assert!(timeout(Duration::from_millis(50), &mut wait).await.is_err());
        assert_eq!(apart.ask("release"), "released");
        let wake = timeout(LONG, wait).await.expect("the store should poll").unwrap();
        let Wake::Granted(grant) = wake else { panic!("{wake:?}") };
        assert_eq!(grant.fence.value(), fence + 2);
    });
}

/// The test puts a socket of its own in place of the waiter's socket.
// Not on Windows: a test in `wake/windows.rs` checks the signal.
#[cfg(target_os = "linux")]
#[test]
fn release_signals_next_waiter() {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let file = File::new();
    let held = job(&file).with_ttl(HOUR).unwrap().lock().unwrap();
    let _waiter = PassiveWaiter::queue(&file);
    let name = format!("lockset-test-{}", request(LONG).id);
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    socket.set_read_timeout(Some(LONG)).unwrap();
    assert_eq!(super::admin(&file).execute(REDIRECT, [&name]).unwrap(), 1);
    release(held);
    socket.recv(&mut [0; 8]).expect("the release should send a signal");
}

/// A store sends all signals through one socket, whose buffer also holds the signals that other
/// processes have not read yet.
// Not on Windows: an event has no buffer.
#[cfg(target_os = "linux")]
#[test]
fn unread_signals_hold_up_no_other_signal() {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    use super::answer;

    let (store, file) = super::open();
    let admin = super::admin(&file);
    let mut holder = request(HOUR);
    answer(store.attempt(&holder, HOUR));
    let mut stopped = Vec::new();
    // By default, the buffer has room for about 280 signals.
    for _ in 0..100 {
        let name = format!("lockset-test-{}", holder.id);
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let socket = UnixDatagram::bind_addr(&address).unwrap();
        socket.set_nonblocking(true).unwrap();
        for nth in 0..8 {
            let waiter = request(HOUR);
            answer(store.attempt(&waiter, HOUR));
            assert_eq!(admin.execute(REDIRECT, [&name]).unwrap(), 1);
            answer(store.release(&holder));
            holder = waiter;
            if nth == 0 {
                socket.recv(&mut [0; 8]).expect("the release should send a signal");
            }
        }
        stopped.push(socket);
    }
}

/// Gives the waiter another socket. An address consists of the network namespace, a slash, and the
/// socket's name.
#[cfg(target_os = "linux")]
const REDIRECT: &str = "UPDATE lockset_waiter SET bell = substr(bell, 1, instr(bell, '/')) || ?1";

/// The store's socket is still connected to the waiter's process when that process is killed.
#[test]
#[cfg_attr(target_vendor = "apple", ignore = "macOS does not show that a process has ended")]
fn waiter_that_was_woken_before_is_skipped_after_its_death() {
    let file = File::new();
    let locks = file.locks();
    // A store of its own, because a look at the status connects the socket to the holder.
    let lock = job(&file);
    let mut child = Child::start(&file.path());
    let held = lock.lock().unwrap();
    queue_child(&locks, &mut child, 0, 60_000);
    release(held);
    let fence = child.granted();
    assert_eq!(child.ask("release"), "released");
    let held = lock.lock().unwrap();
    queue_child(&locks, &mut child, 0, 60_000);
    child.kill();
    release(held);
    assert_eq!(lock.lock().unwrap().fence().value(), fence + 2, "the dead waiter was served");
}

/// If the waiter were not woken, it would find its grant by polling, but only after about 100 ms.
/// On a busy machine, some wake-ups also take 100 ms, so the test checks the median of many
/// hand-overs. That is a measurement, so it is not one of the quick tests.
#[test]
#[cfg_attr(not(windows), ignore = "slow: cargo xtask prove")]
#[cfg_attr(
    windows,
    ignore = "a busy Wine is too slow; a test in `wake/windows.rs` checks the signal"
)]
fn waiter_is_woken_without_polling() {
    let file = File::new();
    let (here, there) = (file.locks(), file.locks());
    let ours = here.mutex("job").unwrap();
    let theirs = there.mutex("job").unwrap();
    let mut times: Vec<_> = (0..41)
        .map(|_| {
            let held = ours.lock().unwrap();
            let waiting = in_line(&here, "job", 0, || theirs.request(Deadline::NEVER));
            let released = Instant::now();
            release(held);
            let lease = granted(waiting);
            let time = released.elapsed();
            release(lease);
            time
        })
        .collect();
    times.sort();
    assert!(times[20] < Duration::from_millis(60), "{times:?}");
}

/// An attempt checks only the first few holders for signs of life.
// Not on Windows: it makes up the address of a socket.
#[cfg(target_os = "linux")]
#[test]
fn waiter_finds_one_dead_holder_among_many() {
    let file = File::new();
    let locks = file.locks();
    let pool = locks.semaphore("pool", 20).unwrap().with_ttl(HOUR).unwrap();
    let _held: Vec<_> = (0..20).map(|_| pool.acquire(1).unwrap()).collect();
    let kill_last = || {
        let kill = "UPDATE lockset_lease SET process = process || '-gone'
                    WHERE request = (SELECT max(request) FROM lockset_lease)";
        super::admin(&file).execute(kill, []).unwrap();
    };
    kill_last();
    let _tried = pool.try_acquire(1).expect("a permit is free");
    let waiting = in_line(&locks, "pool", 0, || pool.request(1, Deadline::after(LONG)).unwrap());
    kill_last();
    release(granted(waiting));
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn request_for_the_most_names_waits_and_lets_others_pass() {
    let file = File::new();
    let locks = file.locks();
    let lock = |names: &[&str]| locks.mutex_of_all(names).unwrap().with_ttl(HOUR).unwrap();
    let names: Vec<_> = (0..10_000).map(|number| format!("account/{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let first = lock(&names[9999..]).lock().unwrap();
    let all = in_line(&locks, names[0], 0, || lock(&names).request(Deadline::NEVER));
    release(granted(lock(&names[..1]).request(Deadline::after(LONG))));
    release(first);
    release(granted(all));
}

/// A waiter for the lock `job` that repeats its attempt only when its store tells it to. A waiter
/// of the engine also does so every ten seconds, which would hide a store that tells it nothing.
struct PassiveWaiter {
    store: Sqlite,
    request: Request,
}

impl PassiveWaiter {
    fn queue(file: &File) -> Self {
        let store = Sqlite::open(file.path()).unwrap();
        let request = request(HOUR);
        let attempt = runtime().block_on(store.attempt(&request, HOUR)).unwrap();
        assert!(matches!(attempt, Attempt::Queued { .. }), "{attempt:?}");
        Self { store, request }
    }

    /// Waits for the grant, and returns its fence.
    fn granted(&self) -> u64 {
        let Self { store, request } = self;
        let granted = async {
            loop {
                if let Wake::Granted(grant) = store.wait(request, 1, HOUR).await.unwrap() {
                    return grant.fence;
                }
                if let Attempt::Granted(fence) = store.attempt(request, HOUR).await.unwrap() {
                    return fence;
                }
            }
        };
        let granted = runtime().block_on(async { timeout(LONG, granted).await });
        granted.expect("the store should wake the waiter").value()
    }

    fn release(self) {
        let withdrawn = runtime().block_on(self.store.release(&self.request)).unwrap();
        assert_eq!(withdrawn, Withdrawn::Freed);
    }
}

/// Makes a child process wait for the lock. `before` is the number of waiters ahead of the child.
fn queue_child(locks: &Locks, child: &mut Child, before: usize, ttl: u32) {
    child.tell(&format!("lock job {ttl}"));
    eventually("the waiter is queued", || waiters(locks, "job") == before + 1);
}
