//! Checks of the server's certificate.

use std::sync::Arc;

use lockset_api::{Error, ErrorKind};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::config::{Roots, TlsMode, TlsSettings};
use crate::servers::tls::{cryptography, identity, native_roots};

/// The protocol's name for ALPN. Servers with direct TLS connections require it.
const PROTOCOL: &[u8] = b"postgresql";

pub(super) fn connector(settings: &TlsSettings) -> Result<MakeRustlsConnect, Error> {
    let cryptography = cryptography();
    let roots = match (&settings.certificates.roots, &settings.roots) {
        (Some(pem), _) => Some(crate::servers::tls::roots(pem)?),
        (None, Roots::Unspecified) if settings.mode < TlsMode::VerifyFull => None,
        (None, _) => Some(system_roots()?),
    };
    let versions = match settings.needs_tls13 {
        true => &[&rustls::version::TLS13],
        false => rustls::DEFAULT_VERSIONS,
    };
    let builder = ClientConfig::builder_with_provider(cryptography)
        .with_protocol_versions(versions)
        .map_err(|error| {
            let why = "the program's cryptography provider cannot be used for TLS";
            Error::new(ErrorKind::Config, why).with_source(error)
        })?;
    let builder = match roots {
        Some(roots) if settings.mode == TlsMode::VerifyFull => {
            builder.with_root_certificates(roots)
        }
        roots => {
            let algorithms = builder.crypto_provider().signature_verification_algorithms;
            let any_name = Arc::new(AnyName { roots, algorithms });
            builder.dangerous().with_custom_certificate_verifier(any_name)
        }
    };
    let mut config = match settings.certificates.identity.as_ref().map(identity).transpose()? {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => builder.with_client_auth_cert(chain, key).map_err(|error| {
            Error::new(ErrorKind::Config, "the client certificate cannot be used")
                .with_source(error)
        })?,
    };
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    Ok(MakeRustlsConnect::new(config))
}

fn system_roots() -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    // This skips certificates that rustls does not support.
    roots.add_parsable_certificates(native_roots()?);
    Ok(roots)
}

/// Accepts a server whose certificate is signed by a trusted root, and does not check the server's
/// name. If there are no roots, accepts any server.
///
/// With roots, this implements `sslmode=verify-ca`. Without roots, it implements `sslmode=require`.
/// The signatures in the handshake are checked in any case, so the server must own its
/// certificate's key.
#[derive(Debug)]
struct AnyName {
    roots: Option<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let certificate = ParsedCertificate::try_from(certificate)?;
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &certificate,
                roots,
                intermediates,
                now,
                algorithms,
            )?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
