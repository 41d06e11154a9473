//! Handlers for services.

use std::collections::HashMap;

use axum::extract::{Path, State};
use axum::response::Response;
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use swarm_proto::v1;
use swarm_proto::v1::container_spec::PullOptions;
use swarm_proto::v1::list_services_request::Filters as ListFilters;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_service_request::Rollback;

use super::logs::{cluster_logs, read_cluster_logs};
use super::{missing_lookup, networks, order, pin, versions};
use crate::access::{AuditDetails, KeptImage, SkippedUpdate};
use crate::control::{self, Control, expected};
use crate::convert::service;
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::client::is_docker;
use crate::http::json::Json;
use crate::http::logs::{Layout, respond};
use crate::http::params::Params;
use crate::http::registry_auth;
use crate::http::version::ApiVersion;
use crate::local_image;
use crate::state::ApiState;
use crate::users::nesting;
use crate::wire;

const FILTERS: [&str; 5] = ["name", "id", "label", "mode", "runtime"];
/// Clients of older API versions leave it to the daemon to pin images to digests.
const CLIENT_PINS_SINCE: ApiVersion = ApiVersion(1, 30);
/// `docker stack deploy` gives this label to every service.
const STACK_IMAGE_LABEL: &str = "com.docker.stack.image";

pub(super) async fn list(
    State(state): State<ApiState>,
    params: Params,
    version: ApiVersion,
) -> Result<Json<Vec<wire::Service>>, ApiError> {
    let filters = params.filters(&FILTERS)?;
    let with_status = version >= ApiVersion(1, 41) && params.strict_flag("status")?;
    let control = state.control()?;
    let request = ListFilters {
        name_prefixes: filters.list("name"),
        id_prefixes: filters.list("id"),
        labels: filters.pairs("label"),
        runtimes: match filters.get("runtime") {
            [] => vec!["container".to_owned()],
            runtimes => runtimes.to_vec(),
        },
        ..Default::default()
    };
    let mut services =
        control.list_services(v1::ListServicesRequest { filters: Some(request) }).await?.services;
    services.retain(|service| filters.allows("mode", service::mode_name(service)));
    let mut statuses = if with_status {
        statuses(&control, services.iter().map(|service| service.id.clone()).collect()).await?
    } else {
        HashMap::new()
    };
    let json = services.iter().map(|service| {
        let mut json = service::service_json(service)?;
        json.service_status = statuses.remove(&service.id);
        Ok(json)
    });
    Ok(Json(json.collect::<Result<_, ApiError>>()?))
}

async fn statuses(
    control: &Control,
    services: Vec<String>,
) -> Result<HashMap<String, wire::ServiceStatus>, ApiError> {
    let answer = control.list_service_statuses(v1::ListServiceStatusesRequest { services }).await?;
    let status = |s: v1::list_service_statuses_response::ServiceStatus| {
        let json = wire::ServiceStatus {
            running_tasks: s.running_tasks,
            desired_tasks: s.desired_tasks,
            completed_tasks: s.completed_tasks,
        };
        (s.service_id, json)
    };
    Ok(answer.statuses.into_iter().map(status).collect())
}

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Json<wire::Service>, ApiError> {
    let insert_defaults = params.strict_flag("insertDefaults")?;
    let control = state.control()?;
    let mut found = control.find_service(&id).await?;
    if insert_defaults {
        let request = v1::GetServiceRequest { service_id: found.id, insert_defaults };
        found = expected(control.get_service(request).await?.service, "service")?;
    }
    Ok(Json(service::service_json(&found)?))
}

pub(super) async fn create(
    State(state): State<ApiState>,
    version: ApiVersion,
    headers: HeaderMap,
    JsonBody(mut body): JsonBody<wire::ServiceSpec>,
) -> Result<(StatusCode, Json<wire::ServiceCreated>), ApiError> {
    nesting::check_object(&state, &body.name, &body.labels).await?;
    versions::adjust(&mut body, version);
    let control = state.control()?;
    networks::resolve(&state, &control, &mut body).await?;
    let mut spec = service::service_spec(&body)?;
    let encoded_auth = registry_auth::encoded(&headers);
    let is_stack_deploy = is_docker(&headers)
        && spec.annotations.as_ref().is_some_and(|it| it.labels.contains_key(STACK_IMAGE_LABEL));
    let mut warnings = Vec::new();
    if let Some(container) = container_of(&mut spec) {
        if !encoded_auth.is_empty() {
            container.pull_options = Some(PullOptions { registry_auth: encoded_auth.clone() });
        }
        if version < CLIENT_PINS_SINCE {
            warnings = pin_image(&state, container, &encoded_auth).await;
        }
        let caveats = local_image::offer(&state, container, None, &headers).await;
        if is_stack_deploy {
            local_image::refuse_stand_in(&state, &container.image, &caveats).await?;
        }
        warnings.extend(caveats.warnings);
    }
    warnings.extend(crate::stock_leader::label_warning(&control, &spec).await?);
    let request = v1::CreateServiceRequest { spec: Some(spec) };
    let answer = control.create_service(request).await?;
    warnings.extend(answer.warnings);
    let id = expected(answer.service, "service")?.id;
    Ok((StatusCode::CREATED, Json(wire::ServiceCreated { id, warnings })))
}

fn container_of(spec: &mut v1::ServiceSpec) -> Option<&mut v1::ContainerSpec> {
    match spec.task.as_mut()?.runtime.as_mut()? {
        Runtime::Container(container) => Some(container),
        _ => None,
    }
}

async fn pin_image(
    state: &ApiState,
    container: &mut v1::ContainerSpec,
    encoded_auth: &str,
) -> Vec<String> {
    match pin::pin(state, &container.image, encoded_auth).await {
        Ok(image) => {
            container.image = image;
            Vec::new()
        }
        Err(warning) => vec![warning.to_string()],
    }
}

pub(super) async fn update(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    version: ApiVersion,
    head: Parts,
    JsonBody(mut body): JsonBody<wire::ServiceSpec>,
) -> Result<Json<wire::ServiceUpdated>, ApiError> {
    let Parts { headers, extensions, .. } = head;
    if extensions.get::<SkippedUpdate>().is_some() {
        let warning = "the job is unchanged and does not run again: it has settings with which only an admin may run it";
        return Ok(Json(wire::ServiceUpdated { warnings: Some(vec![warning.to_owned()]) }));
    }
    let index = params.version("service")?;
    let rollback = rollback(params.get("rollback"))?;
    nesting::check_object(&state, &body.name, &body.labels).await?;
    versions::adjust(&mut body, version);
    let control = state.control()?;
    networks::resolve(&state, &control, &mut body).await?;
    let mut spec = service::service_spec(&body)?;
    let mut current = control.find_service(&id).await?;
    let audited = extensions.get::<AuditDetails>().map(|details| (details, current.spec.clone()));
    if let Some(stored) = &current.spec {
        // `docker stack deploy` does not send this parameter.
        let is_service_update = is_docker(&headers) && !params.get("registryAuthFrom").is_empty();
        order::keep(&mut spec, stored, is_service_update);
    }
    let lacks_lookup = is_docker(&headers)
        && container_of(&mut spec)
            .is_some_and(|it| missing_lookup::is_suspected(params.get("rollback"), &it.image));
    let mut warnings = Vec::new();
    if let Some(container) = container_of(&mut spec) {
        let encoded_auth = registry_auth::encoded(&headers);
        container.pull_options = if encoded_auth.is_empty() {
            kept_pull_options(params.get("registryAuthFrom"), &mut current)?
        } else {
            Some(PullOptions { registry_auth: encoded_auth })
        };
        if let Some(kept) = extensions.get::<KeptImage>() {
            // Without an offer, the leader leaves the service its build.
            warnings.extend(kept.warning.clone());
        } else {
            if version < CLIENT_PINS_SINCE {
                let encoded_auth = container.pull_options.as_ref().map(|o| o.registry_auth.clone());
                warnings = pin_image(&state, container, &encoded_auth.unwrap_or_default()).await;
            }
            let stored = current.spec.as_mut().and_then(container_of);
            warnings.extend(
                local_image::offer(&state, container, stored.as_deref(), &headers).await.warnings,
            );
        }
    }
    let wanted = replicas(Some(&spec)).filter(|_| rollback == Rollback::None);
    warnings.extend(crate::stock_leader::label_warning(&control, &spec).await?);
    let request = v1::UpdateServiceRequest {
        service_id: current.id,
        service_version: control::version(index),
        spec: Some(spec),
        rollback: rollback.into(),
    };
    let answer = control.update_service(request).await?;
    warnings.extend(answer.warnings);
    let updated = answer.service.unwrap_or_default();
    if lacks_lookup && updated.is_spec_repeated {
        warnings.push(missing_lookup::WARNING.to_owned());
    }
    if let Some((details, before)) = audited {
        details.note_update(before, updated.spec.clone());
    }
    if let Some((wanted, kept)) = wanted.zip(replicas(updated.spec.as_ref()))
        && wanted < kept
    {
        warnings.push(format!(
            "the service scales by load and keeps its {kept} replicas; lower swarm.scale.max to get fewer"
        ));
    }
    Ok(Json(wire::ServiceUpdated { warnings: (!warnings.is_empty()).then_some(warnings) }))
}

fn replicas(spec: Option<&v1::ServiceSpec>) -> Option<u64> {
    match spec?.mode.as_ref()? {
        v1::service_spec::Mode::Replicated(replicated) => Some(replicated.replicas),
        _ => None,
    }
}

fn rollback(name: &str) -> Result<Rollback, ApiError> {
    match name {
        "" | "none" => Ok(Rollback::None),
        "previous" => Ok(Rollback::Previous),
        other => Err(ApiError::invalid(format!("unrecognized rollback option {other}"))),
    }
}

/// The credentials for an update without any: those of the current or of the previous specification.
fn kept_pull_options(
    from: &str,
    current: &mut v1::Service,
) -> Result<Option<PullOptions>, ApiError> {
    let spec = match from {
        "" | "spec" => current.spec.as_mut(),
        "previous-spec" => match current.previous_spec.as_mut() {
            Some(spec) => Some(spec),
            None => return Err(ApiError::invalid("service does not have a previous spec")),
        },
        other => return Err(ApiError::invalid(format!("invalid registryAuthFrom '{other}'"))),
    };
    match spec.and_then(container_of) {
        Some(container) => Ok(container.pull_options.take()),
        None => Err(ApiError::invalid("service does not use container tasks")),
    }
}

pub(super) async fn remove(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<(), ApiError> {
    let control = state.control()?;
    let service_id = control.find_service(&id).await?.id;
    control.remove_service(v1::RemoveServiceRequest { service_id }).await.map(drop)
}

pub(super) async fn logs(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    version: ApiVersion,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let options = read_cluster_logs(&params)?;
    let mut service = state.control()?.find_service(&id).await?;
    let Some(tty) = service.spec.as_mut().and_then(container_of).map(|container| container.tty)
    else {
        return Err(ApiError::invalid("logs only supported on container tasks"));
    };
    let selector = v1::LogSelector { service_ids: vec![service.id], ..Default::default() };
    let lines = cluster_logs(&state, selector, options).await?;
    Ok(respond(lines, Layout::of(&params, &headers, tty), version))
}
