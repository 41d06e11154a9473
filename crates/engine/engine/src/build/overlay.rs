//! An overlay of open directories, which may be renamed while it is mounted.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, umount2};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::overlay::mount_open_layers;
use swarm_image::LAYERS_MAX;

use super::Scratch;
use crate::engine::Engine;

/// With these options the upper directory is a complete layer: it refers to nothing in the lower ones.
const SELF_CONTAINED: &str = ",index=off,redirect_dir=off,metacopy=off";

/// A mounted overlay. Dropping it unmounts it and discards what was written.
#[derive(Debug)]
pub struct Overlay {
    root: PathBuf,
    scratch: Scratch,
}

impl Overlay {
    /// Mounts `layers`, top first, below an empty directory that takes the changes.
    pub fn mount(engine: &Engine, layers: &[File]) -> Result<Self> {
        if layers.len() > LAYERS_MAX {
            let message = format!("max depth exceeded: the kernel stacks {LAYERS_MAX} layers");
            return Err(Error::invalid(message));
        }
        let scratch = engine.scratch().create()?;
        mount_in(scratch.path(), layers).map_err(io_error("mounting the layers"))?;
        Ok(Self { root: scratch.path().join("root"), scratch })
    }

    /// The merged files.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Unmounts the overlay, and moves what was written to `layer`.
    pub fn finish(self, layer: &Path) -> Result<()> {
        self.unmount();
        fs::rename(self.scratch.path().join("upper"), layer).map_err(io_error("keeping the layer"))
    }

    fn unmount(&self) {
        let _ = umount2(&self.root, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        self.unmount();
    }
}

fn mount_in(directory: &Path, layers: &[File]) -> io::Result<()> {
    let create = |name: &str| -> io::Result<PathBuf> {
        let path = directory.join(name);
        fs::create_dir(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o755))?;
        Ok(path)
    };
    let directories = [create("upper")?, create("work")?, create("root")?];
    let empty = layers.is_empty().then(|| File::open(create("empty")?)).transpose()?;
    let layers = if layers.is_empty() { empty.as_slice() } else { layers };
    // Without `volatile` (Linux 5.10), each unmount flushes the whole file system.
    match mount_open_layers(layers, &directories, &format!("{SELF_CONTAINED},volatile")) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            mount_open_layers(layers, &directories, SELF_CONTAINED)
        }
        mounted => mounted,
    }
}
