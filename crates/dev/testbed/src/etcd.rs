//! An etcd server: alone, with TLS, or in a cluster.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use crate::files::make_certificates;
use crate::port::on_free_ports;
use crate::supervised::{
    GLANCE, NODES, Program, Supervised, TIME_LIMIT, faults_of_a_process, methods_of_a_server,
    nodes_of_a_cluster, poll,
};
use crate::{Error, Proxy, Tls};

/// An etcd server on a free loopback port. The server ends when this value is dropped or this
/// process ends.
///
/// Changes that the server has confirmed survive a kill, but not a power cut, because nothing is
/// synced to disk.
#[derive(Debug)]
pub struct Etcd {
    process: Supervised,
    addr: SocketAddr,
    /// The address at which the server reports its health and metrics. This address equals `addr`,
    /// unless `addr` requires TLS.
    health: SocketAddr,
}

faults_of_a_process!(Etcd);
methods_of_a_server!(Etcd, "It keeps every change that it has confirmed.");

impl Etcd {
    /// Starts a server, and returns once it answers.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`] if `etcd` is not installed, [`Error::NotReady`] with the end of the
    /// server's log if the server ends or does not answer within 2 minutes, [`Error::Io`] for
    /// other errors.
    pub fn start() -> Result<Self, Error> {
        Self::start_with(&[])
    }

    /// Like [`start`](Self::start), with more options, such as `--quota-backend-bytes=1000000`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_with(options: &[&str]) -> Result<Self, Error> {
        on_free_ports(|[addr, peer]| {
            let options = options.iter().map(Into::into).collect();
            let etcd = Self::launch(&Member::alone(addr, peer), |_| Ok(options))?;
            etcd.wait_ready()?;
            Ok(etcd)
        })
    }

    /// Starts the process. `more` gets the server's directory and returns additional arguments.
    fn launch(
        member: &Member,
        more: impl FnOnce(&Path) -> Result<Vec<OsString>, Error>,
    ) -> Result<Self, Error> {
        let process = Supervised::start(PROGRAM, |dir| {
            let data = dir.join("data");
            let mut args: Vec<OsString> = vec!["--data-dir".into(), data.into()];
            args.extend(member.args().map(OsString::from));
            args.extend(more(dir)?);
            Ok(args)
        })?;
        Ok(Self { process, addr: member.addr, health: member.addr })
    }

    fn wait_ready(&self) -> Result<(), Error> {
        let dir = self.dir().display().to_string();
        // Another program's server may have taken the port. Only our server has this directory in
        // its command line, and `/debug/vars` shows the command line. With TLS, the health port has
        // no `/debug/vars`, so the directory is not checked.
        let is_ours = || {
            let ask = |path| ask(self.health, path, None, GLANCE);
            ask("/health").is_ok_and(|health| health.contains("\"true\""))
                && (self.health != self.addr || ask("/debug/vars").is_ok_and(|v| v.contains(&dir)))
        };
        self.process.wait_ready(is_ours)
    }

    /// Returns the URL for a client: `etcd://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("etcd://{}", self.addr)
    }

    /// Sends one JSON request over HTTP, and returns the server's answer. For example, `path` may
    /// be `/v3/auth/user/add`, and `json` may be `{"name":"me","password":"x"}`.
    ///
    /// # Errors
    ///
    /// If the server does not answer within five seconds, or refuses the request.
    pub fn post(&self, path: &str, json: &str) -> io::Result<String> {
        ask(self.addr, path, Some(json), TIME_LIMIT)
    }

    /// Returns the server's metrics, in the text format of Prometheus.
    ///
    /// # Errors
    ///
    /// If the server does not answer within five seconds.
    pub fn metrics(&self) -> io::Result<String> {
        ask(self.health, "/metrics", None, TIME_LIMIT)
    }

    /// Creates the user `root` with all permissions, and makes the server require a login.
    ///
    /// # Errors
    ///
    /// As [`Etcd::post`].
    pub fn require_login(&self, password: &str) -> io::Result<()> {
        let user = format!(r#"{{"name":"root","password":"{password}"}}"#);
        self.post("/v3/auth/user/add", &user)?;
        self.post("/v3/auth/role/add", r#"{"name":"root"}"#)?;
        self.post("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#)?;
        self.post("/v3/auth/enable", "{}")?;
        Ok(())
    }
}

/// etcd's gRPC proxy, on a free loopback port. It ends like an [`Etcd`].
#[derive(Debug)]
pub struct EtcdProxy {
    _process: Supervised,
    addr: SocketAddr,
}

impl EtcdProxy {
    /// Starts a proxy to the server at `server`, and returns once it answers.
    ///
    /// # Errors
    ///
    /// As [`Etcd::start`].
    pub fn start(server: SocketAddr) -> Result<Self, Error> {
        on_free_ports(|[addr]: [SocketAddr; 1]| {
            let process = Supervised::start(PROGRAM, |dir| {
                let args = format!(
                    "grpc-proxy start --endpoints {server} --listen-addr {addr} \
                     --advertise-client-url {addr}"
                );
                let args = args.split(' ').chain(["--data-dir"]).map(OsString::from);
                Ok(args.chain([dir.join("data").into()]).collect())
            })?;
            process.wait_ready(|| ask(addr, "/health", None, GLANCE).is_ok())?;
            Ok(Self { _process: process, addr })
        })
    }

    /// Returns the address that the proxy listens on.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }
}

/// An etcd server that uses TLS with its clients, and has no unencrypted port for them.
pub type EtcdTls = Tls<Etcd>;

impl EtcdTls {
    /// Creates the certificates and starts a server.
    ///
    /// # Errors
    ///
    /// As [`Etcd::start`]; [`Error::Missing`] also if `openssl` is not installed.
    pub fn start() -> Result<Self, Error> {
        Self::start_with(&[])
    }

    /// Like [`start`](Self::start), for a server that demands a client certificate.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_mutual() -> Result<Self, Error> {
        // This option implies `--client-cert-auth`.
        Self::start_with(&[("--trusted-ca-file", "authority.crt")])
    }

    /// `files` has further options, each with a file in the server's directory.
    fn start_with(files: &[(&str, &str)]) -> Result<Self, Error> {
        on_free_ports(|[addr, peer, health]: [SocketAddr; 3]| {
            let member = Member { scheme: "https", ..Member::alone(addr, peer) };
            let server = Etcd::launch(&member, |dir| {
                make_certificates(dir)?;
                let health = format!("http://{health}");
                let mut args: Vec<OsString> = vec!["--listen-metrics-urls".into(), health.into()];
                let own = [("--cert-file", "server.crt"), ("--key-file", "server.key")];
                for (option, file) in own.iter().chain(files) {
                    args.extend([option.into(), dir.join(file).into()]);
                }
                Ok(args)
            })?;
            let server = Etcd { health, ..server };
            server.wait_ready()?;
            Ok(Self { authority: server.dir().join("authority.crt"), server, addr })
        })
    }

    /// Returns the URL for a client: `etcds://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("etcds://{}", self.addr)
    }
}

/// A cluster of three etcd servers: any two of them can continue without the third.
#[derive(Debug)]
pub struct EtcdCluster {
    nodes: [Etcd; NODES],
    wires: Vec<Proxy>,
}

nodes_of_a_cluster!(EtcdCluster, Etcd);

impl EtcdCluster {
    /// Starts the servers, and returns once each of them knows the leader. This takes about two
    /// seconds.
    ///
    /// # Errors
    ///
    /// As [`Etcd::start`].
    pub fn start() -> Result<Self, Error> {
        Self::start_with(|_| Ok(Vec::new()))
    }

    /// Like [`start`](Self::start), but the servers reach each other through proxies, one for each
    /// server: see [`Self::wires`].
    ///
    /// # Errors
    ///
    /// As [`Etcd::start`].
    pub fn start_wired() -> Result<Self, Error> {
        Self::start_with(|peers| {
            let wires: io::Result<_> = peers.iter().map(|peer| Proxy::start(*peer)).collect();
            Ok(wires?)
        })
    }

    fn start_with(
        wires: impl Fn(&[SocketAddr]) -> Result<Vec<Proxy>, Error>,
    ) -> Result<Self, Error> {
        on_free_ports(|addrs: [SocketAddr; 2 * NODES]| {
            let (clients, peers) = addrs.split_at(NODES);
            let wires = wires(peers)?;
            let reached = |n: usize| wires.get(n).map_or(peers[n], Proxy::addr);
            let names: Vec<_> = (0..NODES).map(|n| format!("e{n}=http://{}", reached(n))).collect();
            let launch = |n: usize| {
                let member = Member {
                    name: format!("e{n}"),
                    addr: clients[n],
                    peer: peers[n],
                    reached: reached(n),
                    cluster: names.join(","),
                    scheme: "http",
                };
                Etcd::launch(&member, |_| Ok(Vec::new()))
            };
            let nodes = [launch(0)?, launch(1)?, launch(2)?];
            let cluster = Self { nodes, wires };
            cluster.nodes.iter().try_for_each(Etcd::wait_ready)?;
            Ok(cluster)
        })
    }

    /// Returns the proxies through which the servers reach each other. Each proxy leads to the
    /// server with the same index. The slice is empty if the cluster was [started](Self::start)
    /// without proxies.
    ///
    /// To separate two servers, [sever](Proxy::sever) the proxies of both servers, because either
    /// server may have connected to the other.
    #[must_use]
    pub fn wires(&self) -> &[Proxy] {
        &self.wires
    }

    /// Returns the URL for a client, with all servers.
    #[must_use]
    pub fn url(&self) -> String {
        format!("etcd://{}", self.addrs().map(|addr| addr.to_string()).join(","))
    }

    /// Returns the index of the leader. If the leader is paused, waits until the others have
    /// elected a new leader.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if there is no leader within 30 seconds.
    pub fn leader(&self) -> Result<usize, Error> {
        let metrics = |node: &Etcd| ask(node.health, "/metrics", None, GLANCE);
        let leads = |node: &Etcd| {
            metrics(node).is_ok_and(|said| said.lines().any(|l| l == "etcd_server_is_leader 1"))
        };
        let mut leader = None;
        poll(|| {
            leader = self.nodes.iter().position(leads);
            leader.is_some()
        });
        leader.ok_or_else(|| {
            let said = self.nodes.iter().map(|node| match metrics(node) {
                Ok(_) => "follows\n".to_owned(),
                Err(error) => format!("{error}\n"),
            });
            Error::NotReady { program: PROGRAM.name, log: said.collect() }
        })
    }

    /// Waits until every server answers and has a leader, for example after a restart.
    ///
    /// # Errors
    ///
    /// As [`Etcd::start`].
    pub fn wait_complete(&self) -> Result<(), Error> {
        self.nodes.iter().try_for_each(Etcd::wait_ready)
    }

    /// Lets the leader hand over to the server with this index, as `etcdctl move-leader` does.
    ///
    /// # Errors
    ///
    /// As [`Etcd::post`] and [`EtcdCluster::leader`].
    ///
    /// # Panics
    ///
    /// As [`node`](Self::node).
    pub fn move_leader(&self, index: usize) -> Result<(), Error> {
        let status = self.nodes[index].post("/v3/maintenance/status", "{}")?;
        let id = status.split(r#""member_id":""#).nth(1).and_then(|rest| rest.split('"').next());
        let id = id.ok_or_else(|| io::Error::other(format!("no member's id in {status}")))?;
        let target = format!(r#"{{"targetID":"{id}"}}"#);
        self.nodes[self.leader()?].post("/v3/maintenance/transfer-leadership", &target)?;
        Ok(())
    }

    /// Pauses a server. If that server was the leader, returns once another server leads.
    ///
    /// # Errors
    ///
    /// As [`Etcd::pause`] and [`EtcdCluster::leader`].
    ///
    /// # Panics
    ///
    /// As [`node`](Self::node).
    pub fn pause(&self, index: usize) -> Result<(), Error> {
        self.nodes[index].pause()?;
        self.leader().map(drop)
    }
}

const PROGRAM: Program = Program { name: "etcd", package: "etcd-server" };

/// The settings of one server, which runs either in a cluster or alone.
struct Member {
    name: String,
    addr: SocketAddr,
    peer: SocketAddr,
    /// The address at which the other members reach this member: `peer`, or the address of a proxy.
    reached: SocketAddr,
    /// The names of all members, and the addresses at which they reach each other.
    cluster: String,
    scheme: &'static str,
}

impl Member {
    fn alone(addr: SocketAddr, peer: SocketAddr) -> Self {
        let cluster = format!("e0=http://{peer}");
        Self { name: "e0".into(), addr, peer, reached: peer, cluster, scheme: "http" }
    }

    fn args(&self) -> impl Iterator<Item = String> {
        let Self { name, addr, peer, reached, cluster, scheme } = self;
        let client = format!("{scheme}://{addr}");
        let options = [
            ("--name", name.clone()),
            ("--listen-client-urls", client.clone()),
            ("--advertise-client-urls", client),
            ("--listen-peer-urls", format!("http://{peer}")),
            ("--initial-advertise-peer-urls", format!("http://{reached}")),
            ("--initial-cluster", cluster.clone()),
            ("--logger", "zap".into()),
            ("--log-level", "warn".into()),
        ];
        let options = options.into_iter().flat_map(|(option, value)| [option.into(), value]);
        // A `bcrypt-cost` of 4 is the cheapest password hash, which makes logins fast.
        options.chain(["--unsafe-no-fsync".into(), "--bcrypt-cost".into(), "4".into()])
    }
}

/// Sends a GET request, or a POST request if there is a `body`, and returns the answer's body. The
/// testbed needs nothing more, so it uses no client library for etcd.
fn ask(
    addr: SocketAddr,
    path: &str,
    body: Option<&str>,
    time_limit: Duration,
) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&addr, time_limit)?;
    stream.set_read_timeout(Some(time_limit))?;
    let (method, body) = body.map_or(("GET", ""), |body| ("POST", body));
    let length = body.len();
    // The request uses HTTP 1.0, so that the answer is not split into chunks.
    write!(
        stream,
        "{method} {path} HTTP/1.0\r\nHost: {addr}\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    if head.split(' ').nth(1) == Some("200") {
        Ok(body.to_owned())
    } else {
        Err(io::Error::other(format!("{path}: {}", answer.replace("\r\n", " "))))
    }
}
