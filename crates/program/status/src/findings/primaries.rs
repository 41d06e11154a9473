//! Services whose probe selects no task as the primary.

use std::time::Duration;

use swarm_client::objects::{Service, Task};
use swarm_task_rules::labels::features::primary::{COMMAND, HTTP};

use super::scene::Scene;
use crate::finding::{Finding, Kind, counted, quoted};

/// An election takes less. Patroni's lasts up to 30 s with its default settings.
const ELECTION_MAX: Duration = Duration::from_secs(40);

/// A service without any running task has another finding.
pub(super) fn missing(scene: &Scene, service: &Service) -> Option<Finding> {
    let labelled = |name: &'static str| Some((name, service.spec.labels.get(name)?));
    let (label, probe) = labelled(HTTP).or_else(|| labelled(COMMAND))?;
    let tasks = scene.tasks(service);
    let running: Vec<&Task> = tasks.iter().copied().filter(|task| task.runs()).collect();
    if running.is_empty() || tasks.iter().any(|task| task.status.is_primary) {
        return None;
    }
    // A task that stops being the primary changes then. A replica that crashes again and again must not hide the
    // finding, so recent changes count only if the task is older.
    let is_recent = |time| scene.now.since(time) < ELECTION_MAX;
    let has_changed = |task: &&Task| is_recent(task.updated_at) && !is_recent(task.created_at);
    if tasks.iter().any(has_changed) || running.iter().all(|task| is_recent(task.created_at)) {
        return None;
    }
    let name = &service.spec.name;
    let problem = format!("service {name} has no primary, so it refuses connections");
    let reason = format!(
        "it has {}{}, and none passes {label}={probe}",
        counted(running.len(), "running task"),
        scene.places(&running)
    );
    let logs = format!("docker service logs --tail 20 {}", quoted(name));
    let finding = Finding::new(Kind::NoPrimary, name, problem).critical().because(reason);
    Some(finding.tentative_if(scene.are_young(&running)).remedy("to see why none takes over", logs))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tests::snapshot;

    #[test]
    fn a_service_may_lack_a_primary_for_the_time_of_an_election() {
        let now = "2026-01-01T01:00:00Z";
        let old = "2026-01-01T00:00:00Z";
        for case @ (label, is_primary, created, updated, is_found) in [
            (HTTP, false, old, old, true),
            (COMMAND, false, old, old, true),
            (HTTP, true, old, old, false),
            (HTTP, false, old, now, false),
            (HTTP, false, now, now, true),
            ("other", false, old, old, false),
        ] {
            let task = |is_primary: bool, created: &str, updated: &str| {
                json!({
                    "ServiceID": "db", "DesiredState": "running", "CreatedAt": created, "UpdatedAt": updated,
                    "Status": { "State": "running", "Primary": is_primary },
                })
            };
            let snapshot = snapshot(&json!({
                "services": [{ "ID": "db", "Spec": { "Name": "db", "Labels": { label: "80" } } }],
                "tasks": [task(false, old, old), task(is_primary, created, updated)],
            }));
            let lists = snapshot.lists.as_ref().expect("the lists");
            let mut scene = Scene::new(&snapshot.info, lists);
            scene.now = serde_json::from_value(json!(now)).expect("a time");
            assert_eq!(missing(&scene, &lists.services[0]).is_some(), is_found, "{case:?}");
        }
    }
}
