//! Speaks up if a mount no longer leads to the volume that it had. Whoever renames a volume may expect its data to follow,
//! and users don't know the names of the volumes that the translation makes.

use std::path::Path;

use swarm_task_rules::labels::features::group::BIND;
use swarm_task_rules::labels::folders::FOLDER;

use super::Translation;
use crate::project::Mount;

/// `written` is the source in the file, and `mount` what has become of it.
pub(super) fn check(translation: &mut Translation, key: &str, written: &str, mount: &Mount) {
    let target = &mount.target;
    let mut earlier = translation.findings(key).into_iter().flat_map(|findings| &findings.mounts);
    let Some(old) = earlier.find(|old| old.target == *target && !old.source.is_empty()) else {
        return;
    };
    let volume = &old.source;
    if translation.stack.volumes.get(&mount.source).is_some_and(|new| new.name == *volume) {
        return;
    }
    let path = format!("services.{key}.volumes");
    match old.volume_options.labels.get(FOLDER) {
        // The Compose file has probably moved, and the path still means the same directory.
        Some(folder) if is_moved(translation, written, folder) => translation.notes.refuse(
            &path,
            format!(
                "{target} would not have the data of the folder {folder}; write the path as before, or mount the external volume {volume} with \"subpath: files\""
            ),
        ),
        _ if old.kind == "volume" => {
            translation.notes.warn(&path, format!("{target} no longer has the data in the volume {volume}, which stays"));
        }
        _ => {}
    }
}

/// Whether `source` looks like the same folder under another path, and the user has not asked for a bind.
fn is_moved(translation: &Translation, source: &str, folder: &String) -> bool {
    let source = Path::new(source);
    source.is_absolute()
        && source.file_name() == Path::new(folder).file_name()
        && !translation.project.paths_in_label(BIND).contains(folder)
}
