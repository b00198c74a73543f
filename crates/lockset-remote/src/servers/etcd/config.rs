//! The settings of a store, as its URL gives them, and the connection settings of each server.

use core::fmt;

use lockset_api::{Error, ErrorKind};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tonic::transport::Endpoint;

use super::keys::Keys;
use crate::servers::credentials::{self, Certificates, Secured};
use crate::servers::login::Login;
use crate::servers::net::KEEPALIVE;
use crate::servers::prefix;
use crate::url::{Url, built_without};

/// The settings of a store.
#[derive(Clone)]
pub(super) struct Config {
    /// The servers' addresses, as `HOST:PORT`. There is at least one address.
    pub(super) hosts: Vec<String>,
    pub(super) login: Login,
    pub(super) is_tls: bool,
    pub(super) certificates: Certificates,
    /// Stands in front of every key. It may be empty.
    pub(super) prefix: String,
}

impl Config {
    pub(super) fn keys(&self) -> Keys<'_> {
        Keys { prefix: &self.prefix }
    }

    /// Returns the connection settings of all servers, in the order of the URL.
    pub(super) fn endpoints(&self) -> Result<Secured<Vec<Endpoint>>, Error> {
        if !self.is_tls && !self.certificates.is_empty() {
            return Err(needs_tls());
        }
        let config = self.clone();
        self.certificates.secure(move |certificates| {
            let config = Self { certificates: certificates.clone(), ..config.clone() };
            config.hosts.iter().map(|host| endpoint(&config, host)).collect()
        })
    }
}

/// The characters of a prefix that a label encodes, so that it is a URL of the same locks.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'_').remove(b'.').remove(b'-').remove(b':');

/// Formats the URL without the credentials, for messages.
impl fmt::Display for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "etcds" } else { "etcd" };
        write!(f, "{scheme}://{}", self.hosts.join(","))?;
        if !self.prefix.is_empty() {
            write!(f, "?prefix={}", utf8_percent_encode(&self.prefix, ENCODED))?;
        }
        Ok(())
    }
}

/// Parses `etcd://USER:PASSWORD@HOST:PORT,HOST:PORT?KEY=VALUE`. Also accepts `etcd+`, followed by
/// the servers in the form that etcd's own clients use: `https://HOST:PORT,https://HOST:PORT`.
pub(super) fn parse(url: &str) -> Result<Config, Error> {
    let url = Url::parse(url).map_err(refuse)?;
    let is_tls = match &*url.scheme {
        "etcd" | "etcd+http" => false,
        "etcds" | "etcd+https" => true,
        _ => return Err(refuse("it does not begin with etcd://")),
    };
    let names_certificates = credentials::names_certificates(&url);
    if (is_tls || names_certificates) && !cfg!(feature = "etcd-tls") {
        return Err(built_without("etcd-tls"));
    }
    if names_certificates && !is_tls {
        return Err(needs_tls());
    }
    if !url.path.is_empty() {
        return Err(refuse(
            "no path may follow the hosts, because etcd has no databases; for keys of your own, \
             add ?prefix=/PATH/",
        ));
    }
    let is_known = |key: &str| key == "prefix" || credentials::is_parameter(key);
    if let Some((key, _)) = url.parameters.iter().find(|(key, _)| !is_known(key)) {
        let known = "etcd takes `prefix`, `password_file`, `cacert`, `cert` and `key`";
        return Err(refuse(&format!("{}; {known}", url.unknown(key))));
    }
    let prefix = url.only("prefix").map_err(|why| refuse(&why))?;
    Ok(Config {
        hosts: url.addresses(2379).map_err(refuse)?,
        login: Login::of(&url, refuse)?,
        is_tls,
        certificates: Certificates::of(&url)?,
        prefix: prefix.map(prefix::of_keys).transpose()?.unwrap_or_default(),
    })
}

fn refuse(why: &str) -> Error {
    let form =
        "etcd://USER:PASSWORD@HOST:PORT,HOST:PORT, where everything except one HOST is optional";
    Error::new(ErrorKind::Config, format!("not the URL of etcd: {why}; the form is {form}"))
}

fn needs_tls() -> Error {
    Error::new(ErrorKind::Config, "certificates need TLS: use a URL with etcds://")
}

fn endpoint(config: &Config, host: &str) -> Result<Endpoint, Error> {
    let scheme = if config.is_tls { "https" } else { "http" };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{host}")).map_err(|error| {
        let why = format!("{host:?} is not a valid host");
        Error::new(ErrorKind::Config, why).with_source(error)
    })?;
    // TCP sends no keep-alive probes while it retransmits lost data. So while the client awaits an
    // answer, it also sends HTTP/2 pings, to detect that a router has forgotten the connection. The
    // pings must be rare: etcd closes a connection that sends more than one ping in five seconds.
    let endpoint = endpoint
        .http2_keep_alive_interval(KEEPALIVE.idle)
        .keep_alive_timeout(KEEPALIVE.interval * KEEPALIVE.probes);
    secured(endpoint, config, host)
}

#[cfg(feature = "etcd-tls")]
fn secured(endpoint: Endpoint, config: &Config, host: &str) -> Result<Endpoint, Error> {
    use crate::servers::tls;
    use tonic::transport::{Certificate, ClientTlsConfig, Identity};

    if !config.is_tls {
        return Ok(endpoint);
    }
    tls::choose_cryptography();
    let mut options = match &config.certificates.roots {
        Some(roots) => {
            tls::roots(roots)?;
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(roots))
        }
        None => ClientTlsConfig::new().with_native_roots(),
    };
    if let Some(identity) = &config.certificates.identity {
        tls::identity(identity)?;
        options = options.identity(Identity::from_pem(&identity.certificate, &identity.key));
    }
    // Early versions of tonic 0.14 would keep the brackets of an IPv6 address.
    endpoint.tls_config(options.domain_name(crate::url::host_of(host))).map_err(|error| {
        let why = "these certificates cannot be used for TLS";
        Error::new(ErrorKind::Config, why).with_source(error)
    })
}

/// Without TLS built in, there is nothing to do: [`parse`] refuses URLs that ask for it.
#[cfg(not(feature = "etcd-tls"))]
fn secured(endpoint: Endpoint, _: &Config, _: &str) -> Result<Endpoint, Error> {
    Ok(endpoint)
}
