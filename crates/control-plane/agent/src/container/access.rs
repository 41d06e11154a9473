//! Gives a container the privileges and devices that its task's labels ask for, without I/O.

use bollard_stubs::models::{DeviceMapping, DeviceRequest, HostConfig};
use swarm_proto::v1::generic_resource::Resource;
use swarm_proto::v1::{Task, TaskPolicy};
use swarm_task_rules::labels::Access;
use swarm_task_rules::labels::access::{Device, Gpus, is_gpu};

/// Why a task can't have what its labels ask for.
#[derive(Debug, thiserror::Error)]
pub(super) enum AccessError {
    #[error("{what} not allowed on this node")]
    Denied { what: String },
    #[error("this node does not list its GPUs by name in --node-generic-resource")]
    UnnamedGpus,
}

/// The node decides again, since a stock manager places tasks without regard to its policy.
///
/// # Errors
/// The error for the task's status, if the policy does not allow what the task asks for.
pub(super) fn grant(
    task: &Task,
    policy: &TaskPolicy,
    host: &mut HostConfig,
) -> Result<(), AccessError> {
    let access = Access::of(task);
    if let Some(denied) = access.denied_by(policy) {
        return Err(AccessError::Denied { what: denied });
    }
    if access.is_privileged {
        host.privileged = Some(true);
    }
    for device in access.devices {
        match device {
            Device::Path { source, target, permissions } => {
                host.devices.get_or_insert_default().push(DeviceMapping {
                    path_on_host: Some(source),
                    path_in_container: Some(target),
                    cgroup_permissions: Some(permissions),
                });
            }
            Device::Cdi(name) => host.device_requests.get_or_insert_default().push(DeviceRequest {
                driver: Some("cdi".to_owned()),
                device_ids: Some(vec![name]),
                ..DeviceRequest::default()
            }),
        }
    }
    if let Some(gpus) = access.gpus {
        host.device_requests.get_or_insert_default().push(gpu_request(task, gpus)?);
    }
    Ok(())
}

/// The request of `docker run --gpus all` or `--gpus device=…`.
fn gpu_request(task: &Task, gpus: Gpus) -> Result<DeviceRequest, AccessError> {
    let capabilities = Some(vec![vec!["gpu".to_owned()]]);
    let request = DeviceRequest { capabilities, ..DeviceRequest::default() };
    if gpus == Gpus::All {
        return Ok(DeviceRequest { count: Some(-1), ..request });
    }
    let reserved =
        task.assigned_generic_resources.iter().filter_map(|generic| match &generic.resource {
            Some(Resource::NamedResourceSpec(named)) if is_gpu(&named.kind) => {
                Some(named.value.clone())
            }
            _ => None,
        });
    let ids: Vec<String> = reserved.collect();
    if ids.is_empty() {
        return Err(AccessError::UnnamedGpus);
    }
    Ok(DeviceRequest { device_ids: Some(ids), ..request })
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::Annotations;

    use super::*;
    use crate::parse_generic_resources;

    fn granted(
        label: (&str, &str),
        resources: &[&str],
        allowed: &str,
    ) -> Result<HostConfig, String> {
        let labels = [(label.0.to_owned(), label.1.to_owned())].into();
        let resources: Vec<String> = resources.iter().map(|&term| term.to_owned()).collect();
        let task = Task {
            service_annotations: Some(Annotations { labels, ..Annotations::default() }),
            assigned_generic_resources: parse_generic_resources(&resources).expect("valid"),
            ..Task::default()
        };
        let policy = TaskPolicy {
            allows_privileged: false,
            allowed_devices: vec![allowed.into()],
            ..TaskPolicy::default()
        };
        let mut host = HostConfig::default();
        grant(&task, &policy, &mut host).map(|()| host).map_err(|error| error.to_string())
    }

    #[test]
    fn the_node_refuses_what_it_does_not_allow() {
        let refused = granted(("swarm.privileged", "true"), &[], "/dev/*");
        assert_eq!(refused, Err("privileged mode not allowed on this node".to_owned()));
    }

    #[test]
    fn a_task_gets_only_its_reserved_gpus() {
        let label = ("swarm.gpus", "reserved");
        let host = granted(label, &["NVIDIA-GPU=GPU-b", "fpga=x"], "gpus").expect("allowed");
        let request = &host.device_requests.expect("has requests")[0];
        assert_eq!((request.count, &request.device_ids), (None, &Some(vec!["GPU-b".to_owned()])));
        assert!(granted(label, &["gpu=1"], "gpus").is_err_and(|why| why.contains("by name")));
    }
}
