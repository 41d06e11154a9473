//! The section about the swarm in `docker info`: the node's own state and, on a manager, that of the cluster.

use swarm_access::Caller;
use swarm_ca::awaited_nodes;
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1;
use swarm_task_rules::level::RETIRED;

use crate::access::Client;
use crate::cluster::LocalState;
use crate::control::Control;
use crate::convert::swarm::cluster_info_json;
use crate::error::ApiError;
use crate::state::ApiState;
use crate::wire;

/// Moby's warning, verbatim.
const TWO_MANAGERS: &str =
    "WARNING: Running Swarm in a two-manager configuration. This configuration provides
         no fault tolerance, and poses a high risk to lose control over the cluster.
         Refer to https://docs.docker.com/engine/swarm/admin_guide/ to configure the
         Swarm for fault-tolerance.";

/// Begins like SwarmKit's message, which programs look for.
const NO_LEADER: &str =
    "The swarm does not have a leader. This manager shows its last state, which may be outdated.";

const OLD_SNAPSHOTS: &str = "WARNING: --max-snapshots has no effect on this manager. To keep earlier states, start its daemon with --backup-dir.";

/// The largest number of nodes that a warning names.
const NAMED_MAX: usize = 10;

/// Never fails: if a manager has no quorum, the section contains the reason.
pub(super) async fn swarm_info(state: &ApiState) -> wire::SwarmInfo {
    let status = state.cluster.status();
    let peer = |m: &crate::cluster::RemoteManager| wire::Peer {
        node_id: m.node_id.clone(),
        addr: m.addr.clone(),
    };
    let peers: Vec<_> = status.remote_managers.iter().map(peer).collect();
    let mut info = wire::SwarmInfo {
        node_id: status.node_id,
        node_addr: status.node_addr,
        local_node_state: status.state.as_str().to_owned(),
        control_available: status.control_available,
        error: status.error,
        remote_managers: (status.state != LocalState::Inactive)
            .then_some(peers)
            .filter(|peers| !peers.is_empty()),
        ..Default::default()
    };
    if !status.warning.is_empty() {
        info.warnings.push(format!("WARNING: {}", status.warning));
    }
    if status.control_available
        && let Err(error) = add_cluster(state, &mut info).await
    {
        info.error = error.message;
    }
    info
}

/// Tells a client what it can do through its connection.
pub(super) fn add_client(info: &mut wire::SwarmInfo, client: &Client) {
    match &client.caller {
        Caller::User { name, role, grant, .. } => {
            let swarm_proto::users::Grant { stacks, networks, ports, images, domains } =
                grant.written();
            let grant = wire::Grant { stacks, networks, ports, images, domains };
            info.user = Some(wire::CurrentUser {
                name: name.clone(),
                role: role.as_str().to_owned(),
                grant,
            });
            if client.sees_last_state {
                info.error = NO_LEADER.to_owned();
            }
        }
        // Programs ask for the swarm's objects only if this is set, and a worker passes those requests on.
        Caller::Task => {
            info.control_available = info.local_node_state == LocalState::Active.as_str()
        }
        Caller::Root | Caller::Node(_) => {}
    }
}

async fn add_cluster(state: &ApiState, info: &mut wire::SwarmInfo) -> Result<(), ApiError> {
    let control: Control = state.control()?;
    let all = v1::ListNodesRequest { filters: None, without_certificates: true };
    let (cluster, nodes) = tokio::join!(control.cluster(), control.list_nodes(all));
    let cluster = cluster?;
    info.cluster = Some(cluster_info_json(&cluster));
    let v1::ListNodesResponse { nodes, timing } = nodes?;
    info.timing = timing.map(timing_json);
    info.nodes = nodes.len() as u64;
    info.managers = nodes.iter().filter(|node| node.manager_status.is_some()).count() as u64;
    info.warnings.extend(even_managers(info.managers));
    let raft = cluster.spec.as_ref().and_then(|spec| spec.raft.as_ref());
    if raft.is_some_and(|raft| raft.keep_old_snapshots > 0) {
        info.warnings.push(OLD_SNAPSHOTS.to_owned());
    }
    if state.cluster.has_users() {
        info.warnings.extend(crate::users::warnings(state).await?);
    }
    info.warnings.extend(nodes.iter().filter_map(turned_away).take(NAMED_MAX));
    let awaited = cluster.root_ca.as_ref().map(|root| awaited_nodes(root, &nodes));
    info.warnings.extend(blocked_rotation(&awaited.unwrap_or_default()));
    Ok(())
}

fn timing_json(timing: v1::Timing) -> wire::Timing {
    let nanos = |time: Option<_>| {
        u64::try_from(to_duration(&time.unwrap_or_default()).as_nanos()).unwrap_or(u64::MAX)
    };
    let managers = timing.managers.into_iter().map(|manager| wire::ManagerTiming {
        node_id: manager.node_id,
        round_trip: nanos(manager.round_trip),
        slow_round_trip: nanos(manager.slow_round_trip),
        flush_time: nanos(manager.flush_time),
        is_disk_stuck: manager.is_disk_stuck,
    });
    wire::Timing {
        election_timeout: nanos(timing.election_timeout),
        managers: managers.collect(),
        farthest_node: timing.farthest_node.map(|node| wire::NodeTiming {
            node_id: node.node_id,
            round_trip: nanos(node.round_trip),
            timeout: nanos(node.timeout),
        }),
    }
}

/// Warns of nodes that are down and therefore block a rotation of the root CA.
fn blocked_rotation(names: &[String]) -> Option<String> {
    let named = names.get(..NAMED_MAX).unwrap_or(names).join(", ");
    let more = match names.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    (!names.is_empty()).then(|| {
        format!(
            "WARNING: The rotation of the root CA waits for nodes that are down: {named}{more}.
         Start them, or remove them with \"docker node rm --force\"."
        )
    })
}

/// Warns of a node that the leader gives no session, since its version is retired.
fn turned_away(node: &v1::Node) -> Option<String> {
    let is_waiting = node.state() == v1::node_status::State::Unknown;
    (is_waiting && node.level().is_retired())
        .then(|| format!("WARNING: Node {} {RETIRED}.", node.hostname()))
}

/// Warns of an even number of managers: it tolerates no more losses than one manager less.
fn even_managers(managers: u64) -> Option<String> {
    match managers {
        2 => Some(TWO_MANAGERS.to_owned()),
        0 => None,
        even if even % 2 == 0 => Some(format!(
            "WARNING: Running Swarm with {even} managers tolerates the loss of {}, the same as {} managers.",
            (even - 1) / 2,
            even - 1
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_of_an_even_number_of_managers() {
        for (managers, expect) in [
            (0, None),
            (1, None),
            (2, Some("two-manager configuration")),
            (3, None),
            (4, Some("with 4 managers tolerates the loss of 1, the same as 3 managers")),
            (6, Some("with 6 managers tolerates the loss of 2, the same as 5 managers")),
        ] {
            let warning = even_managers(managers);
            assert_eq!(warning.is_some(), expect.is_some(), "{managers}");
            assert!(warning.unwrap_or_default().contains(expect.unwrap_or_default()));
        }
    }

    #[test]
    fn warns_of_a_retired_node_that_asks_for_a_session() {
        use v1::node_status::State::{Down, Unknown};
        for (state, is_retired, warns) in
            [(Unknown, true, true), (Down, true, false), (Unknown, false, false)]
        {
            let mut node = v1::Node::default();
            node.status.get_or_insert_default().set_state(state);
            let description = node.description.get_or_insert_default();
            description.task_policy = Some(Box::default());
            if !is_retired {
                description.state_level();
            }
            assert_eq!(turned_away(&node).is_some(), warns, "{state:?} {is_retired}");
        }
    }

    #[test]
    fn names_nodes_that_block_a_rotation() {
        for (count, expect) in [
            (0, None),
            (1, Some("nodes that are down: n0 (0).\n")),
            (2, Some("nodes that are down: n0 (0), n1 (1).\n")),
            (12, Some("n8 (8), n9 (9) and 2 more.\n")),
        ] {
            let names: Vec<_> = (0..count).map(|number| format!("n{number} ({number})")).collect();
            let warning = blocked_rotation(&names);
            assert_eq!(warning.is_some(), expect.is_some(), "{count}");
            assert!(warning.unwrap_or_default().contains(expect.unwrap_or_default()), "{count}");
        }
    }
}
