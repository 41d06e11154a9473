//! The fuzz target for certificates that users have made.

use rustls_pki_types::CertificateDer;

use crate::restated::{Chain, key_only};

/// Panics if an invariant does not hold for these bytes.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] = &[("foreign_certificate", foreign_certificate)];

/// A certificate that a user has made, in DER: restating it twice changes nothing.
fn foreign_certificate(der: &[u8]) {
    let certificate = CertificateDer::from(der);
    let once = Chain::new(&certificate, std::slice::from_ref(&certificate));
    let twice = Chain::new(&once.end_entity, &once.intermediates);
    assert_eq!(twice.end_entity, once.end_entity);
    assert_eq!(twice.intermediates, once.intermediates);
    let key = key_only(&certificate);
    assert_eq!(key_only(&key), key);
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
