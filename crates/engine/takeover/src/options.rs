//! The options of `swarm takeover`.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// What to take over.
#[derive(Debug, Clone)]
pub struct Options {
    /// dockerd's data root.
    pub from: PathBuf,
    /// The root of the containerd that dockerd used, if that is not below `from`.
    pub containerd_root: Option<PathBuf>,
    /// Our data root, which must exist and which the caller has locked.
    pub data_root: PathBuf,
    /// Copy the files of layers even if hard links are possible.
    pub copies_layers: bool,
    /// Whether the node's membership moves too. Then volumes that have moved before are copied again.
    pub moves_membership: bool,
}

impl Options {
    /// Whether the files of images are shared with dockerd by hard links, and so need no space.
    pub fn links_layers(&self) -> bool {
        let layers = self.from.join("overlay2");
        let device = |path: &Path| path.metadata().map(|status| status.dev()).ok();
        // Our store may not exist yet.
        !self.copies_layers
            && device(&layers) == self.data_root.join("image").ancestors().find_map(device)
    }
}
