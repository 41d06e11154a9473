//! The mounts that the shim makes itself, once the container is otherwise complete.
//!
//! - A mount inside a bind or a volume. Another container may put a link in its way, and libcontainer would follow that
//!   onto `/` or `/proc`. Here no link is followed.
//! - `-v /dev:/dev` and the mounts below it. libcontainer adds its own nodes and links to whatever is mounted there, even
//!   to the host's `/dev`. So it gets a fresh one as usual, which the user's then replaces.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Component, Path};
use std::sync::Arc;

use libcontainer::oci_spec::runtime::Mount;
use libcontainer::rootfs::utils::parse_mount;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::stat::{Mode, SFlag, fstat, mkdirat, mknodat};
use nix::unistd::{Gid, Uid, fchdir, setfsgid, setfsuid};

use super::bundle::ShimConfig;
use super::{propagation, sys};

const DEV: &str = "/dev";
const CONSOLE: &str = "/dev/console";

/// The mounts, parents before children.
#[derive(Clone, Default)]
pub(super) struct LateMounts {
    /// Each with the clone of its source, unless it is a tmpfs.
    mounts: Vec<(Mount, Option<Arc<OwnedFd>>)>,
    /// Whether to mount the container's terminal as its console.
    tty: bool,
    /// The SELinux label of a tmpfs.
    label: Option<String>,
}

/// What to create where a mount point is missing.
#[derive(Clone, Copy)]
enum Missing {
    Directory,
    File,
    Nothing,
}

impl LateMounts {
    /// Opens the sources, in the host's mount namespace.
    pub(super) fn open(config: &ShimConfig) -> io::Result<Self> {
        let mounts = config.late_mounts.iter().map(|mount| {
            let source = mount.source().as_ref().filter(|_| mount.typ().as_deref() == Some("bind"));
            let options = mount.options().as_deref().unwrap_or_default();
            let tree = source.map(|source| propagation::clone_source(source, options));
            Ok((mount.clone(), tree.transpose()?.map(Arc::new)))
        });
        let mounts = mounts.collect::<io::Result<_>>()?;
        Ok(Self { mounts, tty: config.tty, label: config.mount_label.clone() })
    }

    /// Makes the mounts, inside the container and with all capabilities. Changes the working directory.
    pub(super) fn apply(&self) -> io::Result<()> {
        if self.mounts.is_empty() {
            return Ok(());
        }
        // This process has the container's user already, but mount points belong to root.
        let user = setfsuid(Uid::from_raw(0));
        let group = setfsgid(Gid::from_raw(0));
        let mounted = self.mount_all();
        let _ = (setfsuid(user), setfsgid(group));
        // A change from root to another user clears the capabilities that concern files.
        mounted.and(sys::raise_capabilities())
    }

    fn mount_all(&self) -> io::Result<()> {
        let mut console = None;
        if self.mounts.iter().any(|(mount, _)| mount.destination() == Path::new(DEV)) {
            console = self.tty.then(|| propagation::clone_mount(Path::new(CONSOLE))).transpose()?;
            umount2(DEV, MntFlags::MNT_DETACH)?;
        }
        for (mount, tree) in &self.mounts {
            let mounted = match tree {
                Some(tree) => mount_tree(mount, tree),
                None => mount_tmpfs(mount, self.label.as_deref()),
            };
            let source = mount.source().clone().unwrap_or_default();
            let destination = mount.destination();
            let failed = |error| format!("{source:?} to rootfs at {destination:?}: {error}");
            mounted.map_err(|error| io::Error::other(failed(error)))?;
        }
        console.map_or(Ok(()), |terminal| mount_console(&terminal))
    }
}

fn mount_tree(mount: &Mount, tree: &OwnedFd) -> io::Result<()> {
    let is_directory = fstat(tree)?.st_mode & libc::S_IFMT == libc::S_IFDIR;
    let missing = if is_directory { Missing::Directory } else { Missing::File };
    let point = mount_point(mount.destination(), missing)?;
    if point.metadata()?.is_dir() != is_directory {
        let hint = "Are you trying to mount a directory onto a file (or vice-versa)?";
        return Err(io::Error::other(format!("not a directory: {hint}")));
    }
    propagation::attach(tree, &point)?;
    propagation::set_on_tree(tree, mount)
}

fn mount_tmpfs(tmpfs: &Mount, label: Option<&str>) -> io::Result<()> {
    let mut options = parse_mount(tmpfs).map_err(io::Error::other)?;
    options.data.extend(label.map(|label| format!("context=\"{label}\"")));
    // With one of these flags, the call would only change the propagation of an existing mount.
    let propagation =
        MsFlags::MS_PRIVATE | MsFlags::MS_SLAVE | MsFlags::MS_SHARED | MsFlags::MS_UNBINDABLE;
    let flags = options.flags.bits() & !(propagation | MsFlags::MS_REC).bits();
    let flags = MsFlags::from_bits_retain(flags);
    let data = options.data.join(",");
    fchdir(mount_point(tmpfs.destination(), Missing::Directory)?)?;
    mount(Some("tmpfs"), ".", Some("tmpfs"), flags, Some(data.as_str()))
        .map_err(|error| io::Error::other(format!("data: {data}: {}", error.desc())))?;
    // Below a shared mount it has become shared. The working directory is still the directory that it covers.
    fchdir(mount_point(tmpfs.destination(), Missing::Nothing)?)?;
    Ok(mount(None::<&str>, ".", None::<&str>, MsFlags::MS_PRIVATE, None::<&str>)?)
}

/// Mounts the terminal on the console of the user's `/dev`, if that has one.
fn mount_console(terminal: &OwnedFd) -> io::Result<()> {
    let Ok(point) = mount_point(Path::new(CONSOLE), Missing::Nothing) else { return Ok(()) };
    let kind = point.metadata()?.file_type();
    if kind.is_file() || kind.is_char_device() {
        propagation::attach(terminal, &point)
    } else {
        Ok(())
    }
}

/// Opens a path that the daemon has found to be free of links.
fn mount_point(path: &Path, missing: Missing) -> io::Result<File> {
    let names = path.components().filter(|part| matches!(part, Component::Normal(_)));
    let mut names = names.map(Component::as_os_str).peekable();
    let mut place = File::open("/")?;
    while let Some(name) = names.next() {
        let missing = match (missing, names.peek()) {
            (Missing::File, Some(_)) => Missing::Directory,
            _ => missing,
        };
        place = open_entry(&place, name, missing)?;
        if place.metadata()?.is_symlink() {
            return Err(io::Error::other(format!("{name:?} has become a symbolic link")));
        }
    }
    Ok(place)
}

fn open_entry(directory: &File, name: &OsStr, missing: Missing) -> io::Result<File> {
    let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let open = || openat(directory, name, flags, Mode::empty());
    let mode = Mode::from_bits_truncate;
    let created = match (open(), missing) {
        (Err(Errno::ENOENT), Missing::Directory) => mkdirat(directory, name, mode(0o755)),
        (Err(Errno::ENOENT), Missing::File) => {
            mknodat(directory, name, SFlag::S_IFREG, mode(0o644), 0)
        }
        (opened, _) => return Ok(opened?.into()),
    };
    match created {
        // Another container may start at the same time.
        Ok(()) | Err(Errno::EEXIST) => Ok(open()?.into()),
        Err(error) => Err(error.into()),
    }
}
