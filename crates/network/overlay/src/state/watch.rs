//! Shows the state to the monitor of other nodes, and sends its frames.

use std::time::{Duration, Instant};

use swarm_proto::id::NetworkId;

use super::OverlayState;
use crate::definition::Path;
use crate::kernel::router::Router;
use crate::kernel::sockets::{Arrival, Sockets};
use crate::liveness::{Carrier, Content, Monitor, Outgoing, Step};
use crate::probe::{self, Size};
use crate::view::Changes;

impl OverlayState {
    /// Whether the node has a network, and other nodes to watch.
    pub(crate) fn has_neighbours(&self) -> bool {
        self.view.peers.values().filter(|peer| !peer.is_from_gossip).nth(1).is_some()
            && self.active_routers().next().is_some()
    }

    /// Whether this node has the ingress network with this ID, and no other node answers on it.
    pub(super) fn has_lost_peers(&self, id: &str) -> bool {
        let Some((router, network)) = self.routers.get(id).zip(self.view.networks.get(id)) else {
            return false;
        };
        let path = router.definition.path();
        // An encrypted network probes only the nodes that have tasks on it.
        let peers = self.view.peers.keys().copied().filter(|node| {
            *node != self.view.own && (path == Path::Plain || network.has_endpoints_on(*node))
        });
        self.findings.suspensions.on(id, path).are_all_silent(peers)
    }

    /// Passes the frames that have arrived to the monitor, and lets it act. Returns what must be planned again.
    pub(crate) fn watch(&mut self, monitor: &mut Monitor, sockets: &mut Sockets) -> Changes {
        let now = Instant::now();
        sockets.follow(now, self.active_routers());
        // The wait for the lock may have been long.
        sockets.poll(Duration::ZERO);
        let arrivals = sockets.take_arrivals(self.view.own);
        let mut changes = Changes::default();
        // This comes first, while the kernel still has what the links say.
        self.watch_nodes(now, monitor, sockets, &arrivals, &mut changes);
        self.watch_links(now, sockets, &arrivals, &mut changes);
        changes
    }

    fn watch_nodes(
        &mut self,
        now: Instant,
        monitor: &mut Monitor,
        sockets: &Sockets,
        arrivals: &[Arrival],
        changes: &mut Changes,
    ) {
        let own = self.view.own;
        let carrier = |(id, router): (&'_ NetworkId, &Router)| {
            let (id, network) = self.view.networks.get_key_value(id)?;
            let path = router.definition.path();
            sockets.get(id, path).filter(|link| link.is_settled(now, path))?;
            let is_ingress = router.definition.is_ingress;
            let locals = self.shared.locals(id);
            let ways = self.findings.links.on(&router.definition.scope(id));
            Some(Carrier { id, path, ways, is_ingress, view: &self.view, network, locals })
        };
        let carriers: Vec<_> = self.routers.iter().filter_map(carrier).collect();
        let mut step = Step {
            now,
            view: &self.view,
            carriers: &carriers,
            suspensions: &mut self.findings.suspensions,
            changes,
            outbox: Vec::new(),
        };
        for Arrival { network, from, content, .. } in arrivals {
            if let Ok(carrier) = carriers.binary_search_by(|it| it.id.cmp(network)) {
                monitor.receive(&mut step, carrier, *from, content.clone());
            }
        }
        monitor.tick(&mut step);
        for Outgoing { carrier, to, content } in step.outbox {
            let id = carriers[carrier].id;
            let router = &self.routers[id];
            let frame = match content {
                Content::Message(message) => probe::message(own, to, message),
                Content::RoutineProbe => probe::routine_probe(&router.definition, own, to),
                Content::Probe => probe::probe(&router.definition, own, to, Size::Small, 0),
            };
            sockets.send(id, self.ways(id, router).to(to), &frame);
        }
    }
}
