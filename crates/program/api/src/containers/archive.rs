//! `docker cp` and `docker export`: a container's files as tar archives.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::TryStreamExt;

use crate::engine_backend::files::{ArchiveStream, ExtractOptions, PathStat};
use crate::error::ApiError;
use crate::http::params::Params;
use crate::http::stream::streaming;
use crate::http::upload;
use crate::state::ApiState;

pub(super) async fn stat(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let stat = state.engine.stat_path(&id, path(&params)?).await?;
    Ok(stat_header(&stat).into_response())
}

pub(super) async fn download(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let (stat, archive) = state.engine.archive_path(&id, path(&params)?).await?;
    Ok((stat_header(&stat), send(id, archive)).into_response())
}

pub(super) async fn extract(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    body: Body,
) -> Result<(), ApiError> {
    let options = ExtractOptions {
        keep_kinds: params.flag("noOverwriteDirNonDir"),
        chown_to_user: params.flag("copyUIDGID"),
    };
    state.engine.extract_archive(&id, path(&params)?, options, upload::reader(body)).await
}

pub(super) async fn export(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let archive = state.engine.export_container(&id).await?;
    Ok(send(id, archive))
}

fn path(params: &Params) -> Result<&str, ApiError> {
    match params.get("path") {
        "" => Err(ApiError::invalid("bad parameter: path cannot be empty")),
        path if path.contains('\0') => {
            Err(ApiError::invalid("bad parameter: path cannot contain a NUL byte"))
        }
        path => Ok(path),
    }
}

fn stat_header(stat: &PathStat) -> [(&'static str, String); 1] {
    let json = serde_json::to_vec(stat).unwrap_or_default();
    [("X-Docker-Container-Path-Stat", BASE64_STANDARD.encode(json))]
}

/// After an error the client only sees that the response breaks off, so the cause is logged.
fn send(container: String, archive: ArchiveStream) -> Response {
    let log = move |error: &ApiError| tracing::warn!(container, %error, "an archive is incomplete");
    streaming("application/x-tar", archive.inspect_err(log))
}
