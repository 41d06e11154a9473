//! The networks of a task, in the engine's terms. Pure.

use bollard_stubs::models::{
    ConfigReference, EndpointIpamConfig, EndpointSettings, Ipam, IpamConfig, NetworkCreateRequest,
    NetworkingConfig,
};
use swarm_engine::Lease;
use swarm_engine::network::is_predefined;
use swarm_proto::v1::{self, Network, NetworkAttachment, Task};

use super::optional::text;

/// Why a task can't be on its networks.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetworkModeError {
    #[error("network {0} is not available on this node")]
    Unavailable(String),
    #[error("a task can be on only one of the networks bridge, host and none")]
    SeveralPredefined,
}

/// The task's first network, or the default bridge. The ingress network comes last.
pub(super) fn mode(task: &Task) -> Result<String, NetworkModeError> {
    let unavailable = |name: &str| Err(NetworkModeError::Unavailable(name.to_owned()));
    let is_usable = |network: &Network, attachment| {
        is_predefined(name(network)) || is_of_node(network) || lease(network, attachment).is_some()
    };
    if let Some((network, _)) = attached(task).find(|(network, own)| !is_usable(network, own)) {
        return unavailable(name(network));
    }
    let mut networks: Vec<&Network> = attached(task).map(|(network, _)| network).collect();
    networks.sort_by_key(|network| network.is_ingress());
    let mut names: Vec<&str> = networks.into_iter().map(name).collect();
    if names.is_empty() {
        names.extend(
            task.spec.iter().flat_map(|spec| &spec.networks).map(|network| &*network.target),
        );
        if let Some(name) = names.iter().find(|name| !is_predefined(name)) {
            return unavailable(name);
        }
    }
    if names.iter().filter(|name| is_predefined(name)).count() > 1 {
        return Err(NetworkModeError::SeveralPredefined);
    }
    Ok(names.first().copied().unwrap_or("bridge").to_owned())
}

/// The task's endpoints. On a bridge of the swarm, the service's names lead to its tasks on the same node.
pub(super) fn endpoints(task: &Task) -> Option<NetworkingConfig> {
    let service = task.service_annotations.iter().flat_map(|service| {
        ["", "tasks.", "peers."].map(|prefix| format!("{prefix}{}", service.name))
    });
    let endpoints = attached(task).map(|(network, attachment)| {
        let options = &attachment.driver_attachment_opts;
        let lease = lease(network, attachment);
        let settings = EndpointSettings {
            network_id: lease.as_ref().map(|lease| lease.network_id.clone()),
            ipam_config: lease.as_ref().map(|lease| EndpointIpamConfig {
                ipv4_address: Some(lease.address.to_string()),
                ..EndpointIpamConfig::default()
            }),
            aliases: (lease.is_none() && !is_predefined(name(network)))
                .then(|| service.clone().chain(attachment.aliases.clone()).collect()),
            driver_opts: (!options.is_empty()).then(|| options.clone()),
            ..EndpointSettings::default()
        };
        (name(network).to_owned(), settings)
    });
    (!task.networks.is_empty())
        .then(|| NetworkingConfig { endpoints_config: Some(endpoints.collect()) })
}

/// The task's addresses on overlay networks.
pub(super) fn leases(task: &Task) -> impl Iterator<Item = Lease> {
    attached(task).filter_map(|(network, attachment)| lease(network, attachment))
}

/// Whether other nodes look up the names of the task's container.
pub(super) fn has_names(task: &Task) -> bool {
    attached(task).any(|(network, own)| !network.is_ingress() && lease(network, own).is_some())
}

fn lease(network: &Network, attachment: &NetworkAttachment) -> Option<Lease> {
    let address =
        attachment.addresses.iter().find_map(|cidr| cidr.split('/').next()?.parse().ok())?;
    network.is_overlay().then(|| Lease { network_id: network.id.clone(), address })
}

fn is_of_node(network: &Network) -> bool {
    network
        .driver_state
        .as_ref()
        .is_some_and(|driver| ["bridge", "macvlan", "ipvlan"].contains(&driver.name.as_str()))
}

/// The networks that the node must create for the task, with their IDs.
pub(super) fn required(task: &Task) -> Vec<(String, NetworkCreateRequest)> {
    let own =
        attached(task).filter(|(network, _)| !is_predefined(name(network)) && is_of_node(network));
    own.map(|(network, _)| (network.id.clone(), request(network))).collect()
}

fn request(network: &Network) -> NetworkCreateRequest {
    let spec = network.spec.clone().unwrap_or_default();
    let driver = network.driver_state.clone().unwrap_or_default();
    let config = |config: &v1::IpamConfig| IpamConfig {
        subnet: text(&config.subnet),
        ip_range: text(&config.range),
        gateway: text(&config.gateway),
        auxiliary_addresses: Some(config.reserved.clone()),
    };
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    NetworkCreateRequest {
        name: name(network).to_owned(),
        driver: Some(driver.name),
        options: Some(driver.options),
        internal: Some(spec.internal),
        attachable: Some(spec.attachable),
        enable_ipv6: Some(spec.ipv6_enabled),
        ipam: Some(Ipam { config: Some(configs.map(config).collect()), ..Ipam::default() }),
        config_from: spec.config_from.map(|v1::network_spec::ConfigFrom::Network(name)| {
            ConfigReference { network: Some(name) }
        }),
        labels: spec.annotations.map(|annotations| annotations.labels),
        ..NetworkCreateRequest::default()
    }
}

fn attached(task: &Task) -> impl Iterator<Item = (&Network, &NetworkAttachment)> {
    task.networks.iter().filter_map(|attachment| Some((attachment.network.as_deref()?, attachment)))
}

fn name(network: &Network) -> &str {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.map_or("", |annotations| &annotations.name)
}
