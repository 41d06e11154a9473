//! JSON types of nodes.

use super::{GenericResource, Map, Platform, TlsInfo, Topology, Version, keep, omit};

wire! {
    struct NodeSpec {
        "Name" "omit" name: String,
        "Labels" "keep" labels: Map,
        "Role" "omit" role: String,
        "Availability" "omit" availability: String,
    }
    struct Resources {
        "NanoCPUs" "omit" nano_cpus: i64,
        "MemoryBytes" "omit" memory_bytes: i64,
        "GenericResources" "omit" generic_resources: Vec<GenericResource>,
    }
    struct Plugin { "Type" "omit" kind: String, "Name" "omit" name: String, }
    struct EngineDescription {
        "EngineVersion" "omit" engine_version: String,
        "Labels" "omit" labels: Map,
        "Plugins" "omit" plugins: Vec<Plugin>,
    }
    struct NodeCsiInfo {
        "PluginName" "omit" plugin_name: String,
        "NodeID" "omit" node_id: String,
        "MaxVolumesPerNode" "omit" max_volumes_per_node: i64,
        "AccessibleTopology" "omit" accessible_topology: Option<Topology>,
    }
    struct NodeDescription {
        "Hostname" "omit" hostname: String,
        "Platform" "keep" platform: Platform,
        "Resources" "keep" resources: Resources,
        "Engine" "keep" engine: EngineDescription,
        "TLSInfo" "keep" tls_info: TlsInfo,
        "CSIInfo" "omit" csi_info: Vec<NodeCsiInfo>,
        "DiskNearlyFull" "omit" is_disk_nearly_full: bool,
        "Disk" "omit" disk: Option<Disk>,
    }
    struct Disk {
        "Level" "keep" level: String,
        "UsedBytes" "keep" used_bytes: u64,
        "FreeBytes" "keep" free_bytes: u64,
        "UsedInodes" "keep" used_inodes: u64,
        "FreeInodes" "keep" free_inodes: u64,
        "LacksInodes" "omit" lacks_inodes: bool,
        "SecondsUntilFull" "omit" seconds_until_full: u64,
        "Consumers" "omit" consumers: Vec<DiskConsumer>,
    }
    struct DiskConsumer {
        "Kind" "keep" kind: String,
        "Name" "omit" name: String,
        "Service" "omit" service: String,
        "Path" "omit" path: String,
        "Bytes" "keep" bytes: u64,
        "Inodes" "keep" inodes: u64,
        "InUse" "omit" is_in_use: bool,
        "Unbounded" "omit" is_unbounded: bool,
    }
    struct NodeStatus {
        "State" "omit" state: String,
        "Message" "omit" message: String,
        "Addr" "omit" addr: String,
    }
    struct ManagerStatus {
        "Leader" "omit" leader: bool,
        "Reachability" "omit" reachability: String,
        "Addr" "omit" addr: String,
    }
    struct CertificateRenewal { "State" "keep" state: String, "Err" "omit" err: String, }
    struct Node {
        "ID" "keep" id: String,
        "Version" "keep" version: Version,
        "CreatedAt" "keep" created_at: String,
        "UpdatedAt" "keep" updated_at: String,
        "Spec" "keep" spec: NodeSpec,
        "Description" "keep" description: NodeDescription,
        "Status" "keep" status: NodeStatus,
        "ManagerStatus" "omit" manager_status: Option<ManagerStatus>,
        "CertificateRenewal" "omit" certificate_renewal: Option<CertificateRenewal>,
    }
}
