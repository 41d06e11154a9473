//! Converts between SwarmKit's messages and CSI's.

use std::collections::HashMap;

use swarm_proto::v1::volume_access_mode::{AccessType, Scope, Sharing};
use swarm_proto::v1::{self, VolumeAccessMode, VolumeInfo, VolumeSecret, VolumeSpec};

use crate::error::Error;
use crate::spec::volume_capability::access_mode::Mode;
use crate::spec::volume_capability::{self, AccessMode, MountVolume};
use crate::spec::{self, CreateVolumeRequest, Empty, VolumeCapability};

/// The texts of a volume's secrets, by key.
pub(crate) type SecretTexts = HashMap<String, String>;

pub(crate) fn driver_name(driver: Option<&v1::Driver>) -> &str {
    driver.map_or("", |driver| &driver.name)
}

pub(crate) fn capability(access: Option<&VolumeAccessMode>) -> VolumeCapability {
    let access = access.cloned().unwrap_or_default();
    let mode = match (access.scope(), access.sharing()) {
        (Scope::SingleNode, Sharing::ReadOnly) => Mode::SingleNodeReaderOnly,
        (Scope::SingleNode, _) | (Scope::MultiNode, Sharing::None) => Mode::SingleNodeWriter,
        (Scope::MultiNode, Sharing::ReadOnly) => Mode::MultiNodeReaderOnly,
        (Scope::MultiNode, Sharing::OneWriter) => Mode::MultiNodeSingleWriter,
        (Scope::MultiNode, Sharing::All) => Mode::MultiNodeMultiWriter,
    };
    let access_type = access.access_type.map(|access_type| match access_type {
        AccessType::Block(_) => volume_capability::AccessType::Block(Empty {}),
        AccessType::Mount(mount) => volume_capability::AccessType::Mount(MountVolume {
            fs_type: mount.fs_type,
            mount_flags: mount.mount_flags,
        }),
    });
    VolumeCapability { access_type, access_mode: Some(AccessMode { mode: mode.into() }) }
}

/// `data` returns the data of the secret with an ID.
pub(crate) fn secret_texts(
    secrets: &[VolumeSecret],
    data: impl Fn(&str) -> Option<Vec<u8>>,
) -> Result<SecretTexts, Error> {
    let text = |secret: &VolumeSecret| {
        let text = data(&secret.secret).and_then(|data| String::from_utf8(data).ok());
        Ok((secret.key.clone(), text.ok_or_else(|| Error::Secret(secret.secret.clone()))?))
    };
    secrets.iter().map(text).collect()
}

/// The Docker CLI always sends a capacity and a topology, and CSI does not allow empty ones.
pub(crate) fn create_request(volume: &VolumeSpec, secrets: SecretTexts) -> CreateVolumeRequest {
    let topologies = |topologies: &[v1::Topology]| {
        topologies.iter().map(|it| spec::Topology { segments: it.segments.clone() }).collect()
    };
    let capacity = volume.capacity_range.as_ref().map(|range| spec::CapacityRange {
        required_bytes: range.required_bytes,
        limit_bytes: range.limit_bytes,
    });
    let topology = volume.accessibility_requirements.as_ref().map(|it| spec::TopologyRequirement {
        requisite: topologies(&it.requisite),
        preferred: topologies(&it.preferred),
    });
    CreateVolumeRequest {
        name: volume.annotations.as_ref().map_or_default(|it| it.name.clone()),
        capacity_range: capacity.filter(|it| *it != spec::CapacityRange::default()),
        volume_capabilities: vec![capability(volume.access_mode.as_ref())],
        parameters: volume.driver.as_ref().map_or_default(|it| it.options.clone()),
        secrets,
        accessibility_requirements: topology
            .filter(|it| *it != spec::TopologyRequirement::default()),
    }
}

pub(crate) fn volume_info(volume: spec::Volume) -> VolumeInfo {
    VolumeInfo {
        capacity_bytes: volume.capacity_bytes,
        volume_context: volume.volume_context,
        volume_id: volume.volume_id,
        accessible_topology: volume.accessible_topology.into_iter().map(topology).collect(),
    }
}

pub(crate) fn topology(topology: spec::Topology) -> v1::Topology {
    v1::Topology { segments: topology.segments }
}
