//! Finds out what a backup or a restore holds, and where a slot has files that its backup lacks. Everything here blocks.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use bollard_stubs::models::{ContainerInspectResponse, MountPoint};
use swarm_proto::v1::{VolumeOrder, VolumeSize};
use swarm_volume_copy::measure;

use super::LocalVolumes;

/// The record of each backup has them.
const STRAY_PATHS_MAX: usize = 8;
/// A volume that takes longer to measure has files.
const GLANCE: Duration = Duration::from_millis(200);
const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";
/// Files below directories of these names are nobody's data.
const SCRATCH_DIRECTORIES: [&str; 9] =
    ["__pycache__", "cache", "dev", "etc", "log", "logs", "run", "temp", "tmp"];
const SCRATCH_EXTENSIONS: [&str; 3] = ["lock", "log", "pid"];

/// Measures the directory of the volume that the slot mounts as `name`.
pub(super) fn size(order: &VolumeOrder, name: &str, directory: &Path) -> io::Result<VolumeSize> {
    let size = measure(directory, None)?.unwrap_or_default();
    let mount = order.mounts.iter().find(|mount| mount.source == name);
    Ok(VolumeSize {
        name: name.to_owned(),
        files: size.files,
        bytes: size.bytes,
        changed_ms: size.changed_ms,
        target: mount.map_or_default(|it| it.target.clone()),
    })
}

/// The targets of the containers' anonymous volumes that have files. If the backup `is_empty`, a volume may be mounted at
/// the wrong place, so the directories in which the containers have written files of their own count too.
pub(super) fn stray_paths(
    volumes: &LocalVolumes,
    container_ids: &[String],
    is_empty: bool,
) -> Vec<String> {
    let mut paths = BTreeSet::new();
    for container in container_ids.iter().filter_map(|id| volumes.engine.inspect(id).ok()) {
        let anonymous = container.mounts.iter().flatten().filter(|it| has_strays(volumes, it));
        paths.extend(anonymous.filter_map(|mount| mount.destination.clone()));
        if is_empty {
            paths.extend(written_directories(volumes, &container).unwrap_or_default());
        }
    }
    let shown = |path: String| swarm_base::log::shown(&path, 200);
    paths.into_iter().take(STRAY_PATHS_MAX).map(shown).collect()
}

fn has_strays(volumes: &LocalVolumes, mount: &MountPoint) -> bool {
    let volume = mount.name.as_deref().and_then(|name| volumes.named(name));
    volume.filter(|it| it.labels.contains_key(ANONYMOUS_LABEL) && !it.has_options).is_some_and(
        |volume| {
            measure(&volume.data, Some(Instant::now() + GLANCE))
                .is_ok_and(|size| size.is_none_or(|it| it.bytes > 0))
        },
    )
}

fn written_directories(
    volumes: &LocalVolumes,
    container: &ContainerInspectResponse,
) -> Option<Vec<String>> {
    let upper = Path::new(container.graph_driver.as_ref()?.data.get("UpperDir")?);
    let has_content = |path: &&Path| {
        let status = upper.join(path.trim_prefix("/")).symlink_metadata();
        status.is_ok_and(|it| it.is_file() && it.len() > 0)
    };
    let changes = volumes.engine.changes(container.id.as_deref()?).ok()?;
    let files = changes
        .iter()
        .map(|it| Path::new(&it.path))
        .filter(|it| may_be_data(it))
        .filter(has_content);
    Some(files.filter_map(|file| Some(file.parent()?.display().to_string())).collect())
}

fn may_be_data(file: &Path) -> bool {
    let is_scratch = |name: &str| name.starts_with('.') || SCRATCH_DIRECTORIES.contains(&name);
    !file.iter().filter_map(|name| name.to_str()).any(is_scratch)
        && file.extension().is_none_or(|it| SCRATCH_EXTENSIONS.iter().all(|known| it != *known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_every_program_leaves_behind_is_no_data() {
        for (file, expect) in [
            ("/var/lib/mysql/ibdata1", true),
            ("/app/db.sqlite3", true),
            ("/tmp/upload", false),
            ("/var/cache/nginx/a", false),
            ("/root/.npm/index", false),
            ("/app/server.pid", false),
        ] {
            assert_eq!(may_be_data(Path::new(file)), expect, "{file}");
        }
    }
}
