//! TLS to a receiver of logs.

use std::io;
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde::{Deserialize, Serialize};
use swarm_tls::{AnyCertificate, Pinned};

/// The paths of PEM files on the node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Tls {
    /// Trusted in addition to the system's authorities.
    pub(super) authority: Option<String>,
    pub(super) certificate: Option<String>,
    pub(super) key: Option<String>,
    pub(super) skips_verification: bool,
}

impl Tls {
    pub(super) fn config(&self) -> io::Result<Arc<ClientConfig>> {
        let provider = swarm_tls::provider();
        let verifier: Arc<dyn ServerCertVerifier> = if self.skips_verification {
            Arc::new(AnyCertificate::new(&provider))
        } else {
            let listed = self.authority.as_deref().map(certificates).transpose()?;
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            let servers = Pinned::servers(listed.unwrap_or_default(), roots, provider.clone());
            Arc::new(servers.map_err(io::Error::other)?)
        };

        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(verifier);

        Ok(Arc::new(match (&self.certificate, &self.key) {
            (Some(certificate), Some(path)) => {
                let key =
                    PrivateKeyDer::from_pem_slice(&read(path)?).map_err(|e| unreadable(path, e))?;
                let own = swarm_tls::key_pair(certificates(certificate)?, key);
                builder.with_client_cert_resolver(own.map_err(io::Error::other)?)
            }
            (None, None) => builder.with_no_client_auth(),
            _ => {
                return Err(io::Error::other(
                    "a client certificate and its key must be given together",
                ));
            }
        }))
    }
}

fn certificates(path: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    all.ok()
        .filter(|all| !all.is_empty())
        .ok_or_else(|| unreadable(path, "it has no valid certificate"))
}

fn read(path: &str) -> io::Result<Vec<u8>> {
    swarm_base::read_pem(path).map_err(|error| unreadable(path, error))
}

fn unreadable(path: &str, why: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("could not read {path}: {why}"))
}
