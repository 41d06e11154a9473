//! Deletions: translates the image format's marker files to overlayfs whiteouts.
//!
//! Mirrors the OCI image spec, "Whiteouts", and the kernel's overlayfs document, "whiteouts and opaque directories". A
//! marker hides only entries of lower layers: those of its own layer stay, whatever the order of entries.

use std::ffi::{CStr, OsStr};
use std::io;
use std::os::unix::ffi::OsStrExt;

use nix::sys::stat::{Mode, SFlag, mknodat};

use super::beneath::{Place, is_directory};
use super::sys::set_xattr;

pub(crate) const PREFIX: &[u8] = b".wh.";
const OPAQUE_ATTRIBUTE: &CStr = c"trusted.overlay.opaque";
const META_PREFIX: &[u8] = b".wh..wh.";
pub(crate) const OPAQUE: &[u8] = b".wh..wh..opq";

/// The meaning of a file name in the archive.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Marker<'a> {
    /// An ordinary entry.
    None,
    /// The directory hides everything that lower layers have in it.
    Opaque,
    /// The named entry is deleted.
    Deleted(&'a OsStr),
    /// AUFS' own metadata, which has no meaning here.
    Ignored,
}

/// Parses the marker in a file name.
pub(super) fn marker(name: &OsStr) -> Marker<'_> {
    let bytes = name.as_bytes();
    if bytes == OPAQUE {
        return Marker::Opaque;
    }
    if bytes.starts_with(META_PREFIX) {
        return Marker::Ignored;
    }
    match bytes.strip_prefix(PREFIX) {
        Some(deleted) if !deleted.is_empty() && deleted != b"." && deleted != b".." => {
            Marker::Deleted(OsStr::from_bytes(deleted))
        }
        Some(_) => Marker::Ignored,
        None => Marker::None,
    }
}

/// Hides what lower layers have at `place`.
pub(super) fn delete(place: &Place) -> io::Result<()> {
    match place.status()? {
        None => Ok(mknodat(place.directory(), place.name(), SFlag::S_IFCHR, Mode::empty(), 0)?),
        Some(status) if is_directory(&status) => make_opaque(place),
        Some(_) => Ok(()),
    }
}

/// Whether a directory hides the content of the same directory in lower layers.
pub(super) fn is_opaque(directory: &std::path::Path) -> bool {
    let mut value = [0];
    rustix::fs::lgetxattr(directory, OPAQUE_ATTRIBUTE, &mut value[..]).is_ok() && value == *b"y"
}

/// Makes the directory at `place` hide the content of the same directory in lower layers.
pub(super) fn make_opaque(place: &Place) -> io::Result<()> {
    set_xattr(&place.through_proc(), OPAQUE_ATTRIBUTE, b"y")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_are_recognized_by_name() {
        for (name, expect) in [
            ("file", Marker::None),
            (".wh", Marker::None),
            (".wh.gone", Marker::Deleted(OsStr::new("gone"))),
            (".wh..hidden", Marker::Deleted(OsStr::new(".hidden"))),
            (".wh..wh..opq", Marker::Opaque),
            (".wh..wh.plnk", Marker::Ignored),
            (".wh.", Marker::Ignored),
            (".wh..", Marker::Ignored),
            (".wh...", Marker::Ignored),
        ] {
            assert_eq!(marker(OsStr::new(name)), expect, "{name}");
        }
    }
}
