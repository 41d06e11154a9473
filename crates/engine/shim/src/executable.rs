//! Protects the daemon's own executable from containers, which only see it through a file that can't be written.
//!
//! Our executable starts the first process of a container, every exec and every health check. Until that process
//! executes another program, `/proc/self/exe` in the container leads to our file, and an image can arrange to keep it
//! open. So these processes run from a read-only overlay of the file's directory. No mount namespace contains this
//! overlay, and it has no writable layer that a remount could enable. If the kernel refuses the overlay, or the file is
//! itself a bind mount, they run from a sealed copy in memory.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{FcntlArg, OFlag, ResolveFlag, SealFlag, fcntl};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::memfd::{MFdFlags, memfd_create};
use swarm_base::error::{Result, io as io_error};
use swarm_files::overlay::{escape, is_mount_point};
use swarm_files::root::open_resolved;

/// An executable that can be run but not written.
#[derive(Debug)]
pub struct ReadOnlyExecutable {
    file: File,
    original: HostFile,
}

impl ReadOnlyExecutable {
    /// Protects `executable`, with `directory` as a temporary mount point.
    pub fn open(executable: &Path, directory: &Path) -> Result<Self> {
        let original = HostFile::of(executable).map_err(io_error(executable.display()))?;
        let file = match open_in_overlay(executable, directory) {
            Ok(file) => file,
            Err(error) => {
                tracing::warn!(%error, "no read-only mount of the executable; using a copy in memory");
                sealed_copy(executable).map_err(io_error(executable.display()))?
            }
        };
        Ok(Self { file, original })
    }

    /// The path by which a child of this process can execute it.
    pub fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.file.as_raw_fd()))
    }

    /// The file on the host, for processes that no container can reach.
    pub fn original(&self) -> &HostFile {
        &self.original
    }
}

impl AsFd for ReadOnlyExecutable {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// A file on the host that may have been replaced since.
///
/// Processes that run from the protected file do not keep the original busy, so it could be overwritten in place while
/// they run. The keeper prevents that for shims. Other processes that outlive the daemon run from the original.
#[derive(Debug)]
pub struct HostFile {
    path: PathBuf,
    device: u64,
    inode: u64,
}

impl HostFile {
    fn of(path: &Path) -> io::Result<Self> {
        let metadata = std::fs::metadata(path)?;
        Ok(Self { path: path.to_owned(), device: metadata.dev(), inode: metadata.ino() })
    }

    /// Opens the file, unless its path leads to a different file by now.
    pub fn open(&self) -> Option<File> {
        let file = File::open(&self.path).ok()?;
        let metadata = file.metadata().ok()?;
        (metadata.dev() == self.device && metadata.ino() == self.inode).then_some(file)
    }
}

fn open_in_overlay(executable: &Path, directory: &Path) -> io::Result<File> {
    let invalid = || io::Error::from(io::ErrorKind::InvalidInput);
    let executable = executable.canonicalize()?;
    let parent = executable.parent().ok_or_else(invalid)?;
    let name = executable.file_name().ok_or_else(invalid)?;
    // An overlay shows no mounts, so it would have the file that lies below this one.
    let opened_parent = File::open(parent)?;
    open_resolved(&opened_parent, Path::new(name), OFlag::O_PATH, ResolveFlag::RESOLVE_NO_XDEV)?;
    std::fs::create_dir_all(directory)?;
    // A daemon that was killed at this point left its mount behind.
    while is_mount_point(directory)? {
        umount2(directory, MntFlags::MNT_DETACH)?;
    }
    let flags = MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    // An overlay without a writable layer needs two lower layers. The second is empty and in its own file system, since
    // `directory` may lie below `parent`, and layers must not contain each other.
    mount(Some("tmpfs"), directory, Some("tmpfs"), flags, Some("size=0"))?;
    let options = format!("lowerdir={}:{}", escape(parent), escape(directory));
    let mounted = mount(Some("overlay"), directory, Some("overlay"), flags, Some(options.as_str()));
    let opened = match mounted {
        Ok(()) => {
            let opened = File::open(directory.join(name));
            // The open file keeps the mount alive, and nothing else can reach it.
            umount2(directory, MntFlags::MNT_DETACH)?;
            opened
        }
        Err(error) => Err(error.into()),
    };
    umount2(directory, MntFlags::MNT_DETACH)?;
    opened
}

fn sealed_copy(executable: &Path) -> io::Result<File> {
    let memory: OwnedFd =
        memfd_create(c"swarm", MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING)?;
    let mut copy = File::from(memory);
    io::copy(&mut File::open(executable)?, &mut copy)?;
    let seals = SealFlag::F_SEAL_SEAL
        | SealFlag::F_SEAL_SHRINK
        | SealFlag::F_SEAL_GROW
        | SealFlag::F_SEAL_WRITE;
    fcntl(&copy, FcntlArg::F_ADD_SEALS(seals))?;
    // A file that is open for writing can't be executed, so keep only a second, read-only file description.
    File::open(format!("/proc/self/fd/{}", copy.as_raw_fd()))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::process::Command;

    use super::*;

    /// Checks that the file runs and can't be written.
    fn check(file: &File) {
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let output = Command::new(&path).arg("3").output().expect("it runs");
        assert!(output.status.success());
        let written = File::options().write(true).open(&path).and_then(|mut f| f.write_all(b"x"));
        assert!(written.is_err());
    }

    #[test]
    fn a_copy_in_memory_runs_and_cannot_be_written() {
        check(&sealed_copy(Path::new("/bin/true")).expect("a copy"));
    }

    #[test]
    fn a_replaced_file_is_not_opened() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("program");
        std::fs::write(&path, "old").expect("write");
        let file = HostFile::of(&path).expect("file");
        assert!(file.open().is_some());
        let new = directory.path().join("new");
        std::fs::write(&new, "new").expect("write");
        std::fs::rename(&new, &path).expect("rename");
        assert!(file.open().is_none());
    }

    #[test]
    fn an_overlay_runs_and_cannot_be_written() {
        if !swarm_testkit::require_root() {
            return;
        }
        let directory = tempfile::tempdir().expect("directory");
        let mount = directory.path().join("a:b,c");
        let neighbour = directory.path().join("true");
        std::fs::copy("/bin/true", &neighbour).expect("a copy");
        for executable in [Path::new("/bin/true"), &neighbour] {
            check(&open_in_overlay(executable, &mount).expect("an overlay"));
            assert!(!is_mount_point(&mount).expect("directory"));
        }

        let bound = directory.path().join("bound");
        std::fs::write(&bound, "").expect("an empty file");
        nix::mount::mount(Some(&neighbour), &bound, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .expect("a bind mount");
        let protected = ReadOnlyExecutable::open(&bound, &mount);
        umount2(&bound, MntFlags::MNT_DETACH).expect("unmount");
        check(&protected.expect("a copy").file);
    }
}
