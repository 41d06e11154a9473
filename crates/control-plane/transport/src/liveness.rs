//! Ends a connection between peers when the other machine no longer answers.
//!
//! Only the other kernel must answer, so a program that is busy or slow keeps its connection, whatever its version.
//! Keepalive covers a connection with nothing to send. With data to send, the kernel would try for a quarter of an hour.
//! `TCP_USER_TIMEOUT` shortens that, but also ends the connection to a live peer that does not read, as while it waits
//! for its disk. So an end that waits looks at the kernel's counters instead.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use swarm_base::tcp_info;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Interval, MissedTickBehavior, interval};
use tokio_rustls::TlsStream;

/// Longer than the queue of a thin link, and shorter than the time after which a node counts as down.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// One or two packets may just be lost.
const UNANSWERED_MAX: u8 = 3;
/// The seconds of silence before a keepalive probe, and between probes.
const KEEPALIVE_S: u32 = 2;
/// Enough that the kernel does not give up before [`SILENCE_MAX`].
const KEEPALIVE_PROBES: u32 = 6;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What the kernel knows of the other end.
#[derive(Debug, Clone, Copy)]
struct Contact {
    /// The time since the last data or acknowledgement.
    silence: Duration,
    /// The retransmissions or probes since then.
    unanswered: u8,
}

impl Contact {
    /// Silence alone proves nothing: the probes of a full window become as rare as one in two minutes.
    fn is_lost(self) -> bool {
        self.silence >= SILENCE_MAX && self.unanswered >= UNANSWERED_MAX
    }

    fn of(socket: &TcpStream) -> io::Result<Self> {
        let info = tcp_info::of(socket)?;
        let silence_ms = info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv);
        Ok(Self {
            silence: Duration::from_millis(silence_ms.into()),
            unanswered: info.tcpi_retransmits.max(info.tcpi_probes),
        })
    }
}

/// A connection whose reads and writes fail instead of waiting for a machine that is gone.
pub(crate) struct Watched {
    stream: TlsStream<TcpStream>,
    checks: Interval,
}

impl Watched {
    pub(crate) fn new(stream: TlsStream<TcpStream>) -> io::Result<Self> {
        let socket = stream.get_ref().0;
        setsockopt(socket, sockopt::TcpKeepIdle, &KEEPALIVE_S)?;
        setsockopt(socket, sockopt::TcpKeepInterval, &KEEPALIVE_S)?;
        setsockopt(socket, sockopt::TcpKeepCount, &KEEPALIVE_PROBES)?;
        setsockopt(socket, sockopt::KeepAlive, &true)?;
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Self { stream, checks })
    }

    fn watch<T>(
        &mut self,
        cx: &mut Context<'_>,
        outcome: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        while outcome.is_pending() && self.checks.poll_tick(cx).is_ready() {
            if Contact::of(self.stream.get_ref().0)?.is_lost() {
                let why =
                    format!("the other node has not answered for {} s", SILENCE_MAX.as_secs());
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)));
            }
        }
        outcome
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.watch(cx, outcome)
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.watch(cx, outcome)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_flush(cx);
        self.watch(cx, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.watch(cx, outcome)
    }
}

#[cfg(test)]
mod tests {
    use swarm_ca::{Identity, Role, RootCa, TlsMaterials};
    use swarm_testkit::{Host, Lab};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::time::{sleep, timeout};
    use tonic::service::Routes;

    use super::*;
    use crate::{ByteStream, Lanes, connect_peer, serve};

    /// More than the buffers of both ends hold.
    const FLOOD_BYTES: usize = 32 << 20;

    /// The ends of a client and a server.
    async fn pair(port: u16) -> (Box<dyn ByteStream>, Box<dyn ByteStream>) {
        let identity =
            Identity { node_id: "n".into(), role: Role::Worker, organization: "c".into() };
        let materials = TlsMaterials::issue(RootCa::create().expect("a root"), &identity)
            .expect("a certificate");
        let listener = TcpListener::bind(("127.0.0.1", port)).await.expect("a port");
        let addr = listener.local_addr().expect("an address");
        let (sink, mut accepted) = tokio::sync::mpsc::unbounded_channel();
        let lanes = Lanes {
            api: None,
            express: None,
            peers: Some(std::sync::Arc::new(move |_, stream| drop(sink.send(stream)))),
        };
        tokio::spawn(serve(
            listener,
            materials.clone(),
            Routes::default(),
            lanes,
            std::future::pending(),
        ));
        let client = connect_peer(addr, &materials, "n").await.expect("a connection");
        (client, accepted.recv().await.expect("a connection"))
    }

    async fn lose_and_stall(host: &Host) {
        let (mut idle, mut sending) = pair(1).await;
        let (mut asking, _silent) = pair(2).await;
        let (mut blocked, mut busy) = pair(3).await;
        let (mut waiting, mut late) = pair(4).await;
        host.drop_packets("tcp dport 1-2 drop; tcp sport 1-2 drop");
        let flood = vec![0; FLOOD_BYTES];
        let lost = async {
            let (read, written, answer) =
                tokio::join!(idle.read_u8(), sending.write_all(&flood), async {
                    asking.write_u8(1).await?;
                    asking.read_u8().await
                });
            for outcome in [read.map(drop), written, answer.map(drop)] {
                assert_eq!(outcome.map_err(|error| error.kind()), Err(io::ErrorKind::TimedOut));
            }
        };
        let resume = async {
            sleep(SILENCE_MAX + 3 * CHECK_INTERVAL).await;
            late.write_u8(1).await?;
            busy.read_exact(&mut vec![0; FLOOD_BYTES]).await
        };
        let send = async { blocked.write_all(&flood).await.and(blocked.flush().await) };
        let (lost, alive) = tokio::join!(timeout(2 * SILENCE_MAX, lost), async {
            tokio::try_join!(resume, send, waiting.read_u8())
        });
        lost.expect("the lost connections end");
        alive.expect("the others stay");
    }

    #[test]
    fn a_lost_peer_is_noticed_and_a_stalled_one_stays() {
        if !swarm_testkit::require_hosts() {
            return;
        }
        let lab = Lab::new();
        let host = lab.host("peers");
        host.in_network(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(lose_and_stall(&host));
        });
    }
}
