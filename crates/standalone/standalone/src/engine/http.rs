//! HTTP client for one engine: JSON requests with limits, and forwarded client requests, upgrades included.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::IntoResponse as _;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use parking_lot::Mutex;
use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarm_http_client::read_body;

use super::EngineError;
use super::api_versions::ApiVersions;
use super::connect::{Connections, Sender, Unsent};
use super::error::message;
use super::join::{Cut, join};
use super::loss::{Loss, Lost, UntilLost};
use crate::leadership::Leadership;
use crate::text::{causes, shown};

/// Maximum size of an answer that is read as a whole. Ten thousand containers take half of it.
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// Minimum JSON size per value, averaged over a whole answer. In memory, a value takes more.
const VALUE_BYTES_MIN: usize = 16;
/// Maximum length of the problem in an [`EngineError::Nonsense`].
const PROBLEM_CHARS_MAX: usize = 300;
/// Maximum size of an error answer, and the time limit to read it.
const ERROR_BYTES_MAX: usize = 64 << 10;
const ERROR_TIMEOUT: Duration = Duration::from_secs(10);

/// Time and size limits of an answer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) time: Duration,
    pub(crate) bytes: usize,
}

impl From<Duration> for Bounds {
    fn from(time: Duration) -> Self {
        Self { time, bytes: ANSWER_BYTES_MAX }
    }
}

/// A new connection on which nothing was sent yet.
#[derive(Debug)]
pub(crate) struct Reached(Sender);

/// An engine, or another manager, to send requests to.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    connections: Arc<Connections>,
    loss: Arc<Loss>,
    /// Leadership of the manager that sends the requests: while it is not the primary, it sends no changes.
    leadership: Leadership,
    /// `None` until an engine has named them, and for a manager, which serves every version.
    api_versions: Arc<Mutex<Option<ApiVersions>>>,
}

impl Target {
    /// Uses TLS if a configuration is given.
    pub(crate) fn new(addr: impl Into<String>, tls: Option<Arc<ClientConfig>>) -> Self {
        let connections = Arc::new(Connections::new(addr.into(), tls));
        Self {
            connections,
            loss: Arc::default(),
            leadership: Leadership::default(),
            api_versions: Arc::default(),
        }
    }

    /// Sends changes only while the manager is the primary.
    pub(crate) fn obeying(mut self, leadership: Leadership) -> Self {
        self.leadership = leadership;
        self
    }

    /// From now on, requests go out under one of these versions.
    pub(super) fn serves(&self, versions: ApiVersions) {
        *self.api_versions.lock() = Some(versions);
    }

    pub(crate) fn api_versions(&self) -> Option<ApiVersions> {
        *self.api_versions.lock()
    }

    /// `host:port`
    pub(crate) fn addr(&self) -> &str {
        self.connections.addr()
    }

    /// Whether the target runs on this machine.
    pub(crate) fn is_beside(&self) -> bool {
        self.connections.is_beside()
    }

    /// Whether the target's machine answers, but refuses connections.
    pub(crate) fn refuses(&self) -> bool {
        self.connections.refuses()
    }

    /// Marks the engine as lost: pending and new requests fail until it [is back](Self::is_back).
    pub(crate) fn give_up(&self) {
        self.connections.clear();
        self.loss.begin();
    }

    /// Marks the engine as answering again.
    pub(crate) fn is_back(&self) {
        self.loss.end();
    }

    /// Pings the target, even if it is lost.
    pub(crate) async fn ping(&self, bounds: Bounds) -> Result<Bytes, EngineError> {
        let asking = self.read_all(Method::GET, "/_ping", HeaderMap::new(), None, bounds.bytes);
        let asked = tokio::time::timeout(bounds.time, asking).await;
        asked.unwrap_or_else(|_| Err(self.silent()))
    }

    /// Sends a GET request and parses the JSON answer.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        bounds: impl Into<Bounds>,
    ) -> Result<T, EngineError> {
        self.ask(Method::GET, path, HeaderMap::new(), None, bounds).await
    }

    /// Sends a request with an optional JSON body, and parses the JSON answer. An empty answer is null.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Option<String>,
        bounds: impl Into<Bounds>,
    ) -> Result<T, EngineError> {
        let bounds = bounds.into();
        let bytes = self.read(method, path, headers, body, bounds).await?;
        self.parse(&bytes, bounds)
    }

    /// Parses an answer as JSON.
    ///
    /// # Errors
    /// [`EngineError::Nonsense`], also if the answer has far more values than its size limit suggests.
    pub(crate) fn parse<T: DeserializeOwned>(
        &self,
        bytes: &[u8],
        bounds: Bounds,
    ) -> Result<T, EngineError> {
        let begins = |byte: &&u8| matches!(byte, b',' | b'[' | b'{');
        if bytes.iter().filter(begins).count() > bounds.bytes / VALUE_BYTES_MIN {
            return Err(self.nonsense("too many values"));
        }
        let bytes = if bytes.trim_ascii().is_empty() { b"null".as_slice() } else { bytes };
        serde_json::from_slice(bytes).map_err(|error| self.nonsense(error))
    }

    /// Sends a request and reads the whole answer, within the time limit and as long as the engine is not lost.
    pub(crate) async fn read(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Option<String>,
        bounds: Bounds,
    ) -> Result<Bytes, EngineError> {
        let reading = self.until_lost(self.read_all(method, path, headers, body, bounds.bytes));
        let read = tokio::time::timeout(bounds.time, reading).await;
        read.unwrap_or_else(|_| Err(self.silent()))
    }

    async fn read_all(
        &self,
        method: Method,
        path: &str,
        mut headers: HeaderMap,
        body: Option<String>,
        bytes_max: usize,
    ) -> Result<Bytes, EngineError> {
        let body = body.map(Bytes::from);
        if body.is_some() {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        let uri: Uri = path.parse().map_err(|error| self.nonsense(error))?;
        let request = || {
            let mut request = Request::new(Body::new(Full::new(body.clone().unwrap_or_default())));
            *request.method_mut() = method.clone();
            *request.uri_mut() = uri.clone();
            *request.headers_mut() = headers.clone();
            request
        };
        let mut kept = None;
        // A read can be repeated. For a change, it would be unknown whether the first attempt took effect.
        if method == Method::GET
            && let Some(mut sender) = self.connections.kept().await
            && let Ok(response) = self.send_on(&mut sender, request()).await
        {
            kept = Some((sender, response));
        }
        let (sender, response) = match kept {
            Some(kept) => kept,
            None => {
                let mut sender = self.connections.make(Unsent::of(&method, &headers)).await?;
                // Only the engine can be at fault here. But a change that was sent may have taken effect.
                let is_question = method == Method::GET;
                let sent = self.send_on(&mut sender, request()).await;
                let response = sent.map_err(|error| match error {
                    EngineError::Broken { addr, problem } if is_question => {
                        EngineError::Unreachable { addr, problem }
                    }
                    other => other,
                })?;
                (sender, response)
            }
        };
        let status = response.status();
        let body = read_body(response.into_body(), bytes_max).await;
        let bytes = body.map_err(|error| self.nonsense(error))?;
        self.connections.keep(sender);
        if status.is_client_error() || status.is_server_error() {
            return Err(EngineError::Refused { status, message: message(&bytes) });
        }
        Ok(bytes)
    }

    /// The error that an unsuccessful answer reports.
    pub(crate) async fn refusal(&self, response: Response<Incoming>) -> EngineError {
        let status = response.status();
        let body = read_body(response.into_body(), ERROR_BYTES_MAX);
        match tokio::time::timeout(ERROR_TIMEOUT, body).await {
            Err(_) => self.silent(),
            Ok(Err(error)) => self.nonsense(error),
            Ok(Ok(body)) => EngineError::Refused { status, message: message(&body) },
        }
    }

    /// Sends a request whose answer is a stream of messages, and reads the stream to its end.
    ///
    /// # Errors
    /// [`EngineError`]. An error in the stream counts as an answer with status 500, or 404 if something was not found.
    pub(crate) async fn lines(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        limit: Duration,
    ) -> Result<(), EngineError> {
        let bytes = self.read(method, path, headers, None, limit.into()).await?;
        let lines = serde_json::Deserializer::from_slice(&bytes).into_iter::<Value>();
        let failed = lines.map_while(Result::ok).find_map(|line| line.get("error").cloned());
        match failed {
            None => Ok(()),
            Some(error) => {
                let message = error.as_str().unwrap_or_default().to_owned();
                let status = if message.contains("not found") || message.contains("does not exist")
                {
                    StatusCode::NOT_FOUND
                } else {
                    StatusCode::INTERNAL_SERVER_ERROR
                };
                Err(EngineError::Refused { status, message })
            }
        }
    }

    /// Sends a request on a new connection and returns once the answer's head arrives. Fails if the engine is lost.
    pub(crate) async fn send(
        &self,
        request: Request<Body>,
    ) -> Result<Response<Incoming>, EngineError> {
        self.until_lost(async {
            let unsent = Unsent::of(request.method(), request.headers());
            let mut sender = self.connections.make(unsent).await?;
            self.send_on(&mut sender, request).await
        })
        .await
    }

    async fn send_on(
        &self,
        sender: &mut Sender,
        mut request: Request<Body>,
    ) -> Result<Response<Incoming>, EngineError> {
        if !request.method().is_safe() && !self.leadership.is_primary() {
            return Err(EngineError::NotPrimary);
        }
        let host = HeaderValue::from_str(self.addr()).map_err(|error| self.nonsense(error))?;
        request.headers_mut().insert(header::HOST, host);
        let versions = self.api_versions();
        let path = request.uri().path_and_query().map_or("", |path| path.as_str());
        if let Some(adapted) = versions.and_then(|versions| versions.adapt(path)) {
            *request.uri_mut() = adapted.parse().map_err(|error| self.nonsense(error))?;
        }
        let sent = sender.send_request(request).await;
        sent.map_err(|error| EngineError::Broken {
            addr: self.addr().to_owned(),
            problem: causes(&error),
        })
    }

    async fn until_lost<T>(
        &self,
        work: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T, EngineError> {
        let lost = self.loss.token();
        tokio::select! {
            biased;
            () = lost.cancelled() => Err(self.silent()),
            done = work => done,
        }
    }

    /// Opens a connection without sending anything.
    pub(crate) async fn reach(&self, unsent: Unsent) -> Result<Reached, EngineError> {
        self.connections.make(unsent).await.map(Reached)
    }

    /// Forwards a client's request and returns the answer. Streams run both ways until they end or the engine is lost.
    pub(crate) async fn forward(
        &self,
        request: Request<Body>,
        path_and_query: &str,
    ) -> Result<Response<Body>, EngineError> {
        let unsent = Unsent::of(request.method(), request.headers());
        let reached = self.until_lost(self.reach(unsent)).await?;
        let lost = self.loss.token().cancelled_owned();
        self.until_lost(self.forward_on(reached, request, path_and_query, lost, None)).await
    }

    /// Like [`Target::forward`], on a connection that is already open. The answer breaks off when `lost` completes. For
    /// an upgraded connection, `cut` then tells whether it ended because the target was lost.
    pub(crate) async fn forward_on(
        &self,
        mut reached: Reached,
        mut request: Request<Body>,
        path_and_query: &str,
        lost: impl Future<Output = ()> + Send + 'static,
        cut: Option<Cut>,
    ) -> Result<Response<Body>, EngineError> {
        let mut lost: Lost = Box::pin(lost);
        *request.uri_mut() = path_and_query.parse::<Uri>().map_err(|error| self.nonsense(error))?;
        let wants_upgrade = request.headers().contains_key(header::UPGRADE);
        let client = wants_upgrade.then(|| hyper::upgrade::on(&mut request));
        if !wants_upgrade {
            request.headers_mut().remove(header::CONNECTION);
        }
        // This manager has already told the client to continue.
        request.headers_mut().remove(header::EXPECT);
        let mut response = self.send_on(&mut reached.0, request).await?;
        if let Some(client) = client
            && response.status() == StatusCode::SWITCHING_PROTOCOLS
        {
            let engine = hyper::upgrade::on(&mut response);
            let joined = join(client, engine, cut.clone().map(|cut| (self.clone(), cut)));
            let lost = std::mem::replace(&mut lost, Box::pin(std::future::pending()));
            tokio::spawn(async move {
                let mut joined = std::pin::pin!(joined);
                tokio::select! {
                    () = &mut joined => {}
                    // Set this before the client sees the end.
                    () = lost => cut.iter().for_each(|cut| cut.set(true)),
                }
            });
        }
        let (mut parts, body) = response.into_parts();
        if parts.status != StatusCode::SWITCHING_PROTOCOLS {
            parts.headers.remove(header::CONNECTION);
        }
        parts.headers.remove(header::TRANSFER_ENCODING);
        let body = Body::new(UntilLost::new(body, lost));
        Ok((parts, body).into_response())
    }

    pub(super) fn silent(&self) -> EngineError {
        EngineError::Silent { addr: self.addr().to_owned() }
    }

    /// The error for an answer that makes no sense.
    pub(crate) fn nonsense(&self, problem: impl ToString) -> EngineError {
        let problem = shown(&problem.to_string(), PROBLEM_CHARS_MAX);
        EngineError::Nonsense { addr: self.addr().to_owned(), problem }
    }
}
