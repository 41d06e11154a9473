//! A node's new key, and the signing request for it.

use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256};

use crate::CaError;

/// A new private key and its signing request. The key never leaves the node. The CA uses nothing in the request but the
/// public key.
pub struct SigningRequest {
    key_pem: Vec<u8>,
    csr_pem: Vec<u8>,
}

impl SigningRequest {
    /// Generates an ECDSA P-256 key and its request.
    pub fn generate() -> Result<Self, CaError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(CaError::Sign)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params.serialize_request(&key).map_err(CaError::Sign)?;
        let csr_pem = request.pem().map_err(CaError::Sign)?.into_bytes();
        Ok(Self { key_pem: key.serialize_pem().into_bytes(), csr_pem })
    }

    /// The private key, PKCS#8 in PEM.
    pub fn key_pem(&self) -> &[u8] {
        &self.key_pem
    }

    /// The request, in PEM.
    pub fn csr_pem(&self) -> &[u8] {
        &self.csr_pem
    }
}
