//! Reads whole request bodies: checks their content type and size, and limits the memory of all bodies together.
//!
//! A client can announce 64 MiB in a few bytes and send them slowly, and a short text may need much memory once it is
//! parsed. So a daemon has two memory budgets. `ARRIVING` is for bodies that are still being received: a body counts
//! with its full size from the start. `READ` is for parsed bodies: a body counts until its request is answered. A
//! request that holds a share of the second never waits for the first.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, Request};
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::BodyDrain;
use crate::json::{self, Object};

/// A body up to this size is not counted while it arrives: there is at most one per connection.
const SMALL_BYTES_MAX: usize = 64 << 10;
/// The most memory that a parsed entry of a list or an object takes. The largest are network endpoints and mounts.
pub const ENTRY_BYTES: usize = 512;
/// The budgets for arriving and for parsed bodies: enough for two of the largest, or for thousands of ordinary ones.
const ARRIVING_BYTES_MAX: usize = 128 << 20;
const READ_BYTES_MAX: usize = 256 << 20;
/// The memory that one permit stands for.
const UNIT_BYTES: usize = 1 << 10;
/// How long a request waits for other requests to release memory.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client whose body holds a share may pause before its request fails: its machine may be gone.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

static ARRIVING: Budget = Budget::of(ARRIVING_BYTES_MAX);
static READ: Budget = Budget::of(READ_BYTES_MAX);

/// Why a body was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The content type is missing or is not JSON.
    #[error("{0}")]
    ContentType(String),
    /// The body is larger than the API accepts.
    #[error("request body is larger than the limit of {} MiB", .0 >> 20)]
    TooLarge(usize),
    /// Other requests use all the memory that is reserved for bodies.
    #[error("too many large requests at once: try again")]
    Busy,
    /// The body could not be read to its end, for example because the client disconnected.
    #[error("reading the request body: {0}")]
    Broken(String),
    /// The body is not valid JSON, or does not match the type.
    #[error("invalid JSON: {0}")]
    Json(#[from] json::Error),
}

/// Reads a JSON body of at most `bytes_max` bytes; none if it is empty.
///
/// # Errors
/// [`BodyError`].
pub async fn json<T: DeserializeOwned + Send + 'static>(
    request: Request<Body>,
    bytes_max: usize,
) -> Result<Option<T>, BodyError> {
    read(request, bytes_max, |text| json::from_text(text)).await
}

/// Reads a JSON object of at most `bytes_max` bytes and keeps its fields as written; none if the body is empty.
///
/// # Errors
/// [`BodyError`].
pub async fn object(request: Request<Body>, bytes_max: usize) -> Result<Option<Object>, BodyError> {
    read(request, bytes_max, Object::from_text).await
}

async fn read<T: Send + 'static>(
    request: Request<Body>,
    bytes_max: usize,
    parse: fn(&str) -> Result<T, json::Error>,
) -> Result<Option<T>, BodyError> {
    check_json(&request)?;
    let drain = request.extensions().get::<BodyDrain>().cloned();
    let (bytes, arrived) = take(request, bytes_max).await?;
    if bytes.is_empty() {
        return Ok(None);
    }
    let entries = json::check(&bytes)?.entries;
    let share = READ.take(bytes.len() + entries * ENTRY_BYTES).await?;
    if let Some(drain) = drain {
        drain.hold(share);
    }
    // `check` has validated the encoding.
    let parse = move || parse(str::from_utf8(&bytes).unwrap_or_default()).map(Some);
    let read = match arrived {
        None => parse(),
        // A large body is parsed on another thread, so that other requests are served meanwhile.
        Some(_) => {
            let parsing = tokio::task::spawn_blocking(parse).await;
            parsing.map_err(|error| BodyError::Broken(error.to_string()))?
        }
    };
    Ok(read?)
}

/// Receives a body, with a share of the memory budget if it is large.
async fn take(
    request: Request<Body>,
    bytes_max: usize,
) -> Result<(Bytes, Option<Share>), BodyError> {
    let length = length(request.headers());
    if length.is_some_and(|length| length > bytes_max) {
        return Err(BodyError::TooLarge(bytes_max));
    }
    let mut body = request.into_body();
    let mut text = Vec::new();
    let mut share = None;
    while let Some(chunk) = chunk(&mut body, share.as_ref().map(|_| IDLE_TIMEOUT)).await? {
        let size = text.len() + chunk.len();
        if size > bytes_max {
            return Err(BodyError::TooLarge(bytes_max));
        }
        if share.is_none() && size > SMALL_BYTES_MAX {
            // A body without a declared length may have the largest size.
            share = Some(ARRIVING.take(length.unwrap_or(bytes_max)).await?);
            text.reserve_exact(length.unwrap_or(size).saturating_sub(text.len()));
        }
        text.extend_from_slice(&chunk);
    }
    Ok((text.into(), share))
}

/// The next chunk of a body; none at its end. Without `idle_timeout`, the client may pause for any time.
async fn chunk(
    body: &mut Body,
    idle_timeout: Option<Duration>,
) -> Result<Option<Bytes>, BodyError> {
    let frame = match idle_timeout {
        None => body.frame().await,
        Some(idle_timeout) => tokio::time::timeout(idle_timeout, body.frame())
            .await
            .map_err(|_| BodyError::Broken("the client stopped sending".to_owned()))?,
    };
    match frame {
        None => Ok(None),
        // Trailers are not part of the body.
        Some(Ok(frame)) => Ok(Some(frame.into_data().unwrap_or_default())),
        Some(Err(error)) => Err(BodyError::Broken(error.to_string())),
    }
}

fn length(headers: &HeaderMap) -> Option<usize> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Checks the content type as dockerd does: a body must be declared as JSON. A web page can't send JSON to another site
/// without permission, while it can send plain text and forms. An empty body needs no content type; stock clients
/// declare it as plain text.
fn check_json(request: &Request<Body>) -> Result<(), BodyError> {
    let is_empty =
        length(request.headers()) == Some(0) || http_body::Body::is_end_stream(request.body());
    let Some(given) = request.headers().get(CONTENT_TYPE) else {
        return if is_empty {
            Ok(())
        } else {
            Err(BodyError::ContentType(
                "malformed Content-Type header (): mime: no media type".to_owned(),
            ))
        };
    };
    let given = String::from_utf8_lossy(given.as_bytes());
    match media_type(&given).as_str() {
        "application/json" => Ok(()),
        "text/plain" if is_empty => Ok(()),
        _ => Err(BodyError::ContentType(format!(
            "unsupported Content-Type header ({given}): must be 'application/json'"
        ))),
    }
}

/// The media type without parameters, in lower case: `text/plain` for `Text/Plain; charset=utf-8`.
pub(crate) fn media_type(header: &str) -> String {
    header.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// A memory budget that all requests share.
#[derive(Debug)]
struct Budget {
    units: Semaphore,
}

/// A part of a [`Budget`]; returned on drop.
pub(crate) type Share = SemaphorePermit<'static>;

impl Budget {
    const fn of(bytes: usize) -> Self {
        Self { units: Semaphore::const_new(bytes / UNIT_BYTES) }
    }

    /// Reserves memory, once enough is free.
    async fn take(&'static self, bytes: usize) -> Result<Share, BodyError> {
        self.take_within(bytes, RESERVATION_TIMEOUT).await
    }

    async fn take_within(
        &'static self,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Share, BodyError> {
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).map_err(|_| BodyError::Busy)?;
        match tokio::time::timeout(timeout, self.units.acquire_many(units)).await {
            Ok(Ok(share)) => Ok(share),
            _ => Err(BodyError::Busy),
        }
    }
}

#[cfg(test)]
mod tests;
