//! The fields of the API's objects that our commands read. All others are skipped, since the lists can be long.

#![expect(missing_docs, reason = "Docker's API reference describes the fields")]

mod values;

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

pub use values::*;

pub type Labels = BTreeMap<String, String>;

/// Declares objects whose fields may be missing.
macro_rules! objects {
    ($(struct $name:ident { $($key:literal $field:ident: $type:ty,)* })*) => {$(
        #[derive(Debug, Default, Deserialize)]
        #[serde(default)]
        pub struct $name {
            $(#[serde(rename = $key, deserialize_with = "or_default")] pub $field: $type,)*
        }
    )*};
}

objects! {
    struct Info {
        "Name" name: String,
        "SystemTime" system_time: Time,
        "ProductLicense" product_license: String,
        "DockerRootDir" data_root: String,
        "Swarm" swarm: SwarmInfo,
    }
    struct SwarmInfo {
        "NodeID" node_id: NodeId,
        "NodeAddr" node_addr: String,
        "LocalNodeState" local_node_state: Membership,
        "ControlAvailable" control_available: bool,
        "Error" error: String,
        "Warnings" warnings: Vec<String>,
        "RemoteManagers" remote_managers: Vec<Peer>,
        "Cluster" cluster: Cluster,
        "User" user: Option<User>,
        "Timing" timing: Option<Timing>,
    }
    struct Timing {
        "ElectionTimeout" election_timeout: Nanoseconds,
        "Managers" managers: Vec<ManagerTiming>,
        "FarthestNode" farthest_node: NodeTiming,
    }
    struct ManagerTiming {
        "NodeID" node_id: NodeId,
        "RoundTrip" round_trip: Nanoseconds,
        "SlowRoundTrip" slow_round_trip: Nanoseconds,
        "FlushTime" flush_time: Nanoseconds,
        "DiskStuck" is_disk_stuck: bool,
    }
    struct NodeTiming {
        "NodeID" node_id: NodeId,
        "RoundTrip" round_trip: Nanoseconds,
        "Timeout" timeout: Nanoseconds,
    }
    struct User {
        "Name" name: String,
        "Role" role: String,
        "Grant" grant: Grant,
        "Address" address: String,
        "ExpiresAt" expires_at: Time,
        "State" state: String,
    }
    struct Grant {
        "Stacks" stacks: Vec<String>,
        "Networks" networks: Vec<String>,
        "Ports" ports: Vec<String>,
        "Images" images: Vec<String>,
        "Domains" domains: Vec<String>,
    }
    struct AuditLog {
        "Entries" entries: Vec<AuditEntry>,
        "Gaps" gaps: Vec<String>,
    }
    struct AuditEntry {
        "Time" time: Time,
        "User" user: String,
        "From" from: String,
        "Login" login: String,
        "Manager" manager: String,
        "Request" request: String,
        "Object" object: String,
        "Status" status: u16,
        "Refusal" refusal: String,
        "Fields" fields: Vec<String>,
    }
    struct Receiver {
        "Name" name: String,
        "Format" format: String,
        "Host" host: String,
        "OpenAlerts" open_alerts: u64,
        "Error" error: String,
    }
    struct Peer {
        "Addr" addr: String,
    }
    struct Cluster {
        "ID" id: String,
        "TLSInfo" tls_info: TlsInfo,
        "Spec" spec: ClusterSpec,
    }
    struct ClusterSpec {
        "Orchestration" orchestration: Orchestration,
    }
    struct Orchestration {
        "TaskHistoryRetentionLimit" task_history_limit: Option<i64>,
    }
    struct TlsInfo {
        "TrustRoot" trust_root: String,
    }
    struct Node {
        "ID" id: NodeId,
        "UpdatedAt" updated_at: Time,
        "Spec" spec: NodeSpec,
        "Description" description: NodeDescription,
        "Status" status: NodeStatus,
        "ManagerStatus" manager_status: Option<ManagerStatus>,
        "CertificateRenewal" certificate_renewal: Option<CertificateRenewal>,
    }
    struct CertificateRenewal {
        "Err" err: String,
    }
    struct NodeSpec {
        "Role" role: NodeRole,
        "Availability" availability: Availability,
        "Labels" labels: Labels,
    }
    struct NodeDescription {
        "Hostname" hostname: String,
        "Engine" engine: Engine,
        "Disk" disk: Option<Disk>,
        "Resources" resources: Resources,
        "Platform" platform: Platform,
        "CSIInfo" csi_plugins: Vec<CsiPlugin>,
    }
    struct CsiPlugin {
        "PluginName" name: String,
    }
    struct VolumeList {
        "Volumes" volumes: Vec<Volume>,
    }
    struct Volume {
        "Name" name: String,
        "Driver" driver: String,
        "ClusterVolume" cluster: Option<ClusterVolume>,
    }
    struct ClusterVolume {
        "Spec" spec: ClusterVolumeSpec,
        "PublishStatus" publications: Vec<Publication>,
    }
    struct ClusterVolumeSpec {
        "Group" group: String,
    }
    struct Publication {
        "NodeID" node_id: NodeId,
    }
    struct Disk {
        "Level" level: DiskLevel,
        "UsedBytes" used_bytes: u64,
        "FreeBytes" free_bytes: u64,
        "UsedInodes" used_inodes: u64,
        "FreeInodes" free_inodes: u64,
        "LacksInodes" lacks_inodes: bool,
        "SecondsUntilFull" seconds_until_full: u64,
        "Consumers" consumers: Vec<DiskConsumer>,
    }
    struct DiskConsumer {
        "Kind" kind: ConsumerKind,
        "Name" name: String,
        "Service" service: String,
        "Path" path: String,
        "Bytes" bytes: u64,
        "Inodes" inodes: u64,
        "InUse" is_in_use: bool,
        "Unbounded" is_unbounded: bool,
    }
    struct Resources {
        "NanoCPUs" nano_cpus: i64,
        "MemoryBytes" memory_bytes: i64,
    }
    struct Platform {
        "OS" os: String,
        "Architecture" architecture: String,
    }
    struct Engine {
        "EngineVersion" engine_version: String,
        "Labels" labels: Labels,
    }
    struct NodeStatus {
        "State" state: NodeState,
        "Message" message: String,
        "Addr" addr: String,
    }
    struct ManagerStatus {
        "Leader" leader: bool,
        "Reachability" reachability: Reachability,
    }
    struct Rollback {
        "Spec" spec: Option<WithJson<IgnoredAny>>,
    }
    struct Service {
        "ID" id: ServiceId,
        "Version" version: Version,
        "CreatedAt" created_at: Time,
        "UpdatedAt" updated_at: Time,
        "Spec" spec: WithJson<ServiceSpec>,
        "Rollback" rollback: Option<Rollback>,
        "PreviousSpec" previous_spec: Option<WithJson<IgnoredAny>>,
        "Endpoint" endpoint: Endpoint,
        "UpdateStatus" update_status: UpdateStatus,
        "JobStatus" job_status: Option<JobStatus>,
    }
    struct ServiceSpec {
        "Name" name: String,
        "Mode" mode: Mode,
        "UpdateConfig" update_config: UpdateConfig,
        "RollbackConfig" rollback_config: UpdateConfig,
        "Labels" labels: Labels,
        "TaskTemplate" task_template: TaskSpec,
    }
    struct TaskSpec {
        "ContainerSpec" container: ContainerSpec,
        "Resources" resources: Requirements,
        "Networks" networks: Vec<NetworkTarget>,
        "Placement" placement: Placement,
        "RestartPolicy" restart_policy: RestartPolicy,
        "ForceUpdate" force_update: u64,
    }
    struct RestartPolicy {
        "Condition" condition: String,
        "Delay" delay: Nanoseconds,
    }
    struct Placement {
        "Constraints" constraints: Vec<String>,
    }
    struct ContainerSpec {
        "Image" image: String,
        "Labels" labels: Labels,
        "TTY" tty: bool,
        "ReadOnly" is_read_only: bool,
        "Mounts" mounts: Vec<Mount>,
        "Secrets" secrets: Vec<FileReference>,
        "Configs" configs: Vec<FileReference>,
    }
    struct FileReference {
        "SecretID" secret_id: String,
        "ConfigID" config_id: String,
    }
    struct StoredFile {
        "ID" id: String,
        "CreatedAt" created_at: Time,
        "Spec" spec: StoredFileSpec,
    }
    struct StoredFileSpec {
        "Name" name: String,
    }
    struct Mount {
        "Type" kind: String,
        "Target" target: String,
        "ReadOnly" is_read_only: bool,
        "Source" source: String,
    }
    struct Requirements {
        "Limits" limits: Resources,
        "Reservations" reservations: Resources,
    }
    struct NetworkTarget {
        "Target" target: NetworkId,
        "Aliases" aliases: Vec<String>,
    }
    struct Mode {
        "Replicated" replicated: Option<Replicated>,
        "Global" global: Option<IgnoredAny>,
        "GlobalJob" global_job: Option<IgnoredAny>,
        "ReplicatedJob" replicated_job: Option<ReplicatedJob>,
    }
    struct ReplicatedJob {
        "TotalCompletions" completions: usize,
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
        "PreviousSpecWorked" has_previous_spec_worked: Option<bool>,
        "RollbackCause" rollback_cause: String,
        "Message" message: String,
    }
    struct JobStatus {
        "LastExecution" last_execution: Time,
        "LastSkippedTick" last_skipped_tick: Time,
        "NextTick" next_tick: Time,
        "LastSuccess" last_success: Time,
        "TicksWithoutSuccess" ticks_without_success: usize,
        "JobIteration" job_iteration: Version,
    }
    struct Version {
        "Index" index: u64,
    }
    struct Endpoint {
        "VirtualIPs" virtual_ips: Vec<VirtualIp>,
        "Ports" ports: Vec<Port>,
    }
    struct Port {
        "Protocol" protocol: String,
        "TargetPort" target: u32,
        "PublishedPort" published: u32,
        "PublishMode" mode: String,
    }
    struct VirtualIp {
        "NetworkID" network_id: NetworkId,
        "Addr" addr: String,
    }
    struct Task {
        "ID" id: TaskId,
        "Spec" spec: TaskSpec,
        "CreatedAt" created_at: Time,
        "UpdatedAt" updated_at: Time,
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
        "Message" message: String,
        "ContainerStatus" container: ContainerStatus,
        "PortStatus" ports: PortStatus,
        "Reason" reason: Option<TaskReason>,
        "Primary" is_primary: bool,
    }
    struct PortStatus {
        "Ports" ports: Vec<Port>,
    }
    struct TaskReason {
        "Kind" kind: String,
        "Subject" subject: String,
        "Output" output: String,
        "Circumstances" circumstances: Vec<String>,
    }
    struct ContainerStatus {
        "ContainerID" id: ContainerId,
        "ExitCode" exit_code: i32,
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
        "Driver" driver: String,
        "Ingress" ingress: bool,
        "IPAM" ipam: Ipam,
        "Scope" scope: String,
        "Options" options: Labels,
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

impl AuditEntry {
    /// The fields of an update, without the long beginnings of their paths. Some have `=` and their new value.
    pub fn short_fields(&self) -> String {
        let has_value = |field: &str| {
            self.fields.iter().any(|it| it.split_once('=').is_some_and(|it| it.0 == field))
        };
        let paths = self.fields.iter().filter(|it| !has_value(it));
        let paths = paths
            .map(|it| it.trim_start_matches("TaskTemplate.").trim_start_matches("ContainerSpec."));
        paths.collect::<Vec<_>>().join(", ")
    }

    /// What came of the request, in words.
    pub fn outcome(&self) -> String {
        match self.status {
            _ if !self.refusal.is_empty() => format!("refused: {}", self.refusal),
            0 => "unknown: the client has left".to_owned(),
            1..400 => "accepted".to_owned(),
            status => format!("failed with status {status}"),
        }
    }
}

impl Engine {
    /// Whether this is one of the releases of Docker that derive other keys for encrypted networks than all earlier and
    /// later ones, and than our daemon. They hash IPv4 addresses as 4 bytes instead of 16.
    pub fn has_incompatible_ipsec(&self) -> bool {
        let parts = self.engine_version.split(|c: char| !c.is_ascii_digit());
        let numbers: Vec<u32> = parts.map_while(|part| part.parse().ok()).take(3).collect();
        !self.is_ours()
            && matches!(numbers[..], [25, 0, 13 | 14] | [28, 2, 2] | [29, 0 | 1, _] | [29, 2, 0])
    }

    /// Whether it is `swarm daemon`.
    pub fn is_ours(&self) -> bool {
        self.engine_version.contains("+swarm")
    }
}

impl Node {
    pub fn name(&self) -> &str {
        if self.description.hostname.is_empty() { &self.id.0 } else { &self.description.hostname }
    }

    pub fn is_down(&self) -> bool {
        matches!(self.status.state, NodeState::Down | NodeState::Disconnected)
    }

    pub fn is_unreachable_manager(&self) -> bool {
        self.manager_status.as_ref().is_some_and(|it| it.reachability == Reachability::Unreachable)
    }
}

impl Service {
    /// The specification to which a rollback leads.
    pub fn rollback_spec(&self) -> Option<&WithJson<IgnoredAny>> {
        self.rollback.as_ref().map_or(&self.previous_spec, |rollback| &rollback.spec).as_ref()
    }

    /// Its mount of a named volume.
    pub fn mount_of(&self, volume: &str) -> Option<&Mount> {
        self.spec
            .task_template
            .container
            .mounts
            .iter()
            .find(|mount| mount.may_name(&self.spec.name, volume))
    }

    /// The stack that it belongs to.
    pub fn stack(&self) -> Option<&str> {
        self.spec
            .labels
            .get("com.docker.stack.namespace")
            .map(String::as_str)
            .filter(|it| !it.is_empty())
    }

    /// Whether it is meant to have no tasks.
    pub fn is_scaled_to_zero(&self) -> bool {
        self.spec.mode.replicated.as_ref().is_some_and(|mode| mode.replicas == 0)
    }

    /// Whether an update or a rollback runs or has paused.
    pub fn is_rolling_out(&self) -> bool {
        !matches!(self.update_status.state, UpdateState::Settled | UpdateState::RollbackCompleted)
    }
}

impl Mount {
    /// Whether the source, which may be a template, can stand for this volume in a task of this service.
    fn may_name(&self, service: &str, volume: &str) -> bool {
        let source = self.source.replace("{{.Service.Name}}", service);
        match source.split_once("{{").zip(source.rsplit_once("}}")) {
            Some(((start, _), (_, end))) => volume.starts_with(start) && volume.ends_with(end),
            None => source == volume,
        }
    }
}

impl Task {
    /// Whether it runs or is going to. The desired state of a job's task is `Complete`.
    pub fn is_wanted(&self) -> bool {
        self.desired_state <= TaskState::Complete && !self.has_ended()
    }

    /// A task on a lost node keeps its last state, but is no longer wanted.
    pub fn runs(&self) -> bool {
        self.is_wanted() && self.status.state == TaskState::Running
    }

    pub fn has_ended(&self) -> bool {
        self.status.state > TaskState::Running
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.status.state, TaskState::Failed | TaskState::Rejected)
    }
}

/// Go writes an empty list as `null`.
fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}
