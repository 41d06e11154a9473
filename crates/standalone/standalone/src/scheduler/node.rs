//! An engine and its contents, as the scheduler sees them.

use std::collections::BTreeMap;
use std::sync::Arc;

/// An engine at the time of scheduling.
#[derive(Debug, Clone, Default)]
pub(crate) struct Node {
    /// The engine's identifier and address: `ID|host:port`.
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) labels: BTreeMap<String, String>,
    /// In bytes, including overcommitment.
    pub(crate) total_memory: i64,
    /// In processors, including overcommitment.
    pub(crate) total_cpus: i64,
    /// Reserved by all containers, including stopped ones and those that are about to be created.
    pub(crate) used_memory: i64,
    pub(crate) used_cpus: i64,
    /// From 0 to 100. An engine with 0 gets no containers.
    pub(crate) health: i64,
    pub(crate) containers: Vec<Arc<Container>>,
    pub(crate) images: Vec<Arc<Image>>,
}

/// A container on an engine, or one that is about to be created there.
#[derive(Debug, Clone, Default)]
pub(crate) struct Container {
    /// Empty until the container is created.
    pub(crate) id: String,
    /// Each with its leading slash.
    pub(crate) names: Vec<String>,
    pub(crate) labels: BTreeMap<String, String>,
    /// In bytes.
    pub(crate) memory: i64,
    /// In processors.
    pub(crate) cpus: i64,
    pub(crate) is_host_network: bool,
    /// `80/tcp`
    pub(crate) exposed_ports: Vec<String>,
    pub(crate) bindings: Vec<PortBinding>,
}

/// A port of the engine that is mapped to a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PortBinding {
    /// `tcp`, `udp` or `sctp`
    pub(crate) protocol: String,
    pub(crate) host_ip: String,
    pub(crate) host_port: String,
}

/// An image on an engine.
#[derive(Debug, Clone, Default)]
pub(crate) struct Image {
    pub(crate) id: String,
    pub(crate) tags: Vec<String>,
    pub(crate) digests: Vec<String>,
}

impl Node {
    /// Finds a container by name or identifier, as it would be looked up in the whole cluster.
    pub(crate) fn container(&self, name: &str) -> Option<&Container> {
        let all = || self.containers.iter().map(|container| &**container);
        if let Some(found) = all().find(|container| container.has_id(name)) {
            return Some(found);
        }
        let slashed = [
            name.to_owned(),
            format!("/{name}"),
            name.trim_prefix(&self.name).to_owned(),
            name.trim_prefix(&self.id).to_owned(),
        ];
        only(all().filter(|container| container.names.iter().any(|own| slashed.contains(own))))
            .or_else(|| only(all().filter(|container| container.has_id_prefix(name))))
    }
}

impl Container {
    /// The identifier that the container keeps when it is rescheduled.
    pub(crate) fn swarm_id(&self) -> &str {
        self.labels.get(crate::container_config::ID_LABEL).map_or("", String::as_str)
    }

    fn has_id(&self, id: &str) -> bool {
        let is_it = |own: &str| !own.is_empty() && (own == id || own.get(..12) == Some(id));
        is_it(&self.id) || is_it(self.swarm_id())
    }

    fn has_id_prefix(&self, prefix: &str) -> bool {
        !prefix.is_empty() && (self.id.starts_with(prefix) || self.swarm_id().starts_with(prefix))
    }
}

/// Returns the only element, or `None` if there are none or several.
fn only<T>(mut found: impl Iterator<Item = T>) -> Option<T> {
    let first = found.next()?;
    found.next().is_none().then_some(first)
}

impl PortBinding {
    /// Whether one engine can't have both bindings.
    pub(crate) fn conflicts(&self, other: &Self) -> bool {
        let is_any = |ip: &str| ip.is_empty() || ip == "0.0.0.0" || ip == "::";
        let on_same_ip =
            is_any(&self.host_ip) || is_any(&other.host_ip) || self.host_ip == other.host_ip;
        self.protocol == other.protocol && on_same_ip && self.overlaps(other)
    }

    fn overlaps(&self, other: &Self) -> bool {
        match (range(&self.host_port), range(&other.host_port)) {
            // A range that is wider than the other side leaves the engine a choice.
            (Some(one), Some(other)) if one.0 == one.1 && other.0 == other.1 => one == other,
            _ => !self.host_port.is_empty() && self.host_port == other.host_port,
        }
    }
}

/// `8000` or `8000-8010`.
fn range(ports: &str) -> Option<(u16, u16)> {
    let (from, to) = ports.split_once('-').unwrap_or((ports, ports));
    Some((from.parse().ok()?, to.parse().ok()?))
}

impl Image {
    /// Whether this name or identifier refers to the image.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        let id = self.id.trim_prefix("sha256:");
        let wanted = name.trim_prefix("sha256:");
        (wanted.len() > 2 && id.starts_with(wanted))
            || self.tags.iter().chain(&self.digests).any(|own| is_same_image(own, name))
    }
}

/// Whether `wanted`, with or without a tag, refers to the image named `own`.
pub(crate) fn is_same_image(own: &str, wanted: &str) -> bool {
    let (repository, tag) = split_image(own);
    let (wanted, wanted_tag) = split_image(wanted);
    repository == wanted && (wanted_tag.is_empty() || wanted_tag == tag)
}

/// Splits an image name into the repository, and the tag or digest.
pub(super) fn split_image(name: &str) -> (&str, &str) {
    if let Some(split) = name.split_once('@') {
        return split;
    }
    let (repository, tag) = swarm_docker_values::reference::split_tag(name);
    (repository, tag.unwrap_or_default())
}
