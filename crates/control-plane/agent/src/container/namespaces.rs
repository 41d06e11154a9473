//! Lets a container share namespaces with its node, or with the container of another service's task.

use bollard_stubs::models::ContainerCreateBody;
use swarm_engine::Engine;
use swarm_proto::v1::Task;
use swarm_task_rules::labels::namespaces::{LEND, Namespace, Namespaces};

use super::spec::LABEL_PREFIX;

/// Its value is the task's ID, which no image can know. So a container can't have inherited it.
const LENDER_LABEL: &str = "com.docker.swarm.lender";

/// No task of the service runs on this node and lends its namespaces.
#[derive(Debug, thiserror::Error)]
#[error(
    "waiting for a task of {0} with the label {LEND} to run on this node, to share its namespaces"
)]
pub(super) struct Absent(String);

/// Sets the container's modes.
pub(super) fn join(
    engine: &Engine,
    task: &Task,
    body: &mut ContainerCreateBody,
) -> Result<(), Absent> {
    let mode = |namespace: Namespace| match namespace {
        Namespace::Host => Ok("host".to_owned()),
        Namespace::Shareable => Ok("shareable".to_owned()),
        Namespace::Service(name) => {
            let running = engine
                .service_containers(&name)
                .into_iter()
                .find(|it| it.is_running && is_lender(engine, &it.id));
            running.map(|it| format!("container:{}", it.id)).ok_or(Absent(name))
        }
    };
    let Namespaces { network, pid, ipc, are_lent } = Namespaces::of(task);
    if are_lent {
        body.labels.get_or_insert_default().insert(LENDER_LABEL.to_owned(), task.id.clone());
    }
    let host = body.host_config.get_or_insert_default();
    host.pid_mode = pid.map(mode).transpose()?;
    host.ipc_mode = ipc.map(mode).transpose()?;
    if let Some(network) = network {
        host.network_mode = Some(mode(network)?);
        body.networking_config = None;
        body.hostname = None;
    }
    Ok(())
}

/// Whether the task shares a namespace with that of another service.
pub(super) fn has_partner(task: &Task) -> bool {
    let Namespaces { network, pid, ipc, .. } = Namespaces::of(task);
    [network, pid, ipc].iter().any(|it| matches!(it, Some(Namespace::Service(_))))
}

/// The IDs of the containers whose namespaces a container has joined.
pub(super) fn partners(engine: &Engine, container: &str) -> Vec<String> {
    let host = engine.inspect(container).ok().and_then(|it| it.host_config).unwrap_or_default();
    let modes = [host.network_mode, host.pid_mode, host.ipc_mode].into_iter().flatten();
    modes.filter_map(|mode| mode.strip_prefix("container:").map(str::to_owned)).collect()
}

fn is_lender(engine: &Engine, container: &str) -> bool {
    let labels =
        engine.inspect(container).ok().and_then(|it| it.config?.labels).unwrap_or_default();
    labels
        .get(LENDER_LABEL)
        .is_some_and(|id| labels.get(&format!("{LABEL_PREFIX}.task.id")) == Some(id))
}
