//! Cross-signing: issues a new root's certificate a second time, signed by the old root.
//!
//! The result has the new root's subject, key, validity and extensions, so that certificates of the new root chain up
//! to either root. Mirrors SwarmKit's `CrossSignCACertificate`. The certificate is split and reassembled as DER, since
//! everything but the issuer must stay the same, whatever it contains.

use rcgen::{Issuer, KeyPair, SigningKey as _};
use rustls_pki_types::CertificateDer;
use swarm_tls::der::{self, EXTENSIONS, Element, VERSION};
use x509_parser::asn1_rs::Tag;

use crate::CaError;

/// Extension 2.5.29.35 names the issuer's key, which is a different one here.
const AUTHORITY_KEY_IDENTIFIER: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x23];

/// Issues the certificate `root` again, signed by `issuer`. `sample` is any certificate that the issuer signed: it
/// provides the issuer's name and algorithm.
pub(crate) fn cross_sign(
    root: &CertificateDer<'_>,
    issuer: &Issuer<'static, KeyPair>,
    sample: &CertificateDer<'_>,
) -> Result<CertificateDer<'static>, CaError> {
    let root = parts(root).ok_or_else(malformed)?;
    let sample = parts(sample).ok_or_else(malformed)?;
    let mut body = Vec::new();
    for (position, part) in root.into_iter().enumerate() {
        if position == ALGORITHM || position == ISSUER {
            body.extend_from_slice(sample[position].whole);
        } else if part.is_field(EXTENSIONS) {
            body.extend(extensions(part).ok_or_else(malformed)?);
        } else {
            body.extend_from_slice(part.whole);
        }
    }
    let body = der::sequence(&body);
    let signature = issuer.key().sign(&body).map_err(CaError::Sign)?;
    // The last octet has no unused bits.
    let signature = der::primitive(Tag::BitString, &[&[0], &*signature].concat());
    let whole = [&*body, sample[ALGORITHM].whole, &signature].concat();
    Ok(CertificateDer::from(der::sequence(&whole)))
}

/// Positions in a certificate's body that begins with its version, as every certificate with extensions does.
const ALGORITHM: usize = 2;
const ISSUER: usize = 3;
const PARTS_MIN: usize = 7;

/// The parts of a certificate's body.
fn parts(certificate: &[u8]) -> Option<Vec<Element<'_>>> {
    let parts = Element::first(certificate)?.children()?.first()?.children()?;
    (parts.len() >= PARTS_MIN && parts[0].is_field(VERSION)).then_some(parts)
}

/// The field with the extensions, without the one that names the issuer's key.
fn extensions(field: Element<'_>) -> Option<Vec<u8>> {
    let mut kept = Vec::new();
    for extension in Element::first(field.value)?.children()? {
        if !extension.value.starts_with(AUTHORITY_KEY_IDENTIFIER) {
            kept.extend_from_slice(extension.whole);
        }
    }
    Some(der::field(EXTENSIONS, &der::sequence(&kept)))
}

fn malformed() -> CaError {
    CaError::MalformedCertificate("not a certificate with extensions".to_owned())
}
