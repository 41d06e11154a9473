//! The local volumes of a node that changes between the two daemons. Both have a copy, and only one of them is current.
//!
//! Our copy names dockerd's in the file `taken-from`, and has the file `outdated` while dockerd runs the node. Only
//! such a pair is ever overwritten. Two volumes that merely have the same name are a clash.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};
use swarm_base::error::{Result, io};
use swarm_base::file::{self, Durability};
use swarm_engine::volume::VolumeStore;
use swarm_files::space::Space;

use crate::files::{children, file_name};
use crate::options::Options;
use crate::source;
use crate::tree::Tree;

/// A file beside a moved volume's data that names its origin.
pub(crate) const ORIGIN: &str = "taken-from";
const OUTDATED: &str = "outdated";
const DATA: &str = "_data";
/// The next data while it is copied, and then the previous data while it is removed.
const SPARE: &str = "_data.spare";

/// One of the two daemons.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The stock engine.
    Dockerd,
    /// `swarm daemon`.
    Ours,
}

impl Side {
    /// The daemon that this one is not.
    #[must_use]
    pub fn other(self) -> Self {
        match self {
            Self::Dockerd => Self::Ours,
            Self::Ours => Self::Dockerd,
        }
    }
}

/// The volumes in both data roots.
pub struct SharedVolumes<'a>(pub &'a Options);

impl SharedVolumes<'_> {
    /// The names under which `to` has other data than an earlier copy of the volume.
    pub fn clashes(&self, to: Side) -> Vec<String> {
        let may_replace = |name: &str| {
            self.is_pair(name)
                && (to == Side::Dockerd || self.path(Side::Ours, name).join(OUTDATED).exists())
        };
        let mut names = self.names(to.other());
        names.retain(|name| self.path(to, name).exists() && !may_replace(name));
        names
    }

    /// About the bytes that a copy of all volumes needs, and those that `to` has free. The volumes may be in use.
    pub fn space(&self, to: Side) -> Result<(u64, u64)> {
        let tree = |name: &String| Tree {
            from: self.path(to.other(), name).join(DATA),
            ..Tree::default()
        };
        let names = self.names(to.other());
        // A volume with options is a mount of something else.
        let own = names.iter().map(tree).filter(|tree| !is_mount(&tree.from));
        let needed = own.filter_map(|tree| tree.measure().ok()).sum();
        let root = self.root(to).ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
        Ok((needed, Space::at(root).map_err(io(root.display()))?.free_bytes))
    }

    /// Copies our volumes to a stopped dockerd, and reports their names. The caller has locked our data root.
    pub fn give_back(&self, mut report: impl FnMut(&str)) -> Result<()> {
        let _lock = source::lock(&self.0.from)?;
        let store = VolumeStore::open(&self.0.data_root.join("volumes"))?;
        for name in self.names(Side::Ours) {
            if !store.inspect(&name)?.options.is_empty() {
                continue;
            }
            let (ours, theirs) = (self.path(Side::Ours, &name), self.path(Side::Dockerd, &name));
            if theirs.exists() && !self.is_pair(&name) {
                return Err(swarm_base::error::Error::conflict(format!(
                    "dockerd has another volume with the name {name}"
                )));
            }
            mark(&ours.join(ORIGIN), theirs.as_os_str().as_encoded_bytes())?;
            replace_data(&ours, &theirs)?;
            report(&name);
        }
        Ok(())
    }

    /// Records which daemon has the current copies from now on.
    pub fn hand_to(&self, owner: Side) -> Result<()> {
        for name in self.names(Side::Ours).iter().filter(|name| self.is_pair(name)) {
            let path = self.path(Side::Ours, name).join(OUTDATED);
            match owner {
                Side::Dockerd => mark(&path, b"")?,
                Side::Ours if path.exists() => file::remove(&path)
                    .and_then(|()| file::sync_parent(&path))
                    .map_err(io(path.display()))?,
                Side::Ours => {}
            }
        }
        Ok(())
    }

    fn is_pair(&self, name: &str) -> bool {
        let theirs = self.path(Side::Dockerd, name);
        let origin = fs::read(self.path(Side::Ours, name).join(ORIGIN));
        origin.is_ok_and(|origin| origin == theirs.as_os_str().as_encoded_bytes())
    }

    fn names(&self, side: Side) -> Vec<String> {
        let directories = children(&self.root(side).join("volumes"));
        directories
            .iter()
            .filter(|path| path.join(DATA).is_dir())
            .map(|path| file_name(path))
            .collect()
    }

    fn path(&self, side: Side, name: &str) -> PathBuf {
        self.root(side).join("volumes").join(name)
    }

    fn root(&self, side: Side) -> &Path {
        match side {
            Side::Dockerd => &self.0.from,
            Side::Ours => &self.0.data_root,
        }
    }
}

/// Gives the volume in the directory `to` the files of that in `from`, completely or not at all.
pub(crate) fn replace_data(from: &Path, to: &Path) -> Result<()> {
    let (data, spare) = (to.join(DATA), to.join(SPARE));
    let remove_spare = || if spare.exists() { fs::remove_dir_all(&spare) } else { Ok(()) };
    remove_spare().and_then(|()| fs::create_dir_all(&data)).map_err(io(to.display()))?;
    Tree { from: from.join(DATA), ..Tree::default() }.copy(&spare)?;
    let exchange = || {
        syncfs(File::open(&spare)?)?;
        renameat_with(CWD, &spare, CWD, &data, RenameFlags::EXCHANGE)?;
        file::sync_parent(&data)?;
        remove_spare()
    };
    exchange().map_err(io(data.display()))
}

fn mark(path: &Path, content: &[u8]) -> Result<()> {
    file::replace(path, content, 0o600, Durability::Synced).map_err(io(path.display()))
}

fn is_mount(path: &Path) -> bool {
    let flags = rustix::fs::AtFlags::empty();
    let status = rustix::fs::statx(CWD, path, flags, rustix::fs::StatxFlags::empty());
    status
        .is_ok_and(|status| status.stx_attributes.contains(rustix::fs::StatxAttributes::MOUNT_ROOT))
}
