//! Names the parts in which two specifications of a service differ.

use std::collections::BTreeMap;

use swarm_proto::order;
use swarm_proto::v1::secret_reference::Target;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, SecretReference, ServiceSpec};
use swarm_task_rules::labels::http::Http;
use swarm_task_rules::labels::{DataJob, folders, is_derived_label};

use super::scene::container;
use crate::dirty::replaces_tasks;
use crate::options::scale::Scale;

/// A part of a specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Part {
    /// The service is new.
    Created,
    Image,
    Command,
    Environment,
    Secrets,
    /// Only the secrets that carry the files of folders.
    Folders,
    Configs,
    Mounts,
    HealthCheck,
    Networks,
    Ports,
    /// Anything else that replaces tasks.
    Settings,
    Placement,
    Replicas,
    Labels,
    UpdatePolicy,
}

/// The parts whose change replaces tasks and that have a name of their own.
const OF_TASKS: [Part; 9] = [
    Part::Image,
    Part::Command,
    Part::Environment,
    Part::Secrets,
    Part::Configs,
    Part::Mounts,
    Part::HealthCheck,
    Part::Networks,
    Part::Ports,
];

impl Part {
    /// The word for users and for the records of releases.
    pub fn word(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Image => "image",
            Self::Command => "command",
            Self::Environment => "environment",
            Self::Secrets => "secrets",
            Self::Folders => "files",
            Self::Configs => "configs",
            Self::Mounts => "mounts",
            Self::HealthCheck => "health check",
            Self::Networks => "networks",
            Self::Ports => "ports",
            Self::Settings => "settings",
            Self::Placement => "placement",
            Self::Replicas => "replicas",
            Self::Labels => "labels",
            Self::UpdatePolicy => "update policy",
        }
    }

    /// Whether a change of this part may stop tasks.
    pub(super) fn concerns_tasks(self) -> bool {
        !matches!(self, Self::Labels | Self::UpdatePolicy)
    }

    /// Gives `to` this part of `from`.
    fn copy(self, from: &ServiceSpec, to: &mut ServiceSpec) {
        if self == Self::Ports {
            to.endpoint.clone_from(&from.endpoint);
        }
        let Some(task) = to.task.as_deref_mut() else { return };
        if self == Self::Networks {
            task.networks = from.task.as_ref().map_or_default(|task| task.networks.clone());
        }
        if let (Some(from), Some(Runtime::Container(to))) = (container(from), &mut task.runtime) {
            self.copy_in_container(from, to);
        }
    }

    fn copy_in_container(self, from: &ContainerSpec, to: &mut ContainerSpec) {
        match self {
            Self::Image => {
                to.image.clone_from(&from.image);
                to.local_image.clone_from(&from.local_image);
            }
            Self::Command => {
                to.command.clone_from(&from.command);
                to.args.clone_from(&from.args);
            }
            Self::Environment => to.env.clone_from(&from.env),
            Self::Secrets => to.secrets.clone_from(&from.secrets),
            Self::Configs => to.configs.clone_from(&from.configs),
            Self::Mounts => to.mounts.clone_from(&from.mounts),
            Self::HealthCheck => to.healthcheck.clone_from(&from.healthcheck),
            _ => {}
        }
    }
}

/// What changes if a service goes from `old` to `new`. What the managers derive or count themselves is no change.
pub fn between(old: &ServiceSpec, new: &ServiceSpec) -> Vec<Part> {
    let mut new = new.clone();
    order::keep(&mut new, old);
    if let Some((task, old)) = new.task.as_deref_mut().zip(old.task.as_deref()) {
        task.force_update = old.force_update;
    }
    if let Some((endpoint, old)) = new.endpoint.as_mut().zip(old.endpoint.as_ref()) {
        endpoint.http.clone_from(&old.http);
    }
    let mut parts = if replaces_tasks(old, &new) { of_tasks(old, &new) } else { Vec::new() };
    if !parts.contains(&Part::Ports) && changes_routed_ports(old, &new) {
        parts.push(Part::Ports);
    }
    let placement = |spec: &ServiceSpec| {
        let placement = spec.task.as_ref().and_then(|task| task.placement.clone());
        let placement = placement.unwrap_or_default();
        (placement.constraints, placement.preferences, placement.max_replicas)
    };
    // The load, or the slots of another service, may decide the number of tasks.
    let has_target =
        DataJob::of(new.annotations.as_ref()).is_some_and(|job| job.target().is_some());
    let states_replicas = Scale::of(&new).is_none() && !has_target;
    let others = [
        (Part::Placement, placement(old) != placement(&new)),
        (Part::Replicas, states_replicas && old.mode != new.mode),
        (Part::Labels, own_labels(old) != own_labels(&new)),
        (Part::UpdatePolicy, old.update != new.update || old.rollback != new.rollback),
    ];
    parts.extend(others.into_iter().filter(|(_, differs)| *differs).map(|(part, _)| part));
    parts
}

/// Whether the proxy must reach the tasks in another way, which replaces them. Only the labels tell, since the managers
/// derive `EndpointSpec.http` when they store a specification.
fn changes_routed_ports(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let target =
        |spec: &ServiceSpec| Some(Http::read(&spec.annotations.as_ref()?.labels).ok()??.target);
    old.annotations != new.annotations && target(old) != target(new)
}

/// The labels of a service, without those that only record what a deployment has worked out.
fn own_labels(spec: &ServiceSpec) -> BTreeMap<&String, &String> {
    let labels = spec.annotations.iter().flat_map(|annotations| &annotations.labels);
    labels.filter(|(name, _)| !is_derived_label(name)).collect()
}

/// The parts whose change replaces tasks. Each part is tried alone, so that `replaces_tasks` stays the only judge of that.
fn of_tasks(old: &ServiceSpec, new: &ServiceSpec) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut rest = new.clone();
    for part in OF_TASKS {
        let mut probe = old.clone();
        part.copy(new, &mut probe);
        if replaces_tasks(old, &probe) {
            let is_of_folders = part == Part::Secrets && own_secrets(old) == own_secrets(new);
            parts.push(if is_of_folders { Part::Folders } else { part });
        }
        part.copy(old, &mut rest);
    }
    if replaces_tasks(old, &rest) {
        parts.push(Part::Settings);
    }
    parts
}

/// The secrets that a container sees.
fn own_secrets(spec: &ServiceSpec) -> Vec<&SecretReference> {
    let secrets = container(spec).into_iter().flat_map(|container| &container.secrets);
    secrets.filter(|secret| !is_part_of_folder(secret)).collect()
}

fn is_part_of_folder(secret: &SecretReference) -> bool {
    matches!(&secret.target, Some(Target::File(file)) if file.name.starts_with(folders::PART))
}

/// The words for some parts.
pub fn words(parts: &[Part]) -> Vec<String> {
    parts.iter().map(|part| part.word().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::Annotations;

    use super::*;

    #[test]
    fn labels_that_change_the_routed_ports_concern_the_tasks() {
        let spec = |more: &[(&str, &str)]| {
            let labels = [("swarm.http", "a.test")].iter().chain(more);
            let labels = labels.map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
            let annotations = Some(Annotations { labels, ..Annotations::default() });
            ServiceSpec { annotations, ..ServiceSpec::default() }
        };
        for (label, expected) in [
            (("swarm.http.port@/x", "81"), &[Part::Ports, Part::Labels][..]),
            (("swarm.http.port", "81"), &[Part::Ports, Part::Labels]),
            (("swarm.http.protocol", "h2c"), &[Part::Ports, Part::Labels]),
            (("swarm.http", ""), &[Part::Ports, Part::Labels]),
            (("swarm.http", "b.test"), &[Part::Labels]),
            (("swarm.http.port", "80"), &[Part::Labels]),
        ] {
            assert_eq!(between(&spec(&[]), &spec(&[label])), expected, "{label:?}");
        }
    }
}
