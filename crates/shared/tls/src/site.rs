//! The certificate of a web site, with its chain and its key in one PEM text.

use std::sync::Arc;

use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};

use crate::certificate::parse;
use crate::key_pair::certified;

/// A chain whose first certificate belongs to the key.
pub struct SiteCertificate {
    /// For a server.
    pub pair: Arc<CertifiedKey>,
    /// The end of the first certificate, in milliseconds since 1970.
    pub expires_ms: i64,
}

/// These texts never quote the input, which has a key.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum SiteCertificateError {
    #[error(
        "it has no certificate in PEM; join the chain and the key, as with \"cat fullchain.pem privkey.pem\""
    )]
    NoCertificate,
    #[error(
        "it has no unencrypted key in PEM; join the chain and the key, as with \"cat fullchain.pem privkey.pem\""
    )]
    NoKey,
    #[error("its key does not belong to its first certificate")]
    Mismatch,
    #[error(transparent)]
    Unusable(rustls::Error),
}

impl SiteCertificate {
    /// The key may precede or follow the chain.
    pub fn parse(pem: &[u8]) -> Result<Self, SiteCertificateError> {
        // Files that were joined may lack their final line breaks, or begin with byte order marks.
        let text = swarm_base::text(pem.to_vec())
            .unwrap_or_else(|_| String::from_utf8_lossy(pem).into_owned());
        let text = text.replace('\u{feff}', "").replace("-----BEGIN", "\n-----BEGIN");
        let chain: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes())
            .collect::<Result<_, _>>()
            .unwrap_or_default();
        let expiry =
            chain.first().and_then(|it| parse(it)).map(|it| it.validity().not_after.timestamp());
        let expiry = expiry.ok_or(SiteCertificateError::NoCertificate)?;
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|_| SiteCertificateError::NoKey)?;
        let pair = certified(chain, key).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => SiteCertificateError::Mismatch,
            other => SiteCertificateError::Unusable(other),
        })?;
        Ok(Self { pair: Arc::new(pair), expires_ms: expiry * 1000 })
    }

    /// Whether clients accept it for a host, which may begin with `*.`.
    pub fn covers(&self, host: &str) -> bool {
        let name = ServerName::try_from(host.replace('*', "any-name-at-all")).ok();
        let certificate = webpki::EndEntityCert::try_from(&self.pair.cert[0]).ok();
        certificate
            .zip(name)
            .is_some_and(|(it, name)| it.verify_is_valid_for_subject_name(&name).is_ok())
    }
}
