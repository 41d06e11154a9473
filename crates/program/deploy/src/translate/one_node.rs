//! The keys that assume Compose's one machine: shared namespaces, the host's network, Docker's socket, and the
//! mounts of a backup.
//!
//! The rules, each of which gives a [`Tie`]:
//! - Services that share a namespace run on one node. An affinity would let one leave while the other waits with its data.
//! - A single replica in the host's network keeps its node, since users know it by that node's address.
//! - A job that backs a service up, and has mounts of its own, keeps that service on the node with those mounts.
//! - A service with Docker's socket brings the other services to its node; [`sees_project`] has the exceptions.
//!
//! The second and the third rule do not apply to a service or a job that has constraints or is global.

use swarm_task_rules::labels::features::group::SOCKET;
use swarm_task_rules::labels::namespaces::{IPC, LEND, NETWORK, PID};

use super::needs::Tie;
use super::{Draft, Translation, backup_targets};
use crate::project::Mode;

const WHOLE_PROJECT: &str = "project";
const OWN_NODE: &str = "node";

/// Sets the labels for a service's namespaces.
pub(super) fn share_namespaces(translation: &mut Translation, draft: &mut Draft) {
    let source = draft.source;
    if translation.project.lends_namespaces(&draft.result.key) {
        draft.label(LEND, "true");
    }
    let network = source.network_of.as_ref().map_or_default(|key| format!("service:{key}"));
    for (key, label, mode) in
        [("network_mode", NETWORK, &network), ("pid", PID, &source.pid), ("ipc", IPC, &source.ipc)]
    {
        match (mode.as_str(), mode.strip_prefix("service:")) {
            ("" | "private", _) => {}
            ("host", _) => draft.label(label, mode),
            ("shareable", _) if label == IPC => draft.label(label, mode),
            (_, Some(other)) if translation.project.services.get(other).is_some_and(|lender| lender.replicas() == 1) => {
                draft.label(label, &format!("service:{}", translation.project.service_name(other)));
            }
            _ => translation.notes.refuse(
                &draft.key(key),
                format!("a task can't use {mode}, but only the node's namespace or that of a service in this file with one replica"),
            ),
        }
    }
}

/// Ties the services that must find each other, or that users must find, to one node.
pub(super) fn tie(translation: &mut Translation, drafts: &mut [Draft]) {
    let mut ties = Vec::new();
    for draft in drafts.iter() {
        let (key, source) = (&draft.result.key, draft.source);
        let is_single = draft.mode == Mode::Replicated && source.replicas() <= 1;
        if source.network_mode == "host" && is_single && is_free(draft) {
            ties.push((key.clone(), Tie::HostNetwork(key.clone())));
        }
        // A backup runs where the data is, so the data must be where the job's own mounts are.
        let has_own_mounts = !draft.needs.ties.is_empty() || !draft.needs.volumes.is_empty();
        if has_own_mounts
            && is_free(draft)
            && let Some(other) = backup_targets::target(translation, drafts, draft)
        {
            ties.push((key.clone(), Tie::SeenBy(key.clone())));
            ties.push((other.result.key.clone(), Tie::DataJob(key.clone())));
        }
        for other in source.partners() {
            ties.extend(
                [key.as_str(), other]
                    .map(|member| (member.to_owned(), Tie::Namespaces(other.to_owned()))),
            );
        }
    }
    for index in 0..drafts.len() {
        if sees_project(translation, drafts, &drafts[index]) {
            drafts[index].label(SOCKET, WHOLE_PROJECT);
            let key = &drafts[index].result.key;
            let others = drafts.iter().filter(|other| other.result.key != *key && is_free(other));
            ties.extend(others.map(|other| (other.result.key.clone(), Tie::SeenBy(key.clone()))));
            ties.push((key.clone(), Tie::Socket(key.clone())));
        }
    }
    for (key, tie) in ties {
        if let Some(draft) = drafts.iter_mut().find(|draft| draft.result.key == key) {
            draft.needs.ties.push(tie);
        }
    }
}

/// Whether the service has Docker's socket, and must see the project's other containers through it.
///
/// A socket lists only the containers of its own node. A file with settings for a swarm has allowed for that.
fn sees_project(translation: &mut Translation, drafts: &[Draft], draft: &Draft) -> bool {
    if !draft.needs.has_socket || drafts.len() == 1 {
        return false;
    }
    let key = &draft.result.key;

    let is_for_swarm = !is_free(draft) || drafts.iter().any(has_foreign_service_labels);
    match (draft.source.deploy.labels.get(SOCKET).map(String::as_str), translation.present(key)) {
        (Some(WHOLE_PROJECT), _) => true,
        (Some(OWN_NODE), _) => false,
        (Some(_), _) => {
            translation.notes.refuse(
                &draft.key("labels"),
                format!("{SOCKET} must be \"{WHOLE_PROJECT}\" or \"{OWN_NODE}\""),
            );
            false
        }
        (None, _) if is_for_swarm => false,
        // The services of an existing stack stay where they are.
        (None, Some(service))
            if service.spec.labels.get(SOCKET).is_none_or(|scope| scope != WHOLE_PROJECT) =>
        {
            let text = format!(
                "docker.sock lists only the containers of its own node; the label {SOCKET}={WHOLE_PROJECT} brings all services there, and {SOCKET}={OWN_NODE} ends this warning"
            );
            translation.notes.warn(&draft.key("volumes"), text);
            false
        }
        (None, _) => true,
    }
}

/// Whether `deploy.labels` has labels of other programs, which shows that the file was written for a swarm.
fn has_foreign_service_labels(draft: &Draft) -> bool {
    draft.source.deploy.labels.keys().any(|name| !name.starts_with("swarm."))
}

/// Whether the file leaves the service's node open.
fn is_free(draft: &Draft) -> bool {
    !draft.mode.is_global() && draft.source.deploy.placement.constraints.is_empty()
}
