//! While one member of a store hangs, a wait that was given up does not delay the next request.

use std::thread;
use std::time::Duration;

use lockset_api::{Deadline, Optional};
use testbed::eventually;

use crate::server::{LONG, Server, job, release, warm};

#[cfg(feature = "redis")]
#[test]
fn beside_a_master_of_a_quorum() {
    use crate::redlock::minority::{OWN, PLAIN};

    for keys in [OWN, PLAIN] {
        let masters = [(); 3].map(|()| testbed::Redis::own());
        let url = masters.each_ref().map(|master| master.url() + keys).join(",");
        free_lock_is_granted(&url, || masters[2].pause().unwrap());
    }
}

#[cfg(feature = "redis")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn beside_a_node_of_a_cluster() {
    let cluster = warm::<testbed::RedisCluster>();
    for node in 0..3 {
        // Otherwise the whole cluster refuses once it misses the node.
        let setting = ["CONFIG", "SET", "cluster-require-full-coverage", "no"];
        cluster.node(node).command(&setting).unwrap();
    }
    let other = (cluster.node_of("job").unwrap() + 1) % 3;
    let url = testbed::RedisCluster::url_at(&cluster.addrs());
    free_lock_is_granted(&url, || cluster.node(other).pause().unwrap());
}

#[cfg(feature = "redis")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn beside_a_sentinel_and_a_replica() {
    let mut servers = testbed::RedisSentinel::start().unwrap();
    let wire = testbed::Proxy::start(servers.add_sentinel().unwrap()).unwrap();
    let hosts = format!("{},{}", wire.addr(), servers.addr());
    free_lock_is_granted(&format!("redis+sentinel://{hosts}/{}", servers.master_name()), || {
        wire.delay(LONG);
        servers.servers()[1].pause().unwrap();
    });
}

#[cfg(feature = "etcd")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn beside_a_follower_of_etcd() {
    let cluster = warm::<testbed::EtcdCluster>();
    let follower = (cluster.leader().unwrap() + 1) % 3;
    free_lock_is_granted(&cluster.url(), || cluster.node(follower).pause().unwrap());
}

#[cfg(feature = "zookeeper")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn beside_a_follower_of_zookeeper() {
    let cluster = warm::<testbed::ZooKeeperCluster>();
    let follower = (cluster.leader().unwrap() + 1) % 3;
    free_lock_is_granted(&cluster.url(), || cluster.node(follower).pause().unwrap());
}

#[cfg(feature = "postgres")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn beside_a_standby_of_postgres() {
    let primary = testbed::Postgres::own();
    let standby = primary.standby().unwrap();
    let url = primary.url().replace('@', &format!("@{},", standby.addr()));
    for leases in ["sessions", "rows"] {
        free_lock_is_granted(&format!("{url}?leases={leases}"), || standby.pause().unwrap());
        standby.resume().unwrap();
    }
}

#[cfg(feature = "mysql")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn beside_a_second_host_of_mysql() {
    let [primary, other] = [(); 2].map(|()| testbed::MariaDb::own());
    crate::mysql::ask(&other, "SET GLOBAL read_only = 1");
    let url = primary.url().replace('@', &format!("@{},", other.addr()));
    free_lock_is_granted(&url, || other.pause().unwrap());
}

/// Less than the two seconds for which stores wait for a member that hangs.
const PATIENCE: Duration = Duration::from_millis(1500);

/// Four clients ask at once, and give up at different moments. Each of them then takes the lock.
fn free_lock_is_granted(url: &str, hang: impl FnOnce()) {
    let clients = [(); 4].map(|()| job(url, LONG));
    clients.iter().for_each(|lock| release(lock.lock().unwrap()));
    hang();
    for lock in &clients {
        eventually("the client has left the member that hangs", || lock.lock().is_ok());
    }
    let mut random = fastrand::Rng::with_seed(1);
    for round in 0..40 {
        thread::scope(|scope| {
            for lock in &clients {
                let time = Duration::from_micros(random.u64(500..12_000));
                scope.spawn(move || drop(lock.lock_until(Deadline::after(time)).optional()));
            }
        });
        for lock in &clients {
            let lease = lock.lock_until(Deadline::after(PATIENCE)).optional().unwrap();
            release(lease.unwrap_or_else(|| panic!("no lease in round {round}")));
        }
    }
}
