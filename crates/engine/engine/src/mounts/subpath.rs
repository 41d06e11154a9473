//! `volume-subpath`: a container gets a directory or file inside a volume instead of the whole volume.
//!
//! Other containers can change the volume, and could replace the path with a link to the host. So the path is opened
//! beneath the volume, and what was opened is *pinned*: bound to a place that only the daemon controls. The runtime
//! mounts the pin. Mirrors moby's `safepath`.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Component, Path, PathBuf};

use nix::fcntl::{OFlag, ResolveFlag};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::{aside, user_path};
use swarm_files::root::{open_resolved, through_proc};

use super::Mounts;
use crate::container::ContainerId;

/// Whether a path is relative and stays below its start, judged by its text.
pub(super) fn is_local(path: &Path) -> bool {
    let step = |depth: usize, component| match component {
        Component::Normal(_) => Some(depth + 1),
        Component::CurDir => Some(depth),
        Component::ParentDir => depth.checked_sub(1),
        Component::RootDir | Component::Prefix(_) => None,
    };
    path.components().try_fold(0, step).is_some()
}

/// Opens a path in a volume's directory. Links are followed as long as they stay in the volume.
pub(crate) fn open(volume: &Path, subpath: &Path) -> Result<OwnedFd> {
    let base = user_path::open(volume).map_err(io_error(volume.display()))?;
    open_resolved(&base, subpath, OFlag::O_PATH, ResolveFlag::RESOLVE_BENEATH).map_err(|error| {
        let path = volume.join(subpath);
        Error::invalid(match error.raw_os_error() {
            Some(libc::EXDEV) => {
                format!("path concatenation escapes the base directory: {}", path.display())
            }
            _ => format!("cannot access path {}: {error}", path.display()),
        })
    })
}

impl Mounts {
    /// Pins the subpath of the container's mount with this index, and returns the pin.
    pub(super) fn pin_subpath(
        &self,
        id: &ContainerId,
        index: usize,
        source: &OwnedFd,
    ) -> Result<PathBuf> {
        let directory = self.pin_directory(id);
        let pin = directory.join(index.to_string());
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        made.and_then(|()| bind(source, &pin)).map_err(io_error("mounting a volume's subpath"))?;
        Ok(pin)
    }

    /// Removes the container's pins. A container that has started no longer needs them.
    pub(crate) fn unpin_subpaths(&self, id: &ContainerId) {
        let directory = self.pin_directory(id);
        #[allow(clippy::disallowed_methods, reason = "the directory is the daemon's own")]
        let Ok(mut pins) = fs::read_dir(&directory) else { return };
        let removed = aside(|| pins.try_for_each(|pin| unbind(&pin?.path())));
        if let Err(error) = removed.and_then(|()| fs::remove_dir(&directory)) {
            tracing::warn!(container.id = %id, %error, "unmounting a subpath failed");
        }
    }

    fn pin_directory(&self, id: &ContainerId) -> PathBuf {
        self.machine.config.exec_root.join("subpaths").join(id.as_str())
    }
}

fn bind(source: &OwnedFd, pin: &Path) -> io::Result<()> {
    // A daemon that was killed during a start has left its pin.
    if user_path::exists(pin) {
        unbind(pin)?;
    }
    let source = through_proc(source);
    if user_path::is_dir(&source) {
        fs::create_dir(pin)?
    } else {
        drop(File::create_new(pin)?)
    }
    Ok(mount(Some(&source), pin, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
}

/// Never removes recursively: a pin that is still mounted has the volume's data.
fn unbind(pin: &Path) -> io::Result<()> {
    let _ = umount2(pin, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
    if user_path::is_dir(pin) { fs::remove_dir(pin) } else { fs::remove_file(pin) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_subpath_stays_in_its_volume() {
        for (path, expect) in [("a/b", true), ("./a/../b", true), ("a/../..", false), ("/a", false)]
        {
            assert_eq!(is_local(Path::new(path)), expect, "{path}");
        }
        let volume = tempfile::tempdir().expect("a directory");
        fs::create_dir(volume.path().join("inner")).expect("a directory");
        for (link, target) in [("near", "inner"), ("up", ".."), ("absolute", "/")] {
            symlink(target, volume.path().join(link)).expect("a link");
        }
        let refusal = |path: &str| open(volume.path(), path.as_ref()).err().map(|e| e.to_string());
        assert_eq!((refusal("inner"), refusal("near")), (None, None));
        for (path, expect) in [
            ("up", "path concatenation escapes"),
            ("absolute/tmp", "path concatenation escapes"),
            ("missing", "cannot access path"),
        ] {
            assert!(refusal(path).is_some_and(|text| text.starts_with(expect)), "{path}");
        }
    }
}
