//! Reads and sets what a file has besides its content: owner, mode, times and extended attributes.
//!
//! A handle's path in `/proc` leads to the file itself, also for a symbolic link. Looking it up takes longer than most
//! calls, so an open file without extended attributes does without.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{PermissionsExt as _, chown, fchown};
use std::path::Path;

use nix::fcntl::{AT_FDCWD, readlinkat};
use nix::sys::stat::{UtimensatFlags, fstat, futimens, utimensat};
use nix::sys::time::TimeSpec;
use rustix::fs::{
    XattrFlags, flistxattr, getxattr, listxattr, listxattr_query, removexattr, setxattr,
};
use rustix::io::Errno;
use swarm_files::root::through_proc;

use crate::frame::{Attributes, Entry, ExtendedAttribute, Time};
use crate::portable::is_portable;

/// The kernel's limit for one value, and for the list of names (XATTR_SIZE_MAX, XATTR_LIST_MAX).
const XATTR_BYTES_MAX: usize = 64 << 10;

/// Like [`read`], for a regular file that is open.
pub(crate) fn read_of_file(file: &File, entry: &Entry) -> io::Result<Attributes> {
    if has_none(file) { Ok(Attributes::default()) } else { read(file, entry) }
}

pub(crate) fn read(handle: &(impl AsFd + AsRawFd), entry: &Entry) -> io::Result<Attributes> {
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

/// Whether [`apply`] would change nothing but the times of last access and change.
pub(crate) fn are_applied(
    handle: &(impl AsFd + AsRawFd),
    entry: &Entry,
    attributes: &Attributes,
) -> io::Result<bool> {
    Ok(Entry::new(Vec::new(), &fstat(handle)?).mirrors(entry)
        && read(handle, entry)? == *attributes)
}

/// Like [`apply`], for a regular file that is open.
pub(crate) fn apply_to_file(file: &File, entry: &Entry, attributes: &Attributes) -> io::Result<()> {
    if !attributes.extended.is_empty() || !has_none(file) {
        return apply(file, entry, attributes);
    }
    fchown(file, Some(entry.uid), Some(entry.gid))?;
    file.set_permissions(Permissions::from_mode(entry.mode))?;
    Ok(futimens(file, &timespec(entry.accessed), &timespec(entry.modified))?)
}

/// The owner comes first, since a change of it clears set-user-ID and capabilities.
pub(crate) fn apply(
    handle: &impl AsRawFd,
    entry: &Entry,
    attributes: &Attributes,
) -> io::Result<()> {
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

pub(crate) fn set_times(handle: &impl AsRawFd, entry: &Entry) -> io::Result<()> {
    let [accessed, modified] = [entry.accessed, entry.modified].map(timespec);
    Ok(utimensat(
        AT_FDCWD,
        &through_proc(handle),
        &accessed,
        &modified,
        UtimensatFlags::FollowSymlink,
    )?)
}

fn timespec(time: Time) -> TimeSpec {
    TimeSpec::new(time.seconds, time.nanos.into())
}

fn has_none(file: &File) -> bool {
    // Any name would exceed this buffer.
    matches!(flistxattr(file, &mut [0u8; 1][..]), Ok(0) | Err(Errno::OPNOTSUPP))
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
