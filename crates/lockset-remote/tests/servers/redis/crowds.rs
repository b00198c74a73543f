//! Renewals in batches, and leases that are passed on.

use std::time::Duration;

use lockset_api::Name;
use lockset_remote::LeaseStore as _;
use lockset_remote::backend::{Renewed, Request};

use super::{open, server};
use crate::common::crowd;
use crate::common::store::granted;
use crate::server::{HOUR, LONG, locks, runtime};

#[test]
fn batch_renews_what_is_held() {
    crowd::batch_renews_what_is_held(&open().0);
}

#[test]
fn batch_renews_no_expired_lease() {
    crowd::batch_renews_no_expired_lease(&open().0);
}

#[test]
fn lease_is_kept_only_without_waiters() {
    crowd::lease_is_kept_only_without_waiters(&open().0);
}

#[test]
fn threads_take_turns() {
    let server = server();
    crowd::threads_take_turns(|| locks(&server.url()));
}

#[test]
fn foreign_key_fails_only_its_own_renewal() {
    let (store, server) = open();
    runtime().block_on(async {
        let requests = ["a", "b", "c"].map(|name| request(name, LONG));
        for request in &requests {
            granted(store.attempt(request, Duration::ZERO).await.unwrap());
        }
        server.command(&["SET", "lockset:{b}", "text"]).unwrap();
        let mut answers = store.renew_many(&requests.each_ref()).await.unwrap();
        let error = answers.remove(1).unwrap_err().to_string();
        assert!(error.contains("another program uses the key"), "{error}");
        assert!(answers.into_iter().all(|answer| answer.unwrap() == Renewed::Yes));
    });
}

#[test]
fn key_outlasts_a_lease_that_is_renewed_in_a_batch() {
    let (store, server) = open();
    runtime().block_on(async {
        let mut request = request("a", LONG);
        granted(store.attempt(&request, Duration::ZERO).await.unwrap());
        request.ttl = HOUR;
        store.renew_many(&[&request]).await.unwrap();
    });
    let left = server.command(&["PTTL", "lockset:{a}"]).unwrap();
    assert!(left[1..].trim().parse::<u128>().unwrap() > HOUR.as_millis());
}

#[test]
fn batch_renews_only_its_own_plain_keys() {
    let (store, server) = open();
    let store = store.with_plain_keys();
    runtime().block_on(async {
        let mut requests = ["a", "taken", "c"].map(|name| request(name, LONG));
        for request in &requests {
            granted(store.attempt(request, Duration::ZERO).await.unwrap());
        }
        server.command(&["SET", "taken", "another program"]).unwrap();
        requests[0].ttl = LONG / 2;
        requests[2].ttl = HOUR;
        let answers = store.renew_many(&requests.each_ref()).await.unwrap();
        let answers: Vec<_> = answers.into_iter().map(Result::unwrap).collect();
        assert_eq!(answers, [Renewed::Yes, Renewed::Gone, Renewed::Yes]);
    });
    let left = |key| server.command(&["TTL", key]).unwrap()[1..].trim().parse::<i64>().unwrap();
    let long = LONG.as_secs().cast_signed();
    assert!((1..=long / 2).contains(&left("a")));
    assert_eq!(left("taken"), -1);
    assert!(left("c") > long);
    assert!(left("lockset:plain:{c}:c:holder") > long);
}

#[test]
fn full_server_renews_a_batch() {
    let (store, server) = open();
    runtime().block_on(async {
        let requests = ["a", "b"].map(|name| request(name, LONG));
        for request in &requests {
            granted(store.attempt(request, Duration::ZERO).await.unwrap());
        }
        server.command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
        let answers = store.renew_many(&requests.each_ref()).await.unwrap();
        assert!(answers.into_iter().all(|answer| answer.unwrap() == Renewed::Yes));
    });
}

fn request(name: &str, ttl: Duration) -> Request {
    Request::new(Name::new(name).unwrap(), ttl).unwrap()
}
