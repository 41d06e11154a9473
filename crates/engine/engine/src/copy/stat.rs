//! Finds the path that a client names, and describes it as Go's `os.FileInfo` does.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use swarm_archive::tarball::inside;
use swarm_base::calendar;
use swarm_docker_values::copy::PathStat;
use swarm_docker_values::timestamp;
use swarm_files::root::Root;

use crate::mounts::destination::Destinations;

/// Opens a path with `O_PATH`. A link at its end is followed only if `/` or `/.` comes after it.
pub(super) fn find(root: &Root, path: &str) -> io::Result<(File, PathStat)> {
    let clean = inside(Path::new(path));
    let means_content = path.trim_end_matches('/').rsplit('/').next() == Some(".");
    let last =
        if means_content || path.ends_with('/') { OFlag::O_DIRECTORY } else { OFlag::O_NOFOLLOW };
    let file = File::from(root.open_in(&clean, OFlag::O_PATH | last)?);
    let status = file.metadata()?;
    let name = match clean.file_name() {
        _ if means_content => ".".into(),
        Some(name) => name.to_string_lossy(),
        None => "/".into(),
    };
    let target = status.is_symlink().then(|| Destinations::new(root).resolve(&clean));
    let mtime = calendar::from_unix(status.mtime(), status.mtime_nsec());
    let mtime = mtime.and_then(calendar::format_rfc3339);
    let stat = PathStat {
        name: name.into_owned(),
        size: status.len(),
        mode: go_mode(status.mode()),
        mtime: mtime.unwrap_or_else(|| timestamp::ZERO.to_owned()),
        link_target: target.transpose()?.unwrap_or_default().to_string_lossy().into_owned(),
    };
    Ok((file, stat))
}

/// Follows all links in a path, which must exist.
pub(super) fn resolve(root: &Root, path: &Path) -> io::Result<PathBuf> {
    let clean = inside(path);
    root.open_in(&clean, OFlag::O_PATH)?;
    Destinations::new(root).resolve(&clean)
}

fn go_mode(mode: u32) -> u32 {
    let kind = match mode & libc::S_IFMT {
        libc::S_IFDIR => 1 << 31,
        libc::S_IFLNK => 1 << 27,
        libc::S_IFBLK => 1 << 26,
        libc::S_IFCHR => (1 << 26) | (1 << 21),
        libc::S_IFIFO => 1 << 25,
        libc::S_IFSOCK => 1 << 24,
        _ => 0,
    };
    let special = [(libc::S_ISUID, 1 << 23), (libc::S_ISGID, 1 << 22), (libc::S_ISVTX, 1 << 20)];
    let special = special.iter().filter(|(unix, _)| mode & unix != 0);
    special.fold(kind | (mode & 0o777), |all, (_, go)| all | go)
}
