//! `swarm.deploy.scratch`: the paths at which a service's anonymous volumes have nothing that must outlast a task.

use std::path::{Component, Path, PathBuf};

use swarm_proto::v1::Task;

use super::features::group::SCRATCH;

/// No program may rely on what it has left there, so these need no label.
const TEMPORARY_PATHS: [&str; 3] = ["/tmp", "/run", "/var/run"];

/// Whether the data at a path of the container may be lost, given the value of the label.
pub fn covers(label: Option<&str>, target: &str) -> bool {
    let named = label.into_iter().flat_map(|paths| paths.split(',')).map(str::trim);
    named.chain(TEMPORARY_PATHS).any(|path| !path.is_empty() && clean(target) == clean(path))
}

/// The same, with the label of a task.
pub fn is_scratch(task: &Task, target: &str) -> bool {
    let label = task.service_annotations.as_ref().and_then(|it| it.labels.get(SCRATCH));
    covers(label.map(String::as_str), target)
}

/// Makes a path absolute and normal. Images have volumes such as `data/`, which are mounted below the root.
pub fn clean(path: &str) -> PathBuf {
    let mut clean = PathBuf::from("/");
    for component in Path::new(path).components() {
        match component {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => _ = clean.pop(),
            _ => {}
        }
    }
    clean
}
