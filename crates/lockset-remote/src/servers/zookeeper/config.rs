//! Parses the URL of a ZooKeeper ensemble, which is one server or a group of servers.

use lockset_api::{Error, ErrorKind};

use crate::url::{Url, built_without, credentials};

/// What a URL contains: the servers, the login, and the path of the locks.
#[derive(Clone)]
pub(super) struct Ensemble {
    /// The URL without secrets, for messages.
    pub(super) label: String,
    /// `HOST:PORT,HOST:PORT`.
    pub(super) hosts: String,
    /// The path of Lockset's data. It is either empty, or begins with a slash and does not end with
    /// a slash.
    pub(super) chroot: String,
    /// `USER:PASSWORD`, for ZooKeeper's authentication scheme `digest`.
    pub(super) digest: Option<String>,
    #[cfg(feature = "zookeeper-tls")]
    pub(super) is_tls: bool,
}

/// Parses a URL: `zk://USER:PASSWORD@HOST:PORT,HOST:PORT/CHROOT`, or `zks://` for TLS.
pub(super) fn parse(url: &str) -> Result<Ensemble, Error> {
    let url = Url::parse(url).map_err(refuse)?;
    let is_tls = match &*url.scheme {
        "zk" | "zookeeper" => false,
        "zks" if !cfg!(feature = "zookeeper-tls") => return Err(built_without("zookeeper-tls")),
        "zks" => true,
        _ => return Err(refuse("it does not begin with zk://")),
    };
    // Lockset 0.1.0 treats `#` and `?` as part of the path. If this version accepted such a URL,
    // the two versions would keep the same lock at different paths.
    if url.has_name || !url.parameters.is_empty() {
        return Err(refuse("a path has no `#` and no `?`"));
    }
    let hosts = url.addresses(2181).map_err(refuse)?.join(",");
    // Like ZooKeeper's own clients, this function does not percent-decode the path.
    let chroot = url.path;
    check_chroot(&chroot)?;
    let label = format!("{}://{hosts}{chroot}", if is_tls { "zks" } else { "zk" });
    let digest = match url.user.as_deref().map(credentials).transpose().map_err(refuse)? {
        Some((name, _)) if name.contains(':') => {
            return Err(refuse("a user's name must not contain a colon"));
        }
        user => user.map(|(name, password)| format!("{name}:{password}")),
    };
    Ok(Ensemble {
        label,
        hosts,
        chroot,
        digest,
        #[cfg(feature = "zookeeper-tls")]
        is_tls,
    })
}

/// Refuses an invalid path. ZooKeeper would also refuse it, but later and with a less helpful
/// message.
fn check_chroot(chroot: &str) -> Result<(), Error> {
    let mut parts = chroot.split('/').skip(1);
    if parts.any(|part| matches!(part, "" | "." | "..") || part.contains(char::is_control)) {
        return Err(refuse(
            "its path has an empty part, one that is `.` or `..`, or a control character",
        ));
    }
    Ok(())
}

fn refuse(why: &str) -> Error {
    let form = "zk://USER:PASSWORD@HOST:PORT,HOST:PORT/CHROOT, where everything except one HOST is optional";
    Error::new(ErrorKind::Config, format!("not the URL of ZooKeeper: {why}; the form is {form}"))
}

/// The certificates that the client trusts if the URL asks for TLS.
#[cfg(feature = "zookeeper-tls")]
pub(super) mod tls {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use lockset_api::{Error, ErrorKind};
    use rustls::pki_types::ServerName;
    use zookeeper_client::TlsOptions;

    use crate::servers::tls::{choose_cryptography, native_roots, roots};

    pub(crate) fn trusting(pem: &[u8]) -> Result<TlsOptions, Error> {
        roots(pem)?;
        // Only text outside of the certificates can be invalid UTF-8, and PEM ignores that text.
        options(&String::from_utf8_lossy(pem))
    }

    pub(crate) fn system_roots() -> Result<TlsOptions, Error> {
        let pem = |certificate: &[u8]| {
            let text = STANDARD.encode(certificate);
            format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
        };
        options(&native_roots()?.iter().map(|certificate| pem(certificate)).collect::<String>())
    }

    fn options(pem: &str) -> Result<TlsOptions, Error> {
        choose_cryptography();
        TlsOptions::new().with_pem_ca(pem).map_err(|error| {
            Error::new(ErrorKind::Config, "these certificates cannot be used for TLS")
                .with_source(error)
        })
    }

    /// Refuses host names that cannot appear in a certificate, because the ZooKeeper client would
    /// panic on such names.
    pub(crate) fn check_names(hosts: &str) -> Result<(), Error> {
        for host in hosts.split(',') {
            let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
            let name = name.trim_start_matches('[').trim_end_matches(']');
            ServerName::try_from(name).map_err(|error| {
                let why = format!("{name:?} cannot be the name in a server's certificate");
                Error::new(ErrorKind::Config, why).with_source(error)
            })?;
        }
        Ok(())
    }
}
