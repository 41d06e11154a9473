//! Replaces the names of a service's networks with the IDs of the cluster's networks.
//!
//! `bridge`, `host` and `none` exist in the cluster as node-local networks with these names. Mirrors moby's
//! `populateNetworkID`.

use futures::future::join_all;

use crate::control::Control;
use crate::error::{ApiError, Class};
use crate::state::ApiState;
use crate::wire;

/// How many networks are looked up at once, since each lookup costs a round trip between managers.
const LOOKUPS_MAX: usize = 16;

/// Replaces names, prefixes of IDs and node-local IDs in a specification with the cluster's IDs.
pub(super) async fn resolve(
    state: &ApiState,
    control: &Control,
    spec: &mut wire::ServiceSpec,
) -> Result<(), ApiError> {
    for networks in spec.task_template.networks.chunks_mut(LOOKUPS_MAX) {
        let lookups = networks.iter().map(|network| resolve_one(state, control, &network.target));
        let ids = join_all(lookups).await;
        for (network, id) in networks.iter_mut().zip(ids) {
            network.target = id?;
        }
    }
    Ok(())
}

async fn resolve_one(
    state: &ApiState,
    control: &Control,
    target: &str,
) -> Result<String, ApiError> {
    let error = match control.find_network(target).await {
        Ok(network) => return Ok(network.id),
        Err(error) => error,
    };
    let local = state.engine.list_networks().await?.into_iter().find(|network| {
        let id = network.id.as_deref().unwrap_or_default();
        network.name.as_deref() == Some(target) || (target.len() >= 12 && id.starts_with(target))
    });
    let Some(name) = local.and_then(|network| network.name) else {
        return Err(error);
    };
    if ["bridge", "host", "none"].contains(&name.as_str()) {
        return match control.find_network(&name).await {
            Ok(network) => Ok(network.id),
            Err(error) => Err(ApiError::new(
                Class::NotFound,
                format!("could not find the corresponding predefined swarm network: {error}"),
            )),
        };
    }
    Err(ApiError::new(
        Class::Forbidden,
        format!(
            "The network {name} cannot be used with services. Only networks scoped to the swarm can be used, such as \
             those created with the overlay driver."
        ),
    ))
}
