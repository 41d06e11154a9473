//! Handlers for containers.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use bollard_stubs::models::{
    ContainerCreateResponse, ContainerPruneResponse, ContainerTopResponse, FilesystemChange,
};
use http::{HeaderMap, StatusCode, Uri};
use swarm_docker_values::filter_keys;

use super::{create_body, inspect};
use crate::engine_backend::{ListContainers, WaitUntil};
use crate::error::ApiError;
use crate::http::client::is_docker;
use crate::http::json::Json;
use crate::http::list::JsonList;
use crate::http::logs::{Layout, read_logs, respond};
use crate::http::params::Params;
use crate::http::shape::Shaped;
use crate::http::stream::{json_line, streaming};
use crate::http::version::ApiVersion;
use crate::state::ApiState;

/// Clients of older API versions may send a platform, which is ignored.
const PLATFORM_VERSION: ApiVersion = ApiVersion(1, 41);

pub(super) async fn list(
    State(state): State<ApiState>,
    params: Params,
    version: ApiVersion,
) -> Result<JsonList, ApiError> {
    let limit: Option<i64> = params.number("limit")?;
    let options = ListContainers {
        all: params.flag("all"),
        limit: limit.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0),
        size: params.flag("size"),
        annotations: version >= ApiVersion(1, 46),
        filters: params.filters(&filter_keys::CONTAINERS)?,
    };
    Ok(JsonList::from_text(state.engine.list_containers(options).await?))
}

pub(super) async fn create(
    State(state): State<ApiState>,
    params: Params,
    version: ApiVersion,
    request: Request,
) -> Result<(StatusCode, Json<ContainerCreateResponse>), ApiError> {
    let (body, warnings) = create_body::read(request, version).await?;
    let platform = params.optional("platform").filter(|_| version >= PLATFORM_VERSION);
    let mut created =
        state.engine.create_container(params.optional("name"), platform, body).await?;
    created.warnings.extend(warnings);
    Ok((StatusCode::CREATED, Json(created)))
}

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    version: ApiVersion,
) -> Result<Json<Shaped>, ApiError> {
    let mut found = state.engine.inspect_container(&id, params.flag("size")).await?;
    if version < ApiVersion(1, 45) {
        inspect::add_implicit_aliases(&mut found);
    }
    let mac_address = state.engine.chosen_mac_address(found.id.as_deref().unwrap_or(&id));
    inspect::shaped(&found, mac_address).map(Json)
}

pub(super) async fn start(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    if !params.get("checkpoint").is_empty() {
        return Err(ApiError::invalid("checkpoint is not supported by this daemon"));
    }
    state.engine.start_container(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn stop(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    state.engine.stop_container(&id, params.optional("signal"), params.number("t")?).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn restart(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    state.engine.restart_container(&id, params.optional("signal"), params.number("t")?).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn kill(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    state.engine.kill_container(&id, params.optional("signal")).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The response's headers are sent once the container is found, so that a client may then start it. The body follows
/// when the container exits.
pub(super) async fn wait(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let until = match params.get("condition") {
        "" | "not-running" => WaitUntil::NotRunning,
        "next-exit" => WaitUntil::NextExit,
        "removed" => WaitUntil::Removed,
        other => return Err(ApiError::invalid(format!("invalid condition: {other:?}"))),
    };
    let exit = state.engine.wait_container(&id, until).await?;
    let body = futures::stream::once(async move { exit.await.map(|exit| json_line(&exit)) });
    Ok(streaming("application/json", body))
}

pub(super) async fn rename(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    if params.get("name").is_empty() {
        return Err(ApiError::invalid("Neither old nor new names may be empty"));
    }
    state.engine.rename_container(&id, params.get("name")).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn top(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Json<ContainerTopResponse>, ApiError> {
    state.engine.container_top(&id, params.get("ps_args")).await.map(Json)
}

/// Go writes an empty list as `null`.
pub(super) async fn changes(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<Option<Vec<FilesystemChange>>>, ApiError> {
    let changes = state.engine.container_changes(&id).await?;
    Ok(Json(Some(changes).filter(|changes| !changes.is_empty())))
}

pub(super) async fn resize(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    let (rows, columns) = params.terminal_size()?;
    state.engine.resize_container(&id, rows, columns).await?;
    Ok(StatusCode::OK)
}

pub(super) async fn remove(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    if params.flag("link") {
        state.engine.remove_link(&id).await?;
    } else {
        state.engine.remove_container(&id, params.flag("force"), params.flag("v")).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn logs(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    version: ApiVersion,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let options = read_logs(&params)?;
    let container = state.engine.inspect_container(&id, false).await?;
    let tty = container.config.and_then(|config| config.tty).unwrap_or_default();
    let lines = state.engine.container_logs(&id, options).await?;
    let layout = Layout::of(&params, &headers, tty);
    let layout = if is_docker(&headers) { layout.for_docker_logs() } else { layout };
    Ok(respond(lines, layout, version))
}

pub(super) async fn prune(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<ContainerPruneResponse>, ApiError> {
    state.engine.prune_containers(params.filters(&filter_keys::CONTAINER_PRUNE)?).await.map(Json)
}

pub(super) async fn unsupported(uri: Uri) -> ApiError {
    let verb = uri.path().split('/').nth(3).unwrap_or_default();
    ApiError::not_implemented(format!("{verb} of containers is not supported by this daemon"))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use bollard_stubs::models::{ContainerCreateBody, EndpointSettings, Mount, PortBinding};
    use swarm_http::body::ENTRY_BYTES;
    use swarm_http::json::from_bytes;

    #[test]
    fn parses_a_body_as_docker_does() {
        let body = br#"{"image":"a","cmd":"sh","Entrypoint":["x"],"Env":null,"exposedports":{"80/tcp":{}},
            "HostConfig":{"capadd":"ALL","PortBindings":{"80/tcp":[{"hostport":"8080"}],"81/tcp":null},
                "CgroupnsMode":"private","restartpolicy":{"Name":"always"}},
            "NetworkingConfig":{"EndpointsConfig":{"net":{"aliases":["b"]},"other":null}}}"#;
        let body: ContainerCreateBody = from_bytes(body).expect("a body");
        assert_eq!(body.image.as_deref(), Some("a"));
        assert_eq!(body.cmd, Some(vec!["sh".to_owned()]));
        assert_eq!(body.entrypoint, Some(vec!["x".to_owned()]));
        assert_eq!((body.env, body.exposed_ports), (None, Some(vec!["80/tcp".to_owned()])));
        let host = body.host_config.expect("a host's configuration");
        assert_eq!(host.cap_add, Some(vec!["ALL".to_owned()]));
        let binding = PortBinding { host_port: Some("8080".to_owned()), host_ip: None };
        let bindings = [("80/tcp".to_owned(), Some(vec![binding])), ("81/tcp".to_owned(), None)];
        assert_eq!(host.port_bindings, Some(HashMap::from(bindings)));
        let endpoints = body.networking_config.and_then(|config| config.endpoints_config);
        let aliases = endpoints.expect("endpoints")["net"].aliases.clone();
        assert_eq!(aliases, Some(vec!["b".to_owned()]));
        assert!(from_bytes::<ContainerCreateBody>(br#"{"Image":5}"#).is_err());
    }

    /// The memory of a body is estimated from its number of entries.
    #[test]
    fn no_entry_is_larger_than_estimated() {
        let sizes = [
            size_of::<Mount>(),
            size_of::<(String, EndpointSettings)>(),
            size_of::<crate::wire::Mount>(),
            size_of::<crate::wire::ConfigReference>(),
            size_of::<crate::wire::NetworkAttachmentConfig>(),
            size_of::<crate::wire::ExternalCa>(),
        ];
        assert!(sizes.iter().all(|size| *size <= ENTRY_BYTES), "{sizes:?}");
    }
}
