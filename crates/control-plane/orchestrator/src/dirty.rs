//! Whether a task still matches its service's specification, and so whether a change of a service replaces its tasks.
//!
//! Mirrors `IsTaskDirty` of SwarmKit's `manager/orchestrator/task.go`. Unlike there, the order of a list is no change
//! unless it has a meaning, and neither is an empty part or another spelling of the image's name.

use swarm_docker_values::reference::Reference;
use swarm_proto::order;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    Annotations, EndpointSpec, Node, Placement, Service, ServiceSpec, Task, TaskSpec, TaskState,
};
use swarm_task_rules::placement::constraint;
use swarm_task_rules::proxy;

/// The parts of a service's specification that its tasks are made from.
struct Template<'a> {
    task: Option<&'a TaskSpec>,
    annotations: Option<&'a Annotations>,
    endpoint: Option<&'a EndpointSpec>,
}

/// How two templates differ.
#[derive(Default, PartialEq)]
struct Difference {
    /// It matters to tasks on nodes that the new placement excludes.
    in_placement: bool,
    /// It matters to tasks that don't have their image yet.
    in_credentials: bool,
    /// It matters to every task.
    in_substance: bool,
}

/// Whether a service that goes from `old` to `new` replaces even the tasks that run on suitable nodes.
#[must_use]
pub fn replaces_tasks(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    Difference::between(&Template::of(Some(old)), &Template::of(Some(new))).in_substance
}

/// Whether `task`, which runs on `node`, differs from the specification of `service` so that it must be replaced.
#[must_use]
pub fn is_dirty(service: &Service, task: &Task, node: Option<&Node>) -> bool {
    if node.is_some_and(|node| proxy::is_superseded(task, node)) {
        return true;
    }
    if service.spec_version.is_some() && service.spec_version == task.spec_version {
        return false;
    }
    let difference = Difference::of_task(service.spec.as_ref(), task);
    difference.in_substance
        || (difference.in_credentials && !has_pulled(task))
        || (difference.in_placement && !node.is_some_and(|node| suits(service.placement(), node)))
}

/// Whether the service's specification has changed since `task` was created, regardless of the task's node and state.
pub(crate) fn is_outdated(service: &Service, task: &Task) -> bool {
    service.spec_version != task.spec_version
        && Difference::of_task(service.spec.as_ref(), task) != Difference::default()
}

/// Whether `task` runs what the service asks for now. Its placement and its registry credentials may be outdated.
pub(crate) fn is_of_current_version(service: &Service, task: &Task) -> bool {
    service.spec_version == task.spec_version
        || !Difference::of_task(service.spec.as_ref(), task).in_substance
}

/// Like [`is_of_current_version`], for a specification that is not stored yet.
pub(crate) fn runs_spec(spec: &ServiceSpec, task: &Task) -> bool {
    !Difference::of_task(Some(spec), task).in_substance
}

/// Whether `node` meets the constraints of a placement. Malformed constraints are refused when a service is created.
pub(crate) fn suits(placement: Option<&Placement>, node: &Node) -> bool {
    let constraints = placement.map_or(&[][..], |placement| &placement.constraints);
    constraint::parse(constraints).is_ok_and(|constraints| constraint::matches(&constraints, node))
}

/// Whether a service's tasks mount cluster volumes.
pub(crate) fn has_cluster_volumes(service: &Service) -> bool {
    let task = service.task_spec();
    task.is_some_and(|task| swarm_scheduler::volumes::cluster_mounts(task).next().is_some())
}

impl<'a> Template<'a> {
    fn of(spec: Option<&'a ServiceSpec>) -> Self {
        Self {
            task: spec.and_then(|spec| spec.task.as_deref()),
            annotations: spec.and_then(|spec| spec.annotations.as_ref()),
            endpoint: spec.and_then(|spec| spec.endpoint.as_ref()),
        }
    }
}

impl Difference {
    fn of_task(spec: Option<&ServiceSpec>, task: &Task) -> Self {
        let wanted = Template::of(spec);
        let actual = Template {
            task: task.spec.as_deref(),
            annotations: task.service_annotations.as_ref(),
            // A task that has no endpoint yet gets the service's.
            endpoint: task.endpoint.as_ref().map_or(wanted.endpoint, |it| it.spec.as_ref()),
        };
        Self::between(&actual, &wanted)
    }

    fn between(old: &Template<'_>, new: &Template<'_>) -> Self {
        let none = TaskSpec::default();
        let mut difference = Self::of_specs(old.task.unwrap_or(&none), new.task.unwrap_or(&none));
        let mut endpoint = new.endpoint.cloned();
        if let Some((endpoint, old)) = endpoint.as_mut().zip(old.endpoint) {
            order::keep_in_endpoint(endpoint, old);
        }
        difference.in_substance |= endpoint.as_ref() != old.endpoint
            || swarm_task_rules::labels::differ(old.annotations, new.annotations);
        difference
    }

    fn of_specs(old: &TaskSpec, new: &TaskSpec) -> Self {
        let mut difference = Self::default();
        if old == new {
            return difference;
        }
        // Whatever is accounted for is made equal in this copy, so that the rest remains.
        let mut rest = new.clone();
        order::keep_in_task(&mut rest, old);
        if let Some(resources) = rest.resources.as_mut() {
            let old = old.resources.clone().unwrap_or_default();
            keep_if_empty(&mut resources.limits, old.limits.as_ref());
            keep_if_empty(&mut resources.reservations, old.reservations.as_ref());
        }
        keep_if_empty(&mut rest.resources, old.resources.as_ref());
        difference.in_placement = rest.placement != old.placement;
        rest.placement.clone_from(&old.placement);
        if let (Some(Runtime::Container(rest)), Some(Runtime::Container(old))) =
            (&mut rest.runtime, &old.runtime)
        {
            difference.in_credentials = rest.pull_options != old.pull_options;
            rest.pull_options.clone_from(&old.pull_options);
            keep_if_empty(&mut rest.dns_config, old.dns_config.as_ref());
            // Docker 20.10 does not have this field, so its managers store no zero there.
            if let Some((health, old)) = rest.healthcheck.as_mut().zip(old.healthcheck.as_ref()) {
                keep_if_empty(&mut health.start_interval, old.start_interval.as_ref());
            }
            if is_respelled(&old.image, &rest.image) {
                rest.image.clone_from(&old.image);
            }
        }
        difference.in_substance = rest != *old;
        difference
    }
}

/// Makes a missing part equal to an empty one. `docker service update` adds the parts that its flags might change.
fn keep_if_empty<T: Clone + Default + PartialEq>(new: &mut Option<T>, old: Option<&T>) {
    let is_empty = |part: Option<&T>| part.is_none_or(|part| *part == T::default());
    if is_empty(new.as_ref()) && is_empty(old) {
        *new = old.cloned();
    }
}

/// Whether two names differ only in what is implied. With any update, the `docker` command turns `shop` and
/// `docker.io/library/shop` into `shop:latest`.
fn is_respelled(old: &str, new: &str) -> bool {
    let parse = |name| Reference::parse(name).ok().map(Reference::or_latest);
    old != new && parse(old).is_some_and(|old| Some(old) == parse(new))
}

/// Whether the task has its image already: then new registry credentials alone are no reason to replace it.
fn has_pulled(task: &Task) -> bool {
    task.desired_state() <= TaskState::Running
        && (TaskState::Ready..=TaskState::Running).contains(&task.state())
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::container_spec::PullOptions;
    use swarm_proto::v1::{
        ContainerSpec, Endpoint, Mount, NetworkAttachmentConfig, PortConfig, TaskStatus, Version,
    };

    use super::*;

    fn spec(image: &str, auth: &str, constraints: &[&str]) -> TaskSpec {
        let pull_options = Some(PullOptions { registry_auth: auth.into() });
        let container = ContainerSpec { image: image.into(), pull_options, ..Default::default() };
        let constraints = constraints.iter().map(|constraint| (*constraint).to_owned()).collect();
        TaskSpec {
            runtime: Some(Runtime::Container(container)),
            placement: Some(Placement { constraints, ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn only_relevant_changes_need_a_new_task() {
        let old = || spec("v1", "", &[]);
        for (case, wanted, version, state, expect) in [
            ("same version, whatever differs", spec("v2", "", &[]), 1, TaskState::Running, false),
            ("new version, same specification", old(), 2, TaskState::Running, false),
            ("new image", spec("v2", "", &[]), 2, TaskState::Running, true),
            (
                "new credentials while running",
                spec("v1", "secret", &[]),
                2,
                TaskState::Running,
                false,
            ),
            (
                "new credentials while pulling",
                spec("v1", "secret", &[]),
                2,
                TaskState::Preparing,
                true,
            ),
            (
                "constraint that the node meets",
                spec("v1", "", &["node.id==n"]),
                2,
                TaskState::Running,
                false,
            ),
            (
                "constraint that it does not meet",
                spec("v1", "", &["node.id!=n"]),
                2,
                TaskState::Running,
                true,
            ),
            ("constraint and image", spec("v2", "", &["node.id==n"]), 2, TaskState::Running, true),
        ] {
            let service = Service {
                spec: Some(ServiceSpec { task: Some(wanted.into()), ..Default::default() }),
                spec_version: Some(Version { index: version }),
                ..Default::default()
            };
            let task = Task {
                spec: Some(old().into()),
                spec_version: Some(Version { index: 1 }),
                desired_state: TaskState::Running.into(),
                status: Some(TaskStatus { state: state as i32, ..Default::default() }),
                ..Default::default()
            };
            let node = Node { id: "n".into(), ..Default::default() };
            assert_eq!(is_dirty(&service, &task, Some(&node)), expect, "{case}");
        }
    }

    fn task_of(spec: &mut ServiceSpec) -> &mut TaskSpec {
        spec.task.as_mut().expect("a task")
    }

    fn container_of(spec: &mut ServiceSpec) -> &mut ContainerSpec {
        match &mut task_of(spec).runtime {
            Some(Runtime::Container(container)) => container,
            _ => panic!("the spec is a container's"),
        }
    }

    fn ports_of(spec: &mut ServiceSpec) -> &mut Vec<PortConfig> {
        &mut spec.endpoint.get_or_insert_default().ports
    }

    /// A service with two entries in its lists.
    fn with_lists() -> ServiceSpec {
        let task = spec("shop", "", &["node.id!=a", "node.id!=b"]);
        let mut spec = ServiceSpec { task: Some(task.into()), ..Default::default() };
        for (name, target_port) in [("a", 1), ("b", 2)] {
            ports_of(&mut spec).push(PortConfig { target_port, ..Default::default() });
            let network = NetworkAttachmentConfig { target: name.into(), ..Default::default() };
            task_of(&mut spec).networks.push(network);
            let container = container_of(&mut spec);
            container.mounts.push(Mount { target: name.into(), ..Default::default() });
            container.env.push(format!("{name}=1"));
            container.hosts.push(format!("10.0.0.1 {name}"));
            container.groups.push(name.into());
            container.args.push(name.into());
            container.dns_config.get_or_insert_default().search.push(name.into());
        }
        spec
    }

    #[test]
    fn a_change_replaces_tasks_exactly_if_it_makes_running_ones_dirty() {
        type Change = fn(&mut ServiceSpec);
        let cases: [(&str, Change, bool); 14] = [
            ("order of mounts", |it| container_of(it).mounts.reverse(), false),
            ("order of variables", |it| container_of(it).env.reverse(), false),
            ("order of hosts", |it| container_of(it).hosts.reverse(), false),
            ("order of groups", |it| container_of(it).groups.reverse(), false),
            ("order of networks", |it| task_of(it).networks.reverse(), false),
            ("order of ports", |it| ports_of(it).reverse(), false),
            (
                "an empty part",
                |it| {
                    task_of(it).resources.get_or_insert_default().limits.get_or_insert_default();
                },
                false,
            ),
            ("spelling", |it| container_of(it).image = "shop:latest".into(), false),
            (
                "placement and credentials",
                |it| {
                    task_of(it).placement = None;
                    container_of(it).pull_options = None;
                },
                false,
            ),
            ("order of arguments", |it| container_of(it).args.reverse(), true),
            (
                "order of search domains",
                |it| container_of(it).dns_config.get_or_insert_default().search.reverse(),
                true,
            ),
            ("a port", |it| ports_of(it).truncate(1), true),
            (
                "placement and a port",
                |it| {
                    task_of(it).placement = None;
                    ports_of(it).truncate(1);
                },
                true,
            ),
            (
                "a label that nodes apply",
                |it| {
                    let labels = &mut it.annotations.get_or_insert_default().labels;
                    labels.insert("swarm.privileged".into(), "true".into());
                },
                true,
            ),
        ];
        let old = with_lists();
        let task = Task {
            spec: old.task.clone(),
            endpoint: Some(Endpoint { spec: old.endpoint.clone(), ..Default::default() }),
            desired_state: TaskState::Running.into(),
            status: Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() }),
            ..Default::default()
        };
        let node = Node { id: "n".into(), ..Default::default() };
        for (case, change, expect) in cases {
            let mut new = old.clone();
            change(&mut new);
            assert_eq!(replaces_tasks(&old, &new), expect, "{case}");
            let service = Service { spec: Some(new), ..Default::default() };
            assert_eq!(is_dirty(&service, &task, Some(&node)), expect, "{case}");
        }
    }

    #[test]
    fn a_new_endpoint_needs_a_new_task() {
        let service = Service {
            spec: Some(ServiceSpec {
                task: Some(TaskSpec::default().into()),
                endpoint: Some(EndpointSpec::default()),
                ..Default::default()
            }),
            ..Default::default()
        };
        let task = Task {
            spec: Some(TaskSpec::default().into()),
            endpoint: Some(Endpoint::default()),
            ..Default::default()
        };
        assert!(is_dirty(&service, &task, None));
    }
}
