//! Keeps the mount points of a step out of its layer.
//!
//! Those of every container are in a layer below the image. The runtime creates the others, and they are removed
//! afterwards.

use std::fs::{self, File, FileTimes, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use swarm_base::error::{Result, io as io_error};
use swarm_engine::Engine;

use crate::tree::{resolve, status};

const DIRECTORIES: [&str; 5] = ["", "dev", "etc", "proc", "sys"];
const FILES: [&str; 3] = ["etc/hostname", "etc/hosts", "etc/resolv.conf"];

/// The paths that did not exist before a step, deepest first.
pub(super) struct Stubs(Vec<PathBuf>);

/// The layer with the usual mount points.
pub(super) fn layer(engine: &Engine) -> Result<PathBuf> {
    let layer = engine.config().builder_directory().join("stubs");
    let create = || -> io::Result<()> {
        for directory in DIRECTORIES.map(|name| layer.join(name)) {
            fs::create_dir_all(&directory)?;
            fs::set_permissions(directory, Permissions::from_mode(0o755))?;
        }
        FILES.iter().try_for_each(|name| {
            File::options().create(true).append(true).open(layer.join(name)).map(drop)
        })
    };
    if !FILES.iter().all(|name| layer.join(name).exists()) {
        create().map_err(io_error("creating mount points"))?;
    }
    Ok(layer)
}

impl Stubs {
    /// Notes which parts of the mounts' targets are missing in `root`.
    pub(super) fn find(root: &Path, targets: &[String]) -> Self {
        let targets = targets.iter().map(String::as_str).chain(DIRECTORIES).chain(FILES);
        let mut missing = Vec::new();
        for path in targets.filter_map(|target| resolve(root, Path::new(target)).ok()) {
            let is_missing = |part: &&Path| matches!(status(&root.join(part)), Ok(None));
            missing.extend(path.ancestors().take_while(is_missing).map(Path::to_owned));
        }
        missing.sort_by(|a, b| b.cmp(a));
        missing.dedup();
        Self(missing)
    }

    /// Removes those that are still empty. The directory above each keeps its time.
    pub(super) fn remove(self, root: &Path) {
        for stub in self.0 {
            let _ = remove(root, &stub);
        }
    }
}

fn remove(root: &Path, stub: &Path) -> io::Result<()> {
    // The command may have put a link on the way.
    if resolve(root, stub)? != stub {
        return Ok(());
    }
    let path = root.join(stub);
    let directory = root.join(stub.parent().unwrap_or(stub));
    let status = fs::symlink_metadata(&path)?;
    let time = fs::metadata(&directory)?.modified()?;
    if status.is_dir() {
        fs::remove_dir(path)?;
    } else if status.len() == 0 {
        fs::remove_file(path)?;
    }
    File::open(directory)?.set_times(FileTimes::new().set_modified(time))
}
