//! Tests the SQL that Lockset writes for a caller's own tables. Some statements write a row only if
//! no later holder of the lock has written it. To detect a later holder, they compare fences. A
//! fence is a number that rises with each grant of the lock. Other statements lock rows.

use std::error::Error as _;

use lockset_api::{Error, ErrorKind, Fence, StaleFence};
use lockset_conformance::{FencedSubject, failures, fenced, suite};
use lockset_remote::fenced::{Dialect, FencedTable};
use lockset_remote::transaction::{self, Contention, Rows, Table};
use rusqlite::{Connection, OptionalExtension, params};
use tempfile::TempDir;

suite!(updated_row: Row::new(update) => fenced);
suite!(upserted_row: Row::new(upsert) => fenced);

/// The conformance suite detects two faulty ways to compare fences: a comparison that is too
/// strict, and a comparison that is always true.
#[test]
fn suite_finds_weaker_conditions() {
    let stricter: fn(&FencedTable) -> String = |table| update(table).replace("<=", "<");
    let none: fn(&FencedTable) -> String =
        |table| update(table).replace(r#""fence" <= ?"#, r#"("fence" <= ? OR 1)"#);
    for (weak, check) in
        [(stricter, "a_holder_may_write_again"), (none, "of_writes_at_once_the_newest_stays")]
    {
        let row = || Row::new(weak);
        let found = failures(fenced::checks(), row, lockset_conformance::PATIENCE);
        assert!(found.iter().any(|failure| failure.check == check), "{found:?}");
    }
}

#[test]
fn statements_match_dialect() {
    let of = |dialect| FencedTable::new(dialect, "account", &["bank", "id"]).unwrap();
    let postgres = of(Dialect::Postgres).in_schema("public").unwrap();
    assert_eq!(
        postgres.update(&["cents", "memo"]).unwrap(),
        r#"UPDATE "public"."account" SET "cents" = $1, "memo" = $2, "fence" = $3 "#.to_owned()
            + r#"WHERE "account"."bank" = $4 AND "account"."id" = $5 AND "account"."fence" <= $6"#
    );
    assert_eq!(
        postgres.upsert(&["cents"]).unwrap(),
        r#"INSERT INTO "public"."account" ("cents", "fence", "bank", "id") "#.to_owned()
            + r#"VALUES ($1, $2, $3, $4) ON CONFLICT ("bank", "id") "#
            + r#"DO UPDATE SET "cents" = excluded."cents", "fence" = excluded."fence" "#
            + r#"WHERE "account"."fence" <= excluded."fence""#
    );
    assert_eq!(
        postgres.newest(),
        r#"SELECT "account"."fence" FROM "public"."account" "#.to_owned()
            + r#"WHERE "account"."bank" = $1 AND "account"."id" = $2"#
    );
    let mysql = of(Dialect::MySql).with_fence_column("a`b").unwrap();
    assert_eq!(
        mysql.update(&[]).unwrap(),
        "UPDATE `account` SET `a``b` = ? \
         WHERE `account`.`bank` = ? AND `account`.`id` = ? AND `account`.`a``b` <= ?"
    );
    assert_eq!(
        mysql.add_column(),
        "ALTER TABLE `account` ADD COLUMN `a``b` BIGINT NOT NULL DEFAULT 0"
    );
    assert_eq!(mysql.upsert(&["cents"]).unwrap_err().kind(), ErrorKind::Unsupported);
    assert_eq!(mysql.read(&["cents"]).unwrap_err().kind(), ErrorKind::Unsupported);
}

#[test]
fn read_of_missing_row_finds_and_stores_nothing() {
    let row = Row::new(upsert);
    let read = table().read(&["cents"]).unwrap();
    let found = row.open().query_one(&read, params![7, 7, "North", 7], |_| Ok(()));
    assert_eq!(found.optional().unwrap(), None);
    row.write(Fence::new(6), 60).unwrap();
}

#[test]
fn read_after_update_finds_only_its_own_fence() {
    let row = Row::new(update);
    row.write(Fence::new(6), 60).unwrap();
    let read = table().read_after_update(&["cents"]).unwrap();
    for (fence, expected) in [(5, None), (6, Some(60)), (7, None)] {
        let found = row.open().query_one(&read, params![7, "North", fence], |row| row.get(0));
        assert_eq!(found.optional().unwrap(), expected, "fence {fence}");
    }
}

/// SQLite reads an unknown column name in double quotes as a string. So `"idd" = ?` would match
/// every row if the key's value were `idd`. To prevent that, the statements put the table's name
/// before the column. SQLite then reports the unknown name as an error.
#[test]
fn misspelt_column_is_an_error() {
    let row = Row::new(update);
    for table in [
        FencedTable::new(Dialect::Sqlite, r#"the "account""#, &["idd"]).unwrap(),
        table().with_fence_column("fenc").unwrap(),
    ] {
        assert!(row.open().prepare(&update(&table)).is_err());
        assert!(row.open().prepare(&upsert(&table)).is_err());
        assert!(row.open().prepare(&table.newest()).is_err());
    }
    assert!(row.open().prepare(&table().read(&["cent"]).unwrap()).is_err());
    assert!(row.open().prepare(&table().read_after_update(&["cent"]).unwrap()).is_err());
}

#[test]
fn invalid_tables_and_fences_are_refused() {
    let make = |table: &str, key: &[&str]| FencedTable::new(Dialect::Sqlite, table, key);
    for refused in [
        make("", &["id"]),
        make("a\0b", &["id"]),
        make("a", &[]),
        make("a", &["id", ""]),
        make("a", &["id"]).and_then(|table| table.in_schema("")),
        make("a", &["id"]).and_then(|table| table.with_fence_column("\n")),
    ] {
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::Config);
    }
    let table = make("a", &["id"]).unwrap();
    for columns in [["Fence"], ["ID"], [""]] {
        assert_eq!(table.update(&columns).unwrap_err().kind(), ErrorKind::Config);
        assert_eq!(table.upsert(&columns).unwrap_err().kind(), ErrorKind::Config);
    }
    assert_eq!(table.read(&[]).unwrap_err().kind(), ErrorKind::Config);
    let too_high = FencedTable::number(Fence::new(1 << 63)).unwrap_err();
    assert_eq!(too_high.kind(), ErrorKind::Unsupported);
}

#[test]
fn refusal_has_its_cause() {
    let fence = Fence::new(5);
    let stale = table().refusal(fence, Some(6));
    assert_eq!(stale.kind(), ErrorKind::Lost);
    let source = stale.source().and_then(|source| source.downcast_ref());
    assert_eq!(source, Some(&StaleFence::new(fence, Fence::new(6))));
    for newest in [None, Some(5), Some(-1)] {
        assert_eq!(table().refusal(fence, newest).kind(), ErrorKind::Other);
    }
}

#[test]
fn names_are_quoted() {
    let evil = Table::in_schema("a\"; DROP TABLE b; --", "c`d");
    let rows = Rows::of(evil).matching(["x\"", "y`"]).shared().when_locked(Contention::Refuse);
    assert_eq!(
        rows.statement(transaction::Dialect::Postgres).unwrap(),
        "SELECT * FROM \"a\"\"; DROP TABLE b; --\".\"c`d\" WHERE \"x\"\"\" = $1 AND \"y`\" = $2 \
         FOR SHARE NOWAIT",
    );
    assert_eq!(
        rows.statement(transaction::Dialect::MySql).unwrap(),
        "SELECT * FROM `a\"; DROP TABLE b; --`.`c``d` WHERE `x\"` = ? AND `y``` = ? \
         /*!80001 FOR SHARE */ /*M! LOCK IN SHARE MODE */ NOWAIT",
    );
}

#[test]
fn invalid_names_are_refused() {
    for name in ["", "a\0b"] {
        let rows = Rows::of(Table::new(name));
        let error = rows.statement(transaction::Dialect::Postgres).unwrap_err();
        assert_eq!(error.kind(), transaction::ErrorKind::Config, "{error}");
    }
}

/// A row of a table with an awkward name. `statement` returns the SQL that writes the row.
struct Row {
    dir: TempDir,
    statement: fn(&FencedTable) -> String,
}

impl Row {
    /// Creates the table. If the statement is an update, also adds the row, with fence 0. An upsert
    /// needs no such preparation, because it inserts the missing row.
    fn new(statement: fn(&FencedTable) -> String) -> Self {
        let row = Self { dir: tempfile::tempdir().expect("a directory"), statement };
        let db = row.open();
        db.execute_batch(
            r#"PRAGMA journal_mode = WAL;
               CREATE TABLE "the ""account""" (
                   id INTEGER, "of bank" TEXT, cents INTEGER, PRIMARY KEY (id, "of bank"));"#,
        )
        .expect("a table");
        db.execute_batch(&table().add_column()).expect("a column");
        if statement(&table()).starts_with("UPDATE") {
            let insert = r#"INSERT INTO "the ""account""" VALUES (7, 'North', 0, 0)"#;
            db.execute_batch(insert).expect("a row");
        }
        // Another row, which must not change. Its value is -1. `read_unfenced` returns the sum of
        // both rows plus 1, so the result would reveal a change of this row.
        let other = r#"INSERT INTO "the ""account""" VALUES (7, 'South', -1, 0)"#;
        db.execute_batch(other).expect("a row");
        row
    }

    fn open(&self) -> Connection {
        let db = Connection::open(self.dir.path().join("bank.db")).expect("a database");
        db.busy_timeout(lockset_conformance::PATIENCE).expect("a timeout");
        // These tests have no power cuts, so nothing needs to be synced to disk.
        db.pragma_update(None, "synchronous", "OFF").expect("a pragma");
        db
    }
}

fn table() -> FencedTable {
    FencedTable::new(Dialect::Sqlite, r#"the "account""#, &["id", "of bank"]).expect("names")
}

fn update(table: &FencedTable) -> String {
    table.update(&["cents"]).expect("a name")
}

fn upsert(table: &FencedTable) -> String {
    table.upsert(&["cents"]).expect("a name")
}

impl FencedSubject for Row {
    const MOST: u64 = i64::MAX as u64;

    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        let (db, table) = (self.open(), table());
        let (number, value) = (FencedTable::number(fence)?, value.cast_signed());
        let statement = (self.statement)(&table);
        let rows = if statement.starts_with("UPDATE") {
            db.execute(&statement, params![value, number, 7, "North", number])
        } else {
            db.execute(&statement, params![value, number, 7, "North"])
        };
        if rows.expect("a statement") == 1 {
            return Ok(());
        }
        let newest = db.query_row(&table.newest(), params![7, "North"], |row| row.get(0));
        Err(table.refusal(fence, newest.optional().expect("a query")))
    }

    fn read(&self, fence: Fence) -> Result<Option<u64>, Error> {
        let db = self.open();
        let table = table();
        let number = FencedTable::number(fence)?;
        if !(self.statement)(&table).starts_with("UPDATE") {
            db.execute(&table.upsert(&[])?, params![number, 7, "North"]).expect("a statement");
        }
        let values = params![number, 7, "North", number];
        let found = db.query_one(&table.read(&["cents"])?, values, |row| row.get(0));
        if let Some(cents) = found.optional().expect("a statement") {
            return Ok(Option::map(cents, i64::cast_unsigned));
        }
        let newest = db.query_row(&table.newest(), params![7, "North"], |row| row.get(0));
        Err(table.refusal(fence, newest.optional().expect("a query")))
    }

    fn read_unfenced(&self) -> u64 {
        let sum = r#"SELECT sum(cents) + 1 FROM "the ""account""""#;
        let value: i64 = self.open().query_row(sum, [], |row| row.get(0)).expect("a query");
        value.cast_unsigned()
    }
}
