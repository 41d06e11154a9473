//! Gives names to anonymous volumes, and to those that an image declares. Compose hands them from each container to the
//! next, whereas a swarm would give each task new ones.
//!
//! The rules:
//! - The name is made of the service's key, the path and the slot, so each replica finds its own data again.
//! - A job, a temporary path and a path in the label `swarm.deploy.scratch` get no name, unless `volumes_from` shares them.
//! - A path that has had a volume with a name from the file is refused, since the new volume would lack that data.
//! - An existing service whose tasks roam over several nodes keeps its anonymous volumes, with a warning.

use std::collections::BTreeSet;
use std::path::PathBuf;

use swarm_task_rules::labels::features::group::SCRATCH;
use swarm_task_rules::labels::features::rebalance::REBALANCE;
use swarm_task_rules::labels::folders::ANONYMOUS;
use swarm_task_rules::labels::scratch::{self, clean};
use swarm_task_rules::labels::volumes::VOLUMES;

use super::{Translation, lifecycle};
use crate::names;
use crate::project::{Mount, MountKind, Volume};

/// Names a service's own anonymous volume. Any other mount stays as it is.
pub(super) fn name(translation: &mut Translation, key: &str, mount: Mount) -> Mount {
    let is_anonymous = mount.kind == MountKind::Volume && mount.source.is_empty();
    if !is_anonymous || !is_kept(translation, key, &mount.target) {
        return mount;
    }
    if !may_name(translation, key, &mount.target) {
        return mount;
    }
    let project = translation.project;
    let target = clean(&mount.target);
    let source = names::derived(&project.name, &format!("{key}{}", target.display()));
    let slot = match lifecycle::mode(project, key) {
        mode if mode.is_global() => "",
        // As with Compose, `volumes_from` shares the volume of the first replica.
        _ if is_lent(translation, key) => "-1",
        _ => "-{{.Task.Slot}}",
    };
    let definition = Volume {
        name: project.scoped(&source) + slot,
        labels: [(ANONYMOUS.to_owned(), target.display().to_string())].into(),
        ..Volume::default()
    };
    translation.stack.volumes.insert(source.clone(), definition);
    if project.services[key].deploy.labels.get(REBALANCE).is_some_and(|value| value == "true") {
        let text = format!(
            "{REBALANCE} can't move the data in {}; if that may be lost, name the path in the label {SCRATCH}",
            target.display()
        );
        translation.notes.refuse(&format!("services.{key}.volumes"), text);
    }
    Mount { source, ..mount }
}

/// Whether the new volume would have the data that an existing service has at this path.
fn may_name(translation: &mut Translation, key: &str, target: &str) -> bool {
    let path = format!("services.{key}.volumes");
    let mut mounts = translation.findings(key).into_iter().flat_map(|findings| &findings.mounts);
    if let Some(old) =
        mounts.find(|old| clean(&old.target) == clean(target) && !old.source.is_empty())
    {
        // Compose would hand that volume on to the next container.
        if old.kind == "volume" && !old.volume_options.labels.contains_key(ANONYMOUS) {
            let text = format!(
                "{target} would no longer have the data in the volume {}; mount it again, or name the path in the label {SCRATCH} for one release to start without it",
                old.source
            );
            translation.notes.refuse(&path, text);
        }
        return true;
    }
    let Some((target_swarm, service)) = translation.target_swarm.zip(translation.present(key))
    else {
        return true;
    };
    let nodes = BTreeSet::from_iter(
        target_swarm.swarm().tasks(service).filter(|task| task.runs()).map(|task| &task.node_id),
    );
    // A slot with the label stays on its node, and so does the task of a global service.
    let stays = service.spec.labels.contains_key(VOLUMES) || service.spec.mode.global.is_some();
    let is_wanted = translation.project.services[key].deploy.labels.contains_key(VOLUMES);
    if nodes.len() <= 1 || stays || is_wanted || is_lent(translation, key) {
        return true;
    }
    let text = format!(
        "each new task starts with an empty {target}, as before; the label {VOLUMES}=move empties it a last time and then keeps it, and {SCRATCH}={target} ends this warning"
    );
    translation.notes.warn(&path, text);
    false
}

/// Adds a mount for each volume of the service's image that no other mount covers.
pub(super) fn add_declared(translation: &mut Translation, key: &str, mounts: &mut Vec<Mount>) {
    let has_data = mounts.iter().any(|mount| !mount.read_only && !mount.source.is_empty());
    let has_named_before = translation.findings(key).is_some_and(|findings| {
        findings.mounts.iter().any(|mount| mount.volume_options.labels.contains_key(ANONYMOUS))
    });
    for target in declared(translation, key) {
        let is_covered = mounts.iter().any(|mount| clean(&mount.target) == target);
        let target = target.display().to_string();
        if !is_covered && is_kept(translation, key, &target) {
            let mount = name(translation, key, Mount { target, ..Mount::default() });
            if mount.source.is_empty() {
                continue;
            }
            if !has_data && !has_named_before {
                let text = format!(
                    "its VOLUME {0} is kept, so the service waits for its node if that is down; if the data doesn't matter, set the label {SCRATCH}={0}",
                    mount.target
                );
                translation.notes.warn(&format!("services.{key}.image"), text);
            }
            mounts.push(mount);
        }
    }
}

/// The paths of the image's volumes. If the image can't be found, the service keeps the volumes that it has.
fn declared(translation: &mut Translation, key: &str) -> Vec<PathBuf> {
    let Some(findings) = translation.findings(key) else { return Vec::new() };
    if let Some(image) = &findings.image {
        return image
            .volumes
            .iter()
            .map(|path| clean(path))
            .filter(|path| path.parent().is_some())
            .collect();
    }
    if !translation.awaits_build(key) && !lifecycle::mode(translation.project, key).is_job() {
        translation.notes.warn(
            &format!("services.{key}.image"),
            "the manager can't see which volumes this image declares, so the command looks at the running task, and may then replace it",
        );
    }
    let kept =
        findings.mounts.iter().filter(|mount| mount.volume_options.labels.contains_key(ANONYMOUS));
    kept.map(|mount| clean(&mount.target)).collect()
}

/// Whether the data at this path should outlast a task. A job starts afresh each time, and a volume would tie it to a node.
fn is_kept(translation: &Translation, key: &str, target: &str) -> bool {
    let label = translation.project.services[key].deploy.labels.get(SCRATCH);
    let is_scratch = scratch::covers(label.map(String::as_str), target);
    is_lent(translation, key) || !(is_scratch || lifecycle::mode(translation.project, key).is_job())
}

/// Whether another service names this one in `volumes_from`.
fn is_lent(translation: &Translation, key: &str) -> bool {
    let mut entries =
        translation.project.services.values().flat_map(|service| &service.volumes_from);
    entries.any(|entry| entry.split(':').next() == Some(key))
}
