//! What the leader needs to place the data of a release: this node's part, and the groups that a rollback brings back.

use std::collections::{BTreeMap, BTreeSet};

use swarm_orchestrator::release::placement::{ON_NODE, names_node};
use swarm_proto::releases::{DataGroup, DataNeeds, DataUser};
use swarm_proto::v1;
use swarm_task_rules::labels::features::cron;
use swarm_task_rules::labels::features::group::GROUP;
use swarm_task_rules::labels::volumes::local_mounts;

use super::draft::{DraftService, container};
use crate::convert::service::service_spec;
use crate::error::{ApiError, Class};
use crate::state::ApiState;
use crate::wire;

/// Ten for each service of the largest release. The leader compares each name with all tasks of the stack.
const NAMES_MAX: usize = 5000;

/// Says which node this is, and which of the volumes it has.
pub(super) async fn add_node(state: &ApiState, needs: &mut DataNeeds) -> Result<(), ApiError> {
    let users = || needs.groups.iter().flat_map(|group| &group.users);
    let count = |it: &DataUser| 1 + it.volumes.len() + it.external_volumes.len() + it.paths.len();
    if needs.groups.len() + users().map(count).sum::<usize>() > NAMES_MAX {
        return Err(ApiError::invalid(format!("DataGroups may have {NAMES_MAX} entries")));
    }
    let names: BTreeSet<&String> =
        users().flat_map(|it| it.volumes.iter().chain(&it.external_volumes)).collect();
    for name in names {
        match state.engine.inspect_volume(name).await {
            Ok(_) => needs.node_volumes.push(name.clone()),
            Err(error) if error.class == Class::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    needs.node_id = state.cluster.status().node_id;
    Ok(())
}

/// The groups in which a rollback brings back a service, or gives one other mounts. Their data may have moved since.
pub(super) fn groups_of_rollback(
    services: &mut [DraftService],
) -> Result<Vec<DataGroup>, ApiError> {
    let mut by_name: BTreeMap<String, Vec<&mut DraftService>> = BTreeMap::new();
    for service in services {
        if let Some(name) = service.spec.labels.get(GROUP).cloned() {
            by_name.entry(name).or_default().push(service);
        }
    }
    by_name.retain(|_, members| members.iter().any(|it| returns(it)));
    by_name.into_iter().map(|(name, members)| group(name, members)).collect()
}

fn group(name: String, mut members: Vec<&mut DraftService>) -> Result<DataGroup, ApiError> {
    let mut group = DataGroup { name, ..DataGroup::default() };
    // The services that stay have their present constraints, which say where the data is now.
    let staying = members.iter().filter(|it| !returns(it));
    let kept: Vec<String> = staying.flat_map(|it| node_constraints(&it.spec)).collect();
    for service in members.iter_mut().filter(|it| returns(it)) {
        let placement = service.spec.task_template.placement.get_or_insert_default();
        let constraints = &mut placement.constraints;
        if std::mem::take(&mut service.is_pinned) {
            let pins = constraints.extract_if(.., |it| it.starts_with(ON_NODE));
            group.earlier_node_id = pins.last().unwrap_or_default().replacen(ON_NODE, "", 1);
        }
        if names_node(&kept) {
            constraints.retain(|it| !names_node(std::slice::from_ref(it)));
        }
        for constraint in &kept {
            if !constraints.contains(constraint) {
                constraints.push(constraint.clone());
            }
        }
    }
    group.constraints = members.iter().flat_map(|it| node_constraints(&it.spec)).collect();
    group.needs_pin = !group.earlier_node_id.is_empty() && !names_node(&group.constraints);
    group.users = members.iter().map(|it| user(it)).collect::<Result<_, _>>()?;
    Ok(group)
}

fn user(service: &DraftService) -> Result<DataUser, ApiError> {
    let task = service_spec(&service.spec)?.task.unwrap_or_default();
    let volumes = local_mounts(&task).map(|mount| mount.source.clone());
    let mode = &service.spec.mode;
    let replicas = mode.replicated.as_ref().and_then(|it| it.replicas);
    Ok(DataUser {
        service: service.spec.name.clone(),
        volumes: volumes.filter(|name| !name.contains("{{")).collect(),
        is_job: mode.replicated_job.is_some(),
        is_stopped: is_one_time_job(service) || replicas == Some(0),
        after: service.after.clone(),
        ..DataUser::default()
    })
}

/// Whether the service is gone, or has other mounts at present.
fn returns(service: &DraftService) -> bool {
    let wanted = service.spec.task_template.container_spec.iter().flat_map(|it| &it.mounts);
    let has_them = |present: &v1::ContainerSpec| {
        present.mounts.iter().map(|it| &it.source).eq(wanted.map(|it| &it.source))
    };
    !service.present.as_ref().and_then(container).is_some_and(has_them)
}

fn is_one_time_job(service: &DraftService) -> bool {
    service.spec.mode.replicated_job.is_some()
        && !service.spec.labels.contains_key(cron::EXPRESSION)
}

/// The constraints that don't refer to other services.
fn node_constraints(spec: &wire::ServiceSpec) -> impl Iterator<Item = String> {
    let all = spec.task_template.placement.iter().flat_map(|it| &it.constraints);
    all.filter(|it| !it.trim_start().starts_with("service.")).cloned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(key: &str, constraint: &str, is_pinned: bool, exists: bool) -> DraftService {
        let mounts = json!([{"Type": "volume", "Source": "shop_a", "Target": "/a"}]);
        let spec: wire::ServiceSpec = serde_json::from_value(json!({
            "Name": format!("shop_{key}"),
            "Labels": {GROUP: "shop_a"},
            "TaskTemplate": {
                "ContainerSpec": {"Image": "app", "Mounts": mounts},
                "Placement": {"Constraints": [constraint]},
            },
        }))
        .expect("a specification");
        let present = exists.then(|| service_spec(&spec).expect("a valid one"));
        DraftService { spec, is_pinned, present, ..DraftService::default() }
    }

    #[test]
    fn a_service_that_returns_is_placed_anew() {
        let groups = |services: &mut [_]| groups_of_rollback(services).expect("groups");
        assert_eq!(groups(&mut [service("db", "node.id==old", true, true)]), []);

        let pinned = groups(&mut [service("db", "node.id==old", true, false)]).remove(0);
        assert!(pinned.needs_pin && pinned.constraints.is_empty());
        assert_eq!(pinned.earlier_node_id, "old");
        assert_eq!(pinned.users[0].volumes, ["shop_a"]);

        let placed = groups(&mut [service("db", "node.id==old", false, false)]).remove(0);
        assert!(!placed.needs_pin && placed.constraints == ["node.id==old"]);
    }

    #[test]
    fn a_service_that_returns_joins_those_that_stay() {
        let mut services = [
            service("db", "node.hostname==new", false, true),
            service("reader", "node.hostname==old", false, false),
        ];
        assert!(!groups_of_rollback(&mut services).expect("groups")[0].needs_pin);
        assert_eq!(Vec::from_iter(node_constraints(&services[1].spec)), ["node.hostname==new"]);
    }
}
