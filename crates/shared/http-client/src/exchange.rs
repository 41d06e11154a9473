//! Sends requests on a connection that is already made.

use bytes::Bytes;
use http::response::Parts;
use http::{Request, Response};
use http_body::Body;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use thiserror::Error;
use tokio_util::task::AbortOnDropHandle;

use crate::{BoxError, ReadError, Stream, read_body};

/// Sends requests with bodies of the type `B` on one connection.
pub type Sender<B> = http1::SendRequest<B>;

/// The task that drives a connection. Dropping it closes the connection.
type Driver = AbortOnDropHandle<hyper::Result<()>>;

/// A request got no complete response.
#[derive(Debug, Error)]
pub enum FetchError {
    /// The head of the response did not arrive.
    #[error(transparent)]
    Send(#[from] hyper::Error),
    /// Its body could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Begins HTTP on a stream. The connection lasts as long as the sender, the body of a response, or an upgrade uses it.
///
/// # Errors
/// hyper's error.
pub async fn open<B>(stream: impl Stream) -> hyper::Result<Sender<B>>
where
    B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static,
{
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

/// Sends one request and reads the whole response, whatever its status. The connection is closed afterwards, and also
/// if the caller gives up earlier.
///
/// # Errors
/// [`FetchError`], also for a body of more than `body_bytes_max` bytes.
pub async fn fetch(
    stream: impl Stream,
    request: Request<Bytes>,
    body_bytes_max: usize,
) -> Result<Response<Bytes>, FetchError> {
    let (response, _driver) = send_once(&http1::Builder::new(), stream, request).await?;
    let (head, body) = response.into_parts();
    let body = read_body(body, body_bytes_max).await?;
    Ok(Response::from_parts(head, body))
}

/// Like [`fetch`], but closes the connection without reading the body.
///
/// # Errors
/// hyper's error, also for a head of more than `head_bytes_max` bytes.
///
/// # Panics
/// If `head_bytes_max` is below hyper's minimum of 8 KiB.
pub async fn fetch_head(
    stream: impl Stream,
    request: Request<Bytes>,
    head_bytes_max: usize,
) -> hyper::Result<Parts> {
    let mut options = http1::Builder::new();
    options.max_buf_size(head_bytes_max);
    let (response, _driver) = send_once(&options, stream, request).await?;
    let (head, _body) = response.into_parts();
    Ok(head)
}

async fn send_once(
    options: &http1::Builder,
    stream: impl Stream,
    request: Request<Bytes>,
) -> hyper::Result<(Response<Incoming>, Driver)> {
    let (mut sender, connection) = options.handshake(TokioIo::new(stream)).await?;
    let driver = AbortOnDropHandle::new(tokio::spawn(connection));
    let response = sender.send_request(request.map(Full::new)).await?;
    Ok((response, driver))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
    use tokio::task::JoinHandle;

    use super::*;

    /// A server that sends this response to a request, and ends when the client closes the connection.
    fn server(response: String) -> (DuplexStream, JoinHandle<()>) {
        let (client, mut server) = tokio::io::duplex(1 << 20);
        let task = tokio::spawn(async move {
            server.read_u8().await.expect("a request");
            server.write_all(response.as_bytes()).await.expect("a response");
            server.read_to_end(&mut Vec::new()).await.expect("the end");
        });
        (client, task)
    }

    #[tokio::test]
    async fn a_body_is_read_up_to_its_limit() {
        for (bytes_max, expect) in [(5, "404 hello"), (4, "length limit exceeded")] {
            let (stream, task) = server("HTTP/1.1 404 No\r\nContent-Length: 5\r\n\r\nhello".into());
            let outcome = match fetch(stream, Request::default(), bytes_max).await {
                Ok(response) => {
                    format!("{} {}", response.status().as_u16(), response.body().escape_ascii())
                }
                Err(error) => error.to_string(),
            };
            assert_eq!(outcome, expect);
            task.await.expect("the connection is closed");
        }
    }

    #[tokio::test]
    async fn a_head_is_limited_and_needs_no_body() {
        for (padding, is_accepted) in [(1, true), (64 << 10, false)] {
            let padding = "x".repeat(padding);
            let (stream, task) =
                server(format!("HTTP/1.1 200 OK\r\nContent-Length: 5\r\nX: {padding}\r\n\r\n"));
            let head = fetch_head(stream, Request::default(), 8 << 10).await;
            assert_eq!(head.is_ok(), is_accepted);
            task.await.expect("the connection is closed");
        }
    }
}
