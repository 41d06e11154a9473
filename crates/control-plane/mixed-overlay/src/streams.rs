//! The TCP connections of the gossip. Each carries one message, and at most one answer.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use swarm_gossip::{MESSAGE_BYTES_MAX, STREAM_HEADER_BYTES, stream_body_bytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long a connection may take, as with stock engines.
const TIME_MAX: Duration = Duration::from_secs(10);
/// A message can be checked only once it is complete. So addresses without a member have limits of their own, which
/// leave room for a new member's first message.
const STRANGERS_MAX: usize = 64;
const STRANGER_BYTES_MAX: usize = 1 << 20;
/// The most connections from one address, and the most that this node opens or answers at once.
const PER_ADDRESS_MAX: usize = 8;
const OUTGOING_MAX: usize = 256;

/// A message that has arrived.
pub(crate) enum Arrival {
    Request(TcpStream, Vec<u8>),
    Answer(Vec<u8>),
}

/// Dropping it closes all connections.
#[derive(Default)]
pub(crate) struct Streams {
    incoming: JoinSet<(Source, io::Result<Arrival>)>,
    outgoing: JoinSet<io::Result<Option<Arrival>>>,
    by_address: HashMap<IpAddr, usize>,
    strangers: usize,
}

#[derive(Clone, Copy)]
struct Source {
    address: IpAddr,
    is_member: bool,
}

impl Streams {
    /// Reads the message of a connection, or closes it if there are too many.
    pub(crate) fn accept(&mut self, mut stream: TcpStream, address: IpAddr, is_member: bool) {
        let is_full = self.by_address.get(&address).is_some_and(|count| *count >= PER_ADDRESS_MAX);
        if is_full || !is_member && self.strangers >= STRANGERS_MAX {
            return;
        }
        *self.by_address.entry(address).or_default() += 1;
        self.strangers += usize::from(!is_member);
        let bytes_max = if is_member { MESSAGE_BYTES_MAX } else { STRANGER_BYTES_MAX };
        self.incoming.spawn(async move {
            let message = in_time(read(&mut stream, bytes_max)).await;
            (
                Source { address, is_member },
                message.map(|message| Arrival::Request(stream, message)),
            )
        });
    }

    pub(crate) fn answer(&mut self, mut stream: TcpStream, answer: Vec<u8>) {
        self.start(async move { stream.write_all(&answer).await.map(|()| None) });
    }

    pub(crate) fn send(&mut self, to: SocketAddr, message: Vec<u8>, has_answer: bool) {
        self.start(async move {
            let mut stream = TcpStream::connect(to).await?;
            stream.write_all(&message).await?;
            if !has_answer {
                return Ok(None);
            }
            Ok(Some(Arrival::Answer(read(&mut stream, MESSAGE_BYTES_MAX).await?)))
        });
    }

    /// The next message. A connection that fails is like a lost packet. Dropping the future loses nothing.
    pub(crate) async fn next(&mut self) -> Arrival {
        loop {
            let arrival = tokio::select! {
                Some(Ok((source, arrival))) = self.incoming.join_next() => {
                    self.release(source);
                    arrival.ok()
                }
                Some(ended) = self.outgoing.join_next() => ended.ok().and_then(Result::ok).flatten(),
                else => std::future::pending().await,
            };
            if let Some(arrival) = arrival {
                return arrival;
            }
        }
    }

    fn start(&mut self, work: impl Future<Output = io::Result<Option<Arrival>>> + Send + 'static) {
        if self.outgoing.len() < OUTGOING_MAX {
            self.outgoing.spawn(in_time(work));
        }
    }

    fn release(&mut self, source: Source) {
        self.strangers -= usize::from(!source.is_member);
        if let Some(count @ 2..) = self.by_address.remove(&source.address) {
            self.by_address.insert(source.address, count - 1);
        }
    }
}

async fn in_time<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(TIME_MAX, work).await?
}

/// Takes memory only for the bytes that arrive.
async fn read(stream: &mut TcpStream, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut header = [0; STREAM_HEADER_BYTES];
    stream.read_exact(&mut header).await?;
    let length = stream_body_bytes(header).ok().filter(|length| *length <= bytes_max);
    let length = length.ok_or(io::ErrorKind::InvalidData)?;
    let mut message = header.to_vec();
    stream.take(length as u64).read_to_end(&mut message).await?;
    Ok(message)
}
