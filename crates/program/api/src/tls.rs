//! TLS for TCP clients: the server's certificate, and whether clients need one.
//!
//! Mirrors dockerd's `--tls` (encrypted, for all clients) and `--tlsverify` (clients need a certificate from the given
//! CA).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use swarm_tls::Pinned;

/// Whether clients have to authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientCertificates {
    /// `--tls`: clients need no certificate.
    NotAsked,
    /// A certificate is verified if a client presents one.
    Optional,
    /// `--tlsverify`: clients need a certificate from the CA.
    Required,
}

/// The PEM files that dockerd's flags name.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// `--tlscacert`: the CA of the clients.
    pub ca_cert: PathBuf,
    /// `--tlscert`: the server's certificate chain.
    pub cert: PathBuf,
    /// `--tlskey`: the server's private key.
    pub key: PathBuf,
}

/// Why TLS can't be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read.
    #[error("could not read TLS file {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The reason.
        #[source]
        source: io::Error,
    },
    /// A file could not be parsed.
    #[error("could not parse TLS file {}", path.display())]
    Parse {
        /// The file.
        path: PathBuf,
        /// The reason.
        #[source]
        source: rustls_pki_types::pem::Error,
    },
    /// The CA's certificates can't be used to verify clients.
    #[error("could not use the CA of {}", path.display())]
    ClientCa {
        /// The file.
        path: PathBuf,
        /// The reason.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Certificate and key don't match, or TLS is misconfigured.
    #[error("could not set up TLS")]
    Configure(#[source] rustls::Error),
}

/// The TLS configuration for [`crate::Listener::Tls`].
pub fn server_config(
    files: &TlsFiles,
    clients: ClientCertificates,
) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = swarm_tls::provider();
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(TlsError::Configure)?;
    let builder = match clients {
        ClientCertificates::NotAsked => builder.with_no_client_auth(),
        clients => {
            let verifier = WebPkiClientVerifier::builder_with_provider(
                client_roots(&files.ca_cert)?,
                provider,
            );
            let verifier = match clients {
                ClientCertificates::Required => verifier,
                _ => verifier.allow_unauthenticated(),
            };
            let verifier = verifier.build().map_err(|e| TlsError::ClientCa {
                path: files.ca_cert.clone(),
                source: e.into(),
            })?;
            let pinned = certificates(&files.ca_cert)?;
            builder.with_client_cert_verifier(Arc::new(Pinned::new(pinned, verifier)))
        }
    };
    let own = swarm_tls::key_pair(certificates(&files.cert)?, private_key(&files.key)?);
    let mut config = builder.with_cert_resolver(own.map_err(TlsError::Configure)?);
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

fn client_roots(path: &Path) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots
            .add(certificate)
            .map_err(|e| TlsError::ClientCa { path: path.to_owned(), source: e.into() })?;
    }
    Ok(Arc::new(roots))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    CertificateDer::pem_slice_iter(&read(path)?)
        .collect::<Result<_, _>>()
        .map_err(|source| TlsError::Parse { path: path.to_owned(), source })
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(&read(path)?)
        .map_err(|source| TlsError::Parse { path: path.to_owned(), source })
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    swarm_base::read_pem(path).map_err(|source| TlsError::Read { path: path.to_owned(), source })
}
