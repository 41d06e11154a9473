//! Adds the services' builds to a backup of the swarm's state, since no registry has them.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use futures::StreamExt as _;
use swarm_files::space::Space;
use swarm_image::ImageStore;
use tracing::warn;

use crate::container::local_volumes::room::check_reserve;

/// As `docker save` writes it.
const BUILDS_FILE: &str = "builds.tar";

/// Writes the builds with these IDs into a directory, and describes those that it lacks. The state is worth a backup
/// without them. It blocks.
pub(super) fn export(store: &ImageStore, ids: &[String], directory: &Path) -> Vec<String> {
    let (present, missing): (Vec<_>, Vec<_>) =
        ids.iter().cloned().partition(|id| store.find(id, None).is_ok());
    let path = directory.join(BUILDS_FILE);
    if !present.is_empty()
        && let Err(error) = write(store, &present, &path)
    {
        warn!(%error, "failed to add the builds to the backup of the swarm's state");
        let _ = fs::remove_file(path);
        return vec![format!("all builds ({error})")];
    }
    missing.iter().map(|id| format!("the build {:.12}", id.trim_start_matches("sha256:"))).collect()
}

fn write(store: &ImageStore, ids: &[String], path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    let mut archive = store.save(ids, None).map_err(io::Error::other)?;
    while let Some(chunk) = tokio::runtime::Handle::current().block_on(archive.next()) {
        check_reserve(Space::at(path)?).map_err(io::Error::other)?;
        file.write_all(&chunk.map_err(io::Error::other)?)?;
    }
    Ok(())
}
