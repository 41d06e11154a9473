//! Requests to one Consul agent.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use serde::de::DeserializeOwned;
use swarm_http_client::{Stream, dial, fetch, within};

use super::super::tls::Tls;
use super::super::{ANSWER_BYTES_MAX, CONNECT_TIMEOUT, StoreError};
use swarm_base::log::causes;

/// A client of one agent.
#[derive(Debug)]
pub(super) struct Client {
    addr: String,
    tls: Option<Tls>,
    /// The credentials and the host, sent with every request.
    headers: HeaderMap,
}

/// A response.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: StatusCode,
    /// The `X-Consul-Index` of the response; blocking queries wait for a higher one.
    pub(super) index: u64,
    body: Bytes,
    /// The path of the request, without its query.
    path: String,
    store: String,
}

impl Answer {
    /// Returns the response unless it is an error.
    pub(super) fn accepted(self) -> Result<Self, StoreError> {
        if self.status.is_success() {
            return Ok(self);
        }
        let said = String::from_utf8_lossy(&self.body);
        let mut problem =
            format!("Unexpected response code: {} ({})", self.status.as_u16(), said.trim());
        if self.status == StatusCode::FORBIDDEN {
            let advice = "set CONSUL_HTTP_TOKEN to a token whose policy allows it";
            problem = format!("{problem} for {}: {advice}", self.path);
        } else if said.contains("HTTP request to an HTTPS server") {
            problem.push_str(": set CONSUL_HTTP_SSL=true");
        }
        // An agent without a leader responds with a server error, but so does one that finds a request invalid.
        let is_invalid = said.contains("invalid") || said.contains("Invalid");
        let is_temporary = self.status == StatusCode::TOO_MANY_REQUESTS
            || (self.status.is_server_error() && !is_invalid);
        if is_temporary {
            return Err(StoreError::Unavailable { store: self.store, problem });
        }
        Err(StoreError::Refused { store: self.store, problem })
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, StoreError> {
        serde_json::from_slice(&self.body).map_err(|error| self.nonsense(&error.to_string()))
    }

    pub(super) fn nonsense(&self, problem: &str) -> StoreError {
        StoreError::Nonsense { store: self.store.clone(), problem: problem.to_owned() }
    }
}

impl Client {
    pub(super) fn new(addr: &str, tls: Option<Tls>, credentials: &HeaderMap) -> Self {
        let mut headers = credentials.clone();
        if let Ok(host) = HeaderValue::from_str(addr) {
            headers.insert(header::HOST, host);
        }
        Self { addr: addr.to_owned(), tls, headers }
    }

    /// Sends a request and reads the response.
    pub(super) async fn ask(
        &self,
        method: Method,
        path: &str,
        body: &str,
        limit: Duration,
    ) -> Result<Answer, StoreError> {
        let late = || self.unavailable("it does not answer");
        tokio::time::timeout(limit, self.exchange(method, path, body))
            .await
            .unwrap_or_else(|_| Err(late()))
    }

    async fn exchange(&self, method: Method, path: &str, body: &str) -> Result<Answer, StoreError> {
        let failed = |error: &dyn std::error::Error| self.unavailable(&causes(error));
        let stream = self.connect().await.map_err(|error| failed(&error))?;
        let mut request = Request::new(Bytes::copy_from_slice(body.as_bytes()));
        *request.method_mut() = method;
        *request.uri_mut() = path.parse().map_err(|error: http::uri::InvalidUri| failed(&error))?;
        *request.headers_mut() = self.headers.clone();
        let response =
            fetch(stream, request, ANSWER_BYTES_MAX).await.map_err(|error| failed(&error))?;
        let status = response.status();
        let index = response.headers().get("X-Consul-Index");
        let index = index.and_then(|index| index.to_str().ok()?.parse().ok()).unwrap_or_default();
        let path = path.split_once('?').map_or(path, |(path, _)| path).to_owned();
        Ok(Answer { status, index, body: response.into_body(), path, store: self.name() })
    }

    async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        let stream = within(CONNECT_TIMEOUT, dial(&self.addr)).await?;
        Ok(match &self.tls {
            Some(tls) => Box::new(tls.wrap(&self.addr, stream).await?),
            None => Box::new(stream),
        })
    }

    fn name(&self) -> String {
        format!("consul at {}", self.addr)
    }

    fn unavailable(&self, problem: &str) -> StoreError {
        StoreError::Unavailable { store: self.name(), problem: problem.to_owned() }
    }
}
