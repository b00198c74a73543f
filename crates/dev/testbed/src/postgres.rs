//! A PostgreSQL server, with or without TLS, and a connection pooler (PgBouncer) in front of the
//! server.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::files::{fill, make_certificates, run};
use crate::port::on_free_ports;
use crate::supervised::{
    Program, Supervised, TIME_LIMIT, find, has_ended, isolated, methods_of_a_server, poll, state,
};
use crate::{Error, Tls};

/// A PostgreSQL server on a free loopback port. It ends when this value is dropped or this process
/// ends.
///
/// The server has one database and one user, both named `postgres`. The user has no password. A
/// [`restart`](Self::restart) keeps what was committed.
///
/// # Examples
///
/// ```no_run
/// let server = testbed::Postgres::start()?;
/// assert!(server.url().starts_with("postgres://postgres@127.0.0.1:"));
/// assert_eq!(server.query("SELECT 6 * 7")?, [["42"]]);
/// # Ok::<(), testbed::Error>(())
/// ```
#[derive(Debug)]
pub struct Postgres {
    process: Supervised,
    addr: SocketAddr,
}

methods_of_a_server!(Postgres, "It keeps what was committed.");

impl Postgres {
    /// Creates an empty database and starts a server for it, which takes about a second. If this
    /// process runs as root, the server runs as the user `nobody`, because PostgreSQL refuses to
    /// run as root.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`] if PostgreSQL is not installed, [`Error::NotReady`] with the end of the
    /// server's log if it does not answer within 2 minutes, [`Error::Io`] for other errors.
    pub fn start() -> Result<Self, Error> {
        Self::start_with(&[])
    }

    /// Like [`start`](Self::start), with settings for the server, such as `wal_level=minimal`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_with(settings: &[&str]) -> Result<Self, Error> {
        on_free_ports(|[addr]| Self::start_at(addr, settings, make_cluster))
    }

    /// Starts a standby, which replicates this server asynchronously.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn standby(&self) -> Result<Self, Error> {
        on_free_ports(|[addr]| Self::start_at(addr, &[], |dir| self.copy_to(dir)))
    }

    /// Kills this server, and starts it at the same address as a new standby of `primary`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn follow(&mut self, primary: &Self) -> Result<(), Error> {
        self.kill()?;
        fs::remove_dir_all(self.dir().join("data"))?;
        primary.copy_to(self.dir())?;
        self.restart()
    }

    /// Waits until this standby has everything that `primary` has committed so far.
    ///
    /// # Errors
    ///
    /// If `primary` does not answer, or if the standby is still behind after 30 seconds.
    pub fn catch_up(&self, primary: &Self) -> io::Result<()> {
        let end = primary.query("SELECT pg_current_wal_flush_lsn()")?.concat().concat();
        let has_all = format!("SELECT pg_last_wal_replay_lsn() >= '{end}'");
        self.wait_until(&has_all, "the standby did not catch up")
    }

    /// Makes this standby a primary, and waits until it accepts writes.
    ///
    /// # Errors
    ///
    /// If the server is no standby, or is still one after 30 seconds.
    pub fn promote(&self) -> io::Result<()> {
        self.query("SELECT pg_promote(wait => false)")?;
        self.wait_until("SELECT NOT pg_is_in_recovery()", "the standby was not promoted")
    }

    /// Makes transactions read-only by default, in old and new sessions, as in a switchover.
    ///
    /// # Errors
    ///
    /// If the server does not answer.
    pub fn make_read_only(&self) -> io::Result<()> {
        self.query("ALTER SYSTEM SET default_transaction_read_only = on")?;
        self.query("SELECT pg_reload_conf()")?;
        let is_read_only = "SELECT current_setting('transaction_read_only')::bool";
        self.wait_until(is_read_only, "the server still accepts writes")
    }

    /// Shuts the server down in an orderly way, in PostgreSQL's mode `fast`.
    ///
    /// # Errors
    ///
    /// If the server has ended before, or has not ended after 30 seconds.
    pub fn shut_down(&mut self) -> io::Result<()> {
        kill_process(self.process.pid(), Signal::INT)?;
        match poll(|| has_ended(self.process.pid())) {
            true => self.kill(),
            false => Err(io::Error::new(io::ErrorKind::TimedOut, "the server did not end")),
        }
    }

    fn wait_until(&self, is_so: &str, otherwise: &str) -> io::Result<()> {
        match poll(|| self.query(is_so).is_ok_and(|rows| rows == [["t"]])) {
            true => Ok(()),
            false => Err(io::Error::new(io::ErrorKind::TimedOut, otherwise)),
        }
    }

    /// Creates the data directory of a standby in `dir`.
    fn copy_to(&self, dir: &Path) -> Result<(), Error> {
        let mut command = as_servers_user(path_of(BASEBACKUP)?, dir)?;
        command.args(["-R", "-c", "fast", "--no-sync", "-U", "postgres", "-h", "127.0.0.1"]);
        command.args(["-p", &self.addr.port().to_string(), "-D"]).arg(dir.join("data"));
        run(BASEBACKUP.name, &mut command)
    }

    /// Like [`start_with`](Self::start_with). `prepare` gets the server's directory. It creates the
    /// data directory there, and the files that the settings refer to.
    fn start_at(
        addr: SocketAddr,
        settings: &[&str],
        prepare: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<Self, Error> {
        let program = path_of(PROGRAM)?;
        let process = Supervised::start_as(PROGRAM, |dir| {
            let data = dir.join("data");
            let mut command = prefix(dir)?;
            prepare(dir)?;
            command.extend([program.into(), "-D".into(), data.into(), "-k".into(), dir.into()]);
            command.extend(["-h", "127.0.0.1", "-p", &addr.port().to_string()].map(Into::into));
            let sessions = format!("max_connections={MOST_SESSIONS}");
            for setting in [&[&*sessions, SHARED_IN_DIRECTORY], settings].concat() {
                command.extend(["-c".into(), setting.into()]);
            }
            Ok(command)
        })?;
        let server = Self { process, addr };
        server.wait_ready()?;
        Ok(server)
    }

    fn wait_ready(&self) -> Result<(), Error> {
        let data = self.process.dir().join("data").display().to_string();
        // Another program's server on this port would return another directory.
        let is_ours = |rows: Vec<Vec<String>>| rows == [[&*data]];
        self.process.wait_ready(|| ask(self.addr, "SHOW data_directory").is_ok_and(is_ours))?;
        remove_segment_at_end(Path::new(&data))
    }

    /// Returns the URL for a client: `postgres://postgres@127.0.0.1:PORT/postgres`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("postgres://postgres@{}/postgres", self.addr)
    }

    /// Runs one statement as the user `postgres`, on a new connection, and returns the rows as
    /// text. NULL becomes an empty string.
    ///
    /// # Errors
    ///
    /// If the server does not answer within five seconds, or answers with an error.
    pub fn query(&self, sql: &str) -> io::Result<Vec<Vec<String>>> {
        ask(self.addr, sql)
    }

    /// Stops all processes of the server (SIGSTOP), like a long pause of its machine: its
    /// connections stay open, but nothing is answered.
    ///
    /// # Errors
    ///
    /// If the server has ended.
    pub fn pause(&self) -> io::Result<()> {
        // Stop the main process first, so that it starts no others.
        self.process.pause()?;
        let children = self.children();
        let is_still = |child| has_ended(child) || state(child) == Some('T');
        for child in &children {
            // A process that has just ended counts as stopped.
            let _ = kill_process(*child, Signal::STOP);
        }
        match poll(|| children.iter().all(|child| is_still(*child))) {
            true => Ok(()),
            false => Err(io::Error::new(io::ErrorKind::TimedOut, "a process did not stop")),
        }
    }

    /// Ends a pause (SIGCONT). The server then answers everything that was sent to it meanwhile.
    ///
    /// # Errors
    ///
    /// If the server has ended.
    pub fn resume(&self) -> io::Result<()> {
        for child in self.children() {
            let _ = kill_process(child, Signal::CONT);
        }
        self.process.resume()
    }

    /// Kills all processes of the server (SIGKILL), paused or not. Its connections break, and its
    /// port refuses new connections.
    ///
    /// # Errors
    ///
    /// If the shell that supervises the server does not confirm that the server has ended, or if a
    /// process of the server has not ended after 30 seconds.
    pub fn kill(&mut self) -> io::Result<()> {
        let children = self.children();
        self.process.kill()?;
        // While one of these processes is left, no server can start in this directory.
        match poll(|| children.iter().all(|child| has_ended(*child))) {
            true => Ok(()),
            false => Err(io::Error::new(io::ErrorKind::TimedOut, "a process did not end")),
        }
    }

    /// Returns the server's processes, except for the main one.
    fn children(&self) -> Vec<Pid> {
        let path = format!("/proc/{0}/task/{0}/children", self.process.pid());
        let children = fs::read_to_string(path).unwrap_or_default();
        children.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)).collect()
    }
}

/// A PostgreSQL server that supports TLS.
pub type PostgresTls = Tls<Postgres>;

impl PostgresTls {
    /// Creates the certificates and starts a server.
    ///
    /// # Errors
    ///
    /// As [`Postgres::start`]; [`Error::Missing`] also if `openssl` is not installed.
    pub fn start() -> Result<Self, Error> {
        // Paths in the settings are relative to the data directory.
        let settings = [
            "ssl=on",
            "ssl_ca_file=../authority.crt",
            "ssl_cert_file=../server.crt",
            "ssl_key_file=../server.key",
        ];
        on_free_ports(|[addr]| {
            let server = Postgres::start_at(addr, &settings, |dir| {
                make_cluster(dir)?;
                make_certificates(dir)?;
                // Only the owner of the key file may read it, so the server's user must own the
                // file.
                give(&dir.join("server.key"))
            })?;
            Ok(Self { authority: server.dir().join("authority.crt"), server, addr })
        })
    }

    /// Returns the URL for a client that requires TLS, but does not check the certificate:
    /// `postgres://postgres@127.0.0.1:PORT/postgres?sslmode=require`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}?sslmode=require", self.server.url())
    }
}

/// A PgBouncer on a free loopback port, in front of a [`Postgres`]. It ends when this value is
/// dropped or this process ends.
#[derive(Debug)]
pub struct PgBouncer {
    process: Supervised,
    addr: SocketAddr,
}

impl PgBouncer {
    /// Starts a pooler with this `pool_mode`: `session`, `transaction` or `statement`.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`] if PgBouncer is not installed, and as [`Postgres::start`].
    pub fn start(server: &Postgres, pool_mode: &str) -> Result<Self, Error> {
        Self::start_with(server, pool_mode, &[])
    }

    /// Like [`start`](Self::start), with more settings, such as `default_pool_size=2`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_with(
        server: &Postgres,
        pool_mode: &str,
        settings: &[&str],
    ) -> Result<Self, Error> {
        on_free_ports(|[addr]: [SocketAddr; 1]| {
            let program = find(PGBOUNCER)?;
            let process = Supervised::start_as(PGBOUNCER, |dir| {
                let mut command = prefix(dir)?;
                let (config, users) = (dir.join("config.ini"), dir.join("users.txt"));
                fs::write(&users, "\"postgres\" \"\"\n")?;
                let text = format!(
                    "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr=127.0.0.1\n\
                     listen_port={}\nunix_socket_dir=\nauth_type=trust\nauth_file={}\n\
                     pool_mode={pool_mode}\n{}\n",
                    server.addr().port(),
                    addr.port(),
                    users.display(),
                    settings.join("\n"),
                );
                fs::write(&config, text)?;
                command.extend([program.into(), config.into()]);
                Ok(command)
            })?;
            // The pooler forwards this query to its server. Another program's pooler on this port
            // would return another directory.
            let data = server.dir().join("data").display().to_string();
            let is_ours = |rows: Vec<Vec<String>>| rows == [[&*data]];
            process.wait_ready(|| ask(addr, "SHOW data_directory").is_ok_and(is_ours))?;
            Ok(Self { process, addr })
        })
    }

    /// Sends later transactions to another server, as after a failover. The clients stay connected.
    ///
    /// # Errors
    ///
    /// If the pooler has ended, or does not reach that server within 30 seconds.
    pub fn lead_to(&self, server: &Postgres) -> io::Result<()> {
        let config = self.dir().join("config.ini");
        let text = fs::read_to_string(&config)?;
        let rest = text.find("[pgbouncer]").map_or("", |start| &text[start..]);
        let port = server.addr().port();
        fs::write(&config, format!("[databases]\n* = host=127.0.0.1 port={port}\n{rest}"))?;
        kill_process(self.process.pid(), Signal::HUP)?;
        let is_there = |rows: Vec<Vec<String>>| rows == [[port.to_string()]];
        match poll(|| ask(self.addr, "SHOW port").is_ok_and(is_there)) {
            true => Ok(()),
            false => Err(io::Error::new(io::ErrorKind::TimedOut, "the pooler did not follow")),
        }
    }

    /// Returns the pooler's directory, which has its log.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.process.dir()
    }

    /// Returns the address of the pooler.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the URL for a client: `postgres://postgres@127.0.0.1:PORT/postgres`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("postgres://postgres@{}/postgres", self.addr)
    }
}

/// The server's limit for connections: more than any test needs.
const MOST_SESSIONS: u32 = 300;

const PROGRAM: Program = Program { name: "postgres", package: "postgresql" };

const INITDB: Program = Program { name: "initdb", package: PROGRAM.package };
const BASEBACKUP: Program = Program { name: "pg_basebackup", package: PROGRAM.package };
const PGBOUNCER: Program = Program { name: "pgbouncer", package: "pgbouncer" };
const IPCRM: Program = Program { name: "ipcrm", package: "util-linux" };

/// Where Debian installs PostgreSQL's programs, in a directory for each version. `PATH` does not
/// contain these directories.
const VERSIONS: &str = "/usr/lib/postgresql";

/// The id of the user `nobody`, and of its group. This user exists on every system.
const NOBODY: u32 = 65534;

/// Keeps the server's dynamic shared memory in its directory. By default it is in `/dev/shm`, where
/// it would stay after the server is killed.
const SHARED_IN_DIRECTORY: &str = "dynamic_shared_memory_type=mmap";

/// Tells the system to remove the server's System V segment once no process uses it. A killed
/// server cannot remove the segment, and the number of segments is limited.
fn remove_segment_at_end(data: &Path) -> Result<(), Error> {
    let lock_file = fs::read_to_string(data.join("postmaster.pid"))?;
    // The seventh line has the segment's key and its id.
    let id = lock_file.lines().nth(6).and_then(|line| line.split_whitespace().nth(1));
    let id = id.ok_or_else(|| io::Error::other("postmaster.pid names no shared memory"))?;
    run(IPCRM.name, Command::new(find(IPCRM)?).args(["-m", id]))
}

/// Returns the path of a program. Looks in `PATH` first, and then in the directories of the
/// installed PostgreSQL versions, newest first.
fn path_of(program: Program) -> Result<PathBuf, Error> {
    find(program).or_else(|missing| {
        let versions = fs::read_dir(VERSIONS).into_iter().flatten().flatten();
        let number = |path: &Path| path.file_name()?.to_str()?.parse::<u32>().ok();
        let mut paths: Vec<_> = versions.map(|entry| entry.path()).collect();
        paths.sort_by_key(|path| number(path));
        let programs = paths.iter().rev().map(|path| path.join("bin").join(program.name));
        programs.into_iter().find(|path| path.is_file()).ok_or(missing)
    })
}

/// Returns a prefix for a server's command line. If this process runs as root, the prefix runs the
/// server as the user `nobody`, because PostgreSQL and PgBouncer refuse to run as root. `nobody`
/// also becomes the owner of the server's directory. If this process does not run as root, the
/// prefix is empty.
fn prefix(dir: &Path) -> Result<Vec<OsString>, Error> {
    if !geteuid().is_root() {
        return Ok(Vec::new());
    }
    give(dir)?;
    let setpriv = find(Program { name: "setpriv", package: "util-linux" })?;
    let user = [format!("--reuid={NOBODY}"), format!("--regid={NOBODY}"), "--clear-groups".into()];
    Ok([setpriv.into_os_string()].into_iter().chain(user.map(Into::into)).collect())
}

/// If this process runs as root, makes the server's user the owner of a file or directory.
fn give(path: &Path) -> Result<(), Error> {
    if geteuid().is_root() {
        chown(path, Some(NOBODY), Some(NOBODY))?;
    }
    Ok(())
}

/// Returns a command that runs `program` as the user of the server in `dir`.
fn as_servers_user(program: PathBuf, dir: &Path) -> Result<Command, Error> {
    let mut words = prefix(dir)?;
    words.push(program.into());
    let mut command = isolated(&words[0]);
    command.args(&words[1..]);
    Ok(command)
}

/// Creates the data directory in `dir`, for a server that accepts every login. Its only user is
/// `postgres`.
fn make_cluster(dir: &Path) -> Result<(), Error> {
    // `fill` copies the data directory from a template. Each version of PostgreSQL needs its own
    // template, so the template's name contains the path of `initdb`.
    let program = fs::canonicalize(path_of(INITDB)?)?;
    let name = format!("testbed-postgres{}", program.display().to_string().replace('/', "-"));
    fill(&dir.join("data"), &name, |data| run_initdb(as_servers_user(program, dir)?, data))
}

fn run_initdb(mut command: Command, data: &Path) -> Result<(), Error> {
    command
        .args(["-A", "trust", "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync"])
        // Log segments of 1 MB. By default, a segment takes 16 MB, which is a large part of an
        // empty database.
        .args(["--wal-segsize=1", "-D"])
        .arg(data);
    run(INITDB.name, &mut command)
}

/// Sends one statement on a new connection, and returns the columns of each row as text. Implements
/// only the few messages of PostgreSQL's protocol (version 3) that a query needs.
fn ask(addr: SocketAddr, sql: &str) -> io::Result<Vec<Vec<String>>> {
    let mut stream = TcpStream::connect(addr)?;
    stream.set_read_timeout(Some(TIME_LIMIT))?;
    let startup = b"\0\x03\0\0user\0postgres\0database\0postgres\0\0";
    let length = u32::try_from(startup.len() + 4).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], startup].concat())?;
    read_until_ready(&mut stream)?;
    let length = u32::try_from(sql.len() + 5).map_err(io::Error::other)?;
    stream.write_all(&[b"Q", &length.to_be_bytes()[..], sql.as_bytes(), b"\0"].concat())?;
    read_until_ready(&mut stream)
}

fn read_until_ready(stream: &mut TcpStream) -> io::Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    loop {
        let (mut kind, mut length) = ([0], [0; 4]);
        stream.read_exact(&mut kind)?;
        stream.read_exact(&mut length)?;
        let mut body = vec![0; (u32::from_be_bytes(length) as usize).saturating_sub(4)];
        stream.read_exact(&mut body)?;
        match kind[0] {
            b'Z' => return Ok(rows),
            b'D' => rows.push(row(&body)?),
            b'E' => {
                let said = String::from_utf8_lossy(&body).replace('\0', " ");
                return Err(io::Error::other(said));
            }
            _ => {}
        }
    }
}

fn row(mut body: &[u8]) -> io::Result<Vec<String>> {
    let mut columns = Vec::new();
    body = body.get(2..).unwrap_or_default();
    while !body.is_empty() {
        // NULL has the length -1.
        let length = number(&mut body)?;
        let length = if length == u32::MAX { 0 } else { length as usize };
        let (column, rest) = body.split_at_checked(length).ok_or(io::ErrorKind::InvalidData)?;
        columns.push(String::from_utf8_lossy(column).into_owned());
        body = rest;
    }
    Ok(columns)
}

fn number(body: &mut &[u8]) -> io::Result<u32> {
    let mut bytes = [0; 4];
    body.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes))
}
