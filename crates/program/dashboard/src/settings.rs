//! A service's specification as a flat list, and the differences between two.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;
use swarm_docker_values::format_size;

const ENVIRONMENT: &str = "Env";
/// These levels would begin nearly every name.
const UNNAMED: [&str; 2] = ["TaskTemplate", "ContainerSpec"];
/// The API gives these in nanoseconds.
const DURATIONS: [&str; 8] = [
    "Delay",
    "Monitor",
    "Window",
    "Interval",
    "Timeout",
    "StartPeriod",
    "StartInterval",
    "StopGracePeriod",
];

/// Values by names such as `UpdateConfig.Delay` and `Env.PORT`.
pub(crate) type Settings = BTreeMap<String, String>;

#[derive(Debug, PartialEq)]
pub(crate) struct Difference {
    pub(crate) name: String,
    pub(crate) before: Option<String>,
    pub(crate) after: Option<String>,
}

pub(crate) fn is_environment(name: &str) -> bool {
    name.split('.').next() == Some(ENVIRONMENT)
}

pub(crate) fn flatten(spec: &Value) -> Settings {
    let mut settings = Settings::new();
    add(&mut settings, "", spec);
    settings
}

pub(crate) fn differences(before: &Value, after: &Value) -> Vec<Difference> {
    let mut before = flatten(before);
    let mut after = flatten(after);
    let names: BTreeSet<_> = before.keys().chain(after.keys()).cloned().collect();
    let all = names.into_iter().map(|name| Difference {
        before: before.remove(&name),
        after: after.remove(&name),
        name,
    });
    all.filter(|it| it.before != it.after).collect()
}

fn add(settings: &mut Settings, name: &str, value: &Value) {
    match value {
        Value::Null => {}
        Value::Object(fields) => {
            for (key, value) in fields {
                match name {
                    "" if UNNAMED.contains(&key.as_str()) => add(settings, "", value),
                    // The container's labels must not hide the service's.
                    "" if key == "Labels" && fields.contains_key("Image") => {
                        add(settings, "ContainerLabels", value)
                    }
                    "" => add(settings, key, value),
                    _ => add(settings, &format!("{name}.{key}"), value),
                }
            }
        }
        Value::Array(variables) if name == ENVIRONMENT => {
            for variable in variables.iter().filter_map(Value::as_str) {
                let (key, value) = variable.split_once('=').unwrap_or((variable, ""));
                settings.insert(format!("{name}.{key}"), value.to_owned());
            }
        }
        Value::Array(items) if items.iter().all(Value::is_object) => {
            for (index, item) in items.iter().enumerate() {
                add(settings, &format!("{name}[{index}]"), item);
            }
        }
        _ => _ = settings.insert(name.to_owned(), text(name, value)),
    }
}

fn text(name: &str, value: &Value) -> String {
    let key = name.rsplit('.').next().unwrap_or_default();
    match (value, value.as_i64()) {
        (Value::String(text), _) => text.clone(),
        (_, Some(bytes)) if key.ends_with("Bytes") => format_size(bytes),
        (_, Some(nanos @ 0..)) if DURATIONS.contains(&key) => {
            swarm_base::shown(Duration::from_nanos(nanos.unsigned_abs()))
        }
        _ => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn variables_are_compared_by_name_and_labels_by_owner() {
        let spec = |label, env| {
            let container = json!({ "Image": "web", "Labels": { "tier": "a" }, "Env": env });
            json!({ "Labels": { "tier": label }, "TaskTemplate": { "ContainerSpec": container } })
        };
        let found = differences(&spec("a", ["A=1", "B=x=y"]), &spec("b", ["C", "A=1"]));
        let found: Vec<_> =
            found.iter().map(|it| (&*it.name, it.before.as_deref(), it.after.as_deref())).collect();
        assert_eq!(
            found,
            [
                ("Env.B", Some("x=y"), None),
                ("Env.C", None, Some("")),
                ("Labels.tier", Some("a"), Some("b"))
            ]
        );
    }
}
