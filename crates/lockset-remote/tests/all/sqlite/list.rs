//! Tests the listing of the locks in a SQLite database. A test in the crate counts its steps.

use std::time::Instant;

use super::{File, admin};
use crate::common::list::{self, names};
use crate::common::many_names;

#[test]
fn locks_and_waiters_are_listed() {
    let file = File::new();
    list::held_locks_are_listed(&file.locks(), &file.locks());
    list::waiters_are_listed(&file.locks(), &file.locks());
}

#[test]
fn pages_have_each_lock_once() {
    let file = File::new();
    list::pages_have_each_lock_once(&file.locks(), &file.locks());
}

#[test]
fn many_locks_are_listed_beside_a_writer() {
    let all = many_names(100_000);
    for count in [all / 10, all] {
        let file = File::new();
        let locks = file.locks();
        let admin = admin(&file);
        let plant = "WITH RECURSIVE numbers (n) AS
                         (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < ?1)
                     INSERT INTO lockset_lease (name, request, weight, fence, since, ends, holder)
                     SELECT 'many/' || n, printf('%032x', n), 1, 1, 0, 1 << 62, 'planter'
                     FROM numbers";
        admin.execute(plant, [count]).unwrap();
        admin.execute_batch("BEGIN IMMEDIATE").unwrap();
        let began = Instant::now();
        assert_eq!(locks.list("many/").map(Result::unwrap).count(), count as usize);
        println!("{count} locks: {:?}", began.elapsed());
        assert_eq!(names(&locks, "Many/"), [""; 0]);
    }
}
