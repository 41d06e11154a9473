//! Refuses a release that would take a port from a program of a node. An ingress port gets the traffic whoever listens
//! there, so the port 22 could lock the owner out of every machine.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::id::NodeId;
use swarm_proto::reports::HostPort;
use swarm_proto::v1::port_config::{Protocol, PublishMode};
use swarm_proto::v1::{Node, Placement, PortConfig, Service, ServiceSpec};
use swarm_store::Tables;
use swarm_task_rules::endpoints::loopback;

use super::{Refusal, name_of};
use crate::dirty::suits;
use crate::task::is_invalid;

/// How many nodes and ports a message names.
const NAMES_MAX: usize = 5;

/// The taken ports of each node that has answered.
pub type Answers = BTreeMap<NodeId, Vec<HostPort>>;

/// A port that a release publishes for the first time.
#[derive(Debug)]
pub struct Claim<'a> {
    /// What the nodes are asked.
    pub port: HostPort,
    spec: &'a ServiceSpec,
    /// It exists only on the nodes of the service's tasks.
    is_host_mode: bool,
}

/// The ports of these specifications that the nodes must be asked for.
///
/// A number that any service has on all nodes is left out: the daemons hold it themselves, and a conflict between two
/// services is refused elsewhere.
pub fn claims<'a>(
    tables: &Tables,
    specs: impl IntoIterator<Item = &'a ServiceSpec>,
) -> Vec<Claim<'a>> {
    let mut known = BTreeSet::new();
    for endpoint in tables.iter::<Service>().filter_map(|service| service.endpoint.as_ref()) {
        let private = endpoint.loopback_ports.iter().map(loopback::as_ingress);
        for port in endpoint.ports.iter().cloned().chain(private) {
            known.insert((port.protocol, port.published_port, port.publish_mode()));
        }
    }
    let mut claims = Vec::new();
    for spec in specs {
        let public = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let private = loopback::of(spec.annotations.as_ref()).into_iter();
        let ports = (public.map(|port| (String::new(), port.clone())))
            .chain(private.map(|port| (port.address.clone(), loopback::as_ingress(&port))));
        for (address, port) in ports {
            let is_known = |mode| known.contains(&(port.protocol, port.published_port, mode));
            if port.published_port != 0
                && port.protocol() != Protocol::Sctp
                && !is_known(PublishMode::Ingress)
                && !is_known(port.publish_mode())
            {
                let is_host_mode = port.publish_mode() == PublishMode::Host;
                claims.push(Claim { port: host_port(address, &port), spec, is_host_mode });
            }
        }
    }
    claims
}

fn host_port(address: String, port: &PortConfig) -> HostPort {
    HostPort { address, is_udp: port.protocol() == Protocol::Udp, number: port.published_port }
}

/// Returns warnings about the nodes that could not tell.
///
/// # Errors
/// A program of a node has one of the ports.
pub fn judge(
    tables: &Tables,
    claims: &[Claim<'_>],
    answers: &Answers,
) -> Result<Vec<String>, Refusal> {
    let nodes = || tables.iter::<Node>().map(|node| &**node);
    for claim in claims {
        let has_it = |node: &&Node| {
            answers.get(node.id.as_str()).is_some_and(|taken| taken.contains(&claim.port))
                && claim.concerns(node)
                && !has_task_on(tables, node, &claim.port)
        };
        if let Some(nodes) = listed(nodes().filter(has_it).map(|node| node.hostname().to_owned())) {
            return Err(Refusal(format!(
                "{}: a program or a container on {nodes} uses the port {} already; stop it, or choose another port",
                name_of(claim.spec),
                shown(&claim.port)
            )));
        }
    }
    let mut warnings = Vec::new();
    let silent = nodes().filter(|node| {
        !answers.contains_key(node.id.as_str()) && claims.iter().any(|claim| claim.concerns(node))
    });
    if let Some(silent) = listed(silent.map(|node| node.hostname().to_owned()))
        && let Some(ports) = listed(claims.iter().map(|claim| shown(&claim.port)))
    {
        warnings.push(format!(
            "make sure that no program uses {ports} on {silent}; a node that is down, older or a Docker Engine can't tell"
        ));
    }
    let unable = nodes().filter(|node| !node.is_ours());
    if claims.iter().any(|claim| !claim.port.address.is_empty())
        && let Some(unable) = listed(unable.map(|node| node.hostname().to_owned()))
    {
        warnings.push(format!(
            "ports on loopback addresses don't answer on {unable}; an older node or a Docker Engine lacks them"
        ));
    }
    Ok(warnings)
}

impl Claim<'_> {
    fn concerns(&self, node: &Node) -> bool {
        if self.is_host_mode {
            let placement: Option<&Placement> =
                self.spec.task.as_ref().and_then(|task| task.placement.as_ref());
            suits(placement, node) && !is_invalid(node)
        } else {
            self.port.address.is_empty() || node.is_ours()
        }
    }
}

/// Whether the node's answer is about a task that has the port in host mode. Such a task is about to be replaced.
fn has_task_on(tables: &Tables, node: &Node, port: &HostPort) -> bool {
    let tasks = tables.tasks_by_node(&node.id).filter(|task| !task.has_ended());
    let mut ports = tasks.flat_map(|task| &task.endpoint).flat_map(|endpoint| &endpoint.ports);
    ports.any(|published| {
        published.publish_mode() == PublishMode::Host
            && host_port(port.address.clone(), published) == *port
    })
}

fn shown(HostPort { address, is_udp, number }: &HostPort) -> String {
    let protocol = if *is_udp { "udp" } else { "tcp" };
    match address.as_str() {
        "" => format!("{number}/{protocol}"),
        _ if address.contains(':') => format!("[{address}]:{number}/{protocol}"),
        _ => format!("{address}:{number}/{protocol}"),
    }
}

/// `None` if there are no names.
fn listed(names: impl Iterator<Item = String>) -> Option<String> {
    let names = Vec::from_iter(names.collect::<BTreeSet<_>>());
    match names.len() {
        0 => None,
        1..=NAMES_MAX => Some(names.join(", ")),
        count => Some(format!("{} and {} more", names[..NAMES_MAX].join(", "), count - NAMES_MAX)),
    }
}

#[cfg(test)]
mod tests;
