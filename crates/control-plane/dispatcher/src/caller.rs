//! The caller of a gRPC method: its node ID, taken from the certificate alone, and its address.

use std::time::Duration;

use swarm_ca::{PeerIdentity, Role};
use swarm_proto::id::NodeId;
use swarm_proto::v1::{Node, NodeRole, NodeSpec};
use swarm_store::Tables;
use swarm_transport::{Admission, Authorizer, ForwardedCaller};
use tonic::{Request, Status};

/// A node that may use the service.
pub(crate) struct Caller {
    /// The node ID in the certificate. For a call that a manager forwarded, the original caller's.
    pub(crate) node_id: NodeId,
    /// Its address; `None` for calls within this process.
    pub(crate) addr: Option<String>,
    /// The round trip to it in whole milliseconds, so that it is zero on a local network. For a forwarded call, the
    /// sum of both connections.
    pub(crate) round_trip: Duration,
    /// For a forwarded call, the round trip of the slower of both connections, in whole milliseconds.
    pub(crate) longer_hop: Option<Duration>,
}

impl Caller {
    /// Accepts a worker or manager of this cluster that was not removed from it, and refuses everyone else.
    pub(crate) fn of<T>(request: &Request<T>, tables: &Tables) -> Result<Self, Status> {
        let identity =
            authorizer(tables)?.require_caller(request, &[Role::Worker, Role::Manager])?;
        let peer = request.extensions().get::<PeerIdentity>();
        let mut round_trip = peer.map_or_default(|peer| peer.round_trip);
        let mut longer_hop = None;
        let addr = match ForwardedCaller::of(request.metadata()) {
            Some(forwarded) => {
                longer_hop = Some(whole_milliseconds(round_trip.max(forwarded.round_trip)));
                round_trip += forwarded.round_trip;
                forwarded.remote_addr.and_then(|addr| host(&addr))
            }
            None => peer
                .and_then(|peer| peer.remote_addr)
                .map(|addr| addr.ip().to_canonical().to_string()),
        };
        let round_trip = whole_milliseconds(round_trip);
        Ok(Self { node_id: identity.node_id.into(), addr, round_trip, longer_hop })
    }
}

/// The authorization rules of this cluster for gRPC services: its organization, and the current status of each node.
///
/// # Errors
/// `Unavailable` if the cluster object does not exist yet.
pub fn authorizer(tables: &Tables) -> Result<Authorizer, Status> {
    let cluster = tables
        .cluster()
        .ok_or_else(|| Status::unavailable("the cluster has not been set up yet"))?;
    let tables = tables.clone();
    Ok(Authorizer::new(cluster.id.clone()).judging_by(move |id| standing(&tables, id)))
}

/// The current status of a node that has a certificate. The cluster remembers removed nodes for as long as their
/// certificates could be accepted.
pub fn standing(tables: &Tables, node_id: &str) -> Admission {
    // A manager that has just joined has no data yet.
    let Some(cluster) = tables.cluster() else { return Admission::AsCertified };
    if cluster.blacklisted_certificates.contains_key(node_id) {
        return Admission::Removed;
    }
    let is_manager = |node: &Node| {
        let desired = node.spec.as_ref().map(NodeSpec::desired_role);
        node.role() == NodeRole::Manager || desired == Some(NodeRole::Manager)
    };
    if tables.get::<Node>(node_id).is_some_and(|node| is_manager(node)) {
        Admission::AsCertified
    } else {
        Admission::NoManager
    }
}

fn whole_milliseconds(time: Duration) -> Duration {
    Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000)
}

/// The host of `host:port`.
fn host(addr: &str) -> Option<String> {
    let (host, _) = addr.rsplit_once(':')?;
    Some(host.trim_start_matches('[').trim_end_matches(']').to_owned())
}

#[cfg(test)]
mod tests {
    use super::host;

    #[test]
    fn finds_hosts() {
        for (addr, expect) in
            [("10.0.0.1:80", Some("10.0.0.1")), ("[::1]:80", Some("::1")), ("@", None)]
        {
            assert_eq!(host(addr).as_deref(), expect);
        }
    }
}
