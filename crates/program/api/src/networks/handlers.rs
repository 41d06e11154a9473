//! Handlers for networks: those of this node and those of the cluster store or, on a manager, of the swarm.

use axum::extract::{Path, State};
use bollard_stubs::models::{
    NetworkConnectRequest, NetworkCreateRequest, NetworkCreateResponse, NetworkDisconnectRequest,
    NetworkInspect,
};
use http::StatusCode;
use serde_json::{Value, json};
use swarm_docker_values::filter::PruneSelection;
use swarm_proto::network::{GATEWAY_BRIDGE, OVERLAY};
use swarm_proto::v1;

use super::filter::{ACCEPTED, PREDEFINED, Selection};
use super::global;
use crate::cluster::{LocalState, refusal};
use crate::control::expected;
use crate::convert::network_resource::{network_json, network_spec};
use crate::error::{ApiError, Class};
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::http::version::ApiVersion;
use crate::state::ApiState;
use crate::stock_leader;
use crate::users::nesting;

/// Lists the node's networks, then those of the swarm that no task on this node uses. On a manager, a network that the
/// swarm has removed is not listed while its last tasks stop: `docker stack deploy` would not create it again.
async fn all(state: &ApiState) -> Result<Vec<NetworkInspect>, ApiError> {
    let mut networks = state.engine.list_networks().await?;
    if let Some(global) = &state.global {
        return Ok(global::merge(networks, &global.list().await));
    }
    let mut others = of_swarm(state).await?;
    if !others.is_empty() {
        networks.retain(|network| is_local(network) || others.iter().any(|it| it.id == network.id));
    }
    others.retain(|other| networks.iter().all(|network| network.id != other.id));
    networks.extend(others);
    Ok(networks)
}

/// The swarm's networks, if this node is a manager.
async fn of_swarm(state: &ApiState) -> Result<Vec<NetworkInspect>, ApiError> {
    if !state.cluster.status().control_available {
        return Ok(Vec::new());
    }
    let listed = state.control()?.list_networks(v1::ListNetworksRequest::default()).await?;
    Ok(listed.networks.iter().map(network_json).collect())
}

/// The networks of the cluster store or of the swarm, as far as they are known.
async fn of_cluster(state: &ApiState) -> Vec<NetworkInspect> {
    match &state.global {
        Some(global) => global::merge(Vec::new(), &global.list().await),
        None => of_swarm(state).await.unwrap_or_default(),
    }
}

/// Finds a network in a scope. The exact name or ID of one of the node's own works without a quorum.
async fn look_up(state: &ApiState, input: &str, scope: &str) -> Result<NetworkInspect, ApiError> {
    let mut networks = state.engine.list_networks().await?;
    let is_exact = |network: &NetworkInspect| {
        [&network.id, &network.name].into_iter().flatten().any(|text| text == input)
    };
    networks.retain(|network| is_local(network) && is_shown(network, scope) && is_exact(network));
    if networks.is_empty() {
        networks = all(state).await?;
        networks.retain(|network| is_shown(network, scope));
    }
    find(networks, input)
}

fn is_local(network: &NetworkInspect) -> bool {
    network.scope.as_deref() == Some("local")
}

/// Whether clients see a network. The swarm has node-local networks with the predefined names; clients see the node's
/// own instead, unless they ask for the scope, as `docker service create --network host` does.
fn is_shown(network: &NetworkInspect, scope: &str) -> bool {
    let predefined = PREDEFINED.contains(&network.name.as_deref().unwrap_or_default());
    match scope {
        "" => !predefined || is_local(network),
        scope => network.scope.as_deref() == Some(scope),
    }
}

pub(super) async fn list(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<Vec<NetworkInspect>>, ApiError> {
    let filters = params.filters(&ACCEPTED)?;
    let selection = Selection::new(&filters)?;
    let mut networks = all(&state).await?;
    networks.retain(|network| is_shown(network, "") && selection.admits(network));
    Ok(Json(networks))
}

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Json<NetworkInspect>, ApiError> {
    let mut network = look_up(&state, &id, params.get("scope")).await?;
    if network.driver.as_deref() == Some(OVERLAY) {
        state.engine.describe_overlay(&mut network, params.flag("verbose")).await;
        if let (Some(global), Some(id)) = (&state.global, &network.id) {
            network.containers.get_or_insert_default().extend(global.remote_containers(id));
        }
    }
    Ok(Json(network))
}

/// Finds a network. An exact ID takes precedence over a name, and a name over the prefix of an ID.
fn find(networks: Vec<NetworkInspect>, input: &str) -> Result<NetworkInspect, ApiError> {
    let id = |n: &NetworkInspect| n.id.clone().unwrap_or_default();
    type Test<'a> = &'a dyn Fn(&NetworkInspect) -> bool;
    let tiers: [(&str, Test<'_>); 3] = [
        ("ID", &|n| id(n) == input),
        ("name", &|n| n.name.as_deref() == Some(input)),
        ("ID prefix", &|n| id(n).starts_with(input)),
    ];
    for (what, matches) in tiers {
        let found: Vec<_> = networks.iter().filter(|network| matches(network)).collect();
        match found.as_slice() {
            [] => {}
            [one] => return Ok((*one).clone()),
            many => {
                let message = format!(
                    "network {input} is ambiguous ({} matches found on {what})",
                    many.len()
                );
                return Err(ApiError::invalid(message));
            }
        }
    }
    Err(ApiError::not_found(format!("network {input} not found")))
}

pub(super) async fn create(
    State(state): State<ApiState>,
    version: ApiVersion,
    JsonBody(mut body): JsonBody<NetworkCreateRequest>,
) -> Result<(StatusCode, Json<NetworkCreateResponse>), ApiError> {
    if version < ApiVersion(1, 48) {
        body.enable_ipv4 = None;
    }
    if body.enable_ipv4 == Some(false)
        && (body.driver.as_deref() == Some(OVERLAY) || body.scope.as_deref() == Some("swarm"))
    {
        return Err(ApiError::invalid("IPv4 cannot be disabled in a Swarm scoped network"));
    }
    nesting::check_object(&state, &body.name, &body.labels.clone().unwrap_or_default()).await?;
    let is_overlay = body.driver.as_deref() == Some(OVERLAY);
    if is_overlay {
        check_overlay(&state, &body)?;
        if state.global.is_none() {
            stock_leader::check_network(&state.control()?, &body).await?;
        }
    } else {
        state.engine.check_network(&body)?;
    }
    let is_of_swarm = is_overlay || body.scope.as_deref() == Some("swarm");
    let others = if is_of_swarm { all(&state).await? } else { of_cluster(&state).await };
    if others.iter().any(|network| network.name.as_ref() == Some(&body.name)) {
        return Err(ApiError::new(
            Class::Conflict,
            format!("network with name {} already exists", body.name),
        ));
    }
    let id = if let Some(global) = state.global.as_ref().filter(|_| is_overlay) {
        global.create(network_spec(body)).await?
    } else if is_of_swarm {
        let request = v1::CreateNetworkRequest { spec: Some(network_spec(body)) };
        expected(state.control()?.create_network(request).await?.network, "network")?.id
    } else {
        state.engine.create_network(body).await?
    };
    Ok((StatusCode::CREATED, Json(NetworkCreateResponse { id, warning: String::new() })))
}

/// Refuses a network of a release that [`create`] would refuse before it asks the leader.
pub(crate) async fn check_for_release(
    state: &ApiState,
    body: &NetworkCreateRequest,
) -> Result<(), ApiError> {
    if body.driver.as_deref() != Some(OVERLAY) {
        return Err(ApiError::invalid(format!("the network {} is no overlay network", body.name)));
    }
    nesting::check_object(state, &body.name, &body.labels.clone().unwrap_or_default()).await?;
    check_overlay(state, body)
}

/// Refuses an overlay network on a node that is no manager and has no cluster store, and the fields that neither sees.
fn check_overlay(state: &ApiState, body: &NetworkCreateRequest) -> Result<(), ApiError> {
    let name = body.name.as_str();
    if PREDEFINED.contains(&name) || ["default", GATEWAY_BRIDGE].contains(&name) {
        let message = format!("operation is not permitted on predefined {name} network ");
        return Err(ApiError::new(Class::Forbidden, message));
    }
    let status = state.cluster.status();
    let is_global = state.global.is_some()
        && body.ingress != Some(true)
        && body.scope.as_deref() != Some("swarm");
    if !is_global
        && !status.control_available
        && matches!(status.state, LocalState::Inactive | LocalState::Active)
    {
        return Err(ApiError::new(Class::Forbidden, refusal::not_a_manager().message));
    }
    let config_from = body.config_from.as_ref().and_then(|from| from.network.as_deref());
    let unsupported = [
        (body.config_only == Some(true), "ConfigOnly"),
        (config_from.is_some_and(|name| !name.is_empty()), "ConfigFrom"),
    ];
    match unsupported.into_iter().find(|(is_set, _)| *is_set) {
        Some((_, what)) => Err(ApiError::new(
            Class::NotImplemented,
            format!("overlay networks do not support {what}"),
        )),
        None => Ok(()),
    }
}

pub(super) async fn remove(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    let network = look_up(&state, &id, "").await?;
    let name = network.name.as_deref().unwrap_or_default();
    if PREDEFINED.contains(&name) {
        let message = format!("{name} is a pre-defined network and cannot be removed");
        return Err(ApiError::new(Class::Forbidden, message));
    }
    if is_local(&network) {
        state.engine.remove_network(&network.id.unwrap_or_default()).await?;
    } else {
        remove_from_cluster(&state, &network).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn remove_from_cluster(state: &ApiState, network: &NetworkInspect) -> Result<(), ApiError> {
    let network_id = network.id.clone().unwrap_or_default();
    if let Some(global) = &state.global {
        return global.remove(&network_id).await;
    }
    state
        .control()?
        .remove_network(v1::RemoveNetworkRequest { network_id, ..Default::default() })
        .await
        .map(drop)
}

pub(super) async fn prune(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filters = params.filters(&["label", "label!", "until"])?;
    let selection =
        PruneSelection::new(&filters).map_err(|error| ApiError::invalid(error.to_string()))?;
    let mut deleted = state.engine.prune_networks(filters.clone()).await?;
    for network in of_cluster(&state).await {
        let labels = network.labels.clone().unwrap_or_default();
        let is_selected = selection.admits(network.created.as_deref().unwrap_or_default(), &labels);
        // The managers refuse to remove a network that is predefined or in use.
        let id = network.id.as_deref().unwrap_or_default();
        // A removal from a cluster store waits for endpoints that may be about to go.
        let is_used = state.global.as_ref().is_some_and(|global| global.is_used(id));
        if is_selected
            && !is_used
            && network.ingress != Some(true)
            && remove_from_cluster(&state, &network).await.is_ok()
        {
            deleted.extend(network.name);
        }
    }
    Ok(Json(json!({ "NetworksDeleted": (!deleted.is_empty()).then_some(deleted) })))
}

pub(super) async fn connect(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    JsonBody(body): JsonBody<NetworkConnectRequest>,
) -> Result<(), ApiError> {
    // For a container that does not run, the engine accepts any name that the swarm might know.
    if state.cluster.status().control_available
        && let Err(error) = look_up(&state, &id, "").await
        && error.class == Class::NotFound
    {
        return Err(error);
    }
    // The engine knows a global network only while a container runs on it, and records it by its name.
    let network = find_global(&state, &id).await?.and_then(|network| network.name).unwrap_or(id);
    let settings = body.endpoint_config.unwrap_or_default();
    state.engine.connect_network(&network, body.container, settings).await
}

/// `Force` removes the endpoint of another engine's container from a cluster store. No other endpoint outlives its
/// container.
pub(super) async fn disconnect(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    JsonBody(body): JsonBody<NetworkDisconnectRequest>,
) -> Result<(), ApiError> {
    let is_unknown = |result: &Result<(), ApiError>| {
        result.as_ref().is_err_and(|error| error.class == Class::NotFound)
    };
    let mut result = state.engine.disconnect_network(&id, body.container.clone()).await;
    let Some(global) = state.global.as_ref().filter(|_| is_unknown(&result)) else { return result };
    let Some(network) = find_global(&state, &id).await? else { return result };
    let name = network.name.unwrap_or_default();
    let id = network.id.unwrap_or_default();
    // A container that has not started yet has the network under the name or the ID that it was given.
    for reference in [&name, &id] {
        if is_unknown(&result) {
            result = state.engine.disconnect_network(reference, body.container.clone()).await;
        }
    }
    if is_unknown(&result) && body.force == Some(true) {
        return global.evict(&id, &body.container).await;
    }
    result
}

/// Finds a network of the cluster store. Returns none for a local network, and without a store.
async fn find_global(state: &ApiState, input: &str) -> Result<Option<NetworkInspect>, ApiError> {
    if state.global.is_none() {
        return Ok(None);
    }
    Ok(Some(look_up(state, input, "").await?).filter(|network| !is_local(network)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_networks_by_id_name_and_prefix() {
        let network = |id: &str, name: &str| NetworkInspect {
            id: Some(id.to_owned()),
            name: Some(name.to_owned()),
            ..Default::default()
        };
        let networks = vec![
            network("abc1", "bridge"),
            network("abc2", "host"),
            network("d", "abc"),
            network("e", "host"),
        ];
        let check = |input: &str, expected: Result<&str, &str>| {
            let got = find(networks.clone(), input)
                .map(|n| n.id.unwrap_or_default())
                .map_err(|e| e.message);
            assert_eq!(got, expected.map(str::to_owned).map_err(str::to_owned), "{input}");
        };
        check("abc1", Ok("abc1"));
        check("bridge", Ok("abc1"));
        check("abc", Ok("d"));
        check("ab", Err("network ab is ambiguous (2 matches found on ID prefix)"));
        check("host", Err("network host is ambiguous (2 matches found on name)"));
        check("x", Err("network x not found"));
    }
}
