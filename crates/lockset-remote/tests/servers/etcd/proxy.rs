//! Leases behind etcd's gRPC proxy, which sends keep-alives of its own, confirms watches in any
//! order, and leaves out the codes of errors.

use std::time::{Duration, Instant};

use lockset_api::{Deadline, End, ErrorKind, Loss, Optional};
use lockset_remote::backend::{Attempt, Renewed};
use lockset_remote::etcd::etcd_client::Client;
use lockset_remote::{LeaseStore, Renewal, etcd::Etcd};
use testbed::{Etcd as Server, EtcdProxy, eventually};

use super::{end_sessions, figure, named_request, server, sessions};
use crate::fitting::use_and_administer;
use crate::server::{
    BRIEF, LONG, drain, granted, job, locks, refused, release, run, until_waiting,
};

#[test]
fn every_operation_works() {
    let (server, _proxy, url) = proxied();
    let locks = locks(&url);
    use_and_administer(&locks);
    let lock = locks.mutex("job").unwrap().with_ttl(LONG).unwrap().with_renewal(Renewal::Never);
    let lease = lock.lock().unwrap();
    end_sessions(&server, sessions(&server));
    assert_eq!(lease.lost().wait(Deadline::after(LONG)), Some(End::Lost(Loss::Revoked)));
    release(lock.lock().unwrap());
    // This time, the store does not know that its session has ended.
    end_sessions(&server, sessions(&server));
    release(lock.lock().unwrap());
}

#[test]
fn holder_and_waiter_outlast_their_sessions() {
    let (_server, _proxy, url) = proxied();
    let held = job(&url, BRIEF).lock().unwrap();
    let waiting = job(&url, BRIEF).request(Deadline::after(LONG));
    assert_eq!(held.lost().wait(Deadline::after(BRIEF + Duration::from_secs(3))), None);
    drain(held, [waiting]);
}

/// Bug to avoid: a waiter takes the report for another watch as the release of its own lock.
#[test]
fn each_waiter_hears_of_its_own_lock() {
    let (server, _proxy, url) = proxied();
    let direct = locks(&server.url());
    let proxied = locks(&url);
    let names: Vec<_> = (0..30).map(|number| format!("job-{number}")).collect();
    let hold = |name| direct.mutex(name).unwrap().with_ttl(LONG).unwrap().lock().unwrap();
    let held: Vec<_> = names.iter().map(String::as_str).map(hold).collect();
    let request = |name| proxied.mutex(name).unwrap().request(Deadline::after(LONG));
    let waiting: Vec<_> = names.iter().map(String::as_str).map(request).collect();
    names.iter().for_each(|name| until_waiting(&direct, name, 1));
    // The holders and the waiters watch their own keys, too.
    eventually("all watch", || figure(&server, "etcd_debugging_mvcc_watcher_total ") >= 90);
    for (held, waiting) in held.into_iter().zip(waiting) {
        release(held);
        release(granted(waiting));
    }
}

/// Another stream makes the proxy keep to its own pace, so a prompt renews nothing.
#[test]
fn renewal_waits_until_the_server_has_renewed() {
    const TTL_SECS: i64 = 14;
    let (server, proxy, url) = proxied();
    let store = Etcd::new(&url).unwrap();
    let request = named_request("job", Duration::from_secs(TTL_SECS.cast_unsigned()));
    run(async {
        assert!(matches!(store.attempt(&request, LONG).await?, Attempt::Granted(_)));
        let id = sessions(&server)[0].parse().unwrap();
        let mut other = Client::connect([proxy.addr().to_string()], None).await.unwrap();
        let _stream = other.lease_keep_alive(id).await.unwrap();
        let mut left = async || other.lease_time_to_live(id, None).await.unwrap().ttl();
        let until = Instant::now() + LONG;
        while left().await >= TTL_SECS - 1 {
            assert!(Instant::now() < until, "the session stays fresh");
        }
        let asked = Instant::now();
        assert_eq!(store.renew(&request).await?, Renewed::Yes);
        // The server rounds down.
        let at_most = Duration::from_secs(left().await.cast_unsigned() + 1) + asked.elapsed();
        assert!(at_most >= request.ttl, "the lease ends after {at_most:?}");
        Ok(())
    });
}

#[test]
fn refusals_are_final() {
    let (server, proxy, url) = proxied();
    server.post("/v3/auth/user/add", r#"{"name":"none","password":"secret"}"#).unwrap();
    server.require_login("hunter2").unwrap();
    let of = |login| format!("etcd://{login}@{}", proxy.addr());
    for url in [url, of("root:hunter3")] {
        refused(job(&url, LONG).try_lock().optional(), ErrorKind::Denied, "");
    }
    let said = refused(job(&of("none:secret"), LONG).try_lock().optional(), ErrorKind::Denied, "");
    // With a newer server, the store refuses the proxy before it needs a permission.
    assert!(said.contains("grant-permission") || said.contains("cannot renew"), "{said}");
}

/// Newer servers refuse the keep-alives of the proxy, which have no login.
#[test]
fn lease_with_a_login_is_renewed_or_never_granted() {
    let (server, proxy, _) = proxied();
    server.require_login("hunter2").unwrap();
    let lock = job(&format!("etcd://root:hunter2@{}", proxy.addr()), BRIEF);
    match lock.try_lock().optional() {
        Ok(lease) => {
            let longer_than_its_session = Deadline::after(BRIEF + Duration::from_secs(3));
            assert_eq!(lease.as_ref().unwrap().lost().wait(longer_than_its_session), None);
        }
        answer => drop(refused(answer, ErrorKind::Denied, "gRPC proxy cannot renew")),
    }
}

fn proxied() -> (Server, EtcdProxy, String) {
    let server = server();
    let proxy = EtcdProxy::start(server.addr()).unwrap();
    let url = format!("etcd://{}", proxy.addr());
    (server, proxy, url)
}
