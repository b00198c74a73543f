//! Tests the statements of `FencedTable` on MariaDB.

use lockset_api::{Error, Fence};
use lockset_conformance::{FencedSubject, suite};
use lockset_remote::fenced::{Dialect, FencedTable};
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Opts, OptsBuilder};

use super::SERVER;
use crate::server::{runtime, unique};

suite!(row: Row::new() => fenced);

/// The update changes nothing if the row has the fence already. Then a plain query would return the
/// value from the transaction's snapshot.
#[test]
fn read_in_transaction_sees_latest_value() {
    let row = Row::new();
    row.write(Fence::new(5), 50).unwrap();
    let runtime = runtime();
    let mut conn = runtime.block_on(connect());
    runtime.block_on(conn.query_drop("START TRANSACTION WITH CONSISTENT SNAPSHOT")).unwrap();
    row.write(Fence::new(5), 51).unwrap();
    runtime.block_on(conn.exec_drop(row.table.update(&[]).unwrap(), (5, 7, 5))).unwrap();
    let read = row.table.read_after_update(&["cents"]).unwrap();
    assert_eq!(runtime.block_on(conn.exec_first(read, (7, 5))).unwrap(), Some(51));
}

/// Row 7 of a table of its own. Its value is NULL at first.
struct Row {
    name: String,
    table: FencedTable,
}

impl Row {
    fn new() -> Self {
        let name = unique();
        let table = FencedTable::new(Dialect::MySql, &name, &["id"]).expect("names");
        execute(&format!("CREATE TABLE `{name}` (id BIGINT PRIMARY KEY, cents BIGINT)"), &[]);
        execute(&table.add_column(), &[]);
        execute(&format!("INSERT INTO `{name}` (id) VALUES (7)"), &[]);
        Self { name, table }
    }

    fn refusal(&self, fence: Fence) -> Error {
        self.table.refusal(fence, query(&self.table.newest(), &[7]).flatten())
    }
}

impl FencedSubject for Row {
    const MOST: u64 = i64::MAX as u64;
    const ROUNDS: usize = 20;

    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        let number = FencedTable::number(fence)?;
        match execute(&self.table.update(&["cents"])?, &[value.cast_signed(), number, 7, number]) {
            0 => Err(self.refusal(fence)),
            _ => Ok(()),
        }
    }

    fn read(&self, fence: Fence) -> Result<Option<u64>, Error> {
        let number = FencedTable::number(fence)?;
        execute(&self.table.update(&[])?, &[number, 7, number]);
        let found = query(&self.table.read_after_update(&["cents"])?, &[7, number]);
        Ok(found.ok_or_else(|| self.refusal(fence))?.map(i64::cast_unsigned))
    }

    fn read_unfenced(&self) -> u64 {
        let cents = query(&format!("SELECT cents FROM `{}`", self.name), &[]);
        cents.flatten().expect("a value").cast_unsigned()
    }
}

/// Runs a statement in a new session, and returns how many rows it has found.
fn execute(statement: &str, values: &[i64]) -> u64 {
    runtime().block_on(async {
        let mut conn = connect().await;
        conn.exec_drop(statement, values.to_vec()).await.expect("a statement");
        conn.affected_rows()
    })
}

/// Runs a query in a new session. If it returns a row, returns its only column.
fn query(statement: &str, values: &[i64]) -> Option<Option<i64>> {
    let row = async { connect().await.exec_first(statement, values.to_vec()).await };
    runtime().block_on(row).expect("a query")
}

async fn connect() -> Conn {
    let options = OptsBuilder::from_opts(Opts::from_url(&SERVER.url()).expect("a URL"));
    Conn::new(options.client_found_rows(true)).await.expect("a connection")
}
