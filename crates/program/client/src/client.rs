//! Sends requests on one connection, so that `ssh` asks for a password only once.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::Empty;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use swarm_http_client::{Sender, read_body, within};
use tokio::process::Child;

use crate::transport::{CertificateExpiry, Connection};
use crate::{Endpoint, Error};

/// A stock manager without a leader answers after 20 s.
const TIMEOUT: Duration = Duration::from_secs(60);
/// `ssh` closes its output a moment before it exits.
const SSH_EXIT_TIMEOUT: Duration = Duration::from_secs(1);
/// A list of 100,000 tasks has about a third of this.
const BODY_BYTES_MAX: usize = 1 << 30;

/// A connection to a daemon.
pub struct Client {
    endpoint: Endpoint,
    sender: Sender<Empty<Bytes>>,
    expiry: CertificateExpiry,
    is_used: bool,
    ssh: Option<Child>,
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

impl Client {
    /// Connects to a daemon.
    pub async fn connect(endpoint: &Endpoint) -> Result<Self, Error> {
        let Connection { stream, expiry, ssh } = Connection::open(endpoint).await?;
        match swarm_http_client::open(stream).await {
            Ok(sender) => {
                Ok(Self { endpoint: endpoint.clone(), sender, expiry, is_used: false, ssh })
            }
            Err(error) => {
                Err(Error::Connect { host: endpoint.url.clone(), source: io::Error::other(error) })
            }
        }
    }

    /// When the certificates of this connection expire.
    pub fn certificate_expiry(&self) -> CertificateExpiry {
        self.expiry
    }

    /// Gets a JSON document.
    pub async fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Error> {
        // A proxy may close the connection after each answer.
        if std::mem::replace(&mut self.is_used, true) && self.sender.ready().await.is_err() {
            *self = Self { is_used: true, ..Self::connect(&self.endpoint).await? };
        }
        let answer = within(TIMEOUT, self.exchange(path)).await;
        if answer.is_err()
            && let Some(ssh) = &mut self.ssh
            && let Ok(status) = within(SSH_EXIT_TIMEOUT, ssh.wait()).await
        {
            let source = io::Error::other(format!("ssh has ended with {status}"));
            return Err(Error::Connect { host: self.endpoint.url.clone(), source });
        }
        let invalid = |source| Error::Answer {
            host: self.endpoint.url.clone(),
            path: path.to_owned(),
            source,
        };
        let (status, body) = answer.map_err(invalid)?;
        if status.is_success() {
            return serde_json::from_slice(&body).map_err(|error| invalid(error.into()));
        }
        let message = match serde_json::from_slice(&body) {
            Ok(Refusal { message }) => message,
            Err(_) => String::from_utf8_lossy(&body).trim().to_owned(),
        };
        Err(Error::Refused { status, message })
    }

    async fn exchange(&mut self, path: &str) -> io::Result<(StatusCode, Bytes)> {
        let request =
            Request::get(path).header(HOST, self.endpoint.address.authority()).body(Empty::new());
        let request = request.map_err(io::Error::other)?;
        self.sender.ready().await.map_err(io::Error::other)?;
        let (head, body) =
            self.sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
        Ok((head.status, read_body(body, BODY_BYTES_MAX).await.map_err(io::Error::other)?))
    }
}
