//! Tests of `status`, which reports a lock's holders and waiters. It finds them in the kernel and
//! in this process's queue. Other tests here check what a killed holder leaves behind.

// Not on Windows: only Linux lists the locks of other processes. See `elsewhere.rs`.
#![cfg(target_os = "linux")]

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use lockset_file::{Descriptors, FileLock, Mode, Optional, Options, Scope, WaitError};

use crate::{Peer, late, lock_file, meanwhile, new_lock, spin_at_random, until, waiting};

#[test]
fn a_timeout_that_main_returns_reads_as_its_message() {
    let (_dir, _, lock) = new_lock();
    let _held = lock.lock().expect("locks");
    let error = lock.lock_within(Duration::ZERO).expect_err("it is held");
    assert_eq!(format!("{error:?}"), error.to_string());
}

#[test]
fn the_status_lists_holders_and_waiters() {
    let (_dir, path, lock) = new_lock();
    let status = lock.status().expect("a readable status");
    // In a container, the kernel does not list processes of other containers.
    let free = match status.scope {
        Scope::Machine => "not held",
        _ => "not held in this pid namespace",
    };
    assert_eq!(status.to_string(), free);

    thread::scope(|scope| {
        // The peers (other processes that use the lock) are started inside the scope, so that a
        // failed assertion kills them. Otherwise the thread below would wait forever for the lock
        // that a peer holds, and the scope would wait for that thread.
        let mut holder = Peer::start(&path, "record");
        let mut other = Peer::start(&path, "");
        assert_eq!(holder.ask("lock"), "held");
        other.send("lock");
        until("the other process waits", || waiting(&lock) == 1);
        let waiter = scope.spawn(|| {
            drop(lock.read_until(late()).optional().expect("no error"));
        });
        until("a thread of this process waits", || waiting(&lock) == 2);
        let Err(WaitError::TimedOut(why)) = lock.lock_within(Duration::from_millis(10)) else {
            panic!("the wait for a held lock did not time out")
        };
        assert!(why.waited >= Duration::from_millis(10));
        let status = why.status.as_ref().expect("a readable status");
        let [held] = &status.holders[..] else { panic!("{status}") };
        assert_eq!(held.pid, holder.id());
        assert_eq!(held.mode, Mode::Exclusive);
        assert!(held.command.contains("--exact peer"), "{}", held.command);
        assert_eq!(held.note.as_deref(), Some("a peer"));
        assert!(held.since.is_some());
        let queue: Vec<_> = status.waiting.iter().map(|one| (one.pid, one.mode)).collect();
        let own = (std::process::id(), Mode::Shared);
        assert_eq!(queue, [(other.id(), Mode::Exclusive), own]);
        let said = why.to_string();
        let holder_id = holder.id();
        let other_id = other.id();
        let own_id = own.0;
        assert!(said.contains(&format!("lock: held by {holder_id} (")), "{said}");
        assert!(said.contains(&format!("2 waiting ({other_id}, {own_id}); gave up")), "{said}");

        assert_eq!(holder.ask("release"), "released");
        assert_eq!(other.answer(), "held");
        assert_eq!(other.ask("release"), "released");
        waiter.join().expect("it is served");
    });
}

/// A process chooses its own command line. Control characters in that command line must not reach a
/// terminal.
#[test]
#[cfg_attr(not(feature = "_system-tests"), ignore = "needs flock(1)")]
fn control_characters_are_not_printed() {
    let (_dir, path) = lock_file();
    let note = "a\u{1b}[2Jnote\rof two lines\nand more";
    let lock = Options::new().record(note).open(&path).expect("opens");
    let _guard = lock.lock().expect("locks");
    let mut other = Command::new("flock");
    let mut other = other.arg(&path).args(["true", "\u{1b}[2J\n."]).spawn().expect("starts");
    until("it waits", || waiting(&lock) == 1);
    let status = lock.status().expect("a readable status");
    let waiter = status.waiting[0].to_string();
    assert!(waiter.contains("true \u{FFFD}[2J\u{FFFD}."), "{waiter}");
    assert!(status.to_string().contains(": a\u{FFFD}[2Jnote\u{FFFD}of two lines"), "{status}");
    assert!(!format!("{waiter}{status}").contains(char::is_control));
    other.kill().and_then(|()| other.wait()).expect("it ends");
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn reading_the_status_disturbs_no_lock() {
    let (_dir, path, lock) = new_lock();
    let guard = lock.lock().expect("locks");
    let holders = lock.status().expect("a readable status").holders;
    assert_eq!(holders.len(), 1);
    drop(FileLock::open(&path).expect("opens").status().expect("a readable status"));
    assert_eq!(lock.status().expect("a readable status").holders, holders);
    drop(guard);
    let mut peer = Peer::start(&path, "");
    for _ in 0..100 {
        let is_told = thread::scope(|scope| {
            let asking = scope.spawn(|| (0..20).all(|_| lock.status().is_ok()));
            assert_eq!(peer.ask("try"), "held", "reading the status locked the file");
            assert_eq!(peer.ask("release"), "released");
            asking.join().expect("no error")
        });
        assert!(is_told);
    }
}

/// The kernel lists only the process that took the lock. Here that is the program `flock`, which
/// has ended. But the lock belongs to the open file, and `cat` has inherited that open file from
/// the shell. So `cat` is the real holder.
#[test]
#[cfg_attr(not(feature = "_system-tests"), ignore = "needs flock(1)")]
fn a_child_that_inherited_the_lock_is_listed_as_its_holder() {
    let (_dir, path, lock) = new_lock();
    let script = "exec 9>\"$0\"; flock 9; cat <&8 >/dev/null & exec 9>&-; echo $!";
    let (reader, writer) = std::io::pipe().expect("a pipe");
    let mut shell = Command::new("sh");
    let shell = shell.args(["-c", &format!("exec 8<&0; {script}")]).arg(&path);
    let output = shell.stdin(reader).stderr(Stdio::inherit()).output().expect("starts");
    let child: u32 = String::from_utf8_lossy(&output.stdout).trim().parse().expect("a number");
    let holders = lock.status().expect("a readable status").holders;
    assert_eq!(holders.iter().map(|holder| holder.pid).collect::<Vec<_>>(), [child]);
    assert!(lock.try_read().optional().expect("no error").is_none());
    drop(writer);
    drop(lock.lock().expect("the child ends"));
}

/// Each script has inherited its lock from a flock(1) that has ended. Only a search of all processes
/// finds the script.
#[test]
#[cfg_attr(not(feature = "_system-tests"), ignore = "needs flock(1)")]
fn one_search_finds_all_processes_that_have_inherited_a_lock() {
    const SCRIPTS: usize = 40;
    fn reads_in(work: impl FnOnce()) -> u64 {
        let so_far = || {
            let counts = fs::read_to_string("/proc/thread-self/io").expect("Linux");
            let reads = counts.lines().find_map(|line| line.strip_prefix("syscr: "));
            reads.expect("a count of reads").parse::<u64>().expect("a number")
        };
        let before = so_far();
        work();
        so_far() - before
    }
    let (_dir, path, lock) = new_lock();
    let start = |_| {
        let mut shell = Command::new("sh");
        shell.args(["-c", "exec 9>>\"$0\"; flock -s 9; echo; read line"]).arg(&path);
        let mut script =
            shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("starts");
        script.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("it has the lock");
        script
    };
    let scripts: Vec<_> = (0..SCRIPTS).map(start).collect();
    // Other tests open and close descriptors meanwhile, so a search is counted before and after.
    let search = || reads_in(|| drop(Descriptors::of(&lock).expect("a readable status")));
    let before = search();
    let status =
        reads_in(|| assert_eq!(lock.status().expect("a readable status").holders.len(), SCRIPTS));
    let one_search = before.max(search());
    assert!(status < 15 * one_search, "{status} reads, where a search takes {one_search}");
    for mut script in scripts {
        // This closes the script's input, which ends it.
        script.wait().expect("it ends");
    }
}

/// The kernel returns its list of all locks in parts. Between two parts, other locks may be added
/// or removed, which shifts the rest of the list.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn a_holder_is_listed_once_while_other_locks_come_and_go() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let open = |name: String| File::create(dir.path().join(name)).expect("creates");
    let many = open_many(dir.path(), 150);
    let _guards: Vec<_> = many.iter().map(|lock| lock.lock().expect("locks")).collect();
    let others: Vec<_> = (0..5).map(|nth| open(format!("other {nth}"))).collect();
    let lock_others = || {
        others.iter().for_each(|other| other.lock().expect("locks"));
        others.iter().for_each(|other| other.unlock().expect("unlocks"));
    };
    let holders = |lock: &FileLock| lock.status().expect("a readable status").holders.len();
    let count = || (0..10).flat_map(|_| &many).filter(|lock| holders(lock) != 1).count();
    assert_eq!(meanwhile(1, lock_others, count), 0, "wrong answers out of 1,500");
}

/// Opens a lock on each of `number` files in `dir`.
fn open_many(dir: &Path, number: usize) -> Vec<FileLock> {
    (0..number).map(|nth| FileLock::open(dir.join(nth.to_string())).expect("opens")).collect()
}

/// Kills 1,000 processes that lock and unlock without a pause, each at a random moment.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn killed_holders_leave_the_lock_free_and_their_records_are_ignored() {
    const TIMES: usize = 1_000;
    let (_dir, path, lock) = new_lock();
    let mut left_behind = 0;
    for _ in 0..TIMES {
        let mut peer = Peer::start(&path, "record");
        assert_eq!(peer.ask("cycle"), "cycling");
        spin_at_random(50_000);
        peer.kill();
        left_behind += usize::from(fs::metadata(&path).expect("it is there").len() > 0);
        let status = lock.status().expect("a readable status");
        assert_eq!(status.holders, [], "a dead process holds the lock");
        let guard = lock.try_lock().expect("it is free");
        let holder = &lock.status().expect("a readable status").holders[0];
        assert_eq!(holder.pid, std::process::id());
        assert_eq!(holder.note, None, "the record of a dead holder was used");
        drop(guard);
    }
    assert!(left_behind > 0, "no process was killed while it held the lock");
}

/// For comparison, this test uses a naive lock, which counts as held as long as its file exists.
/// Such a lock stays held after its holder is killed.
#[test]
fn a_naive_lock_by_file_creation_outlives_its_killed_holder() {
    let (_dir, path) = lock_file();
    let mut peer = Peer::start(&path, "");
    fs::remove_file(&path).expect("the peer has made it");
    assert_eq!(peer.ask("create_new"), "held");
    peer.kill();
    let again = fs::File::create_new(&path).map_err(|error| error.kind());
    assert!(matches!(again, Err(std::io::ErrorKind::AlreadyExists)), "{again:?}");
}

#[test]
fn false_records_are_ignored_and_not_overwritten() {
    let (_dir, path) = lock_file();
    let plain = FileLock::open(&path).expect("opens");
    let recorded = Options::new().record("the real one").open(&path).expect("opens");
    let start = fs::read_to_string("/proc/self/stat").expect("this process runs");
    let start = start.rsplit(')').next().and_then(|rest| rest.split(' ').nth(20)).expect("a start");
    let pid = std::process::id();
    let text = |pid, start: &str, end| {
        format!("lockset-file 1\npid {pid}\nstart {start}\nsince 5\nnote a lie\n{end}")
    };
    let lies = [
        text(pid, "1", "end\n"),
        text(pid + 1, start, "end\n"),
        text(pid, start, "en"),
        "x".repeat(100_000),
        "\0\u{FFFD}\n".repeat(50),
        String::new(),
    ];
    for lie in lies {
        fs::write(&path, &lie).expect("writes");
        let guard = plain.lock().expect("locks");
        assert_eq!(plain.status().expect("a readable status").holders[0].note, None, "{lie:.60}");
        drop(guard);
        assert_eq!(fs::read_to_string(&path).expect("reads"), lie, "the file was written to");

        // `record.rs` tests a holder with a record on a file with other data.
        if !lie.is_empty() && !lie.starts_with("lockset-file") {
            continue;
        }
        let before = SystemTime::now() - Duration::from_millis(1);
        let guard = recorded.lock().expect("locks");
        let holder = plain.status().expect("a readable status").holders.remove(0);
        assert_eq!(holder.note.as_deref(), Some("the real one"));
        assert!(holder.since.is_some_and(|since| since >= before));
        drop(guard);
        assert_eq!(fs::read(&path).expect("reads"), b"", "the record was not cleared");
    }
    // A correct record is used. This shows that the records above were ignored only because they
    // are false.
    fs::write(&path, text(pid, start, "end\n")).expect("writes");
    let _guard = plain.lock().expect("locks");
    let holder = plain.status().expect("a readable status").holders.remove(0);
    assert_eq!(holder.note.as_deref(), Some("a lie"));
}

/// The kernel returns its list of all locks in parts of up to one page. A part ends early if the
/// next entry does not fit. That happens if the entry is for a lock with many waiters. So a short
/// part need not be the end of the list.
#[test]
fn locks_beside_one_with_many_waiters_are_listed() {
    const WAITERS: usize = 100;
    let (dir, path) = lock_file();
    let others = open_many(dir.path(), 20);
    let (before, after) = others.split_at(10);
    let _before: Vec<_> = before.iter().map(|lock| lock.lock().expect("locks")).collect();
    let crowded = FileLock::open(&path).expect("opens");
    thread::scope(|scope| {
        let held = crowded.lock().expect("locks");
        for _ in 0..WAITERS {
            // Each waiter has a descriptor of its own, so that the kernel lists all of them.
            scope.spawn(|| File::open(&path).expect("opens").lock().expect("locks"));
        }
        // The status cannot tell waiters of one process apart, so this counts them in the kernel's
        // own list.
        let count =
            || fs::read_to_string("/proc/locks").expect("Linux").matches("-> FLOCK").count();
        until("all wait", || count() >= WAITERS);
        let _after: Vec<_> = after.iter().map(|lock| lock.lock().expect("locks")).collect();
        let statuses = others.iter().map(|lock| lock.status().expect("a readable status"));
        let listed = statuses.filter(|status| status.holders.len() == 1).count();
        drop(held);
        assert_eq!(listed, others.len());
    });
}
