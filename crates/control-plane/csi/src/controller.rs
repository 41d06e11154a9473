//! The leader's side, pure: which calls a stored volume needs, and what their results change in the store.
//!
//! A call has three steps: [`claim`] is committed, the plugin is called, and [`record`] is committed. So a deposed leader
//! begins no call, and a volume has a status for a node for as long as it may be attached there.

mod client;
pub(crate) mod driver;
mod witness;

use std::collections::HashMap;

use swarm_proto::v1::volume_publish_status::State;
use swarm_proto::v1::{Node, Volume, VolumeInfo};
use swarm_store::Tables;

use crate::convert::driver_name;
use crate::error::Error;

/// A call to a plugin's controller.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Call {
    Create,
    /// Creates a volume that is removed already. An earlier attempt may have worked, and deleting needs its ID.
    Discard,
    /// Attaches the volume to the node of its status and detaches it, if it has one, and then deletes it.
    Delete,
    /// To the node with this ID.
    Attach(String),
    /// From the node with this ID.
    Detach(String),
}

/// The result of a call that worked.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Answer {
    Created(VolumeInfo),
    /// With the context for the node.
    Attached(HashMap<String, String>),
    Done,
}

/// The calls that a volume needs. They are independent of each other.
pub(crate) fn calls(volume: &Volume) -> Vec<Call> {
    // A volume in use can't be removed, so such a status is that of `witness`.
    let is_unused = match &volume.publish_status[..] {
        [status] => status.state() == State::PendingUnpublish,
        statuses => statuses.is_empty(),
    };
    match (&volume.volume_info, volume.pending_delete) {
        (None, false) => return vec![Call::Create],
        (None, true) => return vec![Call::Discard],
        (Some(_), true) if is_unused => return vec![Call::Delete],
        (Some(_), _) => {}
    }
    let calls = volume.publish_status.iter().filter_map(|status| match status.state() {
        State::PendingPublish => Some(Call::Attach(status.node_id.clone())),
        State::PendingUnpublish => Some(Call::Detach(status.node_id.clone())),
        State::Published | State::PendingNodeUnpublish => None,
    });
    calls.collect()
}

/// The volume as it must be stored before the call; `None` if it no longer needs the call. `attaches` says whether the
/// plugin attaches volumes to nodes.
pub(crate) fn claim(
    tables: &Tables,
    id: &str,
    call: &Call,
    attaches: bool,
) -> Result<Option<Volume>, Error> {
    let stored = tables.get::<Volume>(id).filter(|volume| calls(volume).contains(call));
    let Some(stored) = stored else { return Ok(None) };
    let mut volume = Volume::clone(stored);
    if *call == Call::Delete && attaches && witness::can_tell(stored) {
        volume.publish_status = vec![witness::choose(tables, stored)?];
    }
    if let Call::Attach(node_id) | Call::Detach(node_id) = call
        && let Some(status) = volume.publish_status.iter_mut().find(|it| it.node_id == *node_id)
        && attaches
        && status.csi_node_id.is_empty()
    {
        let name = plugin_name(stored);
        let node = tables.get::<Node>(node_id).and_then(|node| node.description.as_ref());
        match node.and_then(|node| node.csi_info.iter().find(|it| it.plugin_name == name)) {
            Some(info) if !info.node_id.is_empty() => status.csi_node_id.clone_from(&info.node_id),
            _ if matches!(call, Call::Attach(_)) => return Err(Error::NotOnNode(name.to_owned())),
            // The plugin was never asked to attach the volume.
            _ => {}
        }
    }
    Ok(Some(volume))
}

/// The volume after a call; `None` if it is to be deleted from the store. It may have changed since the claim.
pub(crate) fn record(
    stored: &Volume,
    call: &Call,
    result: Result<Answer, Error>,
) -> Option<Volume> {
    let mut volume = stored.clone();
    if let Ok(Answer::Created(info)) = result {
        return Some(Volume { volume_info: Some(info), error: String::new(), ..volume });
    }
    if !calls(stored).contains(call) {
        return Some(volume);
    }
    match (call, result) {
        (Call::Delete, Ok(_)) => return None,
        // Another attempt could meet the moment in which the disk's owner moves it.
        (Call::Delete, Err(error @ (Error::Held(_) | Error::Unchecked(_)))) => {
            volume.pending_delete = false;
            volume.publish_status.clear();
            volume.error = error.to_string();
        }
        (Call::Discard, Err(error)) if !error.is_undecided() => return None,
        (Call::Create | Call::Discard | Call::Delete, Err(error)) => {
            volume.error = error.to_string()
        }
        (Call::Create | Call::Discard, Ok(_)) => {}
        (Call::Detach(node_id), Ok(_)) => volume.publish_status.retain(|it| it.node_id != *node_id),
        (Call::Attach(node_id) | Call::Detach(node_id), result) => {
            for status in volume.publish_status.iter_mut().filter(|it| it.node_id == *node_id) {
                status.message = result.as_ref().err().map_or_default(Error::to_string);
                if let Ok(Answer::Attached(context)) = &result {
                    volume.error.clear();
                    status.set_state(State::Published);
                    status.publish_context.clone_from(context);
                }
            }
        }
    }
    Some(volume)
}

fn plugin_name(volume: &Volume) -> &str {
    driver_name(volume.spec.as_ref().and_then(|spec| spec.driver.as_ref()))
}
