//! Hides paths from a container, or makes them read-only.

use std::fs::File;
use std::io;
use std::path::Path;

use nix::fcntl::OFlag;
use nix::mount::MsFlags;
use oci_spec::runtime::Mount;
use swarm_files::mount_tree::{MountTree, Submounts};
use swarm_files::root::open_in_root;

use super::mount_point::{self, Missing};
use super::mounts::{ALL_PRIVATE, is_bind, label_option};

const NULL: &str = "/dev/null";

/// What hidden paths are covered with.
pub(super) struct Masks {
    /// The host's `/dev/null`, if a bind replaces the container's. That could be a link, or any file.
    host_null: Option<Mask>,
    /// An empty tmpfs.
    directory: Mask,
}

impl Masks {
    /// The host's files must be in reach.
    pub(super) fn open(mounts: &[Mount], label: Option<&str>) -> io::Result<Self> {
        let null = Path::new(NULL);
        let is_replaced = mounts.iter().any(|it| is_bind(it) && null.starts_with(it.destination()));
        let host_null = is_replaced.then(|| Mask::new(MountTree::bind(null, Submounts::Excluded)?));
        let directory =
            MountTree::create("tmpfs", Path::new("tmpfs"), label_option(label).as_slice())?;
        Ok(Self { host_null: host_null.transpose()?, directory: Mask::new(directory)? })
    }

    /// Hides a path, if it exists.
    pub(super) fn hide(&mut self, root: &MountTree, path: &Path) -> io::Result<()> {
        let Some(place) = find(root, path)? else { return Ok(()) };
        if place.metadata()?.is_dir() {
            return self.directory.cover(&place);
        }
        if let Some(null) = &mut self.host_null {
            return null.cover(&place);
        }
        let null = mount_point::open(root, Path::new(NULL), Missing::Nothing)?;
        MountTree::bind_file(null, Submounts::Excluded)?.attach(&place)
    }
}

struct Mask {
    tree: MountTree,
    /// A tree can be attached once, and copied only afterwards.
    is_attached: bool,
}

impl Mask {
    fn new(tree: MountTree) -> io::Result<Self> {
        // The device still takes writes, but the container can't change its mode or its owner.
        tree.restrict(MsFlags::MS_RDONLY)?;
        tree.set_propagation(ALL_PRIVATE)?;
        Ok(Self { tree, is_attached: false })
    }

    fn cover(&mut self, place: &File) -> io::Result<()> {
        if std::mem::replace(&mut self.is_attached, true) {
            MountTree::bind_file(&self.tree, Submounts::Excluded)?.attach(place)
        } else {
            self.tree.attach(place)
        }
    }
}

/// Makes a path read-only, if it exists.
pub(super) fn make_read_only(root: &MountTree, path: &Path) -> io::Result<()> {
    let Some(place) = find(root, path)? else { return Ok(()) };
    let tree = MountTree::bind_file(&place, Submounts::Included)?;
    tree.restrict(MsFlags::MS_RDONLY)?;
    tree.attach(&place)
}

fn find(root: &MountTree, path: &Path) -> io::Result<Option<File>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match open_in_root(root, path, OFlag::O_PATH) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        opened => Ok(Some(opened?.into())),
    }
}
