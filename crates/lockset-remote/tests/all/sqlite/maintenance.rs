//! Locks beside an application that uses the same file, and beside its routine maintenance.

use std::time::Duration;

use lockset_api::{Deadline, Name, Optional, block_on};
use lockset_remote::{LeaseStore as _, SlotState};
use tokio::time::timeout;

use super::{File, admin, job, open};
use crate::common::LONG;
use crate::common::queue::{granted, in_line, release};
use crate::common::store::{request, runtime};

#[test]
fn holder_and_waiter_outlast_maintenance() {
    let file = File::new();
    let locks = file.locks();
    let lock = job(&file).with_ttl(LONG).unwrap();
    let admin = admin(&file);
    let backup = format!("VACUUM INTO '{}.backup'", file.path().display());
    let migration = "CREATE TABLE orders (n); DROP TABLE orders";
    let mut held = lock.lock().unwrap();
    for work in ["VACUUM", "PRAGMA wal_checkpoint(TRUNCATE)", "ANALYZE", &backup, migration] {
        let waiting = in_line(&locks, "job", 0, || lock.request(Deadline::NEVER));
        admin.execute_batch(work).unwrap();
        held.renew().unwrap();
        release(held);
        held = granted(waiting);
    }
}

/// A process loses its `fcntl` locks on a file when it closes any descriptor of that file.
// Not on Windows: there, a lock belongs to its handle. Only Linux lists the locks.
#[cfg(target_os = "linux")]
#[test]
fn stores_and_safe_backups_keep_the_locks_of_sqlite() {
    use std::fs;

    use lockset_remote::{Locks, sqlite::Sqlite};

    let file = File::new();
    let lease = job(&file).with_ttl(LONG).unwrap().lock().unwrap();
    let path = file.path().canonicalize().unwrap();
    let files = [path.clone(), format!("{}-shm", path.display()).into()];
    let is_locked = |path| {
        fs::read_dir("/proc/self/fd").unwrap().flatten().any(|descriptor| {
            let info = format!("/proc/self/fdinfo/{}", descriptor.file_name().display());
            fs::read_link(descriptor.path()).ok().as_ref() == Some(path)
                && fs::read_to_string(info).is_ok_and(|info| info.contains("POSIX"))
        })
    };

    let second = file.locks();
    release(second.mutex("other").unwrap().with_ttl(LONG).unwrap().lock().unwrap());
    second.record_slot("other", 1).unwrap();
    assert_eq!(second.list("").count(), 1);
    drop(second);
    let holders =
        |path| Locks::new(Sqlite::open_to_read(path).unwrap()).inspect("job").unwrap().holders;
    assert_eq!(holders(&path).len(), 1);
    let backup = path.with_extension("backup");
    admin(&file).execute("VACUUM INTO ?1", [backup.to_str()]).unwrap();
    assert_eq!(holders(&backup).len(), 1);
    assert_eq!(files.each_ref().map(is_locked), [true, true]);
    assert_eq!(super::Child::start(&path).ask("try job"), "busy");
    lease.renew().unwrap();

    files.iter().for_each(|path| drop(fs::read(path).unwrap()));
    assert_eq!(files.each_ref().map(is_locked), [false, false]);
}

#[test]
fn only_a_new_database_gets_small_pages() {
    let page_size = |file: &File| -> u32 {
        release(job(file).lock().unwrap());
        admin(file).pragma_query_value(None, "page_size", |row| row.get(0)).unwrap()
    };
    assert_eq!(page_size(&File::new()), 2048);
    let file = File::new();
    admin(&file).execute_batch("PRAGMA page_size = 8192; CREATE TABLE orders (n)").unwrap();
    assert_eq!(page_size(&file), 8192);
}

/// The transaction lasts for several times the time limit of one attempt.
#[test]
fn first_attempt_outlasts_a_foreign_transaction() {
    let file = File::new();
    // The TTL also limits each exchange, so it has to outlast the stalls of a busy machine.
    let lock = job(&file).with_ttl(Duration::from_secs(4)).unwrap();
    let other = admin(&file);
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let waiting = lock.request(Deadline::after(LONG));
    for _ in 0..3 {
        assert!(lock.try_lock().optional().is_err());
    }
    other.execute_batch("ROLLBACK").unwrap();
    assert!(block_on(waiting).optional().unwrap().is_some());
}

#[test]
fn slot_of_a_caller_that_gave_up_is_not_recorded() {
    let (store, file) = open();
    let runtime = runtime();
    let name = Name::new("job").unwrap();
    let other = admin(&file);
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let brief = Duration::from_millis(100);
    assert!(runtime.block_on(async { timeout(brief, store.record_slot(&name, 1)).await }).is_err());
    other.execute_batch("ROLLBACK").unwrap();
    assert_eq!(runtime.block_on(store.record_slot(&name, 1)).unwrap(), SlotState::New);
}

#[test]
fn attempt_of_a_caller_that_gave_up_takes_no_lock() {
    let (store, file) = open();
    let runtime = runtime();
    let late = request(LONG);
    let other = admin(&file);
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let brief = Duration::from_millis(100);
    assert!(runtime.block_on(async { timeout(brief, store.attempt(&late, LONG)).await }).is_err());
    other.execute_batch("ROLLBACK").unwrap();
    assert_eq!(runtime.block_on(store.inspect(&late.names[0])).unwrap().holders, []);
}
