//! Programs that the tests start. A program either forks, or exits while a request or a release is
//! pending.
//!
//! Each such program is a new process that executes the test binary again, and runs only the test
//! that calls [`program`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, Output, exit};
use std::sync::Mutex;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{env, thread};

use lockset_api::{Deadline, Optional};
use lockset_remote::{Locks, RemoteLock};

use super::LONG;
use super::queue::release;

/// The environment variable that tells a program what to do. Its value is `ORDER ADDRESS#NAME`,
/// with the store's address and the lock's name.
const ORDER: &str = "LOCKSET_PROGRAM";

/// Starts a program that runs only the test named `test`, and waits until the program ends.
pub(crate) fn run(test: &str, order: &str, address: &str, name: &str) {
    let Output { status, stderr, .. } = Command::new(env::current_exe().unwrap())
        .args(["--exact", test, "--ignored", "--nocapture", "--test-threads=1"])
        .env(ORDER, format!("{order} {address}#{name}"))
        .output()
        .unwrap();
    assert!(status.success(), "{order}: {status}: {}", String::from_utf8_lossy(&stderr));
}

/// Carries out the order in the environment variable, and ends the process as if `main` had
/// returned. If the variable is not set, does nothing. An order that this function does not know is
/// passed to `other`, with the address and the name.
pub(crate) fn program(open: fn(&str) -> Locks, other: fn(&str, &str, &str)) {
    let Ok(order) = env::var(ORDER) else { return };
    let (order, lock) = order.split_once(' ').unwrap();
    let (address, name) = lock.rsplit_once('#').unwrap();
    match order {
        "drop" => drop(several(&open(address), name).map(|lock| lock.lock().unwrap())),
        "give-up" => {
            let soon = Deadline::after(Duration::from_millis(200));
            assert!(
                open(address).mutex(name).unwrap().lock_until(soon).optional().unwrap().is_none()
            );
        }
        "join-at-exit" => {
            // SAFETY: `atexit` only stores the function. It is registered before the library's own
            // function, and so runs after it.
            unsafe { libc::atexit(join_waiter) };
            let locks = open(address);
            let lock = locks.mutex(name).unwrap();
            let waiter = thread::spawn(move || {
                assert!(lock.lock_until(Deadline::after(TIME_LIMIT)).optional().unwrap().is_none());
            });
            testbed::eventually("the thread waits", || {
                waiter.is_finished()
                    || locks.inspect(name).is_ok_and(|status| status.waiters.len() == 1)
            });
            *WAITER.lock().unwrap() = Some(waiter);
        }
        "wait" => {
            let locks = open(address);
            let lock = locks.mutex(name).unwrap().with_ttl(LONG).unwrap();
            thread::spawn(move || lock.lock());
            testbed::eventually("the thread waits", || {
                locks.inspect(name).is_ok_and(|status| status.waiters.len() == 1)
            });
        }
        _ => other(order, address, name),
    }
    // SAFETY: this is what a return from `main` calls. On Windows, std's `exit` would skip the exit
    // handlers.
    unsafe { libc::exit(0) }
}

/// The thread that an exit handler joins, and how long that thread waits for its lock.
static WAITER: Mutex<Option<JoinHandle<()>>> = Mutex::new(None);
const TIME_LIMIT: Duration = Duration::from_millis(500);

extern "C" fn join_waiter() {
    let waiter = WAITER.lock().unwrap().take().unwrap();
    testbed::eventually("the wait has ended", || waiter.is_finished());
    waiter.join().unwrap();
}

/// Returns several locks. A single lock would not be enough for the test: even a program that does
/// not wait for its releases may send the first few releases before it ends.
fn several(locks: &Locks, name: &str) -> [RemoteLock; 8] {
    [1, 2, 3, 4, 5, 6, 7, 8].map(|number| {
        let lock = locks.mutex(&format!("{name}-{number}")).unwrap();
        lock.with_ttl(LONG).unwrap()
    })
}

/// Runs programs that end right after they drop their leases, give up a wait, or start a wait.
/// One of them joins its waiter in an exit handler.
/// Checks that the locks are free, and that the queue is empty. `locks` must use the store at
/// `address`.
pub(crate) fn ended_program_leaves_nothing(test: &str, address: &str, name: &str, locks: &Locks) {
    run(test, "drop", address, name);
    for lock in several(locks, name) {
        let next = lock.try_lock().optional().unwrap();
        release(next.expect("a dropped lease still holds the lock"));
    }
    let held = locks.mutex(name).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    for order in ["give-up", "wait", "join-at-exit"] {
        run(test, order, address, name);
        assert_eq!(locks.inspect(name).unwrap().waiters, [], "{order}");
    }
    release(held);
}

/// Runs `inside` in a forked child, which then ends as if its `main` had returned. Returns the
/// result of `inside`, or `false` if `inside` panics or hangs.
#[cfg(unix)]
pub(crate) fn in_a_child(inside: impl FnOnce() -> bool) -> bool {
    use nix::sys::wait::{WaitStatus, waitpid};
    use nix::unistd::{ForkResult, fork};

    // SAFETY: the child has only this thread, so it must not wait for a mutex that another thread
    // had locked. The child uses only mutexes that the C library or this crate makes usable after a
    // fork.
    match unsafe { fork() }.unwrap() {
        ForkResult::Parent { child } => {
            matches!(waitpid(child, None).unwrap(), WaitStatus::Exited(_, 0))
        }
        ForkResult::Child => {
            // SAFETY: this only sets a timer, whose signal ends the process if the process hangs.
            unsafe { libc::alarm(30) };
            let said = catch_unwind(AssertUnwindSafe(inside));
            exit(i32::from(!said.unwrap_or(false)))
        }
    }
}
