//! Tests of a database that has reached its quota.
//!
//! etcd checks the quota when a write arrives, and again when it applies the write. If only the
//! second check fails, etcd reports `database space exceeded`, but keeps the write.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::Name;
use lockset_remote::backend::{Attempt, Renewed, Request, StoreError};
use lockset_remote::etcd::Etcd;
use lockset_remote::{LeaseStore, SlotState, Withdrawn};
use testbed::{Etcd as Server, eventually};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{keys, named_request};
use crate::common::store::granted;
use crate::server::{BRIEF, LONG, behind, run, runtime};

#[test]
fn failed_attempt_leaves_no_key() {
    let server = small_server();
    let granted = write_until_full(&server, |store, name| async move {
        granted(store.attempt(&Request::new(name, LONG).unwrap(), Duration::ZERO).await?);
        Ok(())
    });
    assert_eq!(keys(&server), granted);
}

#[test]
fn failed_call_records_no_slot() {
    let server = small_server();
    let recorded = write_until_full(&server, |store, name| async move {
        assert_eq!(store.record_slot(&name, 1).await?, SlotState::New);
        Ok(())
    });
    assert_eq!(keys(&server), recorded);
}

#[test]
fn release_frees_lock() {
    let server = small_server();
    let store = Etcd::new(&server.url()).unwrap();
    run(async {
        let holder = named_request("job", LONG);
        let waiter = named_request("job", LONG);
        granted(store.attempt(&holder, LONG).await?);
        assert!(matches!(store.attempt(&waiter, LONG).await?, Attempt::Queued { .. }));
        fill(&server);
        assert_eq!(store.release(&holder).await?, Withdrawn::Freed);
        assert_eq!(store.release(&holder).await?, Withdrawn::NotHeld);
        // A waiter attempts again if its watch has failed.
        granted(store.attempt(&waiter, LONG).await?);
        Ok(())
    });
}

/// The release of a request with an unanswered attempt includes a write, which recalls the attempt.
#[test]
fn release_after_unanswered_attempt_frees_lock() {
    let server = small_server();
    let (proxy, url) = behind(&server);
    let store = Etcd::new(&url).unwrap();
    run(async {
        let own = named_request("job", LONG);
        granted(store.attempt(&own, LONG).await?);
        proxy.silence();
        granted(store.attempt(&own, LONG).await?);
        fill(&server);
        let before = keys(&server);
        assert_eq!(store.release(&own).await?, Withdrawn::Freed);
        assert_eq!(keys(&server), before - 1);
        Ok(())
    });
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the store's tasks run only while the test awaits")]
fn unrenewed_lease_ends() {
    let server = small_server();
    let store = Etcd::new(&server.url()).unwrap();
    run(async {
        // This lease keeps the session alive.
        let other = named_request("other", BRIEF);
        granted(store.attempt(&other, LONG).await?);
        granted(store.attempt(&named_request("job", BRIEF), LONG).await?);
        fill(&server);
        let removed = async {
            while !store.inspect(&Name::new("job").unwrap()).await?.holders.is_empty() {
                assert_eq!(store.renew(&other).await?, Renewed::Yes);
                sleep(BRIEF / 20).await;
            }
            assert_eq!(store.renew(&other).await?, Renewed::Yes);
            Ok(())
        };
        timeout(LONG / 4, removed).await.expect("the expired lease still has its key")
    });
}

/// Starts a server that updates the size of its database after each write.
fn small_server() -> Server {
    Server::start_with(&["--quota-backend-bytes=262144", "--backend-batch-limit=1"]).unwrap()
}

/// Fills the database up to its quota. etcd 3.4.16 then refuses even a transaction that only
/// deletes, whereas 3.4.23 accepts it.
fn fill(server: &Server) {
    // The database grows by pages. A value that is smaller than a page is accepted until the last
    // page of the quota is in use.
    let filler = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(2000));
    eventually("the database is full", || {
        (0..50).any(|_| server.post("/v3/kv/put", &filler).is_err())
    });
}

/// Runs batches of concurrent writes, each with its own name, until a write fails. Returns how many
/// have succeeded.
fn write_until_full<F>(server: &Server, write: impl Fn(Arc<Etcd>, Name) -> F) -> usize
where
    F: Future<Output = Result<(), StoreError>> + Send + 'static,
{
    const BATCH: usize = 120;
    let store = Arc::new(Etcd::new(&server.url()).unwrap());
    runtime().block_on(async {
        let mut written = 0;
        loop {
            let name = |n| Name::new(format!("{n:0400}")).unwrap();
            let batch = (written..written + BATCH).map(|n| write(Arc::clone(&store), name(n)));
            let answers = batch.collect::<JoinSet<_>>().join_all().await;
            let errors: Vec<_> = answers.into_iter().filter_map(Result::err).collect();
            written += BATCH - errors.len();
            for error in &errors {
                assert!(error.to_string().contains("database space exceeded"), "{error}");
            }
            if !errors.is_empty() {
                return written;
            }
        }
    })
}
