//! The URL of a server: its addresses and connection settings, and whether to use TLS.

use std::time::Duration;

use lockset_api::{Error, ErrorKind};
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};

use crate::url::{Url, built_without, encode, is_in, printable};

/// The default time limit for a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// TCP keep-alive: how long a connection may be idle before the first probe, the interval between
/// probes, and how many probes may fail. With these values, TCP detects after 11 s that the other
/// machine has vanished.
pub(super) const KEEPALIVE: (Duration, Duration, u32) =
    (Duration::from_secs(5), Duration::from_secs(2), 3);

/// How long sent data may remain unacknowledged before TCP closes the connection.
pub(super) const USER_TIMEOUT: Duration = Duration::from_secs(11);

/// The parameters that the client understands, besides those about TLS.
const KNOWN: &str = "
    application_name channel_binding connect_timeout dbname host hostaddr keepalives keepalives_idle
    keepalives_interval keepalives_retries load_balance_hosts options password port sslnegotiation
    target_session_attrs tcp_user_timeout user";

/// Parameters of other clients that make no difference to a lock: schemas, caches, timeouts and
/// connection pools. The parameter `pgbouncer` may mean that the URL leads to a connection pooler
/// that cannot keep a lock. That parameter is still safe to ignore, because the first connection
/// detects such a pooler.
const IGNORED: &str = "
    ApplicationName binary_parameters client_encoding connectTimeout connection_limit currentSchema
    encoding fallback_application_name gssencmode idle_in_transaction_session_timeout lock_timeout
    loginTimeout max_conns pgbouncer pool pool_max_conns pool_size pool_timeout prepareThreshold
    prepared_statements reWriteBatchedInserts schema search_path socketTimeout socket_timeout
    sslaccept sslcompression sslsni statement-cache-capacity statement_cache_size statement_timeout
    supa timezone uselibpqcompat workaround";

/// Parses a URL. Returns the client's settings, the TLS settings, and the server's label.
pub(super) fn parse(url: &str) -> Result<(Config, TlsSettings, String), Error> {
    let url = Url::parse(url).map_err(not_a_url)?;
    if !["postgres", "postgresql"].contains(&&*url.scheme) {
        return Err(not_a_url("it does not begin with postgres://"));
    }
    let (mut mode, mut roots, mut query) = (None, None, String::new());
    for (key, value) in &url.parameters {
        match &**key {
            // The client knows only some of the modes, and has no parameter for root certificates.
            "sslmode" => mode = Some(read_mode(value)?),
            "sslrootcert" => roots = Some(read_roots(value)?),
            "ssl" => return refuse("write `sslmode=verify-full` or `sslmode=disable`, not `ssl`"),
            "target_session_attrs" if value == "primary" => {
                query += "&target_session_attrs=read-write"
            }
            key if is_in(KNOWN, key) => query += &format!("&{key}={}", encode(value)),
            key if is_in(IGNORED, key) => {}
            key => return Err(not_a_url(&url.unknown(key))),
        }
    }
    let tls = TlsSettings::new(mode, roots)?;
    // The host may also be a parameter, as in `postgres:///DATABASE?host=/run/postgresql`.
    let hosts = match &*url.hosts {
        "" => String::new(),
        _ => url.addresses(5432).map_err(not_a_url)?.join(","),
    };
    let (path, query) = (&url.path, query.trim_start_matches('&'));
    let config: Result<Config, _> = format!("postgres://{hosts}{path}?{query}").parse();
    let mut config = config.map_err(|error| not_a_url("a part is invalid").with_source(error))?;
    if config.get_hosts().is_empty() {
        return Err(not_a_url("a host is missing"));
    }
    let (user, password) = url.login().map_err(not_a_url)?;
    if config.get_user().is_none()
        && let Some(user) = user
    {
        config.user(user);
    }
    if config.get_password().is_none()
        && let Some(password) = password
    {
        config.password(password);
    }
    config.ssl_mode(match tls.mode {
        TlsMode::Disable => SslMode::Disable,
        TlsMode::Prefer => SslMode::Prefer,
        TlsMode::Require | TlsMode::VerifyCa | TlsMode::VerifyFull => SslMode::Require,
    });
    if config.get_hosts().len() > 1 {
        // Connect only to the primary: the locks of a standby are independent of the primary's
        // locks.
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_TIMEOUT);
    }
    let (idle, interval, retries) = KEEPALIVE;
    config.keepalives_idle(idle).keepalives_interval(interval).keepalives_retries(retries);
    config.tcp_user_timeout(USER_TIMEOUT);
    let label = label(&config);
    Ok((config, tls, label))
}

fn label(config: &Config) -> String {
    let ports = config.get_ports();
    let hosts = config.get_hosts().iter().enumerate().map(|(i, host)| {
        let host = match host {
            Host::Tcp(host) if host.contains(':') => format!("[{host}]"),
            Host::Tcp(host) => host.clone(),
            #[cfg(unix)]
            Host::Unix(path) => path.display().to_string(),
        };
        let port = ports.get(i).or(ports.first()).copied().unwrap_or(5432);
        format!("{host}:{port}")
    });
    let hosts: Vec<_> = hosts.collect();
    let database = config.get_dbname().or(config.get_user()).unwrap_or_default();
    printable(&format!("postgres://{}/{database}", hosts.join(",")))
}

/// The TLS settings of a URL: its `sslmode` and its `sslrootcert`.
#[derive(Clone, Debug)]
pub(super) struct TlsSettings {
    pub(super) mode: TlsMode,
    pub(super) roots: Roots,
}

impl TlsSettings {
    /// Builds the settings from `sslmode` and `sslrootcert`. Each is `None` if the URL omits it.
    fn new(mode: Option<TlsMode>, roots: Option<Roots>) -> Result<Self, Error> {
        let roots = roots.unwrap_or(Roots::Unspecified);
        let mode = mode.unwrap_or(match roots {
            // Anyone can get a certificate from a public authority, so the server's name has to be
            // checked.
            Roots::System => TlsMode::VerifyFull,
            _ => TlsMode::Disable,
        });
        Self { mode, roots }.checked()
    }

    pub(super) fn checked(self) -> Result<Self, Error> {
        match (&self.roots, self.mode) {
            (Roots::Unspecified, TlsMode::VerifyCa) => refuse(
                "sslmode=verify-ca accepts a server of any name, so it needs an authority of \
                 your own: set sslrootcert to its certificate, or use \
                 sslmode=verify-full",
            ),
            (Roots::System, mode) if mode < TlsMode::VerifyFull => {
                refuse("sslrootcert=system requires sslmode=verify-full")
            }
            (Roots::Given(_), TlsMode::Disable) => {
                refuse("certificates need TLS: add ?sslmode=verify-full to the URL")
            }
            _ => Ok(self),
        }
    }
}

/// The values of `sslmode`, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub(super) enum TlsMode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

#[derive(Clone, Debug)]
pub(super) enum Roots {
    Unspecified,
    System,
    /// In PEM format.
    #[cfg_attr(
        not(feature = "postgres-tls"),
        expect(dead_code, reason = "only TLS reads the certificates")
    )]
    Given(Vec<u8>),
}

const MODES: [(&str, TlsMode); 6] = [
    ("disable", TlsMode::Disable),
    // For `allow`, PostgreSQL's own clients try without TLS first. This client tries with TLS
    // first, and reaches the same server.
    ("allow", TlsMode::Prefer),
    ("prefer", TlsMode::Prefer),
    ("require", TlsMode::Require),
    ("verify-ca", TlsMode::VerifyCa),
    ("verify-full", TlsMode::VerifyFull),
];

fn read_mode(value: &str) -> Result<TlsMode, Error> {
    let Some((_, mode)) = MODES.iter().find(|(name, _)| *name == value) else {
        let names = MODES.map(|(name, _)| name).join(", ");
        return refuse(&format!("sslmode must be one of {names}"));
    };
    if *mode > TlsMode::Prefer {
        require_feature()?;
    }
    Ok(*mode)
}

/// Reads the value of `sslrootcert`: `system`, or the path of a file.
fn read_roots(path: &str) -> Result<Roots, Error> {
    require_feature()?;
    if path.is_empty() {
        return refuse("sslrootcert must be the path of a certificate file, or `system`");
    }
    if path == "system" {
        return Ok(Roots::System);
    }
    let pem = std::fs::read(path).map_err(|error| {
        let why = format!("cannot read the certificates of sslrootcert={path}");
        Error::new(ErrorKind::Config, why).with_source(error)
    });
    pem.map(Roots::Given)
}

fn require_feature() -> Result<(), Error> {
    if cfg!(feature = "postgres-tls") { Ok(()) } else { Err(built_without("postgres-tls")) }
}

fn refuse<T>(why: &str) -> Result<T, Error> {
    Err(Error::new(ErrorKind::Config, why))
}

fn not_a_url(why: &str) -> Error {
    let form = "postgres://USER:PASSWORD@HOST:PORT/DATABASE";
    let why = format!("not the URL of a PostgreSQL server: {why}; the form is {form}");
    Error::new(ErrorKind::Config, why)
}
