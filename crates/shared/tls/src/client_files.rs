//! The TLS configuration of a client of the Docker API, read from the files that the command line names.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;

use crate::{AnyCertificate, Pinned};

/// The certificate options of the command line.
#[derive(Debug, Clone)]
pub struct ClientFiles {
    /// The authority that must have signed the server's certificate.
    pub ca: Option<PathBuf>,
    /// The client certificate and its key.
    pub pair: Option<(PathBuf, PathBuf)>,
    /// Whether the server's certificate is checked.
    pub is_verified: bool,
}

/// Invalid certificates.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ClientFilesError {
    #[error("error loading tls {what} {}: {problem}", path.display())]
    File { what: &'static str, path: PathBuf, problem: String },
    #[error("error configuring tls: {0}")]
    Config(#[from] rustls::Error),
}

impl ClientFiles {
    /// Reads the files.
    ///
    /// # Errors
    /// [`ClientFilesError`], with the file at fault.
    pub fn config(&self) -> Result<ClientConfig, ClientFilesError> {
        let provider = crate::provider();
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?;
        let builder = match (&self.ca, self.is_verified) {
            (Some(path), true) => {
                let servers =
                    Pinned::servers(chain("ca cert", path)?, RootCertStore::empty(), provider);
                let servers = servers.map_err(|error| unreadable("ca cert", path, &error))?;
                builder.dangerous().with_custom_certificate_verifier(Arc::new(servers))
            }
            (None, true) => builder.with_root_certificates(RootCertStore::empty()),
            (_, false) => builder
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(AnyCertificate::new(&provider))),
        };
        let Some((cert_path, key_path)) = &self.pair else {
            return Ok(builder.with_no_client_auth());
        };
        let chain = chain("cert", cert_path)?;
        let text = swarm_base::read_pem(key_path);
        let text = text.map_err(|error| unreadable("key", key_path, &error))?;
        let key = PrivateKeyDer::from_pem_slice(&text);
        let key = key.map_err(|error| unreadable("key", key_path, &error))?;
        Ok(builder.with_client_cert_resolver(crate::key_pair(chain, key)?))
    }
}

fn chain(
    what: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, ClientFilesError> {
    let text = swarm_base::read_pem(path).map_err(|error| unreadable(what, path, &error))?;
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    let chain = read.map_err(|error| unreadable(what, path, &error))?;
    if chain.is_empty() {
        return Err(unreadable(what, path, &"it contains no certificate"));
    }
    Ok(chain)
}

fn unreadable(what: &'static str, path: &Path, problem: &dyn ToString) -> ClientFilesError {
    ClientFilesError::File { what, path: path.to_owned(), problem: problem.to_string() }
}
