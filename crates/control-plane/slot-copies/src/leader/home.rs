//! The node that has a slot's data: what it can do, and what users are told while it is away.

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, SlotData, Task, TaskReason};
use swarm_proto::{Circumstance, ReasonKind};
use swarm_store::Tables;
use swarm_task_rules::labels::volumes::GIVE_UP;
use swarm_task_rules::reason;

use super::state::has_data;

/// How the explanation of a task that waits for that node begins.
pub const PREFIX: &str = "waiting for node ";

/// Comes before the way to start without the data.
const OTHER_COPIES: &str =
    "if it is lost for good, \"swarm volume recover\" goes on with a standby or a backup";

/// Why a task waits if the `node` with its data is down or was removed; otherwise `None`.
pub fn absence(hostname: &str, copy_id: &str, node: Option<&Node>) -> Option<String> {
    let why = match node {
        None => "the node was removed",
        Some(node) if node.is_down() => "the node is down",
        Some(_) => return None,
    };
    let hint = give_up_hint("without the data", copy_id);
    Some(format!("{PREFIX}{hostname}, which has its data: {why}; {OTHER_COPIES}; {hint}"))
}

/// The reason for a task that waits for the `node` with its data, which may have a `refusal` for it.
pub fn awaiting(node: Option<&Node>, refusal: Option<Circumstance>) -> TaskReason {
    let removal = node.is_none().then_some(Circumstance::DataNodeRemoved);
    ReasonKind::WaitingForData
        .with([Circumstance::AwaitsDataNode].into_iter().chain(removal).chain(refusal))
}

/// Tells a task that copies that the `node` with its data is lost, or takes that back. Its own node can't know.
/// `None` if the task's text is right.
pub(super) fn with_news(task: &Task, data: &SlotData, node: Option<&Node>) -> Option<Task> {
    let mut status = task.status.clone()?;
    if let Some(text) = absence(&data.hostname, &data.copy_id, node) {
        // The task's node names the label too when it has failed to connect.
        if reason::offers_give_up(&status.err) {
            return None;
        }
        status.set_error(awaiting(node, None), text);
    } else if reason::status_has(&status, Circumstance::AwaitsDataNode) {
        status.clear_error();
    } else {
        return None;
    }
    Some(Task { status: Some(status), ..task.clone() })
}

/// How to give a copy up. `start` says how the slot starts then.
pub fn give_up_hint(start: &str, id: &str) -> String {
    format!("to start {start}, add the label {GIVE_UP}={id}")
}

/// Whether a user wants all tasks to leave a node.
pub fn is_drained(node: &Node) -> bool {
    node.availability() == Availability::Drain
}

pub(super) fn is_up(tables: &Tables, node_id: &str) -> bool {
    tables.get::<Node>(node_id).is_some_and(|node| !node.is_down())
}

/// Whether a slot has data on a node that is down or was removed.
pub(super) fn is_out_of_reach(tables: &Tables, data: &SlotData) -> bool {
    has_data(data) && !is_up(tables, &data.node_id)
}
