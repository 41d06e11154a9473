//! Handlers for execs.

use axum::body::Body;
use axum::extract::{Extension, Path, Request, State};
use axum::response::{IntoResponse, Response};
use bollard_stubs::models::{ExecConfig, ExecStartConfig};
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use http::StatusCode;
use serde_json::{Value, json};

use crate::engine_backend::{ContainerInput, LogSource};
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::detach_keys::DetachKeys;
use crate::http::hijack::{Streams, connect, encoded};
use crate::http::json::Json;
use crate::http::logs::{Layout, encode_chunk};
use crate::http::params::Params;
use crate::http::shape::Field::{Flag, Map, Null, Number, Text};
use crate::http::shape::{Shape, Shaped};
use crate::http::version::ApiVersion;
use crate::remote::Scope;
use crate::state::ApiState;

/// The fields that Docker always sends.
const EXEC: Shape = &[
    ("ID", Text),
    ("Running", Flag),
    ("ExitCode", Null),
    ("ProcessConfig", Map),
    ("OpenStdin", Flag),
    ("OpenStderr", Flag),
    ("OpenStdout", Flag),
    ("CanRemove", Flag),
    ("ContainerID", Text),
    ("DetachKeys", Text),
    ("Pid", Number),
];

pub(super) async fn create(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    scope: Option<Extension<Scope>>,
    JsonBody(config): JsonBody<ExecConfig>,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    if let Some(scope) = scope.filter(|_| config.privileged == Some(true)) {
        scope.check_privileged()?;
    }
    DetachKeys::parse(config.detach_keys.as_deref().unwrap_or_default(), "escape")?;
    size(config.console_size.as_deref())?;
    let id = state.engine.create_exec(&id, config).await?;
    Ok((StatusCode::CREATED, Json(json!({ "Id": id }))))
}

/// A container that admits no process is refused in the response. For an attached client, any later error is part of the
/// output, because the response comes before the process starts.
pub(super) async fn start(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    version: ApiVersion,
    request: Request,
) -> Result<Response, ApiError> {
    let exec = state.engine.inspect_exec(&id).await?;
    let (parts, body) = request.into_parts();
    let mut reading = Request::new(body);
    reading.headers_mut().clone_from(&parts.headers);
    let config: Option<ExecStartConfig> =
        swarm_http::body::json(reading, crate::http::body::JSON_BYTES_MAX).await?;
    let config = config.unwrap_or_default();
    let tty = config.tty.unwrap_or(false);
    let size = size(config.console_size.as_deref())?;
    state.engine.check_exec(&id).await?;
    if config.detach.unwrap_or(false) {
        state.engine.start_exec(&id, size, true).await?;
        return Ok(StatusCode::OK.into_response());
    }
    let layout = Layout { tty, ..Layout::default() };
    let detach_keys = DetachKeys::parse(exec.detach_keys.as_deref().unwrap_or_default(), "escape")?;
    let stream = state.exec_interruptions.stream(&id);
    let live = async move {
        match state.engine.start_exec(&id, size, false).await {
            Ok(streams) => streams.map(|(output, input)| (encoded(output, layout), input)),
            Err(error) => {
                tracing::debug!(exec.id = id, %error, "an exec was not started");
                let text = Bytes::from(format!("{error}\r\n"));
                let output = encode_chunk(LogSource::Stdout, text, layout);
                let input: ContainerInput = Box::pin(tokio::io::sink());
                Some((futures::stream::once(std::future::ready(output)).boxed(), input))
            }
        }
    };
    let detach_keys = tty.then_some(detach_keys);
    let streams =
        Streams { before: futures::stream::empty().boxed(), live: live.boxed(), detach_keys };
    let streams = streams.marked_on_request(&params, layout);
    Ok(connect(Request::from_parts(parts, Body::empty()), streams, Some(stream), layout, version))
}

pub(super) async fn resize(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    let (rows, columns) = params.terminal_size()?;
    state.engine.resize_exec(&id, rows, columns).await?;
    Ok(StatusCode::OK)
}

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<Shaped>, ApiError> {
    Shaped::new(EXEC, &state.engine.inspect_exec(&id).await?).map(Json)
}

/// Parses the size of a terminal, `[height, width]`.
fn size(size: Option<&[usize]>) -> Result<Option<(u16, u16)>, ApiError> {
    let invalid = || ApiError::invalid("ConsoleSize must have a height and a width below 65536");
    match size {
        None => Ok(None),
        Some([rows, columns]) => {
            let rows = u16::try_from(*rows).map_err(|_| invalid())?;
            Ok(Some((rows, u16::try_from(*columns).map_err(|_| invalid())?)))
        }
        Some(_) => Err(invalid()),
    }
}
