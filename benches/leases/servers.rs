//! The servers on which leases are benchmarked: one Redis without a delay, and a server of each
//! kind behind a simulated delay of 1 ms in each direction. There is also a quorum of five Redis
//! masters, behind the same delay, and one Redis [nearby](NEARBY).
//!
//! Without the delay, most of the time for locking and unlocking is processor time in the client
//! and the server. This time varies by 50%, depending on which processors run the client and the
//! server. With the delay, most of the time is spent waiting for messages. The kinds of servers
//! differ in how many messages a lock has to wait for.

use std::io::{self, BufRead, BufReader, Read, Write, stdin, stdout};
use std::net::SocketAddr;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::Duration;

use lockset_compare::Server;
use lockset_compare::internal::Result;
#[cfg(feature = "servers")]
use testbed::{Etcd, MariaDb, Postgres, ZooKeeper};
use testbed::{Proxy, Redis};

use crate::scripts;

/// The simulated delay in each direction: long enough to hide most of the machine's noise.
const ONE_WAY: Duration = Duration::from_millis(1);
/// The name of a Redis with the round trip of a data centre. Only a free lock is
/// measured there.
pub(crate) const NEARBY: &str = "redis, 0.2 ms away";
const NEARBY_ONE_WAY: Duration = Duration::from_micros(200);
const MASTERS: usize = 5;

/// A process that runs the servers. It ends when this value is dropped, or when its parent process
/// ends.
pub(crate) struct Servers {
    pub(crate) list: Vec<Server>,
    process: Child,
    stdin: Option<ChildStdin>,
}

impl Servers {
    /// Runs `command`, which must call [`serve`].
    pub(crate) fn start(mut command: Command) -> Result<Self> {
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdin = process.stdin.take();
        let mut line = String::new();
        if let Some(stdout) = process.stdout.take() {
            BufReader::new(stdout).read_line(&mut line)?;
        }
        let list = serde_json::from_str(&line).map_err(|_| "the servers do not start")?;
        Ok(Self { list, process, stdin })
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        drop(self.stdin.take());
        // The process ends by itself once its stdin is closed.
        let _ = self.process.wait();
    }
}

/// Runs the servers until stdin is closed, which also happens when the parent process ends.
pub(crate) fn serve() -> Result<()> {
    let masters =
        (0..MASTERS).map(|_| Redis::start()).collect::<std::result::Result<Vec<_>, _>>()?;
    let mut wires = Wires::default();
    let far = |one: &Redis| wires.far(&one.url(), one.addr());
    let redis: Vec<String> = masters.iter().map(far).collect::<io::Result<_>>()?;
    let mut list = vec![
        Server::new("redis", masters[0].url(), Duration::ZERO),
        Server::new("redis, 2 ms round trip", redis[0].clone(), ONE_WAY),
        Server::new("redlock, 2 ms round trip", redis.join(","), ONE_WAY),
    ];
    list[2].processes = masters.iter().map(Redis::pid).collect();
    let nearby = Proxy::with_delay(masters[0].addr(), NEARBY_ONE_WAY)?;
    list.push(Server::new(NEARBY, format!("redis://{}", nearby.addr()), NEARBY_ONE_WAY));
    #[cfg(feature = "servers")]
    let _others = others(&mut wires, &mut list)?;
    let (_scripts, locks) = scripts::start()?;
    list.extend(locks);
    let mut stdout = stdout();
    writeln!(stdout, "{}", serde_json::to_string(&list)?)?;
    stdout.flush()?;
    let mut end = Vec::new();
    stdin().read_to_end(&mut end)?;
    Ok(())
}

/// Starts one server of each kind except Redis. They run until the returned value is dropped.
#[cfg(feature = "servers")]
fn others(wires: &mut Wires, list: &mut Vec<Server>) -> Result<impl Sized + use<>> {
    let (etcd, zookeeper) = (Etcd::start()?, ZooKeeper::start()?);
    let (postgres, mariadb) = (Postgres::start()?, MariaDb::start()?);
    let mut far = |name, url: String, addr| -> io::Result<()> {
        list.push(Server::new(name, wires.far(&url, addr)?, ONE_WAY));
        Ok(())
    };
    far("etcd, 2 ms round trip", etcd.url(), etcd.addr())?;
    far("zookeeper, 2 ms round trip", zookeeper.url(), zookeeper.addr())?;
    far("postgres, 2 ms round trip", postgres.url(), postgres.addr())?;
    far("mariadb, 2 ms round trip", mariadb.url(), mariadb.addr())?;
    Ok((etcd, zookeeper, postgres, mariadb))
}

/// The proxies that delay the traffic to the servers. They stop when this value is dropped.
#[derive(Default)]
struct Wires(Vec<Proxy>);

impl Wires {
    /// Starts a proxy with a delay in front of a server, and returns a URL that reaches the server
    /// through the proxy.
    fn far(&mut self, url: &str, server: SocketAddr) -> io::Result<String> {
        let wire = Proxy::with_delay(server, ONE_WAY)?;
        let url = url.replace(&server.to_string(), &wire.addr().to_string());
        self.0.push(wire);
        Ok(url)
    }
}
