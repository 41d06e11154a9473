//! Our own certificates and keys, as Go's `tls.X509KeyPair` accepts them.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::crypto::KeyProvider;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::certificate::parse;
use crate::p521::Key;
use crate::restated::key_only;

/// Loads private keys.
#[derive(Debug)]
pub(crate) struct Keys;

/// A client's certificates, of which each server gets one that it asks for.
#[derive(Debug, Default)]
pub struct ClientCertificates(Vec<Arc<CertifiedKey>>);

/// A certificate with its key, for a server or a client. Unlike in rustls, it may have any version of X.509.
///
/// # Errors
/// If the key is of an unsupported kind, or is not the certificate's.
pub fn key_pair(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<SingleCertAndKey>, Error> {
    Ok(Arc::new(certified(chain, key)?.into()))
}

pub(crate) fn certified(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, Error> {
    let key = Keys.load_private_key(key)?;
    let own = chain.first().ok_or(Error::NoCertificatesPresented)?;
    CertifiedKey::new(vec![key_only(own)], key.clone()).keys_match()?;
    Ok(CertifiedKey::new(chain, key))
}

impl KeyProvider for Keys {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        // Go ignores the label of the PEM block, so the content decides the format.
        let der = key.secret_der();
        let detected = PrivateKeyDer::try_from(der).unwrap_or_else(|_| key.clone_key());
        if let Ok(key) = any_supported_type(&detected) {
            return Ok(key);
        }
        match Key::parse(der) {
            Some(key) => Ok(Arc::new(key)),
            None => Err(Error::General(
                "unsupported private key: make one with RSA of 2048 to 4096 bits and the exponent 65537, ECDSA on \
                 P-256, P-384 or P-521 with the public key in the file, or Ed25519"
                    .to_owned(),
            )),
        }
    }
}

impl ClientCertificates {
    /// Adds a certificate with its key.
    ///
    /// # Errors
    /// Those of [`key_pair`].
    pub fn add(
        &mut self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<(), Error> {
        self.0.push(Arc::new(certified(chain, key)?));
        Ok(())
    }
}

impl ResolvesClientCert for ClientCertificates {
    /// The first certificate from an authority that the server names, or else the first one.
    fn resolve(&self, authorities: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_wanted = |certificate: &CertificateDer<'_>| {
            parse(certificate).is_some_and(|it| authorities.contains(&it.issuer().as_raw()))
        };
        let wanted = self.0.iter().find(|pair| pair.cert.iter().any(is_wanted));
        wanted.or(self.0.first()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
