//! Code that sends a fence with each write. A fence is a number that rises with each grant of a
//! lock. Only locks with the trait `LeaseLock` have fences, so the code accepts only such locks.

use std::time::Duration;

use lockset::remote::sqlite::Sqlite;
use lockset::{Error, Fenced, Lease, LeaseLock, Locks, Released, Renewal};

/// Pays into an account under a lease. The lease's fence lets the account refuse a late write.
/// `deposit(&Mutex::new(()), …)` does not compile, because the guard of a mutex is not a lease.
fn deposit<L: LeaseLock>(lock: &L, account: &Fenced<i64>, cents: i64) -> Result<Released, Error> {
    let lease = lock.lease()?;
    account.write(lease.fence(), |balance| *balance += cents)?;
    lease.release()
}

pub(crate) fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let locks = Locks::new(Sqlite::open(dir.path().join("locks.db"))?);
    let account = Fenced::new(0);

    let lock = locks.mutex("account-7")?;
    assert_eq!(deposit(&lock, &account, 250)?, Released::InTime);

    // This lease expires, but its holder does not notice and still writes, as a process can after a
    // long pause.
    let brief = lock.clone().with_renewal(Renewal::Never).with_ttl(Duration::from_millis(500))?;
    let late = brief.lease()?;
    assert_eq!(deposit(&lock, &account, 250)?, Released::InTime);
    let refused = account.write(late.fence(), |balance| *balance = 250);
    println!("the late holder is told: {}", refused.unwrap_err());
    assert_eq!(account.read_unfenced(|balance| *balance), 500);
    Ok(())
}
