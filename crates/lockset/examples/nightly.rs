//! Four machines have the same nightly job, but their clocks differ. Still, the job runs once for
//! each date.

mod workers;

use std::error::Error;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use lockset::recipes::{OncePerSlot, Recorded, Slot, SlotRecord, Turn};
use lockset::remote::sqlite::Sqlite;
use lockset::{Deadline, ErrorKind, Fence, Locks};
use rusqlite::Connection;
use workers::Worker;

const HOUR: Duration = Duration::from_secs(60 * 60);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How far each machine's clock is ahead; the true time is three in the morning (UTC).
const AHEAD: [Duration; 4] =
    [Duration::ZERO, Duration::from_secs(5), Duration::from_secs(2 * 60 * 60), DAY];

/// The record of the nights for which the job has begun. This table may be in any database; here it
/// is in a separate SQLite file.
struct Table(Connection);

impl Table {
    fn open(dir: &Path) -> rusqlite::Result<Self> {
        let table = Connection::open(dir.join("record.db"))?;
        table.busy_timeout(Duration::from_secs(5))?;
        table.execute_batch(
            "CREATE TABLE IF NOT EXISTS ran (slot PRIMARY KEY, fence);
             CREATE TABLE IF NOT EXISTS reports (slot, machine)",
        )?;
        Ok(Self(table))
    }
}

impl SlotRecord for Table {
    fn record(&self, slot: Slot, fence: Fence) -> Result<Recorded, lockset::Error> {
        let row = (slot.number().cast_signed(), fence.value().cast_signed());
        let inserted = self.0.execute("INSERT OR IGNORE INTO ran (slot, fence) VALUES (?, ?)", row);
        Ok(if inserted.map_err(unavailable)? == 1 { Recorded::Now } else { Recorded::Before })
    }

    /// Lets the other machines go on while the slot's run is still in progress.
    fn is_recorded(&self, slot: Slot) -> Result<bool, lockset::Error> {
        let query = "SELECT EXISTS (SELECT * FROM ran WHERE slot = ?)";
        let is_there = self.0.query_one(query, [slot.number().cast_signed()], |row| row.get(0));
        is_there.map_err(unavailable)
    }
}

fn unavailable(error: rusqlite::Error) -> lockset::Error {
    lockset::Error::new(ErrorKind::Unavailable, "cannot use the table of slots").with_source(error)
}

/// One machine, which asks to run the nightly job on three days.
fn machine(dir: &Path, number: u32) -> Result<(), Box<dyn Error>> {
    let locks = Locks::new(Sqlite::open(dir.join("locks.db"))?);
    let nightly = OncePerSlot::new(locks.mutex("nightly")?, Table::open(dir)?);
    for day in 0..3 {
        let clock = UNIX_EPOCH + DAY * (20_000 + day) + 3 * HOUR + AHEAD[number as usize];
        let slot = Slot::at(clock, DAY)?;
        if let Turn::Ours(lease) = nightly.begin(slot, Deadline::NEVER)? {
            // The job: each run adds a report.
            let row = (slot.number().cast_signed(), number);
            Table::open(dir)?.0.execute("INSERT INTO reports VALUES (?, ?)", row)?;
            lease.release()?;
        }
    }
    Ok(())
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    if let Some((dir, number)) = workers::this() {
        return machine(&dir, number);
    }
    let dir = tempfile::tempdir()?;
    let start = |number| Worker::start("nightly", dir.path(), number);
    let machines = (0..4).map(start).collect::<Result<Vec<_>, _>>()?;
    machines.into_iter().try_for_each(Worker::join)?;

    let table = Table::open(dir.path())?.0;
    let mut query = table.prepare("SELECT slot, machine FROM reports ORDER BY slot")?;
    let rows = query.query_map((), |row| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?)))?;
    let ran = rows.collect::<Result<Vec<_>, _>>()?;
    for (slot, machine) in &ran {
        println!("slot {slot} was run by machine {machine}");
    }
    // Each date is a slot. One machine's clock is a day ahead, so that machine's third date adds a
    // fourth slot.
    let slots: Vec<_> = ran.iter().map(|(slot, _)| *slot).collect();
    assert_eq!(slots, [20_000, 20_001, 20_002, 20_003]);
    Ok(())
}
