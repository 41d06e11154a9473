//! A forwarded response, which ends when the leader loses leadership.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use http_body::{Body, Frame};
use tonic::{Code, Status};

/// A response body that ends when the leader changes. Without this, a stream from a dead leader would stay silent for a
/// long time.
pub(super) struct Answer {
    body: tonic::body::Body,
    /// None once the leader has changed.
    lost_leadership: Option<BoxFuture<'static, ()>>,
}

impl Answer {
    /// The body may go on for `grace` after the change.
    pub(super) fn new(
        body: tonic::body::Body,
        lost_leadership: impl Future<Output = ()> + Send + 'static,
        grace: Duration,
    ) -> Self {
        let lost_leadership = async move {
            lost_leadership.await;
            tokio::time::sleep(grace).await;
        };
        Self { body, lost_leadership: Some(Box::pin(lost_leadership)) }
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.lost_leadership.is_none() {
            return Poll::Ready(None);
        }
        // Data that has already arrived comes first.
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            return Poll::Ready(frame);
        }
        let lost_leadership = self
            .lost_leadership
            .as_mut()
            .is_some_and(|lost_leadership| lost_leadership.as_mut().poll(context).is_ready());
        if !lost_leadership {
            return Poll::Pending;
        }
        self.lost_leadership = None;
        Poll::Ready(Some(Ok(Frame::trailers(leader_changed()))))
    }

    fn is_end_stream(&self) -> bool {
        self.lost_leadership.is_none() || self.body.is_end_stream()
    }
}

fn leader_changed() -> HeaderMap {
    let mut trailers = HeaderMap::new();
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from(Code::Unavailable as i32));
    trailers.insert(
        Status::GRPC_MESSAGE,
        HeaderValue::from_static("the leader of the swarm has changed"),
    );
    trailers
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;
    use crate::forward::grace_period;

    /// What the caller gets of a response whose message arrives `delay` after the leader has changed.
    async fn received(path: &str, delay: Duration) -> (Bytes, Option<Code>) {
        let message = futures::stream::once(async move {
            tokio::time::sleep(delay).await;
            Ok::<_, Status>(Frame::data(Bytes::from_static(b"done")))
        });
        let body = tonic::body::Body::new(StreamBody::new(message));
        let answer = Answer::new(body, async {}, grace_period(path)).collect().await.unwrap();
        let status = answer.trailers().and_then(Status::from_header_map);
        (answer.to_bytes(), status.map(|status| status.code()))
    }

    #[tokio::test]
    async fn a_single_response_outlasts_a_change_of_leader_and_a_stream_does_not() {
        let demotion = "/docker.swarmkit.v1.Control/UpdateNode";
        let session = "/docker.swarmkit.v1.Dispatcher/Session";
        let soon = Duration::from_millis(200);
        let never = Duration::from_secs(3600);
        let cut = (Bytes::new(), Some(Code::Unavailable));
        assert_eq!(received(demotion, soon).await, (Bytes::from_static(b"done"), None));
        assert_eq!(received(demotion, never).await, cut);
        assert_eq!(grace_period(session), Duration::ZERO);
        assert_eq!(received(session, never).await, cut);
    }
}
