//! Locks that use nothing but the client library redis-rs, as Redis's documentation describes them.
//! They have no fence, no renewal and no queue.
//!
//! To lock, the client sets a key if the key is missing. To unlock, the client deletes the key if
//! the key still has the value that the client has set.
//!
//! `remote.rs` and the package in `leases/` share this file.

use std::hash::{BuildHasher, RandomState};
use std::thread;
use std::time::Duration;

use lockset_compare::{Place, Rival};
use redis::aio::MultiplexedConnection;
use redis::{Client, Cmd, Connection, Script, Value};
use tokio::runtime::{Builder, Runtime};

pub(crate) const TTL: Duration = Duration::from_secs(10);
pub(crate) const THERE: &str = "the server should answer";

/// The lock on one server, with the async client. This lock cannot wait.
pub(crate) struct SetAndEval {
    runtime: Runtime,
    connection: MultiplexedConnection,
    lock: Cmd,
    unlock: Cmd,
    place: Place,
}

impl Rival for SetAndEval {
    fn open(place: &Place) -> Self {
        let runtime = runtime();
        let client = Client::open(&*place.url).expect("a URL");
        let mut connection =
            runtime.block_on(client.get_multiplexed_async_connection()).expect(THERE);
        runtime.block_on(Script::new(UNLOCK).load_async(&mut connection)).expect(THERE);
        let (lock, unlock) = commands(place);
        Self { runtime, connection, lock, unlock, place: place.clone() }
    }
    fn another(&self) -> Self {
        Self::open(&self.place)
    }
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let set = self.runtime.block_on(self.lock.query_async(&mut self.connection));
        assert!(is_yes(set.expect(THERE)), "another contender held the lock");
        let done = inside();
        let deleted = self.runtime.block_on(self.unlock.query_async(&mut self.connection));
        assert!(is_yes(deleted.expect(THERE)), "this contender had lost the lock");
        done
    }
}

/// The lock on one server or on a majority of several, with the blocking client. A waiter tries
/// again after a random pause of up to [`PAUSE_US`].
pub(crate) struct BlockingSetAndEval {
    connections: Vec<Connection>,
    lock: Cmd,
    unlock: Cmd,
    place: Place,
}

const PAUSE_US: u64 = 2_000;

impl Rival for BlockingSetAndEval {
    fn open(place: &Place) -> Self {
        let connect = |url| {
            let mut connection = Client::open(url).expect("a URL").get_connection().expect(THERE);
            Script::new(UNLOCK).load(&mut connection).expect(THERE);
            connection
        };
        let connections = masters(place).into_iter().map(connect).collect();
        let (lock, unlock) = commands(place);
        Self { connections, lock, unlock, place: place.clone() }
    }
    fn another(&self) -> Self {
        Self::open(&self.place)
    }
    #[expect(clippy::disallowed_methods, reason = "this lock polls")]
    fn section<T>(&mut self, inside: impl FnOnce() -> T) -> T {
        let majority = self.connections.len() / 2 + 1;
        loop {
            match ask_all(&mut self.connections, &self.lock) {
                0 => {}
                votes if votes >= majority => break,
                _ => _ = ask_all(&mut self.connections, &self.unlock),
            }
            thread::sleep(Duration::from_micros(random() % PAUSE_US));
        }
        let done = inside();
        let deleted = ask_all(&mut self.connections, &self.unlock);
        assert!(deleted >= majority, "this contender had lost the lock");
        done
    }
}

/// Returns the URL of each master. A single server has one URL, and a quorum has several URLs.
pub(crate) fn masters(place: &Place) -> Vec<&str> {
    place.url.split(',').collect()
}

/// Creates the tokio runtime of one contender. The runtime runs on the contender's thread.
pub(crate) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime starts")
}

const UNLOCK: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

/// Returns the commands with which a new contender locks and unlocks.
fn commands(place: &Place) -> (Cmd, Cmd) {
    let token = format!("{:016x}{:016x}", random(), random());
    let mut lock = redis::cmd("SET");
    lock.arg(&place.name).arg(&token).arg("NX").arg("PX").arg(TTL.as_millis() as u64);
    let mut unlock = redis::cmd("EVALSHA");
    unlock.arg(Script::new(UNLOCK).get_hash()).arg(1).arg(&place.name).arg(&token);
    (lock, unlock)
}

/// Sends the command to all servers before it reads an answer, so that they work in parallel.
/// Returns how many of them have set or deleted the key.
fn ask_all(connections: &mut [Connection], command: &Cmd) -> usize {
    let packed = command.get_packed_command();
    for connection in &mut *connections {
        connection.send_packed_command(&packed).expect(THERE);
    }
    let answers = connections.iter_mut().map(|connection| connection.recv_response().expect(THERE));
    answers.map(is_yes).filter(|is_yes| *is_yes).count()
}

/// Returns whether the server has set or deleted the key. Panics if it has refused the command.
fn is_yes(answer: Value) -> bool {
    matches!(answer.extract_error().expect(THERE), Value::Okay | Value::Int(1))
}

fn random() -> u64 {
    RandomState::new().hash_one(0)
}
