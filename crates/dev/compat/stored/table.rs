//! A user's own table that checks fences, in each of the databases.

use lockset::Fence;
use lockset::remote::fenced::{Dialect, FencedTable};

use crate::Result;

/// A client of a database. All parameters are numbers.
pub(crate) trait Sql {
    /// Runs a statement and returns how many rows it changed.
    fn write(&mut self, sql: &str, values: &[i64]) -> Result<u64>;
    /// Returns the single number that a query finds.
    fn read(&mut self, sql: &str, values: &[i64]) -> Result<i64>;
}

const ID: i64 = 7;
const CENTS: &str = "SELECT cents FROM account WHERE id = 7";

/// Creates an account, and writes its balance of 105 cents with the fence 34.
pub(crate) fn make(dialect: Dialect, db: &mut impl Sql) -> Result {
    let account = FencedTable::new(dialect, "account", &["id"])?;
    db.write("CREATE TABLE account (id BIGINT PRIMARY KEY, cents BIGINT NOT NULL)", &[])?;
    db.write("INSERT INTO account VALUES (7, 100)", &[])?;
    db.write(&account.add_column(), &[])?;
    assert_eq!(db.write(&account.update(&["cents"])?, &[105, 34, ID, 34])?, 1);
    Ok(())
}

pub(crate) fn check(dialect: Dialect, db: &mut impl Sql) -> Result {
    let account = FencedTable::new(dialect, "account", &["id"])?;
    let update = account.update(&["cents"])?;
    assert_eq!(db.read(CENTS, &[])?, 105);
    assert_eq!(db.write(&update, &[0, 33, ID, 33])?, 0, "a stale write was taken");
    let newest = db.read(&account.newest(), &[ID])?;
    assert_eq!(account.refusal(Fence::new(33), Some(newest)).kind(), lockset::ErrorKind::Lost);
    assert_eq!((newest, db.read(CENTS, &[])?), (34, 105));
    assert_eq!(db.write(&update, &[110, 35, ID, 35])?, 1, "the next holder's write was refused");
    assert_eq!(db.read(CENTS, &[])?, 110);
    Ok(())
}
