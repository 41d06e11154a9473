//! A client for one daemon's Docker API, as any other program would use it.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use hyper::body::Bytes;
use hyper::{Method, Request};
use serde_json::Value;
use tokio::net::UnixStream;

/// The API version that the requests below are written in.
const VERSION: &str = "v1.40";

/// A daemon's API behind its unix socket.
#[derive(Debug, Clone)]
pub struct Client {
    socket: PathBuf,
}

impl Client {
    /// A client of the daemon behind this socket.
    pub fn new(socket: PathBuf) -> Self {
        Self { socket }
    }

    /// Whether the daemon answers.
    pub async fn answers(&self) -> bool {
        self.get("/_ping").await.is_ok()
    }

    /// Sends a GET request; null if the response is not JSON.
    pub async fn get(&self, path: &str) -> anyhow::Result<Value> {
        let answer = self.send(Method::GET, path, "application/json", Bytes::new()).await?;
        Ok(serde_json::from_slice(&answer).unwrap_or_default())
    }

    /// Sends a POST request with a JSON body.
    pub async fn post(&self, path: &str, body: &Value) -> anyhow::Result<Value> {
        let body = Bytes::from(body.to_string());
        let answer = self.send(Method::POST, path, "application/json", body).await?;
        Ok(serde_json::from_slice(&answer).unwrap_or_default())
    }

    /// Sends an archive.
    pub async fn post_archive(&self, path: &str, archive: Bytes) -> anyhow::Result<()> {
        let answer = self.send(Method::POST, path, "application/x-tar", archive).await?;
        // The response is a stream of messages that starts with status 200, whatever follows.
        let messages = String::from_utf8_lossy(&answer);
        let failed = messages
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .find_map(|message| message["error"].as_str().map(str::to_owned));
        match failed {
            Some(error) => bail!("POST {path}: {error}"),
            None => Ok(()),
        }
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        content: &str,
        body: Bytes,
    ) -> anyhow::Result<Bytes> {
        let sent = self.exchange(method.clone(), path, content, body).await;
        sent.with_context(|| format!("{method} {path}"))
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        content: &str,
        body: Bytes,
    ) -> anyhow::Result<Bytes> {
        let stream = UnixStream::connect(&self.socket)
            .await
            .with_context(|| format!("connecting to {}", self.socket.display()))?;
        let request = Request::builder()
            .method(method)
            .uri(format!("/{VERSION}{path}"))
            .header("Host", "localhost")
            .header("Content-Type", content);
        // The daemon is trusted.
        let answer = swarm_http_client::fetch(stream, request.body(body)?, usize::MAX).await?;
        if !answer.status().is_success() {
            bail!("{}", message(answer.body()));
        }
        Ok(answer.into_body())
    }
}

/// The message of a Docker error, or the whole body if there is none.
fn message(body: &[u8]) -> String {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    match json["message"].as_str() {
        Some(message) => message.to_owned(),
        None => String::from_utf8_lossy(body).trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::message;

    #[test]
    fn finds_the_message() {
        for (body, expect) in [
            (&br#"{"message":"page not found"}"#[..], "page not found"),
            (b"oops\n", "oops"),
            (b"", ""),
        ] {
            assert_eq!(message(body), expect);
        }
    }
}
