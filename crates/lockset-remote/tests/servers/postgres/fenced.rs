//! Tests the statements of `FencedTable` on PostgreSQL.

use lockset_api::{Error, Fence};
use lockset_conformance::{FencedSubject, suite};
use lockset_remote::fenced::{Dialect, FencedTable};
use testbed::Postgres;
use tokio_postgres::types::ToSql;

use super::client;
use crate::server::{Server as _, runtime, unique};

suite!(row: Row::new() => fenced);

/// Row 7 of a table of its own. The row is missing at first.
struct Row {
    name: String,
    table: FencedTable,
}

impl Row {
    fn new() -> Self {
        let name = unique();
        let table = FencedTable::new(Dialect::Postgres, &name, &["id"]).expect("names");
        query(&format!(r#"CREATE TABLE "{name}" (id BIGINT PRIMARY KEY, cents BIGINT)"#), &[]);
        query(&table.add_column(), &[]);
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
        let upsert = self.table.upsert(&["cents"])? + " RETURNING id";
        let written = query(&upsert, &[value.cast_signed(), FencedTable::number(fence)?, 7]);
        written.map(drop).ok_or_else(|| self.refusal(fence))
    }

    fn read(&self, fence: Fence) -> Result<Option<u64>, Error> {
        let number = FencedTable::number(fence)?;
        query(&self.table.upsert(&[])?, &[number, 7]);
        let found = query(&self.table.read(&["cents"])?, &[number, 7, number]);
        assert_eq!(query(&self.table.read_after_update(&["cents"])?, &[7, number]), found);
        Ok(found.ok_or_else(|| self.refusal(fence))?.map(i64::cast_unsigned))
    }

    fn read_unfenced(&self) -> u64 {
        let cents = query(&format!(r#"SELECT cents FROM "{}""#, self.name), &[]);
        cents.flatten().expect("a value").cast_unsigned()
    }
}

/// Runs a statement in a new session. If it returns a row, returns the first column.
fn query(statement: &str, values: &[i64]) -> Option<Option<i64>> {
    let url = Postgres::shared_url();
    let values: Vec<_> = values.iter().map(|value| value as &(dyn ToSql + Sync)).collect();
    let row = runtime().block_on(async { client(&url).await.query_opt(statement, &values).await });
    row.expect("a statement").map(|row| row.get(0))
}
