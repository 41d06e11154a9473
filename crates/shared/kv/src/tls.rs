//! TLS connections to a store, with the files from the discovery options.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use swarm_http_client::{Stream, secure};
use swarm_tls::Pinned;
use thiserror::Error;
use tokio::net::TcpStream;

use swarm_tls::{Purpose, warn_of_invalid};

/// The files of `kv.cacertfile`, `kv.certfile` and `kv.keyfile`, or of Consul's environment variables.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TlsFiles {
    /// A file with the CAs to trust, or a directory of such files.
    pub authority: Option<String>,
    /// Whether the system's CAs are not trusted.
    pub ignores_system: bool,
    /// The name that the store's certificate must have, if that is not the host in the URL.
    pub server_name: Option<String>,
    /// The client certificate and its key.
    pub own: Option<(String, String)>,
}

/// The TLS files can't be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// The CA file cannot be read.
    #[error("could not read CA certificate \"{file}\": {error}")]
    ReadAuthority {
        /// The file name.
        file: String,
        /// The I/O error.
        error: io::Error,
    },
    /// The CA file has no certificate.
    #[error("failed to append certificates from PEM file: \"{0}\"")]
    NoAuthority(String),
    /// Certificate and key do not match, or can't be read.
    #[error("Could not load X509 key pair: {0}")]
    KeyPair(String),
}

/// The TLS configuration for a store.
#[derive(Debug, Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
    server_name: Option<String>,
}

impl TlsFiles {
    /// Reads the files.
    pub fn load(&self) -> Result<Tls, TlsError> {
        let mut roots = RootCertStore::empty();
        if !self.ignores_system {
            // If the system has no CA certificates, only those of the file are trusted.
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        let mut listed = Vec::new();
        if let Some(file) = &self.authority {
            listed = read_authorities(file.as_ref())
                .map_err(|error| TlsError::ReadAuthority { file: file.clone(), error })?;
            let (added, _) = roots.add_parsable_certificates(listed.iter().cloned());
            if added == 0 {
                return Err(TlsError::NoAuthority(file.clone()));
            }
            warn_of_invalid(file.as_ref(), &listed, Purpose::Authorities);
        }
        let failed = |error: &dyn std::fmt::Display| TlsError::KeyPair(error.to_string());
        let provider = swarm_tls::provider();
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| failed(&error))?;
        let builder = if listed.is_empty() {
            builder.with_root_certificates(roots)
        } else {
            let servers = Pinned::servers(listed, roots, provider);
            let servers = Arc::new(servers.map_err(|error| failed(&error))?);
            builder.dangerous().with_custom_certificate_verifier(servers)
        };
        let config = match &self.own {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let text = |file: &String| {
                    swarm_base::read_pem(file)
                        .map_err(|error| failed(&format_args!("{file}: {error}")))
                };
                let chain: Result<Vec<_>, _> =
                    CertificateDer::pem_slice_iter(&text(certificate)?).collect();
                let chain =
                    chain.map_err(|error| failed(&format_args!("{certificate}: {error}")))?;
                warn_of_invalid(certificate.as_ref(), &chain, Purpose::Own);
                let key = PrivateKeyDer::from_pem_slice(&text(key)?)
                    .map_err(|error| failed(&format_args!("{key}: {error}")))?;
                let own = swarm_tls::key_pair(chain, key).map_err(|error| failed(&error))?;
                builder.with_client_cert_resolver(own)
            }
        };
        Ok(Tls { config: Arc::new(config), server_name: self.server_name.clone() })
    }
}

impl Tls {
    /// Sets a protocol to negotiate in the handshake (ALPN), such as `h2`.
    pub(super) fn speaking(&self, protocol: &str) -> Self {
        let mut config = ClientConfig::clone(&self.config);
        config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
        Self { config: Arc::new(config), server_name: self.server_name.clone() }
    }

    /// Performs the TLS handshake with `host:port` on a connection to it.
    pub(super) async fn wrap(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<impl Stream + use<>> {
        let name = self.server_name.clone().unwrap_or_else(|| host_name(host));
        secure(stream, self.config.clone(), &name).await
    }
}

/// The certificates in a file, or in the files of a directory.
fn read_authorities(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    if !path.is_dir() {
        let text = swarm_base::read_pem(path)?;
        let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
        return Ok(read.unwrap_or_default());
    }
    let mut all = Vec::new();
    for entry in path.read_dir()? {
        let file = entry?.path();
        if file.is_file() {
            all.extend(read_authorities(&file)?);
        }
    }
    Ok(all)
}

/// The host of `host:port`, as it appears in a certificate.
fn host_name(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']']).to_owned()
}
