//! The rows in Lockset's tables follow the locks in use, and fences rise all the same.

use std::thread;

use lockset_remote::Locks;
use testbed::eventually;

use super::queue::said;
use super::{Server, server};
use crate::server::{LONG, job, locks, release};

/// The bound that the documentation states for one store, and the row for the forgotten fences.
const MOST_ROWS: u64 = 100 + 32 + 1;

#[test]
fn names_used_once_are_forgotten() {
    let server = server();
    let held = job(&server.url(), LONG).lock().unwrap();
    let locks = locks(&server.url());
    use_once(&locks, 0..200);
    eventually("few rows are left", || rows(&server) <= MOST_ROWS + 1);
    assert_eq!(locks.inspect("job").unwrap().fence, Some(held.fence()));
    assert!(locks.inspect("payment/199").unwrap().fence.is_some());

    let floor = "SELECT below FROM lockset.reserved ORDER BY key LIMIT 1";
    let floor: u64 = server.query(floor).unwrap()[0][0].parse().unwrap();
    assert!(floor > held.fence().value(), "the mark is below the forgotten fences");
    // Move the mark ahead, as if the clock had been set back by a century.
    let ahead = 4_900_000_000_000_000;
    server
        .query(&format!("UPDATE lockset.reserved SET below = {ahead} WHERE below = {floor}"))
        .unwrap();
    let lease = locks.mutex("payment/0").unwrap().lock().unwrap();
    assert!(lease.fence().value() >= ahead);
}

#[test]
fn rows_of_earlier_version_and_of_crash_go() {
    let server = server();
    release(job(&server.url(), LONG).lock().unwrap());
    // After a crash, a name has only its row in `lockset.reserved`, here with a short TTL.
    let fill = "INSERT INTO lockset.granted
            SELECT n, n, NULL, n, '', '', now() FROM generate_series(1, 1500) AS n;
        INSERT INTO lockset.reserved SELECT n, 1000001 FROM generate_series(1, 3000) AS n;
        CREATE ROLE worker LOGIN; GRANT USAGE ON SCHEMA lockset TO worker;
        GRANT SELECT, INSERT, UPDATE ON lockset.granted, lockset.reserved TO worker";
    server.query(fill).unwrap();
    // A user that may not delete does without.
    use_once(&locks(&server.url().replace("postgres@", "worker@")), 0..2);
    let locks = locks(&server.url());
    use_once(&locks, 2..3);
    eventually("few rows are left", || rows(&server) <= MOST_ROWS);
    assert_eq!(said(&server, "ERROR"), 0);
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn many_names_leave_small_tables() {
    let _turn = crate::server::full_load();
    // The disk would only make the test slow.
    let server = Server::start_with(&["fsync=off"]).unwrap();
    let locks = locks(&server.url());
    let each = crate::common::many_names(50_000) / 4;
    thread::scope(|scope| {
        for part in 0..4 {
            let locks = &locks;
            scope.spawn(move || use_once(locks, part * each..(part + 1) * each));
        }
    });
    eventually("few rows are left", || rows(&server) <= MOST_ROWS + 4);
    let size = "SELECT pg_total_relation_size('lockset.granted')
        + pg_total_relation_size('lockset.reserved')";
    let size: u64 = server.query(size).unwrap()[0][0].parse().unwrap();
    println!("{} rows, {size} bytes", rows(&server));
    assert!(size < 2 << 20, "{size} bytes");
}

fn use_once(locks: &Locks, numbers: impl Iterator<Item = u32>) {
    for number in numbers {
        release(locks.mutex(&format!("payment/{number}")).unwrap().lock().unwrap());
    }
}

/// Returns the number of locks' rows in the longer table, or that of the holders' records.
fn rows(server: &Server) -> u64 {
    let count = "SELECT greatest(count(*) FILTER (WHERE name <> ''),
        count(*) FILTER (WHERE name = ''), (SELECT count(*) FROM lockset.reserved))
        FROM lockset.granted";
    server.query(count).unwrap()[0][0].parse().unwrap()
}
