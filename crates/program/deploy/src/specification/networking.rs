//! Networks, a service's attachments to them, and its published ports.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Definition, InvalidValue, read, with_stack_label, without_nulls};
use crate::project::Named;
use crate::stack::{Service, Stack};

/// The key of the network for services that name none.
const DEFAULT: &str = "default";
/// These networks have no names for their containers.
const PREDEFINED: [&str; 4] = ["bridge", "default", "host", "none"];

#[derive(Default, Deserialize)]
#[serde(default)]
struct Keys {
    networks: Option<Attachments>,
    ports: Vec<Port>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Attachments {
    Keys(Vec<String>),
    WithOptions(Named<Attachment>),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Attachment {
    aliases: Vec<String>,
    driver_opts: Named<String>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Port {
    #[serde(rename(serialize = "Protocol"))]
    protocol: Protocol,
    #[serde(rename(serialize = "TargetPort"))]
    target: u16,
    #[serde(rename(serialize = "PublishedPort"))]
    published: Option<u16>,
    #[serde(rename(serialize = "PublishMode"))]
    mode: Option<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Protocol {
    #[serde(alias = "TCP")]
    Tcp,
    #[serde(alias = "UDP")]
    Udp,
    #[serde(alias = "SCTP")]
    Sctp,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Network {
    name: String,
    external: bool,
    attachable: bool,
    internal: bool,
    labels: Named<String>,
    driver_opts: Named<String>,
    ipam: Ipam,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all(serialize = "PascalCase"))]
struct Ipam {
    driver: Option<String>,
    config: Vec<Pool>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all(serialize = "PascalCase"))]
struct Pool {
    subnet: Option<String>,
}

/// The bodies of `POST /networks/create` for the stack's own networks that these services use.
pub(crate) fn networks(stack: &Stack, services: &[&Service]) -> Result<Vec<Value>, InvalidValue> {
    let mut keys = BTreeSet::new();
    for service in services {
        keys.extend(attached(&Definition { stack, service })?.into_keys());
    }
    let mut bodies = Vec::new();
    for key in keys {
        let network = network(stack, &key)?;
        if network.external {
            continue;
        }
        let has_ipam = network.ipam.driver.is_some() || !network.ipam.config.is_empty();
        bodies.push(without_nulls(json!({
            "Name": network.name,
            "Driver": "overlay",
            "Labels": with_stack_label(stack, network.labels),
            "Options": network.driver_opts,
            "Internal": network.internal,
            "Attachable": network.attachable,
            "IPAM": has_ipam.then_some(network.ipam),
        })));
    }
    Ok(bodies)
}

pub(super) fn attachments(definition: &Definition) -> Result<Vec<Value>, InvalidValue> {
    let mut by_name = Named::new();
    for (key, Attachment { mut aliases, driver_opts }) in attached(definition)? {
        let name = network(definition.stack, &key)?.name;
        if !PREDEFINED.contains(&name.as_str()) {
            aliases.push(definition.service.key.clone());
        }
        let mut attachment = json!({"Target": name, "Aliases": aliases});
        if !driver_opts.is_empty() {
            attachment["DriverOpts"] = json!(driver_opts);
        }
        by_name.insert(name, attachment);
    }
    Ok(by_name.into_values().collect())
}

pub(super) fn ports(definition: &Definition) -> Result<Vec<Port>, InvalidValue> {
    let mut ports = definition.read::<Keys>()?.ports;
    ports.sort_by_key(|port| port.published);
    Ok(ports)
}

/// By the networks' keys.
fn attached(definition: &Definition) -> Result<Named<Attachment>, InvalidValue> {
    let keys = match definition.read::<Keys>()?.networks {
        Some(Attachments::WithOptions(all)) => return Ok(all),
        Some(Attachments::Keys(keys)) => keys,
        None => vec![DEFAULT.to_owned()],
    };
    Ok(keys.into_iter().map(|key| (key, Attachment::default())).collect())
}

fn network(stack: &Stack, key: &str) -> Result<Network, InvalidValue> {
    let path = format!("networks.{key}");
    match stack.networks.get(key) {
        Some(network) => read(&path, network),
        None if key == DEFAULT => {
            Ok(Network { name: format!("{}_{key}", stack.name), ..Network::default() })
        }
        None => Err(InvalidValue { key: path, problem: "the file has no such network".to_owned() }),
    }
}
