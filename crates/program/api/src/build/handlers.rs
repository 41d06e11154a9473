//! Handlers for builds. Mirrors moby's `router/build`, `router/grpc` and `router/session`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use bollard_stubs::models::HostConfig;
use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::backend::{BuildBackend, BuildConnection, BuildOptions, PruneBuildCache};
use crate::error::ApiError;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::http::stream::json_lines;
use crate::http::upload;
use crate::state::ApiState;

/// HTTP/2 without TLS of its own.
const PROTOCOL: &str = "h2c";
const PRUNE_FILTERS: [&str; 13] = [
    "until",
    "unused-for",
    "label",
    "label!",
    "id",
    "parent",
    "type",
    "description",
    "inuse",
    "shared",
    "private",
    "mutable",
    "immutable",
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    r#type: String,
    attrs: Option<HashMap<String, String>>,
}

pub(super) async fn build(
    State(state): State<ApiState>,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let options = options(&params, &headers)?;
    Ok(json_lines(builder(&state)?.build(options, upload::reader(body)).await?))
}

pub(super) async fn cancel(State(state): State<ApiState>, params: Params) -> Result<(), ApiError> {
    let id = params.optional("id").ok_or_else(|| ApiError::invalid("build ID not provided"))?;
    builder(&state)?.cancel(&id);
    Ok(())
}

pub(super) async fn prune(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let bytes = |key| params.number::<u64>(key).map(Option::unwrap_or_default);
    let options = PruneBuildCache {
        all: params.flag("all"),
        filters: params.filters(&PRUNE_FILTERS)?.into_map().into_iter().collect(),
        reserved_bytes: bytes("reserved-space")?.max(bytes("keep-storage")?),
        used_bytes_max: bytes("max-used-space")?,
        free_bytes_min: bytes("min-free-space")?,
    };
    let (ids, bytes) = match &state.builder {
        Some(builder) => builder.prune_cache(options).await?,
        None => (Vec::new(), 0),
    };
    let ids = (!ids.is_empty()).then_some(ids);
    Ok(Json(json!({ "CachesDeleted": ids, "SpaceReclaimed": bytes })))
}

pub(super) async fn grpc(
    State(state): State<ApiState>,
    request: Request,
) -> Result<Response, ApiError> {
    let builder = builder(&state)?;
    upgrade(request, move |connection| builder.serve_grpc(connection))
}

pub(super) async fn session(
    State(state): State<ApiState>,
    request: Request,
) -> Result<Response, ApiError> {
    let builder = builder(&state)?;
    let headers = request.headers().clone();
    upgrade(request, move |connection| builder.serve_session(headers, connection))
}

fn builder(state: &ApiState) -> Result<Arc<dyn BuildBackend>, ApiError> {
    state.builder.clone().ok_or_else(|| ApiError::not_implemented("this daemon has no builder"))
}

fn upgrade(
    mut request: Request,
    serve: impl FnOnce(BuildConnection) -> BoxFuture<'static, ()> + Send + 'static,
) -> Result<Response, ApiError> {
    match request
        .headers()
        .get(header::UPGRADE)
        .map(|name| String::from_utf8_lossy(name.as_bytes()))
    {
        None => return Err(ApiError::invalid("no upgrade proto in request")),
        Some(name) if name != PROTOCOL => {
            return Err(ApiError::invalid(format!("protocol {name} not supported")));
        }
        Some(_) => {}
    }
    let upgraded = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        if let Ok(upgraded) = upgraded.await {
            serve(TokioIo::new(upgraded)).await;
        }
    });
    let headers = [(header::CONNECTION, "Upgrade"), (header::UPGRADE, PROTOCOL)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

/// `rm` and `forcerm` need no handling: the container of a step is always removed.
fn options(params: &Params, headers: &HeaderMap) -> Result<BuildOptions, ApiError> {
    let is_buildkit = match params.get("version") {
        "" | "1" => false,
        "2" => true,
        other => return Err(ApiError::invalid(format!("invalid version {other:?}"))),
    };
    if params.flag("squash") {
        return Err(ApiError::not_implemented("squash is not supported by this daemon"));
    }
    if params.optional("securityopt").is_some() {
        return Err(ApiError::invalid("security options are not supported on linux"));
    }
    if let Some(isolation) = params.optional("isolation").filter(|name| name != "default") {
        return Err(ApiError::invalid(format!("unsupported isolation: {isolation:?}")));
    }
    let arguments: BTreeMap<String, Option<String>> = json_param(params, "buildargs")?;
    let outputs: Vec<Output> = json_param(params, "outputs")?;
    let registry_config = headers.get("x-registry-config").and_then(|value| value.to_str().ok());
    Ok(BuildOptions {
        is_buildkit,
        id: params.get("buildid").to_owned(),
        session: params.get("session").to_owned(),
        remote: params.get("remote").to_owned(),
        dockerfile: params.optional("dockerfile"),
        tags: params.all("t"),
        target: params.optional("target"),
        arguments: arguments.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(),
        labels: json_param(params, "labels")?,
        platform: params.optional("platform"),
        no_cache: params.flag("nocache"),
        pull: params.flag("pull"),
        is_quiet: params.flag("q"),
        cache_from: json_param(params, "cachefrom")?,
        outputs: outputs.into_iter().map(|it| (it.r#type, it.attrs.unwrap_or_default())).collect(),
        host: host(params)?,
        registry_config: registry_config.unwrap_or_default().to_owned(),
    })
}

/// Clients send 0 for the limits that are not set.
fn host(params: &Params) -> Result<HostConfig, ApiError> {
    let limit = |key| params.number::<i64>(key).map(|limit| limit.filter(|limit| *limit != 0));
    Ok(HostConfig {
        network_mode: params.optional("networkmode"),
        extra_hosts: Some(params.all("extrahosts")).filter(|hosts| !hosts.is_empty()),
        memory: limit("memory")?,
        memory_swap: limit("memswap")?,
        cpu_shares: limit("cpushares")?,
        cpu_period: limit("cpuperiod")?,
        cpu_quota: limit("cpuquota")?,
        cpuset_cpus: params.optional("cpusetcpus"),
        cpuset_mems: params.optional("cpusetmems"),
        cgroup_parent: params.optional("cgroupparent"),
        shm_size: limit("shmsize")?,
        ulimits: json_param(params, "ulimits")?,
        ..HostConfig::default()
    })
}

/// An absent parameter and `null` mean the default.
fn json_param<T: DeserializeOwned + Default>(params: &Params, key: &str) -> Result<T, ApiError> {
    match params.get(key) {
        "" | "null" => Ok(T::default()),
        text => swarm_http::json::from_text(text)
            .map_err(|error| ApiError::invalid(format!("invalid value for {key}: {error}"))),
    }
}
