//! JSON responses, which end with a newline like those of Go's encoder.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use serde::Serialize;

/// A JSON response.
pub(crate) struct Json<T>(pub(crate) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        respond(serde_json::to_vec(&self.0))
    }
}

/// Builds a response from JSON text and adds the newline.
pub(super) fn respond(text: Result<Vec<u8>, serde_json::Error>) -> Response {
    match text {
        Ok(mut text) => {
            text.push(b'\n');
            ([(CONTENT_TYPE, HeaderValue::from_static("application/json"))], text).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;
    use crate::error::ApiError;
    use crate::http::list::JsonList;

    #[tokio::test]
    async fn every_response_ends_with_a_newline() {
        for (answer, expect) in [
            (Json([1]).into_response(), "[1]\n"),
            (JsonList::of([1].iter()).into_response(), "[1]\n"),
            (ApiError::not_found("gone").into_response(), "{\"message\":\"gone\"}\n"),
        ] {
            let body = answer.into_body().collect().await.expect("a body").to_bytes();
            assert_eq!(body, expect);
        }
    }
}
