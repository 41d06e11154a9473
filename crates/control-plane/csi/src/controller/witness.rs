//! Chooses the node to which a disk is attached for a moment before it is deleted.
//!
//! `CreateVolume` returns any disk that has the name, also one of another swarm, and some plugins detach a disk in order to
//! delete it. Few say where a disk is attached. But each must refuse to attach a disk for one node to a second one, so a
//! disk that a node of ours can take is held by no other machine.

use swarm_proto::v1::volume_access_mode::Scope;
use swarm_proto::v1::volume_publish_status::State;
use swarm_proto::v1::{Node, Volume, VolumePublishStatus};
use swarm_scheduler::volumes::reaches;
use swarm_store::Tables;

use super::plugin_name;
use crate::error::Error;

/// Whether another machine's use of the volume would show.
pub(super) fn can_tell(volume: &Volume) -> bool {
    let mode = volume.spec.as_ref().and_then(|spec| spec.access_mode.as_ref());
    mode.is_none_or(|mode| mode.scope() == Scope::SingleNode)
}

/// The status that stands for the attachment. Its state keeps the node from mounting the disk.
///
/// An earlier attempt may have attached the disk, so its node comes first. Otherwise the one with the most room does.
pub(super) fn choose(tables: &Tables, volume: &Volume) -> Result<VolumePublishStatus, Error> {
    let name = plugin_name(volume);
    let topologies = volume.volume_info.as_ref().map_or(&[][..], |it| &it.accessible_topology);
    let is_on = |volume: &Volume, id: &str| volume.publish_status.iter().any(|it| it.node_id == id);
    let able = tables.iter::<Node>().filter(|node| !node.is_down()).filter_map(|node| {
        let plugins = &node.description.as_ref()?.csi_info;
        let plugin = plugins.iter().find(|it| it.plugin_name == name && !it.node_id.is_empty())?;
        reaches(plugin.accessible_topology.as_ref(), topologies).then_some((node, plugin))
    });
    let best = able.min_by_key(|(node, _)| {
        let load = tables.iter::<Volume>().filter(|it| is_on(it, &node.id)).count();
        (!is_on(volume, &node.id), load)
    });
    let (node, plugin) = best.ok_or(Error::NoWitness)?;
    Ok(VolumePublishStatus {
        node_id: node.id.clone(),
        csi_node_id: plugin.node_id.clone(),
        state: State::PendingUnpublish.into(),
        ..VolumePublishStatus::default()
    })
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{
        Annotations, Driver, NodeCsiInfo, NodeDescription, NodeStatus, Topology, VolumeInfo,
        VolumeSpec, node_status,
    };

    use super::*;
    use crate::controller::{Call, calls, claim, record};

    fn zone(name: &str) -> Topology {
        Topology { segments: [("zone".to_owned(), name.to_owned())].into() }
    }

    /// A volume in the zone `here` that is being removed, and a node in each of these zones.
    fn tables(zones: &[&str]) -> Tables {
        let mut tables = Tables::default();
        for (number, name) in zones.iter().enumerate() {
            let plugin = NodeCsiInfo {
                plugin_name: "p".into(),
                node_id: format!("csi{number}"),
                accessible_topology: Some(zone(name)),
                ..Default::default()
            };
            let state = node_status::State::Ready.into();
            let node = Node {
                id: format!("n{number}"),
                description: Some(NodeDescription { csi_info: vec![plugin], ..Default::default() }),
                status: Some(NodeStatus { state, ..Default::default() }),
                ..Default::default()
            };
            tables.create(node).expect("new");
        }
        let spec = VolumeSpec {
            annotations: Some(Annotations { name: "v".into(), ..Default::default() }),
            driver: Some(Driver { name: "p".into(), ..Default::default() }),
            ..Default::default()
        };
        let info = VolumeInfo { accessible_topology: vec![zone("here")], ..Default::default() };
        let volume = Volume {
            id: "v".into(),
            spec: Some(spec),
            volume_info: Some(info),
            pending_delete: true,
            ..Default::default()
        };
        tables.create(volume).expect("new");
        tables
    }

    #[test]
    fn a_deletion_needs_a_node_that_reaches_the_disk() {
        for (zones, attaches, expect) in [
            (&["far", "here"][..], true, Ok("csi1".to_owned())),
            (&["far"], true, Err(Error::NoWitness)),
            (&["far"], false, Ok(String::new())),
        ] {
            let claimed = claim(&tables(zones), "v", &Call::Delete, attaches);
            let statuses = claimed.map(|it| it.expect("a needed call").publish_status);
            let ids =
                statuses.map(|all| String::from_iter(all.into_iter().map(|it| it.csi_node_id)));
            assert_eq!(ids, expect, "{zones:?}");
        }
    }

    #[test]
    fn a_refusal_ends_the_removal_and_silence_does_not() {
        let claimed = claim(&tables(&["here"]), "v", &Call::Delete, true);
        let claimed = claimed.expect("a node").expect("a needed call");
        let silence = Error::NotReady("p".into());
        let refusal = Error::Held(Box::new(silence.clone()));
        for (error, expect) in [(silence, &[Call::Delete][..]), (refusal, &[])] {
            let volume = record(&claimed, &Call::Delete, Err(error)).expect("a volume");
            assert_eq!(calls(&volume), expect);
            assert!(!volume.error.is_empty());
        }
    }
}
