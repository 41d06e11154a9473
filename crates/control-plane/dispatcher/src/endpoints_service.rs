//! The gRPC service `swarm.v1.Endpoints`.
//!
//! The generated server would copy each frame into a buffer of its stream: a gigabyte when a thousand nodes reconnect
//! to a new leader. So it only checks the call, and [`EndpointsService`] replaces the response's body with one that
//! shares the encoded updates.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::stream::{self, Empty};
use futures::{FutureExt as _, StreamExt as _};
use http_body::Frame as Chunk;
use http_body_util::StreamBody;
use prost::bytes::{BufMut as _, Bytes, BytesMut};
use swarm_proto::endpoints::endpoints_server::{self, Endpoints, EndpointsServer};
use swarm_proto::endpoints::{
    AcknowledgeRequest, AcknowledgeResponse, CheckRequest, CheckResponse, FollowRequest, Frame,
    ReportRequest, ReportResponse,
};
use swarm_proto::id::NodeId;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::{Request, Response, Status};

use crate::endpoints::{Cursor, EncodedFrame};
use crate::hub::Signal;
use crate::leadership::Leadership;
use crate::{Dispatcher, SessionError, check};

/// Smaller parts of a frame are copied into one chunk, which costs less than an HTTP/2 frame for each.
const SHARED_PART_BYTES_MIN: usize = 1024;

/// The Endpoints service of a [`Dispatcher`].
#[derive(Clone)]
pub struct EndpointsService(EndpointsServer<Calls>);

impl EndpointsService {
    /// Serves the nodes that have a session with this dispatcher.
    pub fn new(dispatcher: Dispatcher) -> Self {
        Self(EndpointsServer::new(Calls(dispatcher)))
    }
}

impl NamedService for EndpointsService {
    const NAME: &'static str = endpoints_server::SERVICE_NAME;
}

impl Service<http::Request<Body>> for EndpointsService {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Self::Response, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let answer = self.0.call(request);
        async move {
            let mut response = answer.await?;
            if let Some(follower) = response.extensions_mut().remove::<Follower>() {
                *response.body_mut() = follower.into_body();
            }
            Ok(response)
        }
        .boxed()
    }
}

struct Calls(Dispatcher);

#[swarm_base::boxed]
impl Endpoints for Calls {
    type FollowStream = Empty<Result<Frame, Status>>;

    async fn follow(
        &self,
        request: Request<FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let session_id = request.get_ref().session_id.as_str();
        let (caller, leadership) = self.0.in_session(&request, session_id)?;
        let signal = leadership.hub.listen_as_follower(&caller.node_id, &session_id.into())?;
        let mut response = Response::new(stream::empty());
        response.extensions_mut().insert(Follower { node_id: caller.node_id, leadership, signal });
        Ok(response)
    }

    async fn acknowledge(
        &self,
        request: Request<AcknowledgeRequest>,
    ) -> Result<Response<AcknowledgeResponse>, Status> {
        let AcknowledgeRequest { session_id, sequence } = request.get_ref();
        let (caller, leadership) = self.0.in_session(&request, session_id)?;
        if !leadership.publishing.acknowledge(&leadership.hub, &caller.node_id, *sequence) {
            return Err(Status::invalid_argument(format!("frame {sequence} has not been sent")));
        }
        Ok(Response::new(AcknowledgeResponse {}))
    }

    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let leadership = self.0.for_manager(&request).await?;
        let nodes = check::run(&leadership, request.get_ref().repairs).await?;
        Ok(Response::new(CheckResponse { nodes }))
    }

    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        let (caller, leadership) = self.0.in_session(&request, &request.get_ref().session_id)?;
        leadership.questions.answer(&caller.node_id, request.into_inner());
        Ok(Response::new(ReportResponse {}))
    }
}

/// An accepted call of `Follow`.
#[derive(Clone)]
struct Follower {
    node_id: NodeId,
    leadership: Arc<Leadership>,
    signal: watch::Receiver<Signal>,
}

impl Follower {
    /// The frames, and then the reason why the session ended. A frame is made only when the connection can take it.
    fn into_body(self) -> Body {
        let cursor = Cursor::new(self.node_id.clone());
        let messages = stream::unfold(Some((self, cursor)), |state| async {
            let (mut follower, mut cursor) = state?;
            Some(match follower.next(&mut cursor).await {
                Ok(frames) => {
                    (frames.into_iter().flat_map(chunks).collect(), Some((follower, cursor)))
                }
                Err(reason) => (vec![trailers(reason)], None),
            })
        });
        Body::new(StreamBody::new(messages.flat_map(stream::iter).map(Ok::<_, Status>)))
    }

    async fn next(&mut self, cursor: &mut Cursor) -> Result<Vec<EncodedFrame>, SessionError> {
        loop {
            if let Some(reason) = self.signal.borrow_and_update().ended.clone() {
                return Err(reason);
            }
            if let Some(frames) = check::frames(&self.leadership, &self.node_id, cursor) {
                return Ok(frames);
            }
            if let Some(frame) = self.leadership.publishing.next_frame(cursor) {
                return Ok(vec![frame]);
            }
            self.signal.changed().await.map_err(|_| SessionError::Invalid)?;
        }
    }
}

/// A frame as a gRPC message: a flag for "not compressed", the length, and the bytes.
fn chunks(frame: EncodedFrame) -> Vec<Chunk<Bytes>> {
    let length: usize = frame.parts.iter().map(Bytes::len).sum();
    let mut small = BytesMut::new();
    small.put_u8(0);
    small.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    let mut chunks = Vec::new();
    for part in frame.parts {
        if part.len() < SHARED_PART_BYTES_MIN {
            small.put(part);
        } else {
            chunks.extend([std::mem::take(&mut small).freeze(), part]);
        }
    }
    chunks.push(small.freeze());
    chunks.into_iter().filter(|chunk| !chunk.is_empty()).map(Chunk::data).collect()
}

fn trailers(reason: SessionError) -> Chunk<Bytes> {
    let mut headers = http::HeaderMap::new();
    // The message is percent-encoded, so it is always a valid header.
    let _ = Status::from(reason).add_header(&mut headers);
    Chunk::trailers(headers)
}
