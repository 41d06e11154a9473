//! What a new container needs from its engine.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use swarm_http::json::{self, Object};

use super::node::PortBinding;
use crate::container_config::{Labels, Wishes};

/// A container to be created, as far as its engine's choice depends on it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Request {
    pub(crate) wishes: Wishes,
    pub(crate) labels: BTreeMap<String, String>,
    /// In bytes.
    pub(crate) memory: i64,
    /// In processors. Docker's API calls them CPU shares.
    pub(crate) cpus: i64,
    pub(crate) is_host_network: bool,
    /// `80/tcp`
    pub(crate) exposed_ports: Vec<String>,
    pub(crate) bindings: Vec<PortBinding>,
    /// `--volumes-from`, each with its mode.
    pub(crate) volumes_from: Vec<String>,
    /// `--link`, each with its alias.
    pub(crate) links: Vec<String>,
    /// The containers whose namespaces it shares, each with the flag that requests this.
    pub(crate) shared: Vec<(&'static str, String)>,
}

/// The fields that are read from a create request. Old clients sent memory and shares outside the host configuration.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Body {
    labels: Labels,
    memory: i64,
    cpu_shares: i64,
    exposed_ports: BTreeMap<String, IgnoredAny>,
    host_config: Host,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Host {
    memory: i64,
    cpu_shares: i64,
    network_mode: String,
    ipc_mode: String,
    pid_mode: String,
    port_bindings: BTreeMap<String, Vec<Binding>>,
    volumes_from: Vec<String>,
    links: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Binding {
    host_ip: String,
    host_port: String,
}

impl Request {
    /// Reads the body of a create request.
    ///
    /// # Errors
    /// [`json::Error`], which names the field that no engine would accept.
    pub(crate) fn of(body: &Object, wishes: Wishes) -> Result<Self, json::Error> {
        let Body { labels, memory, cpu_shares, exposed_ports, host_config: host } = body.read()?;
        // Flags that share a namespace, with their fields in the request.
        let shared =
            [("net", &host.network_mode), ("ipc", &host.ipc_mode), ("pid", &host.pid_mode)];
        let shared = shared
            .into_iter()
            .filter_map(|(flag, mode)| Some((flag, mode.strip_prefix("container:")?.to_owned())));
        let first = |given: i64, other: i64| if given == 0 { other } else { given };
        let bindings = host.port_bindings.into_iter().flat_map(|(port, list)| {
            let protocol = protocol(&port).to_owned();
            list.into_iter().map(move |Binding { host_ip, host_port }| PortBinding {
                protocol: protocol.clone(),
                host_ip,
                host_port,
            })
        });
        Ok(Self {
            wishes,
            labels,
            memory: first(memory, host.memory),
            cpus: first(cpu_shares, host.cpu_shares),
            is_host_network: host.network_mode == "host",
            exposed_ports: exposed_ports.into_keys().collect(),
            bindings: bindings.collect(),
            volumes_from: host.volumes_from,
            links: host.links,
            shared: shared.collect(),
        })
    }
}

fn protocol(port: &str) -> &str {
    port.split_once('/').map_or("tcp", |(_, protocol)| protocol)
}

/// Reads port bindings as engines write them: `{"80/tcp": [{"HostIp": "", "HostPort": "8080"}]}`.
pub(crate) fn bindings(ports: Option<&Value>) -> Vec<PortBinding> {
    let ports = ports.and_then(Value::as_object).into_iter().flatten();
    let of_port = |(port, list): (&String, &Value)| {
        let protocol = protocol(port).to_owned();
        let list = list.as_array().cloned().unwrap_or_default();
        let field = |binding: &Value, name: &str| {
            binding.get(name).and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        list.into_iter().map(move |binding| PortBinding {
            protocol: protocol.clone(),
            host_ip: field(&binding, "HostIp"),
            host_port: field(&binding, "HostPort"),
        })
    };
    ports.flat_map(of_port).collect()
}
