//! The certificates of users, and the TLS server that users call.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use sha2::{Digest as _, Sha256};

use crate::signer::{Outsider, public_key};
use crate::tls::provider;
use crate::{CaError, RootCa, Validity, pem};

/// The protocol of Docker's clients. They name it in the handshake, or name none.
pub const USER_PROTOCOL: &[u8] = b"http/1.1";
/// A server's certificate is made for one connection, but `swarm status` warns of one that expires soon.
const SERVER_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);

/// What a certificate claims. Only a comparison of the fingerprint with the user's record shows whether that is true.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserClaim {
    /// The common name; empty if there is none.
    pub name: String,
    /// The SHA-256 digest of the whole certificate.
    pub fingerprint: Vec<u8>,
}

impl UserClaim {
    /// Reads a certificate in DER.
    pub fn of(certificate: &CertificateDer<'_>) -> Self {
        let name = pem::parse(certificate).ok().and_then(|parsed| {
            Some(parsed.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
        });
        Self { name: name.unwrap_or_default(), fingerprint: Sha256::digest(certificate).to_vec() }
    }
}

/// Issues a user's certificate for the key in a request. Returns the certificate in PEM, and its claim.
pub fn issue(
    root: &RootCa,
    csr_pem: &[u8],
    name: &str,
    not_after: SystemTime,
) -> Result<(Vec<u8>, UserClaim), CaError> {
    let validity = Validity::until(SystemTime::now(), not_after);
    let certificate =
        root.signer()?.sign_outsider(&public_key(csr_pem)?, &Outsider::User(name), validity)?;
    Ok((pem::encode("CERTIFICATE", &certificate), UserClaim::of(&certificate)))
}

/// The configuration for one connection of a user, with a new certificate for these host names and IP addresses.
///
/// It accepts every client that has the key of its certificate, and clients without one. The caller must check the
/// [`UserClaim`], and can then say why it refuses a user, which a failed handshake can't.
pub fn server_config(root: &RootCa, hosts: &[String]) -> Result<ServerConfig, CaError> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(CaError::Sign)?;
    let now = SystemTime::now();
    let validity = Validity::until(now, now + SERVER_LIFETIME);
    let mut chain = vec![root.signer()?.sign_outsider(&key, &Outsider::Server(hosts), validity)?];
    if !root.intermediates_pem().is_empty() {
        chain.extend(pem::certificates(root.intermediates_pem())?);
    }
    let mut config = ServerConfig::builder_with_provider(Arc::new(provider().clone()))
        .with_safe_default_protocol_versions()
        .map_err(CaError::Tls)?
        .with_client_cert_verifier(Arc::new(KeyHolders))
        .with_single_cert(chain, PrivateKeyDer::Pkcs8(key.serialize_der().into()))
        .map_err(CaError::Tls)?;
    config.alpn_protocols = vec![USER_PROTOCOL.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Checks only that a client has the key of its certificate.
#[derive(Debug)]
struct KeyHolders;

impl ClientCertVerifier for KeyHolders {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &provider().signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &provider().signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rustls::server::WebPkiClientVerifier;

    use super::*;
    use crate::{Identity, SigningRequest};

    #[test]
    fn a_users_certificate_is_never_a_nodes() {
        let root = RootCa::create().expect("a root");
        let request = SigningRequest::generate().expect("a request");
        let not_after = SystemTime::now() + Duration::from_secs(60);
        for name in ["alice", "swarm-manager", "a,OU=swarm-manager,O=cluster"] {
            let (certificate, claim) =
                issue(&root, request.csr_pem(), name, not_after).expect("issued");
            let certificate = &pem::certificates(&certificate).expect("PEM")[0];
            assert_eq!((claim.name.as_str(), &claim), (name, &UserClaim::of(certificate)));
            assert!(Identity::from_certificate(certificate).is_err(), "{name}");

            let verifier = WebPkiClientVerifier::builder_with_provider(
                root.roots().clone(),
                Arc::new(provider().clone()),
            );
            let verifier = verifier.build().expect("a verifier");
            verifier.verify_client_cert(certificate, &[], UnixTime::now()).expect("the root's");
        }
    }
}
