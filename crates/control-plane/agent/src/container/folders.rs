//! Brings the files that a Compose project supplies into a task's volumes, just before its container starts.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bollard_stubs::models::MountPoint;
use parking_lot::Mutex;
use swarm_engine::Engine;
use swarm_folders::{Access, Bundle, BundleError, CONTENT, Owner};
use swarm_proto::v1::{Mount, Task};
use swarm_task_rules::labels::folders::{Rights, folder_of, part_target};
use swarm_task_rules::one_off;

/// A task's status names this many of the files that a service has changed.
const NAMES_MAX: usize = 5;

/// Tasks may share a folder. One bundle at a time also bounds the memory.
static TURN: Mutex<()> = Mutex::new(());

/// One mount of a folder.
pub(super) struct Folder {
    /// The folder's path in the project.
    name: String,
    /// A one-off counts as the service whose files it has.
    service: String,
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
    let annotations = task.service_annotations.clone().unwrap_or_default();
    let service = annotations.labels.get(one_off::SOURCE).unwrap_or(&annotations.name);
    let folders = mounts.filter_map(|mount| {
        let name = folder_of(mount)?.clone();
        let own = (0..).map_while(|index| parts.get(&part_target(&name, index)));
        Some(Folder {
            packed: own.flatten().copied().collect(),
            name,
            service: service.clone(),
            mount: mount.clone(),
        })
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
        let points = engine.inspect(container)?.mounts.unwrap_or_default();
        let volume = self.directory(engine, &points).ok_or(Cause::UnsuitableMount)?;
        // The runtime can't create a mount point in a read-only folder.
        let inner =
            points.iter().filter(|it| it.typ.as_deref() != Some("bind") && self.mount.readonly);
        let inner = inner.filter_map(|it| {
            Path::new(it.destination.as_ref()?).strip_prefix(&self.mount.target).ok()
        });
        let inner = inner.filter(|it| !it.as_os_str().is_empty());
        if self.mount.source.is_empty() {
            let parts = Vec::from_iter(inner.map(|it| it.display().to_string()));
            swarm_folders::fill(&volume, &bundle, &parts, user)?;
            return Ok(Vec::new());
        }
        let subpath = self.mount.volume_options.as_ref().map_or("", |it| &it.subpath);
        let part = Path::new(subpath).strip_prefix(CONTENT).map_err(|_| Cause::UnsuitableMount)?;
        let parts = [part.to_owned()].into_iter().chain(inner.map(|it| part.join(it)));
        let rights = Rights::of(&self.mount);
        let writer = if uid == 0 { Owner { uid: rights.uid, gid: rights.gid } } else { user };
        let access = Access {
            service: &self.service,
            parts: &Vec::from_iter(parts.map(|it| it.display().to_string())),
            writer: (!self.mount.readonly).then_some(writer),
            is_open: rights.is_open,
        };
        Ok(swarm_folders::merge(&volume, &bundle, &access)?)
    }

    fn directory(&self, engine: &Engine, points: &[MountPoint]) -> Option<PathBuf> {
        let target = Some(Path::new(&self.mount.target));
        let point = points.iter().find(|it| it.destination.as_deref().map(Path::new) == target)?;
        let name = point.name.as_ref()?;
        let volume = engine.volumes().local().select(|it, _| it == name).pop()?;
        (!volume.has_options).then_some(volume.data)
    }
}
