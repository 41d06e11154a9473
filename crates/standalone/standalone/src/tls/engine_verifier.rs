//! Verifies engines' certificates: they must be issued by the CA, or be the CA's own, and match the name that was
//! dialled.
//!
//! Mirrors Go before 1.15, with which docker/swarm was built: if a certificate has no `subjectAltName`, its common name
//! counts. Clusters that were set up by docker/swarm's guide have such certificates. Unlike in Go, the common name may
//! also be an IP address.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::server::VerifierBuilderError;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use swarm_tls::Pinned;
use x509_parser::parse_x509_certificate;

/// Verifier for the certificates of engines.
#[derive(Debug)]
pub(super) struct EngineVerifier(Pinned<dyn ServerCertVerifier>);

impl EngineVerifier {
    pub(super) fn new(
        roots: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, VerifierBuilderError> {
        Pinned::servers(roots, RootCertStore::empty(), provider).map(Self)
    }
}

impl ServerCertVerifier for EngineVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified =
            self.0.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        match verified {
            // The name is checked last, so everything else about the certificate is valid.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if is_common_name(end_entity, &server_name.to_str()) => {
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

/// Whether the certificate has no `subjectAltName` and this common name.
fn is_common_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let Ok((_, certificate)) = parse_x509_certificate(certificate) else { return false };
    let has_others = !matches!(certificate.subject_alternative_name(), Ok(None));
    let common = certificate.subject().iter_common_name().last();
    let common = common.and_then(|common| common.as_str().ok());
    !has_others && common.is_some_and(|common| common.eq_ignore_ascii_case(name))
}
