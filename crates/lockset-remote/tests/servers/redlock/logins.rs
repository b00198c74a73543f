//! A password that a majority rejects is not tried again.

use lockset_api::{Error, ErrorKind, ErrorReason, Optional};
use testbed::{ClosedPort, Redis};

use crate::server::{LONG, Server as _, job, locks, release, soon};

#[test]
fn majority_that_rejects_the_password_ends_each_call() {
    let rejecting = [with_password(), with_password()];
    let down = ClosedPort::take().unwrap();
    let hanging = Redis::own();
    hanging.pause().unwrap();
    for third in [down.addr().unwrap(), hanging.addr()] {
        let all = [third, rejecting[0].addr(), rejecting[1].addr()];
        let url = all.map(|addr| format!("redis://:hunter3@{addr}")).join(",");
        let locks = locks(&url);
        let before = rejecting.each_ref().map(rejected_logins);
        is_rejected(locks.mutex("job").unwrap().lock_until(soon()).optional());
        // Each of these calls logs in, too. With the server that hangs, they take seconds, in which
        // a repeated release would show.
        is_rejected(locks.inspect("job"));
        is_rejected(locks.list("").next().unwrap());
        assert_eq!(rejecting.each_ref().map(rejected_logins), before.map(|logins| logins + 3));
        is_rejected(locks.record_slot("job", 1));
    }
}

#[test]
fn minority_that_rejects_the_password_ends_no_call() {
    let mut servers = [with_password(), Redis::own(), Redis::own()];
    let lock = job(&servers.each_ref().map(Redis::url).join(","), LONG);
    release(lock.lock_until(soon()).unwrap());
    for server in &mut servers[1..] {
        server.kill().unwrap();
        let error = lock.locks().inspect("job").unwrap_err();
        assert_ne!(error.kind(), ErrorKind::Denied, "{error}");
        assert_ne!(error.reason(), Some(ErrorReason::Login), "{error}");
    }
}

fn with_password() -> Redis {
    let server = Redis::own();
    server.command(&["CONFIG", "SET", "requirepass", "hunter2"]).unwrap();
    server
}

fn rejected_logins(server: &Redis) -> u32 {
    let client = redis::Client::open(format!("redis://:hunter2@{}", server.addr())).unwrap();
    let mut connection = client.get_connection().unwrap();
    let info: String = redis::cmd("INFO").arg("errorstats").query(&mut connection).unwrap();
    let count = info.lines().find_map(|line| line.strip_prefix("errorstat_WRONGPASS:count="));
    count.map_or(0, |count| count.parse().unwrap())
}

fn is_rejected<T>(answer: Result<T, Error>) {
    let error = answer.map(drop).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    assert_eq!(error.reason(), Some(ErrorReason::Login), "{error}");
}
