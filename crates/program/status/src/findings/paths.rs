//! Nodes that reach the managers, but not each other.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use swarm_proto::reports::SilentPeer;

use super::scene::Scene;
use crate::finding::{Finding, Kind, listed, quoted};

/// A probe needs both directions, so either end may have the fault. Each cut counts for the end that has more cuts, which
/// makes one finding of one firewall.
pub(super) fn blocked(scene: &Scene) -> Vec<Finding> {
    let silences = || {
        scene
            .reports
            .iter()
            .flat_map(|(id, report)| report.silent_peers.iter().map(|peer| (*id, peer)))
    };
    let addresses: HashMap<&str, &str> =
        silences().map(|(_, peer)| (&*peer.node_id, &*peer.address)).collect();
    let mut cuts = BTreeMap::<(Path, &str), BTreeSet<&str>>::new();
    for (id, peer) in silences() {
        cuts.entry((Path::to(peer), id)).or_default().insert(&peer.node_id);
        cuts.entry((Path::to(peer), &peer.node_id)).or_default().insert(id);
    }
    let mut findings = Vec::new();
    for (&(path, id), others) in &cuts {
        let rank = |id| (cuts[&(path, id)].len(), scene.node_name(id), id);
        let others: Vec<&str> =
            others.iter().copied().filter(|other| rank(other) < rank(id)).collect();
        let Some(&first) = others.first() else { continue };
        let name = scene.node_name(id);
        let (traffic, protocols, rule) = path.words();
        let names = listed(others.iter().map(|other| scene.node_name(other)));
        let mut finding = Finding::new(Kind::PeersUnreachable, name, format!("{traffic} does not pass between node {name} and {names}"))
            .critical()
            .because(format!("nothing answers on {protocols} port {}, so a firewall on a node or at its provider probably drops it", path.port));
        for (here, there) in [(id, first), (first, id)] {
            let address = addresses
                .get(there)
                .copied()
                .or_else(|| Some(&scene.nodes.get(there)?.status.addr));
            finding = finding.remedy(
                format!(
                    "on {}, if it has ufw, to let {} in",
                    scene.node_name(here),
                    scene.node_name(there)
                ),
                format!(
                    "ufw allow from {} to any port {}{rule}",
                    quoted(address.unwrap_or("ADDRESS")),
                    path.port
                ),
            );
        }
        findings.push(finding.remedy("to test all paths", "swarm network check"));
    }
    findings
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Path {
    port: u32,
    is_gossip: bool,
    is_encrypted: bool,
}

impl Path {
    fn to(peer: &SilentPeer) -> Self {
        Self { port: peer.port, is_gossip: peer.number == 0, is_encrypted: peer.is_encrypted }
    }

    /// Its traffic, its protocols, and the same for ufw.
    fn words(self) -> (&'static str, &'static str, &'static str) {
        if self.is_gossip {
            ("the gossip of stock engines", "TCP and UDP", "")
        } else if self.is_encrypted {
            ("the WireGuard traffic of encrypted networks", "UDP", " proto udp")
        } else {
            ("the traffic of overlay networks", "UDP", " proto udp")
        }
    }
}
