//! The key `deploy`: how many tasks run where, and how they are restarted and replaced.

use serde::{Deserialize, Serialize};

use super::{Bytes, Cpus, Duration, Named, is_default};

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Deploy {
    pub(crate) mode: Mode,
    pub(crate) replicas: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) labels: Named<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) resources: Resources,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) placement: Placement,
    pub(crate) restart_policy: Option<RestartPolicy>,
    pub(crate) update_config: Option<UpdateConfig>,
    pub(crate) rollback_config: Option<UpdateConfig>,
    pub(crate) endpoint_mode: Option<EndpointMode>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mode {
    #[default]
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Resources {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) limits: Limits,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) reservations: Reservations,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
pub(crate) struct Limits {
    pub(crate) cpus: Option<Cpus>,
    pub(crate) memory: Option<Bytes>,
    pub(crate) pids: Option<i64>,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Reservations {
    pub(crate) cpus: Option<Cpus>,
    pub(crate) memory: Option<Bytes>,
    pub(crate) generic_resources: Option<Vec<GenericResource>>,
    #[serde(skip_serializing)]
    pub(crate) devices: Vec<DeviceRequest>,
}

#[derive(Clone, PartialEq, Deserialize, Serialize)]
pub(crate) struct GenericResource {
    pub(crate) discrete_resource_spec: Option<DiscreteResource>,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct DiscreteResource {
    pub(crate) kind: String,
    pub(crate) value: i64,
}

#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct DeviceRequest {
    pub(crate) driver: String,
    pub(crate) count: i64,
    pub(crate) device_ids: Vec<String>,
    pub(crate) capabilities: Vec<String>,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Placement {
    pub(crate) constraints: Vec<String>,
    pub(crate) preferences: Vec<Preference>,
    pub(crate) max_replicas_per_node: Option<u64>,
}

#[derive(Clone, PartialEq, Deserialize, Serialize)]
pub(crate) struct Preference {
    pub(crate) spread: String,
}

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct RestartPolicy {
    pub(crate) condition: Option<RestartCondition>,
    pub(crate) delay: Option<Duration>,
    pub(crate) max_attempts: Option<u64>,
    pub(crate) window: Option<Duration>,
}

/// Compose also accepts the words of `restart` here.
#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RestartCondition {
    #[serde(alias = "no")]
    None,
    OnFailure,
    #[serde(alias = "always", alias = "unless-stopped")]
    Any,
}

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct UpdateConfig {
    pub(crate) parallelism: Option<u64>,
    pub(crate) delay: Option<Duration>,
    pub(crate) failure_action: Option<FailureAction>,
    pub(crate) monitor: Option<Duration>,
    pub(crate) max_failure_ratio: Option<f64>,
    pub(crate) order: Option<Order>,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FailureAction {
    Continue,
    Pause,
    Rollback,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Order {
    StartFirst,
    StopFirst,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EndpointMode {
    #[serde(alias = "VIP")]
    Vip,
    #[serde(alias = "DNSRR")]
    Dnsrr,
}

impl Mode {
    pub(crate) fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob | Self::GlobalJob)
    }

    pub(crate) fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }
}
