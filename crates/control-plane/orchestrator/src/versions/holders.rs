//! Which objects keep a config or secret from being deleted: by the IDs that each one needs.

use swarm_proto::v1::{Config, Secret, Service, Task, TaskSpec, Volume};

use super::{Versioned as _, container};

/// A service needs what its current and its previous specification refer to.
pub(super) fn of_service(service: &Service) -> impl Iterator<Item = &str> {
    let specs = service.spec.iter().chain(&service.previous_spec);
    specs.flat_map(|spec| of_spec(spec.task.as_deref()))
}

/// Until a task has ended, its node may need the data again, for example after a restart.
pub(super) fn of_task(task: &Task) -> impl Iterator<Item = &str> {
    of_spec(task.spec.as_deref().filter(|_| !task.has_ended()))
}

pub(super) fn of_volume(volume: &Volume) -> impl Iterator<Item = &str> {
    volume.spec.iter().flat_map(|spec| &spec.secrets).map(|it| it.secret.as_str())
}

fn of_spec(task: Option<&TaskSpec>) -> impl Iterator<Item = &str> {
    let references = container(task).into_iter();
    references.flat_map(|it| Secret::references(it).chain(Config::references(it))).map(|(id, _)| id)
}
