//! Links between nodes that others can read, although they leave the private network or should be encrypted.

use std::collections::BTreeSet;

use swarm_proto::reports::ReadableLink;
use swarm_proto::v1::LinkEncryption;

use super::scene::Scene;
use crate::finding::{Finding, Kind, listed};
use crate::snapshot::Lists;

/// Why a link is readable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// It waits for an answer on this port.
    NoHandshake(u32),
    StockEngine,
    OlderNode,
    Setting,
}

impl Cause {
    fn of(link: &ReadableLink) -> Self {
        match *link {
            ReadableLink { number: 0, .. } => Self::StockEngine,
            ReadableLink { is_older: true, .. } => Self::OlderNode,
            ReadableLink { awaited_port: 0, .. } => Self::Setting,
            ReadableLink { awaited_port, .. } => Self::NoHandshake(awaited_port),
        }
    }
}

/// The ID of each reporting node, with each of its links.
fn links(lists: &Lists) -> impl Iterator<Item = (&str, &ReadableLink)> {
    let nodes = lists.observations.iter().flat_map(|it| &it.nodes);
    nodes.flat_map(|node| {
        let links = node.report.iter().flat_map(|report| &report.readable_links);
        links.map(|link| (&*node.node_id, link))
    })
}

/// Whether a user has chosen that no link is encrypted.
fn is_accepted(lists: &Lists) -> bool {
    lists.observations.iter().any(|it| it.link_encryption == LinkEncryption::None.name())
}

pub(super) fn readable(scene: &Scene) -> Vec<Finding> {
    let with = |cause| links(scene.lists).filter(move |(_, link)| Cause::of(link) == cause);
    let both_ends = |cause| {
        let ends = with(cause).flat_map(|(id, link)| [id, &*link.node_id]);
        listed(ends.map(|id| scene.node_name(id)))
    };
    let finding = |names: &str| {
        let problem = format!("the traffic of containers is readable on the links {names}");
        Finding::new(Kind::ReadableTraffic, "", problem)
    };
    let mut findings = Vec::new();
    let ports: BTreeSet<u32> = links(scene.lists).map(|(_, link)| link.awaited_port).collect();
    for port in ports {
        let names = both_ends(Cause::NoHandshake(port));
        findings.extend((!names.is_empty()).then(|| {
            finding(&format!("between {names}"))
                .because(format!(
                    "they stay as they are until WireGuard answers on UDP port {port}, which a firewall probably drops"
                ))
                .remedy("on these nodes, with ufw", format!("ufw allow {port}/udp"))
        }));
    }
    if is_accepted(scene.lists) {
        return findings;
    }
    let names = both_ends(Cause::Setting);
    findings.extend((!names.is_empty()).then(|| {
        finding(&format!("between {names}"))
            .because("these links leave the private network, and the swarm does not encrypt such links yet")
            .remedy("to encrypt them while traffic flows", "swarm network encrypt public")
            .remedy("if something else protects them", "swarm network encrypt none")
    }));
    let older = listed(with(Cause::OlderNode).map(|(_, link)| scene.node_name(&link.node_id)));
    findings.extend((!older.is_empty()).then(|| {
        finding(&format!("to {older}"))
            .because("an older version encrypts only the networks that were created with --opt encrypted")
            .remedy("to find the nodes that need an upgrade", "docker node ls")
    }));
    findings
}

/// A note on the readable links to stock engines. It is no finding, since no setting changes them.
pub fn readable_links_to_stock_engines(lists: &Lists) -> Option<String> {
    let stock = links(lists).filter(|(_, link)| Cause::of(link) == Cause::StockEngine);
    let ids: BTreeSet<&str> = stock.map(|(_, link)| &*link.node_id).collect();
    let nodes = lists.nodes.iter().filter(|node| ids.contains(&*node.id.0));
    let names = listed(nodes.map(|node| node.name()));
    (!names.is_empty() && !is_accepted(lists)).then(|| {
        format!(
            "the traffic of containers is readable on the links to {names}; Docker Engine encrypts only the networks \
             that were created with --opt encrypted"
        )
    })
}
