//! What the recipes and URLs do after a Redis has lost data.

use std::time::{Duration, SystemTime};

use lockset::recipes::{OncePerSlot, Slot, Turn};
use lockset::{Deadline, ErrorReason, open_server};
use testbed::Redis;

const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

#[test]
fn begin_fails_for_a_slot_that_redis_may_have_lost() {
    let mut server = Redis::start().unwrap();
    server.command(&["SAVE"]).unwrap();
    server.restart().unwrap();
    let locks = open_server(&server.url()).unwrap().with_ttl(Duration::from_secs(5)).unwrap();
    let begin =
        |name, slot| OncePerSlot::in_store(locks.mutex(name).unwrap()).begin(slot, Deadline::NEVER);
    let error = begin("yearly", Slot::at(SystemTime::now(), YEAR).unwrap()).unwrap_err();
    assert_eq!(error.reason(), Some(ErrorReason::Forgotten), "{error}");
    // The lock was held back, so this slot has begun seconds after the restart.
    let later = Slot::at(SystemTime::now(), Duration::from_secs(1)).unwrap();
    assert!(matches!(begin("often", later).unwrap(), Turn::Ours(_)));
}

#[test]
fn parameter_at_the_end_of_a_quorum_applies_to_all_servers() {
    let mut servers = [(); 3].map(|()| Redis::start().unwrap());
    let url = format!("redlock:{}", servers.each_ref().map(Redis::url).join(","));
    let job =
        |url: &str| open_server(url).unwrap().mutex("job").unwrap().with_ttl(YEAR / 365).unwrap();
    let _held = job(&url).lock().unwrap();
    for server in &mut servers {
        server.restart().unwrap();
    }
    let error = job(&url).try_lock().unwrap_err();
    assert!(error.to_string().contains("hold_back=off"), "{error}");
    assert!(job(&format!("{url}?hold_back=off")).try_lock().is_ok());
}
