//! The URL of a server: its address and connection settings.

use std::net::IpAddr;
use std::time::Duration;

use lockset_api::{Error, ErrorKind};
use mysql_async::{Opts, OptsBuilder, SslOpts, UrlError};

use super::hold_back::HoldBack;
use super::session::KEPT;
use super::tables::Tables;
use super::tls::{self, Tls};
use crate::servers::credentials::{self, Password, Secured};
use crate::servers::pool::limit_of;
use crate::servers::prefix;
use crate::url::{Url, encode, file, host_of, is_in, part, with_parameter};

/// How long a connection may be idle before the system sends a TCP keep-alive probe.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// The client's limit for the size of a packet, in bytes. It is more than any statement needs, and
/// less than every server's default limit.
const PACKET: usize = 1 << 20;

/// Parameters of other clients that make no difference to a lock: character sets, time zones,
/// timeouts and connection pools. The last four parameters give the user and the password, which
/// `credentials::login` reads separately.
const IGNORED: &str = "
    allowPublicKeyRetrieval autoReconnect characterEncoding charset collation connectTimeout
    connect_timeout encoding loc multiStatements parseTime pool pool_timeout
    readTimeout reconnect serverTimezone socketTimeout socket_timeout statement-cache-capacity
    timeout timezone useUnicode writeTimeout pass password user username";

/// The settings of a store.
#[derive(Clone)]
pub(super) struct Config {
    /// The client's settings for each host. There is at least one, and they differ only in the
    /// address.
    pub(super) hosts: Vec<Opts>,
    pub(super) connection_limit: Option<usize>,
    pub(super) replicas: Replicas,
    pub(super) hold_back: HoldBack,
    pub(super) tables: Tables,
    pub(super) password: Option<Password>,
    pub(super) tls: Tls,
    /// The client's form of `tls`.
    pub(super) ssl: Secured<Option<SslOpts>>,
    /// `HOST:PORT` of each host.
    pub(super) addresses: Vec<String>,
}

impl Config {
    /// Returns the URL without secrets, for messages.
    pub(super) fn label(&self) -> String {
        let Tables { database, prefix, .. } = &self.tables;
        let key = if prefix.is_empty() { "" } else { "?prefix=" };
        let label = format!("mysql://{}/{}{key}{prefix}", self.addresses.join(","), part(database));
        match self.hosts[0].socket() {
            Some(socket) => with_parameter(&label, "socket", &file(socket.as_ref())),
            None => label,
        }
    }

    /// Applies a change of `tls`.
    #[cfg(feature = "mysql-tls")]
    pub(super) fn secured(self) -> Result<Self, Error> {
        Ok(Self { ssl: self.tls.secure(&self.hosts[0])?, ..self })
    }

    /// Returns the settings for a new connection, with the current password and certificates.
    pub(super) fn current(&self, host: usize, ip: Option<IpAddr>) -> Opts {
        let opts = OptsBuilder::from_opts(self.hosts[host].clone()).resolved_ips(ip.map(|ip| [ip]));
        opts.pass(self.password.as_ref().map(Password::current)).ssl_opts(self.ssl.current()).into()
    }
}

/// Whether a server that replicates from another one may grant locks, if it is not read-only.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replicas {
    Refused,
    Allowed,
}

pub(super) fn parse(url: &str) -> Result<Config, Error> {
    let mut url = Url::parse(url).map_err(refuse)?;
    if !["mysql", "mariadb"].contains(&&*url.scheme) {
        return Err(refuse("it does not begin with mysql://"));
    }
    if url.hosts.is_empty() && url.parameter(&["socket"]).is_some() {
        url.hosts = "localhost".into();
    }
    let addresses = url.addresses(3306).map_err(refuse)?;
    let path = &url.path;
    if path.is_empty() {
        return Err(refuse("it names no database"));
    }
    if path[1..].contains('/') {
        return Err(refuse("in the name of a database, write `/` as %2F"));
    }
    let mut query = String::new();
    let mut connection_limit = None;
    let mut replicas = Replicas::Refused;
    for (key, value) in &url.parameters {
        match &**key {
            key if tls::MODES.contains(&key) => {
                query += tls::parameters(value).ok_or_else(|| {
                    let modes = "DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY";
                    refuse(&format!("`{key}` must be {modes}"))
                })?;
            }
            "connection_limit" => connection_limit = limit_of(value).map_err(refuse)?,
            "allow_replica" => {
                replicas = match &**value {
                    "true" => Replicas::Allowed,
                    "false" => Replicas::Refused,
                    _ => return Err(refuse("`allow_replica` must be true or false")),
                };
            }
            "hold_back" | "prefix" => {}
            key if credentials::is_parameter(key) || is_in(IGNORED, key) => {}
            key => query += &format!("&{}={}", encode(key), encode(value)),
        }
    }
    let options =
        |address: &String| options(&url, address, &format!("mysql://{address}{path}?{query}"));
    let hosts: Vec<_> = addresses.iter().map(options).collect::<Result<_, _>>()?;
    let prefix = url.only("prefix").map_err(|why| refuse(&why))?;
    let prefix = prefix.map(prefix::of_tables).transpose()?.unwrap_or_default();
    let tables = Tables::new(hosts[0].db_name().unwrap_or_default(), prefix);
    let holds_back = url.holds_back().map_err(|why| refuse(&why))?;
    let hold_back = if holds_back { HoldBack::On } else { HoldBack::Off };
    let tls = Tls::of(&url, &hosts[0])?;
    let (user, password) = credentials::login(&url)?;
    let ssl = tls.secure(&hosts[0])?;
    let with_user = |opts| OptsBuilder::from_opts(opts).user(user.clone()).into();
    let hosts = hosts.into_iter().map(with_user).collect();
    Ok(Config {
        hosts,
        connection_limit,
        replicas,
        hold_back,
        tables,
        password,
        tls,
        ssl,
        addresses,
    })
}

/// Returns the client's settings for one `address` of `url`. `plain` is the URL of that host in the
/// client's own form.
fn options(url: &Url, address: &str, plain: &str) -> Result<Opts, Error> {
    // The user and the password are left out of `plain` and added later, so that the client's error
    // messages cannot contain them.
    let opts = Opts::from_url(plain).map_err(|error| {
        refuse(&match error {
            UrlError::UnknownParameter { param } => url.unknown(&param),
            UrlError::InvalidParamValue { param, .. } => format!("`{param}` has an invalid value"),
            UrlError::InvalidPoolConstraints { min, max } => format!(
                "`pool_max` ({max}) is less than `pool_min` ({min}), and Lockset uses neither; to \
                 limit its connections, write `connection_limit`"
            ),
            _ => "its host or a parameter is invalid".into(),
        })
    })?;
    let opts = OptsBuilder::from_opts(opts)
        // The client would keep the brackets of an IPv6 address.
        .ip_or_hostname(host_of(address))
        // Without these three settings, the client would ask for the server's values on every new
        // connection.
        .prefer_socket(Some(false))
        .max_allowed_packet(Some(PACKET))
        .wait_timeout(Some(KEPT.as_secs().try_into().unwrap_or(usize::MAX)))
        .tcp_keepalive(Some(KEEPALIVE))
        // Overrides `tcp_nodelay=false` in the URL. With that setting, a small statement could wait
        // until the server has acknowledged the data that was sent earlier.
        .tcp_nodelay(true)
        // Count the rows that an update finds, even if it does not change them.
        .client_found_rows(true);
    Ok(opts.into())
}

fn refuse(why: &str) -> Error {
    let form = "mysql://USER:PASSWORD@HOST:PORT/DB";
    let why = format!("not the URL of a MySQL server: {why}; the form is {form}");
    Error::new(ErrorKind::Config, why)
}
