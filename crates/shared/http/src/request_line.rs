//! Accepts the characters in a URL that Go's server accepts and hyper refuses, such as the quotes in
//! `?filters={"status":["running"]}`, and URLs as long as Go's.
//!
//! hyper has no options for this, so a [`LenientStream`] percent-encodes those characters before hyper reads them, and
//! holds back the end of a long URL; see [`long_query`]. It must change no other byte, and only hyper knows where a
//! request ends. So the server passes each request to [`Requests::track`].

mod long_target;
mod refusal;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use http::{Request, header};
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use long_target::{HEAD_BYTES_MAX, TARGET_BYTES_MAX};
pub use long_target::{TooLong, long_query};

/// Wraps a client's connection.
pub fn lenient<S>(stream: S) -> (LenientStream<S>, Requests) {
    let sequence = Sequence { begun: 0, is_between: true, is_in_head: false, tail: Vec::new() };
    let requests = Requests(Arc::new(Mutex::new(sequence)));
    let stream = LenientStream {
        inner: stream,
        requests: requests.clone(),
        position: Position::Elsewhere,
        target_bytes: 0,
        pending: Bytes::new(),
        refusal: Bytes::new(),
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
    /// Whether hyper has begun to read the next one, and has not accepted it yet.
    is_in_head: bool,
    /// The end of the next one's target, which hyper does not get.
    tail: Vec<u8>,
}

impl Requests {
    /// Notes a request. The next one begins after its body, unless it asks for another protocol.
    pub fn track<B: Body>(&self, mut request: Request<B>) -> Request<TrackedBody<B>> {
        let is_last = request.headers().contains_key(header::UPGRADE);
        let has_body = !request.body().is_end_stream();
        let mut sequence = self.0.lock();
        let tail = std::mem::take(&mut sequence.tail);
        if !tail.is_empty() {
            long_target::complete(&mut request, &tail);
        }
        sequence.is_in_head = false;
        sequence.begun += 1;
        sequence.is_between = !is_last && !has_body;
        let requests = (!is_last && has_body).then(|| self.clone());
        request.map(|inner| TrackedBody { inner, number: sequence.begun, requests })
    }

    /// Notes that bytes were read, and returns whether they begin a request.
    fn begins_head(&self) -> bool {
        let mut sequence = self.0.lock();
        let begins = std::mem::take(&mut sequence.is_between);
        sequence.is_in_head |= begins;
        begins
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
    /// In the part of the target that is too long for hyper.
    Tail,
    Elsewhere,
}

/// A connection whose request lines hyper accepts.
#[derive(Debug)]
pub struct LenientStream<S> {
    inner: S,
    requests: Requests,
    position: Position,
    /// How much of the current target was passed on.
    target_bytes: usize,
    /// Bytes that were read and encoded, but not passed on yet.
    pending: Bytes,
    /// What is left to write of an answer that replaces one of hyper's.
    refusal: Bytes,
}

impl<S> LenientStream<S> {
    fn encode(&mut self, bytes: &[u8]) -> Bytes {
        let mut encoded = Vec::with_capacity(bytes.len());
        let mut rest = bytes;
        let mut sequence = self.requests.0.lock();
        while self.position != Position::Elsewhere
            && let Some((&byte, tail)) = rest.split_first()
        {
            rest = tail;
            let continues_character =
                matches!(byte, 0x80..0xC0) && self.target_bytes < HEAD_BYTES_MAX + 3;
            if self.position == Position::Target
                && self.target_bytes >= HEAD_BYTES_MAX
                && !continues_character
            {
                self.position = Position::Tail;
            }
            match (self.position, byte) {
                (Position::Tail, b'!'..) => {
                    // The rest is dropped, so that the client gets to read the refusal.
                    if sequence.tail.len() < TARGET_BYTES_MAX {
                        push_encoded(&mut sequence.tail, byte);
                    }
                    continue;
                }
                (Position::Target, _) if is_refused(byte) => {
                    push_encoded(&mut encoded, byte);
                    self.target_bytes += 3;
                    continue;
                }
                (Position::Method, b' ') => self.position = Position::Target,
                (Position::Method, b'A'..=b'Z') => {}
                (Position::Target, b'!'..) => self.target_bytes += 1,
                _ => self.position = Position::Elsewhere,
            }
            encoded.push(byte);
        }
        encoded.extend_from_slice(rest);
        encoded.into()
    }

    /// Whether `bytes` are a refusal by hyper, which the next flush replaces.
    fn takes_refusal(&mut self, bytes: &[u8]) -> bool {
        let is_in_head = self.requests.0.lock().is_in_head;
        let explained = is_in_head.then(|| refusal::explained(bytes)).flatten();
        explained.map(|answer| self.refusal = answer).is_some()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LenientStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // If all that was read is held back, returning would look like the end of the stream.
        while self.pending.is_empty() {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
            if buffer.filled().len() == start {
                return Poll::Ready(Ok(()));
            }
            if self.requests.begins_head() {
                self.position = Position::Method;
                self.target_bytes = 0;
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
        if self.takes_refusal(bytes) {
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [only] = slices
            && self.takes_refusal(only)
        {
            return Poll::Ready(Ok(only.len()));
        }
        Pin::new(&mut self.inner).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { inner, refusal, .. } = &mut *self;
        while !refusal.is_empty() {
            match ready!(Pin::new(&mut *inner).poll_write(context, refusal))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => refusal.advance(count),
            }
        }
        Pin::new(inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

/// Whether hyper refuses this byte in a target, although Go's server accepts it.
fn is_refused(byte: u8) -> bool {
    matches!(byte, b'"' | b'<' | b'>' | b'`')
}

fn push_encoded(target: &mut Vec<u8>, byte: u8) {
    if is_refused(byte) {
        target.extend_from_slice(format!("%{byte:02X}").as_bytes());
    } else {
        target.push(byte);
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, Full};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// The request that a server makes of this target.
    async fn received(target: &str) -> Request<TrackedBody<Full<Bytes>>> {
        let sent = format!("GET {target} HTTP/1.1\r\n\r\n");
        let (mut stream, requests) = lenient(sent.as_bytes());
        let mut head = String::new();
        stream.read_to_string(&mut head).await.expect("a head");
        let uri = head.strip_circumfix("GET ", " HTTP/1.1\r\n\r\n");
        requests.track(Request::get(uri.expect("a line")).body(Full::default()).expect("a URI"))
    }

    #[tokio::test]
    async fn a_long_query_arrives_beside_its_short_parameters() {
        for (start, filler) in
            [("", "x"), ("", "%20"), ("", "😀"), ("x", "😀"), ("xx", "😀"), ("xxx", "😀")]
        {
            let query = format!("b=1&long={start}{}&a=2", filler.repeat(200_000));
            let request = received(&format!("/path?{query}")).await;
            assert_eq!(request.uri(), "/path?b=1&a=2");
            assert!(long_query(request.extensions()) == Ok(Some(&query)), "{start}{filler}");
        }
        let quoted = received(&format!("/?long={}&a=\"<b>\"", "x".repeat(70_000))).await;
        assert_eq!(quoted.uri(), "/?a=%22%3Cb%3E%22");
        let fits = received(&format!("/?{}", "x".repeat(HEAD_BYTES_MAX - 2))).await;
        assert_eq!(long_query(fits.extensions()), Ok(None));
        for (start, filler, count) in
            [("/?", "x", 3 << 20), ("/", "x", 70_000), ("/?", "a&", 40_000)]
        {
            let request = received(&format!("{start}{}", filler.repeat(count))).await;
            assert!(long_query(request.extensions()) == Err(TooLong), "{start}{filler}");
        }
    }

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
