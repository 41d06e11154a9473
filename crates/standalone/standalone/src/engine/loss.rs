//! Notifies pending and new requests that their engine is lost.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::HttpBody;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Whether an engine is lost now. An engine can be lost more than once.
#[derive(Debug, Default)]
pub(super) struct Loss(Mutex<CancellationToken>);

impl Loss {
    /// Marks the engine as lost: everything that waits for it fails, and so does every new request until [`Loss::end`].
    pub(super) fn begin(&self) {
        self.0.lock().cancel();
    }

    /// Marks the engine as answering again.
    pub(super) fn end(&self) {
        let mut token = self.0.lock();
        if token.is_cancelled() {
            *token = CancellationToken::new();
        }
    }

    /// A token that the next loss cancels. During a loss it is cancelled already.
    pub(super) fn token(&self) -> CancellationToken {
        self.0.lock().clone()
    }
}

/// Completes when the peer that answers is lost.
pub(super) type Lost = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A response body that fails when its sender is lost. Otherwise a lost sender could stay silent forever.
pub(super) struct UntilLost {
    body: Incoming,
    lost: Lost,
}

impl UntilLost {
    pub(super) fn new(body: Incoming, lost: Lost) -> Self {
        Self { body, lost }
    }
}

impl HttpBody for UntilLost {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            return Poll::Ready(frame.map(|frame| frame.map_err(axum::Error::new)));
        }
        self.lost.as_mut().poll(context).map(|()| {
            Some(Err(axum::Error::new(io::Error::other(
                "whoever was asked does not answer any more",
            ))))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_concerns_those_of_before_and_of_meanwhile() {
        let loss = Loss::default();
        let before = loss.token();
        loss.end();
        assert!(!before.is_cancelled());
        loss.begin();
        let meanwhile = loss.token();
        loss.end();
        let after = loss.token();
        let lost = [before, meanwhile, after].map(|token| token.is_cancelled());
        assert_eq!(lost, [true, true, false]);
    }
}
