//! The latest report of each node. Reports stay in the leader's memory, and nodes repeat them in each new session.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use swarm_proto::id::NodeId;
use swarm_proto::reports::{HostPort, NodeReport, ObservedNode, Round, SilentPeer, TakenPorts};
use swarm_proto::v1::Node;
use swarm_store::Tables;
use tokio::sync::watch;

use crate::seen_address::differ_in_ip_version;

#[derive(Debug, Clone, Default)]
pub(crate) struct NodeReports(BTreeMap<NodeId, Arc<Received>>);

#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) report: NodeReport,
    /// The node's clock at the instant `at`. The offset follows from both, even if the leader's clock is set later.
    pub(crate) clock_ms: i64,
    pub(crate) at: Instant,
    /// The report is newer than the beginning of this round.
    pub(crate) round: u64,
    /// The answer to that round.
    pub(crate) taken_ports: Option<TakenPorts>,
}

/// The leader's requests for new reports.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    pub(crate) questions: watch::Sender<Questions>,
    /// Changes with each report.
    pub(crate) arrivals: watch::Sender<()>,
}

/// The latest round, and the ports of all rounds whose answers somebody still waits for.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    number: u64,
    open: BTreeMap<u64, Vec<HostPort>>,
}

impl Questions {
    /// A node may skip a round, so each round repeats the open questions.
    pub(crate) fn round(&self) -> Round {
        Round { number: self.number, ports: self.open.values().flatten().cloned().collect() }
    }
}

/// A round whose question stays open until this is dropped.
pub(crate) struct OpenRound<'a> {
    rounds: &'a Rounds,
    pub(crate) number: u64,
}

impl Rounds {
    pub(crate) fn begin(&self, ports: Vec<HostPort>) -> OpenRound<'_> {
        let mut number = 0;
        self.questions.send_modify(|questions| {
            questions.number += 1;
            number = questions.number;
            questions.open.insert(number, ports);
        });
        OpenRound { rounds: self, number }
    }
}

impl Drop for OpenRound<'_> {
    fn drop(&mut self) {
        self.rounds.questions.send_if_modified(|questions| {
            questions.open.remove(&self.number);
            false
        });
    }
}

impl NodeReports {
    pub(crate) fn insert(&mut self, node_id: NodeId, received: Received) {
        self.0.insert(node_id, Arc::new(received));
    }

    pub(crate) fn remove(&mut self, node_id: &str) {
        self.0.remove(node_id);
    }

    pub(crate) fn get(&self, node_id: &str) -> Option<&NodeReport> {
        self.0.get(node_id).map(|received| &received.report)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &NodeReport)> {
        self.0.iter().map(|(id, received)| (id, &received.report))
    }

    /// The taken ports of each node that has answered this round or a later one.
    pub(crate) fn taken_ports(&self, round: u64) -> BTreeMap<NodeId, Vec<HostPort>> {
        let fresh = self.0.iter().filter(|(_, received)| received.round >= round);
        fresh.filter_map(|(id, it)| Some((id.clone(), it.taken_ports.clone()?.ports))).collect()
    }

    /// Whether each of our nodes that is up has reported since a round began.
    pub(crate) fn is_complete(&self, tables: &Tables, round: u64) -> bool {
        let mut ours = tables.iter::<Node>().filter(|it| !it.is_down() && it.is_ours());
        ours.all(|node| self.0.get(node.id.as_str()).is_some_and(|it| it.round >= round))
    }

    /// What the nodes that are up say of themselves and of each other. `clock_ms` is the leader's clock at `now`.
    pub(crate) fn current(
        &self,
        tables: &Tables,
        now: Instant,
        clock_ms: i64,
    ) -> Vec<ObservedNode> {
        let up = tables.iter::<Node>().filter(|node| !node.is_down());
        let (ours, stock): (Vec<_>, Vec<_>) = up.partition(|node| node.is_ours());
        let by_number: HashMap<_, _> = ours.iter().map(|node| (node.number, node)).collect();
        let by_address: HashMap<_, _> = stock.iter().map(|node| (node.address(), node)).collect();
        let down = tables.iter::<Node>().filter(|node| node.is_down() && node.number != 0);
        let down: HashMap<_, _> = down.map(|node| (node.number, node)).collect();
        let observed = ours.iter().filter_map(|node| {
            let received = self.0.get(node.id.as_str())?;
            let mut report = received.report.clone();
            let find = |number: u32, address: &str| match number {
                0 => by_address.get(address),
                number => by_number.get(&number),
            };
            report.silent_peers.retain_mut(|peer| {
                find(peer.number, &peer.address)
                    .inspect(|other| identify(peer, other, node))
                    .is_some()
            });
            report.readable_links.retain_mut(|link| {
                // The containers of a node whose daemon has stopped still use a link that could not switch.
                let awaited = || down.get(&link.number).filter(|_| link.awaited_port != 0);
                let other = find(link.number, &link.address).copied().or_else(awaited);
                other.inspect(|node| link.node_id.clone_from(&node.id)).is_some()
            });
            report.narrow_links.retain_mut(|link| {
                let other = by_number.get(&link.number);
                other.inspect(|node| link.node_id.clone_from(&node.id)).is_some()
            });
            let age_ms =
                i64::try_from(now.saturating_duration_since(received.at).as_millis()).ok()?;
            let clock_offset_ms = received.clock_ms.saturating_add(age_ms).saturating_sub(clock_ms);
            Some(ObservedNode {
                node_id: node.id.clone(),
                clock_offset_ms,
                report: Some(report),
                routes: node.data_path().map_or_default(|path| path.routes.clone()),
            })
        });
        let mut observed: Vec<_> = observed.collect();
        mirror_other_ip_versions(tables, &mut observed);
        observed
    }
}

/// A node notices only the silence of peers that have backends. Between IP versions the silence is always mutual, and
/// readers need the addresses of both ends to see its cause.
fn mirror_other_ip_versions(tables: &Tables, observed: &mut [ObservedNode]) {
    let mut mirrored = HashMap::<String, Vec<SilentPeer>>::new();
    for ObservedNode { node_id, report, .. } in &*observed {
        let Some(reporter) = tables.get::<Node>(node_id) else { continue };
        for peer in report.iter().flat_map(|report| &report.silent_peers) {
            if tables
                .get::<Node>(&peer.node_id)
                .is_some_and(|it| differ_in_ip_version(it, reporter))
            {
                mirrored.entry(peer.node_id.clone()).or_default().push(SilentPeer {
                    number: reporter.number,
                    node_id: node_id.clone(),
                    address: reporter.tunnel_address().to_owned(),
                    ..peer.clone()
                });
            }
        }
    }
    for ObservedNode { node_id, report, .. } in observed {
        let (Some(report), Some(mut peers)) = (report, mirrored.remove(node_id.as_str())) else {
            continue;
        };
        peers.retain(|peer| report.silent_peers.iter().all(|it| it.node_id != peer.node_id));
        report.silent_peers.append(&mut peers);
    }
}

/// Users open their firewalls for this address, so it comes from the store and not from the reporting node.
fn identify(peer: &mut SilentPeer, node: &Node, reporter: &Node) {
    // A NAT is not what keeps such nodes apart.
    if differ_in_ip_version(node, reporter) {
        (peer.is_behind_nat, peer.is_reporter_behind_nat) = (false, false);
    }
    let data_path =
        node.description.as_ref().and_then(|description| description.data_path.as_ref());
    let address = data_path.map(|path| path.address.as_str()).filter(|address| !address.is_empty());
    address.unwrap_or(node.address()).clone_into(&mut peer.address);
    if let Some(seen) = crate::seen_address(node).filter(|_| peer.is_behind_nat) {
        peer.address = seen.to_string();
    }
    peer.node_id.clone_from(&node.id);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_repeats_the_questions_that_are_still_open() {
        let rounds = Rounds::default();
        let ask = |number| rounds.begin(vec![HostPort { number, ..HostPort::default() }]);
        let asked =
            || Vec::from_iter(rounds.questions.borrow().round().ports.iter().map(|it| it.number));
        let (first, second) = (ask(22), ask(80));
        assert_eq!((second.number, asked()), (2, vec![22, 80]));
        drop(first);
        assert_eq!(asked(), [80]);
    }
}
