//! Tests the listing of the locks in MySQL.

use std::ops::Range;

use super::{SERVER, ask, counter, server};
use crate::common::list::{self, names};
use crate::fitting::listing_is_linear;
use crate::server::locks;

#[test]
fn locks_and_waiters_are_listed() {
    let url = format!("{}?prefix=list_", SERVER.url());
    list::held_locks_are_listed(&locks(&url), &locks(&url));
    list::waiters_are_listed(&locks(&url), &locks(&url));
}

/// Counts the rows that the server reads. Each lease needs a session, so the test adds rows itself.
#[test]
fn many_locks_are_listed() {
    let server = server();
    let locks = locks(&server.url());
    assert_eq!(names(&locks, ""), [""; 0]);
    let tables =
        "SELECT COUNT(*) FROM information_schema.tables WHERE table_name = 'lockset_lease'";
    assert_eq!(ask(&server, tables), [0], "a listing has created the table");
    locks.mutex("first").unwrap().lock().unwrap().release().unwrap();
    let plant = |Range { start, end }: Range<u32>| {
        let rows = format!(
            "INSERT INTO lockset_lease (name, fence, request, holder, granted, expires) \
             SELECT CONCAT('many/', seq), 1, UNHEX(MD5(seq)), 'planter', UTC_TIMESTAMP(), \
             UTC_TIMESTAMP() + INTERVAL 1 HOUR FROM seq_{start}_to_{}",
            end - 1
        );
        ask(&server, &rows);
    };
    let rows_read = || ask(&server, &counter("ROWS_READ"))[0];
    listing_is_linear(&locks, plant, rows_read);

    let mut all = names(&locks, "");
    let count = all.len();
    all.dedup();
    assert_eq!(all.len(), count, "a lock is listed twice");
    let before = rows_read();
    assert_eq!(names(&locks, "a"), [""; 0]);
    assert!(rows_read() - before < 10, "rows without the prefix were read");
}
