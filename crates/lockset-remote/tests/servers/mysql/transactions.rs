//! Tests of locks that a caller takes in its own MySQL transaction. Such locks are released when
//! the transaction ends. The tests run once for each client library.

use lockset_api::{Name, Optional};
use lockset_remote::transaction::{
    Contention, Error, ErrorKind, Rows, Strength, Table, TransactionLocks as _,
};
use mysql_async::Conn;
use mysql_async::prelude::Queryable as _;

use super::SERVER;
use super::library::{Client, Row, Value, begin, connect, execute, id, session, value};
use crate::server::runtime;

#[test]
fn rows_are_locked_until_transaction_ends() {
    with_table("until_the_end", async |one, other| {
        let (rows, first) = row("until_the_end", &1);
        let (mut holder, mut rival) = (begin(one).await, begin(other).await);
        assert_eq!(ids(holder.lock_rows(&rows, &first).await.unwrap()), [1]);
        let refuse = rows.clone().when_locked(Contention::Refuse);
        let refused = rival.lock_rows(&refuse, &first).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::NotAvailable, "{refused:?}");
        assert!(!refused.is_transient());
        // The transaction can continue after the refusal.
        assert_eq!(ids(rival.lock_rows(&refuse, &[value(&2)]).await.unwrap()), [2]);
        holder.rollback().await.unwrap();
        assert_eq!(ids(rival.lock_rows(&refuse, &first).await.unwrap()), [1]);
        rival.commit().await.unwrap();
    });
}

#[test]
fn readers_share_rows_and_writers_do_not() {
    with_table("shared", async |one, other| {
        let (rows, first) = row("shared", &1);
        for contention in [Contention::Wait, Contention::Refuse, Contention::Skip] {
            let share = rows.clone().shared().when_locked(contention);
            let (mut reader, mut second) = (begin(one).await, begin(other).await);
            assert_eq!(ids(reader.lock_rows(&share, &first).await.unwrap()), [1]);
            assert_eq!(ids(second.lock_rows(&share, &first).await.unwrap()), [1]);
            second.rollback().await.unwrap();
            let mut writer = begin(other).await;
            let refuse = rows.clone().when_locked(Contention::Refuse);
            let refused = writer.lock_rows(&refuse, &first).await.unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::NotAvailable, "{contention:?}");
            reader.rollback().await.unwrap();
            writer.rollback().await.unwrap();
            // In the opposite order, a writer locks the row first and a reader follows.
            let (mut writer, mut reader) = (begin(one).await, begin(other).await);
            writer.lock_rows(&rows, &first).await.unwrap();
            if matches!(contention, Contention::Skip) {
                assert!(reader.lock_rows(&share, &first).await.unwrap().is_empty());
            } else {
                execute(&mut reader, "SET innodb_lock_wait_timeout = 1").await;
                let refused = reader.lock_rows(&share, &first).await.unwrap_err();
                assert_eq!(refused.kind(), ErrorKind::NotAvailable, "{contention:?}");
            }
            writer.rollback().await.unwrap();
            reader.rollback().await.unwrap();
        }
    });
}

#[test]
fn deadlock_and_timeout_have_their_kinds() {
    with_table("deadlock", async |one, other| {
        let (rows, first) = row("deadlock", &1);
        let second = [value(&2)];
        let (mut this, mut that) = (begin(one).await, begin(other).await);
        this.lock_rows(&rows, &first).await.unwrap();
        that.lock_rows(&rows, &second).await.unwrap();
        let (this_one, that_one) =
            tokio::join!(this.lock_rows(&rows, &second), that.lock_rows(&rows, &first));
        let errors: Vec<Error> = [this_one.err(), that_one.err()].into_iter().flatten().collect();
        let [error] = &errors[..] else { panic!("exactly one of them must fail: {errors:?}") };
        assert_eq!(error.kind(), ErrorKind::Deadlock, "{error:?}");
        assert!(error.is_transient());
        this.rollback().await.unwrap();
        that.rollback().await.unwrap();

        let (mut holder, mut rival) = (begin(one).await, begin(other).await);
        holder.lock_rows(&rows, &first).await.unwrap();
        execute(&mut rival, "SET innodb_lock_wait_timeout = 1").await;
        let error = rival.lock_rows(&rows, &first).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotAvailable, "{error:?}");
        holder.rollback().await.unwrap();
        rival.rollback().await.unwrap();
    });
}

#[test]
fn claimed_rows_return_after_disconnect() {
    with_table("jobs", async |one, other| {
        let jobs = Rows::of(Table::in_schema("lockset", "jobs"))
            .columns(["id"])
            .matching(["state"])
            .ordered_by(["or`der"]);
        let open = [value(&0)];
        let (mut worker, mut second) = (begin(one).await, begin(other).await);
        // The jobs are claimed in the requested order.
        assert_eq!(worker.claim(&jobs, &open).await.unwrap().map(id), Some(2));
        assert_eq!(second.claim(&jobs, &open).await.unwrap().map(id), Some(1));
        // Ends the second transaction without a change, so its row is free again.
        second.commit().await.unwrap();
        let mut third = begin(other).await;
        assert_eq!(third.claim(&jobs, &open).await.unwrap().map(id), Some(1));
        execute(&mut third, "DELETE FROM jobs WHERE id = 1").await;
        // Another transaction has the last open job.
        assert_eq!(third.claim(&jobs, &open).await.unwrap().map(id), None);
        third.commit().await.unwrap();
        as_root(&format!("KILL {}", session(&mut worker).await)).await;
        let error = worker.claim(&jobs, &open).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Disconnected, "{error:?}");
        drop(worker);
        let mut heir = begin(other).await;
        // `lock_rows` waits until the server has rolled back the dead worker's transaction.
        let (rows, second) = row("jobs", &2);
        assert_eq!(ids(heir.lock_rows(&rows, &second).await.unwrap()), [2]);
        assert_eq!(
            heir.claim(&jobs, &open).await.unwrap().map(id),
            Some(2),
            "the job stayed claimed"
        );
        heir.rollback().await.unwrap();
    });
}

#[test]
fn identifiers_are_quoted() {
    let table = "a`; DROP TABLE jobs; -- \"'\\?";
    with_table(table, async |one, _| {
        let mut transaction = begin(one).await;
        let rows = Rows::of(Table::new(table)).columns(["id"]).matching(["or`der"]);
        assert_eq!(ids(transaction.lock_rows(&rows, &[value(&2)]).await.unwrap()), [2]);
        let hostile = value(&"x' OR '1' = '1");
        assert!(transaction.lock_rows(&rows, &[hostile]).await.unwrap().is_empty());
        transaction.rollback().await.unwrap();
    });
}

#[test]
fn unsupported_locks_name_alternative() {
    with_table("refused", async |one, _| {
        let mut transaction = begin(one).await;
        let (name, table) = (Name::new("job").unwrap(), Table::new("refused"));
        let names = [
            transaction.lock_name(&name, Strength::Exclusive).await.unwrap_err(),
            transaction.try_lock_name(&name, Strength::Shared).await.optional().unwrap_err(),
        ];
        let tables = [
            transaction.lock_table(&table, Strength::Exclusive).await.unwrap_err(),
            transaction.try_lock_table(&table, Strength::Shared).await.optional().unwrap_err(),
        ];
        for (errors, part) in [(names, "use a lease"), (tables, "Rows::of(table)")] {
            for error in errors {
                assert_eq!(error.kind(), ErrorKind::Unsupported);
                assert!(error.to_string().contains(part), "{error}");
            }
        }
        let (rows, _) = row("refused", &1);
        assert_eq!(transaction.lock_rows(&rows, &[]).await.unwrap_err().kind(), ErrorKind::Config);
        let nowhere = Rows::of(Table::new("no_such_table"));
        let error = transaction.lock_rows(&nowhere, &[]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Other);
        // Locks all rows of the table, which is MySQL's substitute for a table lock.
        let all = Rows::of(table).ordered_by(["id"]);
        assert_eq!(ids(transaction.lock_rows(&all, &[]).await.unwrap()), [1, 2, 3]);
        transaction.rollback().await.unwrap();
    });
}

/// Runs `test` with two connections of its own and a new table of three rows.
pub(super) fn with_table(table: &str, test: impl AsyncFnOnce(&mut Client, &mut Client)) {
    let url = SERVER.url();
    runtime().block_on(async {
        let table = table.replace('`', "``");
        let make = format!(
            "CREATE TABLE `{table}` (id INT PRIMARY KEY, state INT, `or``der` INT, \
             INDEX (state, `or``der`)); \
             INSERT INTO `{table}` VALUES (1, 0, 3), (2, 0, 2), (3, 1, 1)"
        );
        as_root(&make).await;
        test(&mut connect(&url).await, &mut connect(&url).await).await;
    });
}

async fn as_root(sql: &str) {
    let mut root = Conn::from_url(SERVER.url_of("root")).await.unwrap();
    root.query_drop(sql).await.unwrap();
}

fn ids(rows: Vec<Row>) -> Vec<i32> {
    rows.into_iter().map(id).collect()
}

fn row(table: &str, id: &'static i32) -> (Rows, [Value; 1]) {
    (Rows::of(Table::new(table)).matching(["id"]), [value(id)])
}
