//! Extended attributes and writeback.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use rustix::fs::{XattrFlags, lgetxattr, llistxattr, lsetxattr};
use rustix::io::Errno;

/// The kernel's own limit for one value and for a list of names (XATTR_SIZE_MAX, XATTR_LIST_MAX).
const XATTR_BYTES_MAX: usize = 64 * 1024;

/// Sets an attribute on `path` itself, never on a symlink's target.
pub(crate) fn set_xattr(path: &Path, name: &CStr, value: &[u8]) -> io::Result<()> {
    Ok(lsetxattr(path, name, value, XattrFlags::empty())?)
}

/// Copies all attributes of one file to another, except those that the target does not support.
pub fn copy_xattrs(from: &Path, to: &Path) -> io::Result<()> {
    let mut names = vec![0u8; XATTR_BYTES_MAX];
    let length = match llistxattr(from, &mut names[..]) {
        Err(Errno::OPNOTSUPP) => return Ok(()),
        listed => listed?,
    };
    names.truncate(length);
    for name in names.split_inclusive(|byte| *byte == 0) {
        let Ok(name) = CStr::from_bytes_with_nul(name) else { continue };
        if name.to_bytes().starts_with(b"trusted.overlay.") {
            continue;
        }
        let mut value = vec![0u8; XATTR_BYTES_MAX];
        if let Ok(length) = lgetxattr(from, name, &mut value[..])
            && let Err(error) = set_xattr(to, name, &value[..length])
        {
            tracing::debug!(path = %to.display(), ?name, %error, "extended attribute not copied");
        }
    }
    Ok(())
}

/// Starts to write a file to the disk, without waiting. A later flush has less to do, and reports the errors.
#[expect(unsafe_code, reason = "sync_file_range has no safe wrapper among our dependencies")]
pub fn start_writeback(file: &File) {
    // SAFETY: the call takes no pointers.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}
