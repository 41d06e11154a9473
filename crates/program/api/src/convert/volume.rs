//! Cluster volumes. Docker takes an unknown scope, sharing or availability for the default; here it is refused.

use swarm_proto::v1;
use swarm_proto::v1::volume_access_mode::{self, AccessType, Scope, Sharing};
use swarm_proto::v1::volume_publish_status::State;
use swarm_proto::v1::volume_spec::VolumeAvailability;

use super::common::meta;
use crate::error::ApiError;
use crate::wire;

const SCOPES: [(&str, Scope); 2] = [("single", Scope::SingleNode), ("multi", Scope::MultiNode)];
const SHARINGS: [(&str, Sharing); 4] = [
    ("none", Sharing::None),
    ("readonly", Sharing::ReadOnly),
    ("onewriter", Sharing::OneWriter),
    ("all", Sharing::All),
];
const AVAILABILITIES: [(&str, VolumeAvailability); 3] = [
    ("active", VolumeAvailability::Active),
    ("pause", VolumeAvailability::Pause),
    ("drain", VolumeAvailability::Drain),
];
const STATES: [(&str, State); 4] = [
    ("pending-publish", State::PendingPublish),
    ("published", State::Published),
    ("pending-node-unpublish", State::PendingNodeUnpublish),
    ("pending-controller-unpublish", State::PendingUnpublish),
];

pub(crate) fn volume_spec(json: wire::VolumeCreate) -> Result<v1::VolumeSpec, ApiError> {
    let cluster = json.cluster_volume_spec.unwrap_or_default();
    let topologies = |topologies: Vec<wire::Topology>| {
        topologies.into_iter().map(|it| v1::Topology { segments: it.segments }).collect()
    };
    let secret = |it: wire::VolumeSecret| v1::VolumeSecret { key: it.key, secret: it.secret };
    Ok(v1::VolumeSpec {
        annotations: Some(v1::Annotations {
            name: json.name.unwrap_or_default(),
            labels: json.labels.unwrap_or_default(),
            indices: Vec::new(),
        }),
        group: cluster.group,
        driver: Some(v1::Driver {
            name: json.driver.unwrap_or_default(),
            options: json.driver_opts.unwrap_or_default(),
        }),
        access_mode: cluster.access_mode.map(access_mode).transpose()?,
        secrets: cluster.secrets.into_iter().map(secret).collect(),
        accessibility_requirements: cluster.accessibility_requirements.map(|it| {
            let requisite = topologies(it.requisite);
            let preferred = topologies(it.preferred);
            v1::TopologyRequirement { requisite, preferred }
        }),
        capacity_range: cluster.capacity_range.map(|it| v1::CapacityRange {
            required_bytes: it.required_bytes,
            limit_bytes: it.limit_bytes,
        }),
        availability: availability(&cluster.availability)?.unwrap_or_default().into(),
    })
}

/// `None` for an empty text.
pub(crate) fn availability(text: &str) -> Result<Option<VolumeAvailability>, ApiError> {
    parse("Availability", &AVAILABILITIES, text)
}

fn access_mode(json: wire::AccessMode) -> Result<v1::VolumeAccessMode, ApiError> {
    let access_type = match (json.mount_volume, json.block_volume) {
        (Some(_), Some(_)) => {
            return Err(ApiError::invalid(
                "AccessMode must not have both MountVolume and BlockVolume",
            ));
        }
        (Some(wire::MountVolume { fs_type, mount_flags }), None) => {
            Some(AccessType::Mount(volume_access_mode::MountVolume { fs_type, mount_flags }))
        }
        (None, block) => block.map(|_| AccessType::Block(volume_access_mode::BlockVolume {})),
    };
    Ok(v1::VolumeAccessMode {
        scope: parse("Scope", &SCOPES, &json.scope)?.unwrap_or_default().into(),
        sharing: parse("Sharing", &SHARINGS, &json.sharing)?.unwrap_or_default().into(),
        access_type,
    })
}

fn parse<T: Copy>(field: &str, names: &[(&str, T)], text: &str) -> Result<Option<T>, ApiError> {
    let found = names.iter().find(|(name, _)| *name == text).map(|(_, value)| *value);
    if found.is_none() && !text.is_empty() {
        let names: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
        let names = names.join(", ");
        return Err(ApiError::invalid(format!(
            "invalid {field}: {text:?}, must be one of {names}"
        )));
    }
    Ok(found)
}

fn name_of<T: PartialEq>(names: &[(&str, T)], value: T) -> String {
    names.iter().find(|(_, known)| *known == value).map_or("", |(name, _)| *name).to_owned()
}

pub(crate) fn volume_json(volume: v1::Volume) -> wire::Volume {
    let meta = meta(volume.meta.as_ref());
    let status = status_json(&volume);
    let mut spec = volume.spec.unwrap_or_default();
    let annotations = spec.annotations.take().unwrap_or_default();
    let driver = spec.driver.take().unwrap_or_default();
    let publish_status = |status: v1::VolumePublishStatus| wire::PublishStatus {
        state: name_of(&STATES, status.state()),
        node_id: status.node_id,
        publish_context: status.publish_context,
    };
    wire::Volume {
        cluster_volume: wire::ClusterVolume {
            id: volume.id,
            version: meta.version,
            created_at: meta.created_at.clone(),
            updated_at: meta.updated_at,
            spec: spec_json(spec),
            publish_status: volume.publish_status.into_iter().map(publish_status).collect(),
            info: volume.volume_info.map(|info| wire::VolumeInfo {
                capacity_bytes: info.capacity_bytes,
                volume_context: info.volume_context,
                volume_id: info.volume_id,
                accessible_topology: topologies_json(info.accessible_topology),
            }),
        },
        created_at: meta.created_at,
        driver: driver.name,
        labels: annotations.labels,
        mountpoint: String::new(),
        name: annotations.name,
        options: driver.options,
        scope: "global".to_owned(),
        status,
    }
}

/// What Docker does not show: a pending removal, and the plugin's errors. Clients print no fields but those they know,
/// and `Status` is free-form.
fn status_json(volume: &v1::Volume) -> wire::Map {
    let removal = if volume.pending_delete { "pending" } else { "" };
    let own = [("Removal".to_owned(), removal), ("Error".to_owned(), volume.error.as_str())];
    let nodes = volume.publish_status.iter();
    let nodes =
        nodes.map(|status| (format!("Error on {}", status.node_id), status.message.as_str()));
    let texts = own.into_iter().chain(nodes).filter(|(_, text)| !text.is_empty());
    texts.map(|(key, text)| (key, text.to_owned())).collect()
}

fn spec_json(spec: v1::VolumeSpec) -> wire::ClusterVolumeSpec {
    let secret = |it: v1::VolumeSecret| wire::VolumeSecret { key: it.key, secret: it.secret };
    wire::ClusterVolumeSpec {
        availability: name_of(&AVAILABILITIES, spec.availability()),
        group: spec.group,
        access_mode: spec.access_mode.map(access_mode_json),
        accessibility_requirements: spec.accessibility_requirements.map(|it| {
            let requisite = topologies_json(it.requisite);
            let preferred = topologies_json(it.preferred);
            wire::TopologyRequirement { requisite, preferred }
        }),
        capacity_range: spec.capacity_range.map(|it| wire::CapacityRange {
            required_bytes: it.required_bytes,
            limit_bytes: it.limit_bytes,
        }),
        secrets: spec.secrets.into_iter().map(secret).collect(),
    }
}

fn access_mode_json(mode: v1::VolumeAccessMode) -> wire::AccessMode {
    let scope = name_of(&SCOPES, mode.scope());
    let sharing = name_of(&SHARINGS, mode.sharing());
    let (mount_volume, block_volume) = match mode.access_type {
        Some(AccessType::Mount(it)) => {
            (Some(wire::MountVolume { fs_type: it.fs_type, mount_flags: it.mount_flags }), None)
        }
        block => (None, block.map(|_| wire::Empty {})),
    };
    wire::AccessMode { scope, sharing, mount_volume, block_volume }
}

fn topologies_json(topologies: Vec<v1::Topology>) -> Vec<wire::Topology> {
    topologies.into_iter().map(topology_json).collect()
}

pub(crate) fn topology_json(topology: v1::Topology) -> wire::Topology {
    wire::Topology { segments: topology.segments }
}
