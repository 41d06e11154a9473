//! Tests TCP with TLS: which certificates clients need.

use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio_rustls::TlsConnector;

use super::Api;
use crate::{ClientCertificates, Listener, Server, TlsError, TlsFiles, server_config};

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::<String>::new()).expect("params");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("key");
        Self(CertifiedIssuer::self_signed(params, key).expect("authority"))
    }

    /// Its own certificate and key, like those from `openssl req -x509` that users use for everything.
    fn own(&self) -> (String, String) {
        (self.0.pem(), self.0.key().serialize_pem())
    }

    /// A certificate for `localhost` and its key, as PEM.
    fn issue(&self) -> (String, String) {
        let key = KeyPair::generate().expect("key");
        let params = CertificateParams::new(vec!["localhost".to_owned()]).expect("params");
        let certificate = params.signed_by(&key, &self.0).expect("certificate");
        (certificate.pem(), key.serialize_pem())
    }
}

fn files(directory: &Path, authority: &Authority) -> TlsFiles {
    let (cert, key) = authority.issue();
    let write = |name: &str, text: &str| {
        let path = directory.join(name);
        std::fs::write(&path, text).expect("write");
        path
    };
    TlsFiles {
        ca_cert: write("ca.pem", &authority.0.pem()),
        cert: write("cert.pem", &cert),
        key: write("key.pem", &key),
    }
}

/// The response to `/_ping` for a client with these credentials; empty if it is refused.
async fn ping(port: u16, authority: &Authority, identity: Option<(String, String)>) -> String {
    let mut roots = RootCertStore::empty();
    roots.add(authority.0.der().clone()).expect("root");
    let provider = Arc::new(swarm_tls::ring_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("versions").with_root_certificates(roots);
    let config = match identity {
        None => builder.with_no_client_auth(),
        Some((cert, key)) => {
            let cert = CertificateDer::from_pem_slice(cert.as_bytes()).expect("certificate");
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("key");
            builder.with_client_auth_cert(vec![cert], key).expect("identity")
        }
    };
    let stream = TcpStream::connect(("127.0.0.1", port)).await.expect("connect");
    let name = ServerName::try_from("localhost").expect("name");
    let Ok(mut stream) = TlsConnector::from(Arc::new(config)).connect(name, stream).await else {
        return String::new();
    };
    let request = b"GET /_ping HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let mut answer = Vec::new();
    if stream.write_all(request).await.is_ok() {
        // A server that refuses the certificate resets the connection instead of answering.
        let _ = stream.read_to_end(&mut answer).await;
    }
    String::from_utf8_lossy_owned(answer)
}

#[tokio::test]
async fn client_certificates_decide_access() {
    let ours = Authority::new();
    let foreign = Authority::new();
    let directory = tempfile::tempdir().expect("directory");
    let files = files(directory.path(), &ours);
    // Whether these clients may connect: without a certificate, with a foreign one, with one of ours, and with our CA's
    // own.
    for (clients, expected) in [
        (ClientCertificates::NotAsked, [true, true, true, true]),
        (ClientCertificates::Optional, [true, false, true, true]),
        (ClientCertificates::Required, [false, false, true, true]),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let port = listener.local_addr().expect("address").port();
        let config = server_config(&files, clients).expect("TLS");
        let (stop, stopped) = oneshot::channel::<()>();
        let server = tokio::spawn(Server::serve(
            vec![Listener::Tls(listener, config)],
            Api::alone().state(),
            async {
                let _ = stopped.await;
            },
        ));
        for (identity, is_accepted) in
            [None, Some(foreign.issue()), Some(ours.issue()), Some(ours.own())]
                .into_iter()
                .zip(expected)
        {
            let known = identity.is_some();
            let answer = ping(port, &ours, identity).await;
            assert_eq!(
                answer.starts_with("HTTP/1.1 200"),
                is_accepted,
                "{clients:?}, certificate {known}: {answer}"
            );
        }
        // A client without TLS gets an explanation.
        let mut plain = TcpStream::connect(("127.0.0.1", port)).await.expect("connect");
        plain.write_all(b"GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("a request");
        let mut answer = String::new();
        plain.read_to_string(&mut answer).await.expect("an answer");
        assert!(answer.starts_with("HTTP/1.0 400 Bad Request\r\n"), "{answer}");
        assert!(answer.ends_with("Client sent an HTTP request to an HTTPS server.\n"), "{answer}");
        drop(stop);
        server.await.expect("server");
    }
}

#[test]
fn errors_name_the_file() {
    let directory = tempfile::tempdir().expect("directory");
    let good = files(directory.path(), &Authority::new());
    let check = |files: TlsFiles, expected: &str| {
        let error = server_config(&files, ClientCertificates::Required).expect_err(expected);
        assert!(error.to_string().contains(expected), "{error}");
    };
    check(TlsFiles { cert: "/nowhere".into(), ..good.clone() }, "could not read TLS file /nowhere");
    check(TlsFiles { key: good.cert.clone(), ..good.clone() }, "could not parse TLS file");
    std::fs::write(directory.path().join("empty.pem"), "").expect("write");
    check(
        TlsFiles { ca_cert: directory.path().join("empty.pem"), ..good.clone() },
        "could not use the CA of",
    );
    let (_, other) = Authority::new().issue();
    std::fs::write(directory.path().join("other.pem"), other).expect("write");
    let files = TlsFiles { key: directory.path().join("other.pem"), ..good };
    std::assert_matches!(
        server_config(&files, ClientCertificates::NotAsked),
        Err(TlsError::Configure(_))
    );
}
