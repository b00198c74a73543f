//! What the database keeps of locks that are no longer used, and the fences of forgotten locks.

use std::fs;
use std::ops::Range;

use lockset_remote::Locks;
use rusqlite::Connection;
use testbed::eventually;

use super::{File, admin};
use crate::common::queue::release;
use crate::common::{HOUR, LONG};

/// The most rows of free locks that one store leaves, according to the documentation.
const MOST_ROWS: i64 = 2500;

#[test]
fn names_that_are_used_once_are_forgotten() {
    let file = File::new();
    let locks = file.locks();
    let held = locks.mutex("held").unwrap().with_ttl(HOUR).unwrap().lock().unwrap();
    let early = (0..5).map(|_| take(&locks, "early")).max().unwrap();
    pay(&locks, 0..3100);
    assert!(rows(&file, "lockset_lock") <= MOST_ROWS);
    assert_eq!(locks.inspect("early").unwrap().fence, None);
    assert!(take(&locks, "early") > early);
    for kept in ["held", "payment/2500"] {
        assert!(locks.inspect(kept).unwrap().fence.is_some(), "{kept}");
    }
    release(held);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn many_names_leave_a_constant() {
    let file = File::new();
    let locks = file.locks();
    let mut most = [0; 3];
    for part in 0..crate::common::many_names(1_000_000) / 1000 {
        pay(&locks, part * 1000..(part + 1) * 1000);
        let now =
            [rows(&file, "lockset_lock").cast_unsigned(), size(&file, ""), size(&file, "-wal")];
        most = [0, 1, 2].map(|at| most[at].max(now[at]));
        if part % 50 == 49 {
            println!("{}k names: at most {most:?} rows, bytes and bytes of log", part + 1);
        }
    }
    let [rows, database, log] = most;
    assert!(rows <= MOST_ROWS.cast_unsigned());
    assert!(database < 1 << 20);
    assert!(log < 8 << 20);
}

/// Each process takes one lock, as the command does.
#[test]
fn short_lived_stores_forget_names_too() {
    let file = File::new();
    drop(file.locks());
    fill(&admin(&file), 10_000);
    for number in 0..5 {
        take(&file.locks(), &format!("job/{number}"));
    }
    assert!(rows(&file, "lockset_lock") <= MOST_ROWS);
    assert!(take(&file.locks(), "filler/1") > 7);
}

#[test]
fn released_batch_is_forgotten() {
    let file = File::new();
    let locks = file.locks();
    let names: Vec<_> = (0..4500).map(|number| format!("account/{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    release(locks.mutex_of_all(&names).unwrap().with_ttl(LONG).unwrap().lock().unwrap());
    assert!(rows(&file, "lockset_lock") <= MOST_ROWS);
}

/// No request ever asks for these locks again.
#[test]
fn idle_store_removes_what_crashed_processes_left() {
    let file = File::new();
    drop(file.locks());
    let admin = admin(&file);
    fill(&admin, 10_000);
    admin
        .execute_batch(
            "INSERT INTO lockset_lease (name, request, weight, fence, since, ends, holder, edition)
             VALUES ('filler/1', 'a', 1, 7, 0, -1e12, '', 1);
             INSERT INTO lockset_waiter
                 (name, place, request, weight, most, ttl, since, ends, holder, bell)
             VALUES ('unknown', 1, 'b', 1, 1, 1, 0, -1e12, '', '')",
        )
        .unwrap();
    let _idle = file.locks();
    eventually("the locks are forgotten", || rows(&file, "lockset_lock") <= MOST_ROWS);
    for table in ["lockset_lease", "lockset_share", "lockset_waiter"] {
        eventually(table, || rows(&file, table) == 0);
    }
}

/// The log grows while another program reads, and SQLite never makes the file smaller.
#[test]
fn log_shrinks_after_a_long_read() {
    let file = File::new();
    let locks = file.locks();
    let reader = admin(&file);
    reader.execute_batch("BEGIN; SELECT count(*) FROM lockset_lock").unwrap();
    let application = "CREATE TABLE large AS SELECT zeroblob(10000000)";
    admin(&file).execute_batch(application).unwrap();
    reader.execute_batch("COMMIT").unwrap();
    take(&locks, "job");
    eventually("the log has shrunk", || size(&file, "-wal") < 8 << 20);
}

/// The database itself refuses the row, whichever program writes it.
#[test]
fn forgotten_fence_cannot_be_stored_again() {
    let file = File::new();
    let locks = file.locks();
    fill(&admin(&file), 3000);
    take(&locks, "job");
    assert_eq!(locks.inspect("filler/1").unwrap().fence, None);
    let again = "INSERT INTO lockset_lock (name, fence) VALUES ('filler/1', 7)";
    let refusal = admin(&file).execute(again, []).unwrap_err();
    assert!(refusal.to_string().contains("restart"), "{refusal}");
    assert!(take(&locks, "filler/1") > 7);
}

fn take(locks: &Locks, name: &str) -> u64 {
    let lease = locks.mutex(name).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let fence = lease.fence().value();
    release(lease);
    fence
}

fn pay(locks: &Locks, numbers: Range<u32>) {
    numbers.for_each(|number| _ = take(locks, &format!("payment/{number}")));
}

/// Adds free locks with the fence 7.
fn fill(admin: &Connection, count: u32) {
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
                INSERT INTO lockset_lock (name, fence) SELECT 'filler/' || i, 7 FROM n";
    admin.execute(fill, [count]).unwrap();
}

fn rows(file: &File, table: &str) -> i64 {
    admin(file).query_row(&format!("SELECT count(*) FROM {table}"), [], |row| row.get(0)).unwrap()
}

fn size(file: &File, end: &str) -> u64 {
    fs::metadata(format!("{}{end}", file.path().display())).unwrap().len()
}
