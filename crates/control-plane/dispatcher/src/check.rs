//! `swarm network check` on the leader: sends each node a snapshot to compare itself with, and collects the reports.
//! The node also sends probes to other nodes.
//!
//! The snapshot follows the frames of its round on the node's stream, so changes on the managers cause no differences.
//! Containers that start or end on the node do, until the managers know. So a node that differs is asked again, and only
//! what all its reports have in common counts.

mod paths;
mod questions;
mod results;

use std::time::Duration;

use futures::future::join_all;
use prost::Message as _;
use swarm_proto::endpoints::NodeCheck;
use swarm_proto::id::NodeId;
use swarm_proto::network::VXLAN_PORT;
use swarm_proto::v1::Node;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use crate::endpoints::{Cursor, EncodedFrame};
use crate::leadership::Leadership;
use paths::Paths;
pub(crate) use questions::Questions;

/// The pauses before a node that differs is asked again. Together they exceed the time from a container's end to the
/// frame that withdraws it.
const PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_millis(1500)];

/// The longest check, with the wait for an earlier one. It ends a check of a cluster with many silent nodes.
const CHECK_MAX: Duration = Duration::from_secs(60);

/// Checks all nodes. Checks run one after another.
pub(crate) async fn run(leadership: &Leadership, repairs: bool) -> Result<Vec<NodeCheck>, Status> {
    let deadline = Instant::now() + CHECK_MAX;
    let check_all = async {
        let _turn = leadership.questions.turn().await;
        let tables = leadership.store.view();
        let nodes: Vec<&Node> = tables.iter::<Node>().map(|node| &**node).collect();
        let port = tables.cluster().map_or(VXLAN_PORT, |cluster| cluster.vxlan_port());
        let paths = Paths::new(&nodes, port);
        let checks =
            nodes.iter().map(|node| check_node(leadership, &paths, node, repairs, deadline));
        results::with_stock_engines(&nodes, join_all(checks).await)
    };
    tokio::select! {
        nodes = check_all => Ok(results::arranged(nodes)),
        () = leadership.questions.ended() => {
            Err(Status::unavailable("the leader changed during the check: try again"))
        }
    }
}

/// The frames that put a question to a node, if one is waiting.
pub(crate) fn frames(
    leadership: &Leadership,
    node_id: &NodeId,
    cursor: &mut Cursor,
) -> Option<Vec<EncodedFrame>> {
    let question = leadership.questions.take_unsent(node_id)?;
    let [next, snapshot] = leadership.publishing.next_frame_and_snapshot(cursor, node_id);
    let mut snapshot = snapshot?;
    snapshot.parts.push(question.encode_to_vec().into());
    Some(next.into_iter().chain([snapshot]).collect())
}

async fn check_node(
    leadership: &Leadership,
    paths: &Paths<'_>,
    node: &Node,
    repairs: bool,
    deadline: Instant,
) -> NodeCheck {
    let mut result = results::before_asking(node);
    if !result.error.is_empty() {
        return result;
    }
    let compare = async {
        result.differences = lasting_differences(leadership, paths, node, false).await?;
        if repairs && !result.differences.is_empty() {
            let left = lasting_differences(leadership, paths, node, true).await?;
            result.repaired = std::mem::replace(&mut result.differences, left);
            result.repaired.retain(|text| !result.differences.contains(text));
        }
        Some(())
    };
    result.error = match timeout_at(deadline, compare).await {
        Ok(Some(())) => String::new(),
        Ok(None) => format!("the node did not answer within {} s", questions::ANSWER_MAX.as_secs()),
        Err(_) => format!("the check reached its limit of {} s", CHECK_MAX.as_secs()),
    };
    result
}

/// The differences that are in each of several reports; `None` if the node does not answer.
async fn lasting_differences(
    leadership: &Leadership,
    paths: &Paths<'_>,
    node: &Node,
    repairs: bool,
) -> Option<Vec<String>> {
    let node_id = &NodeId::from(node.id.as_str());
    let ask = |repairs| async move {
        let asked = leadership.questions.ask(&leadership.hub, node_id, paths.question(repairs));
        let report = asked.await?;
        let faults = paths.describe(node, &report);
        Some([report.differences, faults].concat())
    };
    let mut lasting = ask(repairs).await?;
    for pause in PAUSES {
        if lasting.is_empty() {
            break;
        }
        sleep(pause).await;
        let again = ask(false).await?;
        lasting.retain(|text| again.contains(text));
    }
    Some(lasting)
}
