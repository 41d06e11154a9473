//! Connects a process's streams to a client, as `docker attach`, `run` and `exec` do.
//!
//! The client asks for an upgrade, and from then on uses the connection in both directions. Without an upgrade it only
//! gets the output.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use http::{HeaderValue, StatusCode, header};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::detach_keys::DetachKeys;
use super::logs::{Layout, content_type, encode_chunk};
use super::params::Params;
use super::stream::streaming;
use super::version::ApiVersion;
use crate::engine_backend::{ContainerInput, OutputStream};
use crate::exec::interruptions::ExecStream;

/// How much input is read at a time.
const INPUT_BYTES: usize = 16 * 1024;

/// How long to wait for the client to close the connection after the end of the output.
pub(crate) const LINGER: Duration = Duration::from_secs(10);

/// How often to check that a client which sends no more still listens. Only a write shows that.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// An empty frame of standard input, which Docker never sends.
const MARK: Bytes = Bytes::from_static(&[0; 8]);

/// What the client gets and sends.
pub(crate) struct Streams {
    /// Output that is there already.
    pub(crate) before: BoxStream<'static, Bytes>,
    /// The output and the input of the process, once it runs; `None` if there are none.
    pub(crate) live: BoxFuture<'static, Option<(BoxStream<'static, Bytes>, ContainerInput)>>,
    /// With a terminal, the keys that end the connection.
    pub(crate) detach_keys: Option<DetachKeys>,
}

impl Streams {
    /// With the parameter `swarmMarks`, the output stands between two marks, unless it has no frames. The first mark tells
    /// the client that this daemon knows the parameter, and the second that no output was lost on the way.
    pub(crate) fn marked_on_request(self, params: &Params, layout: Layout) -> Self {
        if layout.tty || !params.flag("swarmMarks") {
            return self;
        }
        let mark = || futures::stream::iter([MARK]);
        let live = async move {
            self.live.await.map(|(output, input)| (output.chain(mark()).boxed(), input))
        };
        let before = mark().chain(self.before).boxed();
        Self { before, live: Box::pin(live), detach_keys: self.detach_keys }
    }
}

/// Responds to the request with the streams.
pub(crate) fn connect(
    mut request: Request,
    streams: Streams,
    exec: Option<ExecStream>,
    layout: Layout,
    version: ApiVersion,
) -> Response {
    let Streams { before, live, detach_keys } = streams;
    let upgrades = request.headers().get(header::UPGRADE).is_some_and(|value| value == "tcp");
    if !upgrades {
        let live = async move {
            // Without an upgraded connection, the client can't write.
            live.await.map_or_else(|| futures::stream::empty().boxed(), |(output, _)| output)
        };
        let body = before.chain(futures::stream::once(live).flatten());
        return streaming(content_type(layout, version), body.map(Ok));
    }
    let upgrade = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        let upgraded = match upgrade.await {
            Ok(upgraded) => upgraded,
            Err(error) => return tracing::debug!(%error, "a client disconnected while attaching"),
        };
        let (from_client, mut to_client) = tokio::io::split(TokioIo::new(upgraded));
        let served = async {
            let is_reading = AtomicBool::new(true);
            write_all(&mut to_client, before, &is_reading).await?;
            if let Some((output, input)) = live.await {
                let mut reading = tokio::spawn(copy_input(from_client, input, detach_keys));
                let written = {
                    let mut writing =
                        std::pin::pin!(write_all(&mut to_client, output, &is_reading));
                    tokio::select! {
                        written = &mut writing => written,
                        end = &mut reading => {
                            is_reading.store(false, Ordering::Relaxed);
                            match end {
                                Ok(End::Detached) => Ok(()),
                                // The output continues without input.
                                _ => writing.await,
                            }
                        }
                    }
                };
                let ended = match written {
                    Ok(()) => to_client.shutdown().await,
                    failed => failed,
                };
                if is_reading.into_inner() && ended.is_ok() {
                    // Closing a connection with unread input would reset it, and the client would lose the output.
                    let _ = tokio::time::timeout(LINGER, &mut reading).await;
                }
                reading.abort();
                return ended;
            }
            to_client.shutdown().await
        };
        let served = match exec {
            Some(exec) => exec.during(served).await,
            None => served.await,
        };
        if let Err(error) = served {
            tracing::debug!(%error, "an attached client disconnected");
        }
    });
    let mut response = StatusCode::SWITCHING_PROTOCOLS.into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("tcp"));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type(layout, version)));
    response
}

/// The output in the format of the stream.
pub(crate) fn encoded(output: OutputStream, layout: Layout) -> BoxStream<'static, Bytes> {
    output.map(move |(source, data)| encode_chunk(source, data, layout)).boxed()
}

/// Fails when the client is gone, even without output once its input is no longer read.
async fn write_all(
    to: &mut (impl AsyncWrite + Unpin),
    chunks: impl Stream<Item = Bytes>,
    is_reading: &AtomicBool,
) -> std::io::Result<()> {
    let mut chunks = std::pin::pin!(chunks);
    loop {
        match tokio::time::timeout(PROBE_INTERVAL, chunks.next()).await {
            Ok(Some(chunk)) => {
                to.write_all(&chunk).await?;
                to.flush().await?;
            }
            Ok(None) => return Ok(()),
            Err(_) if is_reading.load(Ordering::Relaxed) => {}
            Err(_) => _ = to.write(&[]).await?,
        }
    }
}

/// How the client's input ended.
pub(super) enum End {
    Closed,
    Detached,
}

/// Copies the client's input. At its end, shuts down the process's, which closes it.
pub(super) async fn copy_input(
    mut from: impl AsyncRead + Unpin,
    mut to: ContainerInput,
    mut keys: Option<DetachKeys>,
) -> End {
    let mut buffer = vec![0; INPUT_BYTES];
    loop {
        let count = match from.read(&mut buffer).await {
            Ok(count) if count > 0 => count,
            _ => break,
        };
        let read = &buffer[..count];
        let written = match &mut keys {
            None => to.write_all(read).await,
            Some(keys) => match keys.filter(read) {
                Some(passed) => to.write_all(&passed).await,
                None => return End::Detached,
            },
        };
        if written.is_err() {
            // The process has ended or no longer reads.
            while from.read(&mut buffer).await.is_ok_and(|count| count > 0) {}
            break;
        }
    }
    let _ = to.shutdown().await;
    End::Closed
}
