//! Tests of what is specific to a file lock: the file itself, its removal, and other programs that
//! lock the file. `conformance.rs` tests what every lock must do.

use std::path::Path;
use std::{fs, thread};

use lockset_api::{ErrorKind, Optional, block_on};
use lockset_file::{FileGuard, FileLock, Mode, Options, UpgradeError};

#[cfg(target_os = "linux")]
use crate::asks_the_kernel;
use crate::{Naive, Peer, late, lock_file, new_lock, sections, sections_of, until};

#[test]
fn the_file_is_created_kept_and_never_written() {
    let (_dir, path) = lock_file();
    drop(FileLock::open(&path).unwrap().lock().unwrap());
    assert_eq!(fs::read(&path).unwrap(), b"", "the lock wrote to its file");

    fs::write(&path, "somebody's data").unwrap();
    drop(FileLock::open(&path).unwrap().lock().unwrap());
    assert_eq!(fs::read_to_string(&path).unwrap(), "somebody's data");
}

#[test]
fn a_relative_path_becomes_absolute_at_opening() {
    // The file is in the current directory. Changing to a temporary directory would disturb other
    // tests.
    let name = format!("lockset-relative-{}", std::process::id());
    let lock = FileLock::open(&name).unwrap();
    let here = std::env::current_dir().unwrap();
    assert_eq!(lock.path(), here.join(&name));
    drop(lock);
    fs::remove_file(here.join(name)).unwrap();
}

// Not on Windows: `any_file` has no effect there.
#[cfg(unix)]
#[test]
fn any_file_locks_directories_and_the_targets_of_links() {
    let (dir, target) = lock_file();
    let link = dir.path().join("link");
    std::os::unix::fs::symlink(&target, &link).unwrap();
    for (path, locked) in [(&*link, &*target), (dir.path(), dir.path())] {
        let guard = Options::new().any_file().open(path).unwrap().read().unwrap();
        let _upgraded = guard.try_upgrade().unwrap();
        assert!(crate::is_busy(fs::File::open(locked).unwrap().try_lock_shared()), "{path:?}");
    }
    let both = Options::new().any_file().remove_on_release().open(&target);
    assert_eq!(both.unwrap_err().kind(), ErrorKind::Config);
}

#[test]
fn unsuitable_files_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let refused = |path: &Path, advice: &str| {
        let error = FileLock::open(path).unwrap_err();
        let text = error.to_string();
        assert!(text.contains(&format!("{:?}", path.display().to_string())), "{text}");
        assert!(text.contains(advice), "{text}");
        error.kind()
    };
    let directory = "cannot open the lock file: it is a directory, not a file";
    assert_eq!(refused(dir.path(), directory), ErrorKind::InvalidName);
    #[cfg(target_os = "linux")]
    refused(&dir.path().join("lock/"), "a directory, not a file");
    let missing = dir.path().join("missing").join("lock");
    assert_eq!(refused(&missing, "create its directory first"), ErrorKind::Unavailable);
    let too_long = refused(&dir.path().join("x".repeat(300)), "");
    // Wine reports a name that is too long as another error.
    assert!(too_long == ErrorKind::InvalidName || cfg!(windows), "{too_long:?}");
    #[cfg(unix)]
    {
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(dir.path().join("target"), &link).unwrap();
        assert_eq!(refused(&link, "a symbolic link"), ErrorKind::InvalidName);
        assert!(!dir.path().join("target").exists(), "a file was created through a link");
        // Opening a pipe must not block.
        let pipe = dir.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert_eq!(refused(&pipe, "a pipe"), ErrorKind::InvalidName);
        assert_eq!(refused("/dev/null".as_ref(), "a device"), ErrorKind::InvalidName);
        let _socket = std::os::unix::net::UnixListener::bind(dir.path().join("socket")).unwrap();
        refused(&dir.path().join("socket"), "a socket or a device, not a file");
    }
    assert_eq!(Options::new().mode(666).open(dir.path()).unwrap_err().kind(), ErrorKind::Config);
}

/// Linux and Windows refuse to open a running program for writing. macOS would refuse to start the
/// program afterwards.
#[test]
fn a_running_program_can_be_locked() {
    let lock = FileLock::open(std::env::current_exe().unwrap()).unwrap();
    let guard = lock.lock().unwrap();
    let other = fs::File::open(lock.path()).unwrap();
    assert!(crate::is_busy(other.try_lock()));
    drop(guard);
    let again = std::process::Command::new(lock.path()).arg("--list").output().unwrap();
    assert!(again.status.success(), "{again:?}");
}

/// All `FileLock`s of a process on one file share two descriptors, even if they were opened by
/// different paths. The kernel would treat each further descriptor as another lock owner.
// Not on Windows: it reads `/proc`.
#[cfg(target_os = "linux")]
#[test]
fn a_process_opens_a_file_once_and_closes_it() {
    use std::os::unix::fs::MetadataExt;
    let (dir, path, lock) = new_lock();
    let link = dir.path().join("link");
    fs::hard_link(&path, &link).unwrap();
    let inode = fs::metadata(&path).unwrap().ino();
    let openings = || {
        let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let found = descriptors.filter_map(|descriptor| fs::metadata(descriptor.path()).ok());
        found.filter(|found| found.ino() == inode).count()
    };
    let others = [FileLock::open(&path).unwrap(), FileLock::open(&link).unwrap(), lock.clone()];
    assert_eq!(openings(), 2);
    let guard = others[1].lock().unwrap();
    assert!(others.iter().all(|other| other.try_lock().optional().unwrap().is_none()));
    drop((lock, others));
    assert_eq!(openings(), 2, "the guard should keep the file open");
    drop(guard);
    assert_eq!(openings(), 0);
}

/// Runs 4,000 critical sections, and returns how many of them began while another section was
/// running. This process runs 1,000 sections by calling `own`. Each of three other processes runs
/// 1,000 sections when it receives `order`.
fn second_holders(
    path: &Path,
    marker: &Path,
    order: &str,
    own: impl FnOnce(usize) -> usize,
) -> usize {
    const TIMES: usize = 1_000;
    let mut peers: Vec<_> = (0..3).map(|_| Peer::start(path, "remove")).collect();
    for peer in &mut peers {
        peer.send(&format!("{order} {TIMES} {}", marker.display()));
    }
    let own = own(TIMES);
    let others = peers.iter_mut().map(|peer| peer.answer().parse::<usize>().expect("a number"));
    own + others.sum::<usize>()
}

// Not on Windows: `remove_on_release` is refused.
#[cfg(unix)]
#[test]
fn processes_that_remove_the_file_exclude_each_other() {
    let (dir, path) = lock_file();
    let marker = dir.path().join("marker");
    let lock = Options::new().remove_on_release().open(&path).expect("opens");
    let own = |times| sections(&lock, times, &marker);
    assert_eq!(second_holders(&path, &marker, "sections", own), 0);
    assert!(!path.exists(), "the last holder did not remove the file");
}

// Not on Windows: `remove_on_release` is refused.
#[cfg(unix)]
#[test]
fn a_naive_lock_that_removes_its_file_admits_several_holders() {
    let (dir, path) = lock_file();
    let marker = dir.path().join("marker");
    let own = |times| sections_of(|| Naive::lock(&path), times, &marker);
    let found = (0..10).map(|_| second_holders(&path, &marker, "naive_sections", own));
    assert!(found.into_iter().any(|found| found > 0), "the test above would miss second holders");
}

/// A cleaner of temporary files may remove the file of a lock that was opened long ago. After that,
/// every locking method must lock the file that other processes find at the path.
// Not on Windows: an open lock file cannot be removed.
#[cfg(unix)]
#[test]
fn a_lock_follows_its_path_after_the_file_was_removed() {
    type Locks = fn(&FileLock) -> Option<FileGuard>;
    let methods: [Locks; 7] = [
        |lock| Some(lock.lock().expect("locks")),
        |lock| lock.try_lock().optional().expect("locks"),
        |lock| lock.lock_until(late()).optional().expect("locks"),
        |lock| Some(lock.read().expect("locks")),
        |lock| lock.try_read().optional().expect("locks"),
        |lock| Some(block_on(lock.lock_async()).expect("locks")),
        |lock| Some(block_on(lock.read_async()).expect("locks")),
    ];
    for (number, method) in methods.into_iter().enumerate() {
        for is_replaced in [false, true] {
            let (_dir, path, lock) = new_lock();
            drop(lock.lock().expect("locks"));
            fs::remove_file(&path).expect("removes");
            if is_replaced {
                fs::write(&path, "new").expect("writes");
            }
            let guard = method(&lock).expect("the lock should be free");
            let mut peer = Peer::start(&path, "");
            assert_eq!(peer.ask("try"), "busy", "method {number} locked a removed file");
            drop(guard);
            assert_eq!(peer.ask("try"), "held");
            assert!(lock.try_lock().optional().expect("no error").is_none());
        }
    }
}

/// However soon the holder locks again, it has to lock the new file.
// Not on Windows: an open lock file cannot be replaced.
#[cfg(unix)]
#[test]
fn a_holder_that_replaces_the_file_locks_the_new_one_next() {
    let (dir, path) = lock_file();
    let next = dir.path().join("next");
    for round in 0..200 {
        let lock = FileLock::open(&path).expect("opens");
        fs::write(&next, "").expect("writes");
        let guard = lock.lock().expect("locks");
        let changed =
            if round % 2 == 0 { fs::rename(&next, &path) } else { fs::remove_file(&path) };
        changed.expect("the file is ours");
        drop(guard);
        let _guard = lock.lock().expect("locks");
        let other = fs::File::create(&path).expect("opens");
        assert!(crate::is_busy(other.try_lock()), "two holders in round {round}");
    }
}

/// Readers that are granted the lock together must not rely on each other's check of the path.
// Not on Windows: an open lock file cannot be removed.
#[cfg(unix)]
#[test]
fn readers_that_are_granted_together_follow_the_path() {
    let (_dir, path, lock) = new_lock();
    drop(lock.read().expect("locks"));
    let writer = lock.lock().expect("locks");
    let first = crate::queued(lock.read_async());
    let second = crate::queued(lock.read_async());
    fs::remove_file(&path).expect("removes");
    let mut peer = Peer::start(&path, "");
    drop(writer);
    let first = block_on(first).expect("locks");
    assert_eq!(peer.ask("try"), "busy", "the first reader locked a removed file");
    let _second = block_on(second).expect("locks");
    drop(first);
    assert_eq!(peer.ask("try"), "busy", "the second reader locked a removed file");
}

/// Two paths lead to one file, until one of them is pointed to another file.
// Not on Windows: an open lock file cannot be removed.
#[cfg(unix)]
#[test]
fn a_reader_does_not_rely_on_the_check_of_another_path() {
    let (dir, path, lock) = new_lock();
    let other = dir.path().join("other");
    fs::hard_link(&path, &other).expect("links");
    let _reader = FileLock::open(&other).expect("opens").read().expect("locks");
    fs::remove_file(&path).expect("removes");
    let _writer = Peer::holding(&path, "lock");
    assert!(lock.try_read().optional().expect("no error").is_none(), "a reader ignored a writer");
}

// Not on Windows: an open lock file cannot be removed.
#[cfg(unix)]
#[test]
fn a_reader_through_another_path_does_not_make_readers_change_files() {
    let (dir, path, lock) = new_lock();
    let other = dir.path().join("other");
    fs::hard_link(&path, &other).expect("links");
    let _reader = lock.read().expect("locks");
    drop(FileLock::open(&other).expect("opens").read().expect("locks"));
    fs::remove_file(&path).expect("removes");
    // Starting a process takes longer than a check of the path lasts.
    drop(Peer::holding(&other, "read"));
    drop(lock.read().expect("locks"));
    assert!(
        lock.try_lock().optional().expect("no error").is_none(),
        "a writer is beside the reader"
    );
}

/// Otherwise a writer of this process could lock the new file while the first reader still reads.
// Not on Windows: an open lock file cannot be removed.
#[cfg(unix)]
#[test]
fn a_reader_joins_the_holders_of_a_removed_file() {
    type Reads = fn(&FileLock) -> FileGuard;
    let methods: [Reads; 2] = [
        |lock| lock.read().expect("locks"),
        |lock| lock.lock().expect("locks").downgrade().expect("it is kept"),
    ];
    for method in methods {
        let (_dir, path, lock) = new_lock();
        let _first = method(&lock);
        fs::remove_file(&path).expect("removes");
        let _peer = Peer::start(&path, "");
        drop(lock.read().expect("locks"));
        assert!(lock.try_lock().optional().expect("no error").is_none());
    }
}

/// The file is removed while another process holds the lock and this process waits for the lock.
/// The waiter must not get the lock while either the old file or the new file has a holder.
// Not on Windows: an open lock file cannot be removed.
#[cfg(target_os = "linux")]
#[test]
fn a_waiter_for_a_removed_file_waits_for_both_files() {
    let (_dir, path) = lock_file();
    let mut old = Peer::start(&path, "");
    let lock = FileLock::open(&path).expect("opens");
    assert_eq!(old.ask("lock"), "held");
    thread::scope(|scope| {
        let waiter = scope.spawn(|| lock.lock().expect("locks"));
        until("the thread waits in the kernel", || asks_the_kernel(&path));
        fs::remove_file(&path).expect("removes");
        assert!(
            lock.try_lock().optional().expect("no error").is_none(),
            "the old holder was ignored"
        );
        let mut new = Peer::holding(&path, "lock");
        assert_eq!(old.ask("release"), "released");
        until("the thread waits for the new file", || asks_the_kernel(&path));
        assert_eq!(new.ask("release"), "released");
        let guard = waiter.join().expect("the thread gets the lock");
        assert_eq!(new.ask("try"), "busy");
        drop(guard);
    });
}

// Not on Windows: an open lock file cannot be removed.
#[cfg(unix)]
#[test]
fn a_lock_whose_directory_was_removed_reports_that() {
    let (dir, path, lock) = new_lock();
    dir.close().expect("removes");
    let error = lock.lock().expect_err("locking should fail without the directory");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.to_string().contains(&path.display().to_string()), "{error}");
}

/// Another file has replaced the locked file. The old file's lock does not exclude programs that
/// open the new file.
// Not on Windows: an open lock file cannot be removed.
#[cfg(unix)]
#[test]
fn a_change_of_mode_loses_the_lock_of_a_replaced_file() {
    for mode in [Mode::Shared, Mode::Exclusive] {
        let (dir, path, lock) = new_lock();
        let guard = match mode {
            Mode::Shared => lock.read().expect("locks"),
            Mode::Exclusive => lock.lock().expect("locks"),
        };
        fs::write(dir.path().join("new"), "new").expect("writes");
        fs::rename(dir.path().join("new"), &path).expect("renames");
        let is_lost = match mode {
            Mode::Shared => matches!(guard.try_upgrade(), Err(UpgradeError::Lost(_))),
            Mode::Exclusive => guard.downgrade().optional().expect("no error").is_none(),
        };
        assert!(is_lost, "{mode:?}: the guard kept the lock of a replaced file");
        assert_eq!(fs::read(&path).expect("the file should exist"), b"new");
        drop(lock.lock().expect("should lock the new file"));
    }
}

// Not on Windows: `remove_on_release` is refused.
#[cfg(unix)]
#[test]
fn a_file_that_replaced_the_locked_one_is_not_removed() {
    let (dir, path) = lock_file();
    let lock = Options::new().remove_on_release().open(&path).expect("opens");
    let guard = lock.lock().expect("locks");
    fs::write(dir.path().join("new"), "new").expect("writes");
    fs::rename(dir.path().join("new"), &path).expect("renames");
    drop(guard);
    assert_eq!(fs::read(&path).expect("the file should exist"), b"new");
    drop(lock.lock().expect("should lock the new file"));
    assert!(!path.exists());
}

// Not on Windows: `remove_on_release` is refused.
#[cfg(unix)]
#[test]
fn readers_do_not_remove_the_file() {
    let (_dir, path) = lock_file();
    let lock = Options::new().remove_on_release().open(&path).expect("opens");
    let one = lock.read().expect("locks");
    let other = lock.read().expect("locks");
    drop(one);
    assert!(lock.try_lock().optional().expect("no error").is_none());
    drop(other);
    assert!(path.exists());
}

/// Other programs that use `flock` exclude this lock, and are excluded by it.
// Not on Windows: they need `flock`. `elsewhere.rs` tests the lock of std.
#[cfg(target_os = "linux")]
mod other_programs {
    use std::fs::File;
    use std::io::{BufRead, BufReader, Write};
    use std::path::Path;
    use std::process::{Child, Command, Stdio};

    use lockset_api::Optional;

    use crate::new_lock;

    /// Checks that another program and this lock exclude each other. The program must try to lock
    /// the file. If the program gets the lock, it must print "held", and then end when it reads a
    /// line. Otherwise it must end without printing anything to its standard output.
    fn excludes_both_ways(program: impl Fn(&Path) -> Command) {
        let (_dir, path, lock) = new_lock();

        let guard = lock.lock().expect("locks");
        let (mut other, line) = start(program(&path));
        assert_ne!(line, "held\n", "both hold the lock");
        other.wait().expect("the program should end");
        drop(guard);

        let (mut other, line) = start(program(&path));
        assert_eq!(line, "held\n");
        assert!(lock.try_lock().optional().expect("no error").is_none(), "both hold the lock");
        assert!(lock.try_read().optional().expect("no error").is_none(), "both hold the lock");
        let holders = lock.status().expect("a readable status").holders;
        assert!(!holders.is_empty(), "{holders:?}");
        assert_ne!(holders[0].pid, std::process::id(), "{holders:?}");
        writeln!(other.stdin.take().expect("a pipe"), "done").expect("the write should succeed");
        assert!(other.wait().expect("the program should end").success());
        assert!(lock.try_lock().optional().expect("no error").is_some());
    }

    fn start(mut program: Command) -> (Child, String) {
        let mut child =
            program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap_or_else(|error| {
                let name = program.get_program().to_string_lossy();
                panic!("{name} does not start ({error}): apt-get install util-linux python3")
            });
        let mut line = String::new();
        let out = child.stdout.take().expect("a pipe");
        BufReader::new(out).read_line(&mut line).expect("readable");
        (child, line)
    }

    #[test]
    #[cfg_attr(not(feature = "_system-tests"), ignore = "needs flock(1)")]
    fn flock_of_util_linux() {
        excludes_both_ways(|path| {
            let mut flock = Command::new("flock");
            flock.arg("--nonblock").arg(path).args(["sh", "-c", "echo held; read line"]);
            flock
        });
    }

    fn python(program: &str, script: &str, path: &Path) -> Command {
        let mut python = Command::new(program);
        python.args(["-c", script]).arg(path);
        python
    }

    #[test]
    #[cfg_attr(not(feature = "_system-tests"), ignore = "needs Python")]
    fn flock_of_python() {
        let script = "
import fcntl, sys
file = open(sys.argv[1], 'r+')
fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
print('held', flush=True)
sys.stdin.readline()
";
        excludes_both_ways(|path| {
            let mut python = python("python3", script, path);
            // If the lock is held, the script fails, as expected. This hides Python's report of the
            // exception.
            python.stderr(Stdio::null());
            python
        });
    }

    /// The package `filelock`, which many Python programs use to lock files.
    #[test]
    #[cfg_attr(not(feature = "_system-tests"), ignore = "needs Python")]
    fn filelock_of_python() {
        // Debian's package works only with Debian's Python, `/usr/bin/python3`. The first `python3`
        // in the search path may be another installation.
        let has_it = |program: &&str| {
            let import = Command::new(program).args(["-c", "import filelock"]).output();
            import.is_ok_and(|import| import.status.success())
        };
        let program = ["python3", "/usr/bin/python3"].into_iter().find(has_it);
        let program =
            program.expect("Python's filelock is missing: apt-get install python3-filelock");
        let script = "
import filelock, sys
lock = filelock.FileLock(sys.argv[1])
try:
    lock.acquire(timeout=0)
except filelock.Timeout:
    sys.exit(1)
print('held', flush=True)
sys.stdin.readline()
lock.release()
";
        excludes_both_ways(|path| python(program, script, path));
    }

    #[test]
    fn file_lock_of_std() {
        let (_dir, path, lock) = new_lock();
        let other = File::open(&path).expect("opens");

        let guard = lock.lock().expect("locks");
        assert!(crate::is_busy(other.try_lock_shared()));
        drop(guard);
        let guard = lock.read().expect("locks");
        assert!(crate::is_busy(other.try_lock()));
        other.try_lock_shared().expect("readers share");
        drop(guard);
        assert!(lock.try_lock().optional().expect("no error").is_none());
        assert!(lock.try_read().optional().expect("no error").is_some());
        other.unlock().expect("unlocks");
        other.try_lock().expect("the lock should be free");
        assert!(lock.try_read().optional().expect("no error").is_none());
        other.unlock().expect("unlocks");
        assert!(lock.try_lock().optional().expect("no error").is_some());
    }
}
