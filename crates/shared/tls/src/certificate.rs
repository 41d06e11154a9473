//! Reads the fields of a certificate.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// Parses one certificate; `None` if it is malformed.
pub(crate) fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate)
}

/// When the first certificate of a PEM chain expires; `None` if there is no readable certificate.
pub fn certificate_expiry(chain_pem: &[u8]) -> Option<SystemTime> {
    // Some Windows editors add a byte order mark.
    let text = chain_pem.trim_prefix(b"\xef\xbb\xbf");
    let chain = CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>().ok()?;
    let seconds = parse(chain.first()?)?.validity().not_after.timestamp();
    Some(UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).ok()?))
}
