//! Connects a container's streams to a client over a websocket (RFC 6455).
//!
//! Messages are plain pieces of input and output. The router has already refused pages of other origins.

use bytes::Bytes;
use futures::{SinkExt, Stream, StreamExt, stream};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncBufReadExt;
use tokio::sync::oneshot;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_util::io::StreamReader;

use super::hijack::{LINGER, Streams, copy_input};

/// A message is held in memory until it is complete. This is far more than anyone pastes into a terminal.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The output is sent in text messages if `as_text` is set, otherwise in binary ones.
pub(crate) async fn serve(connection: Upgraded, streams: Streams, as_text: bool) {
    let config = WebSocketConfig::default()
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX))
        .max_write_buffer_size(MESSAGE_BYTES_MAX);
    let socket =
        WebSocketStream::from_raw_socket(TokioIo::new(connection), Role::Server, Some(config));
    let (mut to_client, from_client) = socket.await.split();
    let mut from_client = StreamReader::new(data(from_client));
    let Streams { before, live, detach_keys } = streams;
    let (started, mut start) = oneshot::channel();
    let live = stream::once(async move {
        let Some((output, input)) = live.await else { return stream::empty().boxed() };
        let _ = started.send(input);
        output
    });
    let mut output = before.chain(live.flatten().boxed()).map(|piece| {
        if as_text {
            Ok(Message::text(String::from_utf8_lossy(&piece).into_owned()))
        } else {
            Ok(Message::Binary(piece))
        }
    });
    let reading = async {
        // Reading before the container runs answers pings, and notices a client that leaves.
        let has_input = from_client.fill_buf().await.is_ok_and(|input| !input.is_empty());
        if has_input {
            match (&mut start).await {
                Ok(input) => _ = copy_input(&mut from_client, input, detach_keys).await,
                Err(_) => _ = tokio::io::copy(&mut from_client, &mut tokio::io::sink()).await,
            }
        }
    };
    // A websocket can't be half closed, so the end of either direction ends both.
    tokio::select! {
        _ = to_client.send_all(&mut output) => {}
        () = reading => {}
    }
    drop((output, start));
    let closing = async {
        let frame = CloseFrame { code: CloseCode::Normal, reason: "".into() };
        let _ = to_client.send(Message::Close(Some(frame))).await;
        // Closing a connection with unread input would reset it, and the client would lose the output.
        tokio::io::copy(&mut from_client, &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(LINGER, closing).await;
}

/// The content of the client's messages. The library answers the protocol's own.
fn data(
    messages: impl Stream<Item = Result<Message, Error>>,
) -> impl Stream<Item = std::io::Result<Bytes>> {
    messages.map(|message| match message.map_err(std::io::Error::other)? {
        message @ (Message::Text(_) | Message::Binary(_)) => Ok(message.into_data()),
        _ => Ok(Bytes::new()),
    })
}
