//! Tasks and their templates.

use swarm_docker_values::reference::AnyReference;
use swarm_proto::ReasonKind;
use swarm_proto::v1;
use swarm_proto::v1::TaskState;
use swarm_proto::v1::task_move::Reason;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::task_status::RuntimeStatus;

use super::common::{driver_json, meta, time_json, version_json};
use super::network::{attachment_json, network_attachment_json, port_json};
use super::{container, resources, update};
use crate::wire;

/// Converts a task to JSON.
pub(crate) fn task_json(task: &v1::Task) -> wire::Task {
    let meta = meta(task.meta.as_ref());
    let annotations = task.annotations.clone().unwrap_or_default();
    let volume = |v: &v1::VolumeAttachment| wire::VolumeAttachment {
        id: v.id.clone(),
        source: v.source.clone(),
        target: v.target.clone(),
    };
    wire::Task {
        id: task.id.clone(),
        version: meta.version,
        created_at: meta.created_at,
        updated_at: meta.updated_at,
        name: annotations.name,
        labels: annotations.labels,
        spec: task.spec.as_deref().map_or_default(task_spec_json),
        service_id: task.service_id.clone(),
        slot: task.slot,
        node_id: task.node_id.clone(),
        status: with_stand_in(task)
            .as_ref()
            .or(task.status.as_ref())
            .map_or_default(|status| task_status_json(status, task.moved.as_deref())),
        desired_state: state_json(task.desired_state),
        networks_attachments: task.networks.iter().map(network_attachment_json).collect(),
        generic_resources: resources::generic_json(&task.assigned_generic_resources),
        job_iteration: task.job_iteration.as_ref().map(|v| version_json(Some(v))),
        volumes: (!task.volumes.is_empty()).then(|| task.volumes.iter().map(volume).collect()),
    }
}

/// Like [`task_json`], but an image that is a build has its ID in the place of a digest. `docker service ps` shows that
/// with `--no-trunc`, and `docker service update --image` accepts it.
pub(crate) fn task_json_with_build(task: &v1::Task) -> wire::Task {
    let mut json = task_json(task);
    let Some((container, recorded)) = json.spec.container_spec.as_mut().zip(build_of(task)) else {
        return json;
    };
    // A node of another architecture runs its own image.
    let reported = task.status.as_ref().and_then(|status| status.image.as_ref());
    let id = reported.map_or(&recorded.id, |image| &image.id);
    if matches!(AnyReference::parse(&container.image), Ok(AnyReference::Named(_))) {
        container.image = format!("{}@{id}", container.image);
    }
    json
}

/// The status with a notice, if the task runs on a node that knows nothing of builds, and so has no notice of its own.
fn with_stand_in(task: &v1::Task) -> Option<v1::TaskStatus> {
    const NOTICE: &str = "uses its node's image of that name: the service's build can't be sent to Docker Engine or an older version";
    let status = task.status.as_ref().filter(|status| status.state() == TaskState::Running)?;
    let is_stand_in = status.image.is_none() && status.err.is_empty() && build_of(task).is_some();
    is_stand_in.then(|| status.clone().with_error(ReasonKind::MissingBuild, NOTICE))
}

fn build_of(task: &v1::Task) -> Option<&v1::LocalImage> {
    match task.runtime()? {
        Runtime::Container(container) => container.local_image.as_ref(),
        _ => None,
    }
}

/// The name of a state in JSON and in the filter `desired-state`.
pub(crate) fn state_json(state: i32) -> String {
    TaskState::try_from(state).unwrap_or_default().as_str_name().to_lowercase()
}

fn task_status_json(status: &v1::TaskStatus, moved: Option<&v1::TaskMove>) -> wire::TaskStatus {
    let container_status =
        status.runtime_status.as_ref().map(|RuntimeStatus::Container(c)| wire::ContainerStatus {
            container_id: c.container_id.clone(),
            pid: c.pid,
            exit_code: c.exit_code,
        });
    let ports = status.port_status.as_ref().map(|p| p.ports.iter().map(port_json).collect());
    let fetched = status.image.as_ref().filter(|image| !image.source.is_empty());
    wire::TaskStatus {
        timestamp: time_json(status.timestamp.as_ref()),
        state: state_json(status.state),
        message: match moved.and_then(move_origin) {
            Some(origin) => format!("{}; {origin}", status.message),
            None => status.message.clone(),
        },
        err: status.err.clone(),
        reason: status.reason.as_ref().map(|reason| wire::TaskReason {
            kind: reason.kind().as_str_name().to_lowercase(),
            subject: reason.subject.clone(),
            output: reason.output.clone(),
            circumstances: reason
                .circumstances()
                .map(|known| known.as_str_name().to_lowercase())
                .collect(),
        }),
        container_status,
        is_primary: status.is_primary && status.state() == TaskState::Running,
        port_status: wire::PortStatus { ports: ports.unwrap_or_default() },
        image: fetched
            .map(|image| wire::ImageStatus { id: image.id.clone(), source: image.source.clone() }),
    }
}

/// Where a task was moved from, and why. A prepull is no move: the task only waits for its image.
fn move_origin(moved: &v1::TaskMove) -> Option<String> {
    let node = if moved.hostname.is_empty() { &moved.node_id } else { &moved.hostname };
    match moved.reason() {
        Reason::Rebalance => Some(format!("moved from node {node} to rebalance the service")),
        Reason::Drain => Some(format!("moved from node {node}, which is drained")),
        Reason::Unspecified => Some(format!("moved from node {node}")),
        Reason::Prepull => None,
    }
}

/// Converts a task template to JSON. Sets the runtime only where Docker does.
pub(crate) fn task_spec_json(spec: &v1::TaskSpec) -> wire::TaskSpec {
    let mut json = wire::TaskSpec {
        restart_policy: spec.restart.as_ref().map(update::restart_policy_json),
        placement: spec.placement.as_ref().map(update::placement_json),
        networks: spec.networks.iter().map(attachment_json).collect(),
        log_driver: spec.log_driver.as_ref().map(driver_json),
        force_update: spec.force_update,
        ..Default::default()
    };
    let mut pids = 0;
    match &spec.runtime {
        Some(Runtime::Container(spec)) => {
            pids = spec.pids_limit;
            json.container_spec = Some(container::container_json(spec));
        }
        Some(Runtime::Attachment(spec)) => {
            json.network_attachment_spec =
                Some(wire::AttachmentSpec { container_id: spec.container_id.clone() });
            json.runtime = "attachment".to_owned();
        }
        Some(Runtime::Generic(spec)) => json.runtime = spec.kind.clone(),
        None => {}
    }
    json.resources = resources::requirements_json(spec, pids);
    json
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{TaskMove, TaskStatus};

    use super::*;

    #[test]
    fn a_task_says_so_if_its_node_knows_nothing_of_its_build() {
        for (has_build, reports_image, has_notice) in
            [(true, false, true), (true, true, false), (false, false, false)]
        {
            let local_image = has_build.then(v1::LocalImage::default);
            let container = v1::ContainerSpec { local_image, ..Default::default() };
            let runtime = Some(Runtime::Container(container));
            let status = TaskStatus {
                state: TaskState::Running.into(),
                image: reports_image.then(Box::default),
                ..TaskStatus::default()
            };
            let spec = Some(v1::TaskSpec { runtime, ..Default::default() }.into());
            let task = v1::Task { spec, status: Some(status), ..Default::default() };
            assert_eq!(task_json(&task).status.err.contains("its node's image"), has_notice);
        }
    }

    #[test]
    fn status_names_the_node_that_a_task_was_moved_from() {
        for (reason, hostname, expect) in [
            (None, "", "started"),
            (Some(Reason::Prepull), "", "started"),
            (
                Some(Reason::Rebalance),
                "worker2",
                "started; moved from node worker2 to rebalance the service",
            ),
            (Some(Reason::Drain), "", "started; moved from node n2, which is drained"),
        ] {
            let moved = reason.map(|reason| TaskMove {
                reason: reason as i32,
                node_id: "n2".into(),
                hostname: hostname.into(),
                ..TaskMove::default()
            });
            let status = TaskStatus { message: "started".into(), ..TaskStatus::default() };
            assert_eq!(task_status_json(&status, moved.as_ref()).message, expect);
        }
    }
}
