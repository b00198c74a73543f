//! Two faults, each tested with several kinds of servers: a holder's process is stopped until its
//! lease has expired, and a cluster loses its majority.

use std::env;
use std::io::{BufRead, BufReader, Read, Write};
use std::pin::pin;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use lockset_api::{Deadline, End, Error, Fence, Loss, Optional, block_on};
#[cfg(feature = "redis")]
use lockset_remote::fenced::FencedHash;
use rustix::process::{Pid, Signal, kill_process};

use crate::server::{
    LONG, Server, job, locks, named, release, soon, unique, until_some, until_waiting,
};

/// Defines the test of a stopped holder for each server. The data that it protects is in Redis.
macro_rules! stopped {
    ($($(#[$attribute:meta])* $name:ident: $server:ident;)+) => { $(
        mod $name {
            #[test]
            $(#[$attribute])*
            fn stopped_holder_cannot_write() {
                use crate::server::{Server, kinds};

                super::stopped_holder_cannot_write(&<kinds::$server as Server>::shared_url());
            }
        }
    )+ };
}

#[cfg(feature = "redis")]
stopped! {
    #[cfg(feature = "etcd")]
    etcd: Etcd;
    #[cfg(feature = "mysql")]
    mysql: MariaDb;
    #[cfg(feature = "postgres")]
    postgres: Postgres;
    #[cfg(feature = "postgres")]
    rows: PooledRows;
    redis: Redis;
    #[cfg(feature = "zookeeper")]
    zookeeper: ZooKeeper;
    #[cfg(feature = "etcd")]
    #[ignore = "slow: cargo xtask prove"]
    etcd_cluster: EtcdCluster;
    #[cfg(feature = "zookeeper")]
    #[ignore = "slow: cargo xtask prove"]
    zookeeper_cluster: ZooKeeperCluster;
    #[ignore = "slow: cargo xtask prove"]
    plain: Plain;
    #[ignore = "slow: cargo xtask prove"]
    quorum: PlainQuorum;
    #[ignore = "slow: cargo xtask prove"]
    redis_cluster: RedisCluster;
}

#[cfg(feature = "redis")]
#[test]
fn stopped_holder_in_sqlite_cannot_write() {
    let folder = tempfile::tempdir().unwrap();
    stopped_holder_cannot_write(&format!("sqlite:{}", folder.path().join("locks.db").display()));
}

#[cfg(feature = "etcd")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn etcd_grants_nothing_without_majority() {
    nothing_is_granted_without_majority::<testbed::EtcdCluster>();
}

#[cfg(feature = "zookeeper")]
#[test]
#[ignore = "slow: cargo xtask prove"]
fn zookeeper_grants_nothing_without_majority() {
    nothing_is_granted_without_majority::<testbed::ZooKeeperCluster>();
}

/// The holder's process is stopped (SIGSTOP) until its lease has expired. Such a pause can hit any
/// program between its check of the lock and its write. Another client takes the lock and writes
/// with its own fence. A fence is a number that rises with each grant. So the first holder's late
/// write is refused, and that holder is told of its loss.
#[cfg(feature = "redis")]
fn stopped_holder_cannot_write(url: &str) {
    let name = unique();
    let data = format!("{}#{name}", testbed::Redis::shared_url());
    let mut holder = Holder::start(&format!("{url}#{name}"), &data);
    let stopped: u64 = holder.answer().parse().unwrap();
    assert_eq!(holder.ask("write"), "written");
    testbed::stop(Pid::from_child(&holder.process)).unwrap();
    let next = named(url, &name, LONG).lock_until(soon()).optional().unwrap();
    let next = next.expect("the stopped holder's lease should have expired");
    assert!(next.fence().value() > stopped, "{} after {stopped}", next.fence());
    write(&data, next.fence()).unwrap();
    kill_process(Pid::from_child(&holder.process), Signal::CONT).unwrap();
    assert_eq!(holder.ask("write"), "refused Lost");
    let told = holder.ask("wait for the loss");
    assert!(told.starts_with("Some(Lost("), "{told}");
    // The death of the stale holder's process must not end the new lease.
    drop(holder);
    assert!(named(url, &name, LONG).try_lock().optional().unwrap().is_none());
    release(next);
}

/// The environment variable that tells the holder's process which lock to take, and where the
/// protected data is.
const HOLDER: &str = "LOCKSET_STOPPED_HOLDER";

/// Not a test. The holder's process is a second instance of this test program. It is started with
/// the variable above, and runs only this function. The function takes the lock and prints the
/// lease's fence. Then it does what each line of its input asks, without checking whether it still
/// holds the lock. In a normal test run, the variable is not set, and the function does nothing.
#[cfg(feature = "redis")]
#[test]
#[ignore = "the entry point of a child process"]
fn holder_entry_point() {
    let Ok(order) = env::var(HOLDER) else { return };
    let (lock, data) = order.split_once(' ').unwrap();
    let (url, name) = lock.rsplit_once('#').unwrap();
    let lease = named(url, name, Duration::from_secs(5)).lock().unwrap();
    say(&lease.fence().to_string());
    for line in std::io::stdin().lines() {
        if line.unwrap() == "write" {
            let written = write(data, lease.fence());
            say(&written.map_or_else(|e| format!("refused {:?}", e.kind()), |()| "written".into()));
        } else {
            say(&format!("{:?}", lease.lost().wait(soon())));
        }
    }
}

fn say(answer: &str) {
    println!("\nholder> {answer}");
}

/// Writes to the data that the lock protects. The data refuses a fence lower than the highest fence
/// that it has accepted.
#[cfg(feature = "redis")]
fn write(data: &str, fence: Fence) -> Result<(), Error> {
    let (url, key) = data.rsplit_once('#').unwrap();
    // `::redis` is the crate. The macro `stopped` makes a module of the same name here.
    let mut connection = ::redis::Client::open(url).unwrap().get_connection().unwrap();
    FencedHash::new(key).set(&mut connection, fence, "value")
}

struct Holder {
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Holder {
    fn start(lock: &str, data: &str) -> Self {
        let mut process = Command::new(env::current_exe().unwrap())
            .args(["--exact", "faults::holder_entry_point", "--ignored", "--nocapture"])
            .env(HOLDER, format!("{lock} {data}"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        Self { process, answers }
    }

    fn ask(&mut self, question: &str) -> String {
        writeln!(self.process.stdin.as_mut().unwrap(), "{question}").unwrap();
        self.answer()
    }

    fn answer(&mut self) -> String {
        let mut said = self.answers.by_ref().lines().map_while(Result::ok);
        said.find_map(|line| line.strip_prefix("holder> ").map(str::to_owned)).expect("an answer")
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

/// One of three servers is killed and another is paused, so there is no majority. The lock is not
/// granted, and the holder is told of its loss before any server could grant the lock again. When
/// the two servers are back, locking works again.
fn nothing_is_granted_without_majority<C: Cluster>() {
    const TTL: Duration = Duration::from_secs(10);
    let mut cluster = C::own();
    let url = C::url_at(&cluster.addrs());
    let (lock, next) = (job(&url, TTL), job(&url, TTL));
    let mut before = None;
    // The leader is killed in the first round, and paused in the second. In the third round, the
    // leader is the only server left running.
    for round in 0..3 {
        let lease = until_some("the lock is granted", || lock.lock().ok());
        let fence = lease.fence();
        assert!(before.is_none_or(|before| before < fence), "a fence fell");
        let mut waiting = pin!(next.request(Deadline::NEVER));
        until_waiting(&locks(&url), "job", 1);

        let leader = until_some("a server leads", || cluster.leader());
        let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let (killed, paused) = [(leader, one), (one, leader), (one, other)][round];
        lease.renew().unwrap();
        cluster.kill(killed);
        cluster.node(paused).pause().unwrap();
        // Without a majority, the servers can neither renew the lease nor end its session early. So
        // the lease expires, and the holder must be told of that within the TTL.
        let latest = Instant::now() + TTL;
        let told = lease.lost().wait(Deadline::at(latest));
        assert_eq!(told, Some(End::Lost(Loss::Expired)), "the holder was not told in time");
        assert!(!matches!(lock.try_lock().optional(), Ok(Some(_))), "granted without a majority");
        let news = waiting.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert!(!matches!(news, Poll::Ready(Ok(_))), "granted without a majority");

        cluster.node(paused).resume().unwrap();
        cluster.node(killed).restart().unwrap_or_else(|error| panic!("{error}"));
        cluster.wait_complete();
        assert!(lease.release().is_err());
        // The waiter is granted the lock. If its wait has failed, it asks for the lock again.
        let mut granted = match news {
            Poll::Pending => block_on(waiting).ok(),
            Poll::Ready(_) => None,
        };
        let successor =
            until_some("the lock is granted", || granted.take().or_else(|| next.lock().ok()));
        assert!(successor.fence() > fence, "a fence fell");
        before = Some(successor.fence());
        successor.renew().unwrap();
        release(successor);
    }
}

/// Three servers that can be killed and paused one by one.
trait Cluster: Server {
    type Node: Server;

    fn node(&mut self, node: usize) -> &mut Self::Node;
    fn kill(&mut self, node: usize);
    fn leader(&self) -> Option<usize>;
    fn wait_complete(&self);
}

macro_rules! clusters {
    ($($cluster:ident of $node:ident),+) => { $(
        impl Cluster for testbed::$cluster {
            type Node = testbed::$node;

            fn node(&mut self, node: usize) -> &mut Self::Node {
                self.node_mut(node)
            }

            fn kill(&mut self, node: usize) {
                self.node_mut(node).kill().unwrap();
            }

            fn leader(&self) -> Option<usize> {
                self.leader().ok()
            }

            fn wait_complete(&self) {
                self.wait_complete().unwrap_or_else(|error| panic!("{error}"));
            }
        }
    )+ };
}

#[cfg(feature = "etcd")]
clusters!(EtcdCluster of Etcd);
#[cfg(feature = "zookeeper")]
clusters!(ZooKeeperCluster of ZooKeeper);
