//! Parses the URL of a ZooKeeper ensemble, which is one server or a group of servers.

use lockset_api::{Error, ErrorKind};

use crate::servers::credentials::{self, Certificates};
use crate::servers::login::Login;
use crate::url::{Url, built_without};

/// What a URL contains: the servers, the credentials, and the path of the locks.
#[derive(Clone)]
pub(super) struct Ensemble {
    /// The URL without secrets, for messages.
    pub(super) label: String,
    /// `HOST:PORT,HOST:PORT`.
    pub(super) hosts: String,
    /// The path of Lockset's data. It is either empty, or begins with a slash and does not end with
    /// a slash.
    pub(super) chroot: String,
    /// For ZooKeeper's authentication scheme `digest`.
    pub(super) login: Login,
    pub(super) is_tls: bool,
    pub(super) certificates: Certificates,
}

impl Ensemble {
    /// Refuses certificates that no connection would use.
    pub(super) fn check_certificates(&self) -> Result<(), Error> {
        if self.is_tls || self.certificates.is_empty() { Ok(()) } else { Err(needs_tls()) }
    }
}

/// Parses a URL: `zk://USER:PASSWORD@HOST:PORT,HOST:PORT/CHROOT?KEY=VALUE`, or `zks://` for TLS.
pub(super) fn parse(text: &str) -> Result<Ensemble, Error> {
    let url = Url::parse(text).map_err(refuse)?;
    let is_tls = match &*url.scheme {
        "zk" | "zookeeper" => false,
        "zks" => true,
        _ => return Err(refuse("it does not begin with zk://")),
    };
    let names_certificates = credentials::names_certificates(&url);
    if (is_tls || names_certificates) && !cfg!(feature = "zookeeper-tls") {
        return Err(built_without("zookeeper-tls"));
    }
    if names_certificates && !is_tls {
        return Err(needs_tls());
    }
    check_ending(&url)?;
    let hosts = url.addresses(2181).map_err(refuse)?.join(",");
    // Like ZooKeeper's own clients, this function does not percent-decode the path.
    let chroot = url.path.clone();
    check_chroot(&chroot)?;
    let login = Login::of(&url, refuse)?;
    if login.user().is_some_and(|name| name.contains(':')) {
        return Err(refuse("a user's name must not contain a colon"));
    }
    Ok(Ensemble {
        label: format!("{}://{hosts}{chroot}", if is_tls { "zks" } else { "zk" }),
        hosts,
        chroot,
        login,
        is_tls,
        certificates: Certificates::of(&url)?,
    })
}

/// Refuses a lock's name and all parameters except the credentials.
fn check_ending(url: &Url) -> Result<(), Error> {
    const NOT_IN_PATH: &str = "a path has no `#` and no `?`";
    if url.has_name {
        return Err(refuse(NOT_IN_PATH));
    }
    match url.parameters.iter().find(|(key, _)| !credentials::is_parameter(key)) {
        None => Ok(()),
        Some((key, _)) if key == "prefix" => Err(refuse(
            "ZooKeeper takes no `prefix`; for a separate set of locks, use a path, as in \
             zk://HOST/shop",
        )),
        Some((key, _)) => Err(refuse(&format!("{}, and {NOT_IN_PATH}", url.unknown(key)))),
    }
}

fn needs_tls() -> Error {
    Error::new(ErrorKind::Config, "certificates need TLS: use a URL with zks://")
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

/// The certificates that the client trusts and shows if the URL asks for TLS.
#[cfg(feature = "zookeeper-tls")]
pub(super) mod tls {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use lockset_api::{Error, ErrorKind};
    use rustls::pki_types::ServerName;
    use zookeeper_client::{TlsCa, TlsCerts, TlsIdentity};

    use crate::servers::credentials::Certificates;
    use crate::servers::tls::{self, choose_cryptography, native_roots, roots};

    /// Returns the client's settings. `usual` are the authorities if `certificates` has none.
    pub(crate) fn settings(certificates: &Certificates, usual: &str) -> Result<TlsCerts, Error> {
        choose_cryptography();
        certificates.roots.as_deref().map(roots).transpose()?;
        // Only text outside of the certificates can be invalid UTF-8, and PEM ignores that text.
        let trusted = certificates.roots.as_deref().map_or(usual.into(), String::from_utf8_lossy);
        let mut settings =
            TlsCerts::builder().with_ca(TlsCa::from_pem(&trusted).map_err(unusable)?);
        if let Some(identity) = &certificates.identity {
            tls::identity(identity)?;
            let certificate = String::from_utf8_lossy(&identity.certificate);
            let key = String::from_utf8_lossy(&identity.key);
            let identity = TlsIdentity::from_pem(&certificate, &key).map_err(unusable)?;
            settings = settings.with_identity(identity);
        }
        settings.build().map_err(unusable)
    }

    /// Returns the system's root certificates in PEM format.
    pub(crate) fn system_roots() -> Result<String, Error> {
        let pem = |certificate: &[u8]| {
            let text = STANDARD.encode(certificate);
            format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
        };
        Ok(native_roots()?.iter().map(|certificate| pem(certificate)).collect())
    }

    fn unusable(error: zookeeper_client::Error) -> Error {
        Error::new(ErrorKind::Config, "these certificates cannot be used for TLS")
            .with_source(error)
    }

    /// Refuses host names that cannot appear in a certificate, because the ZooKeeper client would
    /// panic on such names.
    pub(crate) fn check_names(hosts: &str) -> Result<(), Error> {
        for name in hosts.split(',').map(crate::url::host_of) {
            ServerName::try_from(name).map_err(|error| {
                let why = format!("{name:?} cannot be the name in a server's certificate");
                Error::new(ErrorKind::Config, why).with_source(error)
            })?;
        }
        Ok(())
    }
}
