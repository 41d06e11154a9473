//! Accepts the characters in a URL that Go's server accepts and hyper refuses, such as the quotes in
//! `?filters={"status":["running"]}`.
//!
//! hyper has no option for this, so a [`LenientStream`] percent-encodes them before hyper reads them. It must change no
//! other byte, and only hyper knows where a request ends. So the server passes each request to [`Requests::track`].

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, header};
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Wraps a client's connection.
pub fn lenient<S>(stream: S) -> (LenientStream<S>, Requests) {
    let requests = Requests(Arc::new(Mutex::new(Sequence { begun: 0, is_between: true })));
    let stream = LenientStream {
        inner: stream,
        requests: requests.clone(),
        position: Position::Elsewhere,
        pending: Bytes::new(),
    };
    (stream, requests)
}

/// Tells a [`LenientStream`] when the next bytes begin a request.
#[derive(Debug, Clone)]
pub struct Requests(Arc<Mutex<Sequence>>);

#[derive(Debug)]
struct Sequence {
    /// How many requests have begun.
    begun: u64,
    /// Whether the latest one has ended, and no byte was read since.
    is_between: bool,
}

impl Requests {
    /// Notes a request. The next one begins after its body, unless it asks for another protocol.
    pub fn track<B: Body>(&self, request: Request<B>) -> Request<TrackedBody<B>> {
        let is_last = request.headers().contains_key(header::UPGRADE);
        let has_body = !request.body().is_end_stream();
        let mut sequence = self.0.lock();
        sequence.begun += 1;
        sequence.is_between = !is_last && !has_body;
        let requests = (!is_last && has_body).then(|| self.clone());
        request.map(|inner| TrackedBody { inner, number: sequence.begun, requests })
    }
}

/// The body of a request, which reports its end.
#[derive(Debug)]
pub struct TrackedBody<B> {
    inner: B,
    /// The number of its request.
    number: u64,
    requests: Option<Requests>,
}

impl<B: Body + Unpin> Body for TrackedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if (frame.is_none() || self.inner.is_end_stream())
            && let Some(requests) = self.requests.take()
        {
            // A handler may read its body after a later request has begun.
            let mut sequence = requests.0.lock();
            sequence.is_between |= sequence.begun == self.number;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// The place of the next byte in a request line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    Method,
    Target,
    Elsewhere,
}

/// A connection whose request lines hyper accepts.
#[derive(Debug)]
pub struct LenientStream<S> {
    inner: S,
    requests: Requests,
    position: Position,
    /// Bytes that were read and encoded, but not passed on yet.
    pending: Bytes,
}

impl<S> LenientStream<S> {
    fn encode(&mut self, bytes: &[u8]) -> Bytes {
        let mut encoded = Vec::with_capacity(bytes.len());
        let mut rest = bytes;
        while self.position != Position::Elsewhere
            && let Some((&byte, tail)) = rest.split_first()
        {
            rest = tail;
            match (self.position, byte) {
                (Position::Target, b'"' | b'<' | b'>' | b'`') => {
                    encoded.extend_from_slice(format!("%{byte:02X}").as_bytes());
                    continue;
                }
                (Position::Method, b' ') => self.position = Position::Target,
                (Position::Method, b'A'..=b'Z') | (Position::Target, b'!'..) => {}
                _ => self.position = Position::Elsewhere,
            }
            encoded.push(byte);
        }
        encoded.extend_from_slice(rest);
        encoded.into()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LenientStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.pending.is_empty() {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
            if std::mem::take(&mut self.requests.0.lock().is_between) {
                self.position = Position::Method;
            }
            if self.position == Position::Elsewhere {
                return Poll::Ready(Ok(()));
            }
            self.pending = self.encode(&buffer.filled()[start..]);
            buffer.set_filled(start);
        }
        let length = self.pending.len().min(buffer.remaining());
        buffer.put_slice(&self.pending.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LenientStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, Full};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn only_the_targets_of_requests_change() {
        const SENT: &str = "PUT /a?b=\"<c>\" HTTP/1.1\r\nD: \"e\"\r\n\r\n";
        const ENCODED: &str = "PUT /a?b=%22%3Cc%3E%22 HTTP/1.1\r\nD: \"e\"\r\n\r\n";
        let (mut client, server) = tokio::io::duplex(1024);
        let (mut stream, requests) = lenient(server);
        let mut expect = async |expected: &str| {
            client.write_all(SENT.as_bytes()).await.expect("a write");
            let mut read = vec![0; expected.len()];
            for piece in read.chunks_mut(7) {
                stream.read_exact(piece).await.expect("a read");
            }
            assert_eq!(String::from_utf8_lossy(&read), expected);
        };
        let with_body = |text: &'static str| Request::new(Full::new(Bytes::from(text)));
        expect(ENCODED).await;
        drop(requests.track(with_body("")));
        expect(ENCODED).await;

        let body = requests.track(with_body("text")).into_body();
        expect(SENT).await;
        body.collect().await.expect("the body");
        expect(ENCODED).await;

        let late = requests.track(with_body("text")).into_body();
        let mut upgrade = with_body("");
        upgrade.headers_mut().insert(header::UPGRADE, "tcp".parse().expect("a value"));
        drop(requests.track(upgrade));
        late.collect().await.expect("the body");
        expect(SENT).await;
    }
}
