//! The key `deploy`: how many tasks run where, and how they are restarted and replaced.

use serde_json::{Value, json};

use super::nanoseconds;
use crate::project::{
    Cpus, Deploy, GenericResource, Mode, Placement, Resources, RestartPolicy, UpdateConfig,
    is_default,
};

pub(super) fn mode(deploy: &Deploy) -> Value {
    let count = deploy.replicas;
    match deploy.mode {
        Mode::Replicated => json!({"Replicated": {"Replicas": count}}),
        Mode::Global => json!({"Global": {}}),
        Mode::ReplicatedJob => {
            json!({"ReplicatedJob": {"MaxConcurrent": count, "TotalCompletions": count}})
        }
        Mode::GlobalJob => json!({"GlobalJob": {}}),
    }
}

pub(super) fn resources(Resources { limits, reservations }: &Resources) -> Value {
    let generic = reservations.generic_resources.as_ref();
    json!({
        "Limits": (!is_default(limits)).then(|| json!({
            "NanoCPUs": limits.cpus.map(Cpus::billionths),
            "MemoryBytes": limits.memory.map(|bytes| bytes.0),
            "Pids": limits.pids,
        })),
        "Reservations": (!is_default(reservations)).then(|| json!({
            "NanoCPUs": reservations.cpus.map(Cpus::billionths),
            "MemoryBytes": reservations.memory.map(|bytes| bytes.0),
            "GenericResources": generic.map(|all| Vec::from_iter(all.iter().map(generic_resource))),
        })),
    })
}

pub(super) fn restart_policy(policy: &RestartPolicy) -> Value {
    json!({
        "Condition": policy.condition,
        "Delay": nanoseconds(&policy.delay),
        "MaxAttempts": policy.max_attempts,
        "Window": nanoseconds(&policy.window),
    })
}

pub(super) fn placement(placement: &Placement) -> Value {
    let preferences = placement.preferences.iter();
    let preferences =
        preferences.map(|preference| json!({"Spread": {"SpreadDescriptor": preference.spread}}));
    json!({
        "Constraints": placement.constraints,
        "Preferences": Vec::from_iter(preferences),
        "MaxReplicas": placement.max_replicas_per_node,
    })
}

pub(super) fn update_config(config: &UpdateConfig) -> Value {
    json!({
        // To the API, a missing number means all tasks at once.
        "Parallelism": config.parallelism.unwrap_or(1),
        "Delay": nanoseconds(&config.delay),
        "FailureAction": config.failure_action,
        "Monitor": nanoseconds(&config.monitor),
        "MaxFailureRatio": config.max_failure_ratio,
        "Order": config.order,
    })
}

fn generic_resource(resource: &GenericResource) -> Value {
    let discrete = resource.discrete_resource_spec.as_ref();
    json!({"DiscreteResourceSpec": discrete.map(|discrete| json!({"Kind": discrete.kind, "Value": discrete.value}))})
}
