//! A client for the cluster's Docker API: JSON requests with limits, and the event stream, over TCP, TLS or a Unix
//! socket.

mod address;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, header};
use http_body_util::Empty;
use hyper::body::Incoming;
use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use swarm_http_client::{Stream, dial, open, read_body, secure};
use swarm_tls::{ClientFiles, ClientFilesError};
use thiserror::Error;
use tokio::net::UnixStream;

pub(crate) use address::Address;

/// If the cluster does not accept a connection within this time, it is unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The cluster answers from memory, or asks one engine.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum size of an answer; enough for tens of thousands of containers.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// A request to the cluster failed.
#[derive(Debug, Error)]
pub(crate) enum ClientError {
    #[error("cannot connect to {address}")]
    Connect { address: String, source: io::Error },
    #[error("{address} closed the connection")]
    Broken { address: String, source: hyper::Error },
    #[error("{address} does not respond")]
    TimedOut { address: String },
    #[error("{address} answered {path} with {status}: {message}")]
    Refused { address: String, path: String, status: u16, message: String },
    #[error("{address} does not know what is running: {reason}")]
    NotReady { address: String, reason: &'static str },
    #[error("{address} gave an invalid answer to {path}: {problem}")]
    Invalid { address: String, path: String, problem: String },
}

impl ClientError {
    /// Whether the requested object does not exist.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Returns the message with all its causes.
    pub(crate) fn with_causes(&self) -> String {
        let mut text = self.to_string();
        let mut source = std::error::Error::source(self);
        while let Some(cause) = source {
            text = format!("{text}: {cause}");
            source = cause.source();
        }
        text
    }
}

/// A client for the cluster; cheap to clone.
#[derive(Clone)]
pub(crate) struct Client {
    address: Address,
    tls: Option<Arc<ClientConfig>>,
}

impl Client {
    /// # Errors
    /// [`ClientFilesError`] for unreadable certificates.
    pub(crate) fn new(
        address: Address,
        certificates: Option<&ClientFiles>,
    ) -> Result<Self, ClientFilesError> {
        let config = certificates.map(ClientFiles::config).transpose()?;
        Ok(Self { address, tls: config.map(Arc::new) })
    }

    /// The cluster's own host: the address of ports that are published on all addresses of a single engine.
    pub(crate) fn host(&self) -> &str {
        self.address.host()
    }

    /// Sends a GET request and parses the JSON answer.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        let timed_out = |_| ClientError::TimedOut { address: self.address.to_string() };
        let read = async {
            let body = self.send(path).await?.into_body();
            read_body(body, ANSWER_BYTES_MAX).await.map_err(|error| self.invalid(path, &error))
        };
        let bytes: Bytes =
            tokio::time::timeout(ANSWER_TIMEOUT, read).await.map_err(timed_out)??;
        serde_json::from_slice(&bytes).map_err(|error| self.invalid(path, &error))
    }

    /// Sends a GET request and returns the body as a stream once the response begins.
    pub(crate) async fn stream(&self, path: &str) -> Result<Incoming, ClientError> {
        let timed_out = |_| ClientError::TimedOut { address: self.address.to_string() };
        let sent =
            tokio::time::timeout(ANSWER_TIMEOUT, self.send(path)).await.map_err(timed_out)?;
        Ok(sent?.into_body())
    }

    /// The error for a stream that broke.
    pub(crate) fn broken(&self, source: hyper::Error) -> ClientError {
        ClientError::Broken { address: self.address.to_string(), source }
    }

    /// The error for a cluster that answers, but does not know yet what runs.
    pub(crate) fn not_ready(&self, reason: &'static str) -> ClientError {
        ClientError::NotReady { address: self.address.to_string(), reason }
    }

    async fn send(&self, path: &str) -> Result<Response<Incoming>, ClientError> {
        let failed = |source| ClientError::Connect { address: self.address.to_string(), source };
        let stream = match tokio::time::timeout(CONNECT_TIMEOUT, self.connect()).await {
            Ok(stream) => stream.map_err(failed)?,
            Err(_) => return Err(failed(io::ErrorKind::TimedOut.into())),
        };
        let broken = |error| self.broken(error);
        let mut sender = open(stream).await.map_err(broken)?;
        let mut request = Request::new(Empty::<Bytes>::new());
        *request.uri_mut() = path.parse().map_err(|error| self.invalid(path, &error))?;
        let host = HeaderValue::from_str(self.address.host());
        let host = host.map_err(|error| self.invalid(path, &error))?;
        request.headers_mut().insert(header::HOST, host);
        let response = sender.send_request(request).await.map_err(broken)?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let bytes = read_body(response.into_body(), ANSWER_BYTES_MAX).await.unwrap_or_default();
        Err(ClientError::Refused {
            address: self.address.to_string(),
            path: path.to_owned(),
            status: status.as_u16(),
            message: message(&bytes),
        })
    }

    async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        let (host, port) = match &self.address {
            Address::Unix(path) => return Ok(Box::new(UnixStream::connect(path).await?)),
            Address::Tcp { host, port } => (host, *port),
        };
        let stream = dial((host.as_str(), port)).await?;
        match &self.tls {
            None => Ok(Box::new(stream)),
            Some(config) => Ok(Box::new(secure(stream, config.clone(), host).await?)),
        }
    }

    fn invalid(&self, path: &str, problem: &dyn std::error::Error) -> ClientError {
        let problem = problem.to_string();
        ClientError::Invalid { address: self.address.to_string(), path: path.to_owned(), problem }
    }
}

/// Returns the message in an error's body.
fn message(bytes: &[u8]) -> String {
    let json: Option<serde_json::Value> = serde_json::from_slice(bytes).ok();
    let message = json.as_ref().and_then(|json| json.get("message")?.as_str());
    message.map_or_else(|| String::from_utf8_lossy(bytes).trim().to_owned(), str::to_owned)
}

#[cfg(test)]
mod tests;
