//! The URL of the servers, and the connection settings of each server.

use core::fmt;

use lockset_api::{Error, ErrorKind};
use tonic::transport::Endpoint;

use crate::servers::net::KEEPALIVE;
use crate::url::{Url, built_without, credentials};

/// The servers of one etcd cluster, and the connection settings.
#[derive(Clone)]
pub(super) struct Servers {
    /// The servers' addresses, as `HOST:PORT`. There is at least one address.
    hosts: Vec<String>,
    pub(super) user: Option<(String, String)>,
    pub(super) is_tls: bool,
}

/// Parses `etcd://USER:PASSWORD@HOST:PORT,HOST:PORT`. Also accepts the prefix `etcd+`, followed by
/// the servers in the form that etcd's own clients use: `https://HOST:PORT,https://HOST:PORT`.
pub(super) fn parse(url: &str) -> Result<Servers, Error> {
    let refuse = |why: &str| {
        let form = "etcd://USER:PASSWORD@HOST:PORT,HOST:PORT, where everything except one HOST is optional";
        Error::new(ErrorKind::Config, format!("not the URL of etcd: {why}; the form is {form}"))
    };
    let url = Url::parse(url).map_err(refuse)?;
    let is_tls = match &*url.scheme {
        "etcd" | "etcd+http" => false,
        "etcds" | "etcd+https" if !cfg!(feature = "etcd-tls") => {
            return Err(built_without("etcd-tls"));
        }
        "etcds" | "etcd+https" => true,
        _ => return Err(refuse("it does not begin with etcd://")),
    };
    if !url.path.is_empty() || !url.parameters.is_empty() {
        return Err(refuse("nothing may follow the hosts, because etcd has no databases"));
    }
    let user = url.user.as_deref().map(credentials).transpose().map_err(refuse)?;
    Ok(Servers { hosts: url.addresses(2379).map_err(refuse)?, user, is_tls })
}

/// Formats the URL without the user, for messages.
impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "etcds" } else { "etcd" };
        write!(f, "{scheme}://{}", self.hosts.join(","))
    }
}

/// Certificates for TLS (PEM): the trusted roots, and this client's own certificate with its key.
#[derive(Clone, Debug, Default)]
pub(super) struct Tls {
    #[cfg(feature = "etcd-tls")]
    pub(super) roots: Option<Vec<u8>>,
    #[cfg(feature = "etcd-tls")]
    pub(super) identity: Option<(Vec<u8>, Vec<u8>)>,
}

/// Returns the connection settings of all servers, in the order of the URL.
pub(super) fn endpoints(servers: &Servers, tls: &Tls) -> Result<Vec<Endpoint>, Error> {
    servers.hosts.iter().map(|host| endpoint(servers, host, tls)).collect()
}

fn endpoint(servers: &Servers, host: &str, tls: &Tls) -> Result<Endpoint, Error> {
    let scheme = if servers.is_tls { "https" } else { "http" };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{host}")).map_err(|error| {
        let why = format!("{host:?} is not a valid host");
        Error::new(ErrorKind::Config, why).with_source(error)
    })?;
    // TCP keep-alive probes keep an idle connection open. But TCP sends no probes while it
    // retransmits lost data. So while the client awaits an answer, it also sends HTTP/2 pings, to
    // detect that a router has forgotten the connection. The pings must be rare: etcd closes a
    // connection that sends more than one ping in five seconds.
    let endpoint = endpoint
        .tcp_keepalive(Some(KEEPALIVE.idle))
        .tcp_keepalive_interval(Some(KEEPALIVE.interval))
        .tcp_keepalive_retries(Some(KEEPALIVE.probes))
        .http2_keep_alive_interval(KEEPALIVE.idle)
        .keep_alive_timeout(KEEPALIVE.interval * KEEPALIVE.probes);
    secured(endpoint, servers, tls)
}

#[cfg(feature = "etcd-tls")]
fn secured(endpoint: Endpoint, servers: &Servers, tls: &Tls) -> Result<Endpoint, Error> {
    use crate::servers::tls::choose_cryptography;
    use etcd_client::{Certificate, Identity, TlsOptions};

    if !servers.is_tls {
        return Ok(endpoint);
    }
    choose_cryptography();
    let mut options = match &tls.roots {
        Some(roots) => TlsOptions::new().ca_certificate(Certificate::from_pem(roots)),
        None => TlsOptions::new().with_native_roots(),
    };
    if let Some((certificate, key)) = &tls.identity {
        options = options.identity(Identity::from_pem(certificate, key));
    }
    endpoint.tls_config(options).map_err(|error| {
        let why = "these certificates cannot be used for TLS";
        Error::new(ErrorKind::Config, why).with_source(error)
    })
}

/// Without the feature `etcd-tls`, there is nothing to do: [`parse`] refuses URLs that ask for TLS.
#[cfg(not(feature = "etcd-tls"))]
fn secured(endpoint: Endpoint, _: &Servers, _: &Tls) -> Result<Endpoint, Error> {
    Ok(endpoint)
}
