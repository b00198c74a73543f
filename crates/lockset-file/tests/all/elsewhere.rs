//! Tests of what differs on systems other than Linux.
#![cfg(not(target_os = "linux"))]

use std::fs;

use lockset_api::{ErrorKind, Optional};
use lockset_file::{Mode, RangeLock, Scope};

use crate::{Peer, lock_file, new_lock, queued};

#[test]
fn a_holder_is_known_by_its_record_until_it_is_killed() {
    let (_dir, path, lock) = new_lock();
    let status = || lock.status().expect("a readable status");
    assert_eq!(status().to_string(), "no holder is recorded");
    let mut peer = Peer::start(&path, "record");
    assert_eq!(peer.ask("lock"), "held");
    let waiter = queued(lock.read_async());
    let held = status();
    let program = std::env::current_exe().unwrap();
    let [holder] = &held.holders[..] else { panic!("{held}") };
    assert_eq!(holder.pid, peer.id());
    assert_eq!(holder.note.as_deref(), Some("a peer"));
    assert_eq!(holder.command, program.file_name().unwrap().to_string_lossy());
    assert_eq!(held.scope, Scope::Recorded);
    assert_eq!(held.waiting[0].mode, Mode::Shared);

    // The record of an earlier process with the same id does not count.
    let record = fs::read_to_string(&path).expect("a locked file should be readable");
    fs::write(&path, record.replace("\nstart ", "\nstart 1")).expect("writes");
    assert_eq!(status().holders, []);
    fs::write(&path, &record).expect("writes");
    assert_eq!(status().holders, held.holders);

    peer.kill();
    assert!(status().holders.iter().all(|holder| holder.pid != peer.id()));
    let _guard = lockset_api::block_on(waiter).expect("locks");
    let own = status().holders.remove(0);
    assert_eq!(own.pid, std::process::id());
    assert_eq!(own.mode, Mode::Shared);
    assert_eq!(own.note, None);
}

#[test]
fn ranges_are_refused_with_advice() {
    let (_dir, path) = lock_file();
    let error = RangeLock::open(&path).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported);
    assert!(error.to_string().contains("FileLock"), "{error}");
}

#[cfg(windows)]
#[test]
fn an_open_lock_file_stays_at_its_path() {
    let (dir, path, lock) = new_lock();
    let other = dir.path().join("other");
    fs::remove_file(&path).expect_err("removed");
    fs::rename(&path, &other).expect_err("renamed");
    fs::write(&other, "").expect("writes");
    fs::rename(&other, &path).expect_err("replaced");
    drop(lock);
    fs::remove_file(&path).expect("it is closed");

    let error = lockset_file::Options::new().remove_on_release().open(&path).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported);
}

#[test]
fn std_and_a_hard_link_are_excluded() {
    let (dir, path, lock) = new_lock();
    fs::hard_link(&path, dir.path().join("link")).expect("links");
    let linked = lockset_file::FileLock::open(dir.path().join("link")).expect("opens");
    let other = fs::File::open(&path).expect("opens");
    let guard = lock.lock().expect("locks");
    assert!(crate::is_busy(other.try_lock_shared()));
    assert!(linked.try_read().optional().expect("no error").is_none());
    drop(guard);
    other.try_lock().expect("it should be free");
    assert!(lock.try_read().optional().expect("no error").is_none());
}
