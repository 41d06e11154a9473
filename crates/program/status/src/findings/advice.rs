//! The commands that help a task, by the reason for which it has failed or waits.

use std::path::Path;

use swarm_client::objects::{Availability, Service, Task, TaskState};
use swarm_docker_values::format_size;
use swarm_proto::ReasonKind;

use super::scene::{Scene, reason};
use super::slots::is_never_healthy;
use super::{builds, placement};
use crate::finding::{Finding, quoted};

/// Adds the fix, if one is known.
pub(super) fn add(scene: &Scene, service: &Service, task: &Task, finding: Finding) -> Finding {
    let reason = reason(task);
    let subject = quoted(&reason.subject);
    let node = scene.node_name(&task.node_id.0);
    match reason.kind() {
        ReasonKind::OutOfMemory => match task.spec.resources.limits.memory_bytes >> 20 {
            0 => finding
                .update("to run it on a node with enough free memory", "--reserve-memory SIZE"),
            mebibytes => finding.update(
                "to give it twice the memory",
                &format!("--limit-memory {}M", mebibytes * 2),
            ),
        },
        // It has all the time that it needs, and may be in the middle of an import.
        ReasonKind::Unhealthy if is_never_healthy(task) => {
            finding.update("if the check is wrong; this stops the task", "--health-cmd COMMAND")
        }
        ReasonKind::Unhealthy => finding
            .update("if the check is wrong", "--health-cmd COMMAND")
            .update("if the program needs longer to start", "--health-start-period DURATION"),
        // An update has had the old task's node look for the build, and has rejected the new task.
        ReasonKind::MissingImage if task.status.err.contains("no node has the service's build") => {
            builds::build_again(scene, service, finding)
        }
        ReasonKind::MissingImage => {
            finding.update("if the name or the tag is wrong", "--image IMAGE").update(
                "if the registry needs a password, after \"docker login\"",
                "--with-registry-auth",
            )
        }
        ReasonKind::MissingBuild if task.status.state <= TaskState::Preparing => {
            builds::build_again(scene, service, finding).tentative_if(scene.has_reboot)
        }
        ReasonKind::MissingBindSource => missing_path(node, &reason.subject, finding),
        ReasonKind::PortInUse => {
            let filter = if subject.is_empty() { subject } else { format!(" sport = :{subject}") };
            finding.remedy(
                format!("on {node}, to see which program to stop"),
                format!("ss -lntup{filter}"),
            )
        }
        ReasonKind::StartFailed => {
            finding.remedy("to see its command, user and mounts", inspection(service))
        }
        ReasonKind::WaitingForData => waiting_for_data(scene, service, task, finding),
        kind
        @ (ReasonKind::NoNode | ReasonKind::InsufficientResources | ReasonKind::NodesTaken) => {
            placement::explain(scene, service, &finding).unwrap_or_else(|| {
                without_room(scene, service, kind, finding).tentative_if(scene.has_reboot)
            })
        }
        _ => finding,
    }
}

fn waiting_for_data(scene: &Scene, service: &Service, task: &Task, finding: Finding) -> Finding {
    let slot = scene.slots.get(&service.id.0).iter().find(|it| it.slot == task.slot);
    let holder = slot.and_then(|slot| scene.nodes.get(&*slot.node_id));
    let finding = finding.tentative_if(
        scene.has_transfer || holder.is_some_and(|node| scene.may_be_rebooting(node)),
    );
    match holder {
        Some(node) if node.is_down() => finding.remedy(
            format!(
                "on {}, if that machine can run again",
                node.name()
            ),
            "systemctl start swarm",
        ),
        Some(node) if node.spec.availability != Availability::Active => finding.remedy(
            format!("once {} may take tasks again", node.name()),
            placement::activating(scene, node),
        ),
        _ if service.job_status.is_some() && !task.status.err.contains("waiting for node") => {
            finding.remedy("to see which service its label names", inspection(service))
        }
        None if task.status.err.contains("the node was removed") => finding.remedy(
            "if that machine still has its disk, to let it join again with its host name and address, after \"docker swarm leave\" there",
            "docker swarm join-token worker",
        ),
        _ => finding.remedy("to see which node to start or activate", "docker node ls"),
    }
}

fn missing_path(node: &str, path: &str, mut finding: Finding) -> Finding {
    // A directory in the place of a file would hide the mistake.
    if Path::new(path).extension().is_none() {
        finding = finding.remedy(
            format!("on {node}, if the service needs only an empty directory"),
            format!("mkdir -p -- {}", quoted(path)),
        );
    }
    finding
        .remedy(
            format!("on {node}, to copy it from the machine that has it"),
            format!("scp -rp -- HOST:PATH {}", quoted(path)),
        )
        .update(
            "to run the service on the node that has it",
            "--constraint-add node.hostname==NODE",
        )
}

fn without_room(
    scene: &Scene,
    service: &Service,
    kind: ReasonKind,
    mut finding: Finding,
) -> Finding {
    if kind == ReasonKind::InsufficientResources {
        let reserved = &service.spec.task_template.resources.reservations;
        if reserved.memory_bytes > 0 {
            finding = finding.update(
                format!("to reserve less memory than {}", format_size(reserved.memory_bytes)),
                "--reserve-memory SIZE",
            );
        }
        if reserved.nano_cpus > 0 {
            finding = finding.update(
                format!("to reserve fewer processors than {}", reserved.nano_cpus as f64 / 1e9),
                "--reserve-cpu NUMBER",
            );
        }
    }
    let running = scene.tasks(service).iter().filter(|task| task.runs()).count();
    if kind != ReasonKind::NoNode
        && running > 0
        && service.spec.mode.replicated.is_some()
        && !service.is_rolling_out()
    {
        finding = finding.update(
            "if you can't add a node, to run only the replicas that fit",
            &format!("--replicas {running}"),
        );
    }
    finding.remedy("to see what it asks of a node", inspection(service))
}

fn inspection(service: &Service) -> String {
    format!("docker service inspect --pretty {}", quoted(&service.spec.name))
}
