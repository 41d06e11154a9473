//! Writes a stack as the objects of the Docker Engine API. Nothing here can fail, or decides anything.
//!
//! The result is what `docker stack deploy` sends for the printed file, down to the parts that are empty rather than
//! missing. So a service keeps its tasks when the one command follows the other. Mirrors `cli/compose/convert` of the
//! `docker` command, except that an empty variable is never filled from the shell.

mod container;
mod mounts;
mod networking;
mod scheduling;
mod stored_files;
#[cfg(test)]
mod tests;

use serde_json::{Value, json};
use swarm_proto::stack::STACK_LABEL;

use crate::project::{Duration, Named};
use crate::stack::{Service, Stack};
pub(crate) use networking::networks;
pub(crate) use stored_files::files;

/// Has the image's name as the file gives it, whereas the container's has a digest.
pub(crate) const IMAGE_LABEL: &str = "com.docker.stack.image";

/// A `ServiceSpec`, without the pin that the leader may add. It refers to networks, secrets and configs by name only.
pub(crate) fn service(stack: &Stack, service: &Service) -> Value {
    let definition = &service.definition;
    let deploy = &definition.deploy;
    let mut labels = with_stack_label(stack, &deploy.labels);
    labels.insert(IMAGE_LABEL.to_owned(), definition.image().to_owned());
    let logging = definition.logging.as_ref();
    without_nulls(json!({
        "Name": service.name,
        "Labels": labels,
        "TaskTemplate": {
            "ContainerSpec": container::specification(stack, service),
            "Resources": scheduling::resources(&deploy.resources),
            "RestartPolicy": deploy.restart_policy.as_ref().map(scheduling::restart_policy),
            "Placement": scheduling::placement(&deploy.placement),
            "Networks": networking::attachments(stack, service),
            "LogDriver": logging.map(|logging| json!({"Name": logging.driver, "Options": logging.options})),
        },
        "Mode": scheduling::mode(deploy),
        "UpdateConfig": deploy.update_config.as_ref().map(scheduling::update_config),
        "RollbackConfig": deploy.rollback_config.as_ref().map(scheduling::update_config),
        "EndpointSpec": {"Mode": deploy.endpoint_mode, "Ports": networking::ports(&definition.ports)},
    }))
}

fn with_stack_label(stack: &Stack, labels: &Named<String>) -> Named<String> {
    let mut labels = labels.clone();
    labels.insert(STACK_LABEL.to_owned(), stack.name.clone());
    labels
}

fn nanoseconds(duration: &Option<Duration>) -> Option<i64> {
    duration.as_ref().map(Duration::nanoseconds)
}

fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(entries) => entries
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .map(|(key, value)| (key, without_nulls(value)))
            .collect(),
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}
