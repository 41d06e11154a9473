//! Applies an archive member's attributes to its file: owner, mode, times and extended attributes.

use std::ffi::CString;
use std::fs::File;
use std::io;

use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::sys::stat::{Mode, UtimensatFlags, fchmod, futimens, utimensat};
use nix::unistd::{Gid, Uid, fchown, fchownat};
use tar::EntryType;

use super::beneath::Place;
use super::sys::set_xattr;
use crate::tarball::Member;

/// Attributes that control overlayfs. An archive that could set them could graft any directory into an image.
const FOREIGN_XATTRS: [&[u8]; 2] = [b"trusted.overlay.", b"user.overlay."];

/// Like [`apply`] for a regular file that is still open, which saves looking it up several times.
pub(super) fn apply_to_file(member: &Member, place: &Place, file: &File) -> io::Result<()> {
    if !member.xattrs.is_empty() {
        return apply(member, place);
    }
    fchown(file, Some(Uid::from_raw(member.uid)), Some(Gid::from_raw(member.gid)))?;
    fchmod(file, Mode::from_bits_truncate(member.mode))?;
    Ok(futimens(file, &member.modified, &member.modified)?)
}

/// Applies the attributes to the file created at `place`. The owner comes first, as chown clears set-user-ID and
/// capabilities; then mode, extended attributes and times.
pub fn apply(member: &Member, place: &Place) -> io::Result<()> {
    let name = place.name();
    let uid = Uid::from_raw(member.uid);
    let gid = Gid::from_raw(member.gid);
    fchownat(place.directory(), name, Some(uid), Some(gid), AtFlags::AT_SYMLINK_NOFOLLOW)?;
    if member.kind != EntryType::Symlink {
        place.set_mode(Mode::from_bits_truncate(member.mode))?;
    }
    for (name, value) in &member.xattrs {
        if FOREIGN_XATTRS.iter().any(|prefix| name.starts_with(prefix)) {
            continue;
        }
        match set_xattr(&place.through_proc(), &CString::new(name.as_slice())?, value) {
            Ok(()) => {}
            Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EPERM)) => {
                let name = String::from_utf8_lossy(name);
                tracing::debug!(?name, %error, "extended attribute of a layer not kept");
            }
            Err(error) => return Err(error),
        }
    }
    // Set the access time as well.
    let path = place.through_proc();
    let time = member.modified;
    Ok(utimensat(AT_FDCWD, &path, &time, &time, UtimensatFlags::NoFollowSymlink)?)
}
