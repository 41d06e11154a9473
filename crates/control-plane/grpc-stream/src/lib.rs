//! One end of a tunnel: a byte stream over the messages of the gRPC service `Tunnels`.
//!
//! Tunnels share their HTTP/2 connection with a node's session. Unread messages would use up that connection's window
//! and stop the heartbeats. So each end always reads, and sends no more than the other end has room for.
//!
//! That room is the *window*. A tunnel carries one window in each round trip, so the window grows while the reader keeps
//! up. It stays small for a slow reader such as a terminal, which would otherwise lag far behind its program.

mod window;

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

use crate::window::{WINDOW_BYTES_FIRST, WINDOW_BYTES_MAX, Window};

/// The size limit of a message's data.
const CHUNK_BYTES: usize = 32 << 10;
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
            credit: Semaphore::new(WINDOW_BYTES_FIRST),
            room: AtomicUsize::new(WINDOW_BYTES_FIRST),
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
    /// The bytes that the other end may send.
    room: AtomicUsize,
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
        while let Some(Chunk { data, is_end, credit, window_growth, .. }) = incoming.next().await {
            let missing = WINDOW_BYTES_MAX.saturating_sub(self.credit.available_permits());
            self.credit.add_permits(missing.min(credit.saturating_add(window_growth) as usize));
            if self.room.load(Ordering::Relaxed) < data.len() {
                break;
            }
            self.room.fetch_sub(data.len(), Ordering::Relaxed);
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
        let mut window = Window::new();
        while let Some(data) = queued.recv().await {
            if to.write_all(&data).await.is_err() {
                delivered.notify_one();
            }
            if let Some(grant) = window.consume(data.len(), queued.is_empty()) {
                self.room.fetch_add(grant.credit + grant.growth, Ordering::Relaxed);
                let [credit, window_growth] = [grant.credit, grant.growth]
                    .map(|bytes| u32::try_from(bytes).expect("a window is small"));
                self.put(Chunk { credit, window_growth, ..Chunk::default() });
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
    use futures::FutureExt as _;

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
        let sent: Vec<u8> = (0..=250).cycle().take(10 * WINDOW_BYTES_FIRST + 7).collect();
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
        tokio::spawn(
            async move { tunnel.stream.write_all(&vec![1; 4 * WINDOW_BYTES_FIRST]).await },
        );
        let mut bytes = 0;
        while bytes < WINDOW_BYTES_FIRST {
            bytes += sent.next().await.expect("a chunk").data.len();
        }
        assert!(tokio::time::timeout(Duration::from_millis(100), sent.next()).await.is_err());
        assert_eq!(bytes, WINDOW_BYTES_FIRST);
    }

    /// Sends a long stream over a link that moves in steps, and returns how many round trips that took.
    async fn round_trips(relay: fn(Chunk) -> Chunk) -> usize {
        let end = || {
            let (opening, sent) = Opening::new(Chunk::default());
            let (inbox, received) = mpsc::unbounded_channel();
            (connect(opening, UnboundedReceiverStream::new(received)), sent, inbox)
        };
        let (mut left, from_left, to_left) = end();
        let (mut right, from_right, to_right) = end();
        tokio::spawn(async move { left.stream.write_all(&vec![1; 4 * WINDOW_BYTES_MAX]).await });
        let reader = tokio::spawn(async move { rest(&mut right).await.len() });
        let mut directions = [(from_left, to_right), (from_right, to_left)];
        let mut round_trips = 0;
        while !reader.is_finished() {
            round_trips += 1;
            for (sent, inbox) in &mut directions {
                // The runtime has one thread, so after this many turns both ends have done all that they can.
                for _ in 0..2000 {
                    tokio::task::yield_now().await;
                }
                let mut next = || tokio::task::unconstrained(sent.next()).now_or_never().flatten();
                while let Some(chunk) = next() {
                    let _ = inbox.send(relay(chunk));
                }
            }
        }
        assert_eq!(reader.await.expect("reads"), 4 * WINDOW_BYTES_MAX);
        round_trips
    }

    #[tokio::test]
    async fn a_distant_reader_gets_a_large_window_unless_the_leader_is_older() {
        assert!(round_trips(|chunk| chunk).await < 10);
        assert_eq!(round_trips(|chunk| Chunk { window_growth: 0, ..chunk }).await, 64);
    }

    #[tokio::test]
    async fn a_writer_learns_that_the_reader_is_gone() {
        let (mut left, right) = pair();
        drop(right);
        left.stream.write_all(&vec![1; 2 * WINDOW_BYTES_MAX]).await.expect_err("a broken pipe");
    }

    #[tokio::test]
    async fn is_lost_without_an_end_or_beyond_the_window() {
        let data = |size| Chunk { data: vec![1; size].into(), ..Chunk::default() };
        let end = Chunk { is_end: true, ..Chunk::default() };
        for (chunks, is_lost) in [
            (vec![data(3), end.clone()], false),
            (vec![data(3)], true),
            (vec![data(3), data(WINDOW_BYTES_FIRST), end], true),
        ] {
            let (opening, _sent) = Opening::new(Chunk::default());
            let mut tunnel = connect(opening, futures::stream::iter(chunks));
            assert_eq!(rest(&mut tunnel).await, [1; 3]);
            assert_eq!(tunnel.loss.has_happened(), is_lost);
        }
    }
}
