//! Chooses the nodes that `swarm network check` probes, and the network for each.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_proto::id::NetworkId;

use super::OverlayState;
use crate::definition::Path;
use crate::kernel::router::Router;
use crate::kernel::tunnel::Underlay;
use crate::node_number::NodeNumber;
use crate::path_check::{PEERS_MAX, Survey};
use crate::stock_check::{StockSurvey, TARGETS_MAX};

impl OverlayState {
    /// Each node is probed once on each path, through the shared network with the largest packets.
    pub(crate) fn surveys(&self, absent: &BTreeSet<NodeNumber>) -> Vec<Survey> {
        let own = self.view.own;
        let mut surveys = Vec::new();
        for path in [Path::Plain, Path::Encrypted] {
            let mut routers: Vec<_> = self
                .active_routers()
                .filter(|(_, router)| router.definition.path() == path)
                .collect();
            routers.sort_by_key(|(_, router)| Reverse(router.tunnel.mtu));
            let ring = self.view.peers.range(own..).chain(self.view.peers.range(..own));
            let others = ring
                .filter(|(_, peer)| !peer.is_from_gossip)
                .map(|(node, _)| *node)
                .filter(|node| *node != own && !absent.contains(node));
            let carried = others.filter_map(|node| {
                let has_node = |(id, router): &(&NetworkId, &Router)| {
                    router.definition.is_ingress || self.view.networks[*id].has_endpoints_on(node)
                };
                Some((routers.iter().position(has_node)?, node))
            });
            let mut groups = BTreeMap::<_, Vec<_>>::new();
            for (position, node) in carried.take(PEERS_MAX) {
                let (id, router) = routers[position];
                let way = self.ways(id, router).to(node);
                let narrow =
                    self.findings.path_mtus.narrow.get(&node).filter(|_| way == Path::Plain);
                let mtu = router.tunnel.mtu.min(*narrow.unwrap_or(&u32::MAX));
                groups.entry((position, way, mtu)).or_default().push(node);
            }
            surveys.extend(groups.into_iter().map(|((position, path, mtu), peers)| {
                let Router { netns, definition, .. } = routers[position].1;
                Survey {
                    netns: netns.clone(),
                    definition: definition.clone(),
                    path,
                    own,
                    mtu,
                    peers,
                }
            }));
        }
        surveys
    }

    /// Each node from the gossip is asked once on each path. The ingress network passes no pings on.
    pub(crate) fn stock_surveys(&self) -> Vec<StockSurvey> {
        let mut asked = BTreeSet::new();
        let survey = |(id, router): (&NetworkId, &Router)| {
            let path = router.definition.path();
            let locals = self.shared.locals(id);
            let lender = locals.values().find(|local| !local.routing.is_diverted);
            let netns = lender.filter(|_| !router.definition.is_ingress)?.netns.clone()?;
            let peers = self.view.peers.iter().filter(|(_, peer)| peer.is_from_gossip);
            let targets = peers.filter_map(|(node, peer)| {
                let end: IpAddr = peer.address.parse().ok()?;
                let mut records: Vec<_> = self.view.networks[id].endpoints_on(*node).collect();
                // An engine's balancer has no name, and no firewall of its own.
                records.sort_by_key(|record| !record.names.is_empty());
                let addresses = records.iter().take(TARGETS_MAX).map(|it| it.address.into());
                (!records.is_empty() && asked.insert((path, end)))
                    .then(|| (end, addresses.collect()))
            });
            let targets = targets.take(PEERS_MAX).collect();
            let (vxlan_port, mtu) = (self.view.vxlan_port, router.tunnel.mtu);
            Some(StockSurvey { netns, path, vxlan_port, mtu, targets })
        };
        self.active_routers().filter_map(survey).filter(|it| !it.targets.is_empty()).collect()
    }

    /// Whether the machine lacks the address at which the other nodes expect its tunnels.
    pub(crate) fn lacks_address(&self) -> bool {
        Underlay::find(&self.view).is_ok_and(|underlay| underlay.local.is_unspecified())
    }

    /// The routers of the networks that work, and that the managers still send.
    pub(super) fn active_routers(&self) -> impl Iterator<Item = (&NetworkId, &Router)> {
        self.routers.iter().filter(|(id, _)| {
            !self.failures.contains_key(*id)
                && self.view.networks.get(*id).is_some_and(|network| !network.is_retired)
        })
    }
}
