//! The body of an answer. It is streamed, never stored.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use hyper::body::Incoming;

use crate::backend::Lease;
use crate::compression::Compressed;

pub(crate) enum Body {
    Own(Bytes),
    /// An answer keeps its backend's connection until it is dropped.
    Relayed {
        source: Incoming,
        _lease: Lease,
    },
    Compressed(Box<Compressed<Body>>),
}

impl Default for Body {
    fn default() -> Self {
        Self::Own(Bytes::new())
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        match self.get_mut() {
            Self::Own(bytes) => {
                Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes)))))
            }
            Self::Relayed { source, .. } => Pin::new(source).poll_frame(context),
            Self::Compressed(body) => Pin::new(body).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Own(bytes) => bytes.is_empty(),
            Self::Relayed { source, .. } => source.is_end_stream(),
            Self::Compressed(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Own(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Relayed { source, .. } => source.size_hint(),
            Self::Compressed(_) => SizeHint::default(),
        }
    }
}
