//! Shows the state to the monitor of other nodes, and sends its frames.

use std::time::{Duration, Instant};

use super::OverlayState;
use crate::kernel::sockets::Sockets;
use crate::liveness::{Carrier, Monitor, Step};
use crate::probe::{self, Size};
use crate::view::Changes;

impl OverlayState {
    /// Whether the node has a network, and other nodes to watch.
    pub(crate) fn has_neighbours(&self) -> bool {
        self.view.peers.values().filter(|peer| !peer.is_from_gossip).nth(1).is_some()
            && self.active_routers().next().is_some()
    }

    /// Passes the frames that have arrived to the monitor, and lets it act. Returns what must be planned again.
    pub(crate) fn watch(&mut self, monitor: &mut Monitor, sockets: &mut Sockets) -> Changes {
        let now = Instant::now();
        sockets.follow(now, self.active_routers());
        // The wait for the lock may have been long.
        sockets.poll(Duration::ZERO);
        let own = self.view.own;
        let mut carriers = Vec::new();
        let mut links = Vec::new();
        let mut arrivals = Vec::new();
        for (id, link) in sockets.links_mut() {
            let (Some(router), Some(network)) = (self.routers.get(id), self.view.networks.get(id))
            else {
                continue;
            };
            let frames = link.take_frames(own);
            if link.is_settled(now, router.definition.path()) {
                arrivals.extend(frames.into_iter().map(|frame| (carriers.len(), frame)));
                carriers.push(Carrier {
                    id,
                    path: router.definition.path(),
                    is_ingress: router.definition.is_ingress,
                    view: &self.view,
                    network,
                    locals: self.shared.locals(id),
                });
                links.push((&*link, &router.definition));
            }
        }
        let mut changes = Changes::default();
        let mut step = Step {
            now,
            view: &self.view,
            carriers: &carriers,
            suspensions: &mut self.suspensions,
            changes: &mut changes,
            outbox: Vec::new(),
        };
        for (carrier, (from, received)) in arrivals {
            monitor.receive(&mut step, carrier, from, received);
        }
        monitor.tick(&mut step);
        for outgoing in step.outbox {
            let (link, definition) = links[outgoing.carrier];
            link.send(&match outgoing.message {
                Some(message) => probe::message(own, outgoing.to, message),
                None => probe::probe(definition, own, outgoing.to, Size::Small, 0),
            });
        }
        changes
    }
}
