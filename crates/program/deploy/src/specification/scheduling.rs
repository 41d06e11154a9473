//! The key `deploy`: how many tasks run where, and how they are restarted and replaced.
//!
//! Most of its parts differ from the API's only in spelling, so one type reads the one and writes the other.

use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use super::values::{Bytes, NanoCpus, Nanoseconds};
use crate::project::{Mode, Named};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Deploy {
    mode: Mode,
    replicas: Option<u64>,
    pub(super) labels: Named<String>,
    pub(super) resources: Resources,
    pub(super) restart_policy: Option<RestartPolicy>,
    pub(super) placement: Placement,
    pub(super) update_config: Option<UpdateConfig>,
    pub(super) rollback_config: Option<UpdateConfig>,
    pub(super) endpoint_mode: Option<EndpointMode>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all(serialize = "PascalCase"))]
pub(super) struct Resources {
    limits: Option<Amounts>,
    reservations: Option<Amounts>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all(serialize = "PascalCase"))]
struct Amounts {
    #[serde(rename(serialize = "NanoCPUs"))]
    cpus: Option<NanoCpus>,
    #[serde(rename(serialize = "MemoryBytes"))]
    memory: Option<Bytes>,
    pids: Option<i64>,
    generic_resources: Option<Vec<GenericResource>>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all(serialize = "PascalCase"))]
struct GenericResource {
    discrete_resource_spec: Option<DiscreteResource>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields, rename_all(serialize = "PascalCase"))]
struct DiscreteResource {
    kind: String,
    value: i64,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all(serialize = "PascalCase"))]
pub(super) struct RestartPolicy {
    condition: Option<RestartCondition>,
    delay: Option<Nanoseconds>,
    max_attempts: Option<u64>,
    window: Option<Nanoseconds>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
enum RestartCondition {
    None,
    OnFailure,
    Any,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields, rename_all(serialize = "PascalCase"))]
pub(super) struct Placement {
    constraints: Vec<String>,
    preferences: Vec<Preference>,
    #[serde(rename(serialize = "MaxReplicas"))]
    max_replicas_per_node: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Preference {
    spread: String,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all(serialize = "PascalCase"))]
pub(super) struct UpdateConfig {
    /// To the API, a missing number means all tasks at once.
    #[serde(default = "one")]
    parallelism: u64,
    delay: Option<Nanoseconds>,
    failure_action: Option<FailureAction>,
    monitor: Option<Nanoseconds>,
    max_failure_ratio: Option<f64>,
    order: Option<Order>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
enum FailureAction {
    Continue,
    Pause,
    Rollback,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Order {
    StartFirst,
    StopFirst,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum EndpointMode {
    #[serde(alias = "VIP")]
    Vip,
    #[serde(alias = "DNSRR")]
    Dnsrr,
}

impl Deploy {
    pub(super) fn mode(&self) -> Value {
        let count = self.replicas;
        match self.mode {
            Mode::Replicated => json!({"Replicated": {"Replicas": count}}),
            Mode::Global => json!({"Global": {}}),
            Mode::ReplicatedJob => {
                json!({"ReplicatedJob": {"MaxConcurrent": count, "TotalCompletions": count}})
            }
            Mode::GlobalJob => json!({"GlobalJob": {}}),
        }
    }
}

impl Serialize for Preference {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        json!({"Spread": {"SpreadDescriptor": self.spread}}).serialize(serializer)
    }
}

fn one() -> u64 {
    1
}
