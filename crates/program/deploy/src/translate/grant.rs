//! Finds what a deployer would be denied halfway through a deployment. The managers have the last word.
//!
//! An existing service may keep the routes and labels that an admin has given it. Ports, binds and the labels of containers
//! are checked for new services only.

use swarm_access::{Grant, Role};
use swarm_client::objects::Service;
use swarm_proto::users;
use swarm_task_rules::labels::Labels;
use swarm_task_rules::labels::features::{Feature, access};
use swarm_task_rules::labels::http::{Http, RouteName};

use super::notes::Notes;
use super::{Draft, Translation};
use crate::project::{MountKind, Named};
use crate::target_swarm::TargetSwarm;

pub(super) fn check(translation: &mut Translation, drafts: &[Draft]) {
    let Some(target_swarm) = translation.target_swarm else { return };
    let Some(grant) = grant(target_swarm) else { return };
    if !grant.stacks().contains(&translation.project.name) {
        let stacks = grant.stacks().join(", ");
        let text = format!("this user deploys only {stacks}; choose the stack with -p");
        translation.notes.refuse(&translation.project.name, text);
    }
    for draft in drafts {
        let existing = target_swarm.swarm().service(&draft.result.name);
        check_routes(&mut translation.notes, &grant, draft, existing);
        check_labels(
            &mut translation.notes,
            draft,
            &draft.result.definition.deploy.labels,
            existing,
        );
        if existing.is_none() {
            check_new_service(&mut translation.notes, &grant, draft);
        }
    }
}

/// `None` unless the user is a deployer. An older manager does not tell the grant.
fn grant(target_swarm: &TargetSwarm) -> Option<Grant> {
    let told = &target_swarm
        .snapshot
        .info
        .swarm
        .user
        .as_ref()
        .filter(|_| target_swarm.is_deployer())?
        .grant;
    let written = users::Grant {
        stacks: told.stacks.clone(),
        ports: told.ports.clone(),
        domains: told.domains.clone(),
        ..Default::default()
    };
    Grant::parse(Role::Deployer, &written).ok()
}

fn check_routes(notes: &mut Notes, grant: &Grant, draft: &Draft, existing: Option<&Service>) {
    let kept = routes(existing.iter().flat_map(|service| service.spec.labels.clone()));
    for route in routes(draft.source.deploy.labels.clone()) {
        if !kept.contains(&route) && !grant.has_domain(&route.host) {
            let text = format!("the domain {} is not granted to this user", route.host);
            notes.refuse(&draft.key("labels"), text);
        }
    }
}

fn routes(labels: impl IntoIterator<Item = (String, String)>) -> Vec<RouteName> {
    let http = Http::read(&Labels::from_iter(labels)).ok().flatten();
    http.into_iter().flat_map(|http| http.routes).collect()
}

fn check_new_service(notes: &mut Notes, grant: &Grant, draft: &Draft) {
    let definition = &draft.result.definition;
    let ports = definition.ports.iter().filter_map(|port| port.published.map(u32::from));
    for port in ports.filter(|port| !grant.has_port(*port)) {
        notes.refuse(&draft.key("ports"), format!("the port {port} is not granted to this user"));
    }
    for bind in definition.volumes.iter().filter(|mount| mount.kind == MountKind::Bind) {
        let text = format!(
            "a deployer can't bind {:?}; only the files and folders of the project work",
            bind.source
        );
        notes.refuse(&draft.key("volumes"), text);
    }
    check_labels(notes, draft, &definition.labels, None);
}

fn check_labels(
    notes: &mut Notes,
    draft: &Draft,
    labels: &Named<String>,
    existing: Option<&Service>,
) {
    for (label, value) in labels {
        let is_kept = existing.is_some_and(|service| service.spec.labels.get(label) == Some(value));
        let feature = Feature::ALL.iter().find(|feature| feature.reserves(label));
        let text = match feature {
            _ if is_kept || !label.starts_with("swarm.") => continue,
            Some(feature) if feature.declaration().for_deployers => continue,
            Some(_) if label == access::PRIVILEGED && value == "false" => continue,
            Some(_) if access::LABELS.contains(&label.as_str()) => {
                "a deployer can't use devices, GPUs or privileged mode".to_owned()
            }
            Some(Feature::Namespaces) => "a deployer can't share namespaces".to_owned(),
            _ => format!("only an admin can deploy a service with the label {label}"),
        };
        notes.refuse(&draft.path, text);
    }
}
