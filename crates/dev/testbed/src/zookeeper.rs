//! A ZooKeeper server: alone, with TLS, or in an ensemble.

mod log;

use std::fmt::Write as _;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use crate::files::make_certificates;
use crate::port::on_free_ports;
use crate::supervised::{
    GLANCE, NODES, Program, Supervised, TIME_LIMIT, faults_of_a_process, methods_of_a_server,
    nodes_of_a_cluster,
};
use crate::{Error, Tls};

/// A ZooKeeper server on a free loopback port. The server ends when this value is dropped or this
/// process ends.
///
/// Session timeouts can be from 200 ms to two minutes. The server ends a session at most 200 ms
/// after its timeout.
#[derive(Debug)]
pub struct ZooKeeper {
    process: Supervised,
    addr: SocketAddr,
    /// The modes that a ready server may report: `standalone` for a single server, and `leader` or
    /// `follower` in an ensemble.
    modes: &'static [&'static str],
}

faults_of_a_process!(ZooKeeper);
methods_of_a_server!(ZooKeeper, "It keeps its data and its sessions, whose timeouts start again.");

impl ZooKeeper {
    /// Starts a standalone server, and returns once it is ready. Writes that the server has
    /// confirmed survive a kill.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`] if ZooKeeper is not installed. [`Error::NotReady`] if the server does not
    /// answer within 2 minutes; this error contains the end of the server's log. [`Error::Io`] for
    /// other errors.
    pub fn start() -> Result<Self, Error> {
        Self::start_with("")
    }

    /// Like [`start`](Self::start), with more lines for the configuration, such as
    /// `maxClientCnxns=1`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_with(config: &str) -> Result<Self, Error> {
        on_free_ports(|[addr]| {
            let server = Self::launch(addr, &["standalone"], |_| Ok(config.to_owned()))?;
            server.wait_ready()?;
            Ok(server)
        })
    }

    /// Starts the process. `more` gets the server's directory and returns additional lines for its
    /// configuration.
    fn launch(
        addr: SocketAddr,
        modes: &'static [&'static str],
        more: impl FnOnce(&Path) -> Result<String, Error>,
    ) -> Result<Self, Error> {
        if !Path::new(JAR).is_file() {
            return Err(Error::Missing { program: JAR, package: PACKAGE });
        }
        let process = Supervised::start(JAVA, |dir| {
            let data = data(dir);
            fs::create_dir(&data)?;
            let config = config(addr, &data, &more(dir)?);
            let config_file = dir.join("zoo.cfg");
            fs::write(&config_file, config)?;
            let mut args: Vec<_> = JAVA_ARGS.iter().map(Into::into).collect();
            args.extend(["-cp", &class_path(), MAIN].map(Into::into));
            args.push(config_file.into());
            Ok(args)
        })?;
        Ok(Self { process, addr, modes })
    }

    fn wait_ready(&self) -> Result<(), Error> {
        let ours = format!("dataDir={}", data(self.dir()).display());
        // If another program's server had taken this port, it would report a different data
        // directory.
        let is_ours = || self.ask_within("conf", GLANCE).is_ok_and(|said| said.contains(&ours));
        self.process.wait_ready(|| self.serves() && is_ours())
    }

    fn serves(&self) -> bool {
        self.mode().is_ok_and(|mode| self.modes.contains(&&*mode))
    }

    fn mode(&self) -> io::Result<String> {
        let said = self.ask_within("srvr", GLANCE)?;
        let mode = said.lines().find_map(|line| line.strip_prefix("Mode: "));
        mode.map(str::to_owned).ok_or_else(|| io::Error::other(said.clone()))
    }

    /// Returns the URL for a client: `zk://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("zk://{}", self.addr)
    }

    /// Returns the answer to a four-letter command, such as `srvr`, `dump` or `wchp`.
    ///
    /// # Errors
    ///
    /// If the server does not answer within five seconds.
    pub fn ask(&self, command: &str) -> io::Result<String> {
        self.ask_within(command, TIME_LIMIT)
    }

    /// Makes `number` the number of the next sequential child of `parent`, which must have exactly
    /// one child so far. The server has to be stopped, because this edits its transaction log.
    ///
    /// # Errors
    ///
    /// If the log cannot be read or written, or has no child of `parent`.
    pub fn set_next_number(&self, parent: &str, number: i32) -> io::Result<()> {
        let path = self.dir().join("data/version-2/log.1");
        let mut bytes = fs::read(&path)?;
        log::set_next_number(&mut bytes, parent, number)
            .ok_or_else(|| io::Error::other(format!("the log has no child of {parent}")))?;
        fs::write(path, bytes)
    }

    fn ask_within(&self, command: &str, time_limit: Duration) -> io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&self.addr, time_limit)?;
        stream.set_read_timeout(Some(time_limit))?;
        stream.write_all(command.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }
}

/// A ZooKeeper server with two ports: one with TLS and one without.
pub type ZooKeeperTls = Tls<ZooKeeper>;

impl ZooKeeperTls {
    /// Creates the certificates and starts a standalone server.
    ///
    /// # Errors
    ///
    /// As [`ZooKeeper::start`]; [`Error::Missing`] also if `openssl` is not installed.
    pub fn start() -> Result<Self, Error> {
        Self::start_with("none")
    }

    /// Like [`start`](Self::start), for a server that demands a client certificate.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_mutual() -> Result<Self, Error> {
        Self::start_with("need")
    }

    fn start_with(client_auth: &str) -> Result<Self, Error> {
        on_free_ports(|[plain, addr]: [SocketAddr; 2]| {
            let server = ZooKeeper::launch(plain, &["standalone"], |dir| {
                make_certificates(dir)?;
                let store = dir.join("server.pem");
                let trusted = dir.join("authority.pem");
                Ok(format!(
                    "secureClientPort={}\nsecureClientPortAddress={}\n\
                     ssl.clientAuth={client_auth}\nssl.trustStore.location={}\n\
                     serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
                     ssl.keyStore.location={}\n",
                    addr.port(),
                    addr.ip(),
                    trusted.display(),
                    store.display(),
                ))
            })?;
            server.wait_ready()?;
            Ok(Self { authority: server.dir().join("authority.crt"), server, addr })
        })
    }

    /// Returns the URL for a client: `zks://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("zks://{}", self.addr)
    }
}

/// An ensemble of three ZooKeeper servers.
///
/// The ensemble detects a missing server within four seconds. Two servers are enough for the
/// ensemble to work. A restart completes once the ensemble has accepted the server, so at least one
/// of the other servers must be running.
#[derive(Debug)]
pub struct ZooKeeperCluster {
    nodes: [ZooKeeper; NODES],
}

nodes_of_a_cluster!(ZooKeeperCluster, ZooKeeper);

impl ZooKeeperCluster {
    /// Starts the servers, and returns once all of them are ready.
    ///
    /// # Errors
    ///
    /// As [`ZooKeeper::start`].
    pub fn start() -> Result<Self, Error> {
        on_free_ports(|addrs: [SocketAddr; 3 * NODES]| {
            let (clients, peers) = addrs.split_at(NODES);
            let mut config = format!("initLimit={JOIN}\nsyncLimit={SYNC}\n");
            for (n, ports) in peers.chunks(2).enumerate() {
                let (ip, peer, election) = (ports[0].ip(), ports[0].port(), ports[1].port());
                // Writing to a string cannot fail.
                let _ = writeln!(config, "server.{}={ip}:{peer}:{election}", n + 1);
            }
            let launch = |n: usize| {
                ZooKeeper::launch(clients[n], &["leader", "follower"], |dir| {
                    fs::write(data(dir).join("myid"), (n + 1).to_string())?;
                    Ok(config.clone())
                })
            };
            let cluster = Self { nodes: [launch(0)?, launch(1)?, launch(2)?] };
            cluster.wait_complete()?;
            Ok(cluster)
        })
    }

    /// Returns the URL for a client: `zk://` and the three addresses.
    #[must_use]
    pub fn url(&self) -> String {
        format!("zk://{}", self.addrs().map(|addr| addr.to_string()).join(","))
    }

    /// Returns the index of the leader.
    ///
    /// # Errors
    ///
    /// If no server reports that it leads, for example during an election.
    pub fn leader(&self) -> io::Result<usize> {
        let leads = |node: &ZooKeeper| node.mode().is_ok_and(|mode| mode == "leader");
        let leader = self.nodes.iter().position(leads);
        leader.ok_or_else(|| io::Error::other("none of the servers leads"))
    }

    /// Waits until all servers are ready.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if a server is not ready within 2 minutes.
    pub fn wait_complete(&self) -> Result<(), Error> {
        self.nodes.iter().try_for_each(ZooKeeper::wait_ready)
    }
}

const JAVA: Program = Program { name: "java", package: PACKAGE };

const JAR: &str = "/usr/share/java/zookeeper.jar";

/// Without the logger, the server could not report why it ends. Netty's codecs are needed for TLS.
const CLASS_PATH: [&str; 3] =
    [JAR, "/usr/share/java/slf4j-simple.jar", "/usr/share/java/netty-codec.jar"];

const PACKAGE: &str = "zookeeper";

const MAIN: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// The server's unit of time, in milliseconds. Sessions expire only at multiples of this unit. The
/// unit is short enough for a test to wait for an expiry, and long enough for servers on a busy
/// machine to keep up with each other.
const TICK: u32 = 200;

/// Limits the resources of the Java VM on a small machine, and changes two defaults of the server:
/// - The server does not sync to disk before it answers. What it has written survives SIGKILL, and
///   tests do not switch off the machine.
/// - The server removes empty container nodes every second instead of every minute, so that a test
///   need not wait long for the removal.
const JAVA_ARGS: &[&str] = &[
    "-Xmx400m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Dzookeeper.forceSync=no",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Dznode.container.checkIntervalMs=1000",
];

/// How many ticks a server may take to join the ensemble. This is enough even on a busy machine.
const JOIN: u32 = 50;

/// A server counts as gone after this many ticks without contact.
const SYNC: u32 = 20;

/// The variable `LOCKSET_ZOOKEEPER` may name a folder with the jars of another version.
fn class_path() -> String {
    let usual = CLASS_PATH.join(":");
    match env::var("LOCKSET_ZOOKEEPER") {
        // The second jar's manifest names the installed version of the first.
        Ok(jars) => format!("{jars}/zookeeper-jute.jar:{jars}/zookeeper.jar:{usual}"),
        Err(_) => usual,
    }
}

fn data(dir: &Path) -> PathBuf {
    dir.join("data")
}

fn config(addr: SocketAddr, data: &Path, more: &str) -> String {
    let (port, ip) = (addr.port(), addr.ip());
    let data = data.display();
    format!(
        "tickTime={TICK}\nclientPort={port}\nclientPortAddress={ip}\ndataDir={data}\n\
         admin.enableServer=false\n4lw.commands.whitelist=*\nmaxClientCnxns=0\n\
         minSessionTimeout=200\nmaxSessionTimeout=120000\n{more}"
    )
}
