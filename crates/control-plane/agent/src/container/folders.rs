//! Brings the files that a Compose project supplies into a task's volumes, just before its container starts.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use swarm_engine::Engine;
use swarm_folders::{Bundle, BundleError, CONTENT, Owner};
use swarm_proto::v1::{Mount, Task};
use swarm_task_rules::labels::folders::{folder_of, part_target};

/// A task's status names this many of the files that a service has changed.
const NAMES_MAX: usize = 5;

/// Tasks may share a folder. One bundle at a time also bounds the memory.
static TURN: Mutex<()> = Mutex::new(());

/// One mount of a folder.
pub(super) struct Folder {
    /// The folder's path in the project.
    name: String,
    mount: Mount,
    packed: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
#[error("can't prepare the project's folder {folder}: {cause}")]
pub(super) struct FolderError {
    folder: String,
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Bundle(#[from] BundleError),
    #[error(transparent)]
    Engine(#[from] swarm_base::error::Error),
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error("its mount is not that of a plain local volume")]
    UnsuitableMount,
}

/// The task's folders with their files. `parts` has the task's secrets by their targets.
pub(super) fn of(task: &Task, parts: &BTreeMap<String, Vec<u8>>) -> Vec<Folder> {
    let mounts = task.container().into_iter().flat_map(|it| &it.mounts);
    let folders = mounts.filter_map(|mount| {
        let name = folder_of(mount)?.clone();
        let own = (0..).map_while(|index| parts.get(&part_target(&name, index)));
        Some(Folder { packed: own.flatten().copied().collect(), name, mount: mount.clone() })
    });
    folders.collect()
}

/// Returns what the task's status should say. Waits for the disk.
pub(super) fn prepare(
    engine: &Engine,
    container: &str,
    folders: &[Folder],
) -> Result<Vec<String>, FolderError> {
    let _turn = TURN.lock();
    let mut notices = Vec::new();
    for folder in folders {
        let kept = folder.prepare(engine, container);
        let kept = kept.map_err(|cause| FolderError { folder: folder.name.clone(), cause })?;
        let shown = kept.iter().take(NAMES_MAX).map(|path| format!("{}/{path}", folder.name));
        let shown = Vec::from_iter(shown.map(|it| it.trim_end_matches('/').to_owned())).join(", ");
        if !kept.is_empty() {
            notices.push(format!(
                "keeps what the service has written instead of the project's {shown}"
            ));
        }
    }
    Ok(notices)
}

impl Folder {
    fn prepare(&self, engine: &Engine, container: &str) -> Result<Vec<String>, Cause> {
        let bundle =
            if self.packed.is_empty() { Bundle::default() } else { Bundle::unpack(&self.packed)? };
        let (uid, gid) = engine.user_ids(container)?;
        let user = Owner { uid, gid };
        let volume = self.directory(engine, container).ok_or(Cause::UnsuitableMount)?;
        if self.mount.source.is_empty() {
            swarm_folders::fill(&volume, &bundle, user)?;
            return Ok(Vec::new());
        }
        let subpath = self.mount.volume_options.as_ref().map_or("", |it| &it.subpath);
        let part = Path::new(subpath).strip_prefix(CONTENT).ok().and_then(Path::to_str);
        let part = part.ok_or(Cause::UnsuitableMount)?;
        Ok(swarm_folders::merge(&volume, &bundle, part, (!self.mount.readonly).then_some(user))?)
    }

    fn directory(&self, engine: &Engine, container: &str) -> Option<PathBuf> {
        let points = engine.inspect(container).ok()?.mounts?;
        let target = Path::new(&self.mount.target);
        let point =
            points.into_iter().find(|it| it.destination.as_deref().map(Path::new) == Some(target));
        let name = point?.name?;
        let volume = engine.volumes().local().select(|it, _| it == name).pop()?;
        (!volume.has_options).then_some(volume.data)
    }
}
