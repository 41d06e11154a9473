//! Reads and sets what a file has besides its content: owner, mode, times and extended attributes.
//!
//! All calls go through a handle's path in `/proc`, which leads to the file itself, also for a symbolic link.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::Path;

use nix::fcntl::{AT_FDCWD, readlinkat};
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use rustix::fs::{XattrFlags, getxattr, listxattr, listxattr_query, removexattr, setxattr};
use rustix::io::Errno;
use swarm_files::root::through_proc;

use crate::frame::{Attributes, Entry, ExtendedAttribute, Time};
use crate::portable::is_portable;

/// The kernel's limit for one value, and for the list of names (XATTR_SIZE_MAX, XATTR_LIST_MAX).
const XATTR_BYTES_MAX: usize = 64 << 10;

pub(crate) fn read(handle: &OwnedFd, entry: &Entry) -> io::Result<Attributes> {
    let path = through_proc(handle);
    let mut attributes = Attributes::default();
    for name in names(&path)? {
        let mut buffer = vec![0; XATTR_BYTES_MAX];
        let length = match getxattr(&path, &*name, &mut buffer[..]) {
            // The container has removed it since it was listed.
            Err(Errno::NODATA) => continue,
            length => length?,
        };
        attributes.extended.push(ExtendedAttribute { name, value: buffer[..length].to_vec() });
    }
    if entry.is_symlink() {
        attributes.target = readlinkat(handle, "")?.into_encoded_bytes();
    }
    Ok(attributes)
}

/// The owner comes first, since a change of it clears set-user-ID and capabilities.
pub(crate) fn apply(handle: &OwnedFd, entry: &Entry, attributes: &Attributes) -> io::Result<()> {
    let path = through_proc(handle);
    chown(&path, Some(entry.uid), Some(entry.gid))?;
    // The file may have attributes from an earlier pass, or access lists from its directory.
    for name in names(&path)? {
        removexattr(&path, &*name).map_err(|errno| failed(&name, errno))?;
    }
    for ExtendedAttribute { name, value } in &attributes.extended {
        if is_portable(name) {
            setxattr(&path, &**name, value, XattrFlags::empty())
                .map_err(|errno| failed(name, errno))?;
        }
    }
    if !entry.is_symlink() {
        fs::set_permissions(&path, Permissions::from_mode(entry.mode))?;
    }
    set_times(handle, entry)
}

pub(crate) fn set_times(handle: &OwnedFd, entry: &Entry) -> io::Result<()> {
    let timespec = |time: Time| TimeSpec::new(time.seconds, time.nanos.into());
    let [accessed, modified] = [entry.accessed, entry.modified].map(timespec);
    Ok(utimensat(
        AT_FDCWD,
        &through_proc(handle),
        &accessed,
        &modified,
        UtimensatFlags::FollowSymlink,
    )?)
}

/// Names the attribute, since a file system may lack a whole kind, as ZFS lacks access lists by default.
fn failed(name: &[u8], errno: Errno) -> io::Error {
    io::Error::new(errno.kind(), format!("attribute {}: {errno}", name.escape_ascii()))
}

fn names(path: &Path) -> io::Result<Vec<Vec<u8>>> {
    // Most files have none, and need no buffer. With an empty one, `listxattr` would always return 0.
    if matches!(listxattr_query(path), Ok(0) | Err(Errno::OPNOTSUPP)) {
        return Ok(Vec::new());
    }
    let mut list = vec![0; XATTR_BYTES_MAX];
    let length = listxattr(path, &mut list[..])?;
    let names = list[..length].split(|byte| *byte == 0);
    Ok(names.filter(|name| is_portable(name)).map(<[u8]>::to_vec).collect())
}
