//! Mounts that are made and changed through descriptors, so that no path can be swapped between two steps.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::path::Path;

use nix::errno::Errno;
use nix::mount::MsFlags;
use rustix::fs::CWD;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags, fsconfig_create,
    fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen, move_mount, open_tree,
};

const UNCHANGED: libc::mount_attr =
    libc::mount_attr { attr_set: 0, attr_clr: 0, propagation: 0, userns_fd: 0 };

const RESTRICTIONS: [(MsFlags, u64); 5] = [
    (MsFlags::MS_RDONLY, libc::MOUNT_ATTR_RDONLY),
    (MsFlags::MS_NOSUID, libc::MOUNT_ATTR_NOSUID),
    (MsFlags::MS_NODEV, libc::MOUNT_ATTR_NODEV),
    (MsFlags::MS_NOEXEC, libc::MOUNT_ATTR_NOEXEC),
    (MsFlags::MS_NODIRATIME, libc::MOUNT_ATTR_NODIRATIME),
];
/// A mount has one of these at most. As in mount(2), the first one wins.
const ACCESS_TIMES: [(MsFlags, u64); 2] = [
    (MsFlags::MS_STRICTATIME, libc::MOUNT_ATTR_STRICTATIME),
    (MsFlags::MS_NOATIME, libc::MOUNT_ATTR_NOATIME),
];

/// Whether a bind includes the mounts below its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Submounts {
    /// As with the option `rbind`.
    Included,
    /// As with the option `bind`.
    Excluded,
}

/// A mount and those below it. A new tree belongs to no namespace, and ends with this value unless it was attached.
#[derive(Debug)]
pub struct MountTree(OwnedFd);

impl MountTree {
    /// The tree that is mounted at a path.
    pub fn at(path: &Path) -> io::Result<Self> {
        Ok(Self(open_tree(CWD, path, OpenTreeFlags::OPEN_TREE_CLOEXEC)?))
    }

    /// A new bind of a path.
    pub fn bind(source: &Path, submounts: Submounts) -> io::Result<Self> {
        Ok(Self(open_tree(CWD, source, bind_flags(submounts))?))
    }

    /// A new bind of an open file of this mount namespace.
    pub fn bind_file(source: impl AsFd, submounts: Submounts) -> io::Result<Self> {
        Ok(Self(open_tree(source, "", bind_flags(submounts) | OpenTreeFlags::AT_EMPTY_PATH)?))
    }

    /// A new mount of a file system. `data` has options such as `size=1m`.
    pub fn create(kind: &str, source: &Path, data: &[String]) -> io::Result<Self> {
        let context = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
        fsconfig_set_string(&context, "source", source)?;
        for option in data.iter().filter(|option| !option.is_empty()) {
            let set = match option.split_once('=') {
                Some((key, value)) => fsconfig_set_string(&context, key, value),
                None => fsconfig_set_flag(&context, option),
            };
            set.map_err(|error| io::Error::new(error.kind(), format!("data: {option}: {error}")))?;
        }
        fsconfig_create(&context)?;
        Ok(Self(fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())?))
    }

    /// Whether a directory is mounted, rather than a file.
    pub fn is_directory(&self) -> io::Result<bool> {
        Ok(nix::sys::stat::fstat(self)?.st_mode & libc::S_IFMT == libc::S_IFDIR)
    }

    /// Mounts a new tree on an open file.
    pub fn attach(&self, mount_point: &File) -> io::Result<()> {
        let flags =
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        Ok(move_mount(self, "", mount_point, "", flags)?)
    }

    /// Adds flags such as `MS_RDONLY`; with `MS_REC`, to the mounts below too. Never lifts a restriction of the source.
    pub fn restrict(&self, flags: MsFlags) -> io::Result<()> {
        let chosen = |(flag, attribute)| flags.contains(flag).then_some(attribute);
        let mut attributes = UNCHANGED;
        attributes.attr_set = RESTRICTIONS.into_iter().filter_map(chosen).sum();
        if let Some(access_time) = ACCESS_TIMES.into_iter().find_map(chosen) {
            attributes.attr_set |= access_time;
            attributes.attr_clr = libc::MOUNT_ATTR__ATIME;
        }
        self.change(&attributes, flags)
    }

    /// Sets a propagation such as `MS_PRIVATE`; with `MS_REC`, of the mounts below too.
    pub fn set_propagation(&self, flags: MsFlags) -> io::Result<()> {
        let propagation = flags.difference(MsFlags::MS_REC).bits();
        self.change(&libc::mount_attr { propagation, ..UNCHANGED }, flags)
    }

    #[expect(unsafe_code, reason = "mount_setattr(2) has no safe wrapper")]
    fn change(&self, attributes: &libc::mount_attr, flags: MsFlags) -> io::Result<()> {
        let depth = if flags.contains(MsFlags::MS_REC) { libc::AT_RECURSIVE } else { 0 };
        // SAFETY: the kernel only reads the string and the structure, which has the given size.
        let result = unsafe {
            libc::syscall(
                libc::SYS_mount_setattr,
                self.0.as_raw_fd(),
                c"".as_ptr(),
                libc::AT_EMPTY_PATH | depth,
                std::ptr::from_ref(attributes),
                size_of_val(attributes),
            )
        };
        Ok(Errno::result(result).map(drop)?)
    }
}

impl AsFd for MountTree {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn bind_flags(submounts: Submounts) -> OpenTreeFlags {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    flags.set(OpenTreeFlags::AT_RECURSIVE, submounts == Submounts::Included);
    flags
}
