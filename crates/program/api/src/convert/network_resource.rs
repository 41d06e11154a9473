//! The swarm's networks, as `/networks` lists them along with the node's own.

use std::collections::HashMap;

use bollard_stubs::models::{
    ConfigReference, Ipam, IpamConfig, NetworkCreateRequest, NetworkInspect,
};
use swarm_proto::v1;
use swarm_proto::v1::network_spec::ConfigFrom;

use super::common::time_json;

pub(crate) fn network_json(network: &v1::Network) -> NetworkInspect {
    let spec = network.spec.clone().unwrap_or_default();
    let annotations = spec.annotations.unwrap_or_default();
    let driver = network.driver_state.clone().or(spec.driver_config).unwrap_or_default();
    let config_from = match spec.config_from {
        Some(ConfigFrom::Network(network)) => network,
        None => String::new(),
    };
    NetworkInspect {
        name: Some(annotations.name),
        id: Some(network.id.clone()),
        created: Some(time_json(network.meta.as_ref().and_then(|meta| meta.created_at.as_ref()))),
        scope: Some("swarm".to_owned()),
        driver: Some(driver.name),
        enable_ipv4: Some(true),
        enable_ipv6: Some(spec.ipv6_enabled),
        ipam: Some(network.ipam.as_ref().map_or_default(ipam_json)),
        internal: Some(spec.internal),
        attachable: Some(spec.attachable),
        ingress: Some(spec.ingress),
        config_from: Some(ConfigReference { network: Some(config_from) }),
        config_only: Some(false),
        options: Some(driver.options),
        labels: Some(annotations.labels),
        containers: Some(HashMap::new()),
        ..Default::default()
    }
}

/// The specification of a network that is created in the swarm.
pub(crate) fn network_spec(request: NetworkCreateRequest) -> v1::NetworkSpec {
    let driver = |name: Option<String>, default: &str, options: Option<_>| v1::Driver {
        name: name.filter(|name| !name.is_empty()).unwrap_or_else(|| default.to_owned()),
        options: options.unwrap_or_default(),
    };
    let config = |config: IpamConfig| v1::IpamConfig {
        subnet: config.subnet.unwrap_or_default(),
        range: config.ip_range.unwrap_or_default(),
        gateway: config.gateway.unwrap_or_default(),
        reserved: config.auxiliary_addresses.unwrap_or_default(),
        ..Default::default()
    };
    let labels = request.labels.unwrap_or_default();
    v1::NetworkSpec {
        annotations: Some(v1::Annotations { name: request.name, labels, ..Default::default() }),
        driver_config: Some(driver(request.driver, "bridge", request.options)),
        ipv6_enabled: request.enable_ipv6.unwrap_or(false),
        internal: request.internal.unwrap_or(false),
        attachable: request.attachable.unwrap_or(false),
        ingress: request.ingress.unwrap_or(false),
        ipam: request.ipam.map(|ipam| v1::IpamOptions {
            driver: Some(driver(ipam.driver, "default", ipam.options)),
            configs: ipam.config.into_iter().flatten().map(config).collect(),
        }),
        config_from: request
            .config_from
            .and_then(|from| from.network)
            .filter(|name| !name.is_empty())
            .map(ConfigFrom::Network),
    }
}

fn ipam_json(ipam: &v1::IpamOptions) -> Ipam {
    let driver = ipam.driver.clone().unwrap_or_default();
    let given = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let config = |c: &v1::IpamConfig| IpamConfig {
        subnet: given(&c.subnet),
        ip_range: given(&c.range),
        gateway: given(&c.gateway),
        auxiliary_addresses: Some(c.reserved.clone()).filter(|reserved| !reserved.is_empty()),
    };
    Ipam {
        driver: Some(driver.name),
        config: Some(ipam.configs.iter().map(config).collect()),
        options: Some(driver.options),
    }
}
