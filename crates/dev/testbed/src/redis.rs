//! A Redis server: alone, with TLS, in a cluster, or under a sentinel.

mod cluster;
mod endpoint;
mod sentinel;

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use crate::files::make_certificates;
use crate::port::on_free_ports;
use crate::supervised::{
    Program, Supervised, TIME_LIMIT, faults_of_a_process, methods_of_a_server,
};
use crate::{Error, Tls};
pub use cluster::RedisCluster;
pub use endpoint::RedisEndpoint;
pub use sentinel::RedisSentinel;

/// A Redis server on a free loopback port. It ends when this value is dropped or this process ends.
/// It also listens on a Unix socket, the file `socket` in its [directory](Self::dir).
#[derive(Debug)]
pub struct Redis {
    process: Supervised,
    addr: SocketAddr,
}

faults_of_a_process!(Redis);
methods_of_a_server!(Redis, "It loses its data, unless [started durable](Self::start_durable).");

impl Redis {
    /// Starts a server without persistence, and returns once it answers. The server loses its data
    /// when it ends. It is [settled](Self::settle) until then.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`] if `redis-server` is not installed, [`Error::NotReady`] with the end of
    /// the server's log if the server ends or does not answer within 2 minutes, [`Error::Io`] for
    /// other errors.
    pub fn start() -> Result<Self, Error> {
        Self::start_with(&[])
    }

    /// Starts a server that writes each change to disk before it answers (`appendfsync always`), so
    /// that a [`restart`](Self::restart) keeps its data.
    ///
    /// # Errors
    ///
    /// As [`Redis::start`].
    pub fn start_durable() -> Result<Self, Error> {
        Self::start_with(&["--appendonly", "yes", "--appendfsync", "always"])
    }

    /// Starts a server with additional arguments, such as `--rename-command SCRIPT ""`.
    ///
    /// # Errors
    ///
    /// As [`Redis::start`].
    pub fn start_with(args: &[&str]) -> Result<Self, Error> {
        let redis = Self::start_new(args)?;
        // The arguments may forbid that. The first lock then takes two seconds longer.
        drop(redis.settle());
        Ok(redis)
    }

    /// Like [`start_with`](Self::start_with), but the server is not [settled](Self::settle).
    ///
    /// # Errors
    ///
    /// As [`Redis::start`].
    pub fn start_new(args: &[&str]) -> Result<Self, Error> {
        on_free_ports(|[addr]| Self::start_at(addr, |_| Ok(args.iter().map(Into::into).collect())))
    }

    /// Makes this server a replica of `master`, and returns once it has copied the data.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if that takes more than 2 minutes, [`Error::Io`] if a server does not
    /// answer.
    pub fn follow(&self, master: &Self) -> Result<(), Error> {
        // By default, a master waits for more replicas before it sends its data to the first one.
        master.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"])?;
        self.command(&["REPLICAOF", "127.0.0.1", &master.addr.port().to_string()])?;
        self.wait_following(master)
    }

    /// Waits until this replica has copied the data of `master`, and gets all further writes.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if that takes more than 2 minutes.
    pub fn wait_following(&self, master: &Self) -> Result<(), Error> {
        self.process.wait_ready(|| {
            // After the first copy, a master sends writes only once the replica has acknowledged.
            let sent = master.command(&["PUBLISH", "testbed", ""]).ok().and(master.offset());
            self.says("master_link_status:up") && sent.is_some() && self.offset() >= sent
        })
    }

    /// Whether the server answers, and is a master.
    #[must_use]
    pub fn is_master(&self) -> bool {
        self.says("role:master")
    }

    /// Whether the server's replication status contains this line.
    fn says(&self, line: &str) -> bool {
        let info = self.command(&["INFO", "replication"]);
        info.is_ok_and(|info| info.lines().any(|said| said == line))
    }

    /// Returns how many bytes of the stream of writes the server has.
    fn offset(&self) -> Option<u64> {
        let info = self.command(&["INFO", "replication"]).ok()?;
        info.lines().find_map(|line| line.strip_prefix("master_repl_offset:")?.parse().ok())
    }

    /// Starts a server at this address. `more` gets the server's directory and returns additional
    /// arguments.
    fn start_at(
        addr: SocketAddr,
        more: impl FnOnce(&Path) -> Result<Vec<OsString>, Error>,
    ) -> Result<Self, Error> {
        let process = Supervised::start(PROGRAM, |dir| {
            let mut args = vec!["--port".into(), addr.port().to_string().into()];
            args.extend(
                ["--bind", "127.0.0.1", "--save", "", "--appendonly", "no"].map(Into::into),
            );
            args.extend(["--dir".into(), dir.into()]);
            args.extend(["--unixsocket".into(), dir.join("socket").into()]);
            args.extend(more(dir)?);
            Ok(args)
        })?;
        let redis = Self { process, addr };
        redis.wait_ready()?;
        Ok(redis)
    }

    /// Tells Lockset that the server has forgotten nothing, for the locks without a prefix in
    /// database 0. So the first lock need not wait for reports, or for leases of an earlier process.
    ///
    /// # Errors
    ///
    /// As [`Redis::command`].
    pub fn settle(&self) -> io::Result<()> {
        self.command(&["EVAL", SETTLE, "0"]).map(drop)
    }

    fn wait_ready(&self) -> Result<(), Error> {
        let pid = format!("process_id:{}", self.pid());
        // The process id is checked because another program's server may have taken the port first,
        // and would answer too. `loading` is checked because a server refuses most commands while
        // it loads its data.
        let is_ours = |info: String| {
            info.lines().any(|line| line == pid) && info.lines().any(|line| line == "loading:0")
        };
        self.process.wait_ready(|| self.command(&["INFO"]).is_ok_and(is_ours))
    }

    /// Returns the URL for a client: `redis://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://{}", self.addr)
    }

    /// Sends one command on a new connection, and returns the raw reply, such as `+OK\r\n`.
    ///
    /// # Errors
    ///
    /// If the server does not answer within five seconds, or answers with an error.
    pub fn command(&self, words: &[&str]) -> io::Result<String> {
        ask(self.addr, words)
    }

    /// Records the commands that the server receives from now on.
    ///
    /// # Errors
    ///
    /// If the server does not answer within five seconds.
    pub fn monitor(&self) -> io::Result<RedisMonitor> {
        RedisMonitor::start(self.addr)
    }

    /// Creates a user (`ACL SETUSER`) with these rules, such as `~lock:*` and `+eval`.
    ///
    /// A restart removes the user, even if the server was [started durable](Self::start_durable).
    ///
    /// # Errors
    ///
    /// As [`Redis::command`], for example for an unknown rule.
    pub fn add_user(&self, name: &str, password: &str, rules: &[&str]) -> io::Result<()> {
        let password = format!(">{password}");
        self.command(&[&["ACL", "SETUSER", name, "reset", "on", &password], rules].concat())?;
        Ok(())
    }
}

/// A Redis server with two ports: one with TLS and one without. The testbed itself uses the port
/// without TLS.
pub type RedisTls = Tls<Redis>;

impl RedisTls {
    /// Creates the certificates and starts a server without persistence.
    ///
    /// # Errors
    ///
    /// As [`Redis::start`]; [`Error::Missing`] also if `openssl` is not installed.
    pub fn start() -> Result<Self, Error> {
        Self::start_with(&[])
    }

    /// Like [`start`](Self::start), with additional arguments.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_with(more: &[&str]) -> Result<Self, Error> {
        on_free_ports(|[plain, addr]| {
            let server = Redis::start_at(plain, |dir| {
                make_certificates(dir)?;
                let mut args = vec!["--tls-port".into(), addr.port().to_string().into()];
                for (option, file) in [
                    ("--tls-cert-file", "server.crt"),
                    ("--tls-key-file", "server.key"),
                    ("--tls-ca-cert-file", "authority.crt"),
                ] {
                    args.extend([option.into(), dir.join(file).into()]);
                }
                args.extend(["--tls-auth-clients", "no"].map(OsString::from));
                args.extend(more.iter().map(OsString::from));
                Ok(args)
            })?;
            server.settle()?;
            Ok(Self { authority: server.dir().join("authority.crt"), server, addr })
        })
    }

    /// Starts a sentinel that has this server's certificate, and watches it as the master `main`.
    ///
    /// # Errors
    ///
    /// As [`Redis::start`].
    pub fn start_sentinel(&self) -> Result<Self, Error> {
        let files = self.server.dir().display();
        on_free_ports(|[plain, addr]: [SocketAddr; 2]| {
            let process = Supervised::start(PROGRAM, |dir| {
                let config = format!(
                    "bind 127.0.0.1\nport {}\ntls-port {}\n\
                     tls-replication yes\ntls-auth-clients no\n\
                     tls-cert-file \"{files}/server.crt\"\n\
                     tls-key-file \"{files}/server.key\"\n\
                     tls-ca-cert-file \"{files}/authority.crt\"\n\
                     sentinel monitor main 127.0.0.1 {} 1\n",
                    plain.port(),
                    addr.port(),
                    self.addr.port(),
                );
                let path = dir.join("sentinel.conf");
                std::fs::write(&path, config)?;
                Ok(vec![path.into(), "--sentinel".into()])
            })?;
            let pid = format!("process_id:{}\r", process.pid().as_raw_nonzero());
            process
                .wait_ready(|| ask(plain, &["INFO", "server"]).is_ok_and(|it| it.contains(&pid)))?;
            let server = Redis { process, addr: plain };
            Ok(Self { authority: self.authority(), server, addr })
        })
    }

    /// Returns the URL for a client: `rediss://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("rediss://{}", self.addr)
    }
}

/// Records the commands that a Redis server runs (`MONITOR`), except for administrative ones.
#[derive(Debug)]
pub struct RedisMonitor {
    addr: SocketAddr,
    lines: BufReader<TcpStream>,
}

impl RedisMonitor {
    fn start(addr: SocketAddr) -> io::Result<Self> {
        let mut stream = TcpStream::connect_timeout(&addr, TIME_LIMIT)?;
        stream.set_read_timeout(Some(TIME_LIMIT))?;
        stream.write_all(b"MONITOR\r\n")?;
        let mut monitor = Self { addr, lines: BufReader::new(stream) };
        match &*monitor.line()? {
            "+OK" => Ok(monitor),
            answer => Err(io::Error::other(format!("Redis answered: {answer}"))),
        }
    }

    /// Returns the commands that clients have sent since the last call of this method, as the
    /// server reports them. Leaves out the commands of Lua scripts.
    ///
    /// # Errors
    ///
    /// If the server does not answer.
    pub fn commands(&mut self) -> io::Result<Vec<String>> {
        const MARK: &str = "until-here";
        // The server reports this command after all earlier ones.
        ask(self.addr, &["ECHO", MARK])?;
        let mut commands = Vec::new();
        loop {
            let line = self.line()?;
            if line.contains(MARK) {
                return Ok(commands);
            }
            if !line.contains(" lua] ") {
                commands.push(line);
            }
        }
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        if self.lines.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(line.trim_end().to_owned())
    }
}

/// Writes the marker of Lockset's `server.lua`, in a cluster into each key that the node may write.
const SETTLE: &str = "
    local info = redis.call('INFO', 'everything')
    local state = string.match(info, 'master_replid:%x+') .. ' 0 0 0 new'
    local process = string.match(info, 'run_id:(%x+)')
    for n = 0, 256 do
        local key = n == 0 and 'lockset:server' or 'lockset:{' .. n .. '}:server'
        redis.pcall('HSET', key, 'state', state, 'process', process, 'lost', 0)
        if not string.find(info, 'cluster_enabled:1') then return end
    end";

const PROGRAM: Program = Program { name: "redis-server", package: "redis-server" };

/// Sends one command on a new connection. Returns the raw reply, or an error if Redis replies with
/// an error. Thanks to this function, the testbed needs no client library.
fn ask(addr: SocketAddr, words: &[&str]) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&addr, TIME_LIMIT)?;
    stream.set_read_timeout(Some(TIME_LIMIT))?;
    let mut request = format!("*{}\r\n", words.len());
    for word in words {
        request += &format!("${}\r\n{word}\r\n", word.len());
    }
    stream.write_all(request.as_bytes())?;
    let mut reply = Vec::new();
    read_reply(&mut BufReader::new(stream), &mut reply)?;
    let reply = String::from_utf8(reply).map_err(io::Error::other)?;
    if let Some(error) = reply.strip_prefix('-') {
        return Err(io::Error::other(format!("Redis answered: {}", error.trim_end())));
    }
    Ok(reply)
}

/// Appends one reply in RESP2 to `reply`.
fn read_reply(from: &mut impl BufRead, reply: &mut Vec<u8>) -> io::Result<()> {
    let mut line = String::new();
    if from.read_line(&mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    reply.extend(line.as_bytes());
    // A missing text or list has the length -1.
    let length = line.get(1..).and_then(|digits| digits.trim_end().parse::<u64>().ok());
    match (line.chars().next(), length) {
        (Some('$'), Some(bytes)) => from.take(bytes + 2).read_to_end(reply).map(drop),
        (Some('*'), Some(items)) => (0..items).try_for_each(|_| read_reply(from, reply)),
        _ => Ok(()),
    }
}
