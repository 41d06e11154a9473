//! Gives a volume that stands for an anonymous one the data of the slot's last container.
//!
//! That concerns a service whose earlier tasks had an anonymous volume at the same path, as all had with version 0.3.0.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use swarm_engine::Engine;
use swarm_proto::v1::{Mount, Task};
use swarm_task_rules::labels::folders::ANONYMOUS;

/// Whether the task has such a volume.
pub(super) fn may_inherit(task: &Task) -> bool {
    heirs(task).next().is_some()
}

/// Moves the data. Returns the name of a container that must end first. Waits for the disk.
pub(super) fn inherit(engine: &Engine, task: &Task, own_name: &str) -> io::Result<Option<String>> {
    let service = task.service_annotations.as_ref().map_or("", |it| &it.name);
    let slot = |name: &str| name.rsplit_once('.').map(|(slot, _)| slot.to_owned());
    let containers = engine.service_containers(service);
    let Some(last) = containers.into_iter().find(|it| slot(&it.name) == slot(own_name)) else {
        return Ok(None);
    };
    for heir in heirs(task) {
        let mut anonymous = last.anonymous_volumes.iter();
        let same = anonymous.find(|(target, _)| Path::new(target) == Path::new(&heir.target));
        let from = same.and_then(|(_, name)| directory(engine, name));
        let Some((from, to)) = from.zip(directory(engine, &heir.source)) else { continue };
        if fs::read_dir(&to)?.next().is_some() {
            continue;
        }
        if last.is_running {
            return Ok(Some(last.name));
        }
        // A directory replaces an empty one in a single step. After a crash, the old volume may lack its own.
        match fs::rename(&from, &to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        fs::create_dir(&from)?;
        to.parent().map_or(Ok(()), |volume| File::open(volume)?.sync_all())?;
    }
    Ok(None)
}

fn heirs(task: &Task) -> impl Iterator<Item = &Mount> {
    let mounts = task.container().into_iter().flat_map(|it| &it.mounts);
    mounts
        .filter(|it| it.volume_options.as_ref().is_some_and(|it| it.labels.contains_key(ANONYMOUS)))
}

fn directory(engine: &Engine, name: &str) -> Option<PathBuf> {
    let volume = engine.volumes().local().select(|it, _| it == name).pop()?;
    (!volume.has_options).then_some(volume.data)
}
