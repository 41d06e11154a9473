//! Networks, a service's attachments to them, and its published ports.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{with_stack_label, without_nulls};
use crate::project::{Attachment, Named, Network, Port, is_default};
use crate::stack::{Service, Stack};

/// The key of the network for services that name none.
const DEFAULT: &str = "default";
/// These networks have no names for their containers.
const PREDEFINED: [&str; 4] = ["bridge", "default", "host", "none"];

/// The bodies of `POST /networks/create` for the stack's own networks that its services use.
pub(crate) fn networks(stack: &Stack) -> Vec<Value> {
    let keys = BTreeSet::from_iter(
        stack.services.iter().flat_map(|service| attached(service).into_keys()),
    );
    let own = keys.iter().map(|key| network(stack, key)).filter(|network| !network.external);
    own.map(|network| body(stack, &network)).collect()
}

pub(super) fn attachments(stack: &Stack, service: &Service) -> Vec<Value> {
    let mut by_name = Named::new();
    for (key, attachment) in attached(service) {
        let Attachment { mut aliases, driver_opts, .. } = attachment.unwrap_or_default();
        let name = network(stack, &key).name;
        if !PREDEFINED.contains(&name.as_str()) {
            aliases.push(service.key.clone());
        }
        let options = (!driver_opts.is_empty()).then_some(driver_opts);
        let attachment = json!({"Target": name, "Aliases": aliases, "DriverOpts": options});
        by_name.insert(name, attachment);
    }
    by_name.into_values().collect()
}

pub(super) fn ports(ports: &[Port]) -> Vec<Value> {
    let mut sorted = Vec::from_iter(ports);
    sorted.sort_by_key(|port| port.published);
    sorted.into_iter().map(port).collect()
}

fn port(Port { protocol, target, published, mode, .. }: &Port) -> Value {
    json!({"Protocol": protocol, "TargetPort": target, "PublishedPort": published, "PublishMode": mode})
}

fn body(stack: &Stack, network: &Network) -> Value {
    let ipam = &network.ipam;
    let pools = Vec::from_iter(ipam.config.iter().map(|pool| json!({"Subnet": pool.subnet})));
    without_nulls(json!({
        "Name": network.name,
        "Driver": "overlay",
        "Labels": with_stack_label(stack, &network.labels),
        "Options": network.driver_opts,
        "Internal": network.internal.unwrap_or_default(),
        "Attachable": network.attachable.unwrap_or_default(),
        "IPAM": (!is_default(ipam)).then(|| json!({"Driver": ipam.driver, "Config": pools})),
    }))
}

/// By the networks' keys.
fn attached(service: &Service) -> Named<Option<Attachment>> {
    let networks = &service.definition.networks;
    if networks.is_empty() { [(DEFAULT.to_owned(), None)].into() } else { networks.clone() }
}

/// The default network needs no declaration.
fn network(stack: &Stack, key: &str) -> Network {
    let declared = stack.networks.get(key).cloned();
    declared
        .unwrap_or_else(|| Network { name: format!("{}_{key}", stack.name), ..Network::default() })
}
