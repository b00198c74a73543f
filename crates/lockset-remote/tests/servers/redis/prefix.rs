//! A prefix for all keys and channels, and users that may touch nothing else.

use lockset_api::{ErrorKind, Optional};
use lockset_remote::{LeaseStore as _, Locks, SlotState, redis::Redis};
use testbed::{Redis as Server, RedisCluster, RedisSentinel};

use super::plain::keys;
use super::server;
use crate::common::list::names;
use crate::server::{
    LONG, Server as _, hand_over, job, locks, refused, release, soon, use_every_operation,
};

#[test]
fn prefixes_have_locks_of_their_own() {
    let server = server();
    let queries = ["", "prefix=a", "prefix=*", "prefix=[a]", "keys=plain", "keys=plain&prefix=?"];
    let stores = queries.map(|query| locks(&format!("{}?{query}", server.url())));
    let held =
        stores.each_ref().map(|locks| locks.mutex("job").unwrap().try_lock().optional().unwrap());
    assert!(held.iter().all(Option::is_some));
    for (at, locks) in stores.iter().enumerate() {
        assert_eq!(names(locks, ""), ["job"], "{locks:?}");
        assert!(stores[..at].iter().all(|other| other.label() != locks.label()), "{locks:?}");
    }
    let keys = keys(&server);
    for key in ["lockset:{job}", "alockset:{job}", "alockset:recent", "job", "?job"] {
        assert!(keys.contains(&key.to_owned()), "no {key} in {keys:?}");
    }
}

#[test]
fn user_of_a_prefix_can_do_everything() {
    let server = server();
    limit(&server, "shop:");
    let url = format!("redis://shop:secret@{}", server.addr());
    let client = redis::Client::open(&*url).unwrap();
    do_everything(&[&server], || Redis::from_client(&client).with_prefix("shop:").unwrap());
    #[cfg(feature = "redis-connection-manager")]
    do_everything(&[&server], || super::manager::store(&url).with_prefix("shop:").unwrap());
    let socket = server.dir().join("socket");
    let url = format!("unix://{}?user=shop&password=secret&prefix=shop:", socket.display());
    do_everything(&[&server], || Redis::new(&url).unwrap());

    let store = Redis::new(&url).unwrap().with_plain_keys();
    assert_eq!(store.reopen().unwrap().unwrap().label(), store.label());
}

#[test]
#[ignore = "slow: cargo xtask prove"]
fn user_of_a_prefix_can_do_everything_in_a_cluster() {
    let cluster = RedisCluster::own();
    let nodes = [0, 1, 2].map(|node| cluster.node(node));
    for prefix in ["shop:", "{shop}:"] {
        nodes.iter().for_each(|node| limit(node, prefix));
        let url = format!("redis+cluster://shop:secret@{}?prefix={prefix}", nodes[0].addr());
        do_everything(&nodes, || Redis::new(&url).unwrap());
    }
    for node in nodes {
        let errors = node.command(&["INFO", "errorstats"]).unwrap();
        assert!(!errors.contains("MOVED"), "{errors}");
    }
}

#[test]
fn user_of_a_prefix_can_do_everything_behind_sentinels() {
    let servers = RedisSentinel::start().unwrap();
    let master = &servers.servers()[0];
    limit(master, "shop:");
    let name = servers.master_name();
    let url = format!("redis+sentinel://shop:secret@{}/{name}?prefix=shop:", servers.addr());
    do_everything(&[master], || Redis::new(&url).unwrap());
}

#[test]
fn user_of_a_prefix_can_do_everything_in_a_quorum() {
    let servers = [server(), server(), server()];
    servers.iter().for_each(|server| limit(server, "shop:"));
    for keys in ["", "&keys=plain"] {
        let url =
            |server: &Server| format!("redis://shop:secret@{}?prefix=shop:{keys}", server.addr());
        let locks = locks(&servers.each_ref().map(url).join(","));
        use_one_lock(&locks, &format!("job{}", keys.len()));
    }
    servers.iter().for_each(assert_nothing_was_denied);
}

#[test]
fn denial_names_the_permissions() {
    let server = server();
    let denied = |rules: &[&str], query: &str, parts: &[&str]| {
        server.add_user("shop", "secret", &[&["resetchannels", "+@all"], rules].concat()).unwrap();
        let lock = job(&format!("redis://shop:secret@{}?{query}", server.addr()), LONG);
        for part in parts {
            refused(lock.try_lock().optional(), ErrorKind::Denied, part);
        }
    };
    let defaults = ["~lockset:*", "&lockset:push:*", "?prefix="];
    denied(&["~shop:*", "&shop:*"], "", &defaults);
    denied(&["~shop:*", "&*"], "", &defaults);
    denied(&["~*"], "prefix=a*", &["~a\\*lockset:*", "&a\\*lockset:push:*"]);
    denied(&["~lockset:*", "&*"], "keys=plain", &["~NAME"]);
    denied(&["~*", "&*", "-zadd"], "", &["+zadd"]);
    denied(&["~*", "&*", "-subscribe"], "", &["+subscribe"]);

    server.add_user("shop", "secret", &["~shop:*", "&*", "+@all"]).unwrap();
    let locks = locks(&format!("redis://shop:secret@{}", server.addr()));
    refused(locks.list("").next().unwrap(), ErrorKind::Denied, "~lockset:*");
}

/// Creates the user `shop`, who has only the keys and channels with this prefix.
fn limit(server: &Server, prefix: &str) {
    let keys = format!("~{prefix}*");
    let rules = [&keys, "resetchannels", &format!("&{prefix}*"), "+@all"];
    server.add_user("shop", "secret", &rules).unwrap();
}

/// Uses the store with its own keys, and with plain keys.
fn do_everything(servers: &[&Server], store: impl Fn() -> Redis) {
    servers.iter().for_each(|server| drop(server.command(&["FLUSHALL"]).unwrap()));
    let locks = Locks::new(store());
    use_every_operation(&locks);
    release(locks.mutex_of_all(&["{a}1", "{a}2"]).unwrap().lock().unwrap());
    use_one_lock(&locks, "own");
    use_one_lock(&Locks::new(store().with_plain_keys()), "plain");
    servers.iter().copied().for_each(assert_nothing_was_denied);
}

fn use_one_lock(locks: &Locks, name: &str) {
    let lock = locks.mutex(name).unwrap().with_ttl(LONG).unwrap();
    // These share calls.
    let others = ["a", "b", "c"].map(|end| locks.mutex(&format!("{name}{end}")).unwrap());
    others
        .map(|other| other.request(soon()))
        .map(crate::server::granted)
        .into_iter()
        .for_each(release);
    let held = lock.lock().unwrap();
    held.renew().unwrap();
    assert_eq!(names(locks, name), [name]);
    assert_eq!(locks.record_slot(name, 1).unwrap(), SlotState::New);
    assert_eq!(locks.record_slot(name, 1).unwrap(), SlotState::Old);
    release(hand_over(held, lock.request(soon())));
}

/// Scripts ignore some errors, so only the server's log shows every denial.
fn assert_nothing_was_denied(server: &Server) {
    assert_eq!(server.command(&["ACL", "LOG"]).unwrap(), "*0\r\n");
}
