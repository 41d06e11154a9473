//! The ECDSA signatures that Go verifies and ring does not: those on P-521, and those with SHA-512.

use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{SHA256, SHA384, SHA512, digest};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

const P256_SHA512: Algorithm = &Ecdsa(Curve::P256, Hash::Sha512);
const P384_SHA512: Algorithm = &Ecdsa(Curve::P384, Hash::Sha512);
const P521_SHA256: Algorithm = &Ecdsa(Curve::P521, Hash::Sha256);
const P521_SHA384: Algorithm = &Ecdsa(Curve::P521, Hash::Sha384);
const P521_SHA512: Algorithm = &Ecdsa(Curve::P521, Hash::Sha512);

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// Adds these algorithms to ring's. It is called once, so the lists may be leaked.
pub(crate) fn extended(ring: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    let added = [P256_SHA512, P384_SHA512, P521_SHA256, P521_SHA384, P521_SHA512];
    let all = [ring.all, &added].concat();
    // In TLS 1.3 a scheme means its first algorithm. In TLS 1.2 it names only the hash, and the curve is the key's.
    let mut mapping: Vec<(SignatureScheme, &'static [Algorithm])> = Vec::new();
    for (scheme, algorithms) in ring.mapping {
        let mut algorithms = algorithms.to_vec();
        match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => algorithms.push(P521_SHA256),
            SignatureScheme::ECDSA_NISTP384_SHA384 => algorithms.push(P521_SHA384),
            _ => {}
        }
        mapping.push((*scheme, algorithms.leak()));
    }
    let with_sha512 = vec![P521_SHA512, P384_SHA512, P256_SHA512];
    mapping.push((SignatureScheme::ECDSA_NISTP521_SHA512, with_sha512.leak()));
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
}

impl Curve {
    fn verify(&self, key: &[u8], hash: &[u8], signature: &[u8]) -> Result<(), p521::ecdsa::Error> {
        match self {
            Self::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p256::ecdsa::Signature::from_der(signature)?),
            Self::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p384::ecdsa::Signature::from_der(signature)?),
            Self::P521 => p521::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p521::ecdsa::Signature::from_der(signature)?),
        }
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = match self.1 {
            Hash::Sha256 => digest(&SHA256, message),
            Hash::Sha384 => digest(&SHA384, message),
            Hash::Sha512 => digest(&SHA512, message),
        };
        self.0.verify(public_key, hash.as_ref(), signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}
