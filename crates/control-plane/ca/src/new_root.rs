//! Checks the keys of a new root: all nodes must be able to use them, including stock Docker Engines.
//!
//! The existing root of a swarm is not checked. Mirrors SwarmKit's `validateSignatureAlgorithm`.

use x509_parser::asn1_rs::Oid;
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::AlgorithmIdentifier;

use crate::{CaError, pem};

const EC_KEY: &str = "1.2.840.10045.2.1";
/// The supported keys: RSA, and ECDSA on the curves P-256 and P-384.
const KEYS: [&str; 3] = ["1.2.840.113549.1.1.1", "1.2.840.10045.3.1.7", "1.3.132.0.34"];
/// The supported signatures: RSA (PKCS #1) and ECDSA, with SHA-256, SHA-384 and SHA-512.
const SIGNATURES: [&str; 6] = [
    "1.2.840.113549.1.1.11",
    "1.2.840.113549.1.1.12",
    "1.2.840.113549.1.1.13",
    "1.2.840.10045.4.3.2",
    "1.2.840.10045.4.3.3",
    "1.2.840.10045.4.3.4",
];
/// Names of unsupported algorithms, for error messages.
const NAMES: [(&str, &str); 6] = [
    ("1.3.101.112", "Ed25519"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.35", "ECDSA P-521"),
    ("1.3.132.0.33", "ECDSA P-224"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.2.840.113549.1.1.5", "RSA with SHA-1"),
];

/// Refuses a bundle if some nodes cannot use the key or the signature of one of its certificates.
///
/// # Errors
/// [`CaError::InvalidRoot`] with the reason; [`CaError::NoRootCertificates`], [`CaError::MalformedCertificate`].
pub fn check_new_root(bundle: &[u8]) -> Result<(), CaError> {
    for certificate in pem::certificates(bundle)? {
        let certificate = pem::parse(&certificate)?;
        if let Some(what) = unusable(&certificate) {
            let what = NAMES.iter().find(|(id, _)| *id == what).map_or(&*what, |(_, name)| name);
            return Err(CaError::InvalidRoot(format!(
                "it is made with {what}, which not all nodes can use; expected an ECDSA key (P-256 or P-384) or an RSA key"
            )));
        }
    }
    Ok(())
}

/// The unsupported algorithm of a certificate; `None` if all nodes can use it.
fn unusable(certificate: &X509Certificate<'_>) -> Option<String> {
    let key = kind(&certificate.public_key().algorithm);
    let signature = certificate.signature_algorithm.algorithm.to_id_string();
    if !KEYS.contains(&&*key) {
        return Some(key);
    }
    (!SIGNATURES.contains(&&*signature)).then_some(signature)
}

/// A key's algorithm; for an elliptic curve key, the curve.
fn kind(algorithm: &AlgorithmIdentifier<'_>) -> String {
    let curve = algorithm.parameters.as_ref().and_then(|curve| Oid::try_from(curve.clone()).ok());
    match (algorithm.algorithm.to_id_string(), curve) {
        (id, Some(curve)) if id == EC_KEY => curve.to_id_string(),
        (id, _) => id,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256,
        PKCS_ECDSA_P384_SHA384, SignatureAlgorithm,
    };

    use super::*;

    const ED25519: &[u8] = include_bytes!("../testdata/root-ed25519.crt");

    fn root(algorithm: &'static SignatureAlgorithm) -> Vec<u8> {
        let key = KeyPair::generate_for(algorithm).expect("a key");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.self_signed(&key).expect("signed").pem().into_bytes()
    }

    #[test]
    fn unsupported_algorithms_are_refused_by_name() {
        let mut two = root(&PKCS_ECDSA_P256_SHA256);
        two.extend(ED25519);
        for (bundle, expect) in [
            (root(&PKCS_ECDSA_P256_SHA256), None),
            (root(&PKCS_ECDSA_P384_SHA384), None),
            (include_bytes!("../testdata/stock-root.crt").to_vec(), None),
            (include_bytes!("../testdata/root-rsa.crt").to_vec(), None),
            (ED25519.to_vec(), Some("it is made with Ed25519, which not all nodes can use")),
            (two, Some("it is made with Ed25519,")),
            (
                include_bytes!("../testdata/root-p521.crt").to_vec(),
                Some("it is made with ECDSA P-521,"),
            ),
            (b"rubbish".to_vec(), Some("no valid root CA certificates found")),
        ] {
            let said = check_new_root(&bundle).map_err(|error| error.to_string()).err();
            assert_eq!(said.is_some(), expect.is_some(), "{said:?} for {expect:?}");
            assert!(said.unwrap_or_default().contains(expect.unwrap_or_default()), "{expect:?}");
        }
    }
}
