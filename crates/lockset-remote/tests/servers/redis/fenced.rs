//! Tests `FencedHash`, a value in Redis that refuses writes with an outdated fence. A fence is a
//! number that rises with each grant of a lock.

use std::time::Duration;

use lockset_api::{Error, ErrorKind, Fence};
use lockset_conformance::{FencedSubject, suite};
use lockset_remote::fenced::FencedHash;
use redis::FromRedisValue;
use testbed::Redis as Server;

use super::server;
use crate::server::{Server as _, runtime, unique};

struct Hash(FencedHash);

impl Hash {
    fn new() -> Self {
        Self(FencedHash::new(unique()))
    }

    fn ask<T: FromRedisValue>(&self, command: &str, field: Option<&str>) -> T {
        redis::cmd(command).arg(self.0.key()).arg(field).query(&mut connect()).expect("answers")
    }
}

fn connect() -> redis::Connection {
    let client = redis::Client::open(Server::shared_url()).expect("a URL");
    client.get_connection().expect("a connection")
}

async fn connect_async() -> redis::aio::MultiplexedConnection {
    let client = redis::Client::open(Server::shared_url()).expect("a URL");
    client.get_multiplexed_async_connection().await.expect("a connection")
}

fn number(value: Vec<u8>) -> u64 {
    String::from_utf8(value).expect("a text").parse().expect("a number")
}

impl FencedSubject for Hash {
    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        self.0.set(&mut connect(), fence, value.to_string())
    }

    fn read(&self, fence: Fence) -> Result<Option<u64>, Error> {
        Ok(self.0.get(&mut connect(), fence)?.map(number))
    }

    fn read_unfenced(&self) -> u64 {
        self.ask("HGET", Some("value"))
    }
}

/// The same value, written through the async API.
struct Task(Hash);

impl FencedSubject for Task {
    const ROUNDS: usize = 50;

    fn write(&self, fence: Fence, value: u64) -> Result<(), Error> {
        runtime().block_on(async {
            self.0.0.set_async(&mut connect_async().await, fence, value.to_string()).await
        })
    }

    fn read(&self, fence: Fence) -> Result<Option<u64>, Error> {
        runtime().block_on(async {
            Ok(self.0.0.get_async(&mut connect_async().await, fence).await?.map(number))
        })
    }

    fn read_unfenced(&self) -> u64 {
        self.0.read_unfenced()
    }
}

suite!(blocking: Hash::new() => fenced);
suite!(tasks: Task(Hash::new()) => fenced);

#[test]
fn clearing_keeps_fence() {
    let hash = Hash::new();
    hash.write(Fence::new(5), 50).unwrap();
    let stale = hash.0.clear(&mut connect(), Fence::new(4)).unwrap_err();
    assert_eq!(stale.kind(), ErrorKind::Lost);
    assert_eq!(hash.read_unfenced(), 50);

    hash.0.clear(&mut connect(), Fence::new(6)).unwrap();
    assert_eq!(hash.ask::<Option<u64>>("HGET", Some("value")), None);
    assert_eq!(hash.write(Fence::new(5), 51).unwrap_err().kind(), ErrorKind::Lost);
    hash.write(Fence::new(6), 60).unwrap();
    assert_eq!(hash.read_unfenced(), 60);
}

#[test]
fn value_expires_only_on_request() {
    let hash = Hash::new();
    hash.write(Fence::new(1), 1).unwrap();
    assert_eq!(hash.ask::<i64>("PTTL", None), -1, "the value has an unwanted expiry");

    let brief = FencedHash::new(hash.0.key()).kept_for(Duration::from_secs(60));
    brief.set(&mut connect(), Fence::new(2), "2").unwrap();
    let left: i64 = hash.ask("PTTL", None);
    assert!((50_000..=60_000).contains(&left), "{left}");

    let endless = FencedHash::new(hash.0.key()).kept_for(Duration::MAX);
    endless.set(&mut connect(), Fence::new(2), "2").unwrap();
    assert!(hash.ask::<i64>("PTTL", None) > 1 << 52);
    hash.write(Fence::new(2), 2).unwrap();
    assert_eq!(hash.ask::<i64>("PTTL", None), -1, "the value has an unwanted expiry");
}

#[test]
fn fence_of_a_read_is_kept_as_long_as_that_of_a_write() {
    let hash = Hash::new();
    // The first read creates the key, and the second one extends its life.
    for seconds in [60, 600] {
        let brief = FencedHash::new(hash.0.key()).kept_for(Duration::from_secs(seconds));
        assert_eq!(brief.get(&mut connect(), Fence::new(1)).unwrap(), None);
        let left: u64 = hash.ask("TTL", None);
        assert!((seconds - 10..=seconds).contains(&left), "{left}");
    }
}

#[test]
fn any_bytes_are_stored() {
    let hash = Hash::new();
    for value in [&b""[..], b"\0\xff\r\n", "fünf".as_bytes()] {
        hash.0.set(&mut connect(), Fence::new(1), value).unwrap();
        assert_eq!(hash.ask::<Option<Vec<u8>>>("HGET", Some("value")).as_deref(), Some(value));
        assert_eq!(hash.0.get(&mut connect(), Fence::new(1)).unwrap().as_deref(), Some(value));
    }
}

#[test]
fn errors_have_their_kinds() {
    let mut server = server();
    let client = redis::Client::open(server.url()).unwrap();
    let mut connection = client.get_connection().unwrap();
    let hash = FencedHash::new("taken");
    server.command(&["SET", "taken", "by a text"]).unwrap();
    let refused = hash.set(&mut connection, Fence::new(1), "1").unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Denied);

    // The server does not answer within the time limit, so the outcome of the write is unknown.
    server.pause().unwrap();
    connection.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    let silent = hash.set(&mut connection, Fence::new(1), "1").unwrap_err();
    assert_eq!(silent.kind(), ErrorKind::Unknown);
    server.kill().unwrap();
    let unreachable = client.get_connection().map_err(|error| error.is_connection_refusal());
    assert_eq!(unreachable.err(), Some(true), "a killed server did not refuse the connection");
}

#[test]
fn any_connection_works() {
    let client = redis::Client::open(Server::shared_url()).expect("a URL");
    let mut boxed: Box<dyn redis::ConnectionLike> = Box::new(client);
    let hash = Hash::new();
    hash.0.set(&mut *boxed, Fence::new(1), "1").unwrap();
    assert_eq!(hash.read_unfenced(), 1);
}
