//! The fields in which two specifications differ. Pure.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::{Value, json};
use swarm_proto::{order, v1};

use crate::convert::service::{service_json, service_spec};
use crate::wire;

pub(super) const IMAGE: &str = "TaskTemplate.ContainerSpec.Image";
/// Users choose the keys of these maps, so each counts as one field.
const MAPS: [&str; 5] = ["Labels", "Options", "DriverOpts", "Sysctls", "PluginSpec"];

/// The paths of the fields that differ. A list is one field, and an empty value equals none.
pub(super) fn between(old: &impl Serialize, new: &impl Serialize) -> Vec<String> {
    let mut paths = Vec::new();
    compare(&json!(old), &json!(new), "", &mut paths);
    paths
}

/// The same for what a service has and what a client sends, which may lack defaults or have its lists in another order.
pub(super) fn of_service(old: &wire::ServiceSpec, sent: &wire::ServiceSpec) -> Vec<String> {
    let (Ok(old), Ok(mut new)) = (service_spec(old), service_spec(sent)) else {
        return between(old, sent);
    };
    order::keep(&mut new, &old);
    of_stored(old, new)
}

/// The same for two versions of a service.
pub(super) fn of_stored(old: v1::ServiceSpec, new: v1::ServiceSpec) -> Vec<String> {
    let [old, new] = [old, new].map(|spec| {
        let build = spec.task.as_deref().and_then(build_id).map(str::to_owned);
        let service = v1::Service { spec: Some(spec), ..v1::Service::default() };
        let mut shown = service_json(&service).unwrap_or_default().spec;
        // The API does not show which build a name stands for.
        if let Some(container) = &mut shown.task_template.container_spec {
            container.image.extend(build);
        }
        shown
    });
    between(&old, &new)
}

/// The ID of the build that the tasks run.
pub(super) fn build_id(task: &v1::TaskSpec) -> Option<&str> {
    let v1::task_spec::Runtime::Container(container) = task.runtime.as_ref()? else { return None };
    Some(&container.local_image.as_ref()?.id)
}

fn compare(old: &Value, new: &Value, path: &str, paths: &mut Vec<String>) {
    if (old.is_object() || new.is_object()) && !MAPS.iter().any(|map| path.ends_with(map)) {
        let objects = [old, new].into_iter().filter_map(Value::as_object);
        for key in objects.flat_map(|object| object.keys()).collect::<BTreeSet<_>>() {
            compare(&old[key], &new[key], format!("{path}.{key}").trim_start_matches('.'), paths);
        }
    } else if old != new && !(is_empty(old) && is_empty(new)) {
        paths.push(path.to_owned());
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_true) => !is_true,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(entries) => entries.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}
