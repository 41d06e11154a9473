//! Bodies that are read whole: JSON and backups.

use axum::body::Body;
use axum::extract::{FromRequest, Request};
use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use serde::de::DeserializeOwned;
use swarm_http::body::{self, BodyError};

use crate::error::{ApiError, Class};

/// The size limit of JSON bodies. The largest legitimate one is a secret or config of 1 MB.
pub(crate) const JSON_BYTES_MAX: usize = 64 << 20;

/// A JSON body; the type's default if it is empty.
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned + Default + Send + 'static> FromRequest<S>
    for JsonBody<T>
{
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        Ok(Self(body::json(request, JSON_BYTES_MAX).await?.unwrap_or_default()))
    }
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        let class = match error {
            BodyError::TooLarge(_) => Class::TooLarge,
            BodyError::Busy => Class::Unavailable,
            _ => Class::InvalidParameter,
        };
        Self::new(class, error.to_string())
    }
}

/// Reads a body up to a limit.
pub(crate) async fn read_all(body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
    match Limited::new(body, bytes_max).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.downcast_ref::<LengthLimitError>().is_some() => {
            Err(BodyError::TooLarge(bytes_max).into())
        }
        Err(error) => Err(BodyError::Broken(error.to_string()).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn refuses_a_body_over_the_limit() {
        let error = read_all(Body::from(vec![b' '; 11]), 10).await.expect_err("too large");
        assert_eq!(error.class, Class::TooLarge);
    }
}
