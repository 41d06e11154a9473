//! A node's certificate with its chain and key, verified against the root before use.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime};

use crate::{CaError, Identity, RootCa, Validity, clock, pem, tls};

/// A certificate that chains up to the root, and its private key.
#[derive(Debug)]
pub struct NodeCertificate {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivatePkcs8KeyDer<'static>,
    identity: Identity,
    validity: Validity,
    issuer_subject: Vec<u8>,
    issuer_public_key: Vec<u8>,
}

impl NodeCertificate {
    /// Reads the chain and the key. Checks that they belong together, and that the chain is valid now and leads to the
    /// root.
    pub fn from_pem(chain_pem: &[u8], key_pem: &[u8], root: &RootCa) -> Result<Self, CaError> {
        let certificate = Self::read(chain_pem, key_pem, root)?;
        certificate.check_against(root, SystemTime::now())?;
        Ok(certificate)
    }

    /// As [`Self::from_pem`], but accepts a certificate that has expired or is not valid yet: the node needs it to get a
    /// new one. This is only for a node's own certificate.
    pub fn from_pem_even_if_expired(
        chain_pem: &[u8],
        key_pem: &[u8],
        root: &RootCa,
    ) -> Result<Self, CaError> {
        let certificate = Self::read(chain_pem, key_pem, root)?;
        certificate.check_against(root, certificate.validity.nearest_to(SystemTime::now()))?;
        Ok(certificate)
    }

    fn read(chain_pem: &[u8], key_pem: &[u8], root: &RootCa) -> Result<Self, CaError> {
        let chain = pem::certificates(chain_pem)?;
        let key = pem::private_key(key_pem)?;
        let identity = Identity::from_certificate(&chain[0])?;
        let leaf = pem::parse(&chain[0])?;
        let validity = Validity::of(&leaf);
        let issuer_subject = leaf.issuer().as_raw().to_vec();
        let issuer_public_key = issuer_key(&chain, root, &issuer_subject)?;
        CertifiedKey::from_der(
            chain.clone(),
            PrivateKeyDer::Pkcs8(key.clone_key()),
            tls::provider(),
        )
        .map_err(|_| CaError::KeyMismatch)?;
        Ok(Self { chain, key, identity, validity, issuer_subject, issuer_public_key })
    }

    /// Checks that the certificate chains up to this root and is valid at that time.
    pub fn check_against(&self, root: &RootCa, now: SystemTime) -> Result<(), CaError> {
        let untrusted = |e: &dyn std::fmt::Display| CaError::Untrusted(e.to_string());
        let verifier = WebPkiServerVerifier::builder_with_provider(
            root.roots().clone(),
            Arc::new(tls::provider().clone()),
        )
        .build()
        .map_err(|e| untrusted(&e))?;
        let name = ServerName::try_from(self.identity.role.as_str()).map_err(|e| untrusted(&e))?;
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        verifier
            .verify_server_cert(
                &self.chain[0],
                &self.chain[1..],
                &name,
                &[],
                UnixTime::since_unix_epoch(since_epoch),
            )
            .map(|_| ())
            .map_err(|error| CaError::Untrusted(clock::with_advice(&error)))
    }

    /// The identity that the certificate names.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The certificate's validity period.
    pub fn validity(&self) -> Validity {
        self.validity
    }

    /// The issuer's subject, in DER.
    pub fn issuer_subject(&self) -> &[u8] {
        &self.issuer_subject
    }

    /// The issuer's public key, a SubjectPublicKeyInfo in DER.
    pub fn issuer_public_key(&self) -> &[u8] {
        &self.issuer_public_key
    }
}

/// Whether the key belongs to the chain's first certificate.
///
/// # Errors
/// If either cannot be read.
pub(crate) fn is_pair(chain_pem: &[u8], key_pem: &[u8]) -> Result<bool, CaError> {
    let chain = pem::certificates(chain_pem)?;
    let key = pem::private_key(key_pem)?;
    Ok(CertifiedKey::from_der(chain, PrivateKeyDer::Pkcs8(key), tls::provider()).is_ok())
}

/// The issuer's public key, from the certificate in the chain or the roots whose subject is the leaf's issuer.
fn issuer_key(
    chain: &[CertificateDer<'_>],
    root: &RootCa,
    subject: &[u8],
) -> Result<Vec<u8>, CaError> {
    let roots = pem::certificates(root.certificates_pem())?;
    for candidate in chain[1..].iter().chain(&roots) {
        let parsed = pem::parse(candidate)?;
        if parsed.subject().as_raw() == subject {
            return Ok(parsed.public_key().raw.to_vec());
        }
    }
    Err(CaError::Untrusted("unknown issuer".to_owned()))
}
