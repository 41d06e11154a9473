//! Answers the leader's question which ports the node's programs and containers have.

use swarm_network::{Protocol, port_use};
use swarm_proto::reports::{HostPort, TakenPorts};

/// Keeps the report small. One port is enough for a refusal.
const PORTS_MAX: usize = 1024;

/// `None` if the node could not look.
pub(super) async fn among(mut ports: Vec<HostPort>) -> Option<TakenPorts> {
    let look = move || {
        ports.retain(is_taken);
        ports.truncate(PORTS_MAX);
        TakenPorts { ports }
    };
    tokio::task::spawn_blocking(look).await.ok()
}

fn is_taken(port: &HostPort) -> bool {
    let protocol = if port.is_udp { Protocol::Udp } else { Protocol::Tcp };
    let number = u16::try_from(port.number);
    number.is_ok_and(|number| port_use::is_taken(port.address.parse().ok(), protocol, number))
}
