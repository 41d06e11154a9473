//! Backups of the swarm's state, which Docker's API lacks: `POST /swarm/backup` and `POST /swarm/restore`.
//!
//! Files are sent unchanged. A key is sent in a header, in base64 since it may contain any characters.

use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use swarm_http::origin;

use crate::cluster::RestoreRequest;
use swarm_base::header;

use crate::error::ApiError;
use crate::http::body::read_all;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::state::ApiState;

/// The largest backup. That of a cluster with 100,000 tasks is a tenth of it.
const BACKUP_BYTES_MAX: usize = 1 << 30;

pub(super) async fn backup(
    State(state): State<ApiState>,
    headers: HeaderMap,
) -> Result<impl IntoResponse, ApiError> {
    let file = state.cluster.backup(key(&headers)?).await?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], file))
}

pub(super) async fn restore(
    State(state): State<ApiState>,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<String>, ApiError> {
    if origin::is_form_or_text(&headers) {
        let given =
            headers.get(CONTENT_TYPE).map(|value| String::from_utf8_lossy(value.as_bytes()));
        return Err(ApiError::invalid(format!(
            "unsupported Content-Type header ({}): must be 'application/octet-stream'",
            given.unwrap_or_default()
        )));
    }
    let request = RestoreRequest {
        listen_addr: params.get("listenAddr").to_owned(),
        advertise_addr: params.get("advertiseAddr").to_owned(),
        data_path_addr: params.get("dataPathAddr").to_owned(),
        key: key(&headers)?,
        force: params.strict_flag("force")?,
        file: read_all(body, BACKUP_BYTES_MAX).await?.into(),
    };
    state.cluster.restore(request).await.map(Json)
}

fn key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let Some(value) = headers.get(header::BACKUP_KEY) else { return Ok(None) };
    let key = STANDARD.decode(value).ok().and_then(|key| String::from_utf8(key).ok());
    match key.filter(|key| !key.is_empty()) {
        Some(key) => Ok(Some(key)),
        None => Err(ApiError::invalid("the backup's key must be text, and not empty")),
    }
}
