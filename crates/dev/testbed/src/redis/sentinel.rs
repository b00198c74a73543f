//! A Redis master with a replica, and a sentinel that monitors both.

use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};

use super::{PROGRAM, Redis, ask};
use crate::Error;
use crate::port::on_free_ports;
use crate::supervised::Supervised;

/// The name by which sentinels know the master.
const MASTER: &str = "testbed";

/// The master counts as down after this many milliseconds without an answer. The time is short
/// enough for a test to wait for it, and long enough to avoid false alarms on a busy machine.
const DOWN_AFTER: u32 = 1_500;

/// The time limit of a failover in milliseconds. The sentinel tries again after twice this time.
const FAILOVER_TIMEOUT: u32 = 5_000;

/// A master, its replica, and one sentinel that promotes the replica when the master is down.
///
/// Replication is asynchronous, so a failover loses the changes that the master has confirmed but
/// not replicated yet.
#[derive(Debug)]
pub struct RedisSentinel {
    servers: [Redis; 2],
    sentinel: Supervised,
    addr: SocketAddr,
    /// The sentinels that were [added](Self::add_sentinel).
    others: Vec<Supervised>,
}

impl RedisSentinel {
    /// Starts the servers and the sentinel. Returns once the replica has copied the data and the
    /// sentinel knows the replica.
    ///
    /// # Errors
    ///
    /// As [`Redis::start`].
    pub fn start() -> Result<Self, Error> {
        let master = start_server(None)?;
        master.settle()?;
        let replica = start_server(Some(master.addr()))?;
        replica.process.wait_ready(|| replica.says("master_link_status:up"))?;
        let (sentinel, addr) = start_sentinel(master.addr())?;
        let sentinel = Self { servers: [master, replica], sentinel, addr, others: Vec::new() };
        let replicas = || sentinel.about("num-slaves").is_ok_and(|number| number == "1");
        sentinel.sentinel.wait_ready(replicas)?;
        Ok(sentinel)
    }

    /// Starts another sentinel. Returns its address once it knows the replica, and the first
    /// sentinel knows it.
    ///
    /// # Errors
    ///
    /// As [`Redis::start`].
    pub fn add_sentinel(&mut self) -> Result<SocketAddr, Error> {
        let (other, addr) = start_sentinel(self.master_addr()?)?;
        let others = (self.others.len() + 1).to_string();
        other.wait_ready(|| about(addr, "num-slaves").is_ok_and(|number| number == "1"))?;
        other
            .wait_ready(|| self.about("num-other-sentinels").is_ok_and(|known| known == others))?;
        self.others.push(other);
        Ok(addr)
    }

    /// Sends one command to the first sentinel: see [`Redis::command`].
    ///
    /// # Errors
    ///
    /// As [`Redis::command`].
    pub fn command(&self, words: &[&str]) -> io::Result<String> {
        ask(self.addr, words)
    }

    /// Tells the sentinel at `leader` to fail over (`SENTINEL FAILOVER`), and returns as soon as the
    /// replica is promoted. The sentinel names the new master up to a second later, and the old
    /// master runs on as a master for about ten seconds.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if that takes more than 2 minutes.
    pub fn promote(&self, leader: SocketAddr) -> Result<(), Error> {
        // A sentinel starts a failover only if it has heard from the replica recently.
        self.sentinel.wait_ready(|| ask(leader, &["SENTINEL", "FAILOVER", MASTER]).is_ok())?;
        self.sentinel.wait_ready(|| self.servers.iter().all(Redis::is_master))
    }

    /// Waits until the first sentinel names the server with this index as the master.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if that takes more than 2 minutes.
    pub fn wait_named(&self, server: usize) -> Result<(), Error> {
        let addr = self.servers[server].addr();
        self.sentinel.wait_ready(|| self.master_addr().is_ok_and(|named| named == addr))
    }

    /// Returns the sentinel's URL: `redis://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://{}", self.addr)
    }

    /// Returns the sentinel's address.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the name by which the sentinel knows the master.
    #[must_use]
    pub fn master_name(&self) -> &'static str {
        MASTER
    }

    /// Returns the address of the current master, according to the sentinel.
    ///
    /// # Errors
    ///
    /// If the sentinel does not answer.
    pub fn master_addr(&self) -> io::Result<SocketAddr> {
        let (ip, port) = (self.about("ip")?, self.about("port")?);
        let ip: Option<IpAddr> = ip.parse().ok();
        let addr = ip.zip(port.parse().ok()).map(SocketAddr::from);
        addr.ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Returns the two servers: first the original master, then its original replica.
    #[must_use]
    pub fn servers(&self) -> &[Redis; 2] {
        &self.servers
    }

    /// Returns the servers, so that the caller can kill and restart them. A server restarts in its
    /// original role, even after a failover, and the sentinel corrects the role only after half a
    /// minute. To restart the old master as a replica, use [`rejoin`](Self::rejoin).
    #[must_use]
    pub fn servers_mut(&mut self) -> &mut [Redis; 2] {
        &mut self.servers
    }

    /// Kills the master, and waits until the other server is the master and the sentinel reports it
    /// as such. Returns the new master's address.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if that takes more than 2 minutes, for example because the other server
    /// does not run. [`Error::Io`] if the sentinel does not answer.
    pub fn fail_over(&mut self) -> Result<SocketAddr, Error> {
        let old = self.master_addr()?;
        for server in self.servers.iter_mut().filter(|server| server.addr() == old) {
            server.kill()?;
        }
        let mut new = old;
        self.sentinel.wait_ready(|| {
            new = self.master_addr().unwrap_or(old);
            let master = self.servers.iter().find(|server| server.addr() == new);
            new != old && master.is_some_and(Redis::is_master)
        })?;
        Ok(new)
    }

    /// Restarts the server that is not the master and makes it the master's replica. Returns once
    /// the replica has copied the data.
    ///
    /// # Errors
    ///
    /// As [`Redis::restart`]; [`Error::NotReady`] if the replica has not copied the data after 2
    /// minutes.
    pub fn rejoin(&mut self) -> Result<(), Error> {
        let master = self.master_addr()?;
        let (ip, port) = (master.ip().to_string(), master.port().to_string());
        for server in self.servers.iter_mut().filter(|server| server.addr() != master) {
            server.restart()?;
            server.command(&["REPLICAOF", &ip, &port])?;
            server.process.wait_ready(|| server.says("master_link_status:up"))?;
        }
        Ok(())
    }

    /// Returns one field of the sentinel's data about the master.
    fn about(&self, field: &str) -> io::Result<String> {
        about(self.addr, field)
    }
}

fn about(sentinel: SocketAddr, field: &str) -> io::Result<String> {
    let reply = ask(sentinel, &["SENTINEL", "MASTER", MASTER])?;
    // In the reply, names and values alternate. Each name or value is preceded by a line that
    // gives its length.
    let words: Vec<_> = reply.lines().skip(1).filter(|line| !line.starts_with('$')).collect();
    let value = words.chunks(2).find(|pair| pair[0] == field).and_then(|pair| pair.get(1));
    value.map(|value| (*value).to_owned()).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn start_server(master: Option<SocketAddr>) -> Result<Redis, Error> {
    on_free_ports(|[addr]| {
        Redis::start_at(addr, |_| {
            // By default, a master waits for more replicas before it sends its data to the first
            // replica.
            let mut args = vec!["--repl-diskless-sync-delay".into(), "0".into()];
            if let Some(master) = master {
                args.push("--replicaof".into());
                args.extend([master.ip().to_string(), master.port().to_string()].map(Into::into));
            }
            Ok(args)
        })
    })
}

fn start_sentinel(master: SocketAddr) -> Result<(Supervised, SocketAddr), Error> {
    on_free_ports(|[addr]| {
        let sentinel = Supervised::start(PROGRAM, |dir| {
            let (port, dir_name) = (addr.port(), dir.display());
            let (master_ip, master_port) = (master.ip(), master.port());
            // A sentinel needs a configuration file, in which it also stores its state.
            let config = format!(
                "port {port}\n\
                 bind 127.0.0.1\n\
                 dir \"{dir_name}\"\n\
                 sentinel monitor {MASTER} {master_ip} {master_port} 1\n\
                 sentinel down-after-milliseconds {MASTER} {DOWN_AFTER}\n\
                 sentinel failover-timeout {MASTER} {FAILOVER_TIMEOUT}\n"
            );
            let path = dir.join("sentinel.conf");
            fs::write(&path, config)?;
            Ok(vec![path.into(), "--sentinel".into()])
        })?;
        let pid = format!("process_id:{}", sentinel.pid().as_raw_nonzero());
        sentinel.wait_ready(|| {
            ask(addr, &["INFO", "server"]).is_ok_and(|info| info.lines().any(|line| line == pid))
        })?;
        Ok((sentinel, addr))
    })
}
