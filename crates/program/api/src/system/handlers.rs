//! Handlers for the daemon itself.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::AppendHeaders;
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use http::{Method, Uri};
use serde_json::{Value, json};

use super::{cluster_info, filter, usage, versions};
use crate::access::Client;
use crate::cluster::{ClusterStatus, LocalState};
use crate::convert::resources::generic_json;
use crate::engine_backend::transfer::Credentials;
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::http::logs::time_param;
use crate::http::params::Params;
use crate::http::stream::json_lines;
use crate::http::version::{ApiVersion, DOCKER_VERSION, MAX_VERSION, MIN_VERSION};
use crate::state::ApiState;

pub(super) async fn ping(State(state): State<ApiState>, method: Method) -> Response {
    let prefers_buildkit = state.builder.as_ref().is_some_and(|builder| builder.prefers_buildkit());
    let headers = AppendHeaders([
        ("Builder-Version", if prefers_buildkit { "2" } else { "1" }.to_owned()),
        ("Cache-Control", "no-cache, no-store, must-revalidate".to_owned()),
        ("Pragma", "no-cache".to_owned()),
        ("Swarm", swarm_header(&state.cluster.status())),
    ]);
    let body = if method == Method::HEAD { "" } else { "OK" };
    (headers, body).into_response()
}

/// `active/manager` or `active/worker` for members, only the state for other nodes.
fn swarm_header(status: &ClusterStatus) -> String {
    let role = if status.control_available { "manager" } else { "worker" };
    match status.state {
        LocalState::Active => format!("active/{role}"),
        state => state.as_str().to_owned(),
    }
}

pub(super) async fn version(State(state): State<ApiState>) -> Result<Json<Value>, ApiError> {
    let info = state.engine.info().await?;
    let daemon = &state.daemon;
    let kernel = info.kernel_version.unwrap_or_default();
    let arch = go_arch(info.architecture.as_deref().unwrap_or(std::env::consts::ARCH));
    Ok(Json(json!({
        "Platform": { "Name": "swarm" },
        "Components": [{
            "Name": "Engine",
            "Version": DOCKER_VERSION,
            "Details": {
                "ApiVersion": MAX_VERSION.to_string(),
                "Arch": arch,
                "BuildTime": daemon.build_time,
                "Experimental": "false",
                "GitCommit": daemon.git_commit,
                "GoVersion": "none",
                "KernelVersion": kernel,
                "MinAPIVersion": MIN_VERSION.to_string(),
                "Os": "linux",
            },
        }, {
            "Name": "swarm",
            "Version": daemon.server_version,
        }],
        "Version": DOCKER_VERSION,
        "ApiVersion": MAX_VERSION.to_string(),
        "MinAPIVersion": MIN_VERSION.to_string(),
        "GitCommit": daemon.git_commit,
        "GoVersion": "none",
        "Os": "linux",
        "Arch": arch,
        "KernelVersion": kernel,
        "BuildTime": daemon.build_time,
    })))
}

/// Go's name of an architecture, which clients expect.
fn go_arch(machine: &str) -> &str {
    match machine {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

pub(super) async fn info(
    State(state): State<ApiState>,
    client: Option<Extension<Arc<Client>>>,
    version: ApiVersion,
) -> Result<Json<Value>, ApiError> {
    let (engine, mut swarm) = tokio::join!(state.engine.info(), cluster_info::swarm_info(&state));
    if let Some(Extension(client)) = &client {
        cluster_info::add_client(&mut swarm, client);
    }
    let mut info = serde_json::to_value(engine?).map_err(|e| ApiError::system(e.to_string()))?;
    let swarm_warnings = swarm.warnings.clone();
    let swarm = serde_json::to_value(swarm).map_err(|e| ApiError::system(e.to_string()))?;
    let Some(map) = info.as_object_mut() else {
        return Err(ApiError::system("the engine's description is not an object"));
    };
    map.insert("Swarm".to_owned(), swarm);
    let is_debug = state.daemon.debug || map.get("Debug") == Some(&Value::Bool(true));
    map.insert("Debug".to_owned(), json!(is_debug));
    map.insert("ServerVersion".to_owned(), json!(DOCKER_VERSION));
    let product = format!("swarm {}, {}", state.daemon.server_version, env!("CARGO_PKG_LICENSE"));
    map.insert("ProductLicense".to_owned(), json!(product));
    add_warnings(map.entry("Warnings").or_insert(Value::Null), &state.daemon.warnings);
    add_warnings(map.entry("Warnings").or_insert(Value::Null), &swarm_warnings);
    let resources = generic_json(&state.daemon.generic_resources);
    map.insert("GenericResources".to_owned(), json!((!resources.is_empty()).then_some(resources)));
    if state.global.is_some() {
        map.insert("ClusterStore".to_owned(), json!(state.daemon.cluster_store));
        map.insert("ClusterAdvertise".to_owned(), json!(state.daemon.cluster_advertise));
        // Newer clients print only these rows.
        let rows = [
            ["Cluster Store", &state.daemon.cluster_store],
            ["Cluster Advertise", &state.daemon.cluster_advertise],
        ];
        map.insert("SystemStatus".to_owned(), json!(rows));
    }
    versions::adjust_info(map, version);
    Ok(Json(info))
}

fn add_warnings(warnings: &mut Value, more: &[String]) {
    if more.is_empty() {
        return;
    }
    if !warnings.is_array() {
        *warnings = json!([]);
    }
    if let Some(list) = warnings.as_array_mut() {
        list.extend(more.iter().map(|warning| json!(warning)));
    }
}

pub(super) async fn events(
    State(state): State<ApiState>,
    params: Params,
    version: ApiVersion,
) -> Result<Response, ApiError> {
    let filters = params.filters(&filter::ACCEPTED)?;
    let since = time_param(&params, "since")?;
    let until = time_param(&params, "until")?;
    if let (Some(since), Some(until)) = (since, until)
        && since > until
    {
        return Err(ApiError::invalid(format!(
            "`since` time ({}) cannot be after `until` time ({})",
            params.get("since"),
            params.get("until")
        )));
    }
    // Either time asks for the events that the daemon remembers, also if it is zero.
    let replays = until.is_some() || !params.get("since").is_empty();
    let events = state.engine.events(since.or(replays.then_some(0)), until);
    let events =
        events.filter(move |event| futures::future::ready(versions::has_event(version, event)));
    let wanted = events.filter(move |event| futures::future::ready(filter::wants(&filters, event)));
    Ok(json_lines(wanted.map(filter::with_legacy_fields)))
}

pub(super) async fn auth(
    State(state): State<ApiState>,
    JsonBody(auth): JsonBody<Credentials>,
) -> Result<Json<Value>, ApiError> {
    let token = state.engine.authenticate(auth).await?.unwrap_or_default();
    Ok(Json(json!({ "Status": "Login Succeeded", "IdentityToken": token })))
}

pub(super) async fn disk_usage(
    State(state): State<ApiState>,
    params: Params,
    version: ApiVersion,
) -> Result<Json<Value>, ApiError> {
    usage::disk_usage(&state, version, &params.all("type")).await.map(Json)
}

pub(super) async fn unsupported(uri: Uri) -> ApiError {
    ApiError::not_implemented(format!("{} is not supported by this daemon", uri.path()))
}
