//! Tests of leases in a cluster of three etcd servers. In each test, one server has a fault: it is
//! killed, or it is paused, or it does not know that another server has replaced it as the leader.

use std::thread;
use std::time::{Duration, Instant};

use lockset_api::{Deadline, block_on};
use lockset_remote::etcd::Etcd;
use lockset_remote::{LeaseStore, RemoteLease, RemoteLock, Renewal};
use testbed::{Etcd as Server, EtcdCluster, Proxy, eventually};
use tokio::time::{sleep, timeout};

use super::{figure, named_request};
use crate::server::{LONG, Server as _, drain, job, locks, release, run, until_waiting};

const TTL: Duration = Duration::from_secs(10);

#[test]
#[ignore = "slow: cargo xtask prove"]
fn killed_leader_costs_no_lease() {
    let mut cluster = EtcdCluster::own();
    let (url, lock) = (cluster.url(), job(&cluster.url(), TTL));
    for _ in 0..3 {
        let leader = cluster.leader().unwrap();
        fault_costs_no_lease(&lock, &url, || cluster.node_mut(leader).kill().unwrap());
        cluster.node_mut(leader).restart().unwrap();
        cluster.wait_complete().unwrap();
    }
}

/// Pauses each server in turn, including the server that the clients are connected to.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn paused_server_costs_no_lease() {
    let cluster = EtcdCluster::own();
    let (url, lock) = (cluster.url(), job(&cluster.url(), TTL));
    for n in 0..3 {
        fault_costs_no_lease(&lock, &url, || cluster.pause(n).unwrap());
        cluster.node(n).resume().unwrap();
        cluster.wait_complete().unwrap();
    }
}

/// Checks that the holder keeps its lease while a server has a fault, and that the waiter gets the
/// lock afterwards.
fn fault_costs_no_lease(lock: &RemoteLock, url: &str, fault: impl FnOnce()) {
    let held = lock.lock().unwrap();
    let waiting = job(url, TTL).request(Deadline::NEVER);
    until_waiting(&locks(url), "job", 1);
    fault();
    assert_eq!(held.lost().wait(Deadline::after(TTL)), None);
    drain(held, [waiting]);
}

/// If a server is silent for one second, the client asks the next server. An attempt to get the
/// lock has a time limit of five seconds, for all servers together. So if the client waited for the
/// paused server, it would not get the lock.
#[test]
fn acquire_skips_paused_server() {
    let cluster = EtcdCluster::own();
    for n in 0..3 {
        cluster.pause(n).unwrap();
        release(job(&cluster.url(), LONG).lock().unwrap());
        cluster.node(n).resume().unwrap();
        cluster.wait_complete().unwrap();
    }
}

/// A client may know only one server, or may reach all servers through a single address. While the
/// servers elect a leader, the client's request waits.
#[test]
fn acquire_waits_for_next_leader() {
    let mut cluster = EtcdCluster::own();
    let leader = cluster.leader().unwrap();
    let url = cluster.node((leader + 1) % 3).url();
    cluster.node_mut(leader).kill().unwrap();
    release(job(&url, LONG).lock().unwrap());
}

/// Four clients contend for the lock for 20 s. During that time, the test repeatedly pauses the
/// server that is the leader.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn holders_never_overlap_during_elections() {
    let cluster = EtcdCluster::own();
    let recorder = lockset_trace::Recorder::new();
    let end = Instant::now() + Duration::from_secs(20);
    thread::scope(|scope| {
        for id in 0..4 {
            let mut actor = recorder.actor(format!("contender {id}"), "job");
            let lock = job(&cluster.url(), TTL);
            scope.spawn(move || {
                while Instant::now() < end {
                    actor.want();
                    // An attempt may fail while the cluster has no leader.
                    let Ok(lease) = lock.lock() else { continue };
                    actor.got_fenced(lease.fence().value());
                    actor.released();
                    drop(lease.release());
                }
            });
        }
        while Instant::now() < end {
            let leader = cluster.leader().unwrap();
            cluster.pause(leader).unwrap();
            cluster.node(leader).resume().unwrap();
            cluster.wait_complete().unwrap();
        }
    });
    let verdict = recorder.finish().check(1);
    assert!(verdict.violations.is_empty(), "{:?}", verdict.violations);
}

/// Bug in etcd (#15247): a leader that was replaced while it was paused still answers a keep-alive.
/// The new leader does not know of that keep-alive. The client must not expect its lease to last
/// longer than the cluster has granted.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn keep_alive_of_replaced_leader_does_not_count() {
    let cluster = EtcdCluster::own();
    for _ in 0..4 {
        let leader = cluster.leader().unwrap();
        // This client knows only the leader.
        let lease = job(&cluster.node(leader).url(), TTL).lock().unwrap();
        cluster.pause(leader).unwrap();
        let next = cluster.leader().unwrap();
        let status = || locks(&cluster.node(next).url()).inspect("job").unwrap();
        eventually("three seconds have passed", || {
            status().holders[0].remaining < TTL - Duration::from_secs(3)
        });
        let renewing = lease.renew_async();
        cluster.node(leader).resume().unwrap();
        let renewed = block_on(renewing).is_ok();
        holder_counts_no_more(&lease, status().holders[0].remaining, renewed);
        cluster.wait_complete().unwrap();
        lease.renew().unwrap();
        release(lease);
    }
}

/// Bug in etcd (#15247): a replaced leader answers a keep-alive from memory. The new leader decides
/// when the lease expires, and does not know of that answer. So the client must not rely on the
/// keep-alive, even if a majority confirms a read right afterwards.
#[test]
#[ignore = "slow: cargo xtask prove"]
fn keep_alive_of_cut_off_leader_does_not_count() {
    const TTL: Duration = Duration::from_secs(30);
    let cluster = EtcdCluster::start_wired().unwrap_or_else(|error| panic!("{error}"));
    for _ in 0..2 {
        let leader = cluster.leader().unwrap();
        let past = cluster.node(leader);
        let lock = job(&past.url(), TTL).with_renewal(Renewal::Never);
        let lease = lock.lock().unwrap();
        let (read_before, kept_before) = (reads(past), keep_alives(past));
        past.pause().unwrap();
        // Cut the old leader off before a successor is elected. Otherwise the old leader could find
        // a message from the successor when it resumes, and would know that it was replaced.
        cluster.wires()[leader].sever();
        cluster.wires().iter().for_each(Proxy::cut);
        let next = cluster.leader().unwrap();
        let kept = || {
            let status = locks(&cluster.node(next).url()).inspect("job").unwrap();
            status.holders[0].remaining
        };
        eventually("three seconds have passed", || kept() < TTL - Duration::from_secs(3));
        cluster.wires().iter().for_each(Proxy::sever);
        thread::scope(|scope| {
            past.resume().unwrap();
            // No majority can confirm this read. Later reads, such as the read that the renewal
            // makes, wait behind this read until there is a leader again.
            scope.spawn(|| past.post("/v3/kv/range", r#"{"key":"AA=="}"#));
            eventually("the read has begun", || reads(past) > read_before);
            let renewing = lease.renew_async();
            eventually("the old leader answers, or leads no more", || {
                keep_alives(past) > kept_before || figure(past, "etcd_server_is_leader ") == 0
            });
            cluster.wires().iter().for_each(Proxy::heal);
            let renewed = block_on(renewing).is_ok();
            holder_counts_no_more(&lease, kept(), renewed);
        });
        cluster.wait_complete().unwrap();
        lease.renew().unwrap();
        release(lease);
    }
}

/// Checks that the holder does not expect its lease to last longer than `kept`, the time that is
/// left on the server. It does not matter whether the renewal has succeeded.
#[expect(clippy::fn_params_excessive_bools, reason = "not a public function")]
fn holder_counts_no_more(lease: &RemoteLease, kept: Duration, renewed: bool) {
    let (believed, rounding) = (lease.remaining(), Duration::from_secs(1));
    let told = format!(
        "time left: {believed:?} for the holder, {kept:?} on the server; renewed: {renewed}"
    );
    assert!(believed <= kept + rounding, "{told}");
}

fn reads(server: &Server) -> u64 {
    let name = r#"grpc_server_started_total{grpc_method="Range",grpc_service="etcdserverpb.KV","#;
    figure(server, &format!(r#"{name}grpc_type="unary"}} "#))
}

fn keep_alives(server: &Server) -> u64 {
    let name = r#"grpc_server_msg_sent_total{grpc_method="LeaseKeepAlive","#;
    let rest = r#"grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"} "#;
    figure(server, &format!("{name}{rest}"))
}

/// A request has left the queue and joined it again, so its key has had an earlier life. The store
/// then watches the key on a server that lags behind, and that reports the earlier deletion.
#[test]
#[ignore = "slow: cargo xtask prove"]
#[expect(clippy::disallowed_methods, reason = "the store's tasks run only while the test awaits")]
fn deletion_of_older_key_is_no_loss() {
    let cluster = EtcdCluster::own();
    let leading = cluster.leader().unwrap();
    let leader = cluster.node(leading);
    let lagging = cluster.node((leading + 1) % 3);
    let to_leader = Proxy::start(leader.addr()).unwrap();
    let to_lagging = Proxy::start(lagging.addr()).unwrap();
    to_lagging.sever();
    let store = Etcd::new(&format!("etcd://{},{}", to_leader.addr(), to_lagging.addr())).unwrap();
    let _held = job(&leader.url(), LONG).lock().unwrap();
    lagging.pause().unwrap();
    // The server has to work through these writes, so the watch starts before the deletion.
    let filler = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(400_000));
    for _ in 0..40 {
        leader.post("/v3/kv/put", &filler).unwrap();
    }
    run(async {
        let own = named_request("job", LONG);
        store.attempt(&own, LONG).await?;
        store.release(&own).await?;
        store.attempt(&own, LONG).await?;
        to_leader.sever();
        to_lagging.heal();
        // The greeting of a connection is shorter than the requests that watch and read the key.
        while to_lagging.traffic().iter().all(|traffic| traffic.requests < 300) {
            sleep(Duration::from_millis(20)).await;
        }
        lagging.resume().unwrap();
        let wake = timeout(Duration::from_secs(3), store.wait(&own, 1, LONG)).await;
        assert!(wake.is_err(), "the waiter takes its key for deleted: {wake:?}");
        Ok(())
    });
}
