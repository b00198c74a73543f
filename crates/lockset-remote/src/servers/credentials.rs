//! Reads the passwords and certificates that a URL names as files, and explains their faults.
//!
//! All servers take the same parameters, each under the names that the servers' own tools use.
//! The files must be usable when the store is created. Each new connection reads them again.

mod rotating;

use core::error::Error as StdError;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use lockset_api::{Error, ErrorKind};

use crate::secrets::Secrets;
use crate::store::{StoreError, with_causes};
use crate::url::Url;
use rotating::Source;

pub(crate) use rotating::Rotating;

pub(crate) type Password = Rotating<String>;

/// The file with the certificates of the authorities that the client trusts.
pub(crate) const ROOTS: &[&str] =
    &["sslrootcert", "ssl-ca", "ssl_ca", "sslca", "ssl_ca_certs", "cacert"];
/// The file with the client's own certificate.
pub(crate) const CERTIFICATE: &[&str] =
    &["sslcert", "ssl-cert", "ssl_cert", "ssl_certfile", "cert"];
/// The file with the key of the client's certificate.
pub(crate) const KEY: &[&str] = &["sslkey", "ssl-key", "ssl_key", "ssl_keyfile", "key"];
/// The file with the password.
const PASSWORD: &[&str] = &["password_file", "password-file"];

/// The largest file that is read, in bytes. A system's bundle of authorities has a fifth of that.
const LARGEST: u64 = 1 << 20;

/// Whether `key` is a parameter that this module reads.
pub(crate) fn is_parameter(key: &str) -> bool {
    is_for_tls(key) || PASSWORD.contains(&key)
}

/// Whether `key` is a parameter for a certificate or its key.
pub(crate) fn is_for_tls(key: &str) -> bool {
    [ROOTS, CERTIFICATE, KEY].iter().any(|keys| keys.contains(&key))
}

/// Whether `url` has a parameter for certificates, even one that names no file.
pub(crate) fn names_certificates(url: &Url) -> bool {
    url.parameters.iter().any(|(key, _)| is_for_tls(key))
}

/// Certificates for TLS, in PEM format.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Certificates {
    /// The only authorities to trust. Without them, the client trusts its usual ones.
    pub(crate) roots: Option<Vec<u8>>,
    pub(crate) identity: Option<Identity>,
    roots_file: Source,
    certificate_file: Source,
    key_file: Source,
}

/// A client's settings for TLS, which follow the files of their certificates.
#[derive(Clone)]
pub(crate) struct Secured<T>(Rotating<Arc<(Certificates, T)>>);

impl<T: Clone> Secured<T> {
    /// Reads the files, and returns the settings for a new connection.
    pub(crate) fn current(&self) -> T {
        self.0.current().1.clone()
    }

    /// Returns the certificates of the current settings.
    pub(crate) fn certificates(&self) -> Certificates {
        self.0.current().0.clone()
    }
}

/// A client's certificate and its key, in PEM format.
#[derive(Clone, PartialEq)]
pub(crate) struct Identity {
    pub(crate) certificate: Vec<u8>,
    pub(crate) key: Vec<u8>,
}

impl Certificates {
    /// Reads the files that the parameters of `url` name. The certificate's file may also have the
    /// key. As in `libpq`, `sslrootcert=system` names no file, but the system's authorities.
    pub(crate) fn of(url: &Url) -> Result<Self, Error> {
        let path = |keys| {
            let path = single(url, keys)?.filter(|&path| keys != ROOTS || path != "system");
            Ok::<_, Error>(path.map(Path::new))
        };
        let file = |keys, what| {
            path(keys)?.map(|path| read(path, what).map(|text| pem(&text))).transpose()
        };
        let roots = file(ROOTS, "the root certificates")?;
        let certificate = file(CERTIFICATE, "the client certificate")?;
        let identity = match (certificate, file(KEY, "the key of the client certificate")?) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some(Identity { certificate, key }),
            (Some(both), None) if has_key(&both) => {
                Some(Identity { certificate: both.clone(), key: both })
            }
            (Some(_), None) => {
                return Err(refuse(
                    "the client certificate needs its key: add `sslkey=FILE`; if the file is the \
                     server's authority, name it by `sslrootcert=FILE`",
                ));
            }
            (None, Some(_)) => {
                return Err(refuse("the key needs its client certificate: add `sslcert=FILE`"));
            }
        };
        let source = |path: Option<&Path>| path.map(Source::new).unwrap_or_default();
        Ok(Self {
            roots,
            identity,
            roots_file: source(path(ROOTS)?),
            certificate_file: source(path(CERTIFICATE)?),
            key_file: source(path(KEY)?.or(path(CERTIFICATE)?)),
        })
    }

    pub(crate) fn set_roots(&mut self, roots: &[u8]) {
        self.roots = Some(pem(roots));
        self.roots_file = Source::default();
    }

    pub(crate) fn set_identity(&mut self, certificate: &[u8], key: &[u8]) {
        self.identity = Some(Identity { certificate: pem(certificate), key: pem(key) });
        self.certificate_file = Source::default();
        self.key_file = Source::default();
    }

    /// Builds a client's settings now, and again when the files have changed. If that fails later,
    /// the last settings stay: a new certificate may still lack its key.
    pub(crate) fn secure<T>(
        &self,
        build: impl Fn(&Self) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Result<Secured<T>, Error> {
        let first = Arc::new((self.clone(), build(self)?));
        Ok(Secured(Rotating::new(first, move |last| {
            let changed = Some(last.0.read_again()).filter(|now| *now != last.0)?;
            build(&changed).ok().map(|settings| Arc::new((changed, settings)))
        })))
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.roots.is_none() && self.identity.is_none()
    }

    fn read_again(&self) -> Self {
        let again = |source: &Source, last: &Vec<u8>| {
            let text = source.path().and_then(|path| read(path, "a certificate").ok());
            text.filter(|text| !text.is_empty()).map_or_else(|| last.clone(), |text| pem(&text))
        };
        let roots = self.roots.as_ref().map(|last| again(&self.roots_file, last));
        let identity = self.identity.as_ref().map(|last| Identity {
            certificate: again(&self.certificate_file, &last.certificate),
            key: again(&self.key_file, &last.key),
        });
        Self { roots, identity, ..self.clone() }
    }
}

/// Returns a PEM text as UTF-8 without byte order marks, which all clients can read.
///
/// A mark would hide the block that follows it, also within a bundle of several files. Only comments
/// can have other bytes than ASCII.
pub(crate) fn pem(text: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(text).replace('\u{feff}', "").into_bytes()
}

/// What rustls demands of a server's certificate. OpenSSL, and so most servers' own clients, demand
/// less.
pub(crate) const DEMANDS: &str = "a server's certificate needs version 3 of X.509, \
    `basicConstraints=CA:FALSE` even if it is self-signed, and the URL's host as \
    `subjectAltName=DNS:HOST` or `IP:ADDRESS`";

/// The words of rustls for a trusted certificate of another host.
pub(crate) const WRONG_NAME: &str = "not valid for name";

/// The words of rustls for a server's certificate that it rejects.
const INVALID: &str = "invalid peer certificate";

/// The alerts with which a server rejects a client's certificate, or misses one. OpenSSL answers a
/// wrong signature with `DecryptError`.
const ALERTS: &[&str] = &[
    "BadCertificate",
    "CertificateExpired",
    "CertificateRequired",
    "CertificateRevoked",
    "CertificateUnknown",
    "DecryptError",
    "UnknownCA",
    "UnsupportedCertificate",
];

/// If `error` is the rejection of a server's certificate, returns it with what to change. `roots` is
/// the parameter for the authorities, as the backend's other messages write it.
///
/// Some clients keep only the text of an error of rustls, so this goes by the text.
pub(crate) fn rejected_certificate(
    error: &(dyn StdError + 'static),
    roots: &str,
) -> Option<StoreError> {
    let said = with_causes(String::new(), Some(error));
    let (_, fault) = said.split_once(INVALID)?;
    let advice = if fault.contains(WRONG_NAME) {
        "use a host that the certificate names, or issue it again with `subjectAltName=DNS:HOST` or \
         `IP:ADDRESS`; its common name (CN) does not count"
    } else if fault.contains("UnknownIssuer") {
        &format!("to trust a private authority, add {roots} to the URL")
    } else if fault.contains("Signature") {
        &format!(
            "{roots} must name the authority that has signed it, with SHA-256 or better and a key \
             of RSA (2048 bits or more), P-256, P-384 or Ed25519"
        )
    } else if fault.contains("expired") || fault.contains("not valid yet") {
        "renew the server's certificate, or correct this machine's clock"
    } else if fault.contains("extended key usage") {
        "issue it again with `extendedKeyUsage=serverAuth`"
    } else {
        &format!("issue it again: {DEMANDS}")
    };
    Some(failed_handshake(&said, advice))
}

/// Returns the error of a connection with TLS that has failed with the text `said`.
pub(crate) fn failed_handshake(said: &str, advice: &str) -> StoreError {
    let text = format!("{said}; {advice}");
    if is_rejection(said) {
        StoreError::rejected_certificate(text)
    } else {
        StoreError::unreachable(text)
    }
}

/// Whether the text of an error shows that either side has rejected a certificate for good.
pub(crate) fn is_rejection(said: &str) -> bool {
    // A machine that has just started may not have set its clock yet.
    let is_early = said.contains("not valid yet") || said.contains("NotValidYet");
    said.contains(INVALID) && !is_early || is_client_rejected(said)
}

/// Whether the text of an error shows that the server has rejected or missed a client certificate.
pub(crate) fn is_client_rejected(said: &str) -> bool {
    ALERTS.iter().any(|alert| said.contains(&format!("fatal alert: {alert}")))
}

/// Whether the text of a refusal is about the user or the password. Proxies have no codes for that.
pub(crate) fn is_about_login(said: &str) -> bool {
    const PHRASES: &[&str] = &[
        "authentication failed",
        "invalid password",
        "wrong password",
        "login rejected",
        "no authentication method",
        "no such user",
        "user not found",
        "tenant/user",
    ];
    let said = said.to_lowercase();
    PHRASES.iter().any(|phrase| said.contains(phrase))
}

/// Converts the error of a login by `convert`. Removes the password if the server has
/// [quoted](Secrets::quoted_in) it. Adds a hint if a rejected password has blanks that its owner may
/// not see.
pub(crate) fn failed_login<E: StdError + 'static>(
    error: E,
    password: Option<impl AsRef<[u8]>>,
    convert: impl FnOnce(E) -> StoreError,
) -> StoreError {
    let said = with_causes(String::new(), Some(&error));
    let error = convert(error);
    let Some(password) = password.filter(|_| !error.is_unreachable()) else { return error };
    let password = String::from_utf8_lossy(password.as_ref());
    if let Some(secret) = Secrets::quoted_in(&said, &password) {
        return error.reworded(|mut text| {
            secret.redact(&mut text);
            text
        });
    }
    if !error.is_of_login() || password.trim_ascii() == password {
        return error;
    }
    error.reworded(|text| {
        format!(
            "{text}; the password begins or ends with a blank, a tab or a line end: remove that \
             unless it belongs to the password"
        )
    })
}

/// Returns the user and the password of `url`. The password may come from `password_file`.
pub(crate) fn login(url: &Url) -> Result<(Option<String>, Option<Password>), Error> {
    let (user, password) = url.login().map_err(refuse)?;
    match (password, single(url, PASSWORD)?) {
        (password, None) => Ok((user, password.map(Password::fixed))),
        (None, Some(path)) => Ok((user, Some(password_in(Path::new(path))?))),
        (Some(_), Some(_)) => {
            Err(refuse("the URL has both a password and `password_file`; remove one of them"))
        }
    }
}

/// Returns the password that follows this file.
pub(crate) fn password_in(path: &Path) -> Result<Password, Error> {
    Ok(Password::of_file(read_password(path)?, path, |path, _| read_password(path).ok()))
}

/// Reads a password from a file that has nothing else. A byte order mark before it and line ends
/// after it do not count, because editors and `echo` add them.
fn read_password(path: &Path) -> Result<String, Error> {
    let unusable = |why| refuse(&format!("cannot read the password from {path:?}: {why}"));
    let text = String::from_utf8(read(path, "the password")?);
    // The cause is left out, because it has the bytes of the password.
    let text = text.map_err(|_| unusable("save the file as UTF-8"))?;
    let password = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    match password {
        "" => Err(unusable("the file is empty")),
        _ if password.contains('\0') => Err(unusable("save the file as UTF-8")),
        _ if password.contains('\n') => Err(unusable("the file must have one line")),
        _ => Ok(password.to_owned()),
    }
}

/// Reads a small file. `what` names its content in an error.
pub(crate) fn read(path: &Path, what: &str) -> Result<Vec<u8>, Error> {
    // A user may have pasted the key itself in place of its path.
    if has_key(path.as_os_str().as_encoded_bytes()) {
        return Err(refuse(&format!("for {what}, give the path of a file, not its content")));
    }
    let unreadable = format!("cannot read {what} from {path:?}");
    let mut content = Vec::new();
    File::open(path)
        .and_then(|file| file.take(LARGEST + 1).read_to_end(&mut content))
        .map_err(|error| refuse(&unreadable).with_source(error))?;
    if content.len() as u64 > LARGEST {
        return Err(refuse(&format!("{unreadable}: the file has more than 1 MiB")));
    }
    Ok(content)
}

/// Returns the value of the parameter that has one of these names. Refuses two different values.
fn single<'a>(url: &'a Url, keys: &[&str]) -> Result<Option<&'a str>, Error> {
    let mut given = url.parameters.iter().filter(|(key, _)| keys.contains(&&**key));
    let Some((first, value)) = given.next() else { return Ok(None) };
    if let Some((second, _)) = given.find(|(_, other)| other != value) {
        return Err(refuse(&format!("`{first}` and `{second}` name different files; remove one")));
    }
    Ok(Some(value))
}

fn has_key(pem: &[u8]) -> bool {
    let mark = b"PRIVATE KEY-----";
    pem.windows(mark.len()).any(|bytes| bytes == mark)
}

fn refuse(why: &str) -> Error {
    Error::new(ErrorKind::Config, why)
}
