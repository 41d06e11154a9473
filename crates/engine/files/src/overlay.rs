//! A container's root file system: an overlay of its image's layers, which belong to the image store and are only read.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_base::error::{Result, io as io_error};

use crate::tree_removal::remove_tree;

/// The kernel reads one page of mount options, including the terminating zero.
const OPTIONS_BYTES_MAX: usize = 4095;

/// The directories of one container's overlay.
#[derive(Debug, Clone)]
pub struct Overlay {
    directory: PathBuf,
    /// Appended to the options of the mount.
    extra_options: String,
}

impl Overlay {
    /// The overlay in `directory`.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, extra_options: String::new() }
    }

    /// The same overlay, with the mount option that gives all of its files an SELinux label.
    pub fn labelled(self, label_option: Option<String>) -> Self {
        Self { extra_options: label_option.unwrap_or_default(), ..self }
    }

    /// The mount point of the merged root file system.
    pub fn merged(&self) -> PathBuf {
        self.directory.join("merged")
    }

    /// The layer that the container writes to.
    pub fn upper(&self) -> PathBuf {
        self.directory.join("upper")
    }

    /// The working directory that overlayfs needs.
    pub fn work(&self) -> PathBuf {
        self.directory.join("work")
    }

    /// Creates the directories.
    pub fn create(&self) -> Result<()> {
        for directory in [self.upper(), self.work(), self.merged()] {
            fs::create_dir_all(&directory).map_err(io_error(directory.display()))?;
        }
        Ok(())
    }

    /// Mounts the image's layers (top first) below the container's own. Does nothing if they are mounted already.
    pub fn mount(&self, layers: &[PathBuf]) -> Result<PathBuf> {
        let merged = self.merged();
        if is_mount_point(&merged).map_err(io_error(merged.display()))? {
            return Ok(merged);
        }
        let options = self.options(layers);
        let mounted = if options.len() <= OPTIONS_BYTES_MAX {
            let kind = Some("overlay");
            mount(kind, &merged, kind, MsFlags::empty(), Some(options.as_str())).map_err(Into::into)
        } else {
            let layers: io::Result<Vec<File>> = layers.iter().map(File::open).collect();
            let directories = [self.upper(), self.work(), merged.clone()];
            layers.and_then(|layers| mount_open_layers(&layers, &directories, &self.extra_options))
        };
        mounted.map_err(io_error(format_args!("mounting {}", merged.display())))?;
        Ok(merged)
    }

    /// Unmounts the root file system. Does nothing if it is not mounted.
    pub fn unmount(&self) -> Result<()> {
        match umount2(&self.merged(), MntFlags::MNT_DETACH) {
            Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
            Err(e) => {
                Err(io_error(format_args!("unmounting {}", self.directory.display()))(e.into()))
            }
        }
    }

    /// Unmounts the overlay and removes its directories.
    pub fn remove(&self) -> Result<()> {
        self.unmount()?;
        match remove_tree(&self.directory) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                Err(io_error(self.directory.display())(e))
            }
            _ => Ok(()),
        }
    }

    fn options(&self, layers: &[PathBuf]) -> String {
        // An image without layers still needs one lower directory.
        let own = [self.directory.clone()];
        let layers = if layers.is_empty() { &own[..] } else { layers };
        let lower: Vec<String> = layers.iter().map(|l| escape(l)).collect();
        let upper = escape(&self.upper());
        let work = escape(&self.work());
        format!(
            "lowerdir={},upperdir={upper},workdir={work}{}",
            lower.join(":"),
            self.extra_options
        )
    }
}

/// Mounts an overlay of open `layers`, top first, with the upper directory, the work directory and the mount point in
/// `directories`. `more` is appended to the options.
///
/// The options must fit in a page. So a thread with a working directory of its own names the directories by their
/// descriptors.
pub fn mount_open_layers(
    layers: &[File],
    directories: &[PathBuf; 3],
    more: &str,
) -> io::Result<()> {
    let [upper, work, point] = directories.each_ref().map(File::open);
    let upper = upper?;
    let work = work?;
    let point = point?;
    let number = |directory: &File| directory.as_raw_fd().to_string();
    let lower = layers.iter().map(number).collect::<Vec<_>>().join(":");
    let options =
        format!("lowerdir={lower},upperdir={},workdir={}{more}", number(&upper), number(&work));
    if options.len() > OPTIONS_BYTES_MAX {
        return Err(io::Error::other(format!("the image has too many layers: {}", layers.len())));
    }
    let attempt = || {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS)?;
        nix::unistd::chdir("/proc/self/fd")?;
        let kind = Some("overlay");
        mount(kind, number(&point).as_str(), kind, MsFlags::empty(), Some(options.as_str()))
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, attempt)?;
        Ok(thread.join().map_err(|_| io::Error::other("the thread has panicked"))??)
    })
}

/// Escapes the separators of overlay's mount options, colon and comma, which a path may contain.
pub fn escape(path: &Path) -> String {
    let text = path.to_string_lossy();
    text.replace('\\', "\\\\").replace(':', "\\:").replace(',', "\\,")
}

/// Whether something is mounted on a directory.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt;
    let parent = path.parent().unwrap_or(path);
    Ok(fs::metadata(path)?.dev() != fs::metadata(parent)?.dev())
}
