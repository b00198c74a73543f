//! A quorum renews many leases with one call to each master.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::Name;
use lockset_remote::backend::{Attempt, Renewed, Request};
use lockset_remote::{LeaseStore, redis::Redis, redlock::Redlock};
use testbed::eventually;

use super::Masters;
use crate::server::{HOUR, LONG, named, release, runtime};

#[test]
fn batch_answers_for_each_lease_and_wins_missing_votes() {
    let masters = Masters::enrolled(HOUR);
    let store = |url| Arc::new(Redis::new(url).unwrap()) as Arc<dyn LeaseStore>;
    let quorum = Redlock::new(masters.url().split(',').map(store).collect()).unwrap();
    let runtime = runtime();
    let take = |name: &str| {
        let mut request = Request::new(Name::new(name).unwrap(), LONG).unwrap();
        match runtime.block_on(quorum.attempt(&request, Duration::ZERO)).unwrap() {
            Attempt::GrantedAs(_, id) => request.id = id,
            other => panic!("{other:?}"),
        }
        request
    };
    // The first lease lacks one vote, and the second one is gone.
    let rival = named(&masters.server(0).url(), "job", LONG).lock().unwrap();
    let mut requests = vec![take("job")];
    masters.server(4).pause().unwrap();
    requests.extend((1..100).map(|number| take(&format!("job/{number}"))));
    runtime.block_on(quorum.release(&requests[1])).unwrap();
    release(rival);

    assert!(quorum.renewals_per_call() >= requests.len());
    let batch = Vec::from_iter(&requests);
    let mut monitor = masters.server(1).monitor().unwrap();
    for (nth, answer) in runtime.block_on(quorum.renew_many(&batch)).unwrap().iter().enumerate() {
        assert_eq!(*answer.as_ref().unwrap(), if nth == 1 { Renewed::Gone } else { Renewed::Yes });
    }
    let calls = monitor.commands().unwrap().iter().filter(|it| it.contains("EVAL")).count();
    assert!((1..50).contains(&calls), "{calls} calls");
    eventually("the first lease has its vote", || {
        runtime.block_on(quorum.renew_many(&batch)).unwrap();
        masters.entries(0) == 1
    });
}
