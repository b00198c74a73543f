//! Ada's process is stopped for longer than its lease lasts. Then the process writes to a database,
//! which refuses the write.

#![cfg_attr(not(unix), allow(unused, reason = "the example needs Unix"))]

#[cfg(unix)]
mod paused;

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use lockset::remote::fenced::{Dialect, FencedTable};
use lockset::remote::sqlite::Sqlite;
use lockset::{ErrorKind, Fence, Locks, RemoteLock};
use rusqlite::{Connection, OptionalExtension};

const TTL: Duration = Duration::from_secs(1);

fn lock(dir: &Path) -> Result<RemoteLock, lockset::Error> {
    Locks::new(Sqlite::open(dir.join("locks.db"))?).mutex("account/7")?.with_ttl(TTL)
}

/// A bank account. It is not in the database that holds the lock. The account's table also stores
/// the newest holder's fence. A fence is a number that rises with each grant of the lock.
struct Account {
    db: Connection,
    table: FencedTable,
}

impl Account {
    fn open(dir: &Path) -> Result<Self, Box<dyn Error>> {
        let db = Connection::open(dir.join("bank.db"))?;
        let table = FencedTable::new(Dialect::Sqlite, "account", &["id"])?;
        Ok(Self { db, table })
    }

    fn create(&self) -> Result<(), Box<dyn Error>> {
        self.db.execute_batch("CREATE TABLE account (id INTEGER PRIMARY KEY, cents INTEGER)")?;
        self.db.execute_batch(&self.table.add_column())?;
        self.db.execute_batch("INSERT INTO account (id, cents) VALUES (7, 100)")?;
        Ok(())
    }

    /// Reads as an onlooker, which has no lease.
    fn cents(&self) -> Result<i64, Box<dyn Error>> {
        Ok(self.db.query_row("SELECT cents FROM account WHERE id = 7", [], |row| row.get(0))?)
    }

    fn read(&self, fence: Fence) -> Result<i64, Box<dyn Error>> {
        let number = FencedTable::number(fence)?;
        let read = self.table.read(&["cents"])?;
        match self.db.query_one(&read, (number, 7, number), |row| row.get(0)).optional()? {
            Some(cents) => Ok(cents),
            None => Err(self.refusal(fence)?.into()),
        }
    }

    fn write(&self, fence: Fence, cents: i64) -> Result<(), Box<dyn Error>> {
        let number = FencedTable::number(fence)?;
        let update = self.table.update(&["cents"])?;
        if self.db.execute(&update, (cents, number, 7, number))? == 1 {
            return Ok(());
        }
        Err(self.refusal(fence)?.into())
    }

    fn refusal(&self, fence: Fence) -> rusqlite::Result<lockset::Error> {
        let newest = self.db.query_row(&self.table.newest(), [7], |row| row.get(0)).optional()?;
        Ok(self.table.refusal(fence, newest))
    }
}

/// Ada's process, which takes 30 cents, and is stopped right before it writes the new balance.
#[cfg(unix)]
fn ada(dir: &Path) -> Result<(), Box<dyn Error>> {
    let (lock, account) = (lock(dir)?, Account::open(dir)?);
    let (lease, cents) = loop {
        let lease = lock.lock()?;
        let cents = account.read(lease.fence())? - 30;
        // She checks that she still has the lock.
        if !lease.lost().is_lost() {
            break (lease, cents);
        }
    };
    paused::stop_here()?;
    let refused = account.write(lease.fence(), cents).expect_err("a stale write");
    paused::say(&*refused);
    assert_eq!(lease.release().map_err(|error| error.kind()), Err(ErrorKind::Lost));
    Ok(())
}

#[cfg(unix)]
pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    if let Some(dir) = paused::address() {
        return ada(Path::new(&dir));
    }
    let dir = tempfile::tempdir()?;
    let account = Account::open(dir.path())?;
    account.create()?;

    let mut ada = paused::Ada::start("fenced_table", &dir.path().to_string_lossy())?;
    ada.until_stopped()?;
    println!("Ada has the lock, has read {} cents, and is stopped", account.cents()?);

    // Ben waits until Ada's lease has expired.
    let lease = lock(dir.path())?.lock()?;
    account.write(lease.fence(), account.read(lease.fence())? + 50)?;
    lease.release()?;
    println!("Ben had the lock, and wrote {} cents", account.cents()?);

    println!("Ada goes on, and tries to write: {}", ada.resume()?.join("; "));
    assert_eq!(account.cents()?, 150, "Ben's write was overwritten");
    Ok(())
}

#[cfg(not(unix))]
fn main() -> Result<(), &'static str> {
    Err("this example stops a process by a signal, which needs Unix")
}
