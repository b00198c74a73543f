//! Tests the Redis servers of the testbed: their data, users and certificates, and also clusters
//! and sentinels. `main.rs` tests what all kinds of server have in common.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Output, Stdio};

use testbed::{Redis, RedisCluster, RedisSentinel, RedisTls, eventually};

#[test]
fn answers_at_its_address() {
    let redis = Redis::start().expect("starts");
    assert_eq!(redis.url(), format!("redis://127.0.0.1:{}", redis.addr().port()));
    assert_eq!(ask(&mut connect(redis.addr()), "PING"), "+PONG\r\n");
}

#[test]
fn servers_share_nothing() {
    let [one, two] = [(); 2].map(|()| Redis::start().expect("starts"));
    assert_ne!(one.addr(), two.addr());
    ask(&mut connect(one.addr()), "SET key one");
    assert_eq!(ask(&mut connect(two.addr()), "GET key"), "$-1\r\n");
}

#[test]
fn only_a_durable_restart_keeps_data() {
    let cases = [(Redis::start(), "$-1\r\n"), (Redis::start_durable(), "$5\r\nvalue\r\n")];
    for (redis, kept) in cases {
        let mut redis = redis.expect("starts");
        let addr = redis.addr();
        ask(&mut connect(addr), "SET key value");
        redis.restart().expect("restarts");
        assert_eq!(redis.addr(), addr);
        assert_eq!(ask(&mut connect(addr), "GET key"), kept);
    }
}

#[test]
fn command_returns_raw_reply() {
    let redis = Redis::start().expect("starts");
    assert_eq!(redis.command(&["SET", "two words", "a\r\nb"]).expect("sets"), "+OK\r\n");
    assert_eq!(redis.command(&["GET", "two words"]).expect("reads"), "$4\r\na\r\nb\r\n");
    let error = redis.command(&["NONSENSE"]).expect_err("is refused");
    assert!(error.to_string().contains("unknown command"), "{error}");
}

#[test]
fn user_is_limited_by_rules() {
    let redis = Redis::start().expect("starts");
    redis.add_user("worker", "secret", &["~lock:*", "+set"]).expect("makes a user");
    let mut stream = connect(redis.addr());
    assert!(ask(&mut stream, "AUTH worker wrong").starts_with("-WRONGPASS"));
    assert_eq!(ask(&mut stream, "AUTH worker secret"), "+OK\r\n");
    assert_eq!(ask(&mut stream, "SET lock:a 1"), "+OK\r\n");
    assert!(ask(&mut stream, "SET other 1").starts_with("-NOPERM"));
    assert!(ask(&mut stream, "GET lock:a").starts_with("-NOPERM"));
}

#[test]
fn certificate_is_signed_by_its_authority() {
    let [mut one, two] = [(); 2].map(|()| RedisTls::start().expect("starts"));
    assert!(one.url().starts_with("rediss://127.0.0.1:"));
    let trusted = handshake(&one, &one);
    assert!(trusted.status.success(), "{trusted:?}");
    assert!(!handshake(&one, &two).status.success());

    one.server_mut().restart().expect("restarts");
    let trusted = handshake(&one, &one);
    assert!(trusted.status.success(), "after a restart: {trusted:?}");
    assert_eq!(one.server().command(&["PING"]).expect("answers without TLS"), "+PONG\r\n");
}

#[test]
fn cluster_shares_keys_among_nodes() {
    let cluster = RedisCluster::start().expect("starts");
    for key in ["a", "b", "c", "{tag}:1", "{tag}:2"] {
        let owner = cluster.node_of(key).expect("the key has a node");
        for n in 0..3 {
            let set = cluster.node(n).command(&["SET", key, "value"]);
            match set {
                Ok(reply) => assert_eq!((n, &*reply), (owner, "+OK\r\n")),
                Err(error) => assert!(n != owner && error.to_string().contains("MOVED"), "{error}"),
            }
        }
    }
    let tags = ["{tag}:1", "{tag}:2"].map(|key| cluster.node_of(key).expect("the key has a node"));
    assert_eq!(tags[0], tags[1]);
}

#[test]
fn restarted_node_completes_cluster() {
    let mut cluster = RedisCluster::start().expect("starts");
    let addrs = cluster.addrs();
    let owner = cluster.node_of("key").expect("the key has a node");
    cluster.node(owner).command(&["SET", "key", "value"]).expect("sets");

    cluster.node_mut(owner).kill().expect("is killed");
    eventually("the other nodes notice the failure", || {
        let info = cluster.node((owner + 1) % 3).command(&["CLUSTER", "INFO"]);
        info.is_ok_and(|info| info.contains("cluster_state:fail"))
    });

    cluster.node_mut(owner).restart().expect("restarts");
    cluster.wait_complete().expect("is complete");
    assert_eq!(cluster.addrs(), addrs);
    assert_eq!(cluster.node_of("key").expect("the key has a node"), owner);
    assert_eq!(cluster.node(owner).command(&["GET", "key"]).expect("reads"), "$-1\r\n");
}

#[test]
fn replica_takes_over() {
    let mut redis = RedisSentinel::start().expect("starts");
    let [master, replica] = redis.servers().each_ref().map(Redis::addr);
    assert_eq!(redis.master_addr().expect("the sentinel answers"), master);
    let [first, second] = redis.servers();
    first.command(&["SET", "key", "value"]).expect("sets");
    eventually("the replica has the key", || {
        second.command(&["GET", "key"]).is_ok_and(|reply| reply.contains("value"))
    });

    assert_eq!(redis.fail_over().expect("fails over"), replica);
    assert_eq!(redis.servers()[1].command(&["SET", "key", "new"]).expect("sets"), "+OK\r\n");
    assert_eq!(redis.master_addr().expect("the sentinel answers"), replica);

    redis.rejoin().expect("joins");
    assert_eq!(redis.servers()[0].command(&["GET", "key"]).expect("reads"), "$3\r\nnew\r\n");
    assert_eq!(redis.master_addr().expect("the sentinel answers"), replica);
}

fn connect(addr: SocketAddr) -> TcpStream {
    TcpStream::connect(addr).expect("connects")
}

fn ask(stream: &mut TcpStream, command: &str) -> String {
    stream.write_all(format!("{command}\r\n").as_bytes()).expect("sends");
    let mut buffer = [0; 256];
    let length = stream.read(&mut buffer).expect("answers");
    String::from_utf8_lossy(&buffer[..length]).into_owned()
}

/// Performs a TLS handshake with `server`, and trusts only the root certificate of `authority`.
fn handshake(server: &RedisTls, authority: &RedisTls) -> Output {
    Command::new("openssl")
        .args(["s_client", "-verify_return_error", "-verify_ip", "127.0.0.1", "-connect"])
        .arg(server.addr().to_string())
        .arg("-CAfile")
        .arg(authority.authority())
        .args(["-no-CApath", "-no-CAstore"])
        .stdin(Stdio::null())
        .output()
        .expect("openssl runs")
}
