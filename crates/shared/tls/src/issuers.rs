//! The checks that Go makes of a chain's authorities, and webpki leaves out.
//!
//! webpki takes only the name, the key and the name constraints of a trusted certificate, and ignores key usages. So a
//! server's own certificate in a file of trusted ones could issue certificates for any other name.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};
use rustls_pki_types::{CertificateDer, UnixTime};
use webpki::VerifiedPath;
use x509_parser::x509::X509Version;

use crate::certificate::parse;

/// Why a certificate may not issue the next one of a chain.
#[derive(Debug, thiserror::Error)]
enum Unfit {
    #[error("the issuer {0} is no authority")]
    NoAuthority(String),
    #[error("the issuer {0} lacks the key usage keyCertSign")]
    KeyUsage(String),
    #[error("the issuer {0} allows fewer intermediate authorities")]
    PathLength(String),
}

/// Checks the intermediate authorities, and the root if it is in `listed`. The system's roots are taken as they are.
pub(crate) fn check(
    path: &VerifiedPath<'_>,
    listed: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), CertificateError> {
    for (below, intermediate) in path.intermediate_certificates().enumerate() {
        check_issuer(&intermediate.der(), below, now)?;
    }
    let below = path.intermediate_certificates().count();
    let is_root = |certificate: &&CertificateDer<'_>| {
        webpki::anchor_from_trusted_cert(certificate).is_ok_and(|own| own == *path.anchor())
    };
    // An authority that was renewed with the same key may be listed twice.
    let verdicts = listed.iter().filter(is_root).map(|root| check_issuer(root, below, now));
    verdicts.reduce(Result::or).unwrap_or(Ok(()))
}

/// `below` is the number of intermediate authorities between this one and the peer.
fn check_issuer(
    certificate: &CertificateDer<'_>,
    below: usize,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let parsed = parse(certificate).ok_or(CertificateError::BadEncoding)?;
    crate::pinned::check_validity(&parsed, now)?;
    let constraints = parsed.basic_constraints().map_err(|_| CertificateError::BadEncoding)?;
    let usage = parsed.key_usage().map_err(|_| CertificateError::BadEncoding)?;
    // Older versions have no extensions with which an authority could say that it is one.
    let is_authority =
        constraints.as_ref().map_or(parsed.version() != X509Version::V3, |it| it.value.ca);
    let length_max = constraints.and_then(|it| it.value.path_len_constraint);
    let name = parsed.subject().to_string();
    let unfit = if !is_authority {
        Unfit::NoAuthority(name)
    } else if usage.is_some_and(|it| !it.value.key_cert_sign()) {
        Unfit::KeyUsage(name)
    } else if length_max.is_some_and(|max| below > max as usize) {
        Unfit::PathLength(name)
    } else {
        return Ok(());
    };
    Err(CertificateError::Other(OtherError(Arc::new(unfit))))
}
