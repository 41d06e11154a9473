//! `--config-only` and `--config-from`: a network that only holds addresses and options, for others to copy.
//!
//! So each node can have its own settings for a network of the swarm. The messages are libnetwork's.

use bollard_stubs::models::NetworkCreateRequest;
use swarm_base::error::{Error, Result};

use super::definition::Definition;
use super::store::NetworkStore;

/// The network whose settings a request wants.
pub(super) fn source(request: &NetworkCreateRequest) -> Option<&str> {
    request.config_from.as_ref()?.network.as_deref().filter(|name| !name.is_empty())
}

/// Refuses the fields that belong to the other of the two networks.
pub(super) fn check(request: &NetworkCreateRequest) -> Result<()> {
    let is_config = request.config_only == Some(true);
    let has_source = source(request).is_some();
    let is_operated = [request.ingress, request.internal, request.attachable].contains(&Some(true))
        || request.scope.as_deref() == Some("swarm");
    let has_addresses = request.enable_ipv6 == Some(true)
        || request
            .ipam
            .as_ref()
            .and_then(|ipam| ipam.config.as_ref())
            .is_some_and(|all| !all.is_empty());
    Err(Error::forbidden(if is_config && has_source {
        "a configuration network cannot depend on another configuration network"
    } else if is_config && is_operated {
        "configuration network can only contain network specific fields. Network operator fields like [ ingress | internal | attachable | scope ] are not supported."
    } else if has_source && has_addresses {
        "user specified configurations are not supported if the network depends on a configuration network"
    } else if has_source && request.options.as_ref().is_some_and(|all| !all.is_empty()) {
        "network driver options are not supported if the network depends on a configuration network"
    } else {
        return Ok(());
    }))
}

/// Copies the settings of the definition's source, if it has one.
pub(super) fn copy(definition: &mut Definition, store: &NetworkStore) -> Result<()> {
    let Some(name) = &definition.config_from else { return Ok(()) };
    let source = store.named(name).ok().filter(|network| network.definition.config_only);
    let source = source.ok_or_else(|| {
        Error::not_found(format!("configuration network {name:?} does not exist"))
    })?;
    let Definition {
        subnets, enable_ipv6, disable_ipv4, ipam_options, options, mut labels, ..
    } = source.definition.clone();
    labels.extend(definition.labels.drain());
    let disable_ipv4 = disable_ipv4 || definition.disable_ipv4;
    *definition = Definition {
        subnets,
        enable_ipv6,
        disable_ipv4,
        ipam_options,
        options,
        labels,
        ..definition.clone()
    };
    Ok(())
}

/// Refuses to remove the source of another network.
pub(super) fn check_unused(name: &str, store: &NetworkStore) -> Result<()> {
    if store.all().iter().any(|other| other.definition.config_from.as_deref() == Some(name)) {
        Err(Error::forbidden(format!(
            "error while removing network: configuration network {name:?} is in use"
        )))
    } else {
        Ok(())
    }
}
