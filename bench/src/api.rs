//! A Docker API client with one keep-alive connection to a Unix socket.
//!
//! The docker CLI is not used, because starting it takes longer than what is measured.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixStream;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The newest API version that docker.io 20.10 supports.
const VERSION: &str = "/v1.41";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A single connection.
#[derive(Debug)]
pub(crate) struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    /// Connects. Must be called within a runtime, which then drives the connection.
    pub(crate) async fn open(socket: &Path) -> Result<Self> {
        let stream = UnixStream::connect(socket).await.context("connect to the engine")?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Sends a request and returns the complete answer. An error status is an error.
    pub(crate) async fn send(&mut self, method: Method, path: &str, body: Bytes) -> Result<Bytes> {
        timeout(REQUEST_TIMEOUT, self.exchange(method, path, body))
            .await
            .with_context(|| format!("{path} took longer than {REQUEST_TIMEOUT:?}"))?
    }

    async fn exchange(&mut self, method: Method, path: &str, body: Bytes) -> Result<Bytes> {
        self.0.ready().await?;
        let request = Request::builder()
            .method(method)
            .uri(format!("{VERSION}{path}"))
            .header("Host", "engine")
            .header("Content-Type", "application/json")
            .body(Full::new(body))?;
        let response = self.0.send_request(request).await?;
        let status = response.status();
        let answer = response.into_body().collect().await?.to_bytes();
        if status.is_client_error() || status.is_server_error() {
            bail!("{path}: {status}: {}", String::from_utf8_lossy(&answer));
        }
        Ok(answer)
    }
}

/// Sends `GET` requests all at once, each on its own connection. Returns the answers in any order.
pub(crate) fn read_all(socket: &Path, paths: &[String]) -> Result<Vec<Bytes>> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut requests = JoinSet::new();
        for path in paths {
            let mut connection = Connection::open(socket).await?;
            let path = path.clone();
            requests.spawn(async move { connection.send(Method::GET, &path, Bytes::new()).await });
        }
        requests.join_all().await.into_iter().collect()
    })
}

/// A connection for sequential code.
#[derive(Debug)]
pub(crate) struct Client {
    runtime: Runtime,
    connection: Connection,
}

impl Client {
    /// Connects to an engine's socket.
    pub(crate) fn open(socket: &Path) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let connection = runtime.block_on(Connection::open(socket))?;
        Ok(Self { runtime, connection })
    }

    /// Sends a `GET` request and parses the JSON answer.
    pub(crate) fn get(&mut self, path: &str) -> Result<Value> {
        self.call(Method::GET, path, None)
    }

    /// Sends a `GET` request and returns the raw answer, to measure the time without parsing.
    pub(crate) fn read(&mut self, path: &str) -> Result<Bytes> {
        self.runtime.block_on(self.connection.send(Method::GET, path, Bytes::new()))
    }

    /// Sends a `POST` request with a JSON body. The answer may be empty.
    pub(crate) fn post(&mut self, path: &str, body: &Value) -> Result<Value> {
        self.call(Method::POST, path, Some(body))
    }

    /// Sends a `POST` request with any body, and returns the raw answer.
    pub(crate) fn upload(&mut self, path: &str, body: Bytes) -> Result<Bytes> {
        self.runtime.block_on(self.connection.send(Method::POST, path, body))
    }

    /// Sends a `POST` request without a body.
    pub(crate) fn post_empty(&mut self, path: &str) -> Result<Value> {
        self.call(Method::POST, path, None)
    }

    /// Sends a `DELETE` request.
    pub(crate) fn delete(&mut self, path: &str) -> Result<Value> {
        self.call(Method::DELETE, path, None)
    }

    fn call(&mut self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let body = body.map(serde_json::to_vec).transpose()?.unwrap_or_default();
        let answer = self.runtime.block_on(self.connection.send(method, path, body.into()))?;
        if answer.trim_ascii().is_empty() {
            return Ok(Value::Null);
        }
        Ok(serde_json::from_slice(&answer)?)
    }
}
