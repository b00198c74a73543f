//! Forks, signals, and the limits of a process.
//!
//! - A forked child does not release its parent's lock, does not keep that lock held, and does not
//!   use that lock as its own.
//! - A wait in the kernel continues after signals interrupt it.
//! - If a process cannot create more threads, a wait that needs a new thread fails instead of
//!   hanging.

// Not on Windows: these tests fork, send signals, or change users and limits.
#![cfg(target_os = "linux")]

use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, chroot};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::task::Poll;
use std::thread;
use std::time::Duration;

use lockset_api::{AsyncLock, Deadline, ErrorKind, OnThread, Optional, block_on};
use lockset_conformance::alone;
use lockset_file::{FileGuard, FileLock, Options, RangeLock};
use nix::libc;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::sys::stat::{Mode as Umask, umask};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, fork};

use crate::{
    Peer, asks_the_kernel, late, lock_file, meanwhile, new_lock, poll_once, queued, sections, soon,
    until,
};

/// Runs `inside` in a forked child, and returns the result of `inside`. Returns `false` if the
/// child panics or hangs.
fn in_a_child(inside: impl FnOnce() -> bool) -> bool {
    // SAFETY: the child has only this thread, so it must not wait for a mutex that another thread
    // had locked. It uses only mutexes that the C library or `FileLock` makes usable after a fork.
    match unsafe { fork() }.expect("one more process") {
        ForkResult::Parent { child } => {
            matches!(waitpid(child, None).expect("it ends"), WaitStatus::Exited(_, 0))
        }
        ForkResult::Child => {
            // SAFETY: this only sets a timer, whose signal ends the process if it hangs.
            unsafe { libc::alarm(60) };
            let said = catch_unwind(AssertUnwindSafe(inside));
            // SAFETY: this ends the process at once, without running any more code in it.
            unsafe { libc::_exit(i32::from(!said.unwrap_or(false))) }
        }
    }
}

/// Returns whether another program could lock the file.
fn is_free(path: &Path) -> bool {
    File::open(path).expect("opens").try_lock().is_ok()
}

#[test]
fn a_forked_child_neither_holds_nor_releases_its_parents_lock() {
    let (_dir, path, lock) = new_lock();
    let mut guard = Some(lock.lock().expect("locks"));
    let is_kept_out = in_a_child(|| {
        drop(guard.take());
        // Neither the inherited handle nor a new one gets the lock.
        lock.try_lock().optional().is_ok_and(|granted| granted.is_none())
            && FileLock::open(&path)
                .is_ok_and(|own| own.try_read().optional().is_ok_and(|g| g.is_none()))
    });
    assert!(is_kept_out, "a child took its parent's lock for its own");
    assert!(!is_free(&path), "a child unlocked its parent's file");
    drop(guard);
    assert!(is_free(&path));
}

#[test]
fn a_forked_child_neither_holds_nor_releases_its_parents_range() {
    let (_dir, path) = lock_file();
    let region = RangeLock::open(&path).expect("opens").range(0..10).expect("a range");
    let mut guard = Some(region.lock().expect("locks"));
    let is_kept_out = in_a_child(|| {
        drop(guard.take());
        let other = RangeLock::open(&path).and_then(|file| file.range(5..15));
        region.try_lock().optional().is_ok_and(|granted| granted.is_none())
            && other
                .and_then(|other| other.try_read().optional())
                .is_ok_and(|granted| granted.is_none())
    });
    assert!(is_kept_out, "a child took its parent's range for its own, or unlocked it");
    drop(guard);
    assert!(in_a_child(|| region.try_lock().optional().is_ok_and(|granted| granted.is_some())));
}

#[test]
fn a_forked_child_can_lock_and_excludes_others() {
    let (_dir, path, lock) = new_lock();
    let excludes = in_a_child(|| {
        let held = lock.lock().expect("locks");
        let is_taken = !is_free(&path);
        drop(held);
        is_taken && is_free(&path)
    });
    assert!(excludes, "a child's lock excludes no other program");
    // A grandchild can lock and exclude others, too.
    assert!(in_a_child(|| in_a_child(|| lock.lock().is_ok_and(|_held| !is_free(&path)))));
}

/// If this process runs as root, switches the process to another user, because file permissions do
/// not restrict root.
fn drop_privileges() {
    // SAFETY: this only changes the user of this process. It fails unless the test runs as root.
    unsafe { libc::setuid(65534) };
}

fn permit(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("it is ours");
}

/// A service may open its lock as root, and then continue as a user who cannot look up the path.
#[test]
fn a_lock_whose_path_became_unreadable_still_works() {
    let (dir, path) = lock_file();
    let works = in_a_child(|| {
        let lock = FileLock::open(&path).expect("opens");
        permit(dir.path(), 0);
        drop_privileges();
        fs::metadata(&path).is_err() && lock.lock().is_ok()
    });
    permit(dir.path(), 0o700);
    assert!(works);
}

#[test]
fn every_way_to_wait_works_without_the_right_to_open_the_file() {
    for options in [Options::new(), Options::new().remove_on_release()] {
        let (dir, path) = lock_file();
        let works = in_a_child(|| {
            let lock = options.open(&path).expect("opens");
            let other = File::open(&path).expect("opens");
            let ranges = RangeLock::open(&path).expect("opens");
            let range = ranges.range(0..8).expect("opens");
            let overlapping = ranges.range(4..12).expect("opens").lock().expect("locks");
            other.lock().expect("it is free");
            permit(&path, 0);
            permit(dir.path(), 0);
            drop_privileges();

            // The helper goes on asking for this writer, so the reader needs a second helper.
            assert!(lock.lock_until(soon()).optional().expect("no error").is_none());
            assert!(lock.read_until(soon()).optional().expect("no error").is_none());
            let reader = queued(lock.read_async());
            other.lock_shared().expect("locks");
            drop(block_on(reader).expect("locks"));
            waiting_works(&lock, &other);
            assert!(
                lock.lock().expect("locks").downgrade().optional().expect("no error").is_some()
            );

            assert!(range.lock_until(soon()).optional().expect("no error").is_none());
            drop(overlapping);
            block_on(range.lock_async()).is_ok()
        });
        permit(dir.path(), 0o700);
        assert!(works);
    }
}

/// The other processes lock the new file, which this process cannot reach.
#[test]
fn a_removed_file_is_not_granted_if_the_path_became_unreadable() {
    let (dir, path) = lock_file();
    let fails = in_a_child(|| {
        let lock = FileLock::open(&path).expect("opens");
        fs::remove_file(&path).expect("removes");
        permit(dir.path(), 0);
        drop_privileges();
        lock.lock().is_err_and(|error| error.kind() == ErrorKind::Denied) && lock.read().is_err()
    });
    permit(dir.path(), 0o700);
    assert!(fails);
}

/// In the new root directory, the lock's path leads to a file that no other process locks.
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn a_lock_keeps_its_file_in_another_root_directory() {
    for options in [Options::new(), Options::new().remove_on_release()] {
        let (dir, path) = lock_file();
        let namesake = dir.path().join(path.strip_prefix("/").unwrap());
        fs::create_dir_all(namesake.parent().unwrap()).unwrap();
        fs::write(&namesake, "").unwrap();
        assert!(in_a_child(|| {
            let lock = options.open(&path).expect("opens");
            let other = File::open(&path).expect("opens");
            change_root(dir.path());
            other.lock().expect("it is free");
            waiting_works(&lock, &other);
            lock.lock().is_ok_and(|_held| crate::is_busy(other.try_lock()))
        }));
        assert!(namesake.exists());
    }
}

#[test]
fn a_reader_after_a_departed_writer_survives_a_missing_file() {
    let (_dir, path) = lock_file();
    assert!(in_a_child(|| reader_follows_a_removed_file(&path)));
}

#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn a_missing_file_is_no_error_without_proc() {
    let (dir, _) = lock_file();
    assert!(in_a_child(|| {
        change_root(dir.path());
        reader_follows_a_removed_file(Path::new("/lock"))
    }));
}

/// The helper goes on asking for a writer, so a reader needs a second helper. By then the holder has
/// removed the file. Returns whether the reader gets the lock of a new file.
fn reader_follows_a_removed_file(path: &Path) -> bool {
    let (lock, other) = held(path);
    assert!(lock.lock_until(soon()).optional().expect("no error").is_none());
    fs::remove_file(path).expect("removes");
    assert!(lock.read_until(soon()).optional().expect("no error").is_none());
    let reader = queued(lock.read_async());
    other.lock_shared().expect("locks");
    let _guard = block_on(reader).expect("locks");
    !is_free(path)
}

fn change_root(dir: &Path) {
    if chroot(dir).is_err() {
        // SAFETY: the call takes no pointer. In its own namespace, any user may `chroot`.
        unsafe { libc::unshare(libc::CLONE_NEWUSER) };
        chroot(dir).expect("this user may create namespaces");
    }
}

/// Runs `inside` in a forked child that is subject to file permissions. The child cannot write a
/// file whose mode is `0o444`, or read a file whose mode is `0o000`.
fn without_privileges(inside: impl FnOnce() -> bool) -> bool {
    in_a_child(|| {
        drop_privileges();
        inside()
    })
}

/// Another user has created the lock file, and others may only read it.
#[test]
fn a_file_that_may_only_be_read_can_be_locked() {
    let (dir, path, lock) = new_lock();
    permit(dir.path(), 0o755);
    permit(&path, 0o444);
    let guard = lock.lock().expect("locks");
    let waits = || {
        assert!(File::options().write(true).open(&path).is_err(), "the file can be written");
        let lock = FileLock::open(&path).expect("opens");
        assert!(lock.try_lock().optional().expect("no error").is_none());
        // A wait with a deadline needs the helper thread, which must also be able to open the file.
        lock.lock_until(soon()).optional().expect("no error").is_none()
    };
    assert!(without_privileges(waits), "the child did not time out on the parent's lock");
    drop(guard);
    let locks = || {
        // The lock cannot write a record of its holder into the file, so it omits the record.
        let lock = Options::new().record("a reader").open(&path).expect("opens");
        let guard = lock.lock().expect("locks");
        let excludes = !is_free(&path);
        drop(guard);
        excludes && is_free(&path)
    };
    assert!(without_privileges(locks), "the lock excludes no other program");
    let shares = || {
        let range = RangeLock::open(&path).expect("opens").range(..).expect("a range");
        drop(range.read().expect("readers should share"));
        let error = range.lock().expect_err("an exclusive range should need write permission");
        error.kind() == ErrorKind::Denied && error.to_string().contains("permission to write")
    };
    assert!(without_privileges(shares));
}

#[test]
fn missing_permissions_are_refused_with_advice() {
    let (dir, path) = lock_file();
    File::create(&path).expect("creates");
    permit(&path, 0);
    permit(dir.path(), 0o555);
    let is_denied = |path: &Path, advice: &str| {
        let error = FileLock::open(path).expect_err("opening should fail without permission");
        error.kind() == ErrorKind::Denied && error.to_string().contains(advice)
    };
    let new = dir.path().join("new");
    assert!(without_privileges(|| is_denied(&path, "chmod a+r")));
    assert!(without_privileges(|| is_denied(&new, "in which this user may create files")));
    // Otherwise, the directory could not be removed.
    permit(dir.path(), 0o755);
}

#[test]
fn a_new_file_gets_its_mode_whatever_the_umask() {
    let (_dir, path) = lock_file();
    let mode = || fs::metadata(&path).expect("it is there").permissions().mode() & 0o777;
    assert!(in_a_child(|| {
        umask(Umask::from_bits_truncate(0o077));
        _ = Options::new().mode(0o666).open(&path).expect("creates");
        mode() == 0o666
    }));
    _ = Options::new().mode(0o600).open(&path).expect("opens");
    assert_eq!(mode(), 0o666, "the permissions of an existing file have changed");
}

#[test]
fn a_forked_child_does_not_wait_in_its_parents_queue() {
    let (_dir, _, lock) = new_lock();
    let guard = lock.lock().expect("locks");
    thread::scope(|scope| {
        let waiter = scope.spawn(|| drop(lock.lock().expect("locks")));
        until("a waiter", || format!("{lock:?}").contains("waiting: 1"));
        assert!(in_a_child(|| lock
            .lock_until(soon())
            .optional()
            .is_ok_and(|granted| granted.is_none())));
        drop(guard);
        waiter.join().expect("the waiter is served");
    });
}

/// While one thread forks, other threads may hold mutexes inside the lock. The child's copies of
/// these mutexes stay locked, and must not block the child.
#[test]
fn a_child_forked_from_busy_threads_can_lock() {
    const CHILDREN: usize = 200;
    let (_dir, path) = lock_file();
    let lock = Options::new().remove_on_release().open(&path).expect("opens");
    let hung = meanwhile(
        2,
        || lock.try_read().optional().expect("no error"),
        || (0..CHILDREN).find(|_| !in_a_child(|| lock.try_read().optional().is_ok())),
    );
    assert_eq!(hung, None, "of {CHILDREN} children");
}

/// The program has registered its handler before it first used a lock, so that handler runs first.
#[test]
fn a_fork_handler_does_not_release_the_parents_lock() {
    static GUARD: Mutex<Option<FileGuard>> = Mutex::new(None);
    extern "C" fn drop_guard() {
        drop(GUARD.lock().expect("no panic").take());
    }

    alone("process::a_fork_handler_does_not_release_the_parents_lock", || {
        // SAFETY: the call only stores the function, and no thread has its mutex during the fork.
        assert_eq!(unsafe { libc::pthread_atfork(None, None, Some(drop_guard)) }, 0);
        let (_dir, path, lock) = new_lock();
        *GUARD.lock().expect("no panic") = Some(lock.lock().expect("locks"));
        assert!(in_a_child(|| true));
        assert!(!is_free(&path));
    });
}

/// The C library does not run a handler for the fork during which it was registered.
#[test]
fn a_lock_that_is_first_used_during_a_fork_stays_with_the_parent() {
    static PATH: OnceLock<PathBuf> = OnceLock::new();
    static GUARD: Mutex<Option<FileGuard>> = Mutex::new(None);
    extern "C" fn take_lock() {
        let lock = FileLock::open(PATH.wait()).expect("opens");
        *GUARD.lock().expect("no panic") = Some(lock.lock().expect("locks"));
    }

    alone("process::a_lock_that_is_first_used_during_a_fork_stays_with_the_parent", || {
        let (_dir, path) = lock_file();
        PATH.get_or_init(|| path.clone());
        // SAFETY: the call only stores the function, which runs in the parent.
        assert_eq!(unsafe { libc::pthread_atfork(Some(take_lock), None, None) }, 0);
        assert!(in_a_child(|| GUARD.lock().expect("no panic").take().is_some()));
        assert!(!is_free(&path));
    });
}

/// The first use of a lock sets up what the whole process shares. A child that is forked meanwhile
/// must not wait for the thread that does so.
#[test]
fn a_child_forked_during_the_first_use_can_lock() {
    const ROUNDS: usize = 200;
    alone("process::a_child_forked_during_the_first_use_can_lock", || {
        let (_dir, path) = lock_file();
        let uses = || Options::new().record("a test").open(&path)?.try_lock().optional().map(drop);
        let round = || {
            let start = std::sync::Barrier::new(2);
            thread::scope(|scope| {
                scope.spawn(|| {
                    start.wait();
                    uses().expect("no error");
                });
                start.wait();
                crate::spin_at_random(4000);
                in_a_child(|| uses().is_ok())
            })
        };
        let hung = (0..ROUNDS).find(|_| !in_a_child(round));
        assert_eq!(hung, None, "of {ROUNDS} rounds");
    });
}

/// The child gets a copy of the future. A lock granted to the parent's future still belongs to the
/// parent.
#[test]
fn a_child_that_polls_its_parents_future_makes_its_own_request() {
    let (_dir, _, lock) = new_lock();
    let guard = lock.lock().expect("locks");
    let mut task = Box::pin(lock.lock_async());
    let mut is_granted = || matches!(poll_once(task.as_mut()), Poll::Ready(Ok(_)));
    assert!(!is_granted());
    drop(guard);
    // The future has the lock, although it has not been polled again.
    assert!(in_a_child(|| !is_granted()), "a child took its parent's grant for its own");
    assert!(is_granted());
}

/// A timer thread wakes tasks at their deadlines. The parent's timer does not run in the child, so
/// the child must start its own timer thread.
#[test]
fn a_task_in_a_forked_child_times_out() {
    let (_dir, _, lock) = new_lock();
    let _guard = lock.lock().expect("locks");
    let gives_up = || {
        block_on(lock.lock_until_async(soon())).optional().is_ok_and(|granted| granted.is_none())
    };
    assert!(gives_up());
    assert!(in_a_child(gives_up), "a child's task waited beyond its deadline");
}

/// Runs `inside` as the first process of a new namespace, and so with the pid 1. That needs root,
/// or a system that allows namespaces of users.
fn as_pid_one(inside: impl FnOnce() -> bool) -> bool {
    in_a_child(|| {
        // SAFETY: the call only changes the namespaces of this process and its children.
        let unshare = |flags| unsafe { libc::unshare(flags) } == 0;
        let is_new =
            unshare(libc::CLONE_NEWPID) || unshare(libc::CLONE_NEWPID | libc::CLONE_NEWUSER);
        assert!(is_new, "no namespace: {}", std::io::Error::last_os_error());
        in_a_child(|| {
            extern "C" fn give_up(_: i32) {
                // SAFETY: this ends the process at once.
                unsafe { libc::_exit(1) }
            }
            // Without a handler, the first process would ignore the alarm of `in_a_child`.
            let action =
                SigAction::new(SigHandler::Handler(give_up), SaFlags::empty(), SigSet::empty());
            // SAFETY: the handler makes only a call that is safe in a handler.
            unsafe { sigaction(Signal::SIGALRM, &action) }.expect("a valid signal");
            inside()
        })
    })
}

/// A pid does not tell a process from its ancestors.
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn a_child_with_its_ancestors_pid_does_not_wait_for_that_ancestors_threads() {
    let (_dir, _, lock) = new_lock();
    let gives_up = || {
        block_on(lock.lock_until_async(soon())).optional().is_ok_and(|granted| granted.is_none())
    };
    assert!(as_pid_one(|| {
        let on_thread = OnThread::new(lock.clone());
        let mut guard = Some(block_on(on_thread.lock_async()).expect("locks"));
        gives_up()
            && as_pid_one(|| {
                drop(guard.take());
                gives_up()
            })
    }));
}

/// `OnThread` holds the lock on a separate thread, which a forked child does not have. So when the
/// child drops the guard, it must not wait for that thread.
#[test]
fn a_forked_child_can_drop_the_guard_of_a_thread() {
    let (_dir, path) = lock_file();
    let lock = OnThread::new(FileLock::open(&path).expect("opens"));
    let mut guard = Some(block_on(lock.lock_async()).expect("locks"));
    assert!(in_a_child(|| {
        drop(guard.take());
        true
    }));
    assert!(!is_free(&path), "a child unlocked its parent's file");
    drop(guard);
    assert!(is_free(&path));
}

/// Counts ghosts while child processes are started. A ghost is a lock that its holder has released,
/// but that stays locked through a child's copy of the descriptor. A new child has copies of all
/// descriptors until it executes its program.
fn ghosts(path: &Path, mut relock: impl FnMut()) -> usize {
    const TIMES: usize = 20_000;
    const CHILDREN: usize = 300;
    let other = File::open(path).expect("opens");
    let children = AtomicUsize::new(0);
    let start_child = || {
        Command::new("true").status().expect("starts");
        // Relaxed: the other thread needs only the number, and may see it late.
        children.fetch_add(1, Ordering::Relaxed);
    };
    meanwhile(2, start_child, || {
        let mut times = 0;
        let mut ghosts = 0;
        // Relaxed: as above.
        while times < TIMES || children.load(Ordering::Relaxed) < CHILDREN {
            relock();
            ghosts += usize::from(crate::is_busy(other.try_lock()));
            other.unlock().expect("unlocks");
            times += 1;
        }
        ghosts
    })
}

#[test]
fn starting_children_do_not_keep_a_released_lock() {
    let (_dir, path, lock) = new_lock();
    assert_eq!(ghosts(&path, || drop(lock.lock().expect("locks"))), 0);
}

#[test]
fn a_naive_lock_that_is_closed_without_unlock_stays_with_children() {
    let (_dir, path) = lock_file();
    File::create(&path).expect("creates");
    let relock = || {
        let file = File::open(&path).expect("opens");
        // This may have to wait for a ghost of the previous round.
        file.lock().expect("locks");
    };
    assert_ne!(ghosts(&path, relock), 0, "`ghosts` finds none, so the test above proves nothing");
}

#[test]
fn a_naive_lock_can_be_released_by_a_child() {
    let (_dir, path) = lock_file();
    let file = File::create(&path).expect("creates");
    file.lock().expect("locks");
    assert!(in_a_child(|| file.unlock().is_ok()));
    assert!(is_free(&path));
}

#[test]
fn a_started_program_does_not_inherit_the_descriptor() {
    let (_dir, path, lock) = new_lock();
    let _guard = lock.lock().expect("locks");
    let mut child = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let child = child.as_mut().expect("starts");
    let links = fs::read_dir(format!("/proc/{}/fd", child.id())).expect("it runs");
    let paths: Vec<_> =
        links.flatten().filter_map(|link| fs::read_link(link.path()).ok()).collect();
    assert!(paths.len() >= 3, "{paths:?}");
    assert!(!paths.contains(&path), "{paths:?}");
    child.kill().and_then(|()| child.wait()).expect("it ends");
}

#[test]
fn a_naive_lock_is_kept_by_an_inherited_descriptor() {
    let (_dir, path) = lock_file();
    let file = File::create(&path).expect("creates");
    file.lock().expect("locks");
    // SAFETY: it clears the close-on-exec flag of an open descriptor.
    assert_eq!(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETFD, 0) }, 0);
    let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().expect("starts");
    drop(file);
    assert!(!is_free(&path));
    child.kill().and_then(|()| child.wait()).expect("it ends");
    // Children of other tests may have the descriptor for a moment longer.
    until("it is free", || is_free(&path));
}

/// Traditional `fcntl` locks (`F_SETLK`) belong to the process. If `FileLock` used such locks,
/// closing any descriptor of the file would unlock the file.
#[test]
fn closing_another_descriptor_of_the_file_unlocks_nothing() {
    let (_dir, path, lock) = new_lock();
    let _guard = lock.lock().expect("locks");
    drop(File::open(&path).expect("opens"));
    drop(FileLock::open(&path).expect("opens"));
    assert!(!is_free(&path));
}

/// A traditional `fcntl` lock belongs to the process. Such a lock blocks a `RangeLock` until the
/// process closes any descriptor of the file.
#[test]
fn a_naive_fcntl_lock_is_lost_when_another_descriptor_is_closed() {
    let (_dir, path) = lock_file();
    let file = File::create(&path).expect("creates");
    let range = RangeLock::open(&path).expect("opens").range(..).expect("a range");
    // SAFETY: the type has only integers, so all zeros are a valid value. A start and a length of
    // zero select the whole file.
    let mut request: libc::flock = unsafe { std::mem::zeroed() };
    request.l_type = libc::F_WRLCK.try_into().expect("a small number");
    // SAFETY: the descriptor is open, and the request outlives the call.
    assert_eq!(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLK, &raw const request) }, 0);
    assert!(range.try_lock().optional().expect("no error").is_none());
    drop(File::open(&path).expect("opens"));
    assert!(range.try_lock().optional().expect("no error").is_some());
}

static SEEN: AtomicUsize = AtomicUsize::new(0);

extern "C" fn count(_signal: libc::c_int) {
    // Relaxed: the test needs only a rough number.
    SEEN.fetch_add(1, Ordering::Relaxed);
}

/// Interrupts every other thread of this process by a signal.
fn interrupt_others() {
    let own = nix::unistd::gettid().as_raw();
    let pid = nix::unistd::getpid().as_raw();
    let threads = fs::read_dir("/proc/self/task").expect("this process has threads").flatten();
    let ids = threads.filter_map(|thread| thread.file_name().to_str()?.parse::<i32>().ok());
    for id in ids.filter(|id| *id != own) {
        // SAFETY: this sends a signal whose handler only counts. For a thread that has ended, the
        // call fails.
        unsafe { libc::syscall(libc::SYS_tgkill, pid, id, libc::SIGUSR1) };
    }
}

/// Runs `work` while another thread interrupts all threads of this process by signals.
fn with_signals<T>(work: impl FnOnce() -> T) -> T {
    // Without `SA_RESTART`, a signal makes the interrupted system call fail.
    let action = SigAction::new(SigHandler::Handler(count), SaFlags::empty(), SigSet::empty());
    // SAFETY: the handler only counts.
    unsafe { sigaction(Signal::SIGUSR1, &action) }.expect("a handler");
    meanwhile(1, interrupt_others, work)
}

#[test]
fn waits_continue_after_signals() {
    alone("process::waits_continue_after_signals", || {
        const TIMES: usize = 300;
        let (dir, path) = lock_file();
        let marker = dir.path().join("marker");
        let lock = Options::new().hand_overs(0).open(&path).expect("opens");
        let mut peer = Peer::start(&path, "strict");
        peer.send(&format!("sections {} {}", 4 * TIMES, marker.display()));
        let second_holders = with_signals(|| {
            thread::scope(|scope| {
                let plain = scope.spawn(|| sections(&lock, TIMES, &marker));
                scope.spawn(|| {
                    let timed = || lock.lock_until(late()).optional().expect("locks");
                    (0..TIMES).for_each(|_| drop(timed().expect("it is granted within an hour")));
                });
                scope.spawn(|| (0..TIMES).for_each(|_| drop(lock.read().expect("locks"))));
                plain.join().expect("no error")
            })
        });
        assert_eq!(second_holders, 0);
        assert_eq!(peer.answer(), "0");
        // Relaxed: a rough number is enough.
        assert!(SEEN.load(Ordering::Relaxed) > 100, "there were hardly any signals");
    });
}

/// A peer holds the lock during the whole test, so only a signal can end the `flock` call.
#[test]
fn a_naive_flock_call_fails_after_a_signal() {
    alone("process::a_naive_flock_call_fails_after_a_signal", || {
        let (_dir, path) = lock_file();
        let _peer = Peer::holding(&path, "lock");
        let file = File::open(&path).expect("opens");
        let error = with_signals(|| {
            // SAFETY: the descriptor is open.
            let answer = unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX) };
            (answer != 0).then(std::io::Error::last_os_error)
        });
        let kind = error.map(|error| error.kind());
        assert_eq!(kind, Some(std::io::ErrorKind::Interrupted));
    });
}

/// Runs `work` with a lowered limit. The limit applies to the whole process, so other tests must
/// not run in this process.
fn limited(resource: Resource, limit: u64, work: impl FnOnce()) {
    let (soft, hard) = getrlimit(resource).expect("a readable limit");
    setrlimit(resource, limit, hard).expect("it may be lowered");
    work();
    setrlimit(resource, soft, hard).expect("it may be raised again");
}

/// How much memory this process has mapped, in bytes.
fn mapped() -> u64 {
    let status = fs::read_to_string("/proc/self/status").expect("this process runs");
    let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")).expect("a size");
    let size: u64 = size.trim().trim_end_matches(" kB").parse().expect("a number");
    size << 10
}

fn refused<T>(tried: Result<T, lockset_api::Error>) {
    let error = tried.err().expect("the call should fail at the process's limit");
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error:?}");
}

/// Checks that a task cannot wait for the lock, and that a thread with a deadline cannot wait
/// either. A thread without a deadline could still wait, because it needs no helper thread.
fn every_wait_fails(lock: &FileLock) {
    for _ in 0..2 {
        refused(lock.lock_until(late()).optional());
        refused(block_on(lock.lock_async()));
        assert!(lock.try_lock().optional().expect("no error").is_none());
    }
}

fn waiting_works(lock: &FileLock, held: &File) {
    assert!(lock.lock_until(soon()).optional().expect("no error").is_none());
    held.unlock().expect("unlocks");
    drop(block_on(lock.lock_async()).expect("locks"));
}

/// Opens a lock on the file, and locks the file through another descriptor. Returns the `FileLock`
/// and that descriptor.
fn held(path: &Path) -> (FileLock, File) {
    let lock = FileLock::open(path).expect("opens");
    let other = File::open(path).expect("opens");
    other.lock().expect("it is free");
    (lock, other)
}

#[test]
fn waits_need_a_new_thread_but_no_new_descriptor() {
    alone("process::waits_need_a_new_thread_but_no_new_descriptor", || {
        let (dir, path) = lock_file();
        let (lock, other) = held(&path);
        // No thread can start: its stack needs two megabytes of memory, and only one megabyte is
        // left. There is also no stack of an earlier thread to reuse.
        limited(Resource::RLIMIT_AS, mapped() + (1 << 20), || every_wait_fails(&lock));
        waiting_works(&lock, &other);

        let path = dir.path().join("another");
        let (lock, other) = held(&path);
        // No file can be opened: only the descriptors 0, 1 and 2 are allowed, and they are taken.
        limited(Resource::RLIMIT_NOFILE, 3, || {
            refused(FileLock::open(dir.path().join("third")));
            waiting_works(&lock, &other);
        });
    });
}

/// The helper still asks for a writer that has left, so a reader needs a second helper.
#[test]
fn a_reader_fails_if_its_own_helper_cannot_wait() {
    alone("process::a_reader_fails_if_its_own_helper_cannot_wait", || {
        let (_dir, path) = lock_file();
        let (lock, other) = held(&path);
        let writer = queued(lock.lock_async());
        until("the helper waits in the kernel", || asks_the_kernel(&path));
        drop(writer);
        let reads =
            || refused(lock.read_until(Deadline::after(Duration::from_secs(10))).optional());
        limited(Resource::RLIMIT_AS, mapped() + (1 << 20), reads);
        waiting_works(&lock, &other);
    });
}
