//! Leases, claims to jobs and a user's own table in a SQLite database, and the slots of a timetable
//! in a file.

use std::fs;
use std::mem;
use std::path::Path;

use lockset::recipes::{Claims, JobState, OncePerSlot, Slot, SlotFile, Turn};
use lockset::remote::fenced::Dialect;
use lockset::remote::sqlite::Sqlite;
use lockset::{Deadline, Locks};
use rusqlite::{Connection, params_from_iter};

use crate::Result;
use crate::locks::{self, Can};
use crate::slots;
use crate::table::{self, Sql};

const DATABASE: &str = "sqlite.db";
const TICKET: &str = "sqlite.ticket";
const SLOTS: &str = "timetable.slots";
const JOBS: [&str; 2] = ["cat.png", "dog.png"];

pub(crate) fn make(dir: &Path) -> Result {
    let temp = tempfile::tempdir()?;
    let [database, slots] = [DATABASE, SLOTS].map(|name| temp.path().join(name));
    let locks = Locks::new(Sqlite::open(&database)?);
    let (_, ticket) = locks::fill(&locks, Can::AndCount, locks::DAY)?;
    fs::write(dir.join(TICKET), ticket)?;
    // After `fill`: `check` expects the one more fence that the first lock of a database reserves.
    slots::make(&locks)?;

    let timetable = OncePerSlot::new(locks.mutex("timetable")?, SlotFile::open(&slots)?);
    for slot in [7, 8] {
        let turn = timetable.begin(Slot::new(slot), Deadline::NEVER)?;
        let Turn::Ours(lease) = turn else { panic!("{turn:?}") };
        lease.release()?;
    }
    fs::copy(slots, dir.join(SLOTS))?;
    // Keeps the claim until this process ends.
    mem::forget(claim(&Claims::new(&locks, "thumbnails").with_ttl(locks::DAY))?);

    let waits = locks::wait_in_line(&locks)?;
    let mut db = Connection::open(&database)?;
    table::make(Dialect::Sqlite, &mut db)?;
    // Removes free pages. Also moves the write-ahead log into the database file, because only that
    // file is saved.
    db.execute_batch("VACUUM; PRAGMA wal_checkpoint(TRUNCATE)")?;
    let saved = dir.join(DATABASE);
    fs::copy(&database, &saved)?;
    drop(waits);
    // The machine has run for 30 years when it restarts, so all times in the file are of an earlier
    // start. The holder of the claim counts as alive, although this process ends.
    Connection::open(saved)?.execute_batch(
        "UPDATE lockset_schema SET boot = 'the start of another machine';
         UPDATE lockset_lease SET ends = ends + 1000000000000000000, process = NULL;
         UPDATE lockset_waiter SET ends = ends + 1000000000000000000",
    )?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let temp = tempfile::tempdir()?;
    let copy = |from: &str, to: &str| -> Result<_> {
        let path = temp.path().join(to);
        fs::copy(dir.join(from), &path)?;
        Ok(path)
    };
    // The stored database looks as if the machine had restarted after a power cut. All holders are
    // dead, and the latest grants may be missing, even a whole row, like that of the lock
    // `forgotten`. So each lock's next fence must be greater than all reserved ones. Fences are
    // reserved a thousand at a time.
    let locks = Locks::new(Sqlite::open(copy(DATABASE, "restarted.db")?)?);
    for (name, put_aside) in [(locks::FREE, 1001), (locks::HELD, 1000), ("forgotten", 1000)] {
        locks::goes_on_from(&locks, name, put_aside)?;
    }

    // This copy gets the id of the machine's current start, so the holders of the earlier version
    // count as alive.
    let database = copy(DATABASE, DATABASE)?;
    let mut db = Connection::open(&database)?;
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    db.execute("UPDATE lockset_schema SET boot = ?1", [boot.trim()])?;
    db.execute_batch(
        "UPDATE lockset_lease SET ends = 9000000000000000000;
         UPDATE lockset_waiter SET ends = 9000000000000000000",
    )?;
    let locks = Locks::new(Sqlite::open(&database)?);
    locks::goes_on_from(&locks, locks::FREE, locks::GRANTS)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::AndCount)?;
    locks::is_told(&locks, 1)?;
    locks::is_resumed(&locks, &fs::read_to_string(dir.join(TICKET))?)?;

    let record = SlotFile::open(copy(SLOTS, SLOTS)?)?;
    let timetable = OncePerSlot::new(locks.mutex("timetable")?, record);
    for slot in [7, 8] {
        let turn = timetable.begin(Slot::new(slot), Deadline::NEVER)?;
        assert!(matches!(turn, Turn::Taken), "slot {slot} is run once more: {turn:?}");
    }
    let next = timetable.begin(Slot::new(9), Deadline::NEVER)?;
    assert!(matches!(next, Turn::Ours(_)), "{next:?}");

    let claimed = claim(&Claims::new(&locks, "thumbnails"))?;
    assert_eq!(claimed.job(), JOBS[1], "a job is claimed twice");
    table::check(Dialect::Sqlite, &mut db)
}

/// Claims the first free job.
fn claim(claims: &Claims) -> Result<lockset::recipes::Claim> {
    let claim = claims.claim(JOBS, |_, _| Ok::<_, lockset::Error>(JobState::Open))?;
    Ok(claim.expect("a job is open"))
}

impl Sql for Connection {
    fn write(&mut self, sql: &str, values: &[i64]) -> Result<u64> {
        Ok(self.execute(sql, params_from_iter(values))? as u64)
    }

    fn read(&mut self, sql: &str, values: &[i64]) -> Result<i64> {
        Ok(self.query_row(sql, params_from_iter(values), |row| row.get(0))?)
    }
}
