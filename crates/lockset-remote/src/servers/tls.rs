//! What all clients with TLS need: a cryptography provider and certificates.

use std::sync::Arc;

use lockset_api::{Error, ErrorKind};
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::sign::CertifiedKey;

use super::credentials::Identity;

/// Returns the program's cryptography provider. If the program has not chosen a provider, installs
/// `ring`. Without an installed provider, rustls would panic in a program that has several
/// providers built in.
pub(crate) fn choose_cryptography() -> Arc<CryptoProvider> {
    let provider = cryptography();
    // This fails if a provider is installed. That does no harm, because any provider works.
    drop(CryptoProvider::clone(&provider).install_default());
    provider
}

/// Like [`choose_cryptography`], but leaves the program its own choice. This suffices for a client
/// that can be given a provider.
pub(crate) fn cryptography() -> Arc<CryptoProvider> {
    if let Some(chosen) = CryptoProvider::get_default() {
        return Arc::clone(chosen);
    }
    #[allow(
        deprecated,
        reason = "the other provider, aws-lc-rs, takes longer to compile than Lockset; a program \
                  that needs its post-quantum algorithms can install it before it opens a lock"
    )]
    let ring = rustls::crypto::ring::default_provider();
    Arc::new(ring)
}

/// Reads root certificates from a PEM text. Fails if there are none, because a client would then
/// trust no server.
pub(crate) fn roots(pem: &[u8]) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem)? {
        roots.add(certificate).map_err(|error| refuse(DAMAGED).with_source(error))?;
    }
    Ok(roots)
}

/// Reads the certificates in a PEM text; fails if there are none.
pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let read = read.map_err(|error| refuse(DAMAGED).with_source(error))?;
    if read.is_empty() {
        return Err(refuse(
            "found no certificate in the PEM text; save it as UTF-8, or if it is in DER format, \
             convert it with `openssl x509 -inform der`",
        ));
    }
    Ok(read)
}

/// Reads a client's certificates and its key. Fails unless the key belongs to the first
/// certificate. No error quotes the key.
pub(crate) fn identity(
    identity: &Identity,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Error> {
    let chain = certificates(&identity.certificate)?;
    let is_encrypted = identity.key.windows(9).any(|bytes| bytes == b"ENCRYPTED");
    if is_encrypted {
        return Err(refuse(
            "the key of the client certificate has a passphrase; remove it with `openssl pkey`",
        ));
    }
    let key = PrivateKeyDer::from_pem_slice(&identity.key).map_err(|_| {
        refuse(
            "found no key of the client certificate in the PEM text; save it as UTF-8, or if it is \
             in DER format, convert it with `openssl pkey -inform der`",
        )
    })?;
    CertifiedKey::from_der(chain.clone(), key.clone_key(), &choose_cryptography()).map_err(
        |error| {
            let why = match error {
                rustls::Error::InvalidCertificate(_) => {
                    "the client certificate must have version 3 of X.509; issue it again with an \
                     extension, such as `basicConstraints=CA:FALSE`"
                }
                _ => {
                    "the client certificate cannot be used with this key; it needs its own key, of \
                     RSA (2048 to 4096 bits), P-256, P-384 or Ed25519"
                }
            };
            refuse(why).with_source(error)
        },
    )?;
    Ok((chain, key))
}

/// Returns the root certificates that the system trusts.
#[cfg(any(
    feature = "etcd-tls",
    feature = "postgres-tls",
    feature = "redis-tls",
    feature = "zookeeper-tls"
))]
pub(crate) fn native_roots() -> Result<Vec<CertificateDer<'static>>, Error> {
    let found = rustls_native_certs::load_native_certs();
    if !found.certs.is_empty() {
        return Ok(found.certs);
    }
    let error = refuse("the system has no root certificates: provide your own");
    Err(match found.errors.into_iter().next() {
        Some(cause) => error.with_source(cause),
        None => error,
    })
}

const DAMAGED: &str = "a certificate is damaged";

fn refuse(why: &str) -> Error {
    Error::new(ErrorKind::Config, why)
}

#[cfg(test)]
mod tests {
    use super::certificates;
    use crate::servers::credentials::pem;

    #[test]
    fn a_certificate_that_no_client_would_find_is_reported() {
        let error = certificates(&pem(b"\x30\x82")).unwrap_err().to_string();
        assert!(error.contains("-inform der"), "{error}");
    }

    #[test]
    fn byte_order_marks_hide_nothing_in_a_bundle() {
        let marked = "\u{feff}-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        assert_eq!(certificates(&pem(marked.repeat(2).as_bytes())).unwrap().len(), 2);
    }
}
