//! A MariaDB server, which speaks MySQL's protocol, with or without TLS.
//!
//! If `LOCKSET_MYSQL` is set, the server is MySQL itself: the program `mysqld` in `PATH`.

use std::ffi::OsString;
use std::io::{self, Read};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use crate::files::{fill, make_certificates, run};
use crate::port::on_free_ports;
use crate::supervised::{
    Program, Supervised, faults_of_a_process, find, isolated, methods_of_a_server,
};
use crate::{Error, Tls};

/// A MariaDB server on a free loopback port. The server ends when this value is dropped or this
/// process ends.
///
/// Creating the files of a new database takes seconds. So these files are created once for each
/// build directory, and then copied.
#[derive(Debug)]
pub struct MariaDb {
    process: Supervised,
    addr: SocketAddr,
}

faults_of_a_process!(MariaDb);
methods_of_a_server!(MariaDb, "It keeps every change that it has confirmed.");

impl MariaDb {
    /// Starts a server, and returns once it answers.
    ///
    /// Changes that the server has confirmed survive a kill, but not a power cut, because the
    /// server does not wait for the disk until its first restart.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`] if MariaDB is not installed, [`Error::NotReady`] with the end of the
    /// server's log if the server ends or does not answer within 2 minutes, [`Error::Io`] for
    /// other errors.
    pub fn start() -> Result<Self, Error> {
        on_free_ports(|[addr]| Self::start_at(addr, |_| Ok(Vec::new())))
    }

    /// Like [`start`](Self::start), for a server that claims to be MySQL 5.7. Clients then send it
    /// their statements for MySQL.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_as_mysql() -> Result<Self, Error> {
        if is_mysql() {
            return Self::start();
        }
        on_free_ports(|[addr]| Self::start_at(addr, |_| Ok(vec!["--version=5.7.19".into()])))
    }

    /// Like [`start`](Self::start), for a server that can be a primary or a replica. `id` has to
    /// differ among the servers, and `format` is that of the binary log, such as `ROW`.
    ///
    /// After each start, the server is read-only and does not replicate. As a primary with a
    /// replica, it confirms a commit only once the replica has received it. Its warnings go to
    /// `data/errors.err` in its directory.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_for_replication(id: u32, format: &str) -> Result<Self, Error> {
        let own = [format!("--server-id={id}"), format!("--binlog-format={format}")];
        let fixed = [
            "--log-bin=binlog",
            "--relay-log=relay",
            "--log-error=errors",
            "--read-only",
            "--skip-slave-start",
            // A killed primary may have logged a commit that it has neither sent nor confirmed. As a
            // replica, it has to let the new primary overwrite that row.
            "--slave-exec-mode=IDEMPOTENT",
            "--rpl-semi-sync-master-enabled",
            "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
            "--rpl-semi-sync-master-timeout=600000",
            "--rpl-semi-sync-master-wait-no-slave=OFF",
            "--rpl-semi-sync-slave-enabled",
            "--rpl-semi-sync-slave-kill-conn-timeout=1",
        ];
        let args = || own.iter().map(Into::into).chain(fixed.map(Into::into)).collect();
        on_free_ports(|[addr]| Self::start_at(addr, |_| Ok(args())))
    }

    /// Like [`start`](Self::start), at this address. `more` gets the server's directory and returns
    /// additional arguments.
    fn start_at(
        addr: SocketAddr,
        more: impl FnOnce(&Path) -> Result<Vec<OsString>, Error>,
    ) -> Result<Self, Error> {
        let product = if is_mysql() { MYSQL } else { MARIADB };
        let process = Supervised::start(product.program, |dir| {
            // Each version needs a template of its own.
            let program = find(product.program)?.display().to_string().replace('/', "-");
            fill(&dir.join("data"), &format!("testbed{program}"), product.install)?;
            fs::write(dir.join("init.sql"), [INIT, product.init].concat())?;
            let path = |option: &str, name: &str| {
                let mut arg = OsString::from(option);
                arg.push(dir.join(name));
                arg
            };
            let mut args: Vec<OsString> = vec!["--no-defaults".into()];
            args.extend([
                path("--datadir=", "data"),
                // In a shared directory, a starting server would delete other servers' temporary
                // files.
                path("--tmpdir=", ""),
                path("--socket=", "socket"),
                path("--pid-file=", "pid"),
                path("--init-file=", "init.sql"),
                format!("--port={}", addr.port()).into(),
            ]);
            let fixed = [
                "--bind-address=127.0.0.1",
                // Without this, the server refuses to run as root. The option has no effect for
                // other users.
                "--user=root",
                "--skip-name-resolve",
                "--skip-log-bin",
                "--performance-schema=OFF",
                "--max-connections=500",
                "--innodb-buffer-pool-size=16M",
                "--innodb-flush-log-at-trx-commit=2",
            ];
            args.extend(fixed.iter().chain(product.options).map(Into::into));
            args.extend(more(dir)?);
            Ok(args)
        })?;
        let server = Self { process, addr };
        server.wait_ready()?;
        Ok(server)
    }

    fn wait_ready(&self) -> Result<(), Error> {
        let (pid, file) = (self.pid().to_string(), self.dir().join("pid"));
        // The server writes its process id to this file once it has bound the port. A greeting
        // alone would not prove that the server is ready, because the greeting could come from
        // another program's server on the same port.
        let is_ours = || fs::read_to_string(&file).is_ok_and(|written| written.trim() == pid);
        self.process.wait_ready(|| is_ours() && self.greets())
    }

    fn greets(&self) -> bool {
        let greeting = || -> io::Result<u8> {
            let mut stream = TcpStream::connect_timeout(&self.addr, GREETING)?;
            stream.set_read_timeout(Some(GREETING))?;
            // These five bytes hold the packet's length, the packet's number, and the protocol
            // version.
            let mut header = [0; 5];
            stream.read_exact(&mut header)?;
            Ok(header[4])
        };
        greeting().is_ok_and(|version| version == 10)
    }

    /// Returns the URL for a client: `mysql://lockset:secret@127.0.0.1:PORT/lockset`.
    #[must_use]
    pub fn url(&self) -> String {
        self.url_of("lockset:secret")
    }

    /// Like [`url`](Self::url), with another `USER:PASSWORD`. `root` has no password.
    #[must_use]
    pub fn url_of(&self, user: &str) -> String {
        format!("mysql://{user}@{}/lockset", self.addr)
    }
}

/// A MariaDB server that supports TLS. A user with `REQUIRE X509` needs the client certificate.
pub type MariaDbTls = Tls<MariaDb>;

impl MariaDbTls {
    /// Creates the certificates and starts a server.
    ///
    /// # Errors
    ///
    /// As [`MariaDb::start`]; [`Error::Missing`] also if `openssl` is not installed.
    pub fn start() -> Result<Self, Error> {
        on_free_ports(|[addr]| {
            let server = MariaDb::start_at(addr, |dir| {
                make_certificates(dir)?;
                let path = |(option, file)| {
                    let mut arg = OsString::from(option);
                    arg.push(dir.join(file));
                    arg
                };
                let files = [
                    ("--ssl-cert=", "server.crt"),
                    ("--ssl-key=", "server.key"),
                    ("--ssl-ca=", "authority.crt"),
                ];
                Ok(files.map(path).into())
            })?;
            Ok(Self { authority: server.dir().join("authority.crt"), server, addr })
        })
    }

    /// Returns the URL for a client that requires TLS:
    /// `mysql://lockset:secret@127.0.0.1:PORT/lockset?require_ssl=true`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}?require_ssl=true", self.server.url())
    }
}

fn is_mysql() -> bool {
    env::var_os("LOCKSET_MYSQL").is_some()
}

/// What differs between MariaDB and MySQL.
struct Product {
    program: Program,
    /// Creates the files of an empty database.
    install: fn(&Path) -> Result<(), Error>,
    options: &'static [&'static str],
    /// Follows [`INIT`].
    init: &'static str,
}

const MARIADB: Product = Product {
    program: Program { name: "mariadbd", package: "mariadb-server" },
    install: install_mariadb,
    options: &[LOG_SIZE],
    init: "",
};

const MYSQL: Product = Product {
    program: Program { name: "mysqld", package: "mysql-server" },
    install: install_mysql,
    options: &["--innodb-redo-log-capacity=8M", "--innodb-doublewrite=OFF", "--mysqlx=OFF"],
    // MySQL's own `root` may log in only through the socket.
    init: "CREATE USER IF NOT EXISTS root@'%';\nGRANT ALL ON *.* TO root@'%' WITH GRANT OPTION;\n",
};

const INSTALL: Program = Program { name: "mariadb-install-db", package: MARIADB.program.package };

/// Makes the transaction log as small as the server allows. With the default size, the log would
/// take up most of the disk space of an empty database.
const LOG_SIZE: &str = "--innodb-log-file-size=4M";

/// The time limit for connecting, and for reading the server's greeting. A ready server sends its
/// greeting as soon as a client connects.
const GREETING: Duration = Duration::from_secs(1);

/// The SQL that the server runs at each start. It creates a database and a user. The user has all
/// permissions in that database, and no permissions elsewhere.
///
/// After a restart, the server waits for the disk. Otherwise Lockset would hold back its locks,
/// although a kill loses no commit.
const INIT: &str = "
SET @is_restart = (SELECT COUNT(*) FROM information_schema.schemata WHERE schema_name = 'lockset');
SET GLOBAL innodb_flush_log_at_trx_commit = IF(@is_restart, 1, 2);
CREATE DATABASE IF NOT EXISTS lockset;
CREATE USER IF NOT EXISTS 'lockset'@'%' IDENTIFIED BY 'secret';
GRANT ALL ON lockset.* TO 'lockset'@'%';
";

fn install_mysql(data: &Path) -> Result<(), Error> {
    let mut command = isolated(find(MYSQL.program)?);
    command.args(["--no-defaults", "--initialize-insecure", "--user=root"]).args(MYSQL.options);
    run(MYSQL.program.name, command.arg("--datadir").arg(data))
}

fn install_mariadb(data: &Path) -> Result<(), Error> {
    let mut datadir = OsString::from("--datadir=");
    datadir.push(data);
    let mut command = isolated(find(INSTALL)?);
    command
        .args(["--no-defaults", "--skip-test-db", "--skip-name-resolve", LOG_SIZE])
        .arg("--auth-root-authentication-method=normal")
        .arg(datadir)
        // The program starts a server, which needs its own temporary directory: see `--tmpdir`
        // above.
        .env("TMPDIR", data.parent().unwrap_or(data));
    run(INSTALL.name, &mut command)
}
