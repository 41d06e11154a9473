//! Connects to a daemon: over a unix socket, TCP, TLS, or the `ssh` command.

use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_http_client::{Stream, dial, secure, within};
use swarm_tls::certificate_expiry;
use tokio::net::{TcpStream, UnixStream};
use tokio::process::{Child, Command};

use crate::address::{Address, Ssh};
use crate::{Endpoint, Error};

const PLAIN_PORT: u16 = 2375;
const TLS_PORT: u16 = 2376;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// When the certificates of a connection with TLS expire.
#[derive(Debug, Clone, Copy, Default)]
pub struct CertificateExpiry {
    /// The daemon's certificate.
    pub server: Option<SystemTime>,
    /// The user's certificate.
    pub client: Option<SystemTime>,
}

pub(crate) struct Connection {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) expiry: CertificateExpiry,
    /// Dropping it ends the process.
    pub(crate) ssh: Option<Child>,
}

impl Connection {
    pub(crate) async fn open(endpoint: &Endpoint) -> Result<Self, Error> {
        let opened = match (&endpoint.address, &endpoint.tls) {
            (Address::Unix(path), _) => UnixStream::connect(path).await.map(Self::over),
            (Address::Ssh(target), _) => Self::over_ssh(target),
            (Address::Tcp { host, port }, None) => {
                within(CONNECT_TIMEOUT, dial_with_keepalive(host, port.unwrap_or(PLAIN_PORT)))
                    .await
                    .map(Self::over)
            }
            (Address::Tcp { host, port }, Some(files)) => {
                let config = Arc::new(files.config()?);
                let secured = async {
                    secure(dial_with_keepalive(host, port.unwrap_or(TLS_PORT)).await?, config, host)
                        .await
                };
                within(CONNECT_TIMEOUT, secured).await.map(|stream| {
                    let theirs = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                    let theirs =
                        theirs.map(|der| pem::encode(&pem::Pem::new("CERTIFICATE", der.to_vec())));
                    let ours =
                        files.pair.as_ref().and_then(|(path, _)| swarm_base::read_pem(path).ok());
                    let expiry = CertificateExpiry {
                        server: theirs.and_then(|pem| certificate_expiry(pem.as_bytes())),
                        client: ours.and_then(|pem| certificate_expiry(&pem)),
                    };
                    Self { expiry, ..Self::over(stream) }
                })
            }
        };
        let host = endpoint.url.clone();
        opened.map_err(|source| match (&endpoint.address, source.kind()) {
            (Address::Unix(_), io::ErrorKind::PermissionDenied) => Error::Denied { host },
            _ => Error::Connect { host, source },
        })
    }

    pub(crate) fn over(stream: impl Stream) -> Self {
        Self { stream: Box::new(stream), expiry: CertificateExpiry::default(), ssh: None }
    }

    /// `ssh` prints its own questions and errors.
    fn over_ssh(Ssh { user, host, port, socket }: &Ssh) -> io::Result<Self> {
        let mut ssh = Command::new("ssh")
            .args(["-T", "-o", &format!("ConnectTimeout={}", CONNECT_TIMEOUT.as_secs())])
            .args(["-o", "ServerAliveInterval=15"])
            .args(user.iter().flat_map(|user| ["-l", user.as_str()]))
            .args(port.map(|port| format!("-p{port}")))
            .args(["--", host.as_str(), "docker"])
            .args(socket.iter().map(|socket| format!("--host=unix://{socket}")))
            .args(["system", "dial-stdio"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| io::Error::other(format!("can't run ssh: {error}")))?;
        let (output, input) = ssh.stdout.take().zip(ssh.stdin.take()).expect("both are pipes");
        Ok(Self { ssh: Some(ssh), ..Self::over(tokio::io::join(output, input)) })
    }
}

/// A quiet stream of logs or a terminal would otherwise never notice that the daemon has dropped the connection.
async fn dial_with_keepalive(host: &str, port: u16) -> io::Result<TcpStream> {
    dial((host, port)).await.inspect(swarm_http::connection::prepare)
}
