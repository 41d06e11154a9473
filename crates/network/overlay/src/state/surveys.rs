//! Chooses the nodes that `swarm network check` probes, and the network for each.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use swarm_proto::id::NetworkId;

use super::OverlayState;
use crate::definition::Path;
use crate::kernel::router::Router;
use crate::kernel::tunnel::Underlay;
use crate::node_number::NodeNumber;
use crate::path_check::{PEERS_MAX, Survey};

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
            let mut peers = vec![Vec::new(); routers.len()];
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
            carried.take(PEERS_MAX).for_each(|(position, node)| peers[position].push(node));
            let used = routers.into_iter().zip(peers).filter(|(_, peers)| !peers.is_empty());
            surveys.extend(used.map(|((_, router), peers)| Survey {
                netns: router.netns.clone(),
                definition: router.definition.clone(),
                own,
                mtu: router.tunnel.mtu,
                peers,
            }));
        }
        surveys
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
