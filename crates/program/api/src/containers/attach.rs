//! `docker attach` and `docker run` in the foreground: connects a container's standard streams to the client.
//!
//! The client attaches before it starts the container. So the response is sent at once, and the streams follow when the
//! container runs.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use futures::{FutureExt, StreamExt};
use swarm_http::websocket::Handshake;

use crate::engine_backend::{AttachContainer, ReadLogs};
use crate::error::ApiError;
use crate::http::detach_keys::DetachKeys;
use crate::http::hijack::{Streams, connect, encoded};
use crate::http::logs::{Layout, encode_lines};
use crate::http::params::Params;
use crate::http::version::ApiVersion;
use crate::http::websocket;
use crate::state::ApiState;

pub(super) async fn attach(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    version: ApiVersion,
    request: Request,
) -> Result<Response, ApiError> {
    let (streams, layout) = streams(&state, id, &params, wanted(&params), true).await?;
    Ok(connect(request, streams.marked_on_request(&params, layout), None, layout, version))
}

pub(super) async fn attach_websocket(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    version: ApiVersion,
    request: Request,
) -> Result<Response, ApiError> {
    let handshake = Handshake::of(request).map_err(|error| ApiError::invalid(error.to_string()))?;
    let wanted = if version < ApiVersion(1, 42) {
        AttachContainer { stdin: true, stdout: true, stderr: true }
    } else {
        wanted(&params)
    };
    let (streams, _) = streams(&state, id, &params, wanted, false).await?;
    let as_text = version < ApiVersion(1, 28);
    Ok(handshake.accept(move |connection| websocket::serve(connection, streams, as_text)))
}

fn wanted(params: &Params) -> AttachContainer {
    AttachContainer {
        stdin: params.flag("stdin"),
        stdout: params.flag("stdout"),
        stderr: params.flag("stderr"),
    }
}

/// Attaches to the container. Without `multiplex`, the output is as plain as that of a terminal.
async fn streams(
    state: &ApiState,
    id: String,
    params: &Params,
    wanted: AttachContainer,
    multiplex: bool,
) -> Result<(Streams, Layout), ApiError> {
    let container = state.engine.inspect_container(&id, false).await?;
    let tty = container.config.and_then(|config| config.tty).unwrap_or_default();
    let layout = Layout { tty: tty || !multiplex, ..Layout::default() };
    let detach_keys = DetachKeys::parse(params.get("detachKeys"), "detach")?;
    let id = container.id.unwrap_or(id);
    let attached = if params.flag("stream") {
        Some(state.engine.attach_container(&id, wanted).await?)
    } else {
        None
    };
    let before = if params.flag("logs") {
        let options =
            ReadLogs { stdout: wanted.stdout, stderr: wanted.stderr, ..Default::default() };
        let lines = state.engine.container_logs(&id, options).await?;
        encode_lines(lines, layout).boxed()
    } else {
        futures::stream::empty().boxed()
    };
    let live = async move {
        let (output, input) = attached?.await?;
        Some((encoded(output, layout), input))
    };
    let detach_keys = tty.then_some(detach_keys);
    Ok((Streams { before, live: live.boxed(), detach_keys }, layout))
}
