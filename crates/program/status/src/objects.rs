//! The fields of the API's objects that findings depend on. All others are skipped, since the lists can be long.

use std::time::{Duration, SystemTime};

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use swarm_base::calendar::parse_rfc3339;

/// Declares objects whose fields may be missing.
macro_rules! objects {
    ($(struct $name:ident { $($key:literal $field:ident: $type:ty,)* })*) => {$(
        #[derive(Debug, Default, Deserialize)]
        #[serde(default)]
        pub(crate) struct $name {
            $(#[serde(rename = $key, deserialize_with = "or_default")] pub(crate) $field: $type,)*
        }
    )*};
}

objects! {
    struct Info {
        "Name" name: String,
        "SystemTime" system_time: Time,
        "Swarm" swarm: SwarmInfo,
    }
    struct SwarmInfo {
        "LocalNodeState" local_node_state: Membership,
        "ControlAvailable" control_available: bool,
        "Error" error: String,
        "Warnings" warnings: Vec<String>,
        "RemoteManagers" remote_managers: Vec<Peer>,
        "Cluster" cluster: Cluster,
    }
    struct Peer {
        "Addr" addr: String,
    }
    struct Cluster {
        "TLSInfo" tls_info: TlsInfo,
    }
    struct TlsInfo {
        "TrustRoot" trust_root: String,
    }
    struct Node {
        "ID" id: NodeId,
        "Spec" spec: NodeSpec,
        "Description" description: NodeDescription,
        "Status" status: NodeStatus,
        "ManagerStatus" manager_status: Option<ManagerStatus>,
    }
    struct NodeSpec {
        "Availability" availability: Availability,
    }
    struct NodeDescription {
        "Hostname" hostname: String,
        "Engine" engine: Engine,
        "DiskNearlyFull" disk_nearly_full: bool,
    }
    struct Engine {
        "EngineVersion" engine_version: String,
    }
    struct NodeStatus {
        "State" state: NodeState,
        "Message" message: String,
    }
    struct ManagerStatus {
        "Leader" leader: bool,
        "Reachability" reachability: Reachability,
    }
    struct Service {
        "ID" id: ServiceId,
        "UpdatedAt" updated_at: Time,
        "Spec" spec: ServiceSpec,
        "Endpoint" endpoint: Endpoint,
        "UpdateStatus" update_status: UpdateStatus,
        "JobStatus" job_status: Option<JobStatus>,
    }
    struct ServiceSpec {
        "Name" name: String,
        "Mode" mode: Mode,
        "UpdateConfig" update_config: UpdateConfig,
        "RollbackConfig" rollback_config: UpdateConfig,
    }
    struct Mode {
        "Replicated" replicated: Option<Replicated>,
        "Global" global: Option<IgnoredAny>,
        "GlobalJob" global_job: Option<IgnoredAny>,
    }
    struct Replicated {
        "Replicas" replicas: usize,
    }
    struct UpdateConfig {
        "Delay" delay_nanos: u64,
        "Monitor" monitor_nanos: u64,
    }
    struct UpdateStatus {
        "State" state: UpdateState,
        "StartedAt" started_at: Time,
        "CompletedAt" completed_at: Time,
        "Message" message: String,
    }
    struct JobStatus {
        "JobIteration" job_iteration: Version,
    }
    struct Version {
        "Index" index: u64,
    }
    struct Endpoint {
        "VirtualIPs" virtual_ips: Vec<VirtualIp>,
    }
    struct VirtualIp {
        "NetworkID" network_id: NetworkId,
        "Addr" addr: String,
    }
    struct Task {
        "CreatedAt" created_at: Time,
        "ServiceID" service_id: ServiceId,
        "NodeID" node_id: NodeId,
        "Slot" slot: u64,
        "DesiredState" desired_state: TaskState,
        "Status" status: TaskStatus,
        "JobIteration" job_iteration: Version,
        "NetworksAttachments" networks_attachments: Vec<Attachment>,
    }
    struct TaskStatus {
        "Timestamp" timestamp: Time,
        "State" state: TaskState,
        "Err" err: String,
    }
    struct Attachment {
        "Network" network: AttachedNetwork,
        "Addresses" addresses: Vec<String>,
    }
    struct AttachedNetwork {
        "ID" id: NetworkId,
    }
    struct Network {
        "Id" id: NetworkId,
        "Name" name: String,
        "Ingress" ingress: bool,
        "IPAM" ipam: Ipam,
    }
    struct Ipam {
        "Config" config: Vec<Pool>,
    }
    struct Pool {
        "Subnet" subnet: String,
        "IPRange" ip_range: String,
        "Gateway" gateway: String,
    }
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(crate) struct NodeId(pub(crate) String);

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(crate) struct ServiceId(pub(crate) String);

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(crate) struct NetworkId(pub(crate) String);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Membership {
    Active,
    Pending,
    Error,
    Locked,
    #[default]
    #[serde(other)]
    Inactive,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Availability {
    Drain,
    #[default]
    #[serde(other)]
    Other,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NodeState {
    Ready,
    Down,
    Disconnected,
    #[default]
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reachability {
    Unreachable,
    #[default]
    #[serde(other)]
    Other,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum UpdateState {
    Updating,
    Paused,
    RollbackStarted,
    RollbackPaused,
    #[default]
    #[serde(other)]
    Settled,
}

/// In the order of a task's life.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TaskState {
    #[default]
    New,
    Allocated,
    Pending,
    Assigned,
    Accepted,
    Preparing,
    Ready,
    Starting,
    Running,
    Complete,
    Shutdown,
    Failed,
    Rejected,
    Remove,
    #[serde(other)]
    Orphaned,
}

/// A missing time is earlier than all others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(from = "String")]
pub(crate) struct Time(pub(crate) Option<SystemTime>);

impl From<String> for Time {
    fn from(text: String) -> Self {
        Self(parse_rfc3339(&text))
    }
}

impl Time {
    /// Zero if `earlier` is later, or a time is missing.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        self.0
            .zip(earlier.0)
            .and_then(|(now, earlier)| now.duration_since(earlier).ok())
            .unwrap_or_default()
    }
}

impl Node {
    pub(crate) fn name(&self) -> &str {
        if self.description.hostname.is_empty() { &self.id.0 } else { &self.description.hostname }
    }

    pub(crate) fn is_down(&self) -> bool {
        matches!(self.status.state, NodeState::Down | NodeState::Disconnected)
    }

    pub(crate) fn is_unreachable_manager(&self) -> bool {
        self.manager_status.as_ref().is_some_and(|it| it.reachability == Reachability::Unreachable)
    }
}

impl Task {
    /// Whether it runs or is going to. The desired state of a job's task is `Complete`.
    pub(crate) fn is_wanted(&self) -> bool {
        self.desired_state <= TaskState::Complete && !self.has_ended()
    }

    /// A task on a lost node keeps its last state, but is no longer wanted.
    pub(crate) fn runs(&self) -> bool {
        self.is_wanted() && self.status.state == TaskState::Running
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.status.state > TaskState::Running
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.status.state, TaskState::Failed | TaskState::Rejected)
    }
}

/// Go writes an empty list as `null`.
fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}
