//! Runs the suites while a minority of the servers is out of order.

use std::io;
use std::net::SocketAddr;

use lockset_api::Optional;
use testbed::{ClosedPort, RedisSentinel};

use super::*;
use crate::common::HOUR;
#[cfg(feature = "redis")]
use crate::redlock::Masters;
#[cfg(feature = "redis")]
use crate::redlock::minority::{OWN, Outage, PLAIN};
use crate::server::warm;

macro_rules! quorums {
    ($($name:ident: $outage:ident),+) => { $(
        mod $name {
            use super::*;

            fn key(keys: &str) -> Kept<Key> {
                static MASTERS: LazyLock<Masters> = LazyLock::new(|| degraded(Outage::$outage));
                let urls: Vec<_> = (0..5).map(|node| MASTERS.server(node).url() + keys).collect();
                Kept(Key { url: urls.join(","), name: unique() })
            }

            slow!(own: key(OWN) => lock, process, lease);
            slow!(plain: key(PLAIN) => lock, process, lease);
            slow!(own_tasks: Tasks(key(OWN)) => lock);
            slow!(plain_tasks: Tasks(key(PLAIN)) => lock);
            slow!(own_hurt: Hurt::new(Degraded::<false>::of(Outage::$outage)) => faults);
            slow!(plain_hurt: Hurt::new(Degraded::<true>::of(Outage::$outage)) => faults);
        }
    )+ };
}
#[cfg(feature = "redis")]
quorums!(dead: Dead, hanging: Hanging, rejoining: Rejoining);

#[cfg(feature = "redis")]
fn degraded(outage: Outage) -> Masters {
    let masters = Masters::enrolled(HOUR);
    masters.suffer(outage, &[0, 3]);
    masters
}

/// Three masters, of which the first is out of order. The faults strike the other two.
struct Degraded<const IS_PLAIN: bool> {
    masters: [Redis; 3],
    /// The first master that restarts. A master that is rejoining restarts too, so that it stays
    /// so.
    restarts_from: usize,
}

#[cfg(feature = "redis")]
impl<const IS_PLAIN: bool> Degraded<IS_PLAIN> {
    fn of(outage: Outage) -> Self {
        let Self { mut masters, .. } = warm();
        outage.strike(&mut masters[0]);
        Self { masters, restarts_from: usize::from(!matches!(outage, Outage::Rejoining)) }
    }
}

#[cfg(feature = "redis")]
impl<const IS_PLAIN: bool> Server for Degraded<IS_PLAIN> {
    fn own() -> Self {
        Self { masters: [(); 3].map(|()| Redis::own()), restarts_from: 0 }
    }

    fn shared() -> &'static Self {
        unreachable!("each check of faults has servers of its own")
    }

    fn addrs(&self) -> Vec<SocketAddr> {
        self.masters.iter().map(Redis::addr).collect()
    }

    fn url_at(addrs: &[SocketAddr]) -> String {
        let keys = if IS_PLAIN { PLAIN } else { OWN };
        addrs.iter().map(|addr| format!("redis://{addr}{keys}")).collect::<Vec<_>>().join(",")
    }

    fn pause(&self) -> io::Result<()> {
        self.masters[1..].iter().try_for_each(Redis::pause)
    }

    fn resume(&self) -> io::Result<()> {
        self.masters[1..].iter().try_for_each(Redis::resume)
    }

    fn restart(&mut self) -> Result<(), testbed::Error> {
        self.masters[self.restarts_from..].iter_mut().try_for_each(Redis::restart)
    }
}

/// `$start` returns servers whose first member is down, and their URL.
macro_rules! ensembles {
    ($($(#[$only:meta])? $name:ident: $servers:ty = $start:expr;)+) => { $(
        $(#[$only])?
        mod $name {
            use super::*;

            fn key() -> Key {
                static SERVERS: LazyLock<($servers, String)> = LazyLock::new($start);
                Key { url: SERVERS.1.clone(), name: unique() }
            }

            slow!(alone: Kept(key()) => lock, process, lease, fifo);
            slow!(shared: Book(key()) => shared, shared_lease);
            slow!(permits: Pool(key().url) => permits, permits_lease);
        }
    )+ };
}
ensembles! {
    #[cfg(feature = "etcd")]
    etcd: EtcdCluster = || without_one(|it: &mut EtcdCluster| it.node_mut(0).kill().unwrap());
    #[cfg(feature = "zookeeper")]
    zookeeper: ZooKeeperCluster = || {
        without_one(|it: &mut ZooKeeperCluster| it.node_mut(0).kill().unwrap())
    };
    #[cfg(feature = "redis")]
    sentinels: (RedisSentinel, ClosedPort) = two_of_three_sentinels;
}

fn without_one<S: Server>(kill: fn(&mut S)) -> (S, String) {
    let mut servers = warm::<S>();
    let url = S::url_at(&servers.addrs());
    kill(&mut servers);
    testbed::eventually("the others have a leader", || {
        job(&url, TTL).try_lock().optional().is_ok()
    });
    (servers, url)
}

/// The replica is down, too.
fn two_of_three_sentinels() -> ((RedisSentinel, ClosedPort), String) {
    let mut servers = RedisSentinel::start().unwrap();
    let third = servers.add_sentinel().unwrap();
    servers.servers_mut()[1].kill().unwrap();
    let dead = ClosedPort::take().unwrap();
    let hosts = format!("{},{},{third}", dead.addr().unwrap(), servers.addr());
    let url = format!("redis+sentinel://{hosts}/{}", servers.master_name());
    ((servers, dead), url)
}
