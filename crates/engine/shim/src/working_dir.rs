//! The container's working directory: creates it if it is missing, even inside the container's mounts, and enters it.

use std::io;
use std::path::Path;

use nix::fcntl::OFlag;
use swarm_files::root::Root;

/// Enters a directory of the container that this process is in. Does not follow links in `/proc`: they could lead to a
/// directory of the host that the runtime has open.
pub(super) fn enter(directory: &Path) -> io::Result<()> {
    let root = Root::open(Path::new("/"))?;
    root.create_dir_all(directory)?;
    let directory = root.open_in(directory, OFlag::O_PATH | OFlag::O_DIRECTORY)?;
    Ok(nix::unistd::fchdir(&directory)?)
}

/// Enters a directory of a container that runs. As in runc, a link in `/proc` may lead there, but not out of the
/// container.
pub(super) fn enter_existing(directory: &Path) -> io::Result<()> {
    std::env::set_current_dir(directory)?;
    // A directory outside the root has no absolute path.
    match std::env::current_dir() {
        Ok(path) if path.is_absolute() => Ok(()),
        _ => Err(io::Error::other("it is outside the container's root")),
    }
}
