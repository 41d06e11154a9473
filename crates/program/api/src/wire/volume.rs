//! JSON types of cluster volumes. Those of `bollard-stubs` have the fields in the wrong places.

use super::{Empty, Map, Version, keep, omit};

wire! {
    struct Topology { "Segments" "omit" segments: Map, }
    struct TopologyRequirement {
        "Requisite" "omit" requisite: Vec<Topology>,
        "Preferred" "omit" preferred: Vec<Topology>,
    }
    struct MountVolume { "FsType" "omit" fs_type: String, "MountFlags" "omit" mount_flags: Vec<String>, }
    struct AccessMode {
        "Scope" "omit" scope: String,
        "Sharing" "omit" sharing: String,
        "MountVolume" "omit" mount_volume: Option<MountVolume>,
        "BlockVolume" "omit" block_volume: Option<Empty>,
    }
    struct CapacityRange {
        "RequiredBytes" "keep" required_bytes: i64,
        "LimitBytes" "keep" limit_bytes: i64,
    }
    struct VolumeSecret { "Key" "keep" key: String, "Secret" "keep" secret: String, }
    struct ClusterVolumeSpec {
        "Group" "omit" group: String,
        "AccessMode" "omit" access_mode: Option<AccessMode>,
        "AccessibilityRequirements" "omit" accessibility_requirements: Option<TopologyRequirement>,
        "CapacityRange" "omit" capacity_range: Option<CapacityRange>,
        "Secrets" "omit" secrets: Vec<VolumeSecret>,
        "Availability" "omit" availability: String,
    }
    struct PublishStatus {
        "NodeID" "omit" node_id: String,
        "State" "omit" state: String,
        "PublishContext" "omit" publish_context: Map,
    }
    struct VolumeInfo {
        "CapacityBytes" "omit" capacity_bytes: i64,
        "VolumeContext" "omit" volume_context: Map,
        "VolumeID" "omit" volume_id: String,
        "AccessibleTopology" "omit" accessible_topology: Vec<Topology>,
    }
    struct ClusterVolume {
        "ID" "keep" id: String,
        "Version" "keep" version: Version,
        "CreatedAt" "keep" created_at: String,
        "UpdatedAt" "keep" updated_at: String,
        "Spec" "keep" spec: ClusterVolumeSpec,
        "PublishStatus" "omit" publish_status: Vec<PublishStatus>,
        "Info" "omit" info: Option<VolumeInfo>,
    }
    struct Volume {
        "ClusterVolume" "keep" cluster_volume: ClusterVolume,
        "CreatedAt" "keep" created_at: String,
        "Driver" "keep" driver: String,
        "Labels" "keep" labels: Map,
        "Mountpoint" "keep" mountpoint: String,
        "Name" "keep" name: String,
        "Options" "keep" options: Map,
        "Scope" "keep" scope: String,
        "Status" "omit" status: Map,
    }
    /// The request for a volume of any kind.
    struct VolumeCreate {
        "Name" "omit" name: Option<String>,
        "Driver" "omit" driver: Option<String>,
        "DriverOpts" "omit" driver_opts: Option<Map>,
        "Labels" "omit" labels: Option<Map>,
        "ClusterVolumeSpec" "omit" cluster_volume_spec: Option<ClusterVolumeSpec>,
    }
    struct VolumeUpdate { "Spec" "omit" spec: ClusterVolumeSpec, }
}
