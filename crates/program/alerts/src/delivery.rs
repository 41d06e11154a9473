//! Sends one request to a receiver.

use std::error::Error;
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::{StatusCode, Url};
use swarm_proto::alerts::Receiver;
use swarm_proto::alerts::receiver::Format;

use crate::format::{self, Body, Origin};

/// Less than the time between two reports, so that a receiver which hangs delays no report.
const ANSWER_MAX: Duration = Duration::from_secs(10);
const ALERTMANAGER_PATH: &str = "/api/v2/alerts";

/// Why a receiver has not accepted a request. Viewers see these texts.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum DeliveryError {
    #[error("the receiver has not answered within {} s", ANSWER_MAX.as_secs())]
    Timeout,
    #[error("the receiver answered with the status {0}")]
    Refused(StatusCode),
    #[error("the request to the receiver failed: {0}")]
    Failed(String),
}

/// Sends a message that says that it is a test.
pub async fn send_test(receiver: &Receiver, origin: &Origin) -> Result<(), DeliveryError> {
    send(receiver, format::test(receiver.format(), origin)).await
}

pub(crate) async fn send(receiver: &Receiver, body: Body) -> Result<(), DeliveryError> {
    let mut url = Url::parse(&receiver.url).map_err(failed)?;
    if receiver.format() == Format::Alertmanager {
        let base = url.path().trim_end_matches('/').trim_end_matches(ALERTMANAGER_PATH);
        url.set_path(&format!("{base}{ALERTMANAGER_PATH}"));
    }
    let client = swarm_registry::web::client(&url).map_err(failed)?;
    let request = match body {
        Body::None => client.get(url),
        Body::Text(text) => {
            client.post(url).header(CONTENT_TYPE, "text/plain; charset=utf-8").body(text)
        }
        Body::Json(json) => {
            client.post(url).header(CONTENT_TYPE, "application/json").body(json.to_string())
        }
    };
    let answer = tokio::time::timeout(ANSWER_MAX, request.send())
        .await
        .map_err(|_| DeliveryError::Timeout)?;
    let status = answer.map_err(|error| failed(error.without_url()))?.status();
    if status.is_success() { Ok(()) } else { Err(DeliveryError::Refused(status)) }
}

/// The innermost cause is the one that says what to repair.
fn failed(error: impl Error) -> DeliveryError {
    let causes = std::iter::successors(Some(&error as &dyn Error), |cause| (*cause).source());
    DeliveryError::Failed(swarm_proto::report::shortened(
        &causes.last().map(ToString::to_string).unwrap_or_default(),
    ))
}
