//! Decides whether connections use TLS, and what they check, by the rules of MySQL's own client.

use lockset_api::{Error, ErrorKind};
use mysql_async::{Conn, Opts, OptsBuilder, SslOpts};

use crate::servers::credentials::{self, Certificates, Secured};
use crate::url::{Url, built_without};

/// What the URL and the store's methods say about TLS.
#[derive(Clone)]
pub(super) struct Tls {
    mode: Mode,
    pub(super) certificates: Certificates,
}

#[derive(Clone)]
enum Mode {
    Off,
    On(SslOpts),
    /// `PREFERRED`: TLS if the server offers it, and always with certificates. The URL may still
    /// say what to check.
    Preferred {
        verify_ca: Option<bool>,
        verify_identity: Option<bool>,
    },
}

/// The parameters that give an `ssl-mode`. The last one is Prisma's.
pub(super) const MODES: &[&str] = &["ssl-mode", "ssl_mode", "sslmode", "sslMode", "sslaccept"];

/// Translates an `ssl-mode` of MySQL's own clients into this client's parameters. Also accepts
/// `strict`, the value of Prisma's equivalent parameter `sslaccept`.
pub(super) fn parameters(mode: &str) -> Option<&'static str> {
    Some(match &*mode.to_lowercase().replace('-', "_") {
        // The client has no parameter for `PREFERRED`.
        "disable" | "disabled" | "prefer" | "preferred" => "",
        "require" | "required" => "&require_ssl=true&verify_ca=false&verify_identity=false",
        "verify_ca" => "&require_ssl=true&verify_identity=false",
        "strict" | "verify_full" | "verify_identity" => "&require_ssl=true",
        _ => return None,
    })
}

impl Tls {
    /// Reads the certificates that `url` names. `opts` is what the client has made of its other
    /// parameters.
    pub(super) fn of(url: &Url, opts: &Opts) -> Result<Self, Error> {
        let names_certificates = credentials::names_certificates(url);
        if (opts.ssl_opts().is_some() || names_certificates) && !cfg!(feature = "mysql-tls") {
            return Err(built_without("mysql-tls"));
        }
        if url
            .parameters
            .iter()
            .any(|(key, value)| credentials::is_for_tls(key) && value == "system")
        {
            return Err(refuse(
                "the client for MySQL cannot find the system's root certificates; name their file, \
                 or trust the public authorities with only ?ssl-mode=VERIFY_IDENTITY",
            ));
        }
        let flag = |key| url.parameter(&[key]).map(|value| value == "true");
        let is_disabled = |mode: &str| mode.to_lowercase().starts_with("disable");
        let mode = match opts.ssl_opts() {
            Some(ssl) => Mode::On(ssl.clone()),
            None if flag("require_ssl").is_some() => Mode::Off,
            None if url.parameter(MODES).is_some_and(is_disabled) => Mode::Off,
            None => Mode::Preferred {
                verify_ca: flag("verify_ca"),
                verify_identity: flag("verify_identity"),
            },
        };
        Ok(Self { mode, certificates: Certificates::of(url)? })
    }

    /// Returns whether a server that offers no TLS is used without it.
    pub(super) const fn is_optional(&self) -> bool {
        matches!(self.mode, Mode::Preferred { .. }) && self.certificates.is_empty()
    }

    /// Returns [`settings`](Self::settings) that follow the files of the certificates.
    pub(super) fn secure(&self, opts: &Opts) -> Result<Secured<Option<SslOpts>>, Error> {
        let mode = self.mode.clone();
        let opts = opts.clone();
        self.certificates.secure(move |certificates| {
            Self { mode: mode.clone(), certificates: certificates.clone() }.settings(&opts)
        })
    }

    /// Returns the client's settings for TLS to the server of `opts`, or `None` for no TLS. Refuses
    /// certificates that would not be used.
    fn settings(&self, opts: &Opts) -> Result<Option<SslOpts>, Error> {
        let has_roots = self.certificates.roots.is_some();
        if opts.socket().is_some() && !self.certificates.is_empty() {
            return Err(refuse("certificates need TLS, which is not used with `socket`"));
        }
        let can_use_tls = cfg!(feature = "mysql-tls") && opts.socket().is_none();
        let ssl = match &self.mode {
            Mode::On(_) if opts.socket().is_some() => {
                return Err(refuse(
                    "the URL demands TLS, which is not used with `socket`; remove `ssl-mode` or \
                     `require_ssl`, or else remove `socket`",
                ));
            }
            Mode::On(ssl) => ssl.clone(),
            _ if self.certificates.is_empty() && !can_use_tls => return Ok(None),
            Mode::Off if self.certificates.is_empty() => return Ok(None),
            Mode::Off => {
                return Err(refuse(
                    "certificates need TLS, but the URL turns it off; use ?ssl-mode=VERIFY_IDENTITY",
                ));
            }
            Mode::Preferred { verify_ca, verify_identity } => {
                let verify_identity = verify_identity.unwrap_or(false);
                SslOpts::default()
                    .with_danger_accept_invalid_certs(
                        !verify_ca.unwrap_or(has_roots || verify_identity),
                    )
                    .with_danger_skip_domain_validation(!verify_identity)
            }
        };
        if has_roots && ssl.accept_invalid_certs() {
            return Err(refuse(
                "root certificates cannot be combined with ?verify_ca=false or \
                 ?ssl-mode=REQUIRED, which accept any; use ?ssl-mode=VERIFY_IDENTITY",
            ));
        }
        with_certificates(ssl, &self.certificates).map(Some)
    }
}

/// Connects to the server of `opts`.
///
/// With `VERIFY_CA`, the name in the server's certificate must not matter. The client accepts a wrong
/// name only if the error of rustls contains `NotValidForName`, which it does not. But that
/// error quotes the expected name, so a second try expects that very word. The certificate's
/// signature is checked before its name.
pub(super) async fn connect(opts: Opts) -> Result<Conn, mysql_async::Error> {
    let error = match Conn::new(opts.clone()).await {
        Err(error) if error.to_string().contains(credentials::WRONG_NAME) => error,
        connected => return connected,
    };
    let Some(ssl) = opts.ssl_opts().filter(|ssl| ssl.skip_domain_validation()) else {
        return Err(error);
    };
    let ssl = ssl.clone().with_danger_tls_hostname_override(Some("NotValidForName"));
    Conn::new(OptsBuilder::from_opts(opts).ssl_opts(ssl)).await
}

#[cfg(feature = "mysql-tls")]
fn with_certificates(mut ssl: SslOpts, certificates: &Certificates) -> Result<SslOpts, Error> {
    use crate::servers::tls;
    use mysql_async::ClientIdentity;

    tls::choose_cryptography();
    if let Some(roots) = &certificates.roots {
        tls::roots(roots)?;
        ssl = ssl.with_root_certs(vec![roots.clone().into()]).with_disable_built_in_roots(true);
    }
    if let Some(identity) = &certificates.identity {
        tls::identity(identity)?;
        let identity =
            ClientIdentity::new(identity.certificate.clone().into(), identity.key.clone().into());
        ssl = ssl.with_client_identity(Some(identity));
    }
    Ok(ssl)
}

#[cfg(not(feature = "mysql-tls"))]
fn with_certificates(_: SslOpts, _: &Certificates) -> Result<SslOpts, Error> {
    Err(built_without("mysql-tls"))
}

fn refuse(why: &str) -> Error {
    Error::new(ErrorKind::Config, why)
}
