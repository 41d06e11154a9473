//! The manager's TLS configuration: its certificate, for clients and engines alike, and the certificates it trusts.
//!
//! Mirrors docker/swarm's `--tls` (encryption without authentication) and `--tlsverify` (mutual authentication with one
//! CA).

mod engine_verifier;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use swarm_tls::{AnyCertificate, Pinned, Purpose, warn_of_invalid};
use thiserror::Error;

use engine_verifier::EngineVerifier;

/// The PEM files from the flags.
#[derive(Debug, Clone)]
pub(crate) struct TlsFiles {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    /// If set, clients and engines must have a certificate from this CA.
    pub(crate) ca: Option<PathBuf>,
}

/// The TLS configurations for clients of the manager and for connections to engines.
#[derive(Debug, Clone)]
pub(crate) struct Tls {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
}

/// The TLS files can't be used.
#[derive(Debug, Error)]
pub(crate) enum TlsError {
    #[error("Couldn't load X509 key pair ({}, {}): {problem}. Key encrypted?", cert.display(), key.display())]
    KeyPair { cert: PathBuf, key: PathBuf, problem: String },
    #[error("Couldn't read CA certificate: {path}: {problem}", path = path.display())]
    Ca { path: PathBuf, problem: String },
}

impl Tls {
    /// Loads the files.
    ///
    /// # Errors
    /// [`TlsError`], which names the file.
    pub(crate) fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        let key_pair = |problem: String| TlsError::KeyPair {
            cert: files.cert.clone(),
            key: files.key.clone(),
            problem,
        };
        let (chain, key) =
            read_key_pair(&files.cert, &files.key).map_err(|error| key_pair(error.to_string()))?;
        let provider = swarm_tls::provider();
        let roots = files.ca.as_deref().map(read_roots).transpose()?;
        warn_of_invalid(&files.cert, &chain, Purpose::Own);
        if let (Some(path), Some(roots)) = (&files.ca, &roots) {
            warn_of_invalid(path, roots, Purpose::Authorities);
        }
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| key_pair(error.to_string()))?;
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| key_pair(error.to_string()))?;
        let (server, client) = match (roots, &files.ca) {
            (Some(roots), Some(path)) => {
                let refused = |problem: String| TlsError::Ca { path: path.clone(), problem };
                let clients = WebPkiClientVerifier::builder_with_provider(
                    Arc::new(store(path, &roots)?),
                    provider.clone(),
                );
                let clients = clients.build().map_err(|error| refused(error.to_string()))?;
                let clients = Arc::new(Pinned::new(roots.clone(), clients));
                let engines = EngineVerifier::new(roots, provider);
                let engines = Arc::new(engines.map_err(|error| refused(error.to_string()))?);
                let client = client.dangerous().with_custom_certificate_verifier(engines);
                (server.with_client_cert_verifier(clients), client)
            }
            _ => (
                server.with_no_client_auth(),
                client
                    .dangerous()
                    .with_custom_certificate_verifier(Arc::new(AnyCertificate::new(&provider))),
            ),
        };
        let own = swarm_tls::key_pair(chain, key).map_err(|error| key_pair(error.to_string()))?;
        let mut server = server.with_cert_resolver(own.clone());
        server.alpn_protocols = vec![b"http/1.1".to_vec()];
        let client = client.with_client_cert_resolver(own);
        Ok(Self { server: Arc::new(server), client: Arc::new(client) })
    }
}

fn read_key_pair(
    cert: &Path,
    key: &Path,
) -> io::Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
    let named = |path: &Path, problem: &dyn std::fmt::Display| {
        io::Error::other(format!("{}: {problem}", path.display()))
    };
    let text = |path: &Path| swarm_base::read_pem(path).map_err(|error| named(path, &error));
    let chain = certificates(&text(cert)?).map_err(|error| named(cert, &error))?;
    let key_text = text(key)?;
    let key = PrivateKeyDer::from_pem_slice(&key_text).map_err(|error| named(key, &error))?;
    Ok((chain, key))
}

fn read_roots(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let refused =
        |error: io::Error| TlsError::Ca { path: path.to_owned(), problem: error.to_string() };
    certificates(&swarm_base::read_pem(path).map_err(refused)?).map_err(refused)
}

fn store(path: &Path, roots: &[CertificateDer<'static>]) -> Result<RootCertStore, TlsError> {
    let mut store = RootCertStore::empty();
    for root in roots {
        let refused = |problem: String| TlsError::Ca { path: path.to_owned(), problem };
        store.add(root.clone()).map_err(|error| refused(error.to_string()))?;
    }
    Ok(store)
}

/// Parses the certificates of a PEM file. There must be at least one.
fn certificates(text: &[u8]) -> io::Result<Vec<CertificateDer<'static>>> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    let all = all.map_err(io::Error::other)?;
    if all.is_empty() { Err(io::Error::other("there is no certificate in it")) } else { Ok(all) }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn bad_files_are_named() {
        let directory = std::env::temp_dir().join(format!("swarm-tls-{}", std::process::id()));
        fs::create_dir_all(&directory).expect("a directory");
        let write = |name: &str, text: &str| {
            let path = directory.join(name);
            fs::write(&path, text).expect("write");
            path
        };
        let pair = || {
            let key = rcgen::KeyPair::generate().expect("a key");
            let params = rcgen::CertificateParams::new(vec!["a".to_owned()]).expect("params");
            (params.self_signed(&key).expect("a certificate").pem(), key.serialize_pem())
        };
        let (cert, key) = pair();
        let (_, other) = pair();
        let files = |ca: Option<&PathBuf>| TlsFiles {
            cert: write("cert.pem", &cert),
            key: write("key.pem", &key),
            ca: ca.cloned(),
        };
        let empty = write("empty.pem", "");
        Tls::load(&files(None)).expect("good files");
        Tls::load(&files(Some(&files(None).cert))).expect("good files and a CA");
        for (files, expect) in [
            (
                TlsFiles { cert: directory.join("none"), ..files(None) },
                "Couldn't load X509 key pair",
            ),
            (TlsFiles { key: empty.clone(), ..files(None) }, "Key encrypted?"),
            (TlsFiles { key: write("other.pem", &other), ..files(None) }, "Key encrypted?"),
            (files(Some(&empty)), "there is no certificate in it"),
            (files(Some(&directory.join("none"))), "Couldn't read CA certificate: "),
        ] {
            let said = Tls::load(&files).expect_err("refused").to_string();
            assert!(said.contains(expect), "{said}");
        }
        let _ = fs::remove_dir_all(&directory);
    }

    #[tokio::test]
    async fn one_self_signed_certificate_may_be_everybodys() {
        let directory = std::env::temp_dir().join(format!("swarm-tls-one-{}", std::process::id()));
        fs::create_dir_all(&directory).expect("a directory");
        let load = |name: &str, ca: &str| {
            let key = key();
            let mut params = params(name, &["engine-1"]);
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            let cert = params.self_signed(&key).expect("a certificate");
            let cert_file = directory.join(format!("{name}.pem"));
            let key_file = directory.join(format!("{name}-key.pem"));
            fs::write(&cert_file, cert.pem()).expect("write");
            fs::write(&key_file, key.serialize_pem()).expect("write");
            let ca = Some(directory.join(format!("{ca}.pem")));
            Tls::load(&TlsFiles { cert: cert_file, key: key_file, ca }).expect("good files")
        };
        let own = load("own", "own");
        let stranger = load("stranger", "own");
        for (client, server, expect) in
            [(&own, &own, true), (&own, &stranger, false), (&stranger, &own, false)]
        {
            let (near, far) = tokio::io::duplex(1 << 16);
            let accepting = tokio_rustls::TlsAcceptor::from(server.server.clone()).accept(far);
            let name = rustls_pki_types::ServerName::try_from("engine-1").expect("a name");
            let connecting = tokio_rustls::TlsConnector::from(client.client.clone());
            // In TLS 1.3, the client finishes the handshake before the server has verified its certificate.
            let (accepted, connected) = tokio::join!(accepting, connecting.connect(name, near));
            assert_eq!(accepted.is_ok() && connected.is_ok(), expect);
        }
        let _ = fs::remove_dir_all(&directory);
    }

    #[tokio::test]
    async fn engines_may_be_named_by_their_common_name_alone() {
        let directory =
            std::env::temp_dir().join(format!("swarm-tls-names-{}", std::process::id()));
        fs::create_dir_all(&directory).expect("a directory");
        let authority = |name: &str| {
            let mut params = params(name, &[]);
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            rcgen::CertifiedIssuer::self_signed(params, key()).expect("an authority")
        };
        let own = authority("own");
        let other = authority("other");
        let load = |ca: &rcgen::CertifiedIssuer<'_, rcgen::KeyPair>, name: &str, names: &[&str]| {
            let key = key();
            let cert = params(name, names).signed_by(&key, ca).expect("a certificate");
            let write = |file: &str, text: String| {
                fs::write(directory.join(file), text).expect("write");
                directory.join(file)
            };
            let ca = Some(write("ca.pem", own.pem()));
            let cert = write("cert.pem", cert.pem());
            let key = write("key.pem", key.serialize_pem());
            Tls::load(&TlsFiles { cert, key, ca }).expect("good files")
        };
        let manager = load(&own, "manager", &[]);
        for (authority, name, names, dialled, expect) in [
            (&own, "engine-1", &[][..], "engine-1", true),
            (&own, "Engine-1", &[], "engine-1", true),
            (&own, "10.0.0.1", &[], "10.0.0.1", true),
            (&own, "10.0.0.1", &[], "10.0.0.2", false),
            (&own, "engine-1", &[], "engine-2", false),
            // The common name is ignored if the certificate has other names.
            (&own, "engine-1", &["x"], "engine-1", false),
            (&own, "engine-1", &["x"], "x", true),
            (&other, "engine-1", &[], "engine-1", false),
        ] {
            let engine = load(authority, name, names);
            let (near, far) = tokio::io::duplex(1 << 16);
            let accepting =
                tokio::spawn(tokio_rustls::TlsAcceptor::from(engine.server).accept(far));
            let dialled = rustls_pki_types::ServerName::try_from(dialled).expect("a name");
            let connecting = tokio_rustls::TlsConnector::from(manager.client.clone());
            let connected = connecting.connect(dialled.clone(), near).await;
            assert_eq!(connected.is_ok(), expect, "{name} {names:?} as {dialled:?}");
            drop(connected);
            let _ = accepting.await;
        }
        let _ = fs::remove_dir_all(&directory);
    }

    fn key() -> rcgen::KeyPair {
        rcgen::KeyPair::generate().expect("a key")
    }

    fn params(name: &str, names: &[&str]) -> rcgen::CertificateParams {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let mut params = rcgen::CertificateParams::new(names).expect("params");
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params
    }
}
