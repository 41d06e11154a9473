//! Checks the labels that nodes apply to tasks. `task_rules::labels` parses them.

use swarm_proto::v1::ServiceSpec;
use swarm_proto::v1::generic_resource::Resource;
use swarm_proto::v1::task_spec::Runtime;
use swarm_task_rules::labels::access::{GPUS, Gpus, is_gpu};
use swarm_task_rules::labels::namespaces::Namespaces;
use swarm_task_rules::labels::{
    Access, Invalid, LabelProblem, api, patient, primary, readiness, stop_delay,
};

use super::label::{Labels, OptionError};

pub(super) fn check_readiness(_: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    readiness::read(labels).map(drop).map_err(|invalid| refused(labels, invalid))
}

pub(super) fn check_primary(_: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    primary::read(labels).map(drop).map_err(|invalid| refused(labels, invalid))
}

pub(super) fn check_stop_delay(_: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    stop_delay::read(labels).map(drop).map_err(|invalid| refused(labels, invalid))
}

pub(super) fn check_patient(_: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    patient::read(labels).map(drop).map_err(|invalid| refused(labels, invalid))
}

pub(super) fn check_namespaces(_: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    Namespaces::read(labels).map(drop).map_err(|invalid| refused(labels, invalid))
}

pub(super) fn check_access(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    let access = Access::read(labels).map_err(|invalid| refused(labels, invalid))?;
    if access.gpus == Some(Gpus::Reserved) && !reserves_gpus(spec) {
        let problem = LabelProblem::NoReservedGpus;
        return Err(refused(labels, Invalid { name: GPUS, problem }));
    }
    Ok(())
}

pub(super) fn check_api(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    let has_socket = api::read(labels).map_err(|invalid| refused(labels, invalid))?;
    let mounts = match spec.task.as_ref().and_then(|task| task.runtime.as_ref()) {
        Some(Runtime::Container(container)) => &container.mounts[..],
        _ => &[],
    };
    if has_socket && mounts.iter().any(|mount| api::is_socket_path(&mount.target)) {
        let problem = LabelProblem::SocketPathTaken;
        return Err(refused(labels, Invalid { name: api::API, problem }));
    }
    Ok(())
}

fn reserves_gpus(spec: &ServiceSpec) -> bool {
    let reserved =
        spec.task.as_ref().and_then(|task| task.resources.as_ref()?.reservations.as_ref());
    reserved.into_iter().flat_map(|reserved| &reserved.generic).any(|generic| {
        matches!(&generic.resource, Some(Resource::DiscreteResourceSpec(it)) if is_gpu(&it.kind) && it.value > 0)
    })
}

fn refused(labels: &Labels, invalid: Invalid) -> OptionError {
    let value = labels.get(invalid.name).map_or("", String::as_str);
    OptionError::new(invalid.name, value, invalid.problem.to_string())
}
