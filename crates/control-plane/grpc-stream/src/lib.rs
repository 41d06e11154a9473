//! One end of a tunnel: a byte stream over the messages of the gRPC service `Tunnels`.
//!
//! Tunnels share their HTTP/2 connection with a node's session. Unread messages would use up that connection's window
//! and stop the heartbeats. So each end always reads, and sends no more than the other end has room for.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use swarm_proto::tunnels::Chunk;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;

/// The bytes that an end may send before it gets credit: a quarter of the window of the HTTP/2 connection.
const WINDOW_BYTES: usize = 256 << 10;
/// The size limit of a message's data.
const CHUNK_BYTES: usize = 32 << 10;
/// Credit is returned in portions of at least this size, so that small writes cause no answers.
const CREDIT_BYTES_MIN: usize = WINDOW_BYTES / 4;
/// How long to wait for the other end to close. Dropping its messages earlier would cancel ours that are under way.
const LINGER: Duration = Duration::from_secs(10);

/// An end that is not connected yet.
#[derive(Debug)]
pub struct Opening(mpsc::UnboundedSender<Chunk>);

/// A connected end.
#[derive(Debug)]
pub struct Tunnel {
    /// The bytes in both directions. Each direction can be shut down alone.
    pub stream: DuplexStream,
    /// Tells a lost tunnel from a closed one, after `stream` has ended.
    pub loss: Loss,
}

/// Whether a tunnel was lost before the other end had sent everything.
#[derive(Debug, Clone, Default)]
pub struct Loss(Arc<AtomicBool>);

impl Loss {
    /// Whether the tunnel was lost.
    pub fn has_happened(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

impl Opening {
    /// Also returns the messages of the gRPC request, beginning with `first`.
    pub fn new(first: Chunk) -> (Self, impl Stream<Item = Chunk> + Send + Unpin + 'static) {
        // The window limits what waits here.
        let (sender, receiver) = mpsc::unbounded_channel();
        (Self(sender), futures::stream::iter([first]).chain(UnboundedReceiverStream::new(receiver)))
    }

    /// Connects the end to the messages of the gRPC response.
    pub fn connect<E: Send + 'static>(
        self,
        incoming: impl Stream<Item = Result<Chunk, E>> + Send + 'static,
    ) -> Tunnel {
        let (stream, inner) = tokio::io::duplex(CHUNK_BYTES);
        let loss = Loss::default();
        let pump = Pump {
            outgoing: self.0,
            credit: Semaphore::new(WINDOW_BYTES),
            received: AtomicUsize::new(0),
            loss: loss.clone(),
        };
        tokio::spawn(pump.run(inner, incoming));
        Tunnel { stream, loss }
    }
}

/// Moves bytes between the local stream and the messages.
struct Pump {
    outgoing: mpsc::UnboundedSender<Chunk>,
    /// The bytes that this end may send.
    credit: Semaphore,
    /// The bytes that have arrived, and for which no credit was returned yet.
    received: AtomicUsize,
    loss: Loss,
}

impl Pump {
    async fn run<E>(self, stream: DuplexStream, incoming: impl Stream<Item = Result<Chunk, E>>) {
        let (from, to) = tokio::io::split(stream);
        let mut incoming = pin!(incoming.filter_map(|chunk| std::future::ready(chunk.ok())).fuse());
        {
            let (queue, queued) = mpsc::unbounded_channel();
            let delivered = Notify::new();
            let send = async {
                self.send(from).await;
                delivered.notified().await;
            };
            // When the other end is gone, nothing more can be sent, but what has arrived is still delivered.
            let exchange = async {
                tokio::select! {
                    () = self.receive(&mut incoming, queue) => {}
                    () = send => {}
                }
            };
            tokio::join!(self.deliver(queued, to, &delivered), exchange);
        }
        drop(self);
        let _ = tokio::time::timeout(LINGER, incoming.count()).await;
    }

    async fn send(&self, mut from: impl AsyncRead + Unpin) {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let permits = u32::try_from(count).expect("a chunk is small");
            self.credit.acquire_many(permits).await.expect("it is never closed").forget();
            self.put(Chunk { data: Bytes::copy_from_slice(&buffer[..count]), ..Chunk::default() });
        }
        self.put(Chunk { is_end: true, ..Chunk::default() });
    }

    /// Returns when the other end is gone or exceeds its window.
    async fn receive(
        &self,
        incoming: &mut (impl Stream<Item = Chunk> + Unpin),
        queue: mpsc::UnboundedSender<Vec<u8>>,
    ) {
        let mut queue = Some(queue);
        while let Some(Chunk { data, is_end, credit, .. }) = incoming.next().await {
            let room = WINDOW_BYTES.saturating_sub(self.credit.available_permits());
            self.credit.add_permits(room.min(credit as usize));
            if self.received.fetch_add(data.len(), Ordering::Relaxed) + data.len() > WINDOW_BYTES {
                break;
            }
            if let Some(queue) = queue.as_ref().filter(|_| !data.is_empty()) {
                // A copy, since the data may be a small part of a large buffer. The receiver outlives the sender.
                let _ = queue.send(data.to_vec());
            }
            if is_end {
                queue = None;
            }
        }
        self.loss.0.store(queue.is_some(), Ordering::Release);
    }

    /// Notifies `delivered` when everything is delivered, or the local reader is gone. In that case it still returns
    /// credit, or two ends without readers would wait for each other.
    async fn deliver(
        &self,
        mut queued: mpsc::UnboundedReceiver<Vec<u8>>,
        mut to: impl AsyncWrite + Unpin,
        delivered: &Notify,
    ) {
        let mut owed = 0;
        while let Some(data) = queued.recv().await {
            if to.write_all(&data).await.is_err() {
                delivered.notify_one();
            }
            owed += data.len();
            if owed >= CREDIT_BYTES_MIN {
                self.received.fetch_sub(owed, Ordering::Relaxed);
                let credit = u32::try_from(std::mem::take(&mut owed)).expect("a window is small");
                self.put(Chunk { credit, ..Chunk::default() });
            }
        }
        let _ = to.shutdown().await;
        delivered.notify_one();
    }

    fn put(&self, chunk: Chunk) {
        // If the call has ended, so has its response, and `receive` notices that.
        let _ = self.outgoing.send(chunk);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect(opening: Opening, chunks: impl Stream<Item = Chunk> + Send + 'static) -> Tunnel {
        opening.connect(chunks.map(Ok::<_, ()>))
    }

    fn pair() -> (Tunnel, Tunnel) {
        let (left, from_left) = Opening::new(Chunk::default());
        let (right, from_right) = Opening::new(Chunk::default());
        (connect(left, from_right), connect(right, from_left))
    }

    async fn rest(tunnel: &mut Tunnel) -> Vec<u8> {
        let mut bytes = Vec::new();
        tunnel.stream.read_to_end(&mut bytes).await.expect("reads");
        bytes
    }

    #[tokio::test]
    async fn carries_many_windows_and_answers_after_a_half_close() {
        let (mut left, mut right) = pair();
        let sent: Vec<u8> = (0..=250).cycle().take(10 * WINDOW_BYTES + 7).collect();
        let ask = async {
            left.stream.write_all(&sent).await.expect("writes");
            left.stream.shutdown().await.expect("closes");
            rest(&mut left).await
        };
        let echo = async move {
            let bytes = rest(&mut right).await;
            right.stream.write_all(&bytes).await.expect("writes");
        };
        let (answer, ()) = tokio::join!(ask, echo);
        assert!(answer == sent);
        assert!(!left.loss.has_happened());
    }

    #[tokio::test]
    async fn sends_one_window_without_credit() {
        let (opening, mut sent) = Opening::new(Chunk::default());
        let mut tunnel = connect(opening, futures::stream::pending());
        tokio::spawn(async move { tunnel.stream.write_all(&vec![1; 4 * WINDOW_BYTES]).await });
        let mut bytes = 0;
        while bytes < WINDOW_BYTES {
            bytes += sent.next().await.expect("a chunk").data.len();
        }
        assert!(tokio::time::timeout(Duration::from_millis(100), sent.next()).await.is_err());
        assert_eq!(bytes, WINDOW_BYTES);
    }

    #[tokio::test]
    async fn a_writer_learns_that_the_reader_is_gone() {
        let (mut left, right) = pair();
        drop(right);
        left.stream.write_all(&vec![1; 4 * WINDOW_BYTES]).await.expect_err("a broken pipe");
    }

    #[tokio::test]
    async fn is_lost_without_an_end_or_beyond_the_window() {
        let data = |size| Chunk { data: vec![1; size].into(), ..Chunk::default() };
        let end = Chunk { is_end: true, ..Chunk::default() };
        for (chunks, is_lost) in [
            (vec![data(3), end.clone()], false),
            (vec![data(3)], true),
            (vec![data(3), data(WINDOW_BYTES), end], true),
        ] {
            let (opening, _sent) = Opening::new(Chunk::default());
            let mut tunnel = connect(opening, futures::stream::iter(chunks));
            assert_eq!(rest(&mut tunnel).await, [1; 3]);
            assert_eq!(tunnel.loss.has_happened(), is_lost);
        }
    }
}
