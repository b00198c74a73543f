//! The settings of a store, and its URL: addresses, login, TLS, and how and where leases are kept.

use std::net::IpAddr;
use std::time::Duration;

use lockset_api::{Error, ErrorKind};
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};

use super::environment::Environment;
use super::password::Passwords;
use super::tables::{Keys, Tables};
use super::transport::{Fallback, Transport};
use crate::servers::credentials::{self, CERTIFICATE, Certificates, Password, ROOTS, Secured};
use crate::servers::pool::limit_of;
use crate::url::{Url, built_without, encode, is_in, part};

/// The default time limit for a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The same for each of several hosts, including the login. It is shorter than an attempt's time
/// limit, so that the caller learns what the other hosts have answered.
const HOST_TIMEOUT: Duration = Duration::from_secs(3);

/// The server's TCP keep-alive: how long a connection may be idle before the first probe, the interval between
/// probes, and how many probes may fail. With these values, TCP detects after 11 s that the other
/// machine has vanished.
pub(super) const KEEPALIVE: (Duration, Duration, u32) =
    (Duration::from_secs(5), Duration::from_secs(2), 3);

/// The client's TCP keep-alive, which also gives up after 11 s. A machine that has lost its power
/// closes no connection, and only a probe tells the holder. So the probes are frequent: one has to
/// arrive between the start of that machine and the start of its database.
const CLIENT_KEEPALIVE: (Duration, Duration, u32) =
    (Duration::from_secs(1), Duration::from_secs(1), 10);

/// How long sent data may remain unacknowledged before TCP closes the connection.
pub(super) const USER_TIMEOUT: Duration = Duration::from_secs(11);

/// The parameters that the client understands, besides those about TLS.
const KNOWN: &str = "
    application_name channel_binding connect_timeout dbname host hostaddr keepalives keepalives_idle
    keepalives_interval keepalives_retries load_balance_hosts options password port sslnegotiation
    target_session_attrs tcp_user_timeout user";

/// Parameters of other clients that make no difference to a lock: the application's schemas, caches,
/// timeouts and connection pools. The parameter `pgbouncer` may mean that the URL leads to a connection pooler
/// that cannot keep a lock. That parameter is still safe to ignore, because the first connection
/// detects such a pooler.
const IGNORED: &str = "
    ApplicationName binary_parameters client_encoding connectTimeout currentSchema keepalives_count
    encoding fallback_application_name gssencmode idle_in_transaction_session_timeout lock_timeout
    loginTimeout max_conns pgbouncer pool pool_max_conns pool_size pool_timeout prepareThreshold
    prepared_statements reWriteBatchedInserts schema search_path socketTimeout socket_timeout
    sslaccept sslcompression sslsni statement-cache-capacity statement_cache_size statement_timeout
    supa timezone uselibpqcompat workaround";

#[derive(Clone)]
pub(super) struct Settings {
    pub(super) config: Config,
    pub(super) passwords: Passwords,
    #[cfg(feature = "postgres-tls")]
    pub(super) tls: TlsSettings,
    pub(super) transport: Secured<Transport>,
    pub(super) connection_limit: Option<usize>,
    /// False with `hold_back=off`.
    pub(super) holds_back: bool,
    pub(super) leases: Leases,
    pub(super) keys: Keys,
    pub(super) tables: Tables,
}

/// What keeps a lease.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leases {
    Sessions,
    Rows,
}

impl Settings {
    /// Returns the client's settings for each host, without the password.
    pub(super) fn hosts(&self) -> Vec<Config> {
        let mut hosts = each_host(&self.config);
        for host in &mut hosts {
            if self.leases == Leases::Rows && host.get_application_name().is_none() {
                host.application_name("lockset");
            }
        }
        hosts
    }

    /// Returns the URL without secrets, with the parameters that decide which locks are meant.
    pub(super) fn label(&self) -> String {
        let rows = (self.leases == Leases::Rows).then(|| "leases=rows".to_owned());
        let numbers = (self.keys == Keys::Numbers).then(|| "keys=number".to_owned());
        let mut query: Vec<_> =
            rows.into_iter().chain(numbers).chain(self.tables.parameters()).collect();
        let addresses: Vec<_> = self.config.get_hostaddrs().iter().map(IpAddr::to_string).collect();
        if !addresses.is_empty() {
            query.push(format!("hostaddr={}", addresses.join(",")));
        }
        let mark = if query.is_empty() { "" } else { "?" };
        [&label(&self.config), mark, &query.join("&")].concat()
    }

    fn checked(self) -> Result<Self, Error> {
        if self.leases == Leases::Rows && self.keys == Keys::Numbers {
            return refuse(
                "`keys=number` names advisory locks, which leases in rows do not exclude; remove \
                 either that or `leases=rows`",
            );
        }
        Ok(self)
    }

    #[cfg(feature = "postgres-tls")]
    pub(super) fn with_tls(self, tls: TlsSettings) -> Result<Self, Error> {
        let tls = tls.checked()?;
        Ok(Self { transport: tls.transport(Fallback::None)?, tls, ..self })
    }
}

pub(super) fn parse(url: &str) -> Result<Settings, Error> {
    let mut url = Url::parse(url).map_err(not_a_url)?;
    if !["postgres", "postgresql"].contains(&&*url.scheme) {
        return Err(not_a_url("it does not begin with postgres://"));
    }
    // Prisma demands a checked certificate in this way.
    if url.parameter(&["sslaccept"]) == Some("strict") {
        let is_weaker = |mode: &str| is_in("allow prefer require verify-ca", mode);
        url.parameters.retain(|(key, mode)| key != "sslmode" || !is_weaker(mode));
        if url.parameter(&["sslmode"]).is_none() {
            url.parameters.push(("sslmode".to_owned(), "verify-full".to_owned()));
        }
    }
    let names_tls = [&["sslmode"], ROOTS, CERTIFICATE].iter().any(|it| url.parameter(it).is_some());
    let fallback = if names_tls { Fallback::None } else { Fallback::Plain };
    let mut environment = Environment::read()?;
    environment.complete(&mut url)?;
    settings(&url, fallback).map_err(|error| environment.explain(error))
}

fn settings(url: &Url, fallback: Fallback) -> Result<Settings, Error> {
    let mut mode = None;
    let mut connection_limit = None;
    let mut query = String::new();
    for (key, value) in &url.parameters {
        match &**key {
            // The client knows only some of the modes.
            "sslmode" => mode = Some(read_mode(value)?),
            "sslrootcert" if value.is_empty() => {
                return refuse("sslrootcert must be the path of a certificate file, or `system`");
            }
            "hold_back" | "keys" | "leases" | "lockset_schema" | "passfile" | "prefix" => {}
            "ssl_min_protocol_version" => {
                if !is_in("tlsv1 tlsv1.1 tlsv1.2 tlsv1.3", &value.to_lowercase()) {
                    return refuse("ssl_min_protocol_version must be TLSv1.2 or TLSv1.3");
                }
            }
            "gssencmode" if value == "require" => {
                return refuse(
                    "Lockset cannot encrypt with GSSAPI; for TLS instead, write \
                     `gssencmode=disable&sslmode=verify-full` in the URL",
                );
            }
            key if credentials::is_parameter(key) => {}
            "connection_limit" => connection_limit = limit_of(value).map_err(not_a_url)?,
            "ssl" => return refuse("write `sslmode=verify-full` or `sslmode=disable`, not `ssl`"),
            "target_session_attrs" if value == "primary" => {
                query += "&target_session_attrs=read-write"
            }
            key if is_in(KNOWN, key) => query += &format!("&{key}={}", encode(value)),
            key if is_in(IGNORED, key) => {}
            key => return Err(not_a_url(&url.unknown(key))),
        }
    }
    let tls = TlsSettings::new(mode, url)?;
    // The host may also be a parameter, as in `postgres:///DATABASE?host=/run/postgresql`.
    let hosts = match &*url.hosts {
        "" => String::new(),
        _ => url.addresses(5432).map_err(not_a_url)?.join(","),
    };
    let path = &url.path;
    let query = query.trim_start_matches('&');
    let config: Result<Config, _> = format!("postgres://{hosts}{path}?{query}").parse();
    let mut config = config.map_err(|error| not_a_url("a part is invalid").with_source(error))?;
    if config.get_hosts().is_empty() {
        return Err(not_a_url("a host is missing"));
    }
    let (user, password) = credentials::login(url)?;
    if config.get_user().is_none()
        && let Some(user) = user
    {
        config.user(user);
    }
    config.ssl_mode(match tls.mode {
        TlsMode::Disable => SslMode::Disable,
        TlsMode::Prefer => SslMode::Prefer,
        TlsMode::Require | TlsMode::VerifyCa | TlsMode::VerifyFull => SslMode::Require,
    });
    // `hosts.rs` looks for the primary. The client would leave a standby without a goodbye.
    if config.get_target_session_attrs() == TargetSessionAttrs::ReadWrite
        || config.get_hosts().len() > 1
    {
        config.target_session_attrs(TargetSessionAttrs::Any);
    }
    if config.get_connect_timeout().is_none() {
        let is_list = config.get_hosts().len() > 1;
        config.connect_timeout(if is_list { HOST_TIMEOUT } else { CONNECT_TIMEOUT });
    }
    let (idle, interval, retries) = CLIENT_KEEPALIVE;
    config.keepalives_idle(idle).keepalives_interval(interval).keepalives_retries(retries);
    config.tcp_user_timeout(USER_TIMEOUT);
    let parameter = config.get_password().map(|it| String::from_utf8_lossy(it).into_owned());
    let passwords = match parameter.map(Password::fixed).or(password) {
        Some(password) => Passwords::One(password),
        None => Passwords::read(url.parameter(&["passfile"]), each_host(&config))?,
    };
    let only = |key| url.only(key).map_err(|why| not_a_url(&why));
    let leases = match only("leases")? {
        None | Some("sessions") => Leases::Sessions,
        Some("rows") => Leases::Rows,
        Some(_) => return refuse("`leases` must be `sessions` or `rows`"),
    };
    let keys = match only("keys")? {
        None => Keys::Hashed,
        Some("number") => Keys::Numbers,
        Some(_) => return refuse("for PostgreSQL, `keys` can only be `number`"),
    };
    let holds_back = url.holds_back().map_err(|why| not_a_url(&why))?;
    let mut tables = Tables::default();
    if let Some(schema) = only("lockset_schema")? {
        tables = tables.with_schema(schema)?;
    }
    if let Some(prefix) = only("prefix")? {
        tables = tables.with_prefix(prefix)?;
    }
    let settings = Settings {
        config,
        passwords,
        transport: tls.transport(fallback)?,
        #[cfg(feature = "postgres-tls")]
        tls,
        connection_limit,
        holds_back,
        leases,
        keys,
        tables,
    };
    settings.checked()
}

/// Returns a copy of the settings for each host. If the lists of hosts, addresses and ports do not
/// match, returns the settings unchanged, and the client reports the mistake.
fn each_host(config: &Config) -> Vec<Config> {
    let hosts = config.get_hosts();
    let addresses = config.get_hostaddrs();
    let ports = config.get_ports();
    if ![0, hosts.len()].contains(&addresses.len()) || ![0, 1, hosts.len()].contains(&ports.len()) {
        return vec![config.clone()];
    }
    let of_host = |(i, host): (usize, &Host)| {
        let mut one = without_hosts(config);
        match host {
            Host::Tcp(name) => one.host(name),
            #[cfg(unix)]
            Host::Unix(path) if addresses.is_empty() => {
                // As in `libpq`, `sslmode` does not apply to a socket.
                one.host_path(path).ssl_mode(SslMode::Disable)
            }
            #[cfg(unix)]
            Host::Unix(path) => one.host_path(path),
        };
        if let Some(address) = addresses.get(i) {
            one.hostaddr(*address);
        }
        if let Some(port) = ports.get(i).or(ports.first()) {
            one.port(*port);
        }
        one
    };
    hosts.iter().enumerate().map(of_host).collect()
}

/// Copies all other settings, because the client cannot remove a host.
fn without_hosts(config: &Config) -> Config {
    let mut copy = Config::new();
    copy.ssl_mode(config.get_ssl_mode())
        .ssl_negotiation(config.get_ssl_negotiation())
        .channel_binding(config.get_channel_binding())
        .target_session_attrs(config.get_target_session_attrs())
        .load_balance_hosts(config.get_load_balance_hosts())
        .keepalives(config.get_keepalives())
        .keepalives_idle(config.get_keepalives_idle());
    config.get_user().map(|user| copy.user(user));
    config.get_dbname().map(|name| copy.dbname(name));
    config.get_options().map(|options| copy.options(options));
    config.get_application_name().map(|name| copy.application_name(name));
    config.get_connect_timeout().map(|limit| copy.connect_timeout(*limit));
    config.get_tcp_user_timeout().map(|limit| copy.tcp_user_timeout(*limit));
    config.get_keepalives_interval().map(|interval| copy.keepalives_interval(interval));
    config.get_keepalives_retries().map(|retries| copy.keepalives_retries(retries));
    copy
}

/// Returns the URL without secrets.
pub(super) fn label(config: &Config) -> String {
    let ports = config.get_ports();
    let hosts = config.get_hosts().iter().enumerate().map(|(i, host)| {
        let host = match host {
            Host::Tcp(host) if host.contains(':') => {
                format!("[{}]", part(host).replace("%3A", ":"))
            }
            Host::Tcp(host) => part(host),
            #[cfg(unix)]
            Host::Unix(path) => part(&path.to_string_lossy()),
        };
        let port = ports.get(i).or(ports.first()).copied().unwrap_or(5432);
        format!("{host}:{port}")
    });
    let hosts: Vec<_> = hosts.collect();
    let database = config.get_dbname().or(config.get_user()).unwrap_or_default();
    format!("postgres://{}/{}", hosts.join(","), part(database))
}

/// The TLS settings of a URL: its `sslmode` and its certificates.
#[derive(Clone)]
pub(super) struct TlsSettings {
    pub(super) mode: TlsMode,
    /// Whether the mode is only the default, `prefer`.
    is_default: bool,
    pub(super) roots: Roots,
    pub(super) certificates: Certificates,
    /// Whether TLS 1.2 is refused.
    #[cfg(feature = "postgres-tls")]
    pub(super) needs_tls13: bool,
}

impl TlsSettings {
    /// `mode` is `None` if the URL has no `sslmode`.
    fn new(mode: Option<TlsMode>, url: &Url) -> Result<Self, Error> {
        let certificates = Certificates::of(url)?;
        let roots = match certificates.roots {
            Some(_) => Roots::Given,
            None if url.parameter(&["sslrootcert"]) == Some("system") => Roots::System,
            None => Roots::Unspecified,
        };
        if certificates.identity.is_some() || !matches!(roots, Roots::Unspecified) {
            require_feature()?;
        }
        // Anyone can get a certificate from a public authority, so the server's name has to be
        // checked.
        let mode = mode.or(matches!(roots, Roots::System).then_some(TlsMode::VerifyFull));
        let settings = Self {
            mode: mode.unwrap_or(TlsMode::Prefer),
            is_default: mode.is_none(),
            roots,
            certificates,
            #[cfg(feature = "postgres-tls")]
            needs_tls13: url
                .parameter(&["ssl_min_protocol_version"])
                .is_some_and(|version| version.eq_ignore_ascii_case("TLSv1.3")),
        };
        settings.checked()
    }

    fn transport(&self, fallback: Fallback) -> Result<Secured<Transport>, Error> {
        let tls = self.clone();
        self.certificates.secure(move |certificates| {
            Transport::new(&Self { certificates: certificates.clone(), ..tls.clone() }, fallback)
        })
    }

    fn checked(self) -> Result<Self, Error> {
        match (&self.roots, self.mode) {
            (Roots::Unspecified, TlsMode::VerifyCa) => refuse(
                "sslmode=verify-ca accepts a server of any name, so it needs an authority of \
                 your own: set sslrootcert to its certificate, or use \
                 sslmode=verify-full",
            ),
            (Roots::System, mode) if mode < TlsMode::VerifyFull => {
                refuse("sslrootcert=system requires sslmode=verify-full")
            }
            // With the default mode, any server could avoid the check by offering no TLS.
            (_, mode)
                if (mode == TlsMode::Disable || self.is_default)
                    && !self.certificates.is_empty() =>
            {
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
    Given,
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
