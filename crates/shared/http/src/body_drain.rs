//! Reads the rest of a request's body when the request is refused, so that a client that is still sending gets the
//! error response rather than a closed connection.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use http::{Request, StatusCode};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;

use crate::body::Share;

/// How much of a refused body is read, and for how long. Go's server reads a quarter of a megabyte, but a build context
/// is often larger, and reading costs little.
const DRAIN_BYTES_MAX: usize = 64 << 20;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A body that can be taken away from its current reader.
#[derive(Debug, Clone)]
pub struct BodyDrain(Arc<Mutex<Shared>>);

#[derive(Debug)]
struct Shared {
    /// None once the body was taken away.
    body: Option<Body>,
    /// The task that waits for more data.
    reader: Option<Waker>,
    /// The request's share of the memory budget.
    share: Option<Share>,
}

impl BodyDrain {
    /// Wraps a request's body; returns the request and a handle to the body.
    pub fn of(request: Request<Body>) -> (Request<Body>, Self) {
        let (mut parts, body) = request.into_parts();
        let shared = Shared { body: Some(body), reader: None, share: None };
        let drain = Self(Arc::new(Mutex::new(shared)));
        parts.extensions.insert(drain.clone());
        (Request::from_parts(parts, Body::new(drain.clone())), drain)
    }

    /// Reads the rest of the body, within limits, if the response is an error. Call this before the response is sent:
    /// the server closes the connection if the body was not read to its end.
    pub async fn read_if_refused(self, status: StatusCode) {
        if status.is_client_error() || status.is_server_error() {
            self.read().await;
        }
    }

    /// Keeps the request's share of the memory budget until the request is answered.
    pub(crate) fn hold(&self, share: Share) {
        self.0.lock().share = Some(share);
    }

    /// Takes the body away from its current reader and reads the rest.
    async fn read(self) {
        let (body, reader) = {
            let mut shared = self.0.lock();
            (shared.body.take(), shared.reader.take())
        };
        if let Some(reader) = reader {
            reader.wake();
        }
        let Some(mut body) = body else { return };
        let reading = async {
            let mut left = DRAIN_BYTES_MAX;
            while let Some(Ok(frame)) = body.frame().await {
                let Some(rest) = left.checked_sub(frame.data_ref().map_or(0, Bytes::len)) else {
                    return;
                };
                left = rest;
            }
        };
        // Give up on a client that is too slow.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, reading).await;
    }
}

impl HttpBody for BodyDrain {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut shared = self.0.lock();
        let Some(body) = &mut shared.body else {
            return Poll::Ready(Some(Err(axum::Error::new(io::Error::other(
                "the request was refused",
            )))));
        };
        let polled = Pin::new(body).poll_frame(context);
        shared.reader = polled.is_pending().then(|| context.waker().clone());
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.0.lock().body.as_ref().is_some_and(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.0.lock().body.as_ref().map_or_default(HttpBody::size_hint)
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;

    use super::*;

    #[tokio::test]
    async fn draining_takes_the_body_from_its_reader() {
        const CHUNK: &[u8] = &[0; 1 << 20];
        let endless = futures::stream::repeat(CHUNK)
            .map(|chunk| Ok::<_, io::Error>(Bytes::from_static(chunk)));
        let (request, drain) = BodyDrain::of(Request::new(Body::from_stream(endless)));
        let mut body = request.into_body();
        assert!(body.frame().await.is_some_and(|frame| frame.is_ok()));
        // Stops at the limit: this body is endless.
        drain.read().await;
        assert!(body.frame().await.is_some_and(|frame| frame.is_err()));

        let idle = futures::stream::pending::<Result<Bytes, io::Error>>();
        let (request, drain) = BodyDrain::of(Request::new(Body::from_stream(idle)));
        let mut body = request.into_body();
        let (waited, ()) = tokio::join!(body.frame(), drain.read());
        assert!(waited.is_some_and(|frame| frame.is_err()));
    }
}
