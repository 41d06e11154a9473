//! Chooses the volumes for a task on a node, or says what is in the way.
//!
//! A volume that may be on one node only is not given to a task elsewhere until its plugin has detached it. So a task
//! that replaces another stays on the same node if it can, and the volume stays mounted.

use std::fmt;

use swarm_proto::id::NodeId;
use swarm_proto::v1::volume_access_mode::Sharing;
use swarm_proto::v1::volume_publish_status::State;
use swarm_proto::v1::volume_spec::VolumeAvailability;
use swarm_proto::v1::{
    Mount, Node, NodeCsiInfo, Topology, Volume, VolumeAttachment, VolumePublishStatus,
};
use swarm_store::Tables;

use super::{Uses, access, is_exclusive, publication};
use crate::reason::Conflict;
use crate::refusal::Refusal;

/// A source with this prefix stands for any volume of a group.
const GROUP_PREFIX: &str = "group:";

/// A task's mount of a cluster volume.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Request {
    source: String,
    target: String,
    is_read_only: bool,
}

impl From<&Mount> for Request {
    fn from(mount: &Mount) -> Self {
        let source = mount.source.clone();
        let target = mount.target.clone();
        Self { source, target, is_read_only: mount.readonly }
    }
}

/// Why a task cannot have a volume on a node, in the order of the checks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    Missing,
    Removed,
    Drained,
    Paused,
    /// With the plugin's error, if there was one.
    NotCreated(String),
    ReadOnly,
    /// The node lacks this plugin.
    NoPlugin(String),
    Topology,
    InUse,
    Attached,
    Limit,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("no such volume"),
            Self::Removed => f.write_str("volume is being removed"),
            Self::Drained => f.write_str("volume is drained"),
            Self::Paused => f.write_str("volume is paused"),
            Self::NotCreated(error) if error.is_empty() => f.write_str("volume is being created"),
            Self::NotCreated(error) => write!(f, "volume is not created: {error}"),
            Self::ReadOnly => f.write_str("volume allows only read-only mounts"),
            Self::NoPlugin(name) => write!(f, "node lacks the plugin {name}"),
            Self::Topology => f.write_str("node is outside the volume's topology"),
            Self::InUse => Conflict::Volume.fmt(f),
            Self::Attached => f.write_str("volume is not detached yet"),
            Self::Limit => f.write_str("node has its maximum number of volumes"),
        }
    }
}

/// One attachment for each request.
pub(crate) fn choose(
    tables: &Tables,
    uses: &Uses,
    requests: &[Request],
    node: &Node,
) -> Result<Vec<VolumeAttachment>, Refusal> {
    let mut choice = Choice { tables, uses, node, chosen: Vec::new() };
    for request in requests {
        let volume = match request.source.strip_prefix(GROUP_PREFIX) {
            Some(group) => choice.in_group(group, request),
            None => choice.by_name(request),
        };
        let volume = volume.map_err(|why| Refusal::Volume(request.source.clone(), why))?;
        choice.chosen.push(volume);
    }
    let attachment = |(volume, request): (&Volume, &Request)| VolumeAttachment {
        id: volume.id.clone(),
        source: request.source.clone(),
        target: request.target.clone(),
    };
    Ok(choice.chosen.into_iter().zip(requests).map(attachment).collect())
}

struct Choice<'a> {
    tables: &'a Tables,
    uses: &'a Uses,
    node: &'a Node,
    /// The volumes for the task's earlier requests.
    chosen: Vec<&'a Volume>,
}

impl<'a> Choice<'a> {
    fn by_name(&self, request: &Request) -> Result<&'a Volume, Obstacle> {
        let volume: &Volume =
            self.tables.by_name::<Volume>(&request.source).ok_or(Obstacle::Missing)?;
        let plugin = self.check(volume, request)?;
        if self.is_here(volume) || self.has_room(plugin) {
            Ok(volume)
        } else {
            Err(Obstacle::Limit)
        }
    }

    /// Prefers a volume that is on the node already. If none fits, the obstacle is that of the one that came closest.
    fn in_group(&self, group: &str, request: &Request) -> Result<&'a Volume, Obstacle> {
        let is_member = |volume: &&Volume| volume.spec.as_ref().is_some_and(|it| it.group == group);
        let mut closest = Obstacle::Missing;
        let mut elsewhere = Vec::new();
        for volume in self.tables.iter::<Volume>().map(|volume| &**volume).filter(is_member) {
            match self.check(volume, request) {
                Ok(_) if self.is_chosen(volume) => closest = closest.max(Obstacle::InUse),
                Ok(_) if self.is_here(volume) => return Ok(volume),
                Ok(plugin) if elsewhere.iter().all(|(_, known)| *known != plugin) => {
                    elsewhere.push((volume, plugin));
                    closest = Obstacle::Limit;
                }
                Ok(_) => {}
                Err(obstacle) => closest = closest.max(obstacle),
            }
        }
        let fitting = elsewhere.into_iter().find(|(_, plugin)| self.has_room(plugin));
        fitting.map(|(volume, _)| volume).ok_or(closest)
    }

    /// Checks everything but the node's limit. Returns the node's plugin for the volume.
    fn check(&self, volume: &Volume, request: &Request) -> Result<&'a NodeCsiInfo, Obstacle> {
        match volume.spec.as_ref().map(|spec| spec.availability()) {
            _ if volume.pending_delete => return Err(Obstacle::Removed),
            Some(VolumeAvailability::Drain) => return Err(Obstacle::Drained),
            Some(VolumeAvailability::Pause) => return Err(Obstacle::Paused),
            Some(VolumeAvailability::Active) | None => {}
        }
        let Some(info) = &volume.volume_info else {
            return Err(Obstacle::NotCreated(volume.error.clone()));
        };
        if access(volume).1 == Sharing::ReadOnly && !request.is_read_only {
            return Err(Obstacle::ReadOnly);
        }
        let mut plugins = self.node.description.iter().flat_map(|it| &it.csi_info);
        let plugin = plugins.find(|plugin| plugin.plugin_name == driver(volume));
        let plugin = plugin.ok_or_else(|| Obstacle::NoPlugin(driver(volume).to_owned()))?;
        if !reaches(plugin.accessible_topology.as_ref(), &info.accessible_topology) {
            return Err(Obstacle::Topology);
        }
        self.check_sharing(volume, request).map(|()| plugin)
    }

    fn check_sharing(&self, volume: &Volume, request: &Request) -> Result<(), Obstacle> {
        let sharing = access(volume).1;
        let is_sole_writer = sharing == Sharing::OneWriter && !request.is_read_only;
        let excludes = |node_id: &NodeId| {
            sharing == Sharing::None || (is_exclusive(volume) && *node_id != self.node.id)
        };
        if self.uses.nodes(&volume.id).any(excludes)
            || (is_sole_writer && self.uses.has_writer(&volume.id))
        {
            return Err(Obstacle::InUse);
        }
        let is_in_the_way = |status: &VolumePublishStatus| {
            if status.node_id == self.node.id {
                status.state() > State::Published
            } else {
                // The last writer may still run on a node that the volume is leaving.
                is_exclusive(volume)
                    || (is_sole_writer && !self.uses.is_on(&volume.id, &status.node_id))
            }
        };
        if volume.publish_status.iter().any(is_in_the_way) {
            Err(Obstacle::Attached)
        } else {
            Ok(())
        }
    }

    fn is_chosen(&self, volume: &Volume) -> bool {
        self.chosen.iter().any(|chosen| chosen.id == volume.id)
    }

    /// Whether the volume counts for the node's limit already.
    fn is_here(&self, volume: &Volume) -> bool {
        publication(volume, &self.node.id).is_some()
            || self.uses.is_on(&volume.id, &self.node.id)
            || self.is_chosen(volume)
    }

    fn has_room(&self, plugin: &NodeCsiInfo) -> bool {
        let Ok(max @ 1..) = usize::try_from(plugin.max_volumes_per_node) else { return true };
        let of_plugin = self.tables.iter::<Volume>().filter(|it| driver(it) == plugin.plugin_name);
        of_plugin.filter(|volume| self.is_here(volume)).count() < max
    }
}

fn driver(volume: &Volume) -> &str {
    volume.spec.as_ref().and_then(|spec| spec.driver.as_ref()).map_or("", |driver| &driver.name)
}

/// Whether a node has all segments of one of a volume's topologies. Without topologies, every node reaches the volume.
pub fn reaches(node: Option<&Topology>, accessible: &[Topology]) -> bool {
    let Some(node) = node.filter(|_| !accessible.is_empty()) else { return true };
    accessible.iter().any(|topology| {
        topology.segments.iter().all(|(key, value)| node.segments.get(key) == Some(value))
    })
}
