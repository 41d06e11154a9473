//! What has happened to a service just before a trouble began.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use swarm_client::objects::{Service, Time};
use swarm_task_rules::labels::features::group::BUILD;
use swarm_task_rules::labels::is_derived_label;

use super::scene::Scene;
use crate::finding::listed;
use crate::past::words::setting;

/// A change counts if it came at most this long before the first failure.
const BEFORE_MAX: Duration = Duration::from_mins(10);
/// It may also seem this much later than the first failure, since an update's time may be that of its end.
const AFTER_MAX: Duration = Duration::from_secs(15);
/// The services of one deployment are created within this time, and none of them is news to the others.
const TOGETHER: Duration = Duration::from_secs(20);

pub(super) enum Change {
    Created,
    /// With the fields that differ.
    Updated(String),
    Restarted,
}

/// The change of another service, if it came just before the trouble of a site, which has lasted for this time.
pub(super) fn before(
    scene: &Scene,
    site: &Service,
    other: &Service,
    lasted: Duration,
) -> Option<Change> {
    let is_near = |at: Time| {
        let ages = lasted.saturating_sub(AFTER_MAX)..lasted.saturating_add(BEFORE_MAX);
        at.since(site.created_at) > TOGETHER && ages.contains(&scene.now.since(at))
    };
    if is_near(other.created_at) {
        return Some(Change::Created);
    }
    // Each run updates a job and gives it new tasks, so neither is news.
    if other.job_status.is_some() {
        return None;
    }
    // A deployment also writes the services that it leaves as they are.
    let fields = fields(other);
    let has_new_spec = !fields.is_empty() && is_near(other.updated_at);
    if has_new_spec || is_near(other.update_status.started_at) {
        return Some(Change::Updated(fields));
    }
    let has_new_task =
        scene.tasks(other).iter().any(|task| task.runs() && is_near(task.created_at));
    has_new_task.then_some(Change::Restarted)
}

/// What the last update has changed, as ` (image, variable PGHOST)`; empty if that is unknown. It has no values, since
/// those may be passwords.
pub(super) fn fields(service: &Service) -> String {
    let Some(previous) = &service.previous_spec else { return String::new() };
    let mut names = Vec::new();
    differences("", &previous.json(), &service.spec.json(), &mut names);
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    if names.is_empty() {
        String::new()
    } else {
        format!(" ({})", listed(names.iter().map(String::as_str)))
    }
}

fn differences(field: &str, old: &Value, new: &Value, names: &mut Vec<String>) {
    let both = [old, new];
    match field {
        _ if old == new => {}
        "" | "TaskTemplate" | "ContainerSpec" => {
            let keys =
                both.into_iter().filter_map(Value::as_object).flat_map(|object| object.keys());
            BTreeSet::from_iter(keys)
                .into_iter()
                .for_each(|key| differences(key, &old[key], &new[key], names));
        }
        "Labels" => {
            let keys =
                both.into_iter().filter_map(Value::as_object).flat_map(|object| object.keys());
            if keys.filter(|key| !is_derived_label(key)).any(|key| old[key] != new[key]) {
                names.push(setting(field));
            }
            // A built image keeps its name from one release to the next.
            if old[BUILD] != new[BUILD] {
                names.push(setting("Image"));
            }
        }
        "Env" => {
            let [old, new] = both.map(|variables| {
                BTreeSet::from_iter(
                    variables.as_array().into_iter().flatten().filter_map(Value::as_str),
                )
            });
            let keys =
                old.symmetric_difference(&new).filter_map(|variable| variable.split('=').next());
            names.extend(keys.map(|key| format!("variable {key}")));
        }
        _ => names.push(setting(field)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changed_variables_are_named_without_their_values() {
        for (container, expected) in [
            (json!({ "Image": "a", "Env": ["KEY=old"] }), &[][..]),
            (json!({ "Image": "a", "Env": ["KEY=old", "TOKEN=secret"] }), &["variable TOKEN"]),
            (json!({ "Image": "b" }), &["variable KEY", "image"]),
            (json!({ "Image": "a", "Env": ["KEY=old"], "Labels": { "a": "b" } }), &["labels"]),
            (json!({ "Image": "a", "Env": ["KEY=old"], "Labels": { "swarm.deploy.x": "b" } }), &[]),
            (json!({ "Image": "a", "Env": ["KEY=old"], "Labels": { BUILD: "b" } }), &["image"]),
        ] {
            let old = json!({ "TaskTemplate": { "ContainerSpec": { "Image": "a", "Env": ["KEY=old"] } } });
            let new = json!({ "TaskTemplate": { "ContainerSpec": container } });
            let mut names = Vec::new();
            differences("", &old, &new, &mut names);
            assert_eq!(names, expected, "{container}");
        }
    }
}
