//! Tests how the store handles unusual database files. A file may have restricted permissions, be
//! damaged, lie on a full disk, contain the tables of another version of Lockset, or have several
//! paths. Each error must say what is wrong, where, and what to do.

use std::fs::{self, Permissions};
use std::io::{Seek, SeekFrom, Write};
#[cfg(unix)]
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, End, Error, ErrorKind, Loss, Optional};
use lockset_remote::{Locks, RemoteLock, sqlite::Sqlite};
use rusqlite::Connection;
#[cfg(target_os = "linux")]
use rustix::process::{Uid, getuid};
#[cfg(target_os = "linux")]
use rustix::thread::set_thread_uid;
use tempfile::TempDir;
use testbed::eventually;

use super::child::Child;
use crate::common::LONG;
use crate::common::queue::{granted, in_line, release};

// Not on Windows: it changes the user of a thread.
#[cfg(target_os = "linux")]
#[test]
fn users_share_writable_file() {
    let (dir, path) = database();
    permit(dir.path(), 0o777);
    make(&path);
    permit(&path, 0o666);
    let locks = || Locks::new(Sqlite::open(&path).unwrap()).mutex("job").unwrap();
    let (ours, theirs) = (locks(), as_nobody(locks));
    for (one, other) in [(&ours, &theirs), (&theirs, &ours)] {
        let held = one.lock().unwrap();
        let fence = held.fence();
        let inspector = Locks::new(Sqlite::open(&path).unwrap());
        let waiting = in_line(&inspector, "job", 0, || other.request(Deadline::NEVER));
        release(held);
        let lease = granted(waiting);
        assert!(lease.fence() > fence);
        release(lease);
    }
}

// Not on Windows: it changes the user of a thread.
#[cfg(target_os = "linux")]
#[test]
fn read_only_file_is_denied() {
    let (dir, path) = database();
    permit(dir.path(), 0o777);
    make(&path);
    permit(&path, 0o444);
    as_nobody(|| refused(&path, ErrorKind::Denied, &["cannot be written", "-wal", "-shm"]));
    // SQLite gives the two files the permissions of the database.
    for file in fs::read_dir(dir.path()).unwrap() {
        permit(&file.unwrap().path(), 0o666);
    }
    as_nobody(|| release(lock(&path).lock().unwrap()));
}

// Not on Windows: it changes the user of a thread.
#[cfg(target_os = "linux")]
#[test]
fn read_only_directory_is_denied() {
    let (dir, path) = database();
    make(&path);
    permit(&path, 0o666);
    // In a read-only directory, SQLite cannot create its write-ahead log.
    permit(dir.path(), 0o555);
    let error = as_nobody(|| Sqlite::open(&path).unwrap_err());
    says(&error, &path, &["directory"]);
    permit(dir.path(), 0o777);
}

#[test]
fn wrong_file_is_refused_with_advice() {
    let (dir, path) = database();
    fs::write(&path, "this is a text, and not a SQLite database file".repeat(30)).unwrap();
    refused(&path, ErrorKind::Unavailable, &["not a SQLite database", "integrity_check"]);
    refused(dir.path(), ErrorKind::Unavailable, &["cannot be opened", "choose a file"]);
    let nowhere = dir.path().join("no/such/locks.db");
    refused(&nowhere, ErrorKind::Unavailable, &["cannot be opened", "existing directory"]);
}

#[test]
fn damaged_file_is_refused_with_advice() {
    let (_dir, path) = database();
    drop(Sqlite::open(&path).unwrap());
    let file = Connection::open(&path).unwrap();
    // Enough rows for several pages of the file.
    file.execute_batch(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000)
         INSERT INTO lockset_lock (name, fence) SELECT 'filler ' || i, 1 FROM n;
         PRAGMA wal_checkpoint(TRUNCATE)",
    )
    .unwrap();
    drop(file);
    let length = fs::metadata(&path).unwrap().len();
    let mut file = fs::File::options().write(true).open(&path).unwrap();
    // The first page stays intact, so the file may still open, but all other pages are damaged.
    file.seek(SeekFrom::Start(4096)).unwrap();
    file.write_all(&vec![0xa5; usize::try_from(length).unwrap() - 4096]).unwrap();
    drop(file);
    let error = match Sqlite::open(&path) {
        Err(error) => error,
        Ok(store) => Locks::new(store).mutex("job").unwrap().try_lock().optional().unwrap_err(),
    };
    assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Denied), "{error:?}");
    says(&error, &path, &["damaged", "integrity_check"]);
}

// Not on Windows: an open database cannot be deleted or moved.
#[cfg(unix)]
#[test]
fn deleted_file_is_not_used() {
    let (dir, path) = database();
    let lock = lock(&path).with_ttl(Duration::from_secs(3)).unwrap();
    let held = lock.lock().unwrap();
    for rest in ["", "-wal", "-shm"] {
        fs::remove_file(dir.path().join(format!("locks.db{rest}"))).unwrap();
    }
    let error = lock.try_lock().optional().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error:?}");
    says(&error, &path, &["deleted or replaced", "start them again", "copied", "VACUUM INTO"]);
    // Creates a new file with its own locks. The client above must not use the new file, so it
    // cannot renew its lease, and the lease expires.
    drop(Sqlite::open(&path).unwrap());
    assert_eq!(lock.try_lock().optional().unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(held.lost().wait(Deadline::after(LONG)), Some(End::Lost(Loss::Expired)));
}

#[cfg(windows)]
#[test]
fn open_file_and_its_log_cannot_be_deleted() {
    let (dir, path) = database();
    let lock = lock(&path);
    for rest in ["", "-wal", "-shm"] {
        let error = fs::remove_file(dir.path().join(format!("locks.db{rest}"))).expect_err(rest);
        assert_ne!(error.kind(), std::io::ErrorKind::NotFound);
    }
    release(lock.lock().unwrap());
}

#[test]
fn long_foreign_transaction_is_reported() {
    let (_dir, path) = database();
    // With this TTL, a request waits 4.5 s for another program's transaction.
    let lock = lock(&path).with_ttl(LONG).unwrap();
    let other = Connection::open(&path).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let asked = Instant::now();
    let error = lock.try_lock().optional().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error:?}");
    says(&error, &path, &["refuses for now", "keeps the database locked", "fuser"]);
    assert!(asked.elapsed() > Duration::from_secs(4), "{:?}", asked.elapsed());
    // Opening an existing database does not wait for the transaction.
    let also = Locks::new(Sqlite::open(&path).unwrap()).mutex("job").unwrap();
    other.execute_batch("ROLLBACK").unwrap();
    drop(also.lock().unwrap());
    drop(lock.lock().unwrap());
}

/// Bug to avoid: a caller with a near deadline would wait 4.5 s for another program's transaction,
/// as a caller without a deadline does. These waits would then add up to three times the time limit
/// of `eventually`.
#[test]
fn foreign_transaction_does_not_delay_deadline() {
    let (_dir, path) = database();
    // Each wait has its own store, whose connection is idle when the wait begins.
    let mut locks: Vec<_> = (0..20).map(|_| lock(&path).with_ttl(LONG).unwrap()).collect();
    let other = Connection::open(&path).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    eventually("all waits have ended", || {
        let lock = locks.pop().unwrap();
        assert!(
            lock.lock_until(Deadline::after(Duration::from_millis(50)))
                .optional()
                .unwrap()
                .is_none()
        );
        locks.is_empty()
    });
}

// Not on Windows: Wine cannot create symbolic links.
#[cfg(unix)]
#[test]
fn symbolic_links_lead_to_same_lock() {
    let (dir, path) = database();
    let [file, folder] = ["link.db", "folder"].map(|name| dir.path().join(name));
    let held = lock(&path).lock().unwrap();
    symlink("locks.db", &file).unwrap();
    symlink(dir.path(), &folder).unwrap();
    for path in [file, folder.join("locks.db")] {
        assert!(
            lock(&path).try_lock().optional().unwrap().is_none(),
            "{path:?} led to another lock"
        );
    }
    release(held);
}

/// The store refuses to open a database file that has a second hard link. A program that opened the
/// file before the link was created can still use the file, because the link may be a mere backup.
#[test]
fn hard_link_is_refused() {
    let (dir, path) = database();
    let other = dir.path().join("other.db");
    let lock = lock(&path);
    let held = lock.lock().unwrap();
    fs::hard_link(&path, &other).unwrap();
    for path in [&path, &other] {
        refused(path, ErrorKind::Unsupported, &["hard link"]);
    }
    release(held);
    release(lock.lock().unwrap());
    // Windows does not remove any name of an open database.
    if cfg!(unix) {
        fs::remove_file(&other).unwrap();
        drop(Sqlite::open(&path).unwrap());
    }
}

/// The database is moved, and a symbolic link takes its place. SQLite's log stays in the old place,
/// where programs that open the database later would not find it.
// Not on Windows: an open database cannot be deleted or moved.
#[cfg(unix)]
#[test]
fn moved_file_is_not_used_by_symbolic_link() {
    let (dir, path) = database();
    let lock = lock(&path);
    drop(lock.lock().unwrap());
    let moved = dir.path().join("moved.db");
    fs::rename(&path, &moved).unwrap();
    symlink(&moved, &path).unwrap();
    says(&lock.try_lock().optional().unwrap_err(), &path, &["deleted or replaced"]);
}

/// SQLite's log is deleted while the database is open. Programs that open the database later would
/// create a second log.
// Not on Windows: an open database cannot be deleted or moved.
#[cfg(unix)]
#[test]
fn file_is_not_used_without_its_log() {
    for end in ["-wal", "-shm"] {
        let (dir, path) = database();
        let lock = lock(&path);
        drop(lock.lock().unwrap());
        fs::remove_file(dir.path().join(format!("locks.db{end}"))).unwrap();
        says(&lock.try_lock().optional().unwrap_err(), &path, &["deleted or replaced"]);
    }
}

/// A container may have mounted only the database file, and not the log beside it.
// Not on Windows: it needs a mount namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn file_mounted_alone_is_refused() {
    let (dir, path) = database();
    let held = lock(&path).lock().unwrap();
    let there = dir.path().join("container");
    fs::create_dir(&there).unwrap();
    fs::write(there.join("locks.db"), "").unwrap();
    let mount = format!("--bind {} {}", path.display(), there.join("locks.db").display());
    let mut container = Child::start_after_mount(&mount, &there.join("locks.db"));
    let error = container.ask("try job");
    assert!(error.contains("unsupported") && error.contains("mount the folder"), "{error}");
    release(held);
}

// Not on Windows: it needs a mount namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn mounted_folder_has_same_locks() {
    let (dir, path) = database();
    let held = lock(&path).lock().unwrap();
    let there = tempfile::tempdir().unwrap();
    let mount = format!("--bind {} {}", dir.path().display(), there.path().display());
    let mut container = Child::start_after_mount(&mount, &there.path().join("locks.db"));
    assert_eq!(container.ask("try job"), "busy");
    release(held);
    assert_eq!(container.ask("try job"), "held 2");
}

// Not on Windows: it needs a mount namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn read_only_mount_grants_nothing() {
    let (dir, path) = database();
    let _open = lock(&path);
    let there = tempfile::tempdir().unwrap();
    let mount = format!("--bind -o ro {} {}", dir.path().display(), there.path().display());
    let error = Child::start_after_mount(&mount, &there.path().join("locks.db")).ask("try job");
    assert!(error.contains("cannot be written"), "{error}");
}

/// The database is on a small file system that only a child process sees: it is mounted in the
/// child's own mount namespace.
// Not on Windows: it needs a mount namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn full_disk_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let mount = format!("-t tmpfs -o size=400k none {path}");
    let mut child = Child::start_after_mount(&mount, &dir.path().join("locks.db"));
    assert_eq!(child.ask("lock before 600000"), "held 1");
    // This path lets the test's process reach a file on the child's file system.
    let filler = format!("/proc/{}/root{path}/filler", child.pid().as_raw_nonzero());
    let fill = fs::write(&filler, vec![0; 400 << 10]).unwrap_err();
    assert_eq!(fill.kind(), std::io::ErrorKind::StorageFull);
    // SQLite's log may have some free pages, but not enough for 500 locks.
    let mut answers = (0..500).map(|n| child.ask(&format!("try {n}")));
    let error = answers.find(|answer| !answer.starts_with("held")).expect("a lock should fail");
    assert!(error.contains("refuses for now") && error.contains("file system is full"), "{error}");
    assert!(error.contains("locks.db"), "{error}");
    fs::remove_file(&filler).unwrap();
    assert_eq!(child.ask("lock after 600000"), "held 1");
    assert_eq!(child.ask("release"), "released");
}

// Not on Windows: it needs a mount namespace.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "_namespace-tests"), ignore = "needs namespaces")]
fn full_disk_is_reported_at_the_opening() {
    let closed = tempfile::NamedTempFile::new().unwrap();
    let connection = rusqlite::Connection::open(closed.path()).unwrap();
    connection.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE other (x)").unwrap();
    drop(connection);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let mount = format!("-t tmpfs -o size=400k none {path}");
    let mut child = Child::start_after_mount(&mount, &dir.path().join("locks.db"));
    let mounted = format!("/proc/{}/root{path}", child.pid().as_raw_nonzero());
    fs::copy(closed.path(), format!("{mounted}/locks.db")).unwrap();
    fs::write(format!("{mounted}/filler"), vec![0; 400 << 10]).unwrap_err();
    let error = child.ask("try job");
    assert!(error.contains("file system is full"), "{error}");
}

#[test]
fn layout_of_no_release_is_refused() {
    let without_version = "CREATE TABLE lockset_lease (name TEXT PRIMARY KEY, fence INTEGER);
                           INSERT INTO lockset_lease VALUES ('job', 41);";
    let second_version = format!(
        "{without_version}
         CREATE TABLE lockset_schema (version INTEGER, boot TEXT);
         INSERT INTO lockset_schema VALUES (2, '')"
    );
    for tables in [without_version, &second_version] {
        let (_dir, path) = database();
        let other = Connection::open(&path).unwrap();
        other.execute_batch(tables).unwrap();
        refused(&path, ErrorKind::Unsupported, &["no release", "open it once with lockset 0.1.6"]);
        assert_eq!(Sqlite::open_to_read(&path).unwrap_err().kind(), ErrorKind::Unsupported);
        let fence = other.query_row("SELECT fence FROM lockset_lease", [], |row| row.get(0));
        assert_eq!(fence, Ok(41));
    }
}

#[test]
fn later_layout_is_refused() {
    let (_dir, path) = database();
    drop(Sqlite::open(&path).unwrap());
    let later = Connection::open(&path).unwrap();
    later.execute("UPDATE lockset_schema SET version = version + 1", []).unwrap();
    refused(&path, ErrorKind::Unsupported, &["later version of lockset"]);
}

fn database() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    (dir, path)
}

fn lock(path: &Path) -> RemoteLock {
    Locks::new(Sqlite::open(path).unwrap()).mutex("job").unwrap()
}

/// Checks that opening the database fails with an error of this kind, whose text contains `words`.
#[track_caller]
fn refused(path: &Path, kind: ErrorKind, words: &[&str]) {
    let error = Sqlite::open(path).unwrap_err();
    assert_eq!(error.kind(), kind, "{error:?}");
    says(&error, path, words);
}

/// Checks that the error's text names the file and contains each of `words`.
#[track_caller]
fn says(error: &Error, path: &Path, words: &[&str]) {
    let text = format!("{error:?}");
    assert!(text.contains(path.to_str().unwrap()), "the error does not name the file: {text}");
    for word in words {
        assert!(text.contains(word), "the error does not contain {word:?}: {text}");
    }
}

/// Runs `work` as a user other than root, because file permissions do not restrict root. On Linux,
/// each thread can have its own user.
#[cfg(target_os = "linux")]
fn as_nobody<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let user = scope.spawn(|| {
            if getuid().is_root() {
                set_thread_uid(Uid::from_raw(65534)).unwrap();
            }
            work()
        });
        user.join().unwrap()
    })
}

/// Creates the database and closes it, which also removes its log. The next process that opens the
/// database creates a new log, with the same permissions as the database file.
fn make(path: &Path) {
    drop(Sqlite::open(path).unwrap());
}

#[cfg(unix)]
fn permit(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}
