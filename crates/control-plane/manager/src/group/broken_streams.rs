//! Keeps the first chunks of a Raft message from passing for the whole message.
//!
//! SwarmKit's protocol has no mark for the last chunk: a message ends with its stream. But `tonic` reports a cancelled
//! request as one that has ended, and `hyper` does so for a stream that was reset without an error code.

use std::pin::Pin;
use std::task::{Poll, ready};

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use futures::stream;
use http_body_util::StreamBody;
use tonic::Status;

/// The only call whose end has a meaning. Other streams carry independent messages, or mark their end.
const STREAM_RAFT_MESSAGE: &str = "/docker.swarmkit.v1.Raft/StreamRaftMessage";

/// A middleware that makes a stream of chunks fail unless its sender has ended it.
pub(crate) async fn require_end(request: Request) -> Request {
    if request.uri().path() == STREAM_RAFT_MESSAGE { request.map(strict) } else { request }
}

fn strict(mut body: Body) -> Body {
    Body::new(StreamBody::new(stream::poll_fn(move |context| {
        Poll::Ready(match ready!(Pin::new(&mut body).poll_frame(context)) {
            Some(Ok(frame)) => Some(Ok(frame)),
            None if body.is_end_stream() => None,
            Some(Err(_)) | None => Some(Err(Status::aborted("the Raft message is incomplete"))),
        })
    })))
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use swarm_ca::{Identity, Role, RootCa, TlsMaterials};
    use swarm_proto::v1::StreamRaftMessageRequest;
    use swarm_proto::v1::raft_client::RaftClient;
    use swarm_transport::{Credentials, Lanes, connect, serve};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;
    use tonic::codec::Codec as _;
    use tonic::{Code, Streaming};
    use tonic_prost::ProstCodec;

    use super::*;

    #[tokio::test]
    async fn a_cancelled_stream_does_not_look_like_one_that_has_ended() {
        let (report, mut reports) = mpsc::unbounded_channel();
        // The reader is a task of its own, since the server may drop the handler of a cancelled call.
        let handler = move |body: Body| async move {
            let decoder = ProstCodec::<(), StreamRaftMessageRequest>::default().decoder();
            let mut chunks = Streaming::new_request(decoder, body, None, None);
            let reader = tokio::spawn(async move {
                for _ in 0..2 {
                    let has_chunk = chunks.message().await.map(|chunk| chunk.is_some());
                    report.send(has_chunk.map_err(|status| status.code())).expect("the test waits");
                }
            });
            reader.await.expect("no panic");
        };
        let router = axum::Router::new()
            .route(STREAM_RAFT_MESSAGE, axum::routing::post(handler))
            .layer(axum::middleware::map_request(require_end));
        let identity =
            Identity { node_id: "m".into(), role: Role::Manager, organization: "c".into() };
        let root = RootCa::create().expect("a root");
        let materials = TlsMaterials::issue(root, &identity).expect("a certificate");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let addr = listener.local_addr().expect("an address").to_string();
        tokio::spawn(serve(
            listener,
            materials.clone(),
            router.into(),
            Lanes::default(),
            std::future::pending(),
        ));
        let channel = connect(&addr, Credentials::Member(materials)).expect("a channel");

        for (is_cancelled, expect) in [(false, Ok(false)), (true, Err(Code::Aborted))] {
            let rest = stream::pending().take(usize::from(is_cancelled));
            let chunks = stream::iter([StreamRaftMessageRequest::default()]).chain(rest);
            let mut client = RaftClient::new(channel.clone());
            let call = tokio::spawn(async move { client.stream_raft_message(chunks).await });
            assert_eq!(reports.recv().await, Some(Ok(true)));
            if is_cancelled {
                call.abort();
            }
            assert_eq!(reports.recv().await, Some(expect));
        }
    }
}
