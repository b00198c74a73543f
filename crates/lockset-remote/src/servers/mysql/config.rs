//! The URL of a server: its address and connection settings, and which certificates to trust.

use std::time::Duration;

use lockset_api::{Error, ErrorKind};
use mysql_async::{Opts, OptsBuilder, UrlError};

use super::session::KEPT;
use crate::servers::pool::limit_of;
use crate::url::{Url, built_without, encode, is_in, printable};

/// How long a connection may be idle before the system sends a TCP keep-alive probe.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// The client's limit for the size of a packet, in bytes. It is more than any statement needs, and
/// less than every server's default limit.
const PACKET: usize = 1 << 20;

/// Parameters of other clients that make no difference to a lock: character sets, time zones,
/// timeouts and connection pools. The last four parameters give the user and the password, which
/// `Url::login` reads separately.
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
}

/// Whether a server that replicates from another one may grant locks, if it is not read-only.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replicas {
    Refused,
    Allowed,
}

/// Parses a URL. Returns the settings, and a label for the server. The label is the URL without
/// secrets.
pub(super) fn parse(url: &str) -> Result<(Config, String), Error> {
    let url = Url::parse(url).map_err(refuse)?;
    if !["mysql", "mariadb"].contains(&&*url.scheme) {
        return Err(refuse("it does not begin with mysql://"));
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
            "ssl-mode" | "ssl_mode" | "sslmode" | "sslMode" | "sslaccept" => {
                query += tls(value).ok_or_else(|| {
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
            key if is_in(IGNORED, key) => {}
            key => query += &format!("&{}={}", encode(key), encode(value)),
        }
    }
    let options = |address| options(&url, &format!("mysql://{address}{path}?{query}"));
    let hosts: Vec<_> = addresses.iter().map(options).collect::<Result<_, _>>()?;
    let database = hosts[0].db_name().unwrap_or_default();
    let label = printable(&format!("mysql://{}/{database}", addresses.join(",")));
    Ok((Config { hosts, connection_limit, replicas }, label))
}

/// Returns the client's settings for one host of `url`. `plain` is the URL of that host in the
/// client's own form.
fn options(url: &Url, plain: &str) -> Result<Opts, Error> {
    let (user, password) = url.login().map_err(refuse)?;
    // The user and the password are left out of `plain` and added below, so that the client's error
    // messages cannot contain them.
    let opts = Opts::from_url(plain).map_err(|error| {
        refuse(&match error {
            UrlError::UnknownParameter { param } => url.unknown(&param),
            UrlError::InvalidParamValue { param, .. } => format!("`{param}` has an invalid value"),
            _ => "its host or a parameter is invalid".into(),
        })
    })?;
    if opts.ssl_opts().is_some() && !cfg!(feature = "mysql-tls") {
        return Err(built_without("mysql-tls"));
    }
    #[cfg(feature = "mysql-tls")]
    if opts.ssl_opts().is_some() {
        crate::servers::tls::choose_cryptography();
    }
    let opts = OptsBuilder::from_opts(opts)
        .user(user)
        .pass(password)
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

/// Translates an `ssl-mode` of MySQL's own clients into this client's parameters. Also accepts
/// `strict`, the value of Prisma's equivalent parameter `sslaccept`.
fn tls(mode: &str) -> Option<&'static str> {
    Some(match &*mode.to_lowercase().replace('-', "_") {
        // `PREFERRED` allows a connection without TLS, so it is treated like `DISABLED`.
        "disable" | "disabled" | "prefer" | "preferred" => "",
        "require" | "required" => "&require_ssl=true&verify_ca=false&verify_identity=false",
        "verify_ca" => "&require_ssl=true&verify_identity=false",
        "strict" | "verify_full" | "verify_identity" => "&require_ssl=true",
        _ => return None,
    })
}

/// Makes `roots` the only trusted root certificates.
#[cfg(feature = "mysql-tls")]
pub(super) fn trust(opts: &Opts, roots: &[u8]) -> Result<Opts, Error> {
    let Some(ssl) = opts.ssl_opts().cloned() else {
        let why = "certificates need TLS: add ?ssl-mode=VERIFY_IDENTITY to the URL";
        return Err(Error::new(ErrorKind::Config, why));
    };
    if ssl.accept_invalid_certs() {
        let why = "root certificates cannot be combined with ?verify_ca=false or \
                   ?ssl-mode=REQUIRED, which accept any; use ?ssl-mode=VERIFY_IDENTITY";
        return Err(Error::new(ErrorKind::Config, why));
    }
    crate::servers::tls::roots(roots)?;
    let ssl = ssl.with_root_certs(vec![roots.to_owned().into()]).with_disable_built_in_roots(true);
    Ok(OptsBuilder::from_opts(opts.clone()).ssl_opts(ssl).into())
}
