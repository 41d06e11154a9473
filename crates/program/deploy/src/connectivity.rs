//! Decides whether the tasks of a stack can reach each other.

use std::collections::BTreeSet;

use crate::site::Swarm;

/// The names of two nodes that run tasks of the stack, and between which the overlay networks don't work.
pub(crate) fn cut(swarm: Swarm<'_>) -> Option<[&str; 2]> {
    let running = swarm.0.tasks.iter().filter(|task| task.runs());
    let used: BTreeSet<_> = running.map(|task| &task.node_id).collect();
    let name = |id: &str| {
        let id = used.iter().find(|it| it.0 == id)?;
        swarm.node(id).map(|node| node.name())
    };
    swarm.0.observations.iter().flat_map(|it| &it.nodes).find_map(|node| {
        let peer =
            node.report.as_ref()?.silent_peers.iter().find_map(|peer| name(&peer.node_id))?;
        Some([name(&node.node_id)?, peer])
    })
}
