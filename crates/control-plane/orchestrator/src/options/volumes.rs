//! Checks `swarm.volumes`. The scheduler and the nodes apply it.

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_task_rules::labels::VolumePolicy;
use swarm_task_rules::labels::standby::StandbyPolicy;
use swarm_task_rules::labels::volumes::{
    GIVE_UP, MIN_SIZE, VOLUMES, has_lasting_name, local_mounts, parse_min_size,
};

use super::label::{Labels, OptionError};
use super::value::{refused, value};

/// The service's policy; `None` if the label is missing or invalid.
pub(crate) fn volume_policy(service: &Service) -> Option<VolumePolicy> {
    VolumePolicy::of(service.annotations())
}

/// Refuses invalid values, and services whose data the label would not protect.
pub(super) fn check(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    super::backup::check(spec, labels)?;
    let problem = "expected the IDs that `docker service ps --no-trunc` shows, separated by commas";
    value(labels, GIVE_UP, problem, |text| text.split(',').all(is_copy_id).then_some(()))?;
    value(labels, MIN_SIZE, "expected 0, or a size such as 50MB", parse_min_size)?;
    StandbyPolicy::read(labels)
        .map_err(|it| refused(it.name, &labels[it.name], &it.problem.to_string()))?;
    let problem = "expected \"keep\" or \"move\"";
    let Some(policy) = value(labels, VOLUMES, problem, VolumePolicy::parse)? else { return Ok(()) };
    match conflict(spec, labels, policy) {
        Some(problem) => Err(refused(VOLUMES, &labels[VOLUMES], problem)),
        None => Ok(()),
    }
}

fn conflict(spec: &ServiceSpec, labels: &Labels, policy: VolumePolicy) -> Option<&'static str> {
    let has = |name: &str, wanted: &str| labels.get(name).is_some_and(|value| value == wanted);
    let mounts: Vec<_> = spec.task.iter().flat_map(|task| local_mounts(task)).collect();
    if !matches!(spec.mode, Some(Mode::Replicated(_))) {
        Some("only for replicated services; the tasks of a global service never change nodes")
    } else if mounts.is_empty() {
        Some("the service mounts no named volume of the driver local without driver options")
    } else if !mounts.into_iter().all(has_lasting_name) {
        Some("the name of a volume depends on the node or the task; use {{.Task.Slot}}")
    } else if has("swarm.rebalance", "true") {
        Some("can't be combined with swarm.rebalance")
    } else if policy == VolumePolicy::Keep && has("swarm.drain", "start-first") {
        Some("can't be combined with swarm.drain=start-first; use swarm.volumes=move")
    } else {
        None
    }
}

fn is_copy_id(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::mount::{Type, VolumeOptions};
    use swarm_proto::v1::task_spec::Runtime;
    use swarm_proto::v1::{
        ContainerSpec, Driver, GlobalService, Mount, ReplicatedService, TaskSpec,
    };

    use super::*;

    #[test]
    fn refuses_what_the_label_would_not_protect() {
        let volume = |source: &str| Mount {
            r#type: Type::Volume.into(),
            source: source.into(),
            ..Mount::default()
        };
        let options = [("type".to_owned(), "nfs".to_owned())].into();
        let driver_config = Some(Driver { name: "local".into(), options });
        let volume_options = Some(VolumeOptions { driver_config, ..VolumeOptions::default() });
        let replicated = Mode::Replicated(ReplicatedService { replicas: 1 });
        for (mode, mount, text, expect) in [
            (replicated, volume("data"), "volumes=keep", ""),
            (replicated, volume("d{{.Task.Slot}}"), "volumes=move;volumes.give-up=a1,b-2", ""),
            (replicated, volume("data"), "volumes=move;drain=start-first", ""),
            (replicated, volume("data"), "volumes=true", "expected \"keep\" or"),
            (replicated, volume("data"), "volumes.give-up=a,", "expected the IDs"),
            (replicated, volume("data"), "volumes=keep;volumes.min-size=0", ""),
            (replicated, volume("data"), "volumes=keep;volumes.min-size=few", "expected 0, or"),
            (Mode::Global(GlobalService {}), volume("data"), "volumes=keep", "only for replicated"),
            (replicated, volume(""), "volumes=keep", "no named volume"),
            (
                replicated,
                Mount { volume_options, ..volume("a") },
                "volumes=keep",
                "no named volume",
            ),
            (replicated, volume("d{{.Node.ID}}"), "volumes=move", "depends on the node"),
            (replicated, volume("data"), "volumes=move;rebalance=true", "swarm.rebalance"),
            (replicated, volume("data"), "volumes=keep;drain=start-first", "swarm.drain"),
        ] {
            let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
            let labels =
                pairs.map(|(name, value)| (format!("swarm.{name}"), value.into())).collect();
            let container = ContainerSpec { mounts: vec![mount], ..ContainerSpec::default() };
            let task =
                TaskSpec { runtime: Some(Runtime::Container(container)), ..TaskSpec::default() };
            let spec =
                ServiceSpec { mode: Some(mode), task: Some(task.into()), ..Default::default() };
            let problem = check(&spec, &labels).err().map_or_default(|it| it.problem);
            assert!(problem.contains(expect), "{text}: {problem}");
            assert_eq!(problem.is_empty(), expect.is_empty(), "{text}: {problem}");
        }
    }
}
