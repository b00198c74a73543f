//! Tests of locks that a caller takes in its own PostgreSQL transaction. Such locks are released
//! when the transaction ends. The tests run once for each client library.

use std::time::Duration;

use lockset_api::{Name, Optional};
use lockset_remote::transaction::{
    Contention, ErrorKind, Rows, Strength, Table, TransactionLocks as _,
};
use testbed::Postgres as Server;

use super::library::{Client, READY, begin, connect, execute, id, limit_waits};
use super::server;
use crate::server::{LONG, job, runtime};

#[test]
fn named_lock_excludes_lease() {
    run(async |server, one, other| {
        let name = Name::new("job").unwrap();
        let mut first = begin(one).await;
        first.lock_name(&name, Strength::Exclusive).await.unwrap();
        let lock = job(&server.url(), LONG);
        assert!(lock.try_lock().optional().unwrap().is_none());
        let mut second = begin(other).await;
        assert_eq!(second.try_lock_name(&name, Strength::Shared).await.optional().unwrap(), None);
        first.commit().await.unwrap();
        assert_eq!(
            second.try_lock_name(&name, Strength::Shared).await.optional().unwrap(),
            Some(())
        );
        assert!(lock.try_lock().optional().unwrap().is_none());
        second.rollback().await.unwrap();
        assert!(lock.try_lock().optional().unwrap().is_some());
    });
}

#[test]
fn claimed_rows_return_after_rollback() {
    run(async |_, one, other| {
        let mut first = begin(one).await;
        let mut second = begin(other).await;
        assert_eq!(id(first.claim(&jobs(), READY).await.unwrap()), Some(1));
        assert_eq!(id(second.claim(&jobs(), READY).await.unwrap()), Some(2));
        first.rollback().await.unwrap();
        execute(&mut second, "UPDATE \"Jobs\" SET state = 'done' WHERE id = 2").await;
        second.commit().await.unwrap();
        let mut third = begin(other).await;
        assert_eq!(id(third.claim(&jobs(), READY).await.unwrap()), Some(1));
        let mut fourth = begin(one).await;
        assert_eq!(id(fourth.claim(&jobs(), READY).await.unwrap()), None);
    });
}

#[test]
fn refusal_keeps_transaction_usable() {
    run(async |_, one, other| {
        let mut first = begin(one).await;
        assert_eq!(first.lock_rows(&jobs().shared(), READY).await.unwrap().len(), 2);
        let mut second = begin(other).await;
        // Other transactions may share the rows, but not change them.
        assert_eq!(second.lock_rows(&jobs().shared(), READY).await.unwrap().len(), 2);
        let alone = jobs().when_locked(Contention::Refuse);
        let error = second.lock_rows(&alone, READY).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotAvailable, "{error}");
        let table = Table::in_schema("public", "Jobs");
        let taken = second.try_lock_table(&table, Strength::Exclusive).await.optional().unwrap();
        assert_eq!(taken, None);
        assert_eq!(second.lock_rows(&jobs().shared(), READY).await.unwrap().len(), 2);
        first.commit().await.unwrap();
        let taken = second.try_lock_table(&table, Strength::Exclusive).await.optional().unwrap();
        assert_eq!(taken, Some(()));
        second.commit().await.unwrap();
        let mut third = begin(one).await;
        third.lock_table(&table, Strength::Shared).await.unwrap();
    });
}

#[test]
fn deadlock_and_timeout_have_their_kinds() {
    run(async |_, one, other| {
        let [a, b] = ["a", "b"].map(|name| Name::new(name).unwrap());
        let mut first = begin(one).await;
        let mut second = begin(other).await;
        first.lock_name(&a, Strength::Exclusive).await.unwrap();
        second.lock_name(&b, Strength::Exclusive).await.unwrap();
        let (one_way, other_way) = tokio::join!(first.lock_name(&b, Strength::Exclusive), async {
            let locked = second.lock_name(&a, Strength::Exclusive).await;
            second.rollback().await.unwrap();
            locked
        });
        let error = one_way.and(other_way).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Deadlock, "{error}");
        assert!(error.is_transient());
        drop(first);

        let mut first = begin(one).await;
        first.lock_name(&a, Strength::Exclusive).await.unwrap();
        let mut second = begin(other).await;
        limit_waits(&mut second, Duration::from_millis(50)).await.unwrap();
        let error = second.lock_name(&a, Strength::Exclusive).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotAvailable, "{error}");
    });
}

#[test]
fn serialization_failure_has_its_kind() {
    run(async |_, one, other| {
        let mut first = begin(one).await;
        execute(&mut first, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ").await;
        execute(&mut first, "SELECT count(*) FROM \"Jobs\"").await;
        let mut second = begin(other).await;
        execute(&mut second, "UPDATE \"Jobs\" SET state = 'done' WHERE id = 1").await;
        second.commit().await.unwrap();
        let error = first.lock_rows(&jobs(), READY).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Serialization, "{error}");
        assert!(error.is_transient());
    });
}

#[test]
fn ended_session_is_disconnected() {
    run(async |_, one, other| {
        let name = Name::new("job").unwrap();
        let (mut first, mut second) = (begin(one).await, begin(other).await);
        first.lock_name(&name, Strength::Exclusive).await.unwrap();
        let end = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'";
        execute(&mut second, end).await;
        // This waits until the session has ended.
        second.lock_name(&name, Strength::Exclusive).await.unwrap();
        // The first call may get the server's last message, and the second a closed connection.
        for _ in 0..2 {
            let error = first.lock_rows(&jobs(), READY).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Disconnected, "{error}");
        }
    });
}

#[test]
fn invalid_requests_are_refused() {
    run(async |_, one, _| {
        let mut first = begin(one).await;
        let error = first.lock_rows(&jobs(), &[]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config, "{error}");
        let none = Table::new("no such table\"; --");
        let error = first.lock_table(&none, Strength::Shared).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Other);
        assert!(error.to_string().contains("does not exist"), "{error}");
    });
}

pub(super) fn jobs() -> Rows {
    Rows::of(Table::new("Jobs")).columns(["id"]).matching(["state"]).ordered_by(["id"])
}

/// Runs `test` with a server, two clients, and a table of three jobs.
pub(super) fn run(test: impl AsyncFnOnce(&Server, &mut Client, &mut Client)) {
    let server = server();
    runtime().block_on(async {
        let (mut one, mut other) = (connect(&server.url()).await, connect(&server.url()).await);
        let table = "CREATE TABLE \"Jobs\" (id int PRIMARY KEY, state text NOT NULL);
            INSERT INTO \"Jobs\" VALUES (1, 'ready'), (2, 'ready'), (3, 'done')";
        let mut setup = begin(&mut one).await;
        execute(&mut setup, table).await;
        setup.commit().await.unwrap();
        test(&server, &mut one, &mut other).await;
    });
}
