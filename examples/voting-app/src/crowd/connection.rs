//! A voter's connection to the front ends. It is reopened after a failure, and can switch between several addresses.

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONTENT_TYPE, COOKIE, HOST, SET_COOKIE};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use super::resolve;
use crate::ballot::Choice;
use crate::cookie::Voter;

/// A front end that does not answer within this time is considered down.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of an answer. A page is much smaller.
const PAGE_BYTES_MAX: usize = 64 * 1024;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// An invalid plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// The URL is not supported.
    #[error("{0} is not a URL like http://votingapp.local/")]
    Url(String),
    /// A name can't be resolved.
    #[error("find {address}: {source}")]
    Resolve {
        /// The address to resolve.
        address: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The URL has no address.
    #[error("{0} has no address")]
    NoAddress(String),
}

/// A voting page and its addresses.
#[derive(Debug, Clone)]
pub struct Target {
    host: String,
    path: String,
    addresses: Vec<SocketAddr>,
}

impl Target {
    /// Creates the target for a URL. If `addresses` (`host:port`) is not empty, they replace the URL's own address.
    /// Requests still name the URL's host, because a load balancer needs it.
    pub async fn new(url: &str, addresses: &[String]) -> Result<Self, PlanError> {
        let uri: Uri = url.parse().map_err(|_| PlanError::Url(url.into()))?;
        let (Some("http"), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(PlanError::Url(url.into()));
        };
        let own = format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(80));
        let names = if addresses.is_empty() { &[own] } else { addresses };
        let mut found = Vec::new();
        for name in names {
            found.extend(resolve(name).await?);
        }
        if found.is_empty() {
            Err(PlanError::NoAddress(url.into()))
        } else {
            Ok(Self { host: authority.to_string(), path: uri.path().to_owned(), addresses: found })
        }
    }
}

/// A voter's connection.
pub(super) struct Connection {
    target: Target,
    index: usize,
    connection: Option<SendRequest<Full<Bytes>>>,
}

impl Connection {
    /// Distributes the voters over the addresses.
    pub(super) fn new(target: Target, number: u64) -> Self {
        let index = usize::try_from(number).unwrap_or(0) % target.addresses.len();
        Self { target, index, connection: None }
    }

    /// Uses the next address for further attempts, if there is more than one.
    pub(super) fn next_address(&mut self) {
        self.index = (self.index + 1) % self.target.addresses.len();
        self.connection = None;
    }

    /// Sends a vote once. Returns the status, and the voter from the answer's cookie.
    pub(super) async fn cast(
        &mut self,
        voter: &Voter,
        choice: Choice,
    ) -> Result<(StatusCode, Option<Voter>), BoxError> {
        let attempt = tokio::time::timeout(TIMEOUT, self.attempt(voter, choice)).await;
        let outcome = attempt.map_err(BoxError::from).and_then(|outcome| outcome);
        if outcome.is_err() {
            self.connection = None;
        }
        outcome
    }

    async fn attempt(
        &mut self,
        voter: &Voter,
        choice: Choice,
    ) -> Result<(StatusCode, Option<Voter>), BoxError> {
        let request = Request::post(&self.target.path)
            .header(HOST, &self.target.host)
            .header(COOKIE, voter.header())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(Full::from(format!("vote={}", choice.as_str())))?;
        let connection = self.connection().await?;
        connection.ready().await?;
        let response = connection.send_request(request).await?;
        let (head, body) = response.into_parts();
        Limited::new(body, PAGE_BYTES_MAX).collect().await?;
        let cookie = head.headers.get(SET_COOKIE).and_then(|value| value.to_str().ok());
        Ok((head.status, cookie.and_then(Voter::from_header)))
    }

    async fn connection(&mut self) -> Result<&mut SendRequest<Full<Bytes>>, BoxError> {
        if self.connection.as_ref().is_none_or(SendRequest::is_closed) {
            let stream = TcpStream::connect(self.target.addresses[self.index]).await?;
            stream.set_nodelay(true)?;
            let (sender, connection) = handshake(TokioIo::new(stream)).await?;
            tokio::spawn(connection);
            self.connection = Some(sender);
        }
        self.connection.as_mut().ok_or_else(|| "no connection".into())
    }
}
