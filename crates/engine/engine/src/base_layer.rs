//! The lowest layer of every container: files that Docker provides even if the image lacks them.
//!
//! It lies below the image, so the image's own files win. It belongs to no container, so it never shows up as a change.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::Path;

use swarm_archive::tarball::inside;
use swarm_files::root::Root;

const DIRECTORIES: [&str; 6] = ["dev", "dev/pts", "dev/shm", "etc", "proc", "sys"];
const KERNEL_DIRECTORIES: [&str; 3] = ["dev", "proc", "sys"];
/// Mostly mount points. Programs recognise Docker containers by the first one.
const FILES: [&str; 5] =
    [".dockerenv", "dev/console", "etc/hostname", "etc/hosts", "etc/resolv.conf"];
/// Target and path of the link in which old programs look up mounts.
const MTAB: (&str, &str) = ("/proc/mounts", "etc/mtab");

/// Creates the parts of the layer that are missing.
pub(crate) fn create(directory: &Path) -> io::Result<()> {
    let inside = DIRECTORIES.iter().map(|name| directory.join(name));
    for path in [directory.to_owned()].into_iter().chain(inside) {
        DirBuilder::new().recursive(true).mode(0o755).create(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o755))?;
    }
    for name in FILES {
        let file = File::options().create(true).append(true).open(directory.join(name))?;
        file.set_permissions(Permissions::from_mode(0o755))?;
    }
    match symlink(MTAB.0, directory.join(MTAB.1)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// Removes what a root has in the way of the mounts of every container, as Docker does. A runtime would follow a link at
/// `/dev` on the host. Links in `/etc` stay unless they lead into the kernel's file systems. The container must not run.
pub(crate) fn clear_mount_points(rootfs: &Path) -> io::Result<()> {
    for name in KERNEL_DIRECTORIES.into_iter().chain(["etc"]) {
        let path = rootfs.join(name);
        let is_in_way = |kind: Metadata| !(kind.is_dir() || (name == "etc" && kind.is_symlink()));
        if path.symlink_metadata().is_ok_and(is_in_way) {
            fs::remove_file(&path)?;
            DirBuilder::new().mode(0o755).create(&path)?;
        }
    }
    let root = Root::open(rootfs)?;
    for path in FILES.iter().filter(|name| name.starts_with("etc/")).map(Path::new) {
        let target =
            root.read_link(path).ok().flatten().map(|it| inside(&Path::new("etc").join(it)));
        if target
            .is_some_and(|target| KERNEL_DIRECTORIES.iter().any(|name| target.starts_with(name)))
        {
            root.remove_file(path)?;
        }
    }
    Ok(())
}
