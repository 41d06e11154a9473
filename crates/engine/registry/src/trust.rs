//! Which server certificates are trusted for a registry, and which client certificate it gets.
//!
//! Mirrors docs.docker.com, "Verify repository client with certificates": in addition to the system's CAs, those in
//! `certs.d/HOST:PORT/*.crt` are trusted, and each `*.cert` with its `*.key` is a client certificate.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use swarm_base::error::{Error, Result};
use swarm_tls::{AnyCertificate, ClientCertificates, Pinned};

use super::endpoint::Endpoint;

/// The TLS configuration of a client for `endpoint`, with the certificates in `directory`.
pub(super) fn config(endpoint: &Endpoint, directory: &Path) -> Result<ClientConfig> {
    let failed = |error: &dyn Display| {
        Error::system(format!("prepare for registry {}: {error}", endpoint.host))
    };
    let provider = swarm_tls::provider();

    // A registry reached in plain text may redirect to TLS, which can't be trusted more than the registry itself.
    let verifier: Arc<dyn ServerCertVerifier> = if endpoint.tls && endpoint.verify {
        let listed = authorities(directory)?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() && listed.is_empty() {
            let directory = directory.display();
            return Err(failed(&format_args!(
                "this machine trusts no certificate authority, and {directory} has none"
            )));
        }
        let servers = Pinned::servers(listed, roots, provider.clone());
        Arc::new(servers.map_err(|error| failed(&error))?)
    } else {
        Arc::new(AnyCertificate::new(&provider))
    };

    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| failed(&error))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let own =
        if endpoint.tls { client_certificates(directory)? } else { ClientCertificates::default() };
    let mut config = builder.with_client_cert_resolver(Arc::new(own));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

fn authorities(directory: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let mut all = Vec::new();
    for file in files(directory, "crt") {
        all.extend(certificates(&file)?);
    }
    Ok(all)
}

fn client_certificates(directory: &Path) -> Result<ClientCertificates> {
    let mut all = ClientCertificates::default();
    for file in files(directory, "cert") {
        let key = file.with_extension("key");
        if !key.exists() {
            return Err(Error::system(format!(
                "missing key {} for client certificate {}. CA certificates must use the extension .crt",
                key.display(),
                file.display()
            )));
        }

        all.add(certificates(&file)?, private_key(&key)?).map_err(|error| {
            let cause = match error {
                rustls::Error::InconsistentKeys(_) => {
                    "private key does not match public key".to_owned()
                }
                rustls::Error::General(text) => text,
                other => other.to_string(),
            };
            Error::system(format!(
                "could not use {} with {}: {cause}",
                file.display(),
                key.display()
            ))
        })?;
    }
    Ok(all)
}

fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>> {
    let text = text(file)?;
    PrivateKeyDer::from_pem_slice(&text).map_err(|error| {
        if String::from_utf8_lossy(&text).contains("ENCRYPTED") {
            return unreadable(file, &"it has a passphrase; remove that with `openssl pkey`");
        }
        unreadable(file, &error)
    })
}

/// The certificates in a file. Like Go, this skips damaged blocks, and only the file of a client must have one.
fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let found: Vec<_> = CertificateDer::pem_slice_iter(&text(file)?).flatten().collect();
    if found.is_empty() && file.extension().is_some_and(|extension| extension == "cert") {
        return Err(unreadable(file, &"it has no certificate in PEM format"));
    }
    if found.is_empty() {
        let file = file.display();
        tracing::warn!(%file, "no certificate in PEM format; `openssl x509 -inform der` converts DER");
    }
    Ok(found)
}

fn text(file: &Path) -> Result<Vec<u8>> {
    swarm_base::read_pem(file).map_err(|error| unreadable(file, &error))
}

fn unreadable(file: &Path, error: &dyn Display) -> Error {
    Error::system(format!("could not read {}: {error}", file.display()))
}

/// The directory's files with an extension, sorted by name; none if the registry has no directory.
fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|own| own == extension));
    files.sort();
    files
}
